//! Parses and formats timestamps. Values are nanoseconds since the Unix epoch unless stated
//! otherwise.

use jiff::SignedDuration;
use jiff::civil::DateTime;

const SECOND_NS: i64 = 1_000_000_000;

/// The length of a formatted timestamp with nine fractional digits.
const TEXT_BYTES_MAX: usize = 30;

/// The Unix epoch as a civil `DateTime`. That type reaches the end of the year 9999, which
/// `jiff::Timestamp` does not.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Formats a timestamp as `2026-12-24T12:00:00.123Z`, with three, six or nine fractional digits as
/// needed.
pub fn text(ns: i64) -> String {
    let mut text = Vec::with_capacity(TEXT_BYTES_MAX);
    write(ns, &mut text);
    String::from_utf8(text).expect("digits and punctuation are ASCII")
}

/// Appends [`text`] to `out`. It avoids `format!`, because each log event needs it.
pub(crate) fn write(ns: i64, out: &mut Vec<u8>) {
    // An `i64` of nanoseconds covers only the years 1677 to 2262.
    let time = EPOCH.saturating_add(SignedDuration::from_nanos(ns));
    let mut text: [u8; TEXT_BYTES_MAX] = *b"0000-00-00T00:00:00.000000000Z";
    let fields: [(std::ops::Range<usize>, i32); 7] = [
        (0..4, time.year().into()),
        (5..7, time.month().into()),
        (8..10, time.day().into()),
        (11..13, time.hour().into()),
        (14..16, time.minute().into()),
        (17..19, time.second().into()),
        (20..29, time.subsec_nanosecond()),
    ];
    for (places, number) in fields {
        let mut number = number.unsigned_abs();
        for digit in text[places].iter_mut().rev() {
            *digit += (number % 10) as u8;
            number /= 10;
        }
    }
    out.extend_from_slice(&text[..20 + fraction_digits(time)]);
    out.push(b'Z');
}

/// Formats the time of day with three, six or nine fractional digits as needed.
pub(crate) fn time_of_day(time: DateTime) -> String {
    let digits = fraction_digits(time);
    format!("{:.digits$}", time.time())
}

fn fraction_digits(time: DateTime) -> usize {
    match time.subsec_nanosecond() {
        ns if ns % 1_000_000 == 0 => 3,
        ns if ns % 1000 == 0 => 6,
        _ => 9,
    }
}

/// The UTC date and time of a timestamp in microseconds, within the years −9999 to 9999.
pub(crate) fn civil_of_us(us: i64) -> Option<DateTime> {
    EPOCH.checked_add(SignedDuration::from_micros(us)).ok()
}

/// Parses text that consists of a date and time in the years 0 to 9999 into microseconds since the
/// epoch.
pub fn us_of_text(text: &str) -> Option<i64> {
    let (seconds, fraction, rest) = leading_parts(text)?;
    rest.is_empty().then_some(seconds * 1_000_000 + fraction / 1000)
}

/// Parses a numeric or RFC 3339 timestamp. Also accepts a space for `T`, a decimal comma and a
/// missing zone.
pub fn of_text(text: &str) -> Option<i64> {
    let text = text.trim();
    match leading(text) {
        Some((time, "")) => Some(time),
        Some(_) => None,
        None => {
            text.parse::<i64>().ok().map(of_whole).or_else(|| text.parse().ok().and_then(of_real))
        }
    }
}

/// Parses a timestamp at the start of `text`, and returns it with the remaining text.
pub fn leading(text: &str) -> Option<(i64, &str)> {
    let (seconds, fraction, rest) = leading_parts(text)?;
    Some((seconds.checked_mul(SECOND_NS)?.checked_add(fraction)?, rest))
}

/// Parses a timestamp at the start of `text` like [`leading`], but returns its seconds and
/// nanoseconds separately.
fn leading_parts(text: &str) -> Option<(i64, i64, &str)> {
    let bytes: &[u8; 19] = text.as_bytes().first_chunk()?;
    let is_shaped = matches!(bytes, [_, _, _, _, b'-', _, _, b'-', _, _, b'T' | b't' | b' ', ..])
        && matches!(bytes, [.., b':', _, _, b':', _, _]);
    if !is_shaped {
        return None;
    }

    let pair = |at: usize| match bytes.get(at..)? {
        [tens @ b'0'..=b'9', ones @ b'0'..=b'9', ..] => {
            Some(((*tens - b'0') * 10 + (*ones - b'0')).cast_signed())
        }
        _ => None,
    };
    let year = i16::from(pair(0)?) * 100 + i16::from(pair(2)?);
    let second = pair(17)?;
    // Second 60 is a leap second.
    let is_leap = second == 60;
    let second = second - i8::from(is_leap);
    let time = DateTime::new(year, pair(5)?, pair(8)?, pair(11)?, pair(14)?, second, 0).ok()?;
    let mut rest = text.get(19..)?;
    let mut fraction = 0;
    if let Some(after) = rest.strip_prefix(['.', ',']) {
        let digits = after.bytes().take_while(u8::is_ascii_digit).count();
        let nine = after.bytes().take(digits).chain([b'0'; 9]).take(9);
        fraction = nine.fold(0, |sum, digit| sum * 10 + i64::from(digit - b'0'));
        rest = after.get(digits..)?;
    }
    let (offset, rest) = zone(rest);
    let seconds = time.duration_since(EPOCH).as_secs() + i64::from(is_leap) - offset;
    Some((seconds, fraction, rest))
}

/// Parses a leading `Z`, `+02:00`, `+0200` or `+02` into an offset in seconds. An offset with minutes
/// may follow a space. `UTC+2` and `GMT+02:00` are offsets too. The default is UTC.
pub(crate) fn zone(text: &str) -> (i64, &str) {
    let ([b' ', start @ ..] | start) = text.as_bytes();
    if !matches!(start, [b'Z' | b'z' | b'U' | b'G' | b'+' | b'-', ..]) {
        return (0, text);
    }
    if let Some(rest) = text.strip_prefix(['Z', 'z']) {
        return (0, rest);
    }
    let offset = || {
        let spaced = text.strip_prefix(' ').unwrap_or(text);
        let named = spaced.strip_prefix("UTC").or_else(|| spaced.strip_prefix("GMT"));
        let signed = named.unwrap_or(spaced);
        let sign = if signed.starts_with('-') { -1 } else { 1 };
        let digits = signed.strip_prefix(['+', '-'])?;
        let one_digit = || {
            let (digit, rest) = named.and(digits.split_at_checked(1))?;
            Some((digit.parse::<i64>().ok()?, rest))
        };
        let (hours, rest) = two_digits(digits).or_else(one_digit)?;
        let (minutes, rest) = match two_digits(rest.strip_prefix(':').unwrap_or(rest)) {
            Some(minutes) => minutes,
            None if named.is_some() || signed.len() == text.len() => (0, rest),
            None => return None,
        };
        let is_offset = hours <= 14 && minutes <= 59 && !rest.starts_with(char::is_alphanumeric);
        is_offset.then_some((sign * (hours * 3600 + minutes * 60), rest))
    };
    offset().unwrap_or((0, text))
}

fn two_digits(text: &str) -> Option<(i64, &str)> {
    let (digits, rest) = text.split_at_checked(2)?;
    digits.bytes().all(|digit| digit.is_ascii_digit()).then_some((digits.parse().ok()?, rest))
}

/// Converts a Unix timestamp in seconds, milliseconds, microseconds or nanoseconds to nanoseconds.
/// The unit is inferred from the magnitude, assuming a date after 1970 and before 2286.
pub fn of_whole(number: i64) -> i64 {
    let unit = match number.unsigned_abs() {
        ..10_000_000_000 => SECOND_NS,
        10_000_000_000..10_000_000_000_000 => 1_000_000,
        10_000_000_000_000..10_000_000_000_000_000 => 1000,
        _ => 1,
    };
    number.saturating_mul(unit)
}

/// Converts a fractional Unix timestamp, such as Python's, to nanoseconds. The unit is inferred as
/// in [`of_whole`].
pub fn of_real(number: f64) -> Option<i64> {
    let seconds = match number.abs() {
        size if size < 1e10 => number,
        size if size < 1e13 => number / 1e3,
        size if size < 1e16 => number / 1e6,
        _ => return None,
    };
    // An `f64` timestamp has at most microsecond precision. The value is below 10¹⁶, so the cast
    // cannot overflow.
    Some(((seconds * 1e6).round() as i64).saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time 2025-06-24T12:00:00Z in nanoseconds since the epoch.
    const NOON: i64 = 1_750_766_400 * SECOND_NS;

    #[test]
    fn iso_8601_and_epoch_timestamps_are_parsed() {
        for (written, expected) in [
            ("2025-06-24T12:00:00Z", NOON),
            ("2025-06-24 14:00:00+02:00", NOON),
            ("2025-06-24T07:00:00.5-0500", NOON + SECOND_NS / 2),
            ("2025-06-24 14:00:00 +0200", NOON),
            ("2025-06-24 14:00:00+02", NOON),
            ("2025-06-24 14:00:00 UTC+2", NOON),
            ("2025-06-24 06:30:00 GMT-05:30", NOON),
            ("2025-06-24 12:00:00,007", NOON + 7_000_000),
            ("2025-06-24T12:00:00.123456789123Z", NOON + 123_456_789),
            ("1750766400", NOON),
            ("1750766400000", NOON),
            ("1750766400000000", NOON),
            ("1750766400000000000", NOON),
            ("1750766400.25", NOON + SECOND_NS / 4),
        ] {
            assert_eq!(of_text(written), Some(expected), "{written}");
        }
        for wrong in
            ["", "noon", "2025-13-01T00:00:00Z", "2025-02-29T00:00:00Z", "9999-01-01T00:00:00Z"]
        {
            assert_eq!(of_text(wrong), None, "{wrong}");
        }
        assert_eq!(leading("2025-06-24 12:00:00+0é"), Some((NOON, "+0é")));
        assert_eq!(leading("2025-06-24 12:00:00 -12 degrees"), Some((NOON, " -12 degrees")));
    }

    #[test]
    fn timestamps_round_trip_through_text() {
        for day in (-100_000..100_000).step_by(17) {
            let ns = day * 86_400 * SECOND_NS + 1000;
            assert_eq!(of_text(&text(ns)), Some(ns), "{}", text(ns));
        }
        assert_eq!(text(NOON), "2025-06-24T12:00:00.000Z");
        assert_eq!(text(-1), "1969-12-31T23:59:59.999999999Z");
    }
}
