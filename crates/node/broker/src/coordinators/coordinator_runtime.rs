//! The group coordinator of this node and the runtime shared by all coordinators.
//!
//! The runtime drives any [`CoordinatorMachine`](keld_coordinator::Machine), with one shard per locally led
//! partition of the coordinator's topic. A request runs on the calling thread under the shard's
//! mutex, including the append of its records. Replies are released once those records are
//! committed. One timer task serves all shards.
//!
//! Lock order: shard, then partition. The append is the only I/O under a shard's mutex.

mod append;
mod common;
mod load;
mod metadata_view;
mod shard;
mod shards;
mod timer;
mod transactional_offsets;

pub(crate) use append::compression_of;
pub(crate) use common::DriverOptions;
pub(crate) use shard::{Shard, ShardReply};
pub(crate) use shards::Shards;
pub(crate) use timer::run as run_timer;

use crate::common::expiry::Limit;
use crate::common::node_context::NodeContext;
use crate::controller_client::OFFSETS_TOPIC;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::security::authorizer::Access;
use keld_config::NodeConfig;
use keld_coordinator::{
    Assignor, CoordinatorConfig, GroupShard, Now, ReplyToken, RequestContext as CoordinatorContext,
    Step, TopicAccess,
};
use keld_metadata::{Feature, LoadedDelta};
use keld_security::acl::{AclOperation, Action, ResourceType};
use keld_types::{ErrorCode, PartitionIndex, TopicName};
use keld_wire::messages::OffsetCommitRequest;
use metadata_view::{Metadata, TopicsVersion};
use shard::CommitWatch;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The group coordinator of this node.
#[derive(Debug)]
pub(crate) struct Groups {
    node_context: Arc<NodeContext>,
    partitions: Arc<PartitionTable>,
    shards: Arc<Shards<GroupShard>>,
    topics_version: Arc<TopicsVersion>,
}

impl Groups {
    pub(crate) fn new(node_context: Arc<NodeContext>, partitions: Arc<PartitionTable>) -> Self {
        let config = node_context.config();
        let (coordinator, offsets) = (coordinator_config(&config), &config.offsets);
        let topics_version = Arc::new(TopicsVersion::new());
        let known = (Arc::clone(&node_context), Arc::clone(&topics_version));
        let options = DriverOptions {
            topic: TopicName::new(OFFSETS_TOPIC),
            local: config.node_id,
            compression: compression_of(offsets.topic_compression_codec),
            load_bytes: usize::try_from(offsets.load_buffer_size).unwrap_or(1).max(1),
            retention: Some((Limit::GroupOffsetsMs, coordinator.offsets_retention_ms)),
            make: Box::new(move || {
                let mut shard = GroupShard::new(coordinator.clone());
                shard.know(Metadata::new(&known.0, &known.1));
                shard
            }),
        };
        let shards = Shards::new(Arc::clone(&node_context), options);
        Self { node_context, partitions, shards, topics_version }
    }

    /// The snapshot of the cluster metadata that the group coordinator would use for its next
    /// request.
    #[cfg(test)]
    pub(crate) fn cluster(&self) -> Arc<dyn keld_coordinator::Cluster> {
        Metadata::new(&self.node_context, &self.topics_version)
    }

    /// Applies leadership changes and topic deletions from a metadata update.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        self.topics_version.follow(loaded);
        self.shards.follow(loaded, &self.partitions);
    }

    /// Runs the group timers until the node stops, then fails all waiting requests.
    pub(crate) async fn run_timer(self: Arc<Self>) {
        timer::run(Arc::clone(&self.shards), self.node_context.stop_token()).await;
    }

    /// The partition of `__consumer_offsets` that stores a group.
    pub(crate) fn partition_of(&self, group: &str) -> PartitionIndex {
        let configured_partitions = self.node_context.config().offsets.topic.num_partitions;
        self.shards.partition_of(group, &self.node_context.image(), configured_partitions)
    }

    /// Runs `request` on the coordinator shard (one partition of `__consumer_offsets`) that owns
    /// `group`.
    pub(crate) fn ask(
        &self,
        group: &str,
        request: impl FnOnce(&mut GroupShard, ReplyToken, Now) -> Step,
    ) -> ShardReply {
        self.ask_shard(self.partition_of(group), request)
    }

    /// Runs `request` on the coordinator shard for partition `index` of `__consumer_offsets`.
    pub(crate) fn ask_shard(
        &self,
        index: PartitionIndex,
        request: impl FnOnce(&mut GroupShard, ReplyToken, Now) -> Step,
    ) -> ShardReply {
        let metadata = Metadata::new(&self.node_context, &self.topics_version);
        self.shards.ask(index, |shard, token, now| {
            shard.know(metadata);
            request(shard, token, now)
        })
    }

    /// Handles an OffsetCommit request whose partitions are known to exist. Await the reply with
    /// [`ShardReply::reply_watching`].
    pub(crate) fn commit_offsets(
        &self,
        request: &OffsetCommitRequest,
        api_version: i16,
    ) -> (ShardReply, Option<CommitWatch<GroupShard>>) {
        let metadata = Metadata::new(&self.node_context, &self.topics_version);
        let partitions = metadata.config.offsets.topic.num_partitions;
        let index = self.shards.partition_of(&request.group_id, &metadata.image, partitions);
        let Some(shard) = self.shards.get(index) else {
            return (ShardReply::refused(ErrorCode::NOT_COORDINATOR), None);
        };

        shard.ask_watching(&self.shards.common, |machine, token, now| {
            machine.know(metadata);
            machine.commit_offsets(request, api_version, token, now)
        })
    }

    /// Whether the consumer group protocol (KIP-848) is enabled in the cluster and on this broker.
    pub(crate) fn serve_consumer_groups(&self) -> bool {
        self.node_context.image_now().features.level(Feature::GROUP_VERSION) >= 1
            && self.node_context.config().groups.consumer.is_offered
    }

    /// Whether share groups are enabled in the cluster.
    pub(crate) fn serve_share_groups(&self) -> bool {
        self.node_context.image_now().features.level(Feature::SHARE_VERSION) >= 1
    }

    /// Whether streams groups are enabled in the cluster and on this broker.
    pub(crate) fn serve_streams_groups(&self) -> bool {
        self.node_context.image_now().features.level(Feature::STREAMS_VERSION) >= 1
            && self.node_context.config().groups.streams.is_offered
    }

    /// Handles a Heartbeat request of the classic group protocol. It only extends the member's
    /// session deadline, so it never waits.
    pub(crate) fn heartbeat(
        &self,
        group: &str,
        beat: impl FnOnce(&mut GroupShard, Now) -> ErrorCode,
    ) -> ErrorCode {
        let Some(shard) = self.shards.get(self.partition_of(group)) else {
            return ErrorCode::NOT_COORDINATOR;
        };
        match shard.touch(&self.shards.common, beat) {
            // Members must not lose their membership because the group is still loading.
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => ErrorCode::NONE,
            Ok(code) | Err(code) => code,
        }
    }

    /// Calls `look` with read-only access to the coordinator shard that owns `group`.
    pub(crate) fn read_shard<T>(
        &self,
        group: &str,
        look: impl FnOnce(&GroupShard) -> T,
    ) -> Result<T, ErrorCode> {
        self.shards.read_shard(self.partition_of(group), look)
    }

    /// Like [`Self::read_shard`], for a partition of `__consumer_offsets`.
    pub(crate) fn read_shard_at<T>(
        &self,
        index: PartitionIndex,
        look: impl FnOnce(&GroupShard) -> T,
    ) -> Result<T, ErrorCode> {
        self.shards.read_shard(index, look)
    }

    /// Calls `look` on each group coordinator shard of this node. Fails if any shard is still
    /// loading.
    pub(crate) fn read_all_shards<T>(
        &self,
        look: impl FnMut(&GroupShard) -> T,
    ) -> Result<Vec<T>, ErrorCode> {
        self.shards.read_all_shards(look)
    }

    /// Calls `look` on each shard that has finished loading. Returns false if one has not.
    pub(crate) fn read_loaded_shards(&self, look: impl FnMut(&GroupShard)) -> bool {
        self.shards.read_loaded_shards(look)
    }
}

/// Extracts what the group coordinator needs from a request's context: API version, client id,
/// client host and topic permissions.
pub(crate) fn context_of(
    node_context: &NodeContext,
    context: &crate::network::request_context::RequestContext,
) -> CoordinatorContext {
    CoordinatorContext {
        api_version: context.version,
        client_id: context.client_id().into(),
        client_host: context.client_host().into(),
        random: node_context.env.random.bytes16(),
        topic_access: context.access.clone().map(|access| -> Arc<dyn TopicAccess> {
            Arc::new(MemberAccess { access, host: context.host() })
        }),
    }
}

/// Checks which topics the group member that sent a request is authorized to describe.
#[derive(Debug)]
struct MemberAccess {
    access: Access,
    host: IpAddr,
}

impl TopicAccess for MemberAccess {
    fn may_describe(&self, topic: &TopicName) -> bool {
        let (operation, resource_type) = (AclOperation::Describe, ResourceType::Topic);
        self.access.allows(self.host, Action { operation, resource_type, name: topic.as_str() })
    }
}

fn coordinator_config(config: &NodeConfig) -> CoordinatorConfig {
    let groups = &config.groups;
    let milliseconds = |ms: i64| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    let assignors = groups.consumer.assignors.iter();
    CoordinatorConfig {
        session_timeout_min_ms: groups.min_session_timeout_ms,
        session_timeout_max_ms: groups.max_session_timeout_ms,
        initial_rebalance_delay_ms: groups.initial_rebalance_delay_ms,
        group_size_max: usize::try_from(groups.max_size).unwrap_or(0),
        offset_metadata_length_max: usize::try_from(config.offsets.metadata_max_bytes).unwrap_or(0),
        write_timeout: milliseconds(config.offsets.commit_timeout_ms.into()),
        offsets_retention_ms: i64::from(config.offsets.retention_minutes) * 60_000,
        retention_check_interval: milliseconds(config.offsets.retention_check_interval_ms),
        consumer_group_size_max: usize::try_from(groups.consumer.max_size).unwrap_or(0),
        consumer_assignors: assignors.filter_map(|name| Assignor::named(name)).collect(),
        allows_upgrade: groups.consumer.allows_upgrade,
        allows_downgrade: groups.consumer.allows_downgrade,
        pattern_refresh_interval_ms: groups.consumer.regex_refresh_interval_ms.into(),
        share_group_size_max: usize::try_from(config.share.max_group_size).unwrap_or(0),
        share_initialize_retry_ms: config.share.initialize_retry_interval_ms.into(),
    }
}
