//! Replicas whose log did not open because one of its files is inaccessible or invalid. They are
//! opened again in the same log directory once an operator has fixed the file.

use super::LogDirectories;
use super::directory_selection::{OpenRequest, ReplicaHistory};
use keld_log::PartitionLog;
use keld_types::{TopicId, TopicIdPartition, TopicPartition};

impl LogDirectories {
    /// The replicas whose log did not open, including those that were deleted since.
    pub(crate) fn unopened(&self) -> Vec<TopicIdPartition> {
        let state = self.state();
        let keys = state.unopened.keys().copied();
        keys.map(|(topic_id, partition)| TopicIdPartition { topic_id, partition }).collect()
    }

    pub(crate) fn is_unopened(&self, replica: TopicIdPartition) -> bool {
        self.state().unopened.contains_key(&(replica.topic_id, replica.partition))
    }

    /// Tries to open such a log again. Blocks.
    pub(crate) fn reopen(&self, wanted: &OpenRequest) -> Option<PartitionLog> {
        let key = (wanted.topic_id, wanted.partition.partition);
        let index = self.state().unopened.get(&key)?.0;
        // An operator may have moved the directory away for a moment. An empty log must not
        // replace the only complete one.
        let is_needed = wanted.history == ReplicaHistory::Complete;
        if is_needed && !self.has_directory(index, &wanted.partition) {
            return None;
        }

        let opened = self.open_in(index, wanted).inspect_err(|error| {
            tracing::debug!(partition = %wanted.partition, %error, "the log still does not open");
        });
        let log = opened.ok()?;
        self.state().unopened.remove(&key);
        Some(log)
    }

    /// Counts the directories of a topic's unopened replicas, which a deletion leaves. Blocks.
    pub(super) fn unopened_directories(&self, topic_id: TopicId) -> usize {
        let mut unopened = self.state().unopened.clone();
        unopened
            .retain(|(id, _), (index, name)| *id == topic_id && self.has_directory(*index, name));
        unopened.len()
    }

    /// A directory that cannot be examined counts as present.
    fn has_directory(&self, index: usize, partition: &TopicPartition) -> bool {
        let path = self.dirs[index].path.join(partition.to_string());
        !matches!(self.env.disk.stat(&path), Ok(None))
    }
}
