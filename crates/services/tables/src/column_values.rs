//! Builds the values of one column in Parquet's `PLAIN` encoding, and tracks their minimum and
//! maximum.

use keld_pipes::time;
use serde_json::{Number, Value};

use crate::column::ColumnType;

/// The maximum length in characters of the minimum and maximum in a string column's statistics.
/// Longer values are truncated.
const BOUND_CHARS_MAX: usize = 16;

/// The values of one column of a data file.
#[derive(Clone, Debug)]
pub(crate) struct ColumnValues {
    kind: ColumnType,
    /// For each row, whether its value is non-null.
    pub(crate) present: Vec<bool>,
    /// The column's non-null values, encoded for Parquet. Booleans take one byte each here and are
    /// bit-packed later.
    values: Vec<u8>,
    bounds: Option<(Bound, Bound)>,
}

/// The minimum or maximum of a column's values, for the statistics of a data file.
#[derive(Clone, PartialEq, PartialOrd, Debug)]
enum Bound {
    Long(i64),
    Double(f64),
    Text(String),
}

impl ColumnValues {
    pub(crate) fn new(kind: ColumnType) -> Self {
        Self { kind, present: Vec::new(), values: Vec::new(), bounds: None }
    }

    pub(crate) fn kind(&self) -> ColumnType {
        self.kind
    }

    /// Pads the column with nulls up to `row`.
    pub(crate) fn skip_to(&mut self, row: usize) {
        self.present.resize(row.max(self.present.len()), false);
    }

    pub(crate) fn nulls(&self) -> usize {
        self.present.iter().filter(|is_there| !**is_there).count()
    }

    fn put(&mut self, bytes: &[u8], bound: Option<Bound>) {
        self.present.push(true);
        self.values.extend_from_slice(bytes);
        let Some(bound) = bound else { return };
        match &mut self.bounds {
            None => self.bounds = Some((bound.clone(), bound)),
            Some((least, most)) => {
                if bound < *least {
                    *least = bound;
                } else if bound > *most {
                    *most = bound;
                }
            }
        }
    }

    /// Appends an integer. For [`ColumnType::Time`] it is in microseconds since the epoch.
    pub(crate) fn put_long(&mut self, value: i64) {
        self.put(&value.to_le_bytes(), Some(Bound::Long(value)));
    }

    pub(crate) fn put_text(&mut self, text: &str) {
        self.present.push(true);
        self.values.extend_from_slice(&length(text.len()));
        self.values.extend_from_slice(text.as_bytes());
        // Copy the string only if it is a new minimum or maximum.
        match &mut self.bounds {
            None => {
                self.bounds = Some((Bound::Text(text.to_owned()), Bound::Text(text.to_owned())))
            }
            Some((Bound::Text(least), _)) if text < least.as_str() => text.clone_into(least),
            Some((_, Bound::Text(most))) if text > most.as_str() => text.clone_into(most),
            Some(_) => {}
        }
    }

    /// Appends a JSON value. Returns false if it does not fit the column's type.
    pub(crate) fn put_json(&mut self, value: &Value) -> bool {
        match (self.kind, value) {
            (_, Value::Null) => self.present.push(false),
            (ColumnType::Boolean, Value::Bool(value)) => self.put(&[u8::from(*value)], None),
            (ColumnType::Long, value) => match value.as_i64() {
                Some(value) => self.put_long(value),
                None => return false,
            },
            (ColumnType::Double, Value::Number(number)) => {
                let Some(value) = number.as_f64() else { return false };
                self.put(&value.to_le_bytes(), Some(Bound::Double(value)));
            }
            (ColumnType::Time, value) => match microseconds(value) {
                Some(value) => self.put_long(value),
                None => return false,
            },
            (ColumnType::Text, Value::String(text)) => self.put_text(text),
            (ColumnType::Text, other) => self.put_text(&other.to_string()),
            (ColumnType::Boolean | ColumnType::Double, _) => return false,
        }
        true
    }

    /// Returns the column's values in Parquet's `PLAIN` encoding.
    pub(crate) fn plain(&self) -> Vec<u8> {
        match self.kind {
            ColumnType::Boolean => bits(self.values.iter().map(|value| *value == 1)),
            _ => self.values.clone(),
        }
    }

    /// Returns the lower and upper bound of the column's values, in Iceberg's binary form. String
    /// bounds may be truncated.
    pub(crate) fn bounds(&self) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
        let Some((least, most)) = &self.bounds else { return (None, None) };
        (Some(least.bytes()), most.bytes_above())
    }
}

impl Bound {
    fn bytes(&self) -> Vec<u8> {
        match self {
            Self::Long(value) => value.to_le_bytes().into(),
            Self::Double(value) => value.to_le_bytes().into(),
            Self::Text(text) => text.chars().take(BOUND_CHARS_MAX).collect::<String>().into_bytes(),
        }
    }

    /// Encodes this value as the upper bound in a column's statistics. If a string is truncated,
    /// its last character is incremented so that it stays an upper bound.
    fn bytes_above(&self) -> Option<Vec<u8>> {
        let Self::Text(text) = self else { return Some(self.bytes()) };
        let mut letters: Vec<char> = text.chars().take(BOUND_CHARS_MAX + 1).collect();
        if letters.len() <= BOUND_CHARS_MAX {
            return Some(text.clone().into_bytes());
        }
        letters.truncate(BOUND_CHARS_MAX);
        while let Some(last) = letters.pop() {
            let next = (u32::from(last) + 1..=u32::from(char::MAX)).find_map(char::from_u32);
            if let Some(next) = next {
                letters.push(next);
                return Some(letters.into_iter().collect::<String>().into_bytes());
            }
        }
        None
    }
}

/// Parses a timestamp string, or a number whose magnitude implies its unit, into microseconds.
pub(crate) fn microseconds(value: &Value) -> Option<i64> {
    let ns = match value {
        Value::String(text) => return time::us_of_text(text.trim()),
        Value::Number(number) => match number.as_i64() {
            // A saturated value is beyond the year 2262, so its unit was guessed wrongly.
            Some(number) => Some(time::of_whole(number))
                .filter(|ns| ns.unsigned_abs() < i64::MAX.unsigned_abs())?,
            None => time::of_real(number.as_f64()?)?,
        },
        _ => return None,
    };
    Some(ns.div_euclid(1000))
}

/// Whether a JSON number can be stored as a 64-bit float without changing its value.
pub(crate) fn fits_double(number: &Number) -> bool {
    let Some(double) = number.as_f64() else { return false };
    let text = number.as_str();
    if !text.contains(['.', 'e', 'E']) {
        return text.len() < 16 || format!("{double:.0}") == text;
    }
    // Programs print a double with up to 17 significant digits.
    let digits = text.split(['e', 'E']).next().unwrap_or_default().trim_matches(['-', '0', '.']);
    digits.bytes().filter(u8::is_ascii_digit).count() <= 17 && (double != 0.0 || digits.is_empty())
}

/// Encodes a Parquet length prefix.
pub(crate) fn length(length: usize) -> [u8; 4] {
    u32::try_from(length).unwrap_or(u32::MAX).to_le_bytes()
}

/// Packs booleans into bytes, least significant bit first.
pub(crate) fn bits(values: impl ExactSizeIterator<Item = bool>) -> Vec<u8> {
    let mut bytes = vec![0; values.len().div_ceil(8)];
    for (at, _) in values.enumerate().filter(|(_, is_set)| *is_set) {
        if let Some(byte) = bytes.get_mut(at / 8) {
            *byte |= 1 << (at % 8);
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_fitting_values_are_stored_and_bounds_cover_them() {
        let mut cells = ColumnValues::new(ColumnType::Long);
        assert!(cells.put_json(&json!(7)) && cells.put_json(&json!(null)));
        assert!(!cells.put_json(&json!(1.5)) && !cells.put_json(&json!("7")));
        cells.skip_to(4);
        assert!(cells.put_json(&json!(-3)));
        assert_eq!(cells.present, [true, false, false, false, true]);
        let bound = |value: i64| Some(value.to_le_bytes().to_vec());
        assert_eq!((cells.bounds(), cells.nulls()), ((bound(-3), bound(7)), 3));

        let mut cells = ColumnValues::new(ColumnType::Text);
        for value in [json!("b"), json!({ "a": 1 }), json!("a".repeat(40)), json!("ż".repeat(17))]
        {
            assert!(cells.put_json(&value));
        }
        let (least, most) = cells.bounds();
        assert_eq!(least, Some("a".repeat(16).into_bytes()));
        assert_eq!(most, Some(format!("{}\u{17d}", "ż".repeat(15)).into_bytes()));

        let mut cells = ColumnValues::new(ColumnType::Time);
        assert!(cells.put_json(&json!("2025-06-24T12:00:00Z")));
        assert!(cells.put_json(&json!(1_750_766_400_000_i64)));
        assert!(!cells.put_json(&json!("soon")));
        assert_eq!(cells.bounds(), (bound(1_750_766_400_000_000), bound(1_750_766_400_000_000)));
        assert_eq!(
            bits([true, false, true, false, false, false, false, false, true].into_iter()),
            [5, 1]
        );
    }
}
