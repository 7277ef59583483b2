//! JSON building blocks for request bodies.
//!
//! Record data stays a [`RawValue`] from the request to the log, so no number passes through a
//! float. Scalars are as lenient as in Confluent's proxy, which accepts `"3"` for `3`.

use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// A wrapper that deserializes the struct `T` only from a JSON object. A derived `Deserialize`
/// alone would also accept an array.
#[derive(Debug)]
pub(crate) struct Object<T>(pub(crate) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ObjectVisitor<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a JSON object")
            }

            fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(fields))
            }
        }

        deserializer.deserialize_map(ObjectVisitor(PhantomData)).map(Self)
    }
}

/// A JSON string, number or boolean from a request body, deserialized as its text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Scalar(pub(crate) String);

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        match raw.get().as_bytes().first() {
            Some(b'"') => serde_json::from_str(raw.get()).map(Self).map_err(D::Error::custom),
            Some(b'{' | b'[' | b'n') => {
                Err(D::Error::custom("expected a string, a number or a boolean"))
            }
            _ => Ok(Self(raw.get().to_owned())),
        }
    }
}

/// An integer, given as a number or as a string.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Integer<T>(pub(crate) T);

impl<'de, T: FromStr> Deserialize<'de> for Integer<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Scalar(text) = Scalar::deserialize(deserializer)?;
        text.parse().map(Self).map_err(|_| {
            let bits = size_of::<T>() * 8;
            D::Error::custom(format!("expected a {bits}-bit integer, found `{text:.40}`"))
        })
    }
}

/// Milliseconds since the epoch, given as an RFC 3339 string or as an integer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Timestamp(pub(crate) i64);

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Scalar(text) = Scalar::deserialize(deserializer)?;
        let rfc_3339 = || text.parse().ok().map(jiff::Timestamp::as_millisecond);
        let millis = text.parse().ok().or_else(rfc_3339);
        millis.filter(|millis| *millis >= 0).map(Self).ok_or_else(|| {
            D::Error::custom(format!(
                "invalid timestamp `{text:.40}`: expected a time since 1970, such as \
                 2024-06-01T12:00:00Z, or milliseconds since the epoch"
            ))
        })
    }
}

/// Deserializes an optional JSON field so that an explicit `null` differs from a missing field.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Normalizes JSON text by removing whitespace and unnecessary string escapes. Numbers are kept
/// digit for digit.
///
/// A record key must have the same bytes, and so the same partition, however the client formats its
/// JSON.
pub(crate) fn compact(value: &RawValue) -> String {
    let mut rest = value.get();
    let mut compacted = String::with_capacity(rest.len());
    loop {
        let (outside, from_quote) = rest.split_at(rest.find('"').unwrap_or(rest.len()));
        compacted.extend(outside.split_ascii_whitespace());
        if from_quote.is_empty() {
            return compacted;
        }
        let (string, after) = from_quote.split_at(string_length(from_quote));
        // A lone surrogate cannot be decoded, so its string stays as it is.
        let decoded = string.contains('\\').then(|| serde_json::from_str::<String>(string).ok());
        let encoded = decoded.flatten().and_then(|text| serde_json::to_string(&text).ok());
        compacted.push_str(encoded.as_deref().unwrap_or(string));
        rest = after;
    }
}

/// The length in bytes of the JSON string at the start of `text`, including both quotes.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    let closing_quote = text.bytes().skip(1).position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    closing_quote.map_or(text.len(), |index| index + 2)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn compacted(text: &str) -> String {
        compact(serde_json::from_str(text).expect("JSON"))
    }

    #[test]
    fn compaction_keeps_numbers_and_the_content_of_strings() {
        let text = "{ \"a b\" : [ 1.50 , -0, 1E400 ],\n\t\"\\u00e9\\\\\": \"\\\" \\ud800\" }";
        assert_eq!(compacted(text), r#"{"a b":[1.50,-0,1E400],"é\\":"\" \ud800"}"#);
    }

    proptest! {
        #[test]
        fn compaction_matches_serde_json(strings in prop::collection::vec("[\"\\\\ a\né]{0,6}", 0..4)) {
            let pretty = serde_json::to_string_pretty(&strings).expect("JSON");
            prop_assert_eq!(compacted(&pretty), serde_json::to_string(&strings).expect("JSON"));
        }
    }

    #[test]
    fn an_integer_may_be_a_string_but_must_be_exact() {
        let parse = |text| serde_json::from_str::<Integer<i32>>(text).ok();
        assert_eq!([parse("3"), parse("\"3\"")], [Some(Integer(3)); 2]);
        for text in ["1.5", "\"x\"", "true", "[1]", "null", "2147483648"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_timestamp_is_rfc_3339_or_milliseconds() {
        let parse = |text| serde_json::from_str::<Timestamp>(text).ok();
        for text in ["\"2024-06-01T12:00:00Z\"", "\"2024-06-01T14:00:00+02:00\"", "1717243200000"] {
            assert_eq!(parse(text), Some(Timestamp(1_717_243_200_000)), "{text}");
        }
        for text in ["\"2024-06-01\"", "\"1969-01-01T00:00:00Z\"", "-1", "1.5"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
