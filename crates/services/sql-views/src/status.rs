//! The status of views, which each runner writes to a compacted topic.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::TopicId;
use keld_sql_engine::definitions::{View, latest_records, write_entry};
use keld_sql_engine::{ErrorKind, OffsetRange, Result, StatementContext};
use keld_streams::Counts;
use serde::{Deserialize, Serialize};

use crate::caveat::Caveat;

/// The topic's keys are `<application>/<runner>`. A runner takes a new ID when a definition changes.
pub(crate) const TOPIC: &str = keld_definitions::sql::STATUS_TOPIC;

/// How often a runner repeats an unchanged status.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Takes the place of the runner in the key of the status that has `current_ms`.
const WHOLE_VIEW: &str = "view";

/// The same for the counts in the offsets. That status is never stored.
const COMMITTED: &str = "committed";

/// One runner's part of a view. It stays after the runner has stopped, so that its counts do.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) written_ms: i64,
    pub(crate) error: Option<String>,
    pub(crate) watermark_ms: Option<i64>,
    pub(crate) state_bytes: u64,
    pub(crate) late: u64,
    pub(crate) bad_records: u64,
    /// Whether those two are copies of committed counts, which include those of earlier runners.
    pub(crate) has_totals: bool,
    /// The bad records of lookup tables, which every start counts again.
    pub(crate) bad_lookup_records: u64,
    /// Whether a stream waits for the views that it reads to catch up.
    pub(crate) is_waiting: bool,
    /// The revision of the query that the runner has.
    pub(crate) revision: u32,
    /// Whether the view is stopped until it has been rebuilt or repaired.
    pub(crate) is_rebuilding: bool,
    /// The event time that the runner's tasks of a stream have reached, if it has any.
    pub(crate) progress_ms: Option<i64>,
    /// How far the times of the stream's results can be behind that.
    pub(crate) delay_ms: i64,
    /// When the last refresh began, or when an incremental view was last known to run.
    pub(crate) current_ms: i64,
    /// They expire with the status, unless it has no `written_ms`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) caveats: Vec<Caveat>,
    /// The snapshot IDs that end a [`Caveat::until_after`], by the input's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) snapshots: BTreeMap<String, i64>,
}

/// All stored statuses by key.
#[derive(Debug, Default)]
pub(crate) struct Statuses {
    entries: BTreeMap<String, Status>,
    /// The topic's ID, and the offset of the first unread record.
    next: Option<(TopicId, i64)>,
}

pub(crate) fn key(application: &str, runner: &str) -> String {
    format!("{application}/{runner}")
}

pub(crate) async fn write(
    context: &StatementContext,
    key: &str,
    status: Option<&Status>,
) -> Result<()> {
    write_entry(context, TOPIC, key, status).await
}

/// Stores the `current_ms` of a view, with the `defects` of that refresh.
pub(crate) async fn write_current(
    context: &StatementContext,
    application: &str,
    current_ms: i64,
    defects: Vec<String>,
) -> Result<()> {
    let caveats = defects.into_iter().map(Caveat::incomplete).collect();
    let status = Status { current_ms, caveats, ..Status::default() };
    write(context, &key(application, WHOLE_VIEW), Some(&status)).await
}

impl Status {
    pub(crate) fn is_live(&self, now_ms: i64) -> bool {
        keld_definitions::sql::is_status_live(self.written_ms, now_ms)
    }
}

impl Statuses {
    pub(crate) async fn read(context: &StatementContext) -> Result<Self> {
        let mut statuses = Self::default();
        statuses.catch_up(context).await?;
        Ok(statuses)
    }

    /// Reads the statuses that were written since the last call. It is cancel safe.
    pub(crate) async fn catch_up(&mut self, context: &StatementContext) -> Result<()> {
        let snapshot = match context.offsets_now(TOPIC).await {
            Err(error) if error.kind == ErrorKind::UnknownTable => return Ok(()),
            snapshot => snapshot?,
        };
        let is_single = snapshot.ranges.len() == 1;
        for range in snapshot.ranges {
            let next = self
                .next
                .filter(|(id, next)| is_single && *id == snapshot.id && *next <= range.end);
            let start = next.map_or(0, |(_, next)| next).max(range.start);
            let end = range.end;

            // Most records are heartbeats that a later one replaces, so only the last are parsed.
            let unread = OffsetRange { start, ..range };
            let latest = latest_records(context, unread, &|_: &str| true).await?;
            for (key, record) in latest {
                match record.value.and_then(|json| serde_json::from_slice(&json).ok()) {
                    Some(status) => self.entries.insert(key, status),
                    None => self.entries.remove(&key),
                };
            }
            self.next = Some((snapshot.id, end));
        }
        Ok(())
    }

    /// The stored `current_ms` of a view, or 0.
    pub(crate) fn current_ms(&self, application: &str) -> i64 {
        self.entries.get(&key(application, WHOLE_VIEW)).map_or(0, |status| status.current_ms)
    }

    /// The entries of an application, including expired ones.
    pub(crate) fn of(&self, application: &str) -> impl Iterator<Item = (&String, &Status)> {
        let prefix = key(application, "");
        self.entries.iter().filter(move |(key, _)| key.starts_with(&prefix))
    }

    /// Adds the counts that commit with the offsets of `application`, which a killed runner has not
    /// reported. If they cannot be read, the reported ones remain.
    pub(crate) async fn add_committed_counts(
        &mut self,
        context: &StatementContext,
        application: &str,
    ) {
        if let Ok(counts) = Box::pin(Counts::committed(context.client(), application)).await
            && counts != Counts::default()
        {
            let (late, bad_records) = (counts.late, counts.dead);
            let status = Status { late, bad_records, has_totals: true, ..Status::default() };
            self.entries.insert(key(application, COMMITTED), status);
        }
    }

    /// The highest total, plus what runners have counted without committing it.
    fn count(&self, application: &str, of: impl Fn(&Status) -> u64) -> Option<u64> {
        let statuses = || self.of(application).map(|(_, status)| status);
        let total = statuses().filter(|it| it.has_totals).map(&of).max();
        statuses().filter(|it| !it.has_totals).map(&of).chain(total).reduce(u64::saturating_add)
    }

    /// The late records of all runners, past and present, unless none has reported.
    pub(crate) fn late(&self, application: &str) -> Option<u64> {
        self.count(application, |status| status.late)
    }

    /// The same for bad records, with those of the current lookup tables.
    pub(crate) fn bad_records(&self, application: &str, now_ms: i64) -> Option<u64> {
        let inputs = self.count(application, |status| status.bad_records).into_iter();
        let lookups = self.live(application, now_ms).into_iter().map(|it| it.bad_lookup_records);
        inputs.chain(lookups.max()).reduce(u64::saturating_add)
    }

    /// The caveats that apply to `view` at the time `now_ms`, the worst last.
    pub(crate) fn caveats(&self, view: &View, now_ms: i64) -> Vec<Caveat> {
        let own: Vec<&Status> = self.of(&view.application).map(|(_, status)| status).collect();
        let is_repaired = |(table, snapshot): &(String, i64)| {
            own.iter().any(|it| it.snapshots.get(table) > Some(snapshot))
        };
        let valid = own.iter().filter(|it| it.written_ms == 0 || it.is_live(now_ms));
        let mut caveats: Vec<Caveat> = valid.flat_map(|it| &it.caveats).cloned().collect();
        caveats.retain(|it| !it.until_after.as_ref().is_some_and(is_repaired));

        if self.current_ms(&view.application) == 0 {
            caveats.extend(view.first_defects.iter().cloned().map(Caveat::incomplete));
        }
        caveats.sort();
        caveats
    }

    /// The statuses of the runners that run an application at the time `now_ms`.
    pub(crate) fn live(&self, application: &str, now_ms: i64) -> Vec<&Status> {
        self.of(application).map(|(_, status)| status).filter(|it| it.is_live(now_ms)).collect()
    }
}
