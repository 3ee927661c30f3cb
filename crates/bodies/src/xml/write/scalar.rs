//! Spells JSON scalars so that every .NET type that can hold the value reads it.

use std::borrow::Cow;

use crate::encode_error::BodyEncodeError;
use crate::json_index::{Value, unescaped};

/// The digits that a .NET `decimal` has room for on either side of the point. Only a `double` holds a number beyond
/// them, and it reads exponents.
const DECIMAL_DIGITS: usize = 29;

/// Returns the text of the member `name`, or `None` if it is null.
pub(crate) fn scalar_text<'a>(name: &str, value: Value<'a>) -> Result<Option<Cow<'a, str>>, BodyEncodeError> {
    match value {
        Value::String(text) => unescaped(text).map(Some),
        Value::Word("null") => Ok(None),
        Value::Word(word @ ("true" | "false")) => Ok(Some(word.into())),
        Value::Word(word) => Ok(Some(plain_number(word))),
        Value::Object | Value::Array => {
            Err(BodyEncodeError::new(format!("{name} must be a string, number, boolean or null")))
        }
    }
}

/// Removes the exponent, which `decimal` rejects, and a fraction of zeros, which integers reject.
pub(crate) fn plain_number(json: &str) -> Cow<'_, str> {
    let Some((mantissa, exponent)) = json.split_once(['e', 'E']) else { return without_zero_fraction(json).into() };
    let (sign, mantissa) = mantissa.strip_prefix('-').map_or(("", mantissa), |digits| ("-", digits));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return [sign, "0"].concat().into();
    }
    // The number of digits before the point; negative if zeros follow it.
    let shift = digits.len().cast_signed() - fraction.len().cast_signed();
    let point = exponent.parse::<isize>().ok().and_then(|exponent| exponent.checked_add(shift));
    let Some(point) = point.filter(|point| point.unsigned_abs() <= DECIMAL_DIGITS) else { return json.into() };
    let places = point.unsigned_abs();
    let mut plain = match digits.split_at_checked(places) {
        _ if point <= 0 => format!("{sign}0.{}{digits}", "0".repeat(places)),
        Some((whole, fraction)) => format!("{sign}{whole}.{fraction}"),
        None => format!("{sign}{digits:0<places$}"),
    };
    plain.truncate(without_zero_fraction(&plain).len());
    plain.into()
}

fn without_zero_fraction(number: &str) -> &str {
    number.trim_end_matches('0').strip_suffix('.').unwrap_or(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        for (json, xml) in [
            ("100", "100"),
            ("0", "0"),
            ("70.00", "70"),
            ("3.50", "3.50"),
            ("-0.0", "-0"),
            ("1e-05", "0.00001"),
            ("-1.250E+1", "-12.50"),
            ("1.50e1", "15"),
            ("1.5e1", "15"),
            ("0.012e2", "1.2"),
            ("5e-1", "0.5"),
            ("1e18", "1000000000000000000"),
            ("0e99999999999999999999", "0"),
            ("1e29", "1e29"),
            ("1e999999", "1e999999"),
            ("1e-999999", "1e-999999"),
            ("10e9223372036854775807", "10e9223372036854775807"),
        ] {
            assert_eq!(plain_number(json), xml);
        }
    }
}
