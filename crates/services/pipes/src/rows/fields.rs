//! Splits one row of delimited text into its cells.
//!
//! A quote starts a quoted cell only if the closing quote ends that cell, as in RFC 4180. Any other
//! quote is text, so it never merges rows. CSV libraries accept text after a closing quote, and so
//! cannot tell the two apart.

use memchr::{memchr, memchr_iter, memchr2, memchr3};

use super::InputState;

/// The byte-order mark, which concatenated files have before each header.
pub(super) const MARK: &[u8] = "\u{feff}".as_bytes();

/// How the rows of one input are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// Whether a space after a separator belongs to it.
    pub(super) is_spaced: bool,
    /// Whether the writer quotes no cells, so that the quotes of `"Yes"` are text.
    pub(super) keeps_quotes: bool,
    /// The number of columns in the header, or 0 before it is read.
    pub(super) columns: usize,
}

/// The cells of a row.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) cells: Vec<String>,
    /// The bytes of the row, without its line break.
    pub(super) length: usize,
    pub(super) is_terminated: bool,
    /// Whether a cell has a quote that is text.
    pub(super) has_bare_quote: bool,
    /// Whether a quoted cell has a separator, a line break or a doubled quote.
    pub(super) needs_quoting: bool,
    /// Whether the row's quote is read as text, although it could also start a quoted cell.
    pub(super) is_doubtful: bool,
}

/// The result of [`Dialect::split`].
#[derive(Debug)]
pub(super) enum Split {
    Row(Fields),
    /// The closing quote may still come.
    Incomplete,
    /// The first line has an opening quote that is never closed.
    Unclosed,
}

/// A quote that starts no valid quoted cell.
enum Unquoted {
    /// The text ends before another quote. Holds the offset of the opening one.
    Open(usize),
    /// The next quote is on a later line, in the middle of a cell.
    Stray,
}

pub(super) fn is_line_break(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// The separator that Excel's `sep=;` line names.
pub(super) fn declared_separator(line: &[u8]) -> Option<u8> {
    let line = line.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(line);
    let (word, rest) = line.split_at_checked(4)?;
    let separator = *rest.first().filter(|it| it.is_ascii() && **it != b'"')?;
    (word.eq_ignore_ascii_case(b"sep=") && rest.iter().all(|it| *it == separator))
        .then_some(separator)
}

/// Whether `line` is Markdown's fence around a table that was copied from a page.
pub(super) fn is_fence(line: &[u8]) -> bool {
    matches!(line.strip_prefix(b"```"), Some(b"" | b"csv" | b"tsv" | b"text"))
}

impl Dialect {
    /// Whether `line` is a fence, or the `sep=` line of a further table, instead of a row.
    pub(super) fn is_markup(self, line: &[u8]) -> bool {
        declared_separator(line) == Some(self.separator) || self.columns > 1 && is_fence(line)
    }

    /// Whether exports with this separator usually quote nothing.
    pub(super) fn may_lack_quoting(self) -> bool {
        matches!(self.separator, b'\t' | b'|')
    }

    /// Splits the row at the start of `bytes`. One that exceeds `bytes_max` is not terminated.
    pub(super) fn split(self, bytes: &[u8], bytes_max: usize, state: InputState) -> Split {
        // Stop at the limit, so that the outcome does not depend on how much has been read.
        let (bytes, state) = match bytes.get(..=bytes_max) {
            Some(window) => (window, InputState::Paused),
            None => (bytes, state),
        };

        let is_doubtful = match self.scan(bytes) {
            Ok(fields) => {
                let is_whole = fields.is_terminated || state.is_settled();
                if !(fields.needs_quoting && is_whole && self.merges_rows(bytes, &fields)) {
                    return Split::Row(fields);
                }
                fields.cells.len() == self.columns
            }
            Err(Unquoted::Open(quote)) if !self.stays_open(bytes, quote, state) => {
                return Split::Incomplete;
            }
            Err(_) => false,
        };
        if !self.may_lack_quoting() {
            return Split::Unclosed;
        }

        let length = memchr2(b'\r', b'\n', bytes).unwrap_or(bytes.len());
        let cells = bytes[..length].split(|byte| *byte == self.separator).enumerate();
        let cells = cells.map(|(index, cell)| text(&cell[self.indent(index, cell)..]));
        Split::Row(Fields {
            cells: cells.collect(),
            length,
            is_terminated: length < bytes.len(),
            has_bare_quote: true,
            needs_quoting: false,
            is_doubtful,
        })
    }

    /// The valid rows of `bytes`, each with its offset. The last one may be unfinished.
    pub(super) fn rows(
        self,
        bytes: &[u8],
        bytes_max: usize,
        state: InputState,
    ) -> impl Iterator<Item = (usize, Fields)> {
        let mut offset = 0;
        std::iter::from_fn(move || {
            loop {
                offset += bytes[offset..].iter().position(|byte| !is_line_break(*byte))?;
                if bytes[offset..].starts_with(MARK) {
                    offset += MARK.len();
                }

                let (start, rest) = (offset, &bytes[offset..]);
                match self.split(rest, bytes_max, state) {
                    Split::Row(fields) if fields.length <= bytes_max => {
                        offset += fields.length;
                        return Some((start, fields));
                    }
                    Split::Incomplete => return None,
                    _ => offset += memchr2(b'\r', b'\n', rest)?,
                }
            }
        })
    }

    /// Whether `accepts` holds for each cell of `line`, without its quotes. Returns false for a line
    /// whose quotes only [`Self::split`] can judge.
    pub(super) fn all_plain_cells(
        self,
        line: &[u8],
        mut accepts: impl FnMut(&[u8]) -> bool,
    ) -> bool {
        let mut rest = line;
        loop {
            let (cell, length) = if rest.first() == Some(&b'"') {
                let Some(close) = closing_quote(rest).filter(|_| !self.keeps_quotes) else {
                    return false;
                };
                (&rest[1..close], close + 1)
            } else {
                let length = memchr(self.separator, rest).unwrap_or(rest.len());
                (&rest[..length], length)
            };

            match rest.get(length) {
                None => return accepts(cell),
                Some(byte) if *byte == self.separator && accepts(cell) => {}
                Some(_) => return false,
            }
            rest = &rest[length + 1..];
            rest = &rest[self.indent(1, rest)..];
        }
    }

    /// The length of the space that belongs to the separator before the cell number `index`.
    fn indent(self, index: usize, cell: &[u8]) -> usize {
        usize::from(self.is_spaced && index > 0 && cell.first() == Some(&b' '))
    }

    fn scan(self, bytes: &[u8]) -> Result<Fields, Unquoted> {
        let mut fields = Fields { cells: Vec::with_capacity(self.columns), ..Fields::default() };
        let mut start = 0;
        loop {
            start += self.indent(fields.cells.len(), &bytes[start..]);
            let rest = &bytes[start..];
            let end_after = |skipped: usize| {
                let end = memchr3(self.separator, b'\r', b'\n', &rest[skipped..]);
                end.map_or(rest.len(), |end| skipped + end)
            };

            let mut length;
            if rest.first() == Some(&b'"') {
                let close = closing_quote(rest).ok_or(Unquoted::Open(start))?;
                let inner = &rest[1..close];
                let has_break = memchr2(b'\r', b'\n', inner).is_some();
                length = end_after(close);

                if rest[close + 1..length].iter().all(|byte| *byte == b' ') {
                    let is_needed = has_break || memchr2(self.separator, b'"', inner).is_some();
                    fields.needs_quoting |= is_needed;
                    fields.cells.push(match is_needed {
                        true => text(inner).replace("\"\"", "\""),
                        false if self.keeps_quotes => text(&rest[..length]),
                        false => text(inner),
                    });
                } else if has_break {
                    return Err(Unquoted::Stray);
                } else {
                    // A cell such as `"Best" pizza`.
                    if self.may_lack_quoting() {
                        length = end_after(0);
                    }
                    fields.has_bare_quote = true;
                    fields.cells.push(text(&rest[..length]));
                }
            } else {
                length = end_after(0);
                fields.has_bare_quote |=
                    self.may_lack_quoting() && memchr(b'"', &rest[..length]).is_some();
                fields.cells.push(text(&rest[..length]));
            }

            if rest.get(length) != Some(&self.separator) {
                fields.length = start + length;
                fields.is_terminated = length < rest.len();
                return Ok(fields);
            }
            start += length + 1;
        }
    }

    /// Whether `line` has all columns if its quotes are text.
    fn is_full(self, line: &[u8]) -> bool {
        self.columns > 1 && memchr_iter(self.separator, line).count() + 1 == self.columns
    }

    /// Whether the first cells of two lines are both empty, both numeric or both neither.
    fn are_alike(self, one: &[u8], other: &[u8]) -> bool {
        let kind = |line: &[u8]| {
            let first = line.iter().find(|byte| **byte != b'"');
            first.map(|byte| (*byte == self.separator, byte.is_ascii_digit()))
        };
        kind(one) == kind(other)
    }

    /// Whether the quoted cell of `fields` is two unrelated quotes, as in `"Night` and `12"`.
    fn merges_rows(self, bytes: &[u8], fields: &Fields) -> bool {
        let fits = fields.cells.len() == self.columns;
        if fits && !self.may_lack_quoting() {
            return false;
        }

        let row = &bytes[..fields.length];
        let mut lines = row.split(|byte| is_line_break(*byte));
        let first = lines.next().unwrap_or_default();
        match lines.next_back() {
            _ if !self.is_full(first) => false,
            None => !fits && self.may_lack_quoting(),
            Some(last) if fits => {
                let is_escaped = row.windows(2).any(|pair| pair == b"\"\"");
                self.is_full(last) && self.are_alike(first, last) && !is_escaped
            }
            Some(last) => self.is_full(last),
        }
    }

    /// Whether the quote at the offset `quote`, which `bytes` do not close, will never be closed.
    fn stays_open(self, bytes: &[u8], quote: usize, state: InputState) -> bool {
        let mut lines = bytes.split(|byte| is_line_break(*byte));
        let first = lines.next().unwrap_or_default();
        let mut has_next_row = || lines.any(|it| self.is_full(it) && self.are_alike(first, it));
        match state {
            InputState::Open => false,
            InputState::Paused => self.may_lack_quoting() && self.is_full(first) && has_next_row(),
            InputState::Idle if self.may_lack_quoting() => {
                let has_later_cell =
                    first.get(quote..).is_some_and(|it| it.contains(&self.separator));
                self.is_full(first) && has_later_cell || has_next_row()
            }
            InputState::Idle => self.is_full(first) && has_next_row(),
            InputState::Closed => true,
        }
    }
}

/// The offset of the first quote after the opening one that is not doubled.
fn closing_quote(cell: &[u8]) -> Option<usize> {
    let mut offset = 1;
    loop {
        offset += memchr(b'"', &cell[offset..])?;
        if cell.get(offset + 1) != Some(&b'"') {
            return Some(offset);
        }
        offset += 2;
    }
}

/// The caller rejects a row that is not valid text.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
