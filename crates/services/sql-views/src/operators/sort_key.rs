//! Encodes the `ORDER BY` values of a row as bytes that compare in the same order.
//!
//! | Bytes | Content, for each expression |
//! |---|---|
//! | 1 | 0 for a null that sorts first, 2 for one that sorts last, otherwise 1 |
//! | 16 | a number, big-endian with the sign bit inverted; or |
//! | any | text with 1 added to each byte, which UTF-8 leaves room for, and then a 0 |
//!
//! `DESC` inverts the bytes of the value.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::SortOptions;
use keld_sql_engine::Result;

use super::accumulator::{self, Value};
use super::stateless::Projection;

/// The expressions of an `ORDER BY` clause, with the direction of each.
pub(crate) struct SortKey {
    pub(crate) values: Projection,
    pub(crate) options: Vec<SortOptions>,
}

impl SortKey {
    /// The key of each row. No key is a prefix of another.
    pub(crate) fn of(&self, rows: &RecordBatch) -> Result<Vec<Vec<u8>>> {
        let mut keys = vec![Vec::new(); rows.num_rows()];
        for (column, options) in self.values.evaluate(rows)?.columns().iter().zip(&self.options) {
            for (key, value) in keys.iter_mut().zip(accumulator::values(column)?) {
                append(value, *options, key);
            }
        }
        Ok(keys)
    }
}

fn append(value: Option<Value>, options: SortOptions, key: &mut Vec<u8>) {
    let Some(value) = value else {
        key.push(if options.nulls_first { 0 } else { 2 });
        return;
    };
    key.push(1);

    let start = key.len();
    match value {
        Value::Number(number) | Value::Finer(number, _) => {
            key.extend((number ^ i128::MIN).to_be_bytes())
        }
        Value::Text(text) => key.extend(text.bytes().map(|byte| byte + 1).chain([0])),
    }
    if options.descending {
        key[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_as_their_values_do() {
        let numbers = [i128::MIN, -1, 0, 256].map(Value::Number);
        let texts = ["", "a", "a\0", "ä"].map(|it| Value::Text(it.to_owned()));
        for values in [numbers, texts] {
            for descending in [false, true] {
                let options = SortOptions { descending, nulls_first: descending };
                let mut keys = Vec::new();
                for value in values.iter().cloned().map(Some).chain([None]) {
                    let mut key = Vec::new();
                    append(value, options, &mut key);
                    keys.push(key);
                }
                assert!(keys.is_sorted_by(|one, next| one != next && (one > next) == descending));
            }
        }
    }
}
