// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `OffsetCommitKey` schema. Versions: 0. Flexible versions: none.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `OffsetCommitKey` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct OffsetCommitKey {
    /// This field is encoded in schema versions 0.
    pub group: Str,
    /// This field is encoded in schema versions 0.
    pub topic: Str,
    /// This field is encoded in schema versions 0.
    pub partition: i32,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for OffsetCommitKey {
    const NAME: &'static str = "OffsetCommitKey";
    const KEY: Option<i16> = Some(1);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::NONE;
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for OffsetCommitKey {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.string(&self.group, false, "OffsetCommitKey.group")?;
        out.string(&self.topic, false, "OffsetCommitKey.topic")?;
        out.i32(self.partition);
        out.tagged_fields(&self.unknown_tagged_fields, false, "OffsetCommitKey", version)
    }
}

impl Decode for OffsetCommitKey {
    const MIN_LENGTH: usize = 8;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            group: input.string(false, "OffsetCommitKey.group")?,
            topic: input.string(false, "OffsetCommitKey.topic")?,
            partition: input.i32()?,
            unknown_tagged_fields: input.tagged_fields(false)?,
        })
    }
}
