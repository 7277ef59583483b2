//! Converts config values with a unit, such as `7d` or `10GiB`, to the numbers that brokers take.

use crate::time_spec::duration_ms;

const SIZE_UNITS: [(&str, i64); 8] = [
    ("kb", 1_000),
    ("mb", 1_000_000),
    ("gb", 1_000_000_000),
    ("tb", 1_000_000_000_000),
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
];

/// Returns `value` as a plain number if the config `name` is a time or a size and `value` has a
/// unit. Any other value is returned unchanged, for the broker to validate.
pub(crate) fn without_unit(name: &str, value: &str) -> String {
    let text = value.trim();
    let number = match name.trim().rsplit('.').next() {
        _ if !text.starts_with(|first: char| first.is_ascii_digit()) => None,
        _ if !text.ends_with(char::is_alphabetic) => None,
        Some("ms") => duration_ms(text),
        Some("bytes") => bytes(text),
        _ => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// Names the valid units if one of `pairs`, after [`without_unit`], still has another.
pub(crate) fn unit_hint<'a>(mut pairs: impl Iterator<Item = (&'a str, &'a str)>) -> Option<String> {
    pairs.find_map(|(name, value)| {
        let units = match name.trim().rsplit('.').next() {
            _ if !value.trim().ends_with(char::is_alphabetic) => return None,
            Some("ms") => "ms, s, m, h, d or w, as in 365d",
            Some("bytes") => "kB, MB, GB, TB, KiB, MiB, GiB or TiB",
            _ => return None,
        };
        Some(format!("{name} takes a whole number, which may have the unit {units}"))
    })
}

fn bytes(text: &str) -> Option<i64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let (_, factor) = SIZE_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
    number.trim().parse::<i64>().ok()?.checked_mul(*factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_times_and_sizes_with_a_unit_are_converted() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1h30m", "5400000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "-7d", "-7d"),
            ("retention.ms", "1GB", "1GB"),
            ("retention.bytes", "2 GiB", "2147483648"),
            ("retention.bytes", "5mb", "5000000"),
            ("retention.bytes", "99999999999TB", "99999999999TB"),
            ("cleanup.policy", "7d", "7d"),
        ] {
            assert_eq!(without_unit(name, value), expected, "{name}={value}");
        }
    }
}
