//! Decides the audit events for offset commits of clients that are not members of the group.
//!
//! An offset reset is such a commit, but so is each commit of a consumer that assigns its own
//! partitions, and those would flood the log. After [`EVENTS_MAX`] events for a connection and a
//! group, commits that move no offset back are therefore merged into one event, which has their
//! count and their last offsets. No commit is left out.

use super::event::Sender;
use std::collections::BTreeMap;

/// The commits per connection, group and period that always get an event of their own.
const EVENTS_MAX: usize = 10;

/// The memory at which all connections are forgotten before the period ends.
const BYTES_MAX: usize = 16 << 20;

/// The estimated memory of a map entry, besides its text.
const ENTRY_BYTES: usize = 256;

/// Offsets by their names in an event, such as `offset of orders-0`.
pub(super) type Offsets = BTreeMap<String, i64>;

/// The commits of the current period.
#[derive(Debug, Default)]
pub(super) struct StandaloneCommits {
    /// By connection ID and group.
    committers: BTreeMap<(u64, String), Committer>,
    bytes: usize,
    /// Whether a task is running that ends the period.
    pub(super) has_timer: bool,
}

/// The content of one audit event.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) sender: Sender,
    pub(super) group: String,
    pub(super) offsets: Offsets,
    /// The number of merged commits. It is 0 for a commit with an event of its own.
    pub(super) repeated: u64,
    /// The time of the last commit, in Unix milliseconds.
    pub(super) time_ms: i64,
}

/// The commits of one connection for one group.
#[derive(Debug, Default)]
struct Committer {
    events: usize,
    last_offsets: Offsets,
    /// The commits that have no event yet.
    merged: Option<Commit>,
}

impl StandaloneCommits {
    /// Takes one commit, and returns the events that are due, in order.
    pub(super) fn add(&mut self, mut commit: Commit) -> Vec<Commit> {
        let mut due = if self.bytes >= BYTES_MAX { self.end_period() } else { Vec::new() };

        let key = (commit.sender.connection_id, commit.group.clone());
        let committer = self.committers.entry(key).or_default();
        if committer.events == 0 {
            self.bytes += ENTRY_BYTES + 2 * commit.group.len() + commit.sender.client_id.len();
        }

        let mut is_progress = true;
        for (name, offset) in &commit.offsets {
            let before = committer.last_offsets.insert(name.clone(), *offset);
            is_progress &= before.is_some_and(|before| before <= *offset);
            if before.is_none() {
                self.bytes += ENTRY_BYTES + 2 * name.len();
            }
        }

        if !is_progress || committer.events < EVENTS_MAX {
            // The earlier commits come first, so the events show where a reset started.
            due.extend(committer.merged.take());
            due.push(commit);
            committer.events += 1;
        } else if let Some(merged) = &mut committer.merged {
            merged.offsets.extend(commit.offsets);
            merged.repeated += 1;
            merged.time_ms = commit.time_ms;
        } else {
            commit.repeated = 1;
            committer.merged = Some(commit);
        }
        due
    }

    /// Returns the events of all merged commits.
    pub(super) fn take_merged(&mut self) -> Vec<Commit> {
        self.committers.values_mut().filter_map(|committer| committer.merged.take()).collect()
    }

    /// Like [`Self::take_merged`], and forgets all connections.
    pub(super) fn end_period(&mut self) -> Vec<Commit> {
        let due = self.take_merged();
        self.committers.clear();
        self.bytes = 0;
        due
    }
}
