//! Exact conversions between decimal text, unscaled integers and two's complement bytes.

pub(crate) use keld_schemas::decimal::unscaled as of_bytes;
use serde_json::Number;

/// The largest scale that is written with a decimal point instead of an exponent.
const PLAIN_SCALE_MAX: i64 = 1000;

/// Parses a number into its unscaled value. Returns `None` if digits would be lost.
pub(crate) fn parse(text: &str, precision: u8, scale: u8) -> Option<i128> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some(0);
    }
    let zeros = i64::try_from(digits.len() - significant.len()).ok()?;
    let shift =
        zeros + i64::from(exponent) + i64::from(scale) - i64::try_from(fraction.len()).ok()?;
    let factor = 10_i128.checked_pow(u32::try_from(shift).ok()?)?;
    let magnitude = significant.parse::<i128>().ok()?.checked_mul(factor)?;
    let sign = if mantissa.starts_with('-') { -1 } else { 1 };
    (magnitude < 10_i128.checked_pow(precision.into())?).then_some(sign * magnitude)
}

/// Formats the decimal `unscaled` × 10^-`scale`. For example, 1234 with scale 2 is `12.34`.
pub(crate) fn text(unscaled: i128, scale: u8) -> String {
    text_of_bytes(&unscaled.to_be_bytes(), scale.into()).unwrap_or_default()
}

/// Formats a big-endian two's complement integer of any length, divided by 10 to the `scale`.
pub(crate) fn text_of_bytes(bytes: &[u8], scale: i64) -> Option<String> {
    match scale {
        0..=PLAIN_SCALE_MAX => keld_schemas::decimal::text(bytes, scale),
        _ => Some(format!("{}e{}", text_of_bytes(bytes, 0)?, scale.saturating_neg())),
    }
}

/// The last `length` bytes of a value in big-endian two's complement.
pub(crate) fn to_bytes(unscaled: i128, length: usize) -> Vec<u8> {
    unscaled.to_be_bytes().into_iter().skip(16_usize.saturating_sub(length)).collect()
}

/// The number of bytes that a value needs in two's complement.
pub(crate) fn byte_length(unscaled: i128) -> usize {
    let magnitude = if unscaled < 0 { !unscaled } else { unscaled };
    (128 - magnitude.leading_zeros()) as usize / 8 + 1
}

/// Whether a JSON number is written without a fraction and an exponent.
pub(crate) fn is_integer(number: &Number) -> bool {
    !number.as_str().contains(['.', 'e', 'E'])
}

/// A JSON number as a 64-bit float, unless that would change its value.
pub(crate) fn exact_double(number: &Number) -> Option<f64> {
    let (double, text) = (number.as_f64()?, number.as_str());
    // A double has room for any 15 significant digits, unless it has underflowed.
    if text.len() < 16 && double != 0.0 {
        return Some(double);
    }
    if is_integer(number) {
        return (double == 0.0 || format!("{double:.0}") == text).then_some(double);
    }
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default().trim_matches(['-', '0', '.']);
    let digits = || mantissa.bytes().filter(u8::is_ascii_digit);
    // Programs print a double in its shortest form, or rounded to 16 or 17 significant digits.
    let is_printed = |printed: String| {
        printed.bytes().take_while(|it| *it != b'e').filter(u8::is_ascii_digit).eq(digits())
    };
    let is_exact = match digits().count() {
        0 => true,
        1..=15 => double != 0.0,
        length @ 16..=17 => {
            is_printed(format!("{double:e}")) || is_printed(format!("{double:.*e}", length - 1))
        }
        _ => false,
    };
    is_exact.then_some(double)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_convert_exactly_or_not_at_all() {
        for (written, expected) in [
            ("19.9", Some(1990)),
            ("-0.010", Some(-1)),
            ("1.5e2", Some(15_000)),
            ("0e999", Some(0)),
            ("999.99", Some(99_999)),
            ("1000", None),
            ("0.001", None),
            ("1e2000000000", None),
            ("NaN", None),
            ("-", None),
        ] {
            assert_eq!(parse(written, 5, 2), expected, "{written}");
        }
        for value in [0, -1, 127, 128, -128, -129, i128::MAX, i128::MIN] {
            let bytes = to_bytes(value, byte_length(value));
            assert_eq!(of_bytes(&bytes), Some(value));
            assert_eq!(text_of_bytes(&bytes, 3), Some(text(value, 3)));
        }
        assert_eq!(text(-5, 2), "-0.05");
        for (written, fits) in [
            ("0.10000000000000001", true),
            ("51.248178375505404", true),
            ("9007199254740993", false),
            ("999999999999999.99", false),
            ("1e-999", false),
            ("1e999", false),
            ("0", true),
            ("-0.0", true),
            ("-12.25", true),
            ("-51.248178375505404", true),
        ] {
            assert_eq!(exact_double(&written.parse().expect("a number")).is_some(), fits);
        }
    }
}
