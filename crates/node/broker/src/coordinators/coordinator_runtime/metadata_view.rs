//! The group coordinator's view of the cluster metadata.

use crate::common::node_context::NodeContext;
use keld_config::{GroupConfig, NodeConfig};
use keld_coordinator::{Cluster, GroupSettings, StreamsSettings, Topic, topic_hash};
use keld_links::MirrorOptions;
use keld_metadata::{ClusterImage, ConfigResource, LoadedDelta, TopicImage};
use keld_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicId, TopicName};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// The metadata log offset of the last change that can affect group assignments. Such a change
/// creates, deletes or expands a topic, or moves it to other racks. ACL changes count too, because
/// ACLs decide which topics a regex subscription may match.
#[derive(Debug)]
pub(super) struct TopicsVersion(AtomicI64);

impl TopicsVersion {
    pub(super) fn new() -> Self {
        Self(AtomicI64::new(-1))
    }

    /// Stores the offset of a metadata update if the update can affect group assignments. Must be
    /// called after the new metadata image is visible to requests.
    pub(super) fn follow(&self, loaded: &LoadedDelta) {
        if have_topics_changed(loaded) {
            self.0.store(loaded.after.provenance.offset.get(), Ordering::Release);
        }
    }
}

fn have_topics_changed(loaded: &LoadedDelta) -> bool {
    let LoadedDelta { before, after, delta } = loaded;
    let rack = |image: &ClusterImage, id: BrokerId| image.broker(id).and_then(|it| it.rack.clone());
    !delta.created_topics.is_empty()
        || !delta.deleted_topics.is_empty()
        || !Arc::ptr_eq(&before.acls, &after.acls)
        || delta.changed_brokers.iter().any(|id| rack(before, *id) != rack(after, *id))
        || delta.changed_partitions.iter().any(|id| {
            let known = before.partition(*id).map(|it| &it.replicas);
            known != after.partition(*id).map(|it| &it.replicas)
        })
}

/// A snapshot of the cluster metadata and the node's configuration, as the group coordinator reads
/// them.
#[derive(Debug)]
pub(super) struct Metadata {
    topics_version: i64,
    pub(super) image: Arc<ClusterImage>,
    pub(super) config: Arc<NodeConfig>,
    node_context: Arc<NodeContext>,
}

impl Metadata {
    pub(super) fn new(node_context: &Arc<NodeContext>, version: &TopicsVersion) -> Arc<Self> {
        // Load the version before the image. A stale version only makes groups check once more.
        let topics_version = version.0.load(Ordering::Acquire);
        Arc::new(Self {
            topics_version,
            image: node_context.image(),
            config: node_context.config(),
            node_context: Arc::clone(node_context),
        })
    }

    fn group_config(&self, group: &str) -> GroupConfig {
        let overrides = self.image.config(&ConfigResource::group(group));
        GroupConfig::new(overrides.map(|it| (**it).clone()).unwrap_or_default())
    }

    fn racks(&self, topic: &TopicImage, index: PartitionIndex) -> Vec<&str> {
        let replicas = topic.partition(index).into_iter().flat_map(|partition| &partition.replicas);
        replicas.filter_map(|id| self.image.broker(*id)?.rack.as_deref()).collect()
    }

    /// A group's session timeout and intervals. `of` is the prefix of their config keys: `consumer`
    /// or `share`.
    fn group_settings(&self, group: &str, of: &str) -> GroupSettings {
        let group = self.group_config(group);
        let defaults = GroupSettings::default();
        let number = |option: &str, default| {
            group.number(&self.config, &format!("{of}.{option}")).unwrap_or(default)
        };
        GroupSettings {
            session_timeout_ms: number("session.timeout.ms", defaults.session_timeout_ms),
            heartbeat_interval_ms: number("heartbeat.interval.ms", defaults.heartbeat_interval_ms),
            assignment_interval_ms: number(
                "assignment.interval.ms",
                defaults.assignment_interval_ms,
            ),
        }
    }
}

impl Cluster for Metadata {
    fn topics_version(&self) -> i64 {
        self.topics_version
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        self.image.topic(&TopicName::new(name)).map(|topic| summary(topic))
    }

    fn topic_by_id(&self, id: TopicId) -> Option<Topic> {
        self.image.topic_by_id(id).map(|topic| summary(topic))
    }

    fn renamed_topic(&self, id: TopicId) -> Option<(TopicName, TopicId)> {
        let image = self.node_context.image_now();
        image.renamed_topic(id).map(|topic| (topic.name.clone(), topic.id))
    }

    fn mirror_epoch(&self, topic: &str) -> Option<LeaderEpoch> {
        let marks = MirrorOptions::of(Some(self.image.config(&ConfigResource::topic(topic))?));
        marks.link.map(|_| marks.epoch_min)
    }

    fn topic_hash(&self, name: &str) -> Option<i64> {
        let topic = self.image.topic(&TopicName::new(name))?;
        Some(topic_hash(&summary(topic), |index| self.racks(topic, index)))
    }

    fn see_topics(&self, see: &mut dyn FnMut(&TopicName)) {
        self.image.topic_ids.keys().for_each(see);
    }

    fn keeps_offsets(&self, group: &str) -> bool {
        // By name, because the cluster does not store the pipe of a `keld pipe run`.
        group.starts_with(keld_definitions::PIPE_ID_PREFIX)
            || group.starts_with(keld_definitions::sql::APPLICATION_PREFIX)
    }

    fn settings(&self, group: &str) -> GroupSettings {
        self.group_settings(group, "consumer")
    }

    fn share_settings(&self, group: &str) -> GroupSettings {
        self.group_settings(group, "share")
    }

    fn streams_settings(&self, group: &str) -> StreamsSettings {
        let group = self.group_config(group);
        let defaults = StreamsSettings::default();
        let task_offsets_ms = defaults.task_offset_interval_ms;
        let number = |option: &str, default: i32| {
            let option = format!("streams.{option}");
            group.number(&self.config, &option).unwrap_or(default)
        };
        let standbys = usize::try_from(number("num.standby.replicas", 0));
        let size_max = usize::try_from(self.config.groups.streams.max_size);
        StreamsSettings {
            session_timeout_ms: number("session.timeout.ms", defaults.session_timeout_ms),
            heartbeat_interval_ms: number("heartbeat.interval.ms", defaults.heartbeat_interval_ms),
            assignment_interval_ms: number(
                "assignment.interval.ms",
                defaults.assignment_interval_ms,
            ),
            initial_delay_ms: number("initial.rebalance.delay.ms", defaults.initial_delay_ms),
            standby_replicas: standbys.unwrap_or(0),
            task_offset_interval_ms: number("task.offset.interval.ms", task_offsets_ms),
            acceptable_recovery_lag: group.streams_recovery_lag(&self.config),
            size_max: size_max.unwrap_or(0),
            tags: group.streams_tags(&self.config),
        }
    }
}

fn summary(topic: &TopicImage) -> Topic {
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    Topic { id: topic.id, name: topic.name.clone(), partitions }
}
