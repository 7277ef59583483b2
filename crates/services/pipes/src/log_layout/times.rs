//! Finds the time near the start of a log line: `[WEEKDAY] DATE CLOCK [AM] [ZONE] [YEAR]`.

use std::ops::Range;

use jiff::civil::{Date, Time};
use jiff::tz::{Offset, TimeZone};

use super::dates::{
    LogZone, RuledOut, WrittenDate, WrittenTime, later_offset, offset, zone_offsets,
};
use crate::{ascii_runs, timestamps};

/// How far into a line a time may start, in bytes.
const START_MAX: usize = 160;

/// How many words may precede a Unix time.
const UNIX_WORDS_MAX: usize = 6;

/// The digits of a Unix time in seconds.
const UNIX_DIGITS_MIN: usize = 10;

/// The forms of a date. `Y` and `y` are years of four and two digits, and `b` is a month's name.
/// `m` and `d` have one or two digits, and `M` and `D` two. `n` is a number in an unknown order.
/// `j` is the day of the year. A hyphen also matches `/` and `.`, and a space matches several.
const DATE_FORMS: [&str; 21] = [
    "Y-m-d", "d-b-Y", "b d", "b d Y", "b d, Y", "d b Y", "Y-b-d", "Y b d", "b-d-Y", "b-d-y",
    "d-b-y", "d b y", "n-n-Y", "n-n-n", "YMD", "yMD", "M-D", "d b", "b-d", "dbY", "Y-j",
];

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
/// The months in German, French, Spanish, Portuguese, Italian and Dutch, where English differs.
const OTHER_MONTHS: [&[&str]; 12] = [
    &["januar", "janv", "janvier", "ene", "enero", "janeiro", "gen", "gennaio", "januari"],
    &["februar", "févr", "février", "febrero", "fev", "fevereiro", "febbraio", "februari"],
    &["mär", "märz", "mrz", "mars", "marzo", "março", "mrt", "maart"],
    &["avr", "avril", "abr", "abril", "aprile"],
    &["mai", "mayo", "maio", "mag", "maggio", "mei"],
    &["juni", "juin", "junio", "junho", "giu", "giugno"],
    &["juli", "juil", "juillet", "julio", "julho", "lug", "luglio"],
    &["août", "ago", "agosto", "augustus"],
    &["septembre", "septiembre", "set", "setembro", "settembre"],
    &["okt", "oktober", "octobre", "octubre", "out", "outubro", "ott", "ottobre"],
    &["novembre", "noviembre", "novembro"],
    &["dez", "dezember", "déc", "décembre", "dic", "diciembre", "dezembro", "dicembre"],
];
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The beginnings of IANA zone names, which PHP writes.
const REGIONS: [&str; 7] =
    ["Africa/", "America/", "Asia/", "Atlantic/", "Australia/", "Europe/", "Pacific/"];

/// The time in a field that has nothing else, in nanoseconds since the epoch.
pub(crate) fn of_field(text: &str, zone: &LogZone, now_ns: i64) -> Option<i64> {
    let text = text.trim();
    match dated(text).or_else(|| undated(text)) {
        Some((time, "")) => time.resolve(zone, now_ns, RuledOut::default()),
        _ => find_unix(text).filter(|(_, span)| span.len() == text.len()).map(|(time, _)| time),
    }
}

/// The first written time in `line`, and its position.
pub(super) fn find(line: &str) -> Option<(WrittenTime, Range<usize>)> {
    if let Some((time, rest)) = klog(line) {
        return Some((time, 1..line.len() - rest.len()));
    }

    let mut previous = b' ';
    for (at, byte) in line.bytes().enumerate().take(START_MAX) {
        let before = std::mem::replace(&mut previous, byte);
        let is_start =
            !before.is_ascii_alphanumeric() && !matches!(before, b'.' | b'-' | b'/' | b'_');
        if !is_start || !(byte.is_ascii_digit() || byte.is_ascii_uppercase() || at == 0) {
            continue;
        }
        let text = line.get(at..)?;
        // After a colon, three numbers are more often a part of an address.
        let is_alone = || before != b':' && !line.get(..at).is_some_and(ends_with_date);
        let found = dated(text)
            .or_else(|| zone_first(text))
            .or_else(|| undated(text).filter(|_| is_alone()));
        if let Some((time, rest)) = found {
            return Some((time, at..line.len() - rest.len()));
        }
    }
    None
}

/// Whether `text` ends with a date in an unknown form, whose time must not get today's date.
fn ends_with_date(text: &str) -> bool {
    let word = text.split_whitespace().next_back().unwrap_or_default();
    let parts = || word.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    parts().count() == 3 && parts().filter(|part| part.parse::<u16>().is_ok()).count() >= 2
}

/// The time in `PDT Apr 16 21:05:29`.
fn zone_first(text: &str) -> Option<(WrittenTime, &str)> {
    let mut cursor = Cursor(text);
    let offset = cursor.zone()?;
    let (time, rest) = dated(cursor.literal(b' ')?.0)?;
    Some((WrittenTime { offset: time.offset.or(Some(offset)), ..time }, rest))
}

/// The first word that can be a Unix time between 2001 and 2065, in nanoseconds, and its position.
pub(super) fn find_unix(line: &str) -> Option<(i64, Range<usize>)> {
    if line.len() < UNIX_DIGITS_MIN {
        return None;
    }
    if let Some(time) = tai64n(line) {
        return Some(time);
    }

    let mut text = line;
    for _ in 0..UNIX_WORDS_MAX {
        let (word, rest) = ascii_runs::split(text, |it| {
            !matches!(it, b' ' | b'\t' | b'[' | b']' | b'(' | b':' | b',' | b'|' | b';')
        });
        if matches!(word.as_bytes(), [b'1' | b'2', ..])
            && matches!(Cursor(word).digits(), 10 | 13 | 16 | 19)
            && let Some(time) = timestamps::of_text(word)
        {
            return Some((time, line.len() - text.len()..line.len() - rest.len()));
        }
        text = rest.get(1..)?;
    }
    None
}

/// The time in a leading `@40000000433225833b6e1a8c`, as daemontools and runit write it: the seconds
/// plus 2^62 + 10, and the nanoseconds.
fn tai64n(line: &str) -> Option<(i64, Range<usize>)> {
    let digits = line.strip_prefix("@40000000")?;
    let number =
        |range: Range<usize>| u32::from_str_radix(digits.get(range)?, 16).ok().map(i64::from);
    Some(((number(0..8)? - 10) * 1_000_000_000 + number(8..16)?, 0..25))
}

/// The time in `E0624 12:00:00.000123`.
fn klog(line: &str) -> Option<(WrittenTime, &str)> {
    let [b'D' | b'I' | b'W' | b'E' | b'F', b'0'..=b'9', ..] = line.as_bytes() else { return None };
    let text = line.get(1..)?;
    with_date(text, "MD").or_else(|| with_date(text, "YMD"))
}

/// A time with a date at the start of `text`, and the text after it.
pub(super) fn dated(text: &str) -> Option<(WrittenTime, &str)> {
    let mut cursor = Cursor(text);
    if cursor.name(&WEEKDAYS).is_some() {
        cursor.0 = cursor.0.trim_start_matches([',', ' ']);
    }
    let digits = cursor.digits();
    if digits == 0 {
        Cursor(cursor.0).month()?;
    }

    // The length of the first number rules out most forms.
    let fits = |form: &&&str| match form.as_bytes() {
        [b'b', ..] => digits == 0,
        [b'Y', b'M', ..] => digits >= 8,
        [b'Y', ..] => digits == 4,
        [b'y', ..] => digits == 6,
        _ => matches!(digits, 1 | 2),
    };
    DATE_FORMS.iter().filter(fits).find_map(|form| with_date(cursor.0, form))
}

fn undated(text: &str) -> Option<(WrittenTime, &str)> {
    let mut cursor = Cursor(text);
    let hour = cursor.small(1)?;
    let minute = cursor.literal(b':')?.small(2)?;
    let second = cursor.literal(b':')?.small(2)?;

    let is_address = cursor.0.starts_with(':') && cursor.0.get(3..4) == Some(":");
    let clock = cursor.finish_clock([hour, minute, second]).filter(|_| !is_address)?;
    let possible_offsets = cursor.possible_offsets();
    let offset = cursor.zone();
    let date = WrittenDate::Missing;
    Some((WrittenTime { date, clock, offset, later_offset: None, possible_offsets }, cursor.0))
}

fn with_date<'a>(text: &'a str, form: &str) -> Option<(WrittenTime, &'a str)> {
    let mut cursor = Cursor(text);
    let mut date = cursor.date(form)?;

    let is_gap = |it| {
        matches!(it, ' ' | '\u{a0}' | 'T' | ':' | '-' | '_' | ',' | '|' | '\t' | ']' | '[' | '@')
    };
    let rest = cursor.0.trim_start_matches(is_gap);
    if rest.len() == cursor.0.len() && form != "YMD" {
        return None;
    }
    cursor.0 = rest;

    let clock = cursor.clock(form)?;
    let mut possible_offsets = cursor.possible_offsets();
    let mut offset = cursor.zone();
    if let WrittenDate::NoYear { month, day } = date
        && form == "b d"
        && let Some(year) = cursor.trailing_year()
    {
        date = WrittenDate::Full(Date::new(year, month, day).ok()?);
        if possible_offsets.is_empty() {
            possible_offsets = cursor.possible_offsets();
        }
        offset = offset.or_else(|| cursor.zone());
    }
    let mut later = None;
    if let (WrittenDate::Full(date), None) = (date, offset)
        && let Some(zone) = cursor.named_zone()
    {
        let written = date.to_datetime(clock);
        offset = zone.to_zoned_datetime(written).ok().map(|time| time.offset());
        later = later_offset(zone.to_ambiguous_timestamp(written).offset());
    }
    Some((WrittenTime { date, clock, offset, later_offset: later, possible_offsets }, cursor.0))
}

/// The text that is still to be read.
struct Cursor<'a>(&'a str);

impl Cursor<'_> {
    fn digits(&self) -> usize {
        ascii_runs::length(self.0, |it| it.is_ascii_digit())
    }

    /// Skips the ASCII character `byte`.
    fn literal(&mut self, byte: u8) -> Option<&mut Self> {
        match self.0.as_bytes() {
            [first, ..] if *first == byte => self.0 = self.0.get(1..)?,
            _ => return None,
        }
        Some(self)
    }

    fn number(&mut self, digits_min: usize, digits_max: usize) -> Option<i32> {
        let mut number = 0;
        let mut length = 0;
        let mut bytes = self.0.as_bytes();
        while length < digits_max
            && let [digit @ b'0'..=b'9', rest @ ..] = bytes
        {
            number = number * 10 + i32::from(*digit - b'0');
            bytes = rest;
            length += 1;
        }
        self.0 = self.0.get(length..).filter(|_| length >= digits_min)?;
        Some(number)
    }

    /// A number of at most two digits.
    fn small(&mut self, digits_min: usize) -> Option<i8> {
        i8::try_from(self.number(digits_min, 2)?).ok()
    }

    fn year(&mut self) -> Option<i16> {
        i16::try_from(self.number(4, 4)?).ok().filter(|year| (1969..2200).contains(year))
    }

    fn trailing_year(&mut self) -> Option<i16> {
        let mut ahead = Cursor(self.0);
        let year = ahead.literal(b' ')?.year()?;
        (ahead.0.is_empty() || ahead.0.starts_with([' ', ']', ':', ',', '\t', '|', '('])).then(
            || {
                self.0 = ahead.0;
                year
            },
        )
    }

    /// One of `names`, or at least its first three letters. Returns its number, from 1.
    fn name(&mut self, names: &[&str]) -> Option<i8> {
        let (word, rest) = ascii_runs::split(self.0, |it| it.is_ascii_alphabetic());
        let [initial, _, _, ..] = word.as_bytes() else { return None };
        let initial = initial.to_ascii_lowercase();
        let index = names.iter().position(|name| {
            matches!(name.as_bytes(), [first, ..] if *first == initial)
                && name.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word))
        })?;
        self.0 = rest;
        i8::try_from(index + 1).ok()
    }

    /// A month's name or its abbreviation, which may have a full stop.
    fn month(&mut self) -> Option<i8> {
        let (word, rest) = self.0.split_at(self.0.find(|it: char| !it.is_alphabetic())?);
        // A number follows, which rules out most words before they are looked up.
        let after = rest.trim_start_matches(|it: char| !it.is_alphanumeric());
        if !after.starts_with(|it: char| it.is_ascii_digit()) {
            return None;
        }

        let english = Cursor(word).name(&MONTHS).filter(|_| word.is_ascii());
        let month = english.or_else(|| {
            let is_named = |names: &&[&str]| names.iter().any(|it| it.eq_ignore_ascii_case(word));
            i8::try_from(OTHER_MONTHS.iter().position(is_named)? + 1).ok()
        })?;
        let has_stop = matches!(rest.as_bytes(), [b'.', b' ' | b'-' | b'/', ..]);
        self.0 = rest.get(usize::from(has_stop)..)?;
        Some(month)
    }

    fn date(&mut self, form: &str) -> Option<WrittenDate> {
        let mut year = None;
        let mut month = 0;
        let mut day = 0;
        let mut unordered = [0; 3];
        let mut slots = unordered.iter_mut();
        let mut separator = None;
        for symbol in form.bytes() {
            match symbol {
                b'Y' => year = Some(self.year()?),
                b'y' => year = Some(full_year(self.small(2)?)),
                b'm' => month = self.small(1)?,
                b'M' => month = self.small(2)?,
                b'b' => month = self.month()?,
                b'd' => day = self.small(1)?,
                b'D' => day = self.small(2)?,
                b'j' => {
                    let ordinal = i16::try_from(self.number(3, 3)?).ok()?;
                    let date =
                        Date::new(year?, 1, 1).ok()?.with().day_of_year(ordinal).build().ok()?;
                    (month, day) = (date.month(), date.day());
                }
                b'n' => *slots.next()? = self.small(1)?,
                b' ' => self.0 = ascii_runs::split(self.literal(b' ')?.0, |it| it == b' ').1,
                b',' => self.0 = self.0.strip_prefix(',')?,
                _ => {
                    let found = match self.0.as_bytes() {
                        [found @ (b'-' | b'/' | b'.'), ..] => *found,
                        [b':', ..] if form == "Y-m-d" => b':',
                        _ => return None,
                    };
                    self.literal(*separator.get_or_insert(found))?;
                }
            }
        }

        if form.starts_with('n') {
            return ambiguous(unordered, year, separator?);
        }
        // 2000 was a leap year.
        let date = Date::new(year.unwrap_or(2000), month, day).ok()?;
        Some(if year.is_some() {
            WrittenDate::Full(date)
        } else {
            WrittenDate::NoYear { month, day }
        })
    }

    /// The clock after a date of `form`. The less the date proves, the stricter the clock must be.
    fn clock(&mut self, form: &str) -> Option<Time> {
        let has_year = matches!(form.as_bytes(), [b'Y', ..] | [.., b'Y']);
        if matches!(form.as_bytes(), [.., b'M', b'D']) && self.digits() == 6 {
            let parts = [self.small(2)?, self.small(2)?, self.small(2)?];
            return self.finish_clock(parts);
        }

        let hour = self.small(1)?;
        let separator = match self.0.as_bytes() {
            [b':', ..] => b':',
            [other @ (b'.' | b'-'), ..] if has_year => *other,
            _ => return None,
        };
        let digits_min = if separator == b':' { 1 } else { 2 };
        let minute = self.literal(separator)?.small(digits_min)?;
        let second = match self.literal(separator).and_then(|it| it.small(digits_min)) {
            None if has_year && separator == b':' => 0,
            second => second?,
        };
        self.finish_clock([hour, minute, second])
    }

    /// Reads the fraction and `AM` or `PM`.
    fn finish_clock(&mut self, [mut hour, minute, second]: [i8; 3]) -> Option<Time> {
        if self.digits() > 0 {
            return None;
        }
        let nanoseconds = self.fraction().unwrap_or(0);

        let marker = self.0.strip_prefix([' ', '\u{202f}']).unwrap_or(self.0).split_at_checked(2);
        if let Some((half @ ("AM" | "PM" | "am" | "pm"), rest)) = marker
            && !rest.starts_with(char::is_alphanumeric)
            && (1..=12).contains(&hour)
        {
            hour = hour % 12 + if half.starts_with(['P', 'p']) { 12 } else { 0 };
            self.0 = rest;
        }
        // Second 60 is a leap second.
        Time::new(hour, minute, second - i8::from(second == 60), nanoseconds).ok()
    }

    fn fraction(&mut self) -> Option<i32> {
        let [mark @ (b'.' | b',' | b':'), ..] = *self.0.as_bytes() else { return None };
        let mut ahead = Cursor(self.0.get(1..)?);
        let digits = ahead.digits();
        let rest = ahead.0.get(digits..)?;
        // A comma may also end a column, whose successor starts with a number or an address.
        if mark == b',' && (digits < 3 || rest.starts_with('.')) {
            return None;
        }

        // After a colon come milliseconds, which some devices do not pad.
        let places = if mark == b':' { digits.clamp(3, 9) } else { digits.min(9) };
        let fraction = ahead.number(1, 9)? * 10_i32.pow(u32::try_from(9 - places).ok()?);
        self.0 = rest;
        Some(fraction)
    }

    fn named_zone(&mut self) -> Option<TimeZone> {
        let [b' ', b'A'..=b'Z', b'a'..=b'z', ..] = self.0.as_bytes() else { return None };
        let text = self
            .0
            .strip_prefix(' ')
            .filter(|text| REGIONS.iter().any(|it| text.starts_with(it)))?;
        let (name, rest) = text.split_at(text.find([' ', ']']).unwrap_or(text.len()));
        let zone = TimeZone::get(name).ok()?;
        self.0 = rest;
        Some(zone)
    }

    fn zone(&mut self) -> Option<Offset> {
        let (seconds, rest) = match self.0.as_bytes() {
            // PostgreSQL writes ` +03 [pid]` in a zone without an abbreviation.
            [b' ', b'+' | b'-', _, _, b' ', b'[', ..] => timestamps::zone(self.0.get(1..)?),
            _ => timestamps::zone(self.0),
        };
        let numeric = if rest.len() < self.0.len() { offset(seconds) } else { None };
        self.0 = rest;

        let mut ahead = Cursor(rest);
        ahead.literal(b' ');
        let (word, after) =
            ascii_runs::split(ahead.0, |it| it.is_ascii_alphanumeric() || it == b'-');
        let minutes = match zone_offsets(word) {
            [] => return numeric,
            [minutes] => Some(*minutes),
            _ => None,
        };
        self.0 = after;
        numeric.or_else(|| offset(i64::from(minutes?) * 60))
    }

    /// The offsets for which the next word can stand, without reading it.
    fn possible_offsets(&self) -> &'static [i16] {
        let text = self.0.strip_prefix(' ').unwrap_or(self.0);
        zone_offsets(ascii_runs::split(text, |it| it.is_ascii_alphanumeric() || it == b'-').0)
    }
}

fn full_year(short: i8) -> i16 {
    i16::from(short) + if short < 69 { 2000 } else { 1900 }
}

fn ambiguous(numbers: [i8; 3], year: Option<i16>, separator: u8) -> Option<WrittenDate> {
    let [first, second, third] = numbers;
    let last_year = year.unwrap_or(full_year(third));
    let year_first = Date::new(full_year(first), second, third).ok();
    let month_first = Date::new(last_year, first, second).ok();
    let day_first = Date::new(last_year, second, first).ok();

    let readings = match separator {
        b'/' => [year_first, month_first, day_first],
        b'-' => [year_first, day_first, month_first],
        _ => [day_first, year_first, month_first],
    };
    readings.iter().any(Option::is_some).then_some(WrittenDate::Ambiguous(readings))
}
