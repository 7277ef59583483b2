//! Moves the replicas of renamed topics to their new names (`docs/design/rename.md`).
//!
//! A running broker closes them and then treats them like directories that it found at startup. So
//! one path serves it, a broker that was down, and one that crashed midway.

use super::LogDirectories;
use keld_log::{PartitionLog, RenamedLog};
use keld_types::{PartitionIndex, TopicId, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

impl LogDirectories {
    /// Syncs and closes the logs of renamed topics, for [`Self::adopt_renamed`]. Blocks.
    pub(crate) fn close_renamed(&self, logs: Vec<PartitionLog>) {
        for (index, directory, mut logs) in self.by_directory(logs) {
            if let Err(error) = directory.sync_for_undelete(&mut logs, self.env.clock.wall_ms()) {
                let dir = directory.path().display();
                tracing::error!(%dir, %error, "cannot close the replicas of a renamed topic");
                directory.mark_offline();
            }
            for log in logs {
                directory.note_offsets(&log);
                let place = (index, log.topic_id());
                self.state().found.entry(log.partition().clone()).or_default().push(place);
            }
        }
    }

    /// Renames the unopened directories whose topic has another name now. `current` returns the
    /// name and ID under which this broker has yet to open a replica. Blocks.
    pub(crate) fn adopt_renamed(
        &self,
        current: impl Fn(TopicId, PartitionIndex) -> Option<(TopicName, TopicId)>,
    ) {
        loop {
            let mut moves = self.pending_renames(&current);
            // A topic can have taken the former name of another one, which must move first.
            let occupied: BTreeSet<_> = moves.iter().map(|(_, log)| log.from.clone()).collect();
            moves.retain(|(_, log)| log.to == log.from || !occupied.contains(&log.to));
            if moves.is_empty() {
                return;
            }
            self.rename_found(moves);
        }
    }

    /// The directories to rename, each with the index of its log directory.
    fn pending_renames(
        &self,
        current: &impl Fn(TopicId, PartitionIndex) -> Option<(TopicName, TopicId)>,
    ) -> Vec<(usize, RenamedLog)> {
        let state = self.state();
        let mut moves: Vec<(usize, RenamedLog)> = Vec::new();
        let mut targets = BTreeSet::new();
        for (from, places) in &state.found {
            for (index, id) in places {
                let Some((name, topic_id)) = id.and_then(|id| current(id, from.partition)) else {
                    continue;
                };
                let to = TopicPartition::new(name, from.partition);
                let place = (*index, Some(topic_id));
                let is_there = state.found.get(&to).is_some_and(|places| places.contains(&place));
                if !is_there && targets.insert((*index, to.clone())) {
                    moves.push((*index, RenamedLog { from: from.clone(), to, topic_id }));
                }
            }
        }
        moves
    }

    fn rename_found(&self, moves: Vec<(usize, RenamedLog)>) {
        let mut by_directory: BTreeMap<usize, Vec<RenamedLog>> = BTreeMap::new();
        for (index, log) in moves {
            self.take_found(&log.from, index);
            if let Some((_, topic_id)) = self.take_found(&log.to, index) {
                self.set_stray(index, &log.to, topic_id);
            }
            let place = (index, Some(log.topic_id));
            self.state().found.entry(log.to.clone()).or_default().push(place);
            by_directory.entry(index).or_default().push(log);
        }

        for (index, logs) in by_directory {
            let Ok(directory) = self.directory_at(index) else { continue };
            if let Err(error) = directory.rename_logs(&logs) {
                let dir = directory.path().display();
                tracing::error!(%dir, %error, "cannot move the replicas of a renamed topic");
                // Opening the partitions must now fail. Empty logs would replace the records.
                directory.mark_offline();
            }
        }
    }

    /// Removes the entry of `partition` in the log directory `index` from the unopened ones.
    fn take_found(
        &self,
        partition: &TopicPartition,
        index: usize,
    ) -> Option<(usize, Option<TopicId>)> {
        let mut state = self.state();
        let places = state.found.get_mut(partition)?;
        let position = places.iter().position(|(at, _)| *at == index)?;
        let place = places.remove(position);
        if places.is_empty() {
            state.found.remove(partition);
        }
        Some(place)
    }
}
