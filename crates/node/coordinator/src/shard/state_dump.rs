//! Formats the group coordinator's persisted state as text. Tests check that the text is the same
//! for the running coordinator, after a replay of the log, and after a replay of the compacted log.

use crate::GroupShard;
use crate::classic::State;
use crate::consumer::ConsumerGroup;
use crate::streams::StreamsGroup;
use keld_types::{PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::fmt::Write as _;

impl GroupShard {
    /// Formats all groups and then their offsets as text, so that tests can compare them with a
    /// replay of the log. For the groups named in `unsettled`, only the offsets are included,
    /// because their in-memory state no longer matches their last record.
    ///
    /// A group that never had members and has no offsets is omitted. As in Kafka, it stays in
    /// memory only until the next expiry check.
    pub(crate) fn digest(&self, unsettled: &[String]) -> String {
        let mut groups = BTreeMap::new();
        for (id, group) in &self.classic {
            let text = match group.state() {
                State::Empty if !group.is_persisted && !self.offsets.knows(id.as_str()) => continue,
                State::Empty | State::Stable => group.digest(),
                State::PreparingRebalance | State::CompletingRebalance | State::Dead => continue,
            };
            groups.insert(id.to_string(), text);
        }
        for (id, group) in &self.consumer {
            groups.insert(id.to_string(), group.digest());
        }
        for (id, group) in &self.share {
            groups.insert(id.to_string(), group.digest());
        }
        for (id, group) in &self.streams {
            groups.insert(id.to_string(), group.digest());
        }
        let mut out = String::new();
        for (id, text) in groups {
            if !unsettled.contains(&id) {
                writeln!(out, "{id}: {text}").expect("a string grows");
            }
        }
        write!(out, "{:?}", self.offsets).expect("a string grows");
        out
    }

    /// Partitions that several members of a consumer group own at once.
    pub(crate) fn shared_partitions(&self) -> Vec<(TopicId, PartitionIndex)> {
        self.consumer.values().flat_map(ConsumerGroup::shared_partitions).collect()
    }

    /// Tasks that several members of a streams group run at once.
    pub(crate) fn shared_tasks(&self) -> Vec<String> {
        self.streams.values().flat_map(StreamsGroup::shared_tasks).collect()
    }

    /// The names of the classic groups whose in-memory state differs from the log. These groups are
    /// rebalancing, or became empty but could not yet append the record that says so.
    pub(crate) fn unsettled(&self) -> Vec<String> {
        let in_rebalance =
            |state| matches!(state, State::PreparingRebalance | State::CompletingRebalance);
        self.classic
            .iter()
            .filter(|(_, group)| in_rebalance(group.state()) || group.is_unwritten)
            .map(|(id, _)| id.to_string())
            .collect()
    }
}
