// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `ShareFetchResponse` schema. Versions: 1-2. Flexible versions: 0+.

use keld_types::{ErrorCode, Uuid};

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Records, Str,
    TaggedFields, VersionRange,
};

/// The `ShareFetchResponse` structure of Kafka's protocol, in schema versions 1-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ShareFetchResponse {
    /// This field is encoded in schema versions 1-2.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 1-2.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 1-2, may be null in versions 1-2, defaults to null.
    pub error_message: Option<Str>,
    /// This field is encoded in schema versions 1-2.
    pub acquisition_lock_timeout_ms: i32,
    /// This field is encoded in schema versions 1-2.
    pub responses: Vec<ShareFetchableTopicResponse>,
    /// This field is encoded in schema versions 1-2.
    pub node_endpoints: Vec<NodeEndpoint>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for ShareFetchResponse {
    const NAME: &'static str = "ShareFetchResponse";
    const KEY: Option<i16> = Some(78);
    const VALID_VERSIONS: VersionRange = VersionRange::new(1, 2);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(1, 2);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for ShareFetchResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.i32(self.throttle_time_ms);
        out.i16(self.error_code.code());
        out.string_or_null(
            self.error_message.as_ref(),
            true,
            true,
            "ShareFetchResponse.ErrorMessage",
        )?;
        out.i32(self.acquisition_lock_timeout_ms);
        out.structs(&self.responses, version, true, "ShareFetchResponse.Responses")?;
        out.structs(&self.node_endpoints, version, true, "ShareFetchResponse.NodeEndpoints")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "ShareFetchResponse", version)
    }
}

impl Decode for ShareFetchResponse {
    const MIN_LENGTH: usize = 14;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            throttle_time_ms: input.i32()?,
            error_code: ErrorCode::from_code(input.i16()?),
            error_message: input.string_or_null(true, true, "ShareFetchResponse.ErrorMessage")?,
            acquisition_lock_timeout_ms: input.i32()?,
            responses: input.structs(version, true, "ShareFetchResponse.Responses")?,
            node_endpoints: input.structs(version, true, "ShareFetchResponse.NodeEndpoints")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `ShareFetchableTopicResponse` structure of Kafka's protocol, in schema versions 1-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ShareFetchableTopicResponse {
    /// This field is encoded in schema versions 1-2.
    pub topic_id: Uuid,
    /// This field is encoded in schema versions 1-2.
    pub partitions: Vec<PartitionData>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for ShareFetchableTopicResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.uuid(self.topic_id);
        out.structs(&self.partitions, version, true, "ShareFetchableTopicResponse.Partitions")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "ShareFetchableTopicResponse", version)
    }
}

impl Decode for ShareFetchableTopicResponse {
    const MIN_LENGTH: usize = 18;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            topic_id: input.uuid()?,
            partitions: input.structs(version, true, "ShareFetchableTopicResponse.Partitions")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `PartitionData` structure of Kafka's protocol, in schema versions 1-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct PartitionData {
    /// This field is encoded in schema versions 1-2.
    pub partition_index: i32,
    /// This field is encoded in schema versions 1-2.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 1-2, may be null in versions 1-2, defaults to null.
    pub error_message: Option<Str>,
    /// This field is encoded in schema versions 1-2.
    pub acknowledge_error_code: ErrorCode,
    /// This field is encoded in schema versions 1-2, may be null in versions 1-2, defaults to null.
    pub acknowledge_error_message: Option<Str>,
    /// This field is encoded in schema versions 1-2.
    pub current_leader: LeaderIdAndEpoch,
    /// This field is encoded in schema versions 1-2.
    pub records: Option<Records>,
    /// This field is encoded in schema versions 1-2.
    pub acquired_records: Vec<AcquiredRecords>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for PartitionData {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i32(self.partition_index);
        out.i16(self.error_code.code());
        out.string_or_null(self.error_message.as_ref(), true, true, "PartitionData.ErrorMessage")?;
        out.i16(self.acknowledge_error_code.code());
        out.string_or_null(
            self.acknowledge_error_message.as_ref(),
            true,
            true,
            "PartitionData.AcknowledgeErrorMessage",
        )?;
        self.current_leader.encode(out, version)?;
        out.records_or_null(self.records.as_ref(), true, false, "PartitionData.Records")?;
        out.structs(&self.acquired_records, version, true, "PartitionData.AcquiredRecords")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "PartitionData", version)
    }
}

impl Decode for PartitionData {
    const MIN_LENGTH: usize = 22;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            partition_index: input.i32()?,
            error_code: ErrorCode::from_code(input.i16()?),
            error_message: input.string_or_null(true, true, "PartitionData.ErrorMessage")?,
            acknowledge_error_code: ErrorCode::from_code(input.i16()?),
            acknowledge_error_message: input.string_or_null(
                true,
                true,
                "PartitionData.AcknowledgeErrorMessage",
            )?,
            current_leader: LeaderIdAndEpoch::decode(input, version)?,
            records: input.records_or_null(true, false, "PartitionData.Records")?,
            acquired_records: input.structs(version, true, "PartitionData.AcquiredRecords")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `LeaderIdAndEpoch` structure of Kafka's protocol, in schema versions 1-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct LeaderIdAndEpoch {
    /// This field is encoded in schema versions 1-2.
    pub leader_id: i32,
    /// This field is encoded in schema versions 1-2.
    pub leader_epoch: i32,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for LeaderIdAndEpoch {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i32(self.leader_id);
        out.i32(self.leader_epoch);
        out.tagged_fields(&self.unknown_tagged_fields, true, "LeaderIdAndEpoch", version)
    }
}

impl Decode for LeaderIdAndEpoch {
    const MIN_LENGTH: usize = 9;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            leader_id: input.i32()?,
            leader_epoch: input.i32()?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `AcquiredRecords` structure of Kafka's protocol, in schema versions 1-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AcquiredRecords {
    /// This field is encoded in schema versions 1-2.
    pub first_offset: i64,
    /// This field is encoded in schema versions 1-2.
    pub last_offset: i64,
    /// This field is encoded in schema versions 1-2.
    pub delivery_count: i16,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for AcquiredRecords {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i64(self.first_offset);
        out.i64(self.last_offset);
        out.i16(self.delivery_count);
        out.tagged_fields(&self.unknown_tagged_fields, true, "AcquiredRecords", version)
    }
}

impl Decode for AcquiredRecords {
    const MIN_LENGTH: usize = 19;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            first_offset: input.i64()?,
            last_offset: input.i64()?,
            delivery_count: input.i16()?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `NodeEndpoint` structure of Kafka's protocol, in schema versions 1-2.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct NodeEndpoint {
    /// This field is encoded in schema versions 1-2.
    pub node_id: i32,
    /// This field is encoded in schema versions 1-2.
    pub host: Str,
    /// This field is encoded in schema versions 1-2.
    pub port: i32,
    /// This field is encoded in schema versions 1-2, may be null in versions 1-2, defaults to null.
    pub rack: Option<Str>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for NodeEndpoint {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i32(self.node_id);
        out.string(&self.host, true, "NodeEndpoint.Host")?;
        out.i32(self.port);
        out.string_or_null(self.rack.as_ref(), true, true, "NodeEndpoint.Rack")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "NodeEndpoint", version)
    }
}

impl Decode for NodeEndpoint {
    const MIN_LENGTH: usize = 11;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            node_id: input.i32()?,
            host: input.string(true, "NodeEndpoint.Host")?,
            port: input.i32()?,
            rack: input.string_or_null(true, true, "NodeEndpoint.Rack")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}
