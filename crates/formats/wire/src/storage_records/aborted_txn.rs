// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `AbortedTxn` schema. Versions: 0. Flexible versions: none.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, TaggedFields, VersionRange,
};

/// The `AbortedTxn` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AbortedTxn {
    /// This field is encoded in schema versions 0.
    pub producer_id: i64,
    /// This field is encoded in schema versions 0.
    pub first_offset: i64,
    /// This field is encoded in schema versions 0.
    pub last_offset: i64,
    /// This field is encoded in schema versions 0.
    pub last_stable_offset: i64,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for AbortedTxn {
    const NAME: &'static str = "AbortedTxn";
    const KEY: Option<i16> = None;
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::NONE;
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for AbortedTxn {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.i64(self.producer_id);
        out.i64(self.first_offset);
        out.i64(self.last_offset);
        out.i64(self.last_stable_offset);
        out.tagged_fields(&self.unknown_tagged_fields, false, "AbortedTxn", version)
    }
}

impl Decode for AbortedTxn {
    const MIN_LENGTH: usize = 32;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            producer_id: input.i64()?,
            first_offset: input.i64()?,
            last_offset: input.i64()?,
            last_stable_offset: input.i64()?,
            unknown_tagged_fields: input.tagged_fields(false)?,
        })
    }
}
