//! Exact decimals: their digits from the binary form of Avro and Kafka Connect, and their order.

use std::cmp::Ordering;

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
        None => long_magnitude(bytes, is_negative),
    };

    if scale <= 0 {
        let zeros = if digits == "0" { 0 } else { places };
        return Some(format!("{sign}{digits}{}", "0".repeat(zeros)));
    }
    let padded = format!("{digits:0>width$}", width = places + 1);
    let (whole, fraction) = padded.split_at(padded.len() - places);
    Some(format!("{sign}{whole}.{fraction}"))
}

/// Compares two numbers: exactly, unless one has an exponent. `None` if one is not a number.
pub fn compare(one: &str, other: &str) -> Option<Ordering> {
    let (Some(one), Some(other)) = (Digits::parse(one), Digits::parse(other)) else {
        return one.parse::<f64>().ok()?.partial_cmp(&other.parse().ok()?);
    };
    let by_magnitude = (one.whole.len(), one.whole, one.fraction).cmp(&(
        other.whole.len(),
        other.whole,
        other.fraction,
    ));
    let order = if one.is_negative { by_magnitude.reverse() } else { by_magnitude };
    Some(other.is_negative.cmp(&one.is_negative).then(order))
}

/// The shortest two's complement bytes of the number `text` times 10 to the `scale`, unless that is
/// not an integer of 128 bits.
pub(crate) fn bytes(text: &str, scale: i64) -> Option<Vec<u8>> {
    let Digits { is_negative, whole, fraction } = Digits::parse(text)?;
    let zeros = u32::try_from(scale).ok()?.checked_sub(u32::try_from(fraction.len()).ok()?)?;
    let sign = if is_negative { "-" } else { "" };
    let number: i128 = format!("{sign}0{whole}{fraction}").parse().ok()?;
    let number = number.checked_mul(10_i128.checked_pow(zeros)?)?;

    let all = number.to_be_bytes();
    (0..all.len()).rev().map(|at| all[at..].to_vec()).find(|it| unscaled(it) == Some(number))
}

/// A number without its leading and trailing zeros. Zero is not negative.
struct Digits<'t> {
    is_negative: bool,
    whole: &'t str,
    fraction: &'t str,
}

impl<'t> Digits<'t> {
    fn parse(text: &'t str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = || whole.bytes().chain(fraction.bytes());
        let is_valid = digits().next().is_some() && digits().all(|it| it.is_ascii_digit());
        is_valid.then(|| Self {
            is_negative: text.starts_with('-') && digits().any(|it| it != b'0'),
            whole: whole.trim_start_matches('0'),
            fraction: fraction.trim_end_matches('0'),
        })
    }
}

fn long_magnitude(bytes: &[u8], is_negative: bool) -> String {
    // Least significant first. The magnitude of a negative number is its complement plus one.
    let mut digits: Vec<u32> = vec![0];
    let mut multiply_add = |factor: u32, mut carry: u32| {
        for digit in &mut digits {
            carry += *digit * factor;
            (*digit, carry) = (carry % 10, carry / 10);
        }
        while carry > 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
    };
    for byte in bytes {
        multiply_add(256, (if is_negative { !byte } else { *byte }).into());
    }
    multiply_add(1, is_negative.into());
    digits.iter().rev().filter_map(|it| char::from_digit(*it, 10)).collect()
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
