//! The traits that all messages implement.

use bytes::Bytes;

use crate::{ApiKey, DecodeError, Decoder, EncodeError, Encoder, Request, Response, VersionRange};

/// A Kafka protocol struct that can be encoded in a given message version.
pub trait Encode {
    /// Encodes the struct at `version`.
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError>;
}

/// A Kafka protocol struct that can be decoded from a given message version.
pub trait Decode: Sized {
    /// The smallest encoded size of the struct in any message version, in bytes. It is at least 1.
    const MIN_LENGTH: usize;

    /// Decodes the struct, slicing strings, bytes and records from the input without copying.
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError>;
}

/// A top-level Kafka protocol message, as defined by one of Kafka's JSON message schemas.
pub trait Message: Encode + Decode + Default {
    /// The message's name in Kafka.
    const NAME: &'static str;
    /// The API key if the message is a request or response, or the record type ID if it is stored
    /// in a log. `None` for other messages.
    const KEY: Option<i16>;
    /// The versions this release reads and writes.
    const VALID_VERSIONS: VersionRange;
    /// The flexible versions, which have tagged fields and compact lengths.
    const FLEXIBLE_VERSIONS: VersionRange;
    /// Whether the latest version is unstable and must be enabled explicitly.
    const LATEST_VERSION_UNSTABLE: bool;

    /// The highest stable version.
    const LATEST_STABLE_VERSION: i16 = if Self::LATEST_VERSION_UNSTABLE {
        Self::VALID_VERSIONS.max - 1
    } else {
        Self::VALID_VERSIONS.max
    };
}

/// A request type with its API key and response type, for clients.
pub trait Rpc: Message + Into<Request> {
    /// The Kafka API that this request type belongs to.
    const API_KEY: ApiKey;
    /// The type of the response to this request.
    type Response: Message + Into<Response>;
}

/// Encodes a message without a header or frame, for example as a record key or value. Any records
/// in it must be in memory, not file ranges.
pub fn encode_message<M: Encode>(message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut out = Encoder::new();
    message.encode(&mut out, version)?;
    out.finish_bytes()
}

/// Decodes a message without a header or frame. Like Kafka, it ignores trailing bytes.
pub fn decode_message<M: Decode>(input: Bytes, version: i16) -> Result<M, DecodeError> {
    M::decode(&mut Decoder::new(input), version)
}
