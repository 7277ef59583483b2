//! The operator `?`.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, BooleanArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use jiter::{Jiter, JiterError, Peek};
use serde_json::Value;

use super::contains_at_top;
use crate::ErrorKind;

/// `?` is false for text that is not JSON, as `->` is null.
pub(super) fn exists(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let [json, keys] = arrays else {
        return Err(ErrorKind::Invalid.error("jsonb_exists takes JSON and a key").into());
    };
    let (json, keys) = (cast(json, &DataType::Utf8)?, cast(keys, &DataType::Utf8)?);
    let rows = json.as_string::<i32>().iter().zip(keys.as_string::<i32>());
    let results = rows.map(|(json, key)| Some(has_key(json?, key?).unwrap_or(false)));
    Ok(Arc::new(results.collect::<BooleanArray>()))
}

/// Whether `key` is a key of the object `json`, an item of that array, or that string.
fn has_key(json: &str, key: &str) -> Result<bool, JiterError> {
    let mut parser = Jiter::new(json.as_bytes());
    if parser.peek()? != Peek::Object {
        let value = serde_json::from_str(json).unwrap_or_default();
        return Ok(contains_at_top(&value, &Value::from(key)));
    }

    let mut is_key = parser.known_object()?.map(|it| it == key);
    while is_key == Some(false) {
        parser.next_skip()?;
        is_key = parser.next_key()?.map(|it| it == key);
    }
    Ok(is_key.is_some())
}
