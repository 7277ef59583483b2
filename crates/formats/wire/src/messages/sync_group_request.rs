// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `SyncGroupRequest` schema. Versions: 0-5. Flexible versions: 4+.

use bytes::Bytes;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `SyncGroupRequest` structure of Kafka's protocol, in schema versions 0-5.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupRequest {
    /// This field is encoded in schema versions 0-5.
    pub group_id: Str,
    /// This field is encoded in schema versions 0-5.
    pub generation_id: i32,
    /// This field is encoded in schema versions 0-5.
    pub member_id: Str,
    /// This field is encoded in schema versions 3-5, may be null in versions 3-5, defaults to null.
    pub group_instance_id: Option<Str>,
    /// This field is encoded in schema versions 5, may be null in versions 5, defaults to null.
    pub protocol_type: Option<Str>,
    /// This field is encoded in schema versions 5, may be null in versions 5, defaults to null.
    pub protocol_name: Option<Str>,
    /// This field is encoded in schema versions 0-5.
    pub assignments: Vec<SyncGroupRequestAssignment>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for SyncGroupRequest {
    const NAME: &'static str = "SyncGroupRequest";
    const KEY: Option<i16> = Some(14);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 5);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(4, 5);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for SyncGroupRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 4;
        out.string(&self.group_id, flexible, "SyncGroupRequest.GroupId")?;
        out.i32(self.generation_id);
        out.string(&self.member_id, flexible, "SyncGroupRequest.MemberId")?;
        if version >= 3 {
            out.string_or_null(
                self.group_instance_id.as_ref(),
                flexible,
                true,
                "SyncGroupRequest.GroupInstanceId",
            )?;
        } else {
            out.only_default(
                self.group_instance_id.is_none(),
                "SyncGroupRequest.GroupInstanceId",
                version,
            )?;
        }
        if version >= 5 {
            out.string_or_null(
                self.protocol_type.as_ref(),
                flexible,
                true,
                "SyncGroupRequest.ProtocolType",
            )?;
        }
        if version >= 5 {
            out.string_or_null(
                self.protocol_name.as_ref(),
                flexible,
                true,
                "SyncGroupRequest.ProtocolName",
            )?;
        }
        out.structs(&self.assignments, version, flexible, "SyncGroupRequest.Assignments")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "SyncGroupRequest", version)
    }
}

impl Decode for SyncGroupRequest {
    const MIN_LENGTH: usize = 9;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 4;
        Ok(Self {
            group_id: input.string(flexible, "SyncGroupRequest.GroupId")?,
            generation_id: input.i32()?,
            member_id: input.string(flexible, "SyncGroupRequest.MemberId")?,
            group_instance_id: if version >= 3 {
                input.string_or_null(flexible, true, "SyncGroupRequest.GroupInstanceId")?
            } else {
                None
            },
            protocol_type: if version >= 5 {
                input.string_or_null(flexible, true, "SyncGroupRequest.ProtocolType")?
            } else {
                None
            },
            protocol_name: if version >= 5 {
                input.string_or_null(flexible, true, "SyncGroupRequest.ProtocolName")?
            } else {
                None
            },
            assignments: input.structs(version, flexible, "SyncGroupRequest.Assignments")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `SyncGroupRequestAssignment` structure of Kafka's protocol, in schema versions 0-5.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct SyncGroupRequestAssignment {
    /// This field is encoded in schema versions 0-5.
    pub member_id: Str,
    /// This field is encoded in schema versions 0-5.
    pub assignment: Bytes,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for SyncGroupRequestAssignment {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 4;
        out.string(&self.member_id, flexible, "SyncGroupRequestAssignment.MemberId")?;
        out.bytes(&self.assignment, flexible, "SyncGroupRequestAssignment.Assignment")?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "SyncGroupRequestAssignment",
            version,
        )
    }
}

impl Decode for SyncGroupRequestAssignment {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 4;
        Ok(Self {
            member_id: input.string(flexible, "SyncGroupRequestAssignment.MemberId")?,
            assignment: input.bytes(flexible, "SyncGroupRequestAssignment.Assignment")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
