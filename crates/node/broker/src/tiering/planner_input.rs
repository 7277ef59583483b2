//! Collects a snapshot of one replica's log and topic limits, from which the tiering planner
//! decides what to upload and delete.

use super::metadata::{MetadataLoading, RemoteMetadata};
use crate::common::expiry::{Expiry, FOREVER, Limit};
use crate::common::node_context::NodeContext;
use keld_config::TopicConfig;
use keld_metadata::{ClusterImage, ConfigResource};
use keld_replication::TierState;
use keld_tiering::{Lineage, LocalSegment, Planner, Policy, Replica};
use keld_types::{TopicIdPartition, TopicName};

/// A snapshot of a replica's local segments and its topic's retention policy, from which uploads
/// and deletions are planned.
#[derive(Debug)]
pub(super) struct ReplicaView {
    id: TopicIdPartition,
    pub(super) state: TierState,
    segments: Vec<LocalSegment>,
    pub(super) policy: Policy,
    now_ms: i64,
}

impl ReplicaView {
    pub(super) fn new(id: TopicIdPartition, state: TierState, policy: Policy, now_ms: i64) -> Self {
        let sealed_ms = state.segments.iter().skip(1).map(|next| next.created_ms).chain([now_ms]);
        let segments =
            state.segments.iter().zip(sealed_ms).map(|(segment, written_ms)| LocalSegment {
                written_ms,
                base_offset: segment.base_offset,
                end_offset: segment.next_offset,
                size_bytes: segment.size,
                max_timestamp_ms: match segment.max_timestamp {
                    ..0 => segment.created_ms,
                    timestamp => timestamp,
                },
            });
        Self { id, segments: segments.collect(), state, policy, now_ms }
    }

    /// Extends the policy's total retention to what every replica and most clocks agree on. `time` and
    /// `size` are the limits that it comes from.
    pub(super) fn agree_on_retention(&mut self, expiry: &Expiry, (time, size): (Limit, Limit)) {
        let id = self.id;
        let agreed = |limit, own: Option<u64>| {
            let value = expiry.of_replicas(limit, id, i64::try_from(own?).ok()?);
            u64::try_from(value).ok().filter(|_| value < FOREVER)
        };
        let ahead_ms = u64::try_from(self.now_ms.saturating_sub(expiry.now_ms())).unwrap_or(0);

        let policy = &mut self.policy;
        policy.retention_ms =
            agreed(time, policy.retention_ms).map(|ms| ms.saturating_add(ahead_ms));
        policy.retention_bytes = agreed(size, policy.retention_bytes);
    }

    /// Calls `decide` with a tiering planner, which chooses what to upload or delete from this
    /// replica's log and the partition's current remote segments.
    pub(super) fn plan<T>(
        &self,
        metadata: &RemoteMetadata,
        decide: impl FnOnce(&Planner<'_>) -> T,
    ) -> Result<T, MetadataLoading> {
        let state = &self.state;
        let replica = Replica {
            log_start: state.log_start,
            local_start: state.local_start,
            last_stable: state.last_stable,
            lineage: Lineage { epochs: &state.epochs, log_end: state.log_end },
            segments: &self.segments,
        };
        let (policy, now_ms) = (self.policy, self.now_ms);
        metadata.with_index(self.id, |remote| decide(&Planner { replica, remote, policy, now_ms }))
    }
}

/// A topic's effective configuration in `image`.
pub(crate) fn topic_config(
    node_context: &NodeContext,
    image: &ClusterImage,
    topic: &TopicName,
) -> TopicConfig {
    let node = node_context.config();
    match image.config(&ConfigResource::topic(topic.as_str())) {
        Some(overrides) => TopicConfig::resolve(&node, overrides),
        None => node.topic_defaults.clone(),
    }
}

/// Whether `topic` has tiering off, and allows the deletion of its remote segments.
pub(super) fn has_turned_tiering_off(
    node_context: &NodeContext,
    image: &ClusterImage,
    topic: &TopicName,
) -> bool {
    // Most topics lack the option, and need not be resolved.
    let options = image.config(&ConfigResource::topic(topic.as_str()));
    options.is_some_and(|options| options.contains_key("remote.log.delete.on.disable")) && {
        let tiering = topic_config(node_context, image, topic).tiering;
        !tiering.enabled && tiering.delete_on_disable
    }
}

pub(super) fn policy_of(config: &TopicConfig) -> Policy {
    let limit = |value: i64| u64::try_from(value).ok();
    // An empty `cleanup.policy` keeps everything, but still trims the local tier.
    let total = |value| limit(value).filter(|_| config.cleanup_policy.delete);
    let tiering = &config.tiering;
    Policy {
        retention_ms: total(config.retention_ms),
        retention_bytes: total(config.retention_bytes),
        local_retention_ms: limit(tiering.local_retention_ms),
        local_retention_bytes: limit(tiering.local_retention_bytes),
        copy_lag_ms: limit(tiering.copy_lag_ms),
        copy_lag_bytes: limit(tiering.copy_lag_bytes),
        copy_disabled: tiering.copy_disabled,
        roll_ms: limit(tiering.roll_ms),
    }
}
