// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `TxnOffsetCommitResponse` schema. Versions: 0-6. Flexible versions: 3+.

use keld_types::{ErrorCode, Uuid};

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `TxnOffsetCommitResponse` structure of Kafka's protocol, in schema versions 0-6.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TxnOffsetCommitResponse {
    /// This field is encoded in schema versions 0-6.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 0-6.
    pub topics: Vec<TxnOffsetCommitResponseTopic>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for TxnOffsetCommitResponse {
    const NAME: &'static str = "TxnOffsetCommitResponse";
    const KEY: Option<i16> = Some(28);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 6);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(3, 6);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for TxnOffsetCommitResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 3;
        out.i32(self.throttle_time_ms);
        out.structs(&self.topics, version, flexible, "TxnOffsetCommitResponse.Topics")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "TxnOffsetCommitResponse", version)
    }
}

impl Decode for TxnOffsetCommitResponse {
    const MIN_LENGTH: usize = 6;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 3;
        Ok(Self {
            throttle_time_ms: input.i32()?,
            topics: input.structs(version, flexible, "TxnOffsetCommitResponse.Topics")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `TxnOffsetCommitResponseTopic` structure of Kafka's protocol, in schema versions 0-6.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TxnOffsetCommitResponseTopic {
    /// This field is encoded in schema versions 0-5.
    pub name: Str,
    /// This field is encoded in schema versions 6.
    pub topic_id: Uuid,
    /// This field is encoded in schema versions 0-6.
    pub partitions: Vec<TxnOffsetCommitResponsePartition>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TxnOffsetCommitResponseTopic {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 3;
        if version <= 5 {
            out.string(&self.name, flexible, "TxnOffsetCommitResponseTopic.Name")?;
        }
        if version >= 6 {
            out.uuid(self.topic_id);
        }
        out.structs(
            &self.partitions,
            version,
            flexible,
            "TxnOffsetCommitResponseTopic.Partitions",
        )?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "TxnOffsetCommitResponseTopic",
            version,
        )
    }
}

impl Decode for TxnOffsetCommitResponseTopic {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 3;
        Ok(Self {
            name: if version <= 5 {
                input.string(flexible, "TxnOffsetCommitResponseTopic.Name")?
            } else {
                Str::default()
            },
            topic_id: if version >= 6 { input.uuid()? } else { Uuid::ZERO },
            partitions: input.structs(
                version,
                flexible,
                "TxnOffsetCommitResponseTopic.Partitions",
            )?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `TxnOffsetCommitResponsePartition` structure of Kafka's protocol, in schema versions 0-6.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TxnOffsetCommitResponsePartition {
    /// This field is encoded in schema versions 0-6.
    pub partition_index: i32,
    /// This field is encoded in schema versions 0-6.
    pub error_code: ErrorCode,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TxnOffsetCommitResponsePartition {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 3;
        out.i32(self.partition_index);
        out.i16(self.error_code.code());
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "TxnOffsetCommitResponsePartition",
            version,
        )
    }
}

impl Decode for TxnOffsetCommitResponsePartition {
    const MIN_LENGTH: usize = 6;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 3;
        Ok(Self {
            partition_index: input.i32()?,
            error_code: ErrorCode::from_code(input.i16()?),
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
