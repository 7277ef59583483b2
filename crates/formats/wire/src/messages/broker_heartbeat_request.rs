// Written by `cargo xtask codegen` from `crates/formats/wire/schemas`; edit the schemas instead.
//! Kafka's `BrokerHeartbeatRequest` schema. Versions: 0-2. Flexible versions: 0+.

use keld_types::Uuid;

use crate::{
    Decode, DecodeError, Decoder, Encode, EncodeError, Encoder, Message, TaggedFields, VersionRange,
};

/// The `BrokerHeartbeatRequest` structure of Kafka's protocol, in schema versions 0-2.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerHeartbeatRequest {
    /// This field is encoded in schema versions 0-2.
    pub broker_id: i32,
    /// This field is encoded in schema versions 0-2, defaults to -1.
    pub broker_epoch: i64,
    /// This field is encoded in schema versions 0-2.
    pub current_metadata_offset: i64,
    /// This field is encoded in schema versions 0-2.
    pub want_fence: bool,
    /// This field is encoded in schema versions 0-2.
    pub want_shut_down: bool,
    /// This field is encoded in schema versions 1-2, has the tag 0.
    pub offline_log_dirs: Vec<Uuid>,
    /// This field is encoded in schema versions 2, may be null in versions 2, has the tag 1, defaults to null.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// The received tagged fields that this release of Keld has no schema for.
    pub unknown_tagged_fields: TaggedFields,
}

impl Default for BrokerHeartbeatRequest {
    fn default() -> Self {
        Self {
            broker_id: 0,
            broker_epoch: -1,
            current_metadata_offset: 0,
            want_fence: false,
            want_shut_down: false,
            offline_log_dirs: Vec::new(),
            cordoned_log_dirs: None,
            unknown_tagged_fields: TaggedFields::default(),
        }
    }
}

impl Message for BrokerHeartbeatRequest {
    const NAME: &'static str = "BrokerHeartbeatRequest";
    const KEY: Option<i16> = Some(63);
    const VALID_VERSIONS: VersionRange = VersionRange::new(0, 2);
    const FLEXIBLE_VERSIONS: VersionRange = VersionRange::new(0, 2);
    const LATEST_VERSION_UNSTABLE: bool = false;
}

impl Encode for BrokerHeartbeatRequest {
    fn encode(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        out.check_version::<Self>(version)?;
        out.i32(self.broker_id);
        out.i64(self.broker_epoch);
        out.i64(self.current_metadata_offset);
        out.bool(self.want_fence);
        out.bool(self.want_shut_down);
        if version < 1 {
            out.only_default(
                self.offline_log_dirs.is_empty(),
                "BrokerHeartbeatRequest.OfflineLogDirs",
                version,
            )?;
        }
        if version < 2 {
            out.only_default(
                self.cordoned_log_dirs.is_none(),
                "BrokerHeartbeatRequest.CordonedLogDirs",
                version,
            )?;
        }
        let mut tags = out.begin_tags(&self.unknown_tagged_fields);
        if version >= 1 && !self.offline_log_dirs.is_empty() {
            out.begin_tag(&mut tags, 0)?;
            out.plains(&self.offline_log_dirs, true, "BrokerHeartbeatRequest.OfflineLogDirs")?;
            out.end_tag(&tags)?;
        }
        if version >= 2 && self.cordoned_log_dirs.is_some() {
            out.begin_tag(&mut tags, 1)?;
            out.plains_or_null(
                self.cordoned_log_dirs.as_ref(),
                true,
                true,
                "BrokerHeartbeatRequest.CordonedLogDirs",
            )?;
            out.end_tag(&tags)?;
        }
        out.end_tags(tags)
    }
}

impl Decode for BrokerHeartbeatRequest {
    const MIN_LENGTH: usize = 23;
    fn decode(input: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        input.check_version::<Self>(version)?;
        let mut this = Self {
            broker_id: input.i32()?,
            broker_epoch: input.i64()?,
            current_metadata_offset: input.i64()?,
            want_fence: input.bool()?,
            want_shut_down: input.bool()?,
            offline_log_dirs: Vec::new(),
            cordoned_log_dirs: None,
            unknown_tagged_fields: TaggedFields::default(),
        };
        let mut tags = input.tags(true)?;
        while let Some((tag, mut value)) = input.next_tag(&mut tags)? {
            match tag {
                0 if version >= 1 => {
                    this.offline_log_dirs =
                        value.plains(true, "BrokerHeartbeatRequest.OfflineLogDirs")?
                }
                0 => {
                    return Err(DecodeError::TagNotInVersion {
                        message: "BrokerHeartbeatRequest",
                        tag: 0,
                        version,
                    });
                }
                1 if version >= 2 => {
                    this.cordoned_log_dirs = value.plains_or_null(
                        true,
                        true,
                        "BrokerHeartbeatRequest.CordonedLogDirs",
                    )?
                }
                1 => {
                    return Err(DecodeError::TagNotInVersion {
                        message: "BrokerHeartbeatRequest",
                        tag: 1,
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
