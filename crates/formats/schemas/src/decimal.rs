//! Exact decimals: their digits, their order, and the binary form of Avro and Kafka Connect.

use std::cmp::Ordering;

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, Sign};

/// The maximum number of digits of a parsed number, and the maximum magnitude of its exponent.
pub const DIGITS_MAX: u64 = 1000;

/// The maximum size in bytes of a binary decimal, because decoding takes quadratic time. It is
/// enough for the 1,000 digits that a PostgreSQL `numeric` column can declare.
const BYTES_MAX: usize = 512;

/// The maximum scale of a decimal that is written out in digits. It is PostgreSQL's.
const SCALE_MAX: usize = 16_383;

/// Decodes a big-endian two's complement integer of 1 to 16 bytes.
pub fn unscaled(bytes: &[u8]) -> Option<i128> {
    let mut wide = [if *bytes.first()? >= 0x80 { 0xff } else { 0 }; 16];
    wide.get_mut(16_usize.checked_sub(bytes.len())?..)?.copy_from_slice(bytes);
    Some(i128::from_be_bytes(wide))
}

/// Formats a big-endian two's complement integer, divided by 10 to the `scale`, without an exponent.
pub fn text(bytes: &[u8], scale: i64) -> Option<String> {
    let places = usize::try_from(scale.unsigned_abs()).ok().filter(|it| *it <= SCALE_MAX)?;
    let is_negative = *bytes.first().filter(|_| bytes.len() <= BYTES_MAX)? >= 0x80;
    let sign = if is_negative { "-" } else { "" };
    let digits = match unscaled(bytes) {
        Some(number) => number.unsigned_abs().to_string(),
        None => BigInt::from_signed_bytes_be(bytes).magnitude().to_string(),
    };

    if scale <= 0 {
        let zeros = if digits == "0" { 0 } else { places };
        return Some(format!("{sign}{digits}{}", "0".repeat(zeros)));
    }
    let padded = format!("{digits:0>width$}", width = places + 1);
    let (whole, fraction) = padded.split_at(padded.len() - places);
    Some(format!("{sign}{whole}.{fraction}"))
}

/// Parses a number. `None` if `text` is not one, or is not [bounded](is_bounded).
pub fn parse(text: &str) -> Option<BigDecimal> {
    let text = text.trim();
    if let Ok(whole) = text.parse::<i64>() {
        return Some(whole.into());
    }

    // The library also accepts underscores, and signs in odd places.
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let digits = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    let is_valid = digits.len() as u64 <= DIGITS_MAX
        && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
        && exponent.parse::<i16>().is_ok();
    is_valid.then(|| text.parse().ok())?.filter(is_bounded)
}

/// Whether `number` is within [`DIGITS_MAX`].
pub fn is_bounded(number: &BigDecimal) -> bool {
    number.digits().max(number.fractional_digit_count().unsigned_abs()) <= DIGITS_MAX
}

/// Compares two numbers exactly. `None` if one is not a number.
pub fn compare(one: &str, other: &str) -> Option<Ordering> {
    let rounded = one.parse::<f64>().ok()?.partial_cmp(&other.parse().ok()?)?;
    Some(rounded.then_with(|| parse(one).cmp(&parse(other))))
}

/// Whether the nearest double is another number than `digits`, as it is printed.
pub fn exceeds_double(digits: &str) -> bool {
    let nearest = digits.parse::<f64>().map(|it| it.to_string());
    nearest.is_ok_and(|it| compare(&it, digits).is_some_and(Ordering::is_ne))
}

/// The binary form of a decimal: its unscaled integer in big-endian two's complement.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct DecimalType {
    /// The number of fractional digits.
    pub scale: i64,
    /// The maximum number of digits.
    pub precision: Option<u64>,
    /// The size of an Avro `fixed`.
    pub size: Option<usize>,
}

impl DecimalType {
    /// A type with any number of digits.
    pub fn with_scale(scale: i64) -> Self {
        Self { scale, precision: None, size: None }
    }

    /// The bytes of the number `digits`. Fails if a digit would be lost.
    pub fn encode(self, digits: &str) -> Result<Vec<u8>, String> {
        let Self { scale, precision, size } = self;
        let precision = precision.unwrap_or(DIGITS_MAX);
        let number = parse(digits).ok_or_else(|| format!("`{digits:.40}` is not a number"))?;
        let misfit = || format!("{digits:.40} does not fit decimal({precision}, {scale})");
        let scaled = (scale.unsigned_abs() <= DIGITS_MAX).then(|| number.with_scale(scale));
        let scaled = scaled.filter(|it| *it == number && it.digits() <= precision);

        let bytes = scaled.ok_or_else(misfit)?.into_bigint_and_exponent().0.to_signed_bytes_be();
        let padding = size.map_or(Some(0), |size| size.min(BYTES_MAX).checked_sub(bytes.len()));
        let fill = if number.sign() == Sign::Minus { 0xff } else { 0 };
        Ok([vec![fill; padding.ok_or_else(misfit)?], bytes].concat())
    }

    /// The number that the characters of `string` are as bytes, if this type has that value.
    pub(crate) fn value_of(self, string: &str) -> Option<String> {
        let digits = text(string.as_bytes(), self.scale).filter(|it| self.encode(it).is_ok());
        digits.filter(|_| self.size.is_none_or(|size| size == string.len()))
    }

    /// The decimal whose bytes `string` is, if it is also printable text, as `"12"` and `"N/A"` are.
    /// Fails for printable text that is neither such bytes nor a numeral of this type.
    pub fn value_of_text(self, string: &str) -> Result<Option<String>, String> {
        if !string.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
            return Ok(None);
        }
        self.value_of(string).map_or_else(|| self.encode(string).map(|_| None), |it| Ok(Some(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_keep_every_digit() {
        let cases: [(&[u8], i64, &str); 5] = [
            (b"12", 2, "125.94"),
            (&[0xfb], 2, "-0.05"),
            (&[7], -2, "700"),
            (&[0], -2, "0"),
            (&[0xff; 17], 1, "-0.1"),
        ];
        for (bytes, scale, expected) in cases {
            assert_eq!(text(bytes, scale).as_deref(), Some(expected));
        }
        assert_eq!((text(&[], 0), text(&[1], i64::MIN)), (None, None));

        let ascending = ["-10", "-9.5", "0", "0.05", "0.5", "9.50", "1e1", "18446744073709551614"];
        for pair in ascending.windows(2).chain([&[ascending[7], "18446744073709551615"][..]]) {
            assert_eq!(compare(pair[0], pair[1]), Some(Ordering::Less), "{pair:?}");
            assert_eq!(compare(pair[1], pair[0]), Some(Ordering::Greater), "{pair:?}");
        }
        assert_eq!((compare("-0.0", "0"), compare("1", "one")), (Some(Ordering::Equal), None));
    }
}
