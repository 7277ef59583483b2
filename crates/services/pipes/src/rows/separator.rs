//! Detects the separator of CSV input. The first row gives the candidates, and the next rows choose
//! among them, because a column name such as `Price, net` may contain another one.

use super::fields::{Dialect, is_line_break};
use super::lookahead::Lookahead;
use super::{InputState, RowOptions};

/// The separators that can be detected. If no row decides between two that are equally frequent,
/// the later one wins, because column names more often contain the earlier one.
const SEPARATORS: [u8; 4] = *b"|,;\t";

/// The detected separator.
#[derive(Clone, Copy, Debug)]
pub(super) struct Detection {
    pub(super) separator: u8,
    /// Another one that fits the rows equally well.
    pub(super) rival: Option<u8>,
}

/// How often a separator occurs outside quotes in a row.
#[derive(Clone, Copy, Debug, Default)]
struct Occurrences {
    separator: u8,
    all: usize,
    in_parentheses: usize,
    before_space: usize,
    between_digits: usize,
}

/// The separators in the first row of `bytes`, and the length of that row.
fn occurrences(bytes: &[u8]) -> (Vec<Occurrences>, usize) {
    let mut found = SEPARATORS.map(|separator| Occurrences { separator, ..Occurrences::default() });
    let mut is_quoted = false;
    let mut depth = 0_usize;
    let mut previous = b',';
    let mut length = 0;
    while let Some(&byte) = bytes.get(length) {
        // A quote in the middle of a name stands for inches.
        let may_open = SEPARATORS.contains(&previous) || matches!(previous, b' ' | b'"');
        is_quoted ^= byte == b'"' && (is_quoted || may_open);
        match byte {
            _ if is_quoted => {}
            b'\r' | b'\n' => break,
            b'(' => depth += 1,
            b')' => depth = depth.saturating_sub(1),
            _ => {
                if let Some(it) = found.iter_mut().find(|it| it.separator == byte) {
                    let next = bytes.get(length + 1).copied().unwrap_or_default();
                    it.all += 1;
                    it.in_parentheses += usize::from(depth > 0 && byte != b'\t');
                    it.before_space += usize::from(next == b' ');
                    it.between_digits +=
                        usize::from(previous.is_ascii_digit() && next.is_ascii_digit());
                }
            }
        }
        previous = byte;
        length += 1;
    }

    if depth > 0 {
        found.iter_mut().for_each(|it| it.in_parentheses = 0);
    }
    (found.into_iter().filter(|it| it.all > 0).collect(), length)
}

/// The most frequent separator outside quotes in `row`.
pub(super) fn most_frequent(row: &[u8]) -> Option<u8> {
    occurrences(row).0.iter().max_by_key(|it| it.all).map(|it| it.separator)
}

/// Detects the separator of the table at the start of `bytes`. Returns `None` if the rows that
/// decide have not arrived.
pub(super) fn detect(bytes: &[u8], options: &RowOptions, state: InputState) -> Option<Detection> {
    let is_complete = state == InputState::Closed || bytes.len() > options.bytes_max;
    let (found, length) = occurrences(bytes);
    if length == bytes.len() && !is_complete {
        return None;
    }

    let has_header = options.columns.is_empty();
    let candidates = found.iter().filter(|it| !has_header || it.in_parentheses < it.all);
    let candidates: Vec<Occurrences> = candidates.copied().collect();
    let separator = match candidates[..] {
        // R's `write.table` puts a space between quoted names.
        [] if has_spaced_quotes(&bytes[..length]) => b' ',
        [] => {
            let is_absent = |byte: &u8| found.iter().all(|it| it.separator != *byte);
            b",;\t".iter().copied().find(is_absent).unwrap_or(b',')
        }
        [only] => only.separator,
        _ => {
            let mut fits = Vec::new();
            for it in candidates {
                let columns = if has_header { it.all + 1 } else { options.columns.len() };
                let dialect = Dialect {
                    separator: it.separator,
                    is_spaced: true,
                    keeps_quotes: false,
                    columns,
                };
                fits.push((Lookahead::new(bytes, dialect, options, state)?.fit(has_header), it));
            }
            if !is_complete && fits.iter().all(|(fit, _)| fit.is_none()) {
                return None;
            }
            return best(fits, &bytes[length..], has_header);
        }
    };
    Some(Detection { separator, rival: None })
}

fn has_spaced_quotes(row: &[u8]) -> bool {
    row.starts_with(b"\"") && row.ends_with(b"\"") && row.windows(3).any(|it| it == b"\" \"")
}

/// Chooses among candidates, each with its [`Lookahead::fit`]. `rest` follows the first row.
fn best(
    mut fits: Vec<(Option<usize>, Occurrences)>,
    rest: &[u8],
    has_header: bool,
) -> Option<Detection> {
    let most = fits.iter().filter_map(|(fit, _)| *fit).max().unwrap_or(0);
    fits.retain(|(fit, _)| fit.unwrap_or(0) == most);
    fits.sort_by_key(|(_, it)| it.all);

    // Beside a semicolon or a tab, the commas of `Price, net` above `1,5` are punctuation.
    let has = |separator: u8| fits.iter().any(|(_, it)| it.separator == separator);
    let (has_tab, has_semicolon) = (has(b'\t'), has(b';'));
    let start = rest.iter().take_while(|byte| is_line_break(**byte)).count();
    let (next, _) = occurrences(&rest[start..]);
    let is_decimal = |it: &Occurrences| it.separator == b',' && it.between_digits == it.all;
    let is_punctuation = |it: &Occurrences| match has_header {
        true if it.separator != b',' || it.before_space < it.all => false,
        true => has_tab || has_semicolon && next.iter().any(is_decimal),
        false => (has_tab || has_semicolon) && is_decimal(it),
    };

    let kept = fits.iter().rev().filter(|(_, it)| most == 0 || !is_punctuation(it));
    let mut separators = kept.map(|(_, it)| it.separator);
    let separator = separators.next()?;
    Some(Detection { separator, rival: separators.next().filter(|_| most > 0) })
}
