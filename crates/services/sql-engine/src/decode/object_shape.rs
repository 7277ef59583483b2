//! Speeds up the decoding of JSON objects that have the same keys as an earlier one.
//!
//! Parsing keys takes almost half the time of a scan. With a known shape, the text between two
//! values is only compared.

/// The most objects that are decoded without a shape after a series of misses.
const PAUSE_MAX: u32 = 256;

/// The text of an object around its values.
#[derive(Debug, Default)]
pub(super) struct ObjectShape {
    text: Vec<u8>,
    /// For each value: the end in `text` of the part before it, and its column if it is selected.
    values: Vec<(usize, Option<usize>)>,
    is_complete: bool,
    misses: u32,
    pause: u32,
}

impl ObjectShape {
    /// Walks `json` if it has this shape. `value` gets the rest of the text at each value, with the
    /// value's column, and returns the value's length. `None` from either means a miss.
    pub(super) fn walk(
        &mut self,
        json: &[u8],
        mut value: impl FnMut(&[u8], Option<usize>) -> Option<usize>,
    ) -> Option<()> {
        if !std::mem::take(&mut self.is_complete) {
            return None;
        }
        // Only a success undoes this.
        self.misses = self.misses.saturating_add(1);
        self.pause = PAUSE_MAX.min(self.misses - 1);
        let (mut rest, mut start) = (json, 0);
        for &(end, column) in &self.values {
            rest = rest.strip_prefix(&self.text[start..end])?;
            (rest, start) = (&rest[value(rest, column)?..], end);
        }
        (rest == &self.text[start..]).then(|| (self.is_complete, self.misses) = (true, 0))
    }

    /// Forgets the shape. Returns whether the next object should be learned.
    pub(super) fn reset(&mut self) -> bool {
        self.text.clear();
        self.values.clear();
        self.pause = self.pause.saturating_sub(1);
        self.pause == 0
    }

    /// Adds a value, which follows the text `before`.
    pub(super) fn add_value(&mut self, before: &[u8], column: Option<usize>) {
        self.text.extend_from_slice(before);
        self.values.push((self.text.len(), column));
    }

    /// Adds the text after the last value.
    pub(super) fn complete(&mut self, end: &[u8]) {
        self.text.extend_from_slice(end);
        self.is_complete = true;
    }
}

/// The value and the length of the integer at the start of `json`, if it has at most 18 digits, no
/// fraction and no exponent. [`ObjectShape::walk`] checks the text after it.
pub(super) fn simple_integer(json: &[u8]) -> Option<(i64, usize)> {
    let start = usize::from(*json.first()? == b'-');
    let (mut value, mut end) = (0, start);
    for digit in json[start..].iter().take(18).take_while(|it| it.is_ascii_digit()) {
        (value, end) = (value * 10 + i64::from(digit - b'0'), end + 1);
    }

    let is_valid = end == start + 1 || (end > start && json[start] != b'0');
    let is_whole = !matches!(json.get(end), Some(b'0'..=b'9' | b'.' | b'e' | b'E'));
    (is_valid && is_whole).then_some((if start == 0 { value } else { -value }, end))
}

/// Like [`simple_integer`], for the unscaled value of a number with at most `scale` places.
pub(super) fn simple_decimal(json: &[u8], scale: i8) -> Option<(i128, usize)> {
    let start = usize::from(*json.first()? == b'-');
    let (mut value, mut end, mut point) = (0_i64, start, None);
    for byte in json[start..].iter().take(18) {
        match byte {
            b'0'..=b'9' => value = value * 10 + i64::from(byte - b'0'),
            b'.' if point.is_none() => point = Some(end),
            _ => break,
        }
        end += 1;
    }

    let whole_end = point.unwrap_or(end);
    let places = end - point.map_or(end, |it| it + 1);
    let is_valid = (whole_end == start + 1 || (whole_end > start && json[start] != b'0'))
        && (point.is_none() || places > 0)
        && !matches!(json.get(end), Some(b'0'..=b'9' | b'.' | b'e' | b'E'));
    let missing = u32::from(scale.unsigned_abs()).checked_sub(places as u32)?;
    let value = i128::from(value) * i128::from(10_i64.checked_pow(missing)?);
    is_valid.then_some((if start == 0 { value } else { -value }, end))
}
