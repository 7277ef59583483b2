//! The status of views, which each runner writes to a compacted topic.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_sql_engine::definitions::{read_table, write_entry};
use keld_sql_engine::{Result, StatementContext};
use serde::{Deserialize, Serialize};

/// The topic's keys are `<application>/<runner>`.
const TOPIC: &str = "_keld_sql_status";

/// How often a runner repeats an unchanged status.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// A status that is older than this is from a runner that has died.
const EXPIRY_MS: i64 = 30_000;

/// One runner's part of a view. The counts start at 0 when the runner starts the view.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) written_ms: i64,
    pub(crate) error: Option<String>,
    pub(crate) watermark_ms: Option<i64>,
    pub(crate) state_bytes: u64,
    pub(crate) late: u64,
    pub(crate) bad_records: u64,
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
        read_table(context, TOPIC).await.map(Self)
    }

    /// The entries of an application, including expired ones.
    pub(crate) fn of(&self, application: &str) -> impl Iterator<Item = (&String, &Status)> {
        let prefix = key(application, "");
        self.0.iter().filter(move |(key, _)| key.starts_with(&prefix))
    }

    /// The statuses of the runners that run an application at the time `now_ms`.
    pub(crate) fn live(&self, application: &str, now_ms: i64) -> Vec<&Status> {
        self.of(application)
            .map(|(_, status)| status)
            .filter(|it| now_ms - it.written_ms < EXPIRY_MS)
            .collect()
    }
}
