//! Parses HTTP request bodies: one JSON value, a sequence of values (such as NDJSON), or an array.

use serde_json::{Deserializer, Value};

use crate::error::InputError;

/// Parses the JSON values in an HTTP request body, in order. One invalid value fails the whole
/// body, and the error says which value it is.
pub fn values(body: &[u8]) -> Result<Vec<Value>, InputError> {
    let body = body.strip_prefix(&keld_config::UTF_8_MARK).unwrap_or(body);
    of_utf_8(body).or_else(|reason| match keld_config::Text::decode(body.to_vec()) {
        // Windows PowerShell saves UTF-16, and sends Windows-1252.
        Ok(read) if read.text.as_bytes() != body => of_utf_8(read.text.as_bytes()),
        Ok(_) => Err(reason),
        Err(cause) => Err(InputError::Encoding(cause.to_string())),
    })
}

fn of_utf_8(body: &[u8]) -> Result<Vec<Value>, InputError> {
    let mut values = Vec::new();
    for read in Deserializer::from_slice(body).into_iter::<Value>() {
        match read {
            Ok(Value::Array(items)) => values.extend(items),
            Ok(value) => values.push(value),
            Err(error) => {
                return Err(InputError::Json {
                    number: values.len() + 1,
                    reason: error.to_string(),
                });
            }
        }
    }
    Ok(values)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_body_may_be_a_single_value_an_array_or_ndjson() {
        for (body, expected) in [
            ("{\"a\":1}", vec![json!({ "a": 1 })]),
            ("[{\"a\":1}, 2]", vec![json!({ "a": 1 }), json!(2)]),
            ("\u{feff}{\"a\":1}\r\n\n{\"a\":2}\n", vec![json!({ "a": 1 }), json!({ "a": 2 })]),
            ("", vec![]),
        ] {
            assert_eq!(values(body.as_bytes()).as_ref(), Ok(&expected), "{body}");
        }
        for body in [&b"\"\xfc\""[..], b"\xff\xfe\"\0\xfc\0\"\0"] {
            assert_eq!(values(body), Ok(vec![json!("ü")]));
        }
        let error = values(b"{\"a\":1}\n{\"a\":\n").expect_err("half a value").to_string();
        assert!(error.starts_with("value 2 of the body is not valid JSON: "), "{error}");
        assert!(values(&b"[".repeat(100_000)).is_err());
    }
}
