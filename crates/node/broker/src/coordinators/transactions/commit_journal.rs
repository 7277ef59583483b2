//! Records where the markers of committed transactions were written, so that a restore can keep
//! transactions whole (`docs/design/restore.md`).
//!
//! The journal is in memory. It counts every commit, including one that it could not record or had to
//! drop, so a reader notices what it has missed.

use super::marker_report::MarkerReport;
use crate::controller_client::OFFSETS_TOPIC;
use keld_catalog::{Commit, Id};
use keld_env::Monotonic;
use keld_metadata::ClusterImage;
use keld_types::{ProducerId, TopicPartition};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;
use std::time::Duration;

/// The maximum weight of the commits that the journal holds until they are read, in markers. They
/// take about 20 MB.
const MARKERS_MAX: usize = 500_000;

/// The name under which the catalog's writer reads the journal. A link's name is never empty.
pub(crate) const CATALOG_READER: &str = "";

/// How long the journal keeps commits for a link that has stopped reading.
const READER_TIMEOUT: Duration = Duration::from_secs(60);

/// An in-memory journal of the transaction commits that this node has coordinated since it started.
#[derive(Debug, Default)]
pub(crate) struct CommitJournal(OnceLock<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    /// The number of transaction commits since the node started, including those that are not in
    /// the journal.
    count: u64,
    /// The recorded transaction commits, each with its sequence number, counted from 0 since the
    /// node started.
    commits: VecDeque<(u64, Commit)>,
    markers: usize,
    /// The number of commits that each reader has, and the time of its last read.
    readers: BTreeMap<String, (u64, Monotonic)>,
}

impl Entries {
    fn drop_oldest(&mut self) {
        self.markers -= self.commits.pop_front().map_or(0, |(_, commit)| commit.weight());
    }
}

impl CommitJournal {
    /// Starts recording transaction commits in the journal.
    pub(crate) fn enable(&self) {
        self.0.get_or_init(Mutex::default);
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.get().is_some()
    }

    fn entries(&self) -> Option<MutexGuard<'_, Entries>> {
        Some(self.0.get()?.lock())
    }

    /// Records a transaction commit with the offset of its marker in each partition. An offset is
    /// `None` if it is unknown, or if a retry may have written the marker twice.
    pub(super) fn record(
        &self,
        image: &ClusterImage,
        producer_id: ProducerId,
        markers: Vec<(TopicPartition, MarkerReport)>,
    ) {
        // A transaction in one partition cannot be restored in part.
        let Some(mut entries) = self.entries().filter(|_| markers.len() > 1) else { return };
        let number = entries.count;
        entries.count += 1;
        let mut commit = Commit { producer_id: Some(producer_id.get()), ..Commit::default() };
        for (TopicPartition { topic, partition }, mut report) in markers {
            if topic.as_str() == OFFSETS_TOPIC {
                commit.group_shards.push(partition.get());
                commit.groups.append(&mut report.groups);
            } else if let Some(topic) = image.topic(&topic) {
                let Some(offset) = report.offset else { return };
                commit.markers.push((Id::from(topic.id), partition.get(), offset.get()));
                commit.first_offsets.extend(report.first_offset.map(keld_types::Offset::get));
            }
        }
        if commit.first_offsets.len() < commit.markers.len() {
            commit.first_offsets.clear();
        }
        entries.markers += commit.weight();
        entries.commits.push_back((number, commit));
        while entries.markers.max(entries.commits.len()) > MARKERS_MAX {
            entries.drop_oldest();
        }
    }

    /// Returns the commits after the first `skipped`, counted since the node started, and the total
    /// number. Drops those that all readers have skipped.
    pub(crate) fn read(&self, reader: &str, skipped: u64, now: Monotonic) -> (Vec<Commit>, u64) {
        let Some(mut entries) = self.entries() else { return (Vec::new(), 0) };
        entries.readers.insert(reader.to_owned(), (skipped, now));
        entries
            .readers
            .retain(|name, (_, at)| name == CATALOG_READER || now < *at + READER_TIMEOUT);

        let needed = entries.readers.values().map(|(count, _)| *count).min().unwrap_or(skipped);
        while entries.commits.front().is_some_and(|(number, _)| *number < needed) {
            entries.drop_oldest();
        }
        let unread = entries.commits.iter().filter(|(number, _)| *number >= skipped);
        (unread.map(|(_, commit)| commit.clone()).collect(), entries.count)
    }
}
