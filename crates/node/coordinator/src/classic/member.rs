//! One member of a classic group.

use crate::shard_output::ReplyToken;
use bytes::Bytes;
use keld_types::MemberId;
use keld_wire::coordinator_records::group_metadata_value::MemberMetadata;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A member of a classic group. Its fields are copied out of requests, so that they do not keep
/// large network read buffers alive.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Member {
    pub(crate) id: MemberId,
    /// `group.instance.id`, set for static members.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    pub(crate) protocol_type: Arc<str>,
    /// The names and metadata of the protocols (assignors) that the group member supports, in its
    /// order of preference.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
    pub(crate) assignment: Bytes,
    /// The reply token of the member's JoinGroup request that is waiting for a response, if any.
    pub(crate) awaiting_join: Option<ReplyToken>,
    /// The reply token of the member's SyncGroup request that is waiting for a response, if any.
    pub(crate) awaiting_sync: Option<ReplyToken>,
    /// Whether the member is joining for the first time. If so, its session can expire even while
    /// its JoinGroup request waits for a response.
    pub(crate) is_new: bool,
}

impl Member {
    pub(super) fn load(
        value: &MemberMetadata,
        protocol_type: &Arc<str>,
        protocol: &Arc<str>,
    ) -> Self {
        Self {
            id: MemberId::new(&*value.member_id),
            instance_id: value.group_instance_id.as_deref().map(Arc::from),
            client_id: Arc::from(&*value.client_id),
            client_host: Arc::from(&*value.client_host),
            rebalance_timeout_ms: match value.rebalance_timeout {
                -1 => value.session_timeout,
                timeout => timeout,
            },
            session_timeout_ms: value.session_timeout,
            protocol_type: protocol_type.clone(),
            protocols: vec![(protocol.clone(), Bytes::copy_from_slice(&value.subscription))],
            assignment: Bytes::copy_from_slice(&value.assignment),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
        }
    }

    pub(crate) fn is_static(&self) -> bool {
        self.instance_id.is_some()
    }

    /// Returns the metadata that the member sent in JoinGroup for the assignor `protocol`, or empty
    /// bytes if the member does not support that assignor.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|(name, _)| **name == *protocol)
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    /// The distinct names of the protocols (assignors) that the group member supports.
    pub(super) fn protocol_names(&self) -> BTreeSet<&Arc<str>> {
        self.protocols.iter().map(|(name, _)| name).collect()
    }

    /// Whether the member need not send heartbeats because it is waiting for a JoinGroup or
    /// SyncGroup response. Members that join for the first time are not exempt.
    pub(super) fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}
