// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `StreamsGroupDescribeRequest` schema. Versions: 0-1. Flexible versions: 0+.

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `StreamsGroupDescribeRequest` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct StreamsGroupDescribeRequest {
    /// This field is encoded in schema versions 0-1.
    pub group_ids: Vec<Str>,
    /// This field is encoded in schema versions 0-1.
    pub include_authorized_operations: bool,
    /// This field is encoded in schema versions 1.
    pub include_topology_description: bool,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for StreamsGroupDescribeRequest {
    const NAME: &'static str = "StreamsGroupDescribeRequest";
    const KEY: Option<i16> = Some(89);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 1);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(0, 1);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for StreamsGroupDescribeRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.strings(&self.group_ids, true, "StreamsGroupDescribeRequest.GroupIds")?;
        out.bool(self.include_authorized_operations);
        if version >= 1 {
            out.bool(self.include_topology_description);
        } else {
            out.only_default(
                !self.include_topology_description,
                "StreamsGroupDescribeRequest.IncludeTopologyDescription",
                version,
            )?;
        }
        out.tagged_fields(&self.unknown_tagged_fields, true, "StreamsGroupDescribeRequest", version)
    }
}

impl Decode for StreamsGroupDescribeRequest {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            group_ids: input.strings(true, "StreamsGroupDescribeRequest.GroupIds")?,
            include_authorized_operations: input.bool()?,
            include_topology_description: if version >= 1 { input.bool()? } else { false },
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}
