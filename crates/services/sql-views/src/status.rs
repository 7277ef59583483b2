//! The status of views, which each runner writes to a compacted topic.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_sql_engine::definitions::{read_keys, write_entry};
use keld_sql_engine::{Result, StatementContext};
use serde::{Deserialize, Serialize};

/// The topic's keys are `<application>/<runner>`. A runner takes a new ID when a definition changes.
pub(crate) const TOPIC: &str = keld_definitions::sql::STATUS_TOPIC;

/// How often a runner repeats an unchanged status.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// A status that is older than this is from a runner that has died.
const EXPIRY_MS: i64 = 30_000;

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
    /// The bad records of lookup tables, which every start counts again.
    pub(crate) bad_lookup_records: u64,
    /// Whether a stream waits for the views that it reads to catch up.
    pub(crate) is_waiting: bool,
    /// The revision of the query that the runner has.
    pub(crate) revision: u32,
}

/// All stored statuses by key.
pub(crate) struct Statuses(BTreeMap<String, Status>);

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

impl Statuses {
    pub(crate) async fn read(context: &StatementContext) -> Result<Self> {
        read_keys(context, TOPIC, |_| true).await.map(|entries| Self(entries.valid))
    }

    /// The entries of an application, including expired ones.
    pub(crate) fn of(&self, application: &str) -> impl Iterator<Item = (&String, &Status)> {
        let prefix = key(application, "");
        self.0.iter().filter(move |(key, _)| key.starts_with(&prefix))
    }

    /// The late records of all runners, past and present, unless none has reported.
    pub(crate) fn late(&self, application: &str) -> Option<u64> {
        self.of(application).map(|(_, status)| status.late).reduce(u64::saturating_add)
    }

    /// The same for bad records, with those of the current lookup tables.
    pub(crate) fn bad_records(&self, application: &str, now_ms: i64) -> Option<u64> {
        let inputs = self.of(application).map(|(_, status)| status.bad_records);
        let lookups = self.live(application, now_ms).into_iter().map(|it| it.bad_lookup_records);
        inputs.chain(lookups.max()).reduce(u64::saturating_add)
    }

    /// The statuses of the runners that run an application at the time `now_ms`.
    pub(crate) fn live(&self, application: &str, now_ms: i64) -> Vec<&Status> {
        self.of(application)
            .map(|(_, status)| status)
            .filter(|it| now_ms - it.written_ms < EXPIRY_MS)
            .collect()
    }
}
