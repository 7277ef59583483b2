//! Recognizes the ways in which people and programs write a number, or the lack of one, in a cell.

use serde::{Deserialize, Serialize};

use crate::pipe_record::DecimalMark;

/// The placeholders that are hardly ever text, as programs spell them.
const NO_VALUE: [&str; 8] = ["NaN", "nan", "#N/A", "N/A", "n/a", "NULL", "\\N", "<NA>"];

/// The placeholders that mean "no value" among numbers, in any case. `NA` is also Namibia.
const NO_NUMBER: &str =
    "na n.a. n.a #na none null nil nat -nan -nan(ind) 1.#qnan -1.#ind - -- --- – — . .. ?";

/// The results of failed spreadsheet formulas.
const FORMULA_ERRORS: &str = "#DIV/0! #VALUE! #REF! #NAME? #NUM! #NULL! #SPILL! #CALC! #ERROR!";

/// The separators of thousands that are never a decimal mark. A plain space also groups the digits
/// of telephone numbers.
const GROUP_MARKS: [char; 5] = ['\u{a0}', '\u{202f}', '\u{2009}', '\'', '’'];

/// The evidence that a column is numeric. Each variant allows more spellings than the one before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Evidence {
    /// Only digits, which codes have too.
    #[default]
    Digits,
    /// A minus sign, so that `+48` and `12E3` are numbers.
    Sign,
    /// The decimal mark, so that `1,234` has a thousands separator.
    Mark,
}

/// A cell that can be read as a number.
#[derive(Debug)]
pub(super) struct Numeral {
    /// The number in JSON's syntax, with all its digits.
    pub(super) json: String,
    pub(super) shows: Evidence,
    /// The evidence that the column needs for this cell to be a number.
    pub(super) needs: Evidence,
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether `text` has a leading zero, as `007` and `01067` do.
pub(super) fn is_code(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
}

impl Numeral {
    pub(super) fn parse(text: &str, mark: DecimalMark) -> Option<Self> {
        let (point, other) = if mark == DecimalMark::Comma { (',', '.') } else { ('.', ',') };
        if let Some(shows) = plain_evidence(text.as_bytes(), point as u8) {
            let json = if point == '.' { text.to_owned() } else { text.replace(point, ".") };
            return Some(Self { json, shows, needs: Evidence::Digits });
        }

        let unsigned = text.strip_prefix(['-', '+', '−']).unwrap_or(text);
        if !unsigned.starts_with(|it: char| it.is_ascii_digit() || it == point) || is_code(unsigned)
        {
            return None;
        }

        let (mantissa, exponent) =
            unsigned.split_at(unsigned.find(['e', 'E']).unwrap_or(unsigned.len()));
        let (whole, fraction) = mantissa.split_once(point).unwrap_or((mantissa, ""));
        if !is_digits(fraction) || whole.is_empty() && fraction.is_empty() {
            return None;
        }

        let is_negative = text.starts_with(['-', '−']);
        let mut json = String::with_capacity(text.len() + 1);
        json.push_str(if is_negative { "-" } else { "" });
        match whole {
            "" => json.push('0'),
            _ if is_digits(whole) => json.push_str(whole),
            _ => json.push_str(&ungrouped(whole, other)?),
        }
        if !fraction.is_empty() {
            json.push('.');
            json.push_str(fraction);
        }
        json.push_str(exponent);
        if !exponent.is_empty() && !json.parse::<f64>().is_ok_and(f64::is_finite) {
            return None;
        }

        // Several points may be an IP address, but several commas are a number.
        let marks = if is_digits(whole) { 0 } else { whole.matches(other).count() };
        let shows = if !fraction.is_empty() || marks > 1 && other == ',' {
            Evidence::Mark
        } else if is_negative || exponent.contains('-') {
            Evidence::Sign
        } else {
            Evidence::Digits
        };
        let may_be_code = text.starts_with('+')
            || mantissa.ends_with(point)
            || !exponent.is_empty() && !exponent.contains(['+', '-']);
        let needs = match marks {
            1.. => Evidence::Mark,
            0 if may_be_code => Evidence::Sign,
            0 => Evidence::Digits,
        };
        Some(Self { json, shows, needs })
    }

    /// Parses a number as a spreadsheet may display it: with either decimal mark, a currency sign,
    /// a percent sign, or an accountant's minus. The result is too uncertain to be written.
    pub(super) fn parse_displayed(text: &str, mark: DecimalMark) -> Option<Self> {
        let bare = text.trim_matches(is_decoration);
        let other =
            if mark == DecimalMark::Comma { DecimalMark::Point } else { DecimalMark::Comma };
        let mut numeral = Self::parse(bare, mark).or_else(|| Self::parse(bare, other))?;
        if text.replacen(bare, "", 1).contains(['-', '−', '(']) {
            numeral.json.insert(0, '-');
        }
        Some(numeral)
    }
}

/// What `text` shows if it is only digits with at most one `point` between them, as most numbers
/// are. This shortcut keeps sampling a table as cheap as judging each cell alone.
pub(super) fn plain_evidence(text: &[u8], point: u8) -> Option<Evidence> {
    let (whole, rest) = text.split_at(text.iter().take_while(|it| it.is_ascii_digit()).count());
    match (whole, rest) {
        ([] | [b'0', _, ..], _) => None,
        (_, []) => Some(Evidence::Digits),
        (_, [mark, fraction @ ..]) => {
            let has_digits = !fraction.is_empty() && fraction.iter().all(u8::is_ascii_digit);
            (*mark == point && has_digits).then_some(Evidence::Mark)
        }
    }
}

/// The digits of `whole`, if it has groups of thousands, or of lakhs as in India.
fn ungrouped(whole: &str, mark: char) -> Option<String> {
    let groups: Vec<&str> = whole.split(|it| it == mark || GROUP_MARKS.contains(&it)).collect();
    let [first, middle @ .., last] = &groups[..] else { return None };
    let is_valid = (1..=3).contains(&first.len())
        && !first.starts_with('0')
        && middle.iter().all(|group| (2..=3).contains(&group.len()))
        && last.len() == 3;
    Some(groups.concat()).filter(|digits| is_valid && is_digits(digits))
}

fn is_decoration(letter: char) -> bool {
    letter.is_whitespace() || "$€£¥₹%()+-−".contains(letter)
}

/// Whether `text` is a number, an amount, a date or a time, in any spelling without words.
pub(super) fn is_figure(text: &str) -> bool {
    let is_word = |it: char| it.is_alphabetic() && !matches!(it, 'e' | 'E' | 'T' | 'Z');
    let bare = text.trim_start_matches(|it| is_decoration(it) || it == '.');
    bare.starts_with(char::is_numeric) && !bare.contains(is_word)
}

/// Whether `text` starts with a date that is not in ISO 8601, such as `31.01.2026` or `1 Jan 2026`.
pub(super) fn is_local_date(text: &str) -> bool {
    let is_number =
        |part: &str, lengths: &[usize]| is_digits(part) && lengths.contains(&part.len());
    let mut parts = text.split(['/', '.', '-', ' ']);
    let [Some(first), Some(second), Some(third)] = [parts.next(), parts.next(), parts.next()]
    else {
        return false;
    };
    let has_month = is_number(second, &[1, 2]) || second.len() == 3 && !is_digits(second);
    let has_slashes = text.contains('/');
    has_month
        && (is_number(first, &[1, 2]) && is_number(third, if has_slashes { &[2, 4] } else { &[4] })
            || has_slashes && is_number(first, &[4]) && is_number(third, &[1, 2]))
}

/// Whether `text` stands for a missing value, whatever its column holds.
pub(super) fn is_no_value(text: &str) -> bool {
    NO_VALUE.contains(&text)
}

/// Whether `text` stands for a missing value in a column that is not text.
pub(crate) fn is_placeholder(text: &str) -> bool {
    let mut all = NO_VALUE.into_iter().chain(NO_NUMBER.split(' '));
    // No placeholder ends with a digit, and most cells do.
    let is_numeric = text.as_bytes().last().is_some_and(u8::is_ascii_digit);
    text.len() < 10 && !is_numeric && all.any(|it| it.eq_ignore_ascii_case(text))
}

pub(super) fn is_formula_error(text: &str) -> bool {
    text.starts_with('#') && FORMULA_ERRORS.split(' ').any(|it| it == text)
}

/// The string that stands for an infinite `text` in JSON, which has no such number.
pub(crate) fn infinity(text: &str) -> Option<&'static str> {
    let unsigned = text.strip_prefix(['-', '+', '−']).unwrap_or(text);
    let is_infinite =
        ["inf", "infinity", "∞", "1.#inf"].iter().any(|it| it.eq_ignore_ascii_case(unsigned));
    is_infinite.then(|| if text.starts_with(['-', '−']) { "-Infinity" } else { "Infinity" })
}
