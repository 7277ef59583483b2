//! Selects the mirror topics on which an offset sync may write group offsets, and infers from their
//! leader epochs how they became mirrors.

use crate::controller_client::OFFSETS_TOPIC;
use crate::links::broker_handles::{Shared, marks_of};
use crate::links::link::Link;
use crate::links::recorded_losses;
use crate::links::source_cluster_requests::Source;
use keld_client::{ClusterMetadata, TopicMetadata};
use keld_links::{MirrorLoss, MirrorOptions, epoch_above, has_epochs_of_mirrors};
use keld_types::{
    ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of leader epochs in one block. A mirror topic uses leader epochs from a higher block
/// than its source topic, so a batch's epoch shows in which cluster it was written.
const EPOCH_BLOCK: i32 = 1_000_000;

/// How a topic became a mirror topic, which determines whether clients could have written to it
/// before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum MirrorOrigin {
    /// The cluster link created the topic as a mirror, so clients have never written to it.
    AlwaysMirror,
    /// The source topic is itself a former mirror, as after a failback to the former primary
    /// cluster. `takeover` is the first leader epoch in which clients wrote directly to the source
    /// topic.
    Reversed { takeover: LeaderEpoch },
    /// The mirror topic was failed over, which made it writable, and was later made a mirror of its
    /// old source topic again.
    Resumed,
    /// A failback has marked the topic as a mirror, but the cluster link has not yet matched it
    /// with its source topic.
    Pending,
}

/// One mirror topic, as seen by a run of a cluster link's group offset sync.
#[derive(Clone, Debug)]
pub(super) struct Mirror {
    pub(super) id: TopicId,
    pub(super) marks: MirrorOptions,
    pub(super) history: MirrorOrigin,
    /// The source cluster's metadata for the topic at the start of this offset sync.
    pub(super) source: TopicMetadata,
    losses: Vec<MirrorLoss>,
}

impl Mirror {
    /// The lowest offset at which the leader of a partition has recorded a truncation.
    pub(super) fn truncated_at(&self, index: PartitionIndex) -> Option<Offset> {
        let offsets = self.losses.iter().filter_map(|loss| match *loss {
            MirrorLoss::Truncated { partition, from } if partition == index.get() => Some(from),
            _ => None,
        });
        offsets.min().map(Offset::new)
    }
}

/// The mirror topics of a cluster link, by their names in this cluster.
#[derive(Debug)]
pub(super) struct Mirrors {
    prefix: String,
    pub(super) topics: BTreeMap<TopicName, Mirror>,
}

impl Mirrors {
    /// Loads the source cluster's metadata and the cluster link's mirror topics. Skips a mirror
    /// whose source topic was recreated, because that topic's offsets refer to other records. Fails
    /// if another cluster answers at the source's address.
    pub(super) async fn load(
        shared: &Shared,
        link: &Link,
        source: &Source,
    ) -> Result<(Self, Arc<ClusterMetadata>), String> {
        let prefix = link.config.prefix.as_str();
        let at_source = |name: &TopicName| name.as_str().strip_prefix(prefix).map(TopicName::new);
        let marked = shared.mirrors(&link.name);
        let names = marked.keys().filter_map(at_source).chain([TopicName::new(OFFSETS_TOPIC)]);
        let names: Vec<_> = names.collect();
        let metadata = source.client().refresh_topics(names, false).await;
        let metadata = metadata.map_err(|error| error.to_string())?;
        let cluster = shared.node_context.cluster_id.to_string();
        let found = metadata.cluster_id.as_deref().unwrap_or_default();
        if found == cluster || link.config.cluster_id.as_ref().is_some_and(|id| id != found) {
            return Err(format!("the source's address now belongs to cluster {found}"));
        }
        let image = shared.node_context.image();
        let mut topics = BTreeMap::new();
        for (name, marks) in marked {
            let (Some(here), Some(there)) = (image.topic(&name), at_source(&name)) else {
                continue;
            };
            let Some(source) = metadata.topics.get(&there) else {
                // The link reports a deleted or forbidden topic itself.
                let code = metadata.refused.get(&there).map(|error| error.code);
                let is_final = |code: ErrorCode| {
                    code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION || !code.is_retriable()
                };
                if !code.is_some_and(is_final) {
                    return Err(format!("the source has no metadata for topic {there}"));
                }
                continue;
            };
            let is_other =
                |id| id != source.id && id != TopicId::ZERO && source.id != TopicId::ZERO;
            if !marks.source_id.is_some_and(is_other) {
                let epochs = source.partitions.iter().map(|partition| partition.leader_epoch);
                let source_epoch = epochs.max().unwrap_or(LeaderEpoch::NONE);
                let history = history(marks.epoch_min, source_epoch, &cluster);
                let (source, losses) = (source.clone(), recorded_losses::of_topic(&image, &name));
                topics.insert(name, Mirror { id: here.id, marks, history, source, losses });
            }
        }
        Ok((Self { prefix: prefix.to_owned(), topics }, metadata))
    }

    pub(super) fn has(&self, topic: &TopicName) -> bool {
        self.topics.contains_key(topic)
    }

    /// Maps a partition of the source cluster to its mirror partition in this cluster.
    pub(super) fn of_source(&self, at: &TopicPartition) -> Option<TopicPartition> {
        let name = TopicName::new(format!("{}{}", self.prefix, at.topic));
        self.has(&name).then(|| TopicPartition::new(name, at.partition))
    }

    /// Returns the mirror topic `name`, unless it was failed over, failed back or recreated since
    /// this offset sync began.
    pub(super) fn unchanged(&self, shared: &Shared, name: &TopicName) -> Option<&Mirror> {
        let image = shared.node_context.image();
        self.topics.get(name).filter(|mirror| {
            image.topic(name).is_some_and(|topic| topic.id == mirror.id)
                && marks_of(&image, name) == mirror.marks
        })
    }
}

/// Infers from leader epochs how a topic became a mirror. `mirror_epoch` is the topic's
/// `keld.mirror.epoch`, and `source_epoch` is the source topic's leader epoch.
///
/// For a topic created as a mirror, `mirror_epoch` is the first epoch above `source_epoch` that is
/// reserved for this `cluster`. For a topic that was failed over and then made a mirror of its old
/// source again, it is above the topic's own last epoch instead.
fn history(mirror_epoch: LeaderEpoch, source_epoch: LeaderEpoch, cluster: &str) -> MirrorOrigin {
    if mirror_epoch <= source_epoch || mirror_epoch.get() <= 0 {
        MirrorOrigin::Pending
    } else if mirror_epoch != epoch_above(source_epoch, cluster) {
        MirrorOrigin::Resumed
    } else if has_epochs_of_mirrors(source_epoch) {
        let takeover = LeaderEpoch::new(source_epoch.get() / EPOCH_BLOCK * EPOCH_BLOCK);
        MirrorOrigin::Reversed { takeover }
    } else {
        MirrorOrigin::AlwaysMirror
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_epochs_distinguish_a_new_mirror_from_a_failback() {
        let epoch = LeaderEpoch::new;
        let west = epoch_above(epoch(7), "west");
        assert_eq!(history(west, epoch(9), "west"), MirrorOrigin::AlwaysMirror);
        assert_eq!(history(epoch(west.get() + 1), epoch(9), "west"), MirrorOrigin::Resumed);
        assert_eq!(history(epoch(0), west, "home"), MirrorOrigin::Pending);
        let reversed = MirrorOrigin::Reversed { takeover: epoch(EPOCH_BLOCK) };
        assert_eq!(history(epoch_above(west, "home"), west, "home"), reversed);
    }
}
