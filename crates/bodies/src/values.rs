//! Formats the dates, durations and decimals that Windows stores as numbers.

use std::borrow::Cow;

use jiff::civil::{Date, DateTime, Time};

pub(crate) const TICKS_PER_SECOND: i64 = 10_000_000;
const TICKS_PER_DAY: i64 = 86_400 * TICKS_PER_SECOND;

/// The UTC offset of a date, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UtcOffset {
    /// Unspecified or "local", which means the sender's unknown time zone.
    Unknown,
    Utc,
    Minutes(i16),
}

/// Formats .NET `DateTime` ticks (100 ns units since the year 1) as ISO 8601.
pub(crate) fn date(ticks: i64, zone: UtcOffset) -> Option<String> {
    let ticks = match zone {
        UtcOffset::Minutes(minutes) => ticks.checked_add(i64::from(minutes) * 60 * TICKS_PER_SECOND)?,
        _ => ticks,
    };
    let moment = civil(ticks)?;
    Some(match zone {
        UtcOffset::Unknown => moment.to_string(),
        UtcOffset::Utc => format!("{moment}Z"),
        UtcOffset::Minutes(minutes) => {
            let sign = if minutes < 0 { '-' } else { '+' };
            let minutes = minutes.unsigned_abs();
            format!("{moment}{sign}{:02}:{:02}", minutes / 60, minutes % 60)
        }
    })
}

/// Formats UTC ticks with the offset `+00:00`. A local time at either end of the years 1 to 9999 can be outside them in
/// UTC, and gets the smallest offset that brings it back.
pub(crate) fn instant(ticks: i64) -> Option<String> {
    const LAST: i64 = 3_652_059 * TICKS_PER_DAY - 1;
    let outside = ticks - ticks.clamp(0, LAST);
    let minutes = outside.unsigned_abs().div_ceil(60 * TICKS_PER_SECOND.unsigned_abs());
    let minutes = i16::try_from(minutes).ok().filter(|minutes| *minutes < 24 * 60)?;
    date(ticks, UtcOffset::Minutes(if outside < 0 { minutes } else { -minutes }))
}

/// Formats a `DateTime` whose low 62 bits are ticks and whose high two are the kind (MS-NRBF 2.1.1.5).
pub(crate) fn date_with_kind(bits: u64) -> Option<String> {
    const TICKS: u64 = (1 << 62) - 1;
    // .NET also uses kind 3, for local times in the hour that repeats when daylight saving time ends.
    let zone = if bits >> 62 == 1 { UtcOffset::Utc } else { UtcOffset::Unknown };
    date((bits & TICKS).cast_signed(), zone)
}

fn civil(ticks: i64) -> Option<DateTime> {
    if ticks < 0 {
        return None;
    }
    let date = Date::constant(1, 1, 1).checked_add(jiff::Span::new().try_days(ticks / TICKS_PER_DAY).ok()?).ok()?;
    let ticks = ticks % TICKS_PER_DAY;
    let seconds = i32::try_from(ticks / TICKS_PER_SECOND).ok()?;
    let nanoseconds = i32::try_from(ticks % TICKS_PER_SECOND * 100).ok()?;
    let part = |number: i32| i8::try_from(number).ok();
    let time = Time::new(part(seconds / 3600)?, part(seconds / 60 % 60)?, part(seconds % 60)?, nanoseconds).ok()?;
    Some(date.to_datetime(time))
}

/// Formats an OLE date, days since 1899-12-30, to millisecond precision. The fraction is the time of day even for
/// negative dates: -1.25 is 06:00 on the 29th.
pub(crate) fn ole_date(days: f64) -> Option<String> {
    const MILLIS_PER_DAY: f64 = 86_400_000.0;
    const EPOCH_DAYS: i64 = 693_593;
    // OLE dates range from the year 100 to the year 9999.
    if !(-657_435.0..2_958_466.0).contains(&days) {
        return None;
    }
    // Both numbers are small after the check above.
    #[allow(clippy::cast_possible_truncation)]
    let (day, millis) = (days.trunc() as i64, (days.fract().abs() * MILLIS_PER_DAY).round() as i64);
    date((day + EPOCH_DAYS) * TICKS_PER_DAY + millis * (TICKS_PER_SECOND / 1000), UtcOffset::Unknown)
}

/// Formats ticks like a .NET `TimeSpan`: `[-][d.]hh:mm:ss[.fffffff]`.
pub(crate) fn time_span(ticks: i64) -> String {
    let sign = if ticks < 0 { "-" } else { "" };
    let ticks = ticks.unsigned_abs();
    let (day, second) = (TICKS_PER_DAY.unsigned_abs(), TICKS_PER_SECOND.unsigned_abs());
    let days = match ticks / day {
        0 => String::new(),
        days => format!("{days}."),
    };
    let fraction = match ticks % second {
        0 => String::new(),
        fraction => format!(".{fraction:07}"),
    };
    let seconds = ticks % day / second;
    format!("{sign}{days}{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
}

/// Formats ticks as an XML Schema duration: `[-]P[nD][T[nH][nM][n.nS]]`.
pub(crate) fn duration(ticks: i64) -> String {
    let sign = if ticks < 0 { "-" } else { "" };
    let (ticks, minute) = (ticks.unsigned_abs(), 60 * TICKS_PER_SECOND.unsigned_abs());
    let part = |number: u64, unit: char| if number == 0 { String::new() } else { format!("{number}{unit}") };
    let minutes = ticks / minute;
    let mut time = part(minutes / 60 % 24, 'H') + &part(minutes % 60, 'M');
    if ticks == 0 || !ticks.is_multiple_of(minute) {
        time.extend([decimal((ticks % minute).into(), false, 7).trim_end_matches('0').trim_end_matches('.'), "S"]);
    }
    let separator = if time.is_empty() { "" } else { "T" };
    format!("{sign}P{}{separator}{time}", part(minutes / (24 * 60), 'D'))
}

/// Formats an integer with its last `scale` digits after the decimal point.
pub(crate) fn decimal(number: u128, negative: bool, scale: usize) -> String {
    let mut digits = format!("{number:0width$}", width = scale + 1);
    if scale > 0 {
        digits.insert(digits.len() - scale, '.');
    }
    if negative {
        digits.insert(0, '-');
    }
    digits
}

/// Formats a currency value, which has four fractional digits. Trailing zeros are omitted, as in .NET.
pub(crate) fn currency(number: i64) -> String {
    let text = decimal(number.unsigned_abs().into(), number < 0, 4);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Normalizes a number for JSON. XML also allows `+1`, `01`, `.5` and `1.`.
pub(crate) fn json_number(text: &str) -> Option<Cow<'_, str>> {
    if is_json_number(text) {
        return Some(text.into());
    }
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (mantissa, exponent) = digits.find(['e', 'E']).map_or((digits, ""), |place| digits.split_at(place));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let whole = match whole.trim_start_matches('0') {
        "" => "0",
        whole => whole,
    };
    let point = if fraction.is_empty() { "" } else { "." };
    let json = [sign, whole, point, fraction, exponent].concat();
    is_json_number(&json).then_some(json.into())
}

/// Returns whether the text is a valid JSON number.
pub(crate) fn is_json_number(text: &str) -> bool {
    let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
    let text = text.strip_prefix('-').unwrap_or(text);
    let whole = digits(text);
    if whole == 0 || (whole > 1 && text.starts_with('0')) {
        return false;
    }
    let mut text = &text[whole..];
    if let Some(fraction) = text.strip_prefix('.') {
        let count = digits(fraction);
        if count == 0 {
            return false;
        }
        text = &fraction[count..];
    }
    if let Some(exponent) = text.strip_prefix(['e', 'E']) {
        let exponent = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        return !exponent.is_empty() && digits(exponent) == exponent.len();
    }
    text.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_iso_8601() {
        assert_eq!(date(0, UtcOffset::Unknown).as_deref(), Some("0001-01-01T00:00:00"));
        assert_eq!(date(3_155_378_975_999_999_999, UtcOffset::Utc).as_deref(), Some("9999-12-31T23:59:59.9999999Z"));
        assert_eq!(date(3_155_378_976_000_000_000, UtcOffset::Utc), None);
        let noon = 630_822_816_000_000_000 + 12 * 3600 * TICKS_PER_SECOND;
        assert_eq!(date(noon, UtcOffset::Minutes(-90)).as_deref(), Some("2000-01-01T10:30:00-01:30"));
        assert_eq!(instant(-1).as_deref(), Some("0001-01-01T00:00:59.9999999+00:01"));
        assert_eq!([i64::MIN, -TICKS_PER_DAY, i64::MAX].map(instant), [None, None, None]);
        assert_eq!(ole_date(0.0).as_deref(), Some("1899-12-30T00:00:00"));
        assert_eq!(ole_date(-1.25).as_deref(), Some("1899-12-29T06:00:00"));
        assert_eq!(ole_date(36526.5).as_deref(), Some("2000-01-01T12:00:00"));
        assert_eq!(ole_date(f64::NAN), None);
    }

    #[test]
    fn numbers_are_formatted_without_losing_digits() {
        assert_eq!(
            [(1, 2), (12_345, 2), (0, 0), (70, 1)].map(|(n, scale)| decimal(n, false, scale)),
            ["0.01", "123.45", "0", "7.0"]
        );
        assert_eq!([15_000, -1, 0, i64::MIN].map(currency), ["1.5", "-0.0001", "0", "-922337203685477.5808"]);
        assert_eq!(
            [0, -1, 937_840_050_000, i64::MIN].map(time_span),
            ["00:00:00", "-00:00:00.0000001", "1.02:03:04.0050000", "-10675199.02:48:05.4775808"]
        );
        for number in ["0", "-1", "10.50", "1e5", "1.5E-07"] {
            assert!(is_json_number(number), "{number}");
        }
        for text in ["", "-", "01", "1.", ".5", "1e", "+1", "1 ", "INF"] {
            assert!(!is_json_number(text), "{text}");
        }
    }
}
