// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `ShareGroupMemberMetadataKey` schema. Versions: 0. Flexible versions: none.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `ShareGroupMemberMetadataKey` structure of Kafka's protocol, in schema versions 0.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ShareGroupMemberMetadataKey {
    /// This field is encoded in schema versions 0.
    pub group_id: Str,
    /// This field is encoded in schema versions 0.
    pub member_id: Str,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for ShareGroupMemberMetadataKey {
    const NAME: &'static str = "ShareGroupMemberMetadataKey";
    const KEY: Option<i16> = Some(10);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 0);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::NONE;
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for ShareGroupMemberMetadataKey {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.string(&self.group_id, false, "ShareGroupMemberMetadataKey.GroupId")?;
        out.string(&self.member_id, false, "ShareGroupMemberMetadataKey.MemberId")?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            false,
            "ShareGroupMemberMetadataKey",
            version,
        )
    }
}

impl Decode for ShareGroupMemberMetadataKey {
    const MIN_LENGTH: usize = 4;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            group_id: input.string(false, "ShareGroupMemberMetadataKey.GroupId")?,
            member_id: input.string(false, "ShareGroupMemberMetadataKey.MemberId")?,
            unknown_tagged_fields: input.tagged_fields(false)?,
        })
    }
}
