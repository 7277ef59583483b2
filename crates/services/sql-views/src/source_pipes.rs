//! Reads the states that source pipes report for their tables, and whether the cluster has been
//! deposed. A server follows them once for all its views.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use keld_client::{Client, Offset, SharedLog};
use keld_definitions::{PIPE_POSITIONS_TOPIC, PIPES_TOPIC};
use keld_sql_engine::definitions::{View, read_keys};
use keld_sql_engine::table::TableSpec;
use keld_sql_engine::{ErrorKind, Result, Settings, StatementContext};
use keld_transport::timer;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::{Notify, watch};

use crate::caveat::{Caveat, CaveatKind};

const LONG_POLL: Duration = Duration::from_secs(10);
const FETCH_BYTES: i32 = 1 << 20;
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// Each denied request is written to the audit log.
const DENIED_BACKOFF: Duration = Duration::from_secs(600);

/// The text between the pipe and the topic in the key of a table's description.
const TABLE_INFIX: &str = "/*/table/";

/// Reads the pipes' statuses, from the moment that a view needs them.
#[derive(Debug, Default)]
pub(crate) struct SourceWatcher {
    tables: watch::Sender<SourceTables>,
    is_needed: Notify,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct SourceTables {
    /// The topic of each captured table, with its caveat unless it is current.
    topics: BTreeMap<String, Option<Caveat>>,
    is_denied: bool,
    /// Whether all pipes are still paused, because another cluster has taken over.
    is_deposed: bool,
}

/// Reads [`PIPES_TOPIC`] from its start.
struct PipeReader {
    log: SharedLog,
    next: Offset,
    pipes: StoredPipes,
}

/// The entries of [`PIPES_TOPIC`] that concern sources.
#[derive(Default)]
struct StoredPipes {
    /// `None` for a deleted pipe.
    definitions: BTreeMap<String, Option<PipeDefinition>>,
    /// By pipe, and then by node.
    statuses: BTreeMap<String, BTreeMap<String, PipeStatus>>,
    /// The pipes that have captured a table into each topic. A paused pipe has no status.
    writers: BTreeMap<String, BTreeSet<String>>,
    has_successor: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PipeDefinition {
    /// The values can be passwords, and are not kept.
    settings: BTreeMap<String, IgnoredAny>,
    paused: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PipeStatus {
    state: String,
    tables: BTreeMap<String, TableStatus>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct TableStatus {
    state: String,
    reason: String,
}

impl SourceWatcher {
    pub(crate) fn subscribe(&self) -> watch::Receiver<SourceTables> {
        self.is_needed.notify_one();
        self.tables.subscribe()
    }

    pub(crate) fn is_deposed(&self) -> bool {
        self.tables.borrow().is_deposed
    }

    pub(crate) fn caveats(&self, view: &View) -> Vec<Caveat> {
        let sources = self.tables.borrow();
        view.tables.values().filter_map(|table| sources.caveat(table)).collect()
    }

    /// Never returns.
    pub(crate) async fn run(&self, template: &Client) {
        self.is_needed.notified().await;
        // Its Fetch requests wait, so it has its own connections.
        let context = StatementContext::new(template, Settings::default());
        loop {
            let Err(error) = Box::pin(self.follow(&context)).await;
            let is_denied = error.kind == ErrorKind::Denied;
            if is_denied {
                self.publish(SourceTables { is_denied, ..SourceTables::default() });
            } else if error.kind != ErrorKind::UnknownTable {
                tracing::warn!(%error, "cannot read the states of source pipes");
            }
            timer::sleep(
                &*template.env().clock,
                if is_denied { DENIED_BACKOFF } else { RETRY_BACKOFF },
            )
            .await;
        }
    }

    async fn follow(&self, context: &StatementContext) -> Result<Infallible> {
        let mut reader = PipeReader::new(context).await?;
        loop {
            self.publish(reader.read_to_end(LONG_POLL).await?);
        }
    }

    fn publish(&self, tables: SourceTables) {
        self.tables.send_if_modified(|known| std::mem::replace(known, tables) != *known);
    }
}

/// The caveats that the sources of `tables` have now. They are unknown to a user without access to
/// the pipes, which `SHOW VIEWS` says.
pub(crate) async fn current_caveats(
    context: &StatementContext,
    tables: &[&TableSpec],
) -> Result<Vec<Caveat>> {
    if tables.iter().all(|table| table.source_columns.is_empty()) {
        return Ok(Vec::new());
    }

    let read = async { PipeReader::new(context).await?.read_to_end(Duration::ZERO).await };
    match Box::pin(read).await {
        Ok(sources) => Ok(tables.iter().filter_map(|table| sources.caveat(table)).collect()),
        Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::UnknownTable) => {
            Ok(Vec::new())
        }
        Err(error) => Err(error),
    }
}

impl PipeReader {
    async fn new(context: &StatementContext) -> Result<Self> {
        let range = context.offsets_now(PIPES_TOPIC).await?.ranges.into_iter().next();
        let range = range.ok_or_else(|| {
            ErrorKind::Cluster.error(format!("topic {PIPES_TOPIC} has no partition"))
        })?;

        let mut pipes = StoredPipes::default();
        let is_table = |key: &str| key.contains(TABLE_INFIX);
        for key in read_keys::<IgnoredAny>(context, PIPE_POSITIONS_TOPIC, is_table)
            .await?
            .valid
            .into_keys()
        {
            let (pipe, topic) = key.split_once(TABLE_INFIX).unwrap_or_default();
            pipes.writers.entry(topic.to_owned()).or_default().insert(pipe.to_owned());
        }

        let log = SharedLog::sharing(context.client(), range.partition, FETCH_BYTES);
        Ok(Self { log, next: Offset::new(range.start), pipes })
    }

    /// At the end of the topic, it waits for a record for up to `wait`.
    async fn read_to_end(&mut self, wait: Duration) -> Result<SourceTables> {
        loop {
            let read = self.log.read(self.next, wait).await?;
            for record in &read.records {
                let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
                self.pipes.apply(&key, record.value.as_deref());
            }
            self.next = read.next;
            if self.next >= read.high_watermark {
                return Ok(self.pipes.tables());
            }
        }
    }
}

impl SourceTables {
    fn caveat(&self, table: &TableSpec) -> Option<Caveat> {
        let topic = &table.topic;
        if self.is_denied && !table.source_columns.is_empty() {
            return Some(CaveatKind::Note.because(format!(
                "the state of the pipe that writes topic {topic} is unknown, because the SQL server \
                 lacks Read on {PIPES_TOPIC} or {PIPE_POSITIONS_TOPIC}"
            )));
        }
        if let Some(caveat) = self.topics.get(topic) {
            return caveat.clone();
        }

        let former = table.renamed_from.as_ref().filter(|it| self.topics.contains_key(*it))?;
        Some(CaveatKind::Waiting.because(format!(
            "its input was renamed to {topic}, but the source writes its changes to topic {former}: \
             read that one with CREATE OR REPLACE"
        )))
    }
}

impl StoredPipes {
    fn apply(&mut self, key: &str, value: Option<&[u8]>) {
        if key == "deposed" {
            self.has_successor = value.is_some();
        }
        if let Some(pipe) = key.strip_prefix("pipe/") {
            let definition = value.map(|json| serde_json::from_slice(json).unwrap_or_default());
            self.definitions.insert(pipe.to_owned(), definition);
        }
        let Some((pipe, node)) = key.strip_prefix("status/").and_then(|it| it.split_once('/'))
        else {
            return;
        };

        let nodes = self.statuses.entry(pipe.to_owned()).or_default();
        let Some(status) = value.and_then(|json| serde_json::from_slice::<PipeStatus>(json).ok())
        else {
            nodes.remove(node);
            return;
        };
        if matches!(self.definitions.get(pipe), Some(Some(it)) if it.settings.contains_key("source"))
        {
            for topic in status.tables.keys() {
                self.writers.entry(topic.clone()).or_default().insert(pipe.to_owned());
            }
        }
        nodes.insert(node.to_owned(), status);
    }

    fn tables(&self) -> SourceTables {
        let mut topics = BTreeMap::new();
        for (topic, pipes) in &self.writers {
            // One pipe may have taken the topic over from another, so the best existing one counts.
            let ranked = pipes.iter().map(|pipe| {
                let is_deleted = !matches!(self.definitions.get(pipe), Some(Some(_)));
                (is_deleted, self.caveat(pipe, topic))
            });
            topics.insert(topic.clone(), ranked.min().and_then(|(_, caveat)| caveat));
        }
        let mut pipes = self.definitions.values().flatten().peekable();
        let is_deposed = self.has_successor && pipes.peek().is_some() && pipes.all(|it| it.paused);
        SourceTables { topics, is_denied: false, is_deposed }
    }

    /// Errors are not quoted, because they can have values that the readers of statuses may not see.
    fn caveat(&self, pipe: &str, topic: &str) -> Option<Caveat> {
        use CaveatKind::{Note, Waiting};
        let statuses = || self.statuses.get(pipe).into_iter().flat_map(BTreeMap::values);
        let has_state = |state: &str| statuses().any(|it| it.state == state);
        let caveat = |kind: CaveatKind, text: &str| {
            Some(kind.because(format!("pipe {pipe}, the source of topic {topic}, {text}")))
        };
        let advice = format!("run `keld pipe describe {pipe}`");

        let of_pipe = match self.definitions.get(pipe) {
            None => caveat(Note, "was deleted or runs outside the cluster"),
            Some(None) => caveat(Waiting, "was deleted"),
            Some(Some(it)) if it.paused => caveat(Waiting, "is paused"),
            _ if has_state("failed") => caveat(Waiting, &format!("has failed: {advice}")),
            _ if has_state("running") => None,
            _ => caveat(Waiting, "is not running"),
        };
        let of_table = statuses().filter_map(|status| {
            let TableStatus { state, reason } = status.tables.get(topic)?;
            match state.as_str() {
                "current" if reason.is_empty() => None,
                "current" => caveat(Note, &format!("reports for the table: {reason}")),
                "copying" => caveat(Waiting, "is taking a snapshot of the table"),
                "failed" => caveat(Waiting, &format!("reports the table as failed: {advice}")),
                _ => caveat(Waiting, &format!("reports for the table: {reason}")),
            }
        });
        of_table.chain(of_pipe).max()
    }
}
