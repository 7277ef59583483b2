// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `FetchResponse` schema. Versions: 4-18. Flexible versions: 12+.

use keld_types::{ErrorCode, Uuid};

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Records, Str,
    TaggedFields, VersionRange,
};

/// The `FetchResponse` structure of Kafka's protocol, in schema versions 4-18.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct FetchResponse {
    /// This field is encoded in schema versions 4-18.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 7-18.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 7-18.
    pub session_id: i32,
    /// This field is encoded in schema versions 4-18.
    pub responses: Vec<FetchableTopicResponse>,
    /// This field is encoded in schema versions 16-18, has the tag 0.
    pub node_endpoints: Vec<NodeEndpoint>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Message for FetchResponse {
    const NAME: &'static str = "FetchResponse";
    const KEY: Option<i16> = Some(1);
    const VALID_VERSIONS: VersionRange = VersionRange::new(4, 18);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(12, 18);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for FetchResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        let flexible = version >= 12;
        out.i32(self.throttle_time_ms);
        if version >= 7 {
            out.i16(self.error_code.code());
        }
        if version >= 7 {
            out.i32(self.session_id);
        } else {
            out.only_default(self.session_id == 0, "FetchResponse.SessionId", version)?;
        }
        out.structs(&self.responses, version, flexible, "FetchResponse.Responses")?;
        if version < 16 {
            out.only_default(
                self.node_endpoints.is_empty(),
                "FetchResponse.NodeEndpoints",
                version,
            )?;
        }
        if !flexible {
            return out.tagged_fields(&self.unknown_tagged_fields, false, "FetchResponse", version);
        }
        let mut tags = out.begin_tags(&self.unknown_tagged_fields);
        if version >= 16 && !self.node_endpoints.is_empty() {
            out.begin_tag(&mut tags, 0)?;
            out.structs(&self.node_endpoints, version, flexible, "FetchResponse.NodeEndpoints")?;
            out.end_tag(&tags)?;
        }
        out.end_tags(tags)
    }
}

impl Decode for FetchResponse {
    const MIN_LENGTH: usize = 8;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let flexible = version >= 12;
        let mut this = Self {
            throttle_time_ms: input.i32()?,
            error_code: if version >= 7 {
                ErrorCode::from_code(input.i16()?)
            } else {
                ErrorCode::NONE
            },
            session_id: if version >= 7 { input.i32()? } else { 0 },
            responses: input.structs(version, flexible, "FetchResponse.Responses")?,
            node_endpoints: Vec::new(),
            unknown_tagged_fields: TaggedFields::default(),
        };
        let mut tags = input.tags(flexible)?;
        while let Some((tag, mut value)) = input.next_tag(&mut tags)? {
            match tag {
                0 if version >= 16 => {
                    this.node_endpoints =
                        value.structs(version, flexible, "FetchResponse.NodeEndpoints")?
                }
                0 => {
                    return Err(DecodeError::TagNotInVersion {
                        message: "FetchResponse",
                        tag: 0,
                        version,
                    });
                }
                _ => this.unknown_tagged_fields.insert(tag, value.rest()),
            }
            input.finish_tag(tag, &value)?;
        }
        Ok(this)
    }
}

/// The `FetchableTopicResponse` structure of Kafka's protocol, in schema versions 4-18.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct FetchableTopicResponse {
    /// This field is encoded in schema versions 4-12.
    pub topic: Str,
    /// This field is encoded in schema versions 13-18.
    pub topic_id: Uuid,
    /// This field is encoded in schema versions 4-18.
    pub partitions: Vec<PartitionData>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for FetchableTopicResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 12;
        if version <= 12 {
            out.string(&self.topic, flexible, "FetchableTopicResponse.Topic")?;
        }
        if version >= 13 {
            out.uuid(self.topic_id);
        }
        out.structs(&self.partitions, version, flexible, "FetchableTopicResponse.Partitions")?;
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "FetchableTopicResponse", version)
    }
}

impl Decode for FetchableTopicResponse {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 12;
        Ok(Self {
            topic: if version <= 12 {
                input.string(flexible, "FetchableTopicResponse.Topic")?
            } else {
                Str::default()
            },
            topic_id: if version >= 13 { input.uuid()? } else { Uuid::ZERO },
            partitions: input.structs(version, flexible, "FetchableTopicResponse.Partitions")?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `PartitionData` structure of Kafka's protocol, in schema versions 4-18.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionData {
    /// This field is encoded in schema versions 4-18.
    pub partition_index: i32,
    /// This field is encoded in schema versions 4-18.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 4-18.
    pub high_watermark: i64,
    /// This field is encoded in schema versions 4-18, defaults to -1.
    pub last_stable_offset: i64,
    /// This field is encoded in schema versions 5-18, defaults to -1.
    pub log_start_offset: i64,
    /// This field is encoded in schema versions 12-18, has the tag 0.
    pub diverging_epoch: EpochEndOffset,
    /// This field is encoded in schema versions 12-18, has the tag 1.
    pub current_leader: LeaderIdAndEpoch,
    /// This field is encoded in schema versions 12-18, has the tag 2.
    pub snapshot_id: SnapshotId,
    /// This field is encoded in schema versions 4-18, may be null in versions 4-18.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// This field is encoded in schema versions 11-18, defaults to -1.
    pub preferred_read_replica: i32,
    /// This field is encoded in schema versions 4-18, may be null in versions 4-18.
    pub records: Option<Records>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for PartitionData {
    fn default() -> Self {
        Self {
            partition_index: 0,
            error_code: ErrorCode::NONE,
            high_watermark: 0,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging_epoch: EpochEndOffset::default(),
            current_leader: LeaderIdAndEpoch::default(),
            snapshot_id: SnapshotId::default(),
            aborted_transactions: Some(Vec::new()),
            preferred_read_replica: -1,
            records: None,
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Encode for PartitionData {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 12;
        out.i32(self.partition_index);
        out.i16(self.error_code.code());
        out.i64(self.high_watermark);
        out.i64(self.last_stable_offset);
        if version >= 5 {
            out.i64(self.log_start_offset);
        }
        out.structs_or_null(
            self.aborted_transactions.as_ref(),
            version,
            flexible,
            true,
            "PartitionData.AbortedTransactions",
        )?;
        if version >= 11 {
            out.i32(self.preferred_read_replica);
        } else {
            out.only_default(
                self.preferred_read_replica == -1,
                "PartitionData.PreferredReadReplica",
                version,
            )?;
        }
        out.records_or_null(self.records.as_ref(), flexible, true, "PartitionData.Records")?;
        if !flexible {
            out.only_default(
                self.diverging_epoch == EpochEndOffset::default(),
                "PartitionData.DivergingEpoch",
                version,
            )?;
        }
        if !flexible {
            out.only_default(
                self.current_leader == LeaderIdAndEpoch::default(),
                "PartitionData.CurrentLeader",
                version,
            )?;
        }
        if !flexible {
            out.only_default(
                self.snapshot_id == SnapshotId::default(),
                "PartitionData.SnapshotId",
                version,
            )?;
        }
        if !flexible {
            return out.tagged_fields(&self.unknown_tagged_fields, false, "PartitionData", version);
        }
        let mut tags = out.begin_tags(&self.unknown_tagged_fields);
        if self.diverging_epoch != EpochEndOffset::default() {
            out.begin_tag(&mut tags, 0)?;
            self.diverging_epoch.encode(out, version)?;
            out.end_tag(&tags)?;
        }
        if self.current_leader != LeaderIdAndEpoch::default() {
            out.begin_tag(&mut tags, 1)?;
            self.current_leader.encode(out, version)?;
            out.end_tag(&tags)?;
        }
        if self.snapshot_id != SnapshotId::default() {
            out.begin_tag(&mut tags, 2)?;
            self.snapshot_id.encode(out, version)?;
            out.end_tag(&tags)?;
        }
        out.end_tags(tags)
    }
}

impl Decode for PartitionData {
    const MIN_LENGTH: usize = 30;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 12;
        let mut this = Self {
            partition_index: input.i32()?,
            error_code: ErrorCode::from_code(input.i16()?),
            high_watermark: input.i64()?,
            last_stable_offset: input.i64()?,
            log_start_offset: if version >= 5 { input.i64()? } else { -1 },
            diverging_epoch: EpochEndOffset::default(),
            current_leader: LeaderIdAndEpoch::default(),
            snapshot_id: SnapshotId::default(),
            aborted_transactions: input.structs_or_null(
                version,
                flexible,
                true,
                "PartitionData.AbortedTransactions",
            )?,
            preferred_read_replica: if version >= 11 { input.i32()? } else { -1 },
            records: input.records_or_null(flexible, true, "PartitionData.Records")?,
            unknown_tagged_fields: TaggedFields::default(),
        };
        let mut tags = input.tags(flexible)?;
        while let Some((tag, mut value)) = input.next_tag(&mut tags)? {
            match tag {
                0 => this.diverging_epoch = EpochEndOffset::decode(&mut value, version)?,
                1 => this.current_leader = LeaderIdAndEpoch::decode(&mut value, version)?,
                2 => this.snapshot_id = SnapshotId::decode(&mut value, version)?,
                _ => this.unknown_tagged_fields.insert(tag, value.rest()),
            }
            input.finish_tag(tag, &value)?;
        }
        Ok(this)
    }
}

/// The `EpochEndOffset` structure of Kafka's protocol, in schema versions 12-18.
#[derive(Clone, Debug, PartialEq)]
pub struct EpochEndOffset {
    /// This field is encoded in schema versions 12-18, defaults to -1.
    pub epoch: i32,
    /// This field is encoded in schema versions 12-18, defaults to -1.
    pub end_offset: i64,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for EpochEndOffset {
    fn default() -> Self {
        Self { epoch: -1, end_offset: -1, unknown_tagged_fields: TaggedFields::default() }
    }
}

impl Encode for EpochEndOffset {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i32(self.epoch);
        out.i64(self.end_offset);
        out.tagged_fields(&self.unknown_tagged_fields, true, "EpochEndOffset", version)
    }
}

impl Decode for EpochEndOffset {
    const MIN_LENGTH: usize = 13;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            epoch: input.i32()?,
            end_offset: input.i64()?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `LeaderIdAndEpoch` structure of Kafka's protocol, in schema versions 12-18.
#[derive(Clone, Debug, PartialEq)]
pub struct LeaderIdAndEpoch {
    /// This field is encoded in schema versions 12-18, defaults to -1.
    pub leader_id: i32,
    /// This field is encoded in schema versions 12-18, defaults to -1.
    pub leader_epoch: i32,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for LeaderIdAndEpoch {
    fn default() -> Self {
        Self { leader_id: -1, leader_epoch: -1, unknown_tagged_fields: TaggedFields::default() }
    }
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

/// The `SnapshotId` structure of Kafka's protocol, in schema versions 12-18.
#[derive(Clone, Debug, PartialEq)]
pub struct SnapshotId {
    /// This field is encoded in schema versions 12-18, defaults to -1.
    pub end_offset: i64,
    /// This field is encoded in schema versions 12-18, defaults to -1.
    pub epoch: i32,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for SnapshotId {
    fn default() -> Self {
        Self { end_offset: -1, epoch: -1, unknown_tagged_fields: TaggedFields::default() }
    }
}

impl Encode for SnapshotId {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i64(self.end_offset);
        out.i32(self.epoch);
        out.tagged_fields(&self.unknown_tagged_fields, true, "SnapshotId", version)
    }
}

impl Decode for SnapshotId {
    const MIN_LENGTH: usize = 13;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            end_offset: input.i64()?,
            epoch: input.i32()?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `AbortedTransaction` structure of Kafka's protocol, in schema versions 4-18.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AbortedTransaction {
    /// This field is encoded in schema versions 4-18.
    pub producer_id: i64,
    /// This field is encoded in schema versions 4-18.
    pub first_offset: i64,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for AbortedTransaction {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let flexible = version >= 12;
        out.i64(self.producer_id);
        out.i64(self.first_offset);
        out.tagged_fields(&self.unknown_tagged_fields, flexible, "AbortedTransaction", version)
    }
}

impl Decode for AbortedTransaction {
    const MIN_LENGTH: usize = 16;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 12;
        Ok(Self {
            producer_id: input.i64()?,
            first_offset: input.i64()?,
            unknown_tagged_fields: input.tagged_fields(flexible)?,
        })
    }
}

/// The `NodeEndpoint` structure of Kafka's protocol, in schema versions 16-18.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct NodeEndpoint {
    /// This field is encoded in schema versions 16-18.
    pub node_id: i32,
    /// This field is encoded in schema versions 16-18.
    pub host: Str,
    /// This field is encoded in schema versions 16-18.
    pub port: i32,
    /// This field is encoded in schema versions 16-18, may be null in versions 16-18, defaults to null.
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
