//! The conditions under which tiering work is suspended while a restored or undeleted topic takes
//! over the remote segments of the original topic.

use keld_links::{MIRROR_LINK, Origins, REMOTE_ORIGIN, RESTORE_LINK};
use keld_metadata::{ClusterImage, ConfigResource};
use keld_tiering::{MetadataState, Planner, RemoteSegment};
use keld_types::{Offset, TopicIdPartition, TopicName};
use std::ops::Range;

/// Whether a replica must not upload segments or delete local or remote ones. That is the case
/// while its topic is being restored, or was undeleted and does not yet have the remote segments
/// below its local log.
pub(super) fn is_adopting(image: &ClusterImage, topic: &TopicName, planner: &Planner<'_>) -> bool {
    let Some(options) = image.config(&ConfigResource::topic(topic.as_str())) else { return false };
    if options.get(MIRROR_LINK).is_some_and(|link| link == RESTORE_LINK) {
        return true;
    }
    let replica = planner.replica;
    let last_remote = Offset::new(replica.local_start.get() - 1);
    options.contains_key(REMOTE_ORIGIN)
        && replica.log_start < replica.local_start
        && planner.remote.find(last_remote, replica.lineage).is_none()
}

/// The partitions that were restored or undeleted from one deleted partition, each with the offset
/// range that it takes over.
#[derive(Debug)]
pub(super) struct Heirs(Vec<(TopicIdPartition, Range<Offset>)>);

impl Heirs {
    pub(super) fn of(image: &ClusterImage, deleted: TopicIdPartition) -> Self {
        let mut heirs = Vec::new();
        for (resource, options) in image.configs.iter() {
            let origins = Origins::of(Some(options)).0.into_iter();
            for origin in origins.filter(|origin| origin.id == deleted.topic_id) {
                let topic = image.topic(&TopicName::new(resource.name.as_str()));
                let id = topic.map(|topic| TopicIdPartition { topic_id: topic.id, ..deleted });
                heirs.extend(id.zip(origin.range(deleted.partition)));
            }
        }
        Self(heirs)
    }

    /// Whether a partition that was restored or undeleted from this deleted partition may still
    /// take over the remote `segment`. Such a partition takes over segments in offset order, and
    /// uploads its own only afterwards. So it no longer needs `segment` once it has that segment, its
    /// replacement or a later one.
    pub(super) fn may_adopt(&self, state: &MetadataState, segment: &RemoteSegment) -> bool {
        self.0.iter().any(|(heir, range)| {
            let is_past = state.get(*heir).is_some_and(|entry| {
                entry.segments.get_same(segment).is_some()
                    || entry.segments.highest_start_or_deletion() > Some(segment.end_offset)
                    || entry.segments.finished().any(|it| it.end_offset >= segment.end_offset)
            });
            segment.start_offset < range.end && segment.end_offset >= range.start && !is_past
        })
    }
}
