//! Embedded formats: how the bytes of a key or value appear in a JSON request or response.

use axum::http::StatusCode;
use bytes::Bytes;
use keld_client::Schemas;
use keld_schemas::Format as SchemaFormat;
use keld_types::base64;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::error::{RestError, Result};
use crate::schemas::{ProtobufJson, SchemaCache};

/// How keys or values are represented inside the JSON of REST requests and responses. Confluent
/// calls this the embedded format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// Arbitrary bytes, sent as a base64 string.
    Binary,
    /// The record's key or value is JSON text, embedded as JSON in REST requests and responses.
    Json,
    /// The record's key or value is UTF-8 text, sent as a JSON string. Only the v3 REST API has
    /// this format.
    String,
    /// The key or value is JSON in REST requests and responses, and is stored in the record in the
    /// Schema Registry wire format.
    Schema(SchemaFormat),
}

/// A record's key or value, converted for the JSON of a REST response.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Embedded {
    Text(String),
    Json(Box<RawValue>),
}

/// How the data of a format with schemas becomes JSON.
#[derive(Clone, Copy)]
pub(crate) struct Decoder<'a> {
    pub(crate) schemas: &'a SchemaCache,
    pub(crate) protobuf: ProtobufJson,
}

impl Format {
    const ALL: [Self; 6] = [
        Self::Binary,
        Self::Json,
        Self::String,
        Self::Schema(SchemaFormat::Avro),
        Self::Schema(SchemaFormat::Json),
        Self::Schema(SchemaFormat::Protobuf),
    ];

    /// The format's name in the v3 API.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Binary => "BINARY",
            Self::Json => "JSON",
            Self::String => "STRING",
            Self::Schema(SchemaFormat::Avro) => "AVRO",
            Self::Schema(SchemaFormat::Json) => "JSONSCHEMA",
            Self::Schema(SchemaFormat::Protobuf) => "PROTOBUF",
        }
    }

    /// Parses a format name in any case.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }

    /// Parses the name of a format that the v2 API has.
    pub(crate) fn from_v2_name(name: &str) -> Option<Self> {
        Self::from_name(name).filter(|format| *format != Self::String)
    }

    /// Returns the key and value formats, such as binary or Avro, that a `Content-Type` or `Accept`
    /// header names explicitly, in the header's order.
    pub(crate) fn named_in(header: &str) -> impl Iterator<Item = Self> {
        media_types(header).filter_map(|media_type| {
            let name = media_type.strip_prefix("application/vnd.kafka.")?;
            Self::from_v2_name(name.strip_suffix(".v2+json")?)
        })
    }

    /// The format of a v2 request or response with this `Content-Type` or `Accept` header.
    pub(crate) fn from_header(header: &str) -> Result<Self> {
        let implied = |media_type: String| match media_type.as_str() {
            "application/json" => Some(Self::Json),
            "" | "*/*" | "application/vnd.kafka.v2+json" | "application/vnd.kafka+json" => {
                Some(Self::Binary)
            }
            _ => None,
        };
        let format = Self::named_in(header).next();
        format.or_else(|| media_types(header).find_map(implied)).ok_or_else(|| {
            let message = format!(
                "unsupported media type {header}: use application/vnd.kafka.FORMAT.v2+json, where \
                 FORMAT is json, binary, avro, jsonschema or protobuf"
            );
            RestError::from_status(StatusCode::UNSUPPORTED_MEDIA_TYPE, message)
        })
    }

    /// Converts a record's key for a REST response. Unlike [`Self::embed`], it returns a key
    /// without a schema ID as a string, because most topics whose values have schemas have plain
    /// keys.
    pub(crate) async fn embed_key(
        self,
        key: &[u8],
        header: Option<&[u8]>,
        decoder: Decoder<'_>,
    ) -> Result<Embedded> {
        match (self, std::str::from_utf8(key)) {
            (Self::Schema(_), Ok(text)) if header.is_none() && Schemas::id_of(key).is_none() => {
                Ok(Embedded::Text(text.to_owned()))
            }
            _ => self.embed(key, header, decoder).await,
        }
    }

    /// Converts a record's stored key or value to this format, for the JSON of a REST response.
    /// `header` is the record header that names its schema, if there is one.
    pub(crate) async fn embed(
        self,
        data: &[u8],
        header: Option<&[u8]>,
        decoder: Decoder<'_>,
    ) -> Result<Embedded> {
        let unreadable = |expected: &str| {
            let message = format!("the data is not {expected}: consume it in the binary format");
            RestError::unprocessable(42203, message)
        };
        let decoded;
        let json = match self {
            Self::Binary => return Ok(Embedded::Text(base64::encode(data))),
            Self::String => {
                let text = std::str::from_utf8(data).map_err(|_| unreadable("UTF-8"))?;
                return Ok(Embedded::Text(text.to_owned()));
            }
            Self::Json => data,
            Self::Schema(_) => {
                decoded = decoder.schemas.deserialize(data, header, decoder.protobuf).await?;
                &decoded
            }
        };
        serde_json::from_slice(json).map(Embedded::Json).map_err(|_| unreadable("JSON"))
    }
}

/// The media types of a header, in lower case and without parameters.
fn media_types(header: &str) -> impl Iterator<Item = String> {
    let essence = |entry: &str| entry.split(';').next().unwrap_or_default().trim().to_lowercase();
    header.split(',').map(essence)
}

/// Decodes a JSON string that holds base64, with or without padding.
pub(crate) fn decode_base64(data: &RawValue) -> Option<Bytes> {
    let text: String = serde_json::from_str(data.get()).ok()?;
    // The lenient decoder skips spaces, which would let plain text pass as base64.
    if text.contains(' ') {
        return None;
    }
    base64::decode_lenient(&text).map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_may_list_several_media_types_in_any_case() {
        for (header, format) in [
            ("", Format::Binary),
            ("application/json; charset=utf-8", Format::Json),
            ("application/vnd.kafka.v2+json, application/vnd.kafka.JSON.v2+json", Format::Json),
            ("text/html, */*;q=0.8", Format::Binary),
        ] {
            assert_eq!(Format::from_header(header), Ok(format), "{header}");
        }
        assert!(Format::from_header("application/vnd.kafka.string.v2+json").is_err());
    }

    #[test]
    fn base64_needs_no_padding() {
        let decode = |text| decode_base64(serde_json::from_str(text).expect("JSON"));
        assert_eq!(decode("\"aGk\"").as_deref(), Some(&b"hi"[..]));
        assert_eq!(decode("\"aGk=\"").as_deref(), Some(&b"hi"[..]));
        assert_eq!([decode("\"some text\""), decode("\"a\""), decode("5")], [None, None, None]);
    }
}
