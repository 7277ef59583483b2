// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `DeleteRecordsResponse` schema. Versions: 0-2. Flexible versions: 2+.

use keld_types::ErrorCode;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `DeleteRecordsResponse` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsResponse {
    /// This field is encoded in schema versions 0-2.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 0-2.
    pub topics: Vec<DeleteRecordsTopicResult>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for DeleteRecordsResponse {
    const NAME: &'static str = "DeleteRecordsResponse";
    const KEY: Option<i16> = Some(21);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 2);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(2, 2);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for DeleteRecordsResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 2;
        out.i32(self.throttle_time_ms);
        out.structs(&self.topics, version, flexible, "DeleteRecordsResponse.Topics")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "DeleteRecordsResponse", version)
    }
}

impl Decode for DeleteRecordsResponse {
    const MIN_LENGTH: usize = 6;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 2;
        Ok(Self {
            throttle_time_ms: input.i32()?,
            topics: input.structs(version, flexible, "DeleteRecordsResponse.Topics")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `DeleteRecordsTopicResult` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsTopicResult {
    /// This field is encoded in schema versions 0-2.
    pub name: Str,
    /// This field is encoded in schema versions 0-2.
    pub partitions: Vec<DeleteRecordsPartitionResult>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for DeleteRecordsTopicResult {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 2;
        out.string(&self.name, flexible, "DeleteRecordsTopicResult.Name")?;
        out.structs(&self.partitions, version, flexible, "DeleteRecordsTopicResult.Partitions")?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "DeleteRecordsTopicResult",
            version,
        )
    }
}

impl Decode for DeleteRecordsTopicResult {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 2;
        Ok(Self {
            name: input.string(flexible, "DeleteRecordsTopicResult.Name")?,
            partitions: input.structs(version, flexible, "DeleteRecordsTopicResult.Partitions")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `DeleteRecordsPartitionResult` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DeleteRecordsPartitionResult {
    /// This field is encoded in schema versions 0-2.
    pub partition_index: i32,
    /// This field is encoded in schema versions 0-2.
    pub low_watermark: i64,
    /// This field is encoded in schema versions 0-2.
    pub error_code: ErrorCode,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for DeleteRecordsPartitionResult {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 2;
        out.i32(self.partition_index);
        out.i64(self.low_watermark);
        out.i16(self.error_code.code());
        out.tagged_fields(
            &self.unknown_tagged_fields,
            flexible,
            "DeleteRecordsPartitionResult",
            version,
        )
    }
}

impl Decode for DeleteRecordsPartitionResult {
    const MIN_LENGTH: usize = 14;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 2;
        Ok(Self {
            partition_index: input.i32()?,
            low_watermark: input.i64()?,
            error_code: ErrorCode::from_code(input.i16()?),
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}
