//! Converts dates, times and durations between their spellings in XML and in JSON.

use std::borrow::Cow;
use std::fmt;

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

use crate::values::{self, TICKS_PER_SECOND};

/// The date of a `DateTime` that stands for a time of day.
const FIRST_DAY: &str = "0001-01-01";
/// The largest offset of a `DateTimeOffset`, in minutes.
const LARGEST_OFFSET: i16 = 14 * 60;
/// The seconds in a day, an hour and a minute, with their letters in a duration.
const UNITS: [(char, i128); 3] = [('D', 86_400), ('H', 3600), ('M', 60)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Temporal {
    DateTime,
    /// A `DateTime` of which the XML has only the date.
    Date,
    /// A `DateTime` of which the XML has only the time.
    Time,
    DateOnly,
    TimeOnly,
    TimeSpan,
}

impl Temporal {
    pub(super) fn to_json(self, xml: &str) -> Option<Cow<'_, str>> {
        Some(match self {
            Self::Date => Moment::parse(xml)?.to_string().into(),
            Self::Time => Moment::of_time(FIRST_DAY, xml)?.to_string().into(),
            Self::TimeSpan => values::time_span(duration_ticks(xml)?).into(),
            Self::DateTime | Self::DateOnly | Self::TimeOnly => self.to_xml(xml)?,
        })
    }

    pub(super) fn to_xml(self, json: &str) -> Option<Cow<'_, str>> {
        Some(match self {
            Self::DateTime => match Moment::parse(json)? {
                moment if moment.has_seconds() => json.into(),
                moment => moment.to_string().into(),
            },
            Self::Date | Self::DateOnly => Moment::parse(json).filter(Moment::is_midnight)?.date.into(),
            Self::Time | Self::TimeOnly => {
                let time = json.strip_prefix(FIRST_DAY).and_then(|rest| rest.strip_prefix('T')).unwrap_or(json);
                let moment = Moment::of_time(FIRST_DAY, time).filter(|it| self == Self::Time || it.zone.is_empty())?;
                moment.to_string().split_off(FIRST_DAY.len() + 1).into()
            }
            Self::TimeSpan => values::duration(time_span_ticks(json).or_else(|| duration_ticks(json))?).into(),
        })
    }

    pub(super) const fn zero(self) -> &'static str {
        match self {
            Self::DateTime | Self::Date | Self::DateOnly => FIRST_DAY,
            Self::Time | Self::TimeOnly => "00:00:00",
            Self::TimeSpan => "PT0S",
        }
    }

    pub(super) const fn description(self) -> &'static str {
        match self {
            Self::DateTime => "a date and time such as 2030-12-31T23:59:00",
            Self::Date | Self::DateOnly => "a date without a time of day, such as 2030-12-31",
            Self::Time | Self::TimeOnly => "a time of day without a date, such as 23:59:00",
            Self::TimeSpan => "a time span",
        }
    }
}

/// The valid parts of a date in ISO 8601. The time may be empty or lack its seconds, and the zone may be empty.
struct Moment<'a> {
    date: &'a str,
    time: &'a str,
    zone: &'a str,
}

impl<'a> Moment<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (date, rest) = text.split_at_checked(FIRST_DAY.len())?;
        if !has_shape(date, "0000-00-00") || date.parse::<Date>().ok()?.year() < 1 {
            return None;
        }
        match rest.strip_prefix('T') {
            Some(time) => Self::of_time(date, time),
            None => (rest.is_empty() || offset(rest).is_some()).then_some(Self { date, time: "", zone: rest }),
        }
    }

    fn of_time(date: &'a str, text: &'a str) -> Option<Self> {
        let (time, zone) = text.split_at(text.find(['Z', '+', '-']).unwrap_or(text.len()));
        let is_valid = match time.split_once('.') {
            Some((whole, fraction)) => has_shape(whole, "00:00:00") && number(fraction).is_some(),
            None => has_shape(time, "00:00:00") || has_shape(time, "00:00"),
        };
        // .NET has no leap seconds.
        let is_valid = is_valid && time.parse::<Time>().is_ok() && time.get(6..8) != Some("60");
        (is_valid && (zone.is_empty() || offset(zone).is_some())).then_some(Self { date, time, zone })
    }

    const fn has_seconds(&self) -> bool {
        self.time.len() > "00:00".len()
    }

    fn is_midnight(&self) -> bool {
        self.time.bytes().all(|byte| b"0:.".contains(&byte))
    }

    /// Returns the date and time, moved by `minutes`, if .NET can hold it.
    fn shifted(&self, minutes: i16) -> Option<DateTime> {
        let civil: DateTime = Moment { zone: "", ..*self }.to_string().parse().ok()?;
        civil.checked_add(SignedDuration::from_mins(minutes.into())).ok().filter(|shifted| shifted.year() >= 1)
    }
}

impl fmt::Display for Moment<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let padding = "00:00:00".get(self.time.len()..).unwrap_or_default();
        write!(formatter, "{}T{}{padding}{}", self.date, self.time, self.zone)
    }
}

/// Joins the two members of a data contract's `DateTimeOffset`.
pub(super) fn with_offset(time: &str, minutes: &str) -> Option<String> {
    let minutes =
        minutes.trim_ascii().parse::<i16>().ok().filter(|it| it.unsigned_abs() <= LARGEST_OFFSET.unsigned_abs())?;
    let moment = Moment::parse(time.trim_ascii())?;
    // Like .NET, take a time without a zone to be local already.
    let local = moment.shifted(offset(moment.zone).map_or(0, |own| minutes - own))?;
    let sign = if minutes < 0 { '-' } else { '+' };
    Some(format!("{local}{sign}{:02}:{:02}", minutes.abs() / 60, minutes.abs() % 60))
}

/// The inverse of [`with_offset`].
pub(super) fn split_offset(json: &str) -> Option<[String; 2]> {
    let moment = Moment::parse(json)?;
    let minutes = offset(moment.zone)?;
    Some([format!("{}Z", moment.shifted(-minutes)?), minutes.to_string()])
}

/// Returns the minutes of `Z` or `+01:00`.
fn offset(zone: &str) -> Option<i16> {
    let (sign, time) = match zone.split_at_checked(1)? {
        ("Z", "") => return Some(0),
        ("+", time) => (1, time),
        ("-", time) => (-1, time),
        _ => return None,
    };
    let time: Time = time.parse().ok().filter(|_| has_shape(time, "00:00"))?;
    let minutes = i16::from(time.hour()) * 60 + i16::from(time.minute());
    (minutes <= LARGEST_OFFSET).then_some(sign * minutes)
}

/// In `shape`, a zero stands for any digit.
fn has_shape(text: &str, shape: &str) -> bool {
    let fits = |(byte, wanted): (u8, u8)| if wanted == b'0' { byte.is_ascii_digit() } else { byte == wanted };
    text.len() == shape.len() && text.bytes().zip(shape.bytes()).all(fits)
}

fn number(digits: &str) -> Option<i128> {
    digits.parse::<u64>().ok().filter(|_| !digits.starts_with('+')).map(i128::from)
}

/// Converts whole and fractional seconds to ticks, unless that would round them.
fn ticks(is_negative: bool, whole: i128, seconds: &str) -> Option<i64> {
    let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    let fraction = format!("{:0<7}", fraction.trim_end_matches('0'));
    let fraction = number(&fraction).filter(|_| fraction.len() == 7)?;
    let ticks = (whole + number(seconds)?) * i128::from(TICKS_PER_SECOND) + fraction;
    (if is_negative { -ticks } else { ticks }).try_into().ok()
}

/// Parses `[-]P[nD][T[nH][nM][n.nS]]`. Years and months have no fixed length.
fn duration_ticks(text: &str) -> Option<i64> {
    let positive = text.strip_prefix('-').unwrap_or(text);
    let mut rest = positive.strip_prefix('P').filter(|rest| !rest.is_empty())?;
    let mut whole = 0;
    for (letter, seconds) in UNITS {
        if let Some((count, after)) = rest.split_once(letter) {
            whole += number(count)? * seconds;
            rest = after;
        }
        if letter == 'D' && !rest.is_empty() {
            rest = rest.strip_prefix('T')?;
        }
    }
    ticks(positive != text, whole, if rest.is_empty() { "0" } else { rest.strip_suffix('S')? })
}

/// Parses `[-][d.]hh:mm:ss[.fffffff]`.
fn time_span_ticks(text: &str) -> Option<i64> {
    let positive = text.strip_prefix('-').unwrap_or(text);
    let (hours, rest) = positive.split_once(':')?;
    let (days, hours) = hours.split_once('.').unwrap_or(("0", hours));
    let (minutes, seconds) = rest.split_once(':')?;
    let counts = [number(days)?, number(hours).filter(|it| *it < 24)?, number(minutes).filter(|it| *it < 60)?];
    ticks(positive != text, counts.into_iter().zip(UNITS).map(|(count, (_, seconds))| count * seconds).sum(), seconds)
}
