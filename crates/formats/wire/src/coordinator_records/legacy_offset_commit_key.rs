// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `LegacyOffsetCommitKey` schema. Versions: 0. Flexible versions: none.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `LegacyOffsetCommitKey` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct LegacyOffsetCommitKey {
    /// This field is encoded in schema versions 0.
    pub group: Str,
    /// This field is encoded in schema versions 0.
    pub topic: Str,
    /// This field is encoded in schema versions 0.
    pub partition: i32,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for LegacyOffsetCommitKey {
    const NAME: &'static str = "LegacyOffsetCommitKey";
    const KEY: Option<i16> = Some(0);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::NONE;
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for LegacyOffsetCommitKey {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.string(&self.group, false, "LegacyOffsetCommitKey.group")?;
        out.string(&self.topic, false, "LegacyOffsetCommitKey.topic")?;
        out.i32(self.partition);
        out.tagged_fields(&self.unknown_tagged_fields, false, "LegacyOffsetCommitKey", version)
    }
}

impl Decode for LegacyOffsetCommitKey {
    const MIN_LENGTH: usize = 8;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            group: input.string(false, "LegacyOffsetCommitKey.group")?,
            topic: input.string(false, "LegacyOffsetCommitKey.topic")?,
            partition: input.i32()?,
            unknown_tagged_fields: input.tagged_fields(false)?,
        })
    }
}
