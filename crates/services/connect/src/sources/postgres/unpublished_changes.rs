//! Reads a table again after the updates and deletes that PostgreSQL does not publish for it.
//!
//! The server counts them in its statistics, a moment after they have committed. So a snapshot that
//! begins after a count was read has every change in that count. A count also names the last reset of
//! the statistics, because a crash or a failover discards them.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::TableState;
use keld_pipes::postgres::Migration;

use super::Session;
use crate::pipe_error::PipeError;

/// The least time between two snapshots of one table.
const PAUSE_MIN: Duration = Duration::from_secs(5);

/// The time between them for each row, so that a table that keeps changing adds at most 100 records
/// per second to its topic.
const PAUSE_PER_ROW: Duration = Duration::from_millis(10);

/// The tables whose changes the stream lacks. All keys are the OIDs under which tables are published.
#[derive(Default)]
pub(super) struct UnpublishedChanges {
    /// The OIDs of the tables or partitions whose updates and deletes are not published.
    pub(super) parts: BTreeMap<u32, Vec<u32>>,
    /// The quoted names of the tables that have no changes in the WAL.
    pub(super) unlogged: Vec<String>,
    /// The count of each table in `parts` that its topic reflects, or that its pending snapshot will.
    pub(super) counts: BTreeMap<u32, String>,
    states: BTreeMap<u32, Freshness>,
    paused_until: BTreeMap<u32, Monotonic>,
}

#[derive(Clone, Copy)]
enum Freshness {
    Unchanged,
    Changed,
    Unknown,
}

impl UnpublishedChanges {
    pub(super) fn new(counts: BTreeMap<u32, String>) -> Self {
        Self { counts, ..Self::default() }
    }

    /// The state of the table `oid`, if its updates and deletes are not published.
    pub(super) fn state(&self, oid: u32) -> Option<(TableState, &'static str)> {
        Some(match self.states.get(&oid)? {
            Freshness::Unchanged => (
                TableState::Current,
                "only inserts are captured as events, so it is read again after an update or a \
                 delete: add a primary key that is not deferrable, or set REPLICA IDENTITY FULL",
            ),
            Freshness::Changed => (
                TableState::Behind,
                "it is read again after a pause, because its updates and deletes have no events: \
                 add a primary key that is not deferrable, or set REPLICA IDENTITY FULL",
            ),
            Freshness::Unknown => (
                TableState::Failed,
                "its updates and deletes have no events, and a standby or a server without \
                 track_counts does not count them: add a primary key, or set REPLICA IDENTITY FULL",
            ),
        })
    }
}

impl Session<'_> {
    /// Requests a snapshot of each table whose count of unpublished changes is new.
    pub(super) async fn detect_unpublished_changes(&mut self) -> Result<(), PipeError> {
        let known = &mut self.checkpoint.unpublished;
        let earlier = known.counts.clone();
        known.counts.retain(|oid, _| known.parts.contains_key(oid));
        known.paused_until.retain(|oid, _| known.parts.contains_key(oid));
        known.states.clear();

        let now = self.checkpoint.ctx.worker.env.clock.monotonic();
        for [oid, changes, resets, rows, is_counted] in self.read_counts().await? {
            let oid: u32 = oid.parse().unwrap_or_default();
            let count = format!("{changes}@{resets}");
            let is_pending =
                self.checkpoint.position.is_none() || self.checkpoint.pending.contains(&oid);
            let known = &mut self.checkpoint.unpublished;
            if is_counted != "t" {
                known.counts.insert(oid, String::new());
                known.states.insert(oid, Freshness::Unknown);
                continue;
            }

            // A pending snapshot may have begun, so only a table's first count is left to it.
            if is_pending || changes == "0" {
                known.counts.entry(oid).or_insert_with(|| count.clone());
            }
            let is_changed = known.counts.get(&oid) != Some(&count);
            let must_wait =
                is_pending || known.paused_until.get(&oid).is_some_and(|end| now < *end);
            let state =
                if is_changed && must_wait { Freshness::Changed } else { Freshness::Unchanged };
            known.states.insert(oid, state);
            if is_changed && !must_wait {
                let pause = PAUSE_PER_ROW * rows.parse().unwrap_or(u32::MAX);
                known.paused_until.insert(oid, now + PAUSE_MIN.max(pause));
                known.counts.insert(oid, count);
                self.follow_changed_rows(oid, Migration::RowsChanged).await?;
            }
        }

        if self.checkpoint.unpublished.counts != earlier {
            self.checkpoint.save().await?;
        }
        Ok(())
    }

    async fn read_counts(&mut self) -> Result<Vec<[String; 5]>, PipeError> {
        let mut pairs = Vec::new();
        for (root, parts) in &self.checkpoint.unpublished.parts {
            pairs.extend(parts.iter().map(|part| format!("({root}::oid, {part}::oid)")));
        }
        if pairs.is_empty() {
            return Ok(Vec::new());
        }

        // After a crash, only the archiver's statistics have the time of their reset.
        let query = format!(
            "SELECT root, sum(pg_stat_get_tuples_updated(part) + pg_stat_get_tuples_deleted(part)), (\
                 SELECT extract(epoch FROM greatest(a.stats_reset, d.stats_reset)) \
                 FROM pg_stat_archiver a, pg_stat_database d WHERE d.datname = current_database()), \
             sum(greatest(c.reltuples::bigint, pg_stat_get_live_tuples(part))), \
             current_setting('track_counts')::boolean AND NOT pg_is_in_recovery() \
             FROM (VALUES {}) v (root, part) JOIN pg_class c ON c.oid = part GROUP BY root",
            pairs.join(", ")
        );
        self.control.texts(&query).await
    }
}
