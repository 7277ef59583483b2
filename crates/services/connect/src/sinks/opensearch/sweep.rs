//! Finds the documents that a [`Cut`] removes, by scrolling through the index.
//!
//! A sweep waits until the sink has written what all partitions had when it began, because they
//! may have records from before the truncation, and rows of the snapshot.

use std::collections::BTreeMap;

use keld_client::partition_for_key;
use keld_types::TopicPartition;
use serde::Deserialize;
use serde_json::{Value, json};

use super::actions::{Action, DocumentName, Operation};
use super::api::SearchApi;
use super::cuts::{Cut, table_of};
use super::document_ids::DocumentIds;
use crate::pipe_context::group_id;
use crate::pipe_error::PipeError;
use crate::sink_progress::TopicEnds;

const PAGE_DOCUMENTS: usize = 1000;

/// How long the server keeps a scroll between two pages.
const SCROLL_TIMEOUT: &str = "5m";

/// The start of the names of a data stream's indexes. It is a log, so nothing is removed from it.
const DATA_STREAM_PREFIX: &str = ".ds-";

/// The removal of documents from one index.
pub(super) struct Sweep {
    partition: TopicPartition,
    /// The topic that names the index.
    topic: String,
    pub(super) cut: Cut,
    index: String,
    ends: TopicEnds,
    partition_count: i32,
    scroll_id: Option<String>,
}

pub(super) enum Progress {
    /// Other partitions must catch up first.
    Waiting,
    Deletes(Vec<Action>),
    Done,
}

#[derive(Deserialize)]
struct Page {
    #[serde(rename = "_scroll_id")]
    scroll_id: Option<String>,
    #[serde(rename = "_shards", default)]
    shards: Value,
    hits: Hits,
}

#[derive(Deserialize)]
struct Hits {
    hits: Vec<Hit>,
}

#[derive(Deserialize)]
struct Hit {
    #[serde(rename = "_index")]
    index: String,
    #[serde(rename = "_id")]
    id: String,
    #[serde(rename = "_version")]
    version: i64,
    #[serde(rename = "_seq_no")]
    sequence: i64,
    #[serde(rename = "_primary_term")]
    primary_term: i64,
    #[serde(rename = "_source", default)]
    source: Value,
}

/// Fails if some shards have not answered, because their documents would stay.
fn check_shards(shards: &Value) -> Result<(), PipeError> {
    match shards["failed"].as_u64() {
        Some(failed @ 1..) => Err(PipeError::unavailable(format!("{failed} shards have failed"))),
        _ => Ok(()),
    }
}

impl Sweep {
    pub(super) async fn new(
        api: &SearchApi,
        partition: TopicPartition,
        (topic, index): (String, String),
        cut: Cut,
    ) -> Result<Self, PipeError> {
        let client = &api.ctx.worker.client;
        let ends = TopicEnds::of(client, &partition.topic).await?;
        let count = client.topic(&partition.topic, false).await?.partitions.len();
        let partition_count = i32::try_from(count).unwrap_or(i32::MAX).max(1);
        Ok(Self { partition, topic, cut, index, ends, partition_count, scroll_id: None })
    }

    /// Reads the next page of documents. The sweep cannot continue after an error.
    pub(super) async fn next(
        &mut self,
        api: &mut SearchApi,
        ids: &DocumentIds,
    ) -> Result<Progress, PipeError> {
        let group = group_id(&api.ctx.pipe);
        if !self.ends.are_reached(&api.ctx.worker.client, &group, BTreeMap::new()).await? {
            return Ok(Progress::Waiting);
        }
        let Some(page) = self.page(api).await? else { return Ok(Progress::Done) };
        check_shards(&page.shards)?;
        self.scroll_id = page.scroll_id;

        if page.hits.hits.is_empty() {
            // The scroll also expires by itself.
            let request = json!({ "scroll_id": self.scroll_id });
            api.call::<Value>("DELETE", "_search/scroll", &request).await.ok();
            return Ok(Progress::Done);
        }
        let mut deletes = Vec::new();
        for Hit { index, id, version, sequence, primary_term, source } in page.hits.hits {
            let Some(key) = ids.key_in(&self.topic, &id) else { continue };
            let partition = partition_for_key(key.as_bytes(), self.partition_count);
            if !index.starts_with(DATA_STREAM_PREFIX)
                && self.cut.removes(version, &source, partition == Some(self.partition.partition))
                && ids.is_own_table(&self.topic, self.cut.table.as_deref(), table_of(&source))?
            {
                deletes.push(Action {
                    position: 0,
                    document: DocumentName { index, id },
                    operation: Operation::DeleteUnchanged { sequence, primary_term },
                    is_row: true,
                });
            }
        }
        Ok(Progress::Deletes(deletes))
    }

    /// `None` if the index does not exist.
    async fn page(&self, api: &mut SearchApi) -> Result<Option<Page>, PipeError> {
        if let Some(id) = &self.scroll_id {
            let request = json!({ "scroll": SCROLL_TIMEOUT, "scroll_id": id });
            let page = api.call("POST", "_search/scroll", &request).await?;
            return page.map(Some).ok_or_else(|| PipeError::unavailable("the scroll has expired"));
        }

        let path = format!("{}/_refresh", self.index);
        let Some(refreshed) = api.call::<Value>("POST", &path, &Value::Null).await? else {
            return Ok(None);
        };
        check_shards(&refreshed["_shards"])?;

        let fields = ["op", "ts_ms", "source.lsn", "source.db", "source.schema", "source.table"];
        let wrapped = fields.map(|name| format!("payload.{name}"));
        let fields = fields.into_iter().chain(wrapped.iter().map(String::as_str));
        let request = json!({
            "size": PAGE_DOCUMENTS,
            "sort": ["_doc"],
            "version": true,
            "seq_no_primary_term": true,
            "_source": fields.chain(["schema.type"]).collect::<Value>(),
        });
        api.call("POST", &format!("{}/_search?scroll={SCROLL_TIMEOUT}", self.index), &request).await
    }
}
