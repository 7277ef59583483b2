// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `StreamsGroupHeartbeatResponse` schema. Versions: 0-1. Flexible versions: 0+.

use keld_types::ErrorCode;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, Str, TaggedFields,
    VersionRange,
};

/// The `StreamsGroupHeartbeatResponse` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq)]
pub struct StreamsGroupHeartbeatResponse {
    /// This field is encoded in schema versions 0-1.
    pub throttle_time_ms: i32,
    /// This field is encoded in schema versions 0-1.
    pub error_code: ErrorCode,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1, defaults to null.
    pub error_message: Option<Str>,
    /// This field is encoded in schema versions 0-1.
    pub member_id: Str,
    /// This field is encoded in schema versions 0-1.
    pub member_epoch: i32,
    /// This field is encoded in schema versions 0-1.
    pub heartbeat_interval_ms: i32,
    /// This field is encoded in schema versions 0.
    pub acceptable_recovery_lag_legacy: i32,
    /// This field is encoded in schema versions 0-1.
    pub task_offset_interval_ms: i32,
    /// This field is encoded in schema versions 1, defaults to -1.
    pub acceptable_recovery_lag: i64,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1.
    pub status: Option<Vec<Status>>,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1, defaults to null.
    pub active_tasks: Option<Vec<TaskIds>>,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1, defaults to null.
    pub standby_tasks: Option<Vec<TaskIds>>,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1, defaults to null.
    pub warmup_tasks: Option<Vec<TaskIds>>,
    /// This field is encoded in schema versions 1.
    pub topology_description_required: bool,
    /// This field is encoded in schema versions 0-1.
    pub endpoint_information_epoch: i32,
    /// This field is encoded in schema versions 0-1, may be null in versions 0-1, defaults to null.
    pub partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for StreamsGroupHeartbeatResponse {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: ErrorCode::NONE,
            error_message: None,
            member_id: Str::default(),
            member_epoch: 0,
            heartbeat_interval_ms: 0,
            acceptable_recovery_lag_legacy: 0,
            task_offset_interval_ms: 0,
            acceptable_recovery_lag: -1,
            status: Some(Vec::new()),
            active_tasks: None,
            standby_tasks: None,
            warmup_tasks: None,
            topology_description_required: false,
            endpoint_information_epoch: 0,
            partitions_by_user_endpoint: None,
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Message for StreamsGroupHeartbeatResponse {
    const NAME: &'static str = "StreamsGroupHeartbeatResponse";
    const KEY: Option<i16> = Some(88);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 1);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(0, 1);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for StreamsGroupHeartbeatResponse {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.i32(self.throttle_time_ms);
        out.i16(self.error_code.code());
        out.string_or_null(
            self.error_message.as_ref(),
            true,
            true,
            "StreamsGroupHeartbeatResponse.ErrorMessage",
        )?;
        out.string(&self.member_id, true, "StreamsGroupHeartbeatResponse.MemberId")?;
        out.i32(self.member_epoch);
        out.i32(self.heartbeat_interval_ms);
        if version <= 0 {
            out.i32(self.acceptable_recovery_lag_legacy);
        } else {
            out.only_default(
                self.acceptable_recovery_lag_legacy == 0,
                "StreamsGroupHeartbeatResponse.AcceptableRecoveryLagLegacy",
                version,
            )?;
        }
        out.i32(self.task_offset_interval_ms);
        if version >= 1 {
            out.i64(self.acceptable_recovery_lag);
        }
        out.structs_or_null(
            self.status.as_ref(),
            version,
            true,
            true,
            "StreamsGroupHeartbeatResponse.Status",
        )?;
        out.structs_or_null(
            self.active_tasks.as_ref(),
            version,
            true,
            true,
            "StreamsGroupHeartbeatResponse.ActiveTasks",
        )?;
        out.structs_or_null(
            self.standby_tasks.as_ref(),
            version,
            true,
            true,
            "StreamsGroupHeartbeatResponse.StandbyTasks",
        )?;
        out.structs_or_null(
            self.warmup_tasks.as_ref(),
            version,
            true,
            true,
            "StreamsGroupHeartbeatResponse.WarmupTasks",
        )?;
        if version >= 1 {
            out.bool(self.topology_description_required);
        } else {
            out.only_default(
                !self.topology_description_required,
                "StreamsGroupHeartbeatResponse.TopologyDescriptionRequired",
                version,
            )?;
        }
        out.i32(self.endpoint_information_epoch);
        out.structs_or_null(
            self.partitions_by_user_endpoint.as_ref(),
            version,
            true,
            true,
            "StreamsGroupHeartbeatResponse.PartitionsByUserEndpoint",
        )?;
        out.tagged_fields(
            &self.unknown_tagged_fields,
            true,
            "StreamsGroupHeartbeatResponse",
            version,
        )
    }
}

impl Decode for StreamsGroupHeartbeatResponse {
    const MIN_LENGTH: usize = 34;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        Ok(Self {
            throttle_time_ms: input.i32()?,
            error_code: ErrorCode::from_code(input.i16()?),
            error_message: input.string_or_null(
                true,
                true,
                "StreamsGroupHeartbeatResponse.ErrorMessage",
            )?,
            member_id: input.string(true, "StreamsGroupHeartbeatResponse.MemberId")?,
            member_epoch: input.i32()?,
            heartbeat_interval_ms: input.i32()?,
            acceptable_recovery_lag_legacy: if version <= 0 { input.i32()? } else { 0 },
            task_offset_interval_ms: input.i32()?,
            acceptable_recovery_lag: if version >= 1 { input.i64()? } else { -1 },
            status: input.structs_or_null(
                version,
                true,
                true,
                "StreamsGroupHeartbeatResponse.Status",
            )?,
            active_tasks: input.structs_or_null(
                version,
                true,
                true,
                "StreamsGroupHeartbeatResponse.ActiveTasks",
            )?,
            standby_tasks: input.structs_or_null(
                version,
                true,
                true,
                "StreamsGroupHeartbeatResponse.StandbyTasks",
            )?,
            warmup_tasks: input.structs_or_null(
                version,
                true,
                true,
                "StreamsGroupHeartbeatResponse.WarmupTasks",
            )?,
            topology_description_required: if version >= 1 { input.bool()? } else { false },
            endpoint_information_epoch: input.i32()?,
            partitions_by_user_endpoint: input.structs_or_null(
                version,
                true,
                true,
                "StreamsGroupHeartbeatResponse.PartitionsByUserEndpoint",
            )?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `EndpointToPartitions` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct EndpointToPartitions {
    /// This field is encoded in schema versions 0-1.
    pub user_endpoint: Endpoint,
    /// This field is encoded in schema versions 0-1.
    pub active_partitions: Vec<TopicPartition>,
    /// This field is encoded in schema versions 0-1.
    pub standby_partitions: Vec<TopicPartition>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for EndpointToPartitions {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        self.user_endpoint.encode(out, version)?;
        out.structs(
            &self.active_partitions,
            version,
            true,
            "EndpointToPartitions.ActivePartitions",
        )?;
        out.structs(
            &self.standby_partitions,
            version,
            true,
            "EndpointToPartitions.StandbyPartitions",
        )?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "EndpointToPartitions", version)
    }
}

impl Decode for EndpointToPartitions {
    const MIN_LENGTH: usize = 7;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            user_endpoint: Endpoint::decode(input, version)?,
            active_partitions: input.structs(
                version,
                true,
                "EndpointToPartitions.ActivePartitions",
            )?,
            standby_partitions: input.structs(
                version,
                true,
                "EndpointToPartitions.StandbyPartitions",
            )?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `Status` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Status {
    /// This field is encoded in schema versions 0-1.
    pub status_code: i8,
    /// This field is encoded in schema versions 0-1.
    pub status_detail: Str,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for Status {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.i8(self.status_code);
        out.string(&self.status_detail, true, "Status.StatusDetail")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "Status", version)
    }
}

impl Decode for Status {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            status_code: input.i8()?,
            status_detail: input.string(true, "Status.StatusDetail")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `TopicPartition` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TopicPartition {
    /// This field is encoded in schema versions 0-1.
    pub topic: Str,
    /// This field is encoded in schema versions 0-1.
    pub partitions: Vec<i32>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TopicPartition {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.string(&self.topic, true, "TopicPartition.Topic")?;
        out.plains(&self.partitions, true, "TopicPartition.Partitions")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "TopicPartition", version)
    }
}

impl Decode for TopicPartition {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            topic: input.string(true, "TopicPartition.Topic")?,
            partitions: input.plains(true, "TopicPartition.Partitions")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `TaskIds` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct TaskIds {
    /// This field is encoded in schema versions 0-1.
    pub subtopology_id: Str,
    /// This field is encoded in schema versions 0-1.
    pub partitions: Vec<i32>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for TaskIds {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.string(&self.subtopology_id, true, "TaskIds.SubtopologyId")?;
        out.plains(&self.partitions, true, "TaskIds.Partitions")?;
        out.tagged_fields(&self.unknown_tagged_fields, true, "TaskIds", version)
    }
}

impl Decode for TaskIds {
    const MIN_LENGTH: usize = 3;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            subtopology_id: input.string(true, "TaskIds.SubtopologyId")?,
            partitions: input.plains(true, "TaskIds.Partitions")?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}

/// The `Endpoint` structure of Kafka's protocol, in schema versions 0-1.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Endpoint {
    /// This field is encoded in schema versions 0-1.
    pub host: Str,
    /// This field is encoded in schema versions 0-1.
    pub port: u16,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Encode for Endpoint {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.string(&self.host, true, "Endpoint.Host")?;
        out.u16(self.port);
        out.tagged_fields(&self.unknown_tagged_fields, true, "Endpoint", version)
    }
}

impl Decode for Endpoint {
    const MIN_LENGTH: usize = 4;
    fn decode(input: &mut Decoder, _version: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            host: input.string(true, "Endpoint.Host")?,
            port: input.u16()?,
            unknown_tagged_fields: input.tagged_fields(true)?,
        })
    }
}
