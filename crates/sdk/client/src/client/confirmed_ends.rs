//! Remembers which partition leaders have caught up since their election.
//!
//! A new leader answers a Fetch with a lagging high watermark and no error. It refuses ListOffsets
//! until it has caught up (KIP-207), and does not lag again in that leader epoch.

use super::Client;
use keld_types::{LeaderEpoch, Offset, TopicId, TopicPartition};

/// A high watermark that a leader has returned in a ListOffsets response.
#[derive(Debug)]
pub(super) struct ConfirmedEnd {
    /// A recreated topic repeats the leader epochs of the old one.
    topic_id: TopicId,
    epoch: LeaderEpoch,
    offset: Offset,
}

impl Client {
    /// Whether `high_watermark`, from a Fetch response in `epoch`, is known not to lag.
    pub(crate) fn is_confirmed_end(
        &self,
        partition: &TopicPartition,
        epoch: LeaderEpoch,
        high_watermark: Offset,
    ) -> bool {
        let state = self.state();
        let topic_id = state.metadata.topics.get(&partition.topic).map(|topic| topic.id);
        // The offset matters because the response may be older than another reader's confirmation.
        state.confirmed_ends.get(partition).is_some_and(|end| {
            Some(end.topic_id) == topic_id && end.epoch == epoch && end.offset <= high_watermark
        })
    }

    /// Does nothing if `epoch` is unknown, because the next election would go unnoticed.
    pub(crate) fn note_confirmed_end(
        &self,
        partition: &TopicPartition,
        epoch: LeaderEpoch,
        offset: Offset,
    ) {
        let mut state = self.state();
        let topic_id = state.metadata.topics.get(&partition.topic).map(|topic| topic.id);
        if let Some(topic_id) = topic_id
            && epoch != LeaderEpoch::NONE
        {
            let end = ConfirmedEnd { topic_id, epoch, offset };
            state.confirmed_ends.insert(partition.clone(), end);
        }
    }
}
