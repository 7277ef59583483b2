// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `TxnOffsetCommitRequest` schema. Versions: 0-6. Flexible versions: 3+.

use keld_types::Uuid;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `TxnOffsetCommitRequest` structure of Kafka's protocol, in schema versions 0-6.
#[derive(Clone, Debug, PartialEq)]
pub struct TxnOffsetCommitRequest {
    /// This field is encoded in schema versions 0-6.
    pub transactional_id: Str,
    /// This field is encoded in schema versions 0-6.
    pub group_id: Str,
    /// This field is encoded in schema versions 0-6.
    pub producer_id: i64,
    /// This field is encoded in schema versions 0-6.
    pub producer_epoch: i16,
    /// This field is encoded in schema versions 3-6, defaults to -1.
    pub generation_id_or_member_epoch: i32,
    /// This field is encoded in schema versions 3-6.
    pub member_id: Str,
    /// This field is encoded in schema versions 3-6, may be null in versions 3-6, defaults to null.
    pub group_instance_id: Option<Str>,
    /// This field is encoded in schema versions 0-6.
    pub topics: Vec<TxnOffsetCommitRequestTopic>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for TxnOffsetCommitRequest {
    fn default() -> Self {
        Self {
            transactional_id: Str::default(),
            group_id: Str::default(),
            producer_id: 0,
            producer_epoch: 0,
            generation_id_or_member_epoch: -1,
            member_id: Str::default(),
            group_instance_id: None,
            topics: Vec::new(),
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Message for TxnOffsetCommitRequest {
    const NAME: &'static str = "TxnOffsetCommitRequest";
    const KEY: Option<i16> = Some(28);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 6);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(3, 6);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for TxnOffsetCommitRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 3;
        out.string(&self.transactional_id, flexible, "TxnOffsetCommitRequest.TransactionalId")?;
        out.string(&self.group_id, flexible, "TxnOffsetCommitRequest.GroupId")?;
        out.i64(self.producer_id);
        out.i16(self.producer_epoch);
        if version >= 3 {
            out.i32(self.generation_id_or_member_epoch);
        } else {
            out.only_default(
                self.generation_id_or_member_epoch == -1,
                "TxnOffsetCommitRequest.GenerationIdOrMemberEpoch",
                version,
            )?;
        }
        if version >= 3 {
            out.string(&self.member_id, flexible, "TxnOffsetCommitRequest.MemberId")?;
        } else {
            out.only_default(
                self.member_id.is_empty(),
                "TxnOffsetCommitRequest.MemberId",
                version,
            )?;
        }
        if version >= 3 {
            out.string_or_null(
                self.group_instance_id.as_ref(),
                flexible,
                true,
                "TxnOffsetCommitRequest.GroupInstanceId",
            )?;
        } else {
            out.only_default(
                self.group_instance_id.is_none(),
                "TxnOffsetCommitRequest.GroupInstanceId",
                version,
            )?;
        }
        out.structs(&self.topics, version, flexible, "TxnOffsetCommitRequest.Topics")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "TxnOffsetCommitRequest", version)
    }
}

impl Decode for TxnOffsetCommitRequest {
    const MIN_LENGTH: usize = 18;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 3;
        Ok(Self {
            transactional_id: input.string(flexible, "TxnOffsetCommitRequest.TransactionalId")?,
            group_id: input.string(flexible, "TxnOffsetCommitRequest.GroupId")?,
            producer_id: input.i64()?,
            producer_epoch: input.i16()?,
            generation_id_or_member_epoch: if version >= 3 { input.i32()? } else { -1 },
            member_id: if version >= 3 {
                input.string(flexible, "TxnOffsetCommitRequest.MemberId")?
            } else {
                Str::default()
            },
            group_instance_id: if version >= 3 {
                input.string_or_null(flexible, true, "TxnOffsetCommitRequest.GroupInstanceId")?
            } else {
                None
            },
            topics: input.structs(version, flexible, "TxnOffsetCommitRequest.Topics")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `TxnOffsetCommitRequestTopic` structure of Kafka's protocol, in schema versions 0-6.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TxnOffsetCommitRequestTopic {
    /// This field is encoded in schema versions 0-5.
    pub name: Str,
    /// This field is encoded in schema versions 6.
    pub topic_id: Uuid,
    /// This field is encoded in schema versions 0-6.
    pub partitions: Vec<TxnOffsetCommitRequestPartition>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TxnOffsetCommitRequestTopic {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 3;
        if version <= 5 {
            out.string(&self.name, flexible, "TxnOffsetCommitRequestTopic.Name")?;
        }
        if version >= 6 {
            out.uuid(self.topic_id);
        }
        out.structs(&self.partitions, version, flexible, "TxnOffsetCommitRequestTopic.Partitions")?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "TxnOffsetCommitRequestTopic",
            version,
        )
    }
}

impl Decode for TxnOffsetCommitRequestTopic {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 3;
        Ok(Self {
            name: if version <= 5 {
                input.string(flexible, "TxnOffsetCommitRequestTopic.Name")?
            } else {
                Str::default()
            },
            topic_id: if version >= 6 { input.uuid()? } else { Uuid::ZERO },
            partitions: input.structs(
                version,
                flexible,
                "TxnOffsetCommitRequestTopic.Partitions",
            )?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `TxnOffsetCommitRequestPartition` structure of Kafka's protocol, in schema versions 0-6.
#[derive(Clone, Debug, PartialEq)]
pub struct TxnOffsetCommitRequestPartition {
    /// This field is encoded in schema versions 0-6.
    pub partition_index: i32,
    /// This field is encoded in schema versions 0-6.
    pub committed_offset: i64,
    /// This field is encoded in schema versions 2-6, defaults to -1.
    pub committed_leader_epoch: i32,
    /// This field is encoded in schema versions 0-6, may be null in versions 0-6.
    pub committed_metadata: Option<Str>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for TxnOffsetCommitRequestPartition {
    fn default() -> Self {
        Self {
            partition_index: 0,
            committed_offset: 0,
            committed_leader_epoch: -1,
            committed_metadata: Some(Str::default()),
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Encode for TxnOffsetCommitRequestPartition {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 3;
        out.i32(self.partition_index);
        out.i64(self.committed_offset);
        if version >= 2 {
            out.i32(self.committed_leader_epoch);
        }
        out.string_or_null(
            self.committed_metadata.as_ref(),
            flexible,
            true,
            "TxnOffsetCommitRequestPartition.CommittedMetadata",
        )?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "TxnOffsetCommitRequestPartition",
            version,
        )
    }
}

impl Decode for TxnOffsetCommitRequestPartition {
    const MIN_LENGTH: usize = 14;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 3;
        Ok(Self {
            partition_index: input.i32()?,
            committed_offset: input.i64()?,
            committed_leader_epoch: if version >= 2 { input.i32()? } else { -1 },
            committed_metadata: input.string_or_null(
                flexible,
                true,
                "TxnOffsetCommitRequestPartition.CommittedMetadata",
            )?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
