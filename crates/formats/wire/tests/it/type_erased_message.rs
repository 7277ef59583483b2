//! A type-erased test interface to any message.

use bytes::Bytes;
use keld_wire::{DecodeError, Decoder, EncodeError, Encoder, Message, VersionRange};

/// A message's name, versions and type-erased codec functions.
pub(crate) struct Recoder {
    /// The message's name in Kafka.
    pub(crate) name: &'static str,
    /// The subdirectory of `schemas` that holds the message's schema file.
    pub(crate) group: &'static str,
    /// The message versions that this release supports.
    pub(crate) versions: VersionRange,
    /// Decodes the input and returns the number of trailing bytes.
    pub(crate) decode: fn(Bytes, i16) -> Result<usize, DecodeError>,
    /// Decodes and re-encodes the input. Also returns the number of trailing bytes.
    pub(crate) recode: fn(Bytes, i16) -> Result<(Bytes, usize), String>,
    /// Encodes the message in the given version, with every field at its default.
    pub(crate) default: fn(i16) -> Result<Bytes, EncodeError>,
}

/// Builds the type-erased codec functions for message type `M`.
pub(crate) const fn recoder<M: Message>(group: &'static str) -> Recoder {
    Recoder {
        name: M::NAME,
        group,
        versions: M::VALID_VERSIONS,
        decode: |input, version| {
            let mut input = Decoder::new(input);
            M::decode(&mut input, version)?;
            Ok(input.remaining())
        },
        recode: |input, version| {
            let mut input = Decoder::new(input);
            let message = M::decode(&mut input, version).map_err(|error| error.to_string())?;
            let mut out = Encoder::new();
            message.encode(&mut out, version).map_err(|error| error.to_string())?;
            let bytes = out.finish_bytes().map_err(|error| error.to_string())?;
            Ok((bytes, input.remaining()))
        },
        default: |version| {
            let mut out = Encoder::new();
            M::default().encode(&mut out, version)?;
            out.finish_bytes()
        },
    }
}
