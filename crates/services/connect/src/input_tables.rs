//! Follows the descriptions of captured tables for one pipe, which so reads their topic only once.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use keld_client::{Client, ClientError};
use keld_pipes::postgres::Column;
use keld_types::TopicName;
use parking_lot::Mutex;
use serde::Deserialize as _;

use crate::config_store::PipeStore;
use crate::position_reader::{PositionReader, TOPIC};
use crate::postgres::captured_tables::CapturedTable;
use crate::topic_origins::snapshot_origins;

/// The text between the pipe and the topic in the key of a description.
const INFIX: &str = "/*/table/";

/// A captured table, and the name of the pipe that captures it.
pub(crate) struct InputTable {
    pub(crate) source: String,
    pub(crate) captured: CapturedTable,
}

/// The captured tables of the cluster, by topic.
#[derive(Default)]
pub(crate) struct InputTables {
    reader: tokio::sync::Mutex<Option<PositionReader>>,
    known: Mutex<BTreeMap<String, Arc<InputTable>>>,
    is_denied: AtomicBool,
    /// The topics whose copy needs a snapshot, each with the ID of the last one that does not help.
    requested: Mutex<BTreeMap<String, i64>>,
    /// The pipes of the cluster. They are read only once a topic is missing.
    pipes: tokio::sync::Mutex<Option<PipeStore>>,
}

impl fmt::Debug for InputTables {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("InputTables").finish_non_exhaustive()
    }
}

/// A deleted pipe may have written to the same topic, so the newest description counts.
fn newest(reader: &PositionReader, topic: &str) -> Option<InputTable> {
    let tables = reader.known.iter().filter_map(|(key, value)| {
        let source = key.strip_suffix(topic)?.strip_suffix(INFIX)?.to_owned();
        Some(InputTable { source, captured: CapturedTable::deserialize(value).ok()? })
    });
    tables.max_by_key(|table| table.captured.since_ms)
}

impl InputTables {
    /// The table of `topic` as of the last refresh.
    pub(crate) fn known(&self, topic: &str) -> Option<Arc<InputTable>> {
        self.known.lock().get(topic).cloned()
    }

    /// Notes that the copy of `topic` needs a later snapshot than `after`. `input_monitor` asks for it.
    pub(crate) fn request_snapshot(&self, topic: &str, after: i64) {
        self.requested.lock().insert(topic.to_owned(), after);
    }

    /// Whether the source of `table` has yet to begin the snapshot that was requested for `topic`.
    pub(crate) fn awaits_snapshot(&self, topic: &str, table: &InputTable) -> bool {
        self.requested.lock().get(topic).is_some_and(|after| table.captured.snapshot <= *after)
    }

    /// The topics that need not exist, because their tables have never had a row.
    pub(crate) fn unused_topics(&self) -> Vec<String> {
        let known = self.known.lock();
        let unused = known.iter().filter(|(_, it)| {
            it.captured.topic.awaits_first_row() && it.captured.topic.has_same_columns
        });
        unused.map(|(topic, _)| topic.clone()).collect()
    }

    /// The topics of all tables as of the last refresh.
    pub(crate) fn topics(&self) -> Vec<String> {
        self.known.lock().keys().cloned().collect()
    }

    /// Whether `topic` is known to be deleted, although a source still captures its table.
    pub(crate) async fn is_deleted(&self, client: &Client, topic: &str) -> bool {
        let Some(table) = self.known(topic).filter(|it| it.captured.topic.must_exist()) else {
            return false;
        };

        // Descriptions outlive their pipe.
        let mut pipes = self.pipes.lock().await;
        let store = pipes.get_or_insert_with(|| PipeStore::without_statuses(client));
        if let Err(error) = Box::pin(store.catch_up(Duration::ZERO)).await {
            tracing::debug!(%error, "cannot read the newest list of pipes");
        }
        if !store.state().pipes.contains_key(&table.source) {
            return false;
        }
        drop(pipes);

        let name = TopicName::new(topic);
        // The client may still have the topic in its cache.
        client.refresh_topics([name.clone()], false).await.ok();
        let found = client.topic(&name, false).await;
        found.is_err_and(|error| {
            matches!(error, ClientError::Topic { .. }) && !error.is_topic_denied()
        })
    }

    /// The captured table whose snapshots reach `topic` now, perhaps through other pipes, with its own
    /// topic.
    pub(crate) async fn origin(
        &self,
        client: &Client,
        topic: &str,
    ) -> Result<Option<(String, Arc<InputTable>)>, ClientError> {
        self.refresh_if_allowed(client).await?;
        if let Some(table) = self.known(topic) {
            return Ok(Some((topic.to_owned(), table)));
        }
        let origins = Box::pin(snapshot_origins(client, topic)).await?.into_iter();
        let mut tables: Vec<_> =
            origins.filter_map(|it| Some((it.clone(), self.known(&it)?))).collect();
        Ok(tables.pop().filter(|_| tables.is_empty()))
    }

    /// Whether a snapshot has been requested for `topic`.
    pub(crate) fn has_request(&self, topic: &str) -> bool {
        self.requested.lock().contains_key(topic)
    }

    /// The table of `topic` now.
    pub(crate) async fn current(
        &self,
        client: &Client,
        topic: &str,
    ) -> Result<Option<Arc<InputTable>>, ClientError> {
        Box::pin(self.refresh(client)).await?;
        Ok(self.known(topic))
    }

    /// The columns of the table of `topic` now, or none if no source has stored any.
    pub(crate) async fn columns(
        &self,
        client: &Client,
        topic: &str,
    ) -> Result<Vec<Column>, ClientError> {
        Ok(self
            .current(client, topic)
            .await?
            .map(|it| it.captured.columns.clone())
            .unwrap_or_default())
    }

    /// Reads the new descriptions. The user of `keld pipe run` need not have access to them.
    pub(crate) async fn refresh_if_allowed(&self, client: &Client) -> Result<(), ClientError> {
        // Polling would fill the audit log.
        if self.is_denied.load(Ordering::Relaxed) {
            return Ok(());
        }
        match Box::pin(self.refresh(client)).await {
            Err(error) if error.is_topic_denied() => Ok(()),
            refreshed => refreshed,
        }
    }

    async fn refresh(&self, client: &Client) -> Result<(), ClientError> {
        let mut reader = self.reader.lock().await;
        let read = self.read(client, &mut reader).await;
        self.is_denied
            .store(read.as_ref().is_err_and(ClientError::is_topic_denied), Ordering::Relaxed);
        // The topic may have been recreated.
        reader.take_if(|_| read.is_err());
        match read {
            Err(ClientError::Topic { .. }) => Ok(()),
            read => read,
        }
    }

    async fn read(
        &self,
        client: &Client,
        slot: &mut Option<PositionReader>,
    ) -> Result<(), ClientError> {
        if slot.is_none() {
            // A reader opens connections of its own, even if the topic does not exist.
            client.topic(&TopicName::new(TOPIC), false).await?;
            *slot = Some(PositionReader::containing(client, INFIX).await?);
        }
        let Some(reader) = slot else { return Ok(()) };
        reader.catch_up().await?;

        for key in std::mem::take(&mut reader.changed) {
            let (_, topic) = key.split_once(INFIX).unwrap_or_default();
            match newest(reader, topic) {
                Some(table) => self.known.lock().insert(topic.to_owned(), Arc::new(table)),
                None => self.known.lock().remove(topic),
            };
        }
        Ok(())
    }
}
