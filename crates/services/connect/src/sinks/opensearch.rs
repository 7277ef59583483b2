//! The `opensearch` sink: indexes records in OpenSearch or Elasticsearch with the bulk API.
//!
//! A document's id comes from the record's offset or key, so redelivery is idempotent. Each
//! document has its own status:
//!
//! | status | action |
//! |---|---|
//! | 2xx, 404 for a delete, 409 for a create | done |
//! | 409 for a version | the record is sent again without one |
//! | 400, except for the errors of an index | the record goes to the dead-letter topic |
//! | any other | the batch is retried after a backoff |
//!
//! A request that gets 413 is split. An index that turns out to be a data stream is written with
//! `create`.

mod actions;
mod api;
mod claims;
mod cuts;
mod document_ids;
mod record_removal;
mod sweep;
mod unchanged_values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_env::{Clock, Monotonic};
use keld_pipes::change_event::SnapshotMark;
use keld_pipes::postgres::OLD_KEY;
use keld_pipes::replay::RowIdentity;
use keld_pipes::{Item, Kind, Payload, RecordKind, Setting, SettingType, timestamps};
use keld_tables::RecordPositions;
use keld_transport::https::{Endpoint, HttpResponse, Request};
use keld_types::{TopicName, TopicPartition};
use serde::Deserialize;
use serde_json::{Value, json};

use self::actions::{Action, DocumentName, Operation};
use self::api::{SearchApi, url_of};
use self::claims::Claims;
pub(crate) use self::claims::probe;
use self::cuts::Cuts;
use self::document_ids::{DocumentIds, IdMode, Target};
use self::sweep::{Progress, Sweep};
use self::unchanged_values::{fill, first_waiting, request_snapshot};
use super::http::{HEADER, endpoint, head, retriable, summary, value};
use crate::connector_traits::{
    Batch, Review, Sink, SinkContext, SinkFuture, SinkKind, WriteOutcome,
};
use crate::pipe_error::PipeError;
use crate::worker_context::CA_CERTIFICATES;

pub(crate) const SINK: SinkKind = SinkKind { kind: &KIND, open };

const KIND: Kind = Kind {
    name: "opensearch",
    about: "Indexes records in OpenSearch or Elasticsearch with the bulk API.",
    settings: &[
        Setting {
            name: "url",
            default: Some("http://127.0.0.1:9200"),
            form: SettingType::Text,
            about: "the http:// or https:// URL of the server",
        },
        Setting {
            name: "index",
            default: Some("{topic}"),
            form: SettingType::Text,
            about: "the index or data stream; {topic} is replaced by the topic name in lower case",
        },
        Setting {
            name: "id",
            default: Some("auto"),
            form: SettingType::Word(&["auto", "offset", "key"]),
            about: "the document ID: offset writes one document per record; key writes one per key, which a tombstone deletes; auto is key for compacted topics and change events",
        },
        Setting {
            name: "id.topic.",
            default: Some(""),
            form: SettingType::Text,
            about: "with sink.id=offset, the ID that the topic NAME first had, which the pipe keeps itself; the documents of a recreated topic have its new ID in theirs",
        },
        HEADER,
        CA_CERTIFICATES,
    ],
};

/// The initial maximum size in bytes of an OpenSearch bulk request with several documents. The sink
/// halves its limit after an HTTP 413 response.
const BODY_BYTES_MAX: usize = 5 << 20;

/// The maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The maximum length of an OpenSearch document ID in bytes. The server rejects the whole bulk
/// request if one ID is empty or longer.
const ID_BYTES_MAX: usize = 512;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Substrings that identify OpenSearch errors with status 400 as problems of the index or the
/// cluster, not of the document.
const INDEX_ERRORS: [&str; 6] = [
    "index_closed_exception",
    "invalid_index_name_exception",
    "shards open",
    "no write index",
    "pipeline with id",
    NEEDS_CREATE,
];

/// A substring of the error that OpenSearch returns for an `index` or `delete` action on a data
/// stream.
const NEEDS_CREATE: &str = "op_type of create";

/// How long sweeps may run before the sink writes new records again.
const SWEEP_TIME_MAX: Duration = Duration::from_secs(2);

/// How long the insert of a key change waits for its delete, which has its unchanged values.
const KEY_CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

const AWAITS_VALUES: &str = "an earlier record may have the unchanged large values of this one";

const AWAITS_SNAPSHOT: &str =
    "no document has an unchanged large value, so the table is read again";

/// The positions of records, each with the reason why it goes to the dead-letter topic.
type Refused = Vec<(usize, String)>;

struct OpenSearchSink {
    api: SearchApi,
    claims: Claims,
    indexer: Indexer,
    partitions: BTreeMap<TopicPartition, PartitionState>,
}

#[derive(Default)]
struct PartitionState {
    /// `None` until it is first needed.
    ids: Option<DocumentIds>,
    cuts: Cuts,
    /// The unfinished sweeps, by the topic of their cut.
    sweeps: BTreeMap<String, Sweep>,
    /// The offset of the last deferred record, and when it was first deferred.
    waiting: Option<(i64, Monotonic)>,
}

/// Sends records to the bulk API.
struct Indexer {
    clock: Arc<dyn Clock>,
    endpoint: Endpoint,
    /// The OpenSearch URL as shown in error messages. It omits the query string, which may contain
    /// a secret.
    url: String,
    head: String,
    index: String,
    mode: IdMode,
    /// When the sink was opened, in milliseconds since the epoch.
    opened_ms: i64,
    body_bytes_max: usize,
    /// The names of the OpenSearch indexes that are known to be data streams.
    data_streams: BTreeSet<String>,
}

fn open(ctx: SinkContext) -> SinkFuture {
    Box::pin(async move {
        let options = &ctx.options;
        let url = options.text("url");
        let endpoint = endpoint(&ctx.worker, options, "sink.url", url_of(url, "_bulk")).await?;
        let url = url.split('?').next().unwrap_or_default().trim_end_matches('/');
        let indexer = Indexer {
            clock: Arc::clone(&ctx.worker.env.clock),
            endpoint,
            url: url.to_owned(),
            head: head(options, "application/x-ndjson")?,
            index: options.text("index").to_owned(),
            mode: IdMode::of(options),
            opened_ms: ctx.worker.env.clock.wall_ms(),
            body_bytes_max: BODY_BYTES_MAX,
            data_streams: BTreeSet::new(),
        };
        let api = SearchApi::new(ctx);
        let (claims, partitions) = (Claims::default(), BTreeMap::new());
        Ok(Box::new(OpenSearchSink { api, claims, indexer, partitions }) as Box<dyn Sink>)
    })
}

#[derive(Deserialize)]
struct BulkResponse {
    items: Vec<BulkItem>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum BulkItem {
    Index(ActionResult),
    Create(ActionResult),
    Delete(ActionResult),
}

#[derive(Deserialize)]
struct ActionResult {
    status: u16,
    #[serde(default)]
    error: Value,
}

/// The actions that have not succeeded, by their index.
#[derive(PartialEq, Eq, Debug, Default)]
struct BulkOutcome {
    rejected: Refused,
    /// Those whose document has a later version.
    conflicts: Vec<usize>,
}

/// Parses the response to `count` actions. An error means that the request must be retried.
fn bulk_outcome(body: &[u8], count: usize) -> Result<BulkOutcome, PipeError> {
    let response = serde_json::from_str::<BulkResponse>(&String::from_utf8_lossy(body)).ok();
    let response = response.filter(|response| response.items.len() == count);
    let response = response.ok_or_else(|| {
        PipeError::config("the response is not a bulk API response: check sink.url")
    })?;
    let mut outcome = BulkOutcome::default();
    for (index, item) in response.items.iter().enumerate() {
        let result = match item {
            BulkItem::Delete(ActionResult { status: 404, .. })
            | BulkItem::Create(ActionResult { status: 409, .. }) => continue,
            BulkItem::Index(result) | BulkItem::Create(result) | BulkItem::Delete(result) => result,
        };
        if (200..300).contains(&result.status) {
            continue;
        }
        if result.status == 409 {
            outcome.conflicts.push(index);
            continue;
        }
        let part = |name: &str| result.error[name].as_str().unwrap_or_default();
        let reason = format!("{}: {}", part("type"), part("reason"));
        // The reason of a parsing error quotes the document, which may contain any text.
        let is_index_error =
            !part("type").contains("pars") && INDEX_ERRORS.iter().any(|it| reason.contains(it));
        if result.status != 400 || is_index_error {
            return Err(PipeError::of_http(result.status, Duration::ZERO, reason));
        }
        outcome.rejected.push((index, reason));
    }
    Ok(outcome)
}

/// Parses an OpenSearch bulk response, and returns the positions of the actions that failed
/// because their target is a data stream, which accepts only `create`.
fn sent_to_data_streams(body: &[u8]) -> Vec<usize> {
    let items = serde_json::from_slice::<BulkResponse>(body).map(|it| it.items).unwrap_or_default();
    let needs_create = |item: &BulkItem| match item {
        BulkItem::Index(ActionResult { error, .. })
        | BulkItem::Delete(ActionResult { error, .. }) => {
            error["reason"].as_str().is_some_and(|reason| reason.contains(NEEDS_CREATE))
        }
        BulkItem::Create(_) => false,
    };
    items.iter().enumerate().filter(|(_, item)| needs_create(item)).map(|(at, _)| at).collect()
}

impl Indexer {
    fn index_of(&self, topic: &str) -> String {
        self.index.replace("{topic}", topic).to_lowercase()
    }

    /// The action for the record at `position` of a batch, unless it only changes the `cuts`.
    fn action(
        &self,
        (ids, cuts): (&DocumentIds, &mut Cuts),
        position: usize,
        item: &Item,
    ) -> Result<Option<Action>, PipeError> {
        let index = self.index_of(&item.topic);
        let is_data_stream = self.data_streams.contains(&index);
        let keeps_rows = ids.keeps_rows() && !is_data_stream;
        let kind = ids.kind(item);
        let value = value(item);
        let version = keeps_rows.then(|| cuts.add(item, kind, &value, self.opened_ms));
        if kind == RecordKind::SnapshotEnd
            || keeps_rows && kind == RecordKind::Truncation
            || !keeps_rows && item.is_derived && item.value == Payload::Nothing
        {
            return Ok(None);
        }

        let Target { id, is_row } = ids.target(item, kind, is_data_stream)?;
        if id.is_empty() || id.len() > ID_BYTES_MAX {
            return Err(PipeError::data(format!(
                "a document ID must have 1 to {ID_BYTES_MAX} bytes, not {}",
                id.len()
            )));
        }
        let mut source = match value {
            source @ Value::Object(_) => source,
            other => json!({ "value": other }),
        };
        let operation = if is_row && kind.is_removal() {
            Operation::Delete
        } else if is_data_stream {
            if source.get("@timestamp").is_none() {
                source["@timestamp"] =
                    timestamps::text(item.timestamp_ms.saturating_mul(1_000_000)).into();
            }
            Operation::Create(source)
        } else {
            let version = version.filter(|_| is_row || kind.is_change_event());
            Operation::Index { source, version }
        };
        Ok(Some(Action { position, document: DocumentName { index, id }, operation, is_row }))
    }

    /// The actions for `items`, and the records that can have none.
    fn actions(
        &self,
        ids: &DocumentIds,
        cuts: &mut Cuts,
        items: &[Item],
    ) -> (Vec<Action>, Refused) {
        let mut actions = Vec::with_capacity(items.len());
        let mut refused = Vec::new();
        for (position, item) in items.iter().enumerate() {
            match self.action((ids, cuts), position, item) {
                Ok(action) => actions.extend(action),
                Err(error) => refused.push((position, error.to_string())),
            }
        }
        (actions, refused)
    }

    async fn send(&self, body: &str) -> Result<HttpResponse, PipeError> {
        let request = Request {
            method: "POST",
            head: &self.head,
            body: body.as_bytes(),
            answer_bytes_max: RESPONSE_BYTES_MAX,
            timeout: REQUEST_TIMEOUT,
        };
        self.endpoint.ask(request).await.map_err(PipeError::unavailable)
    }

    /// Sends `actions` in as many requests as their size needs. An error may have revealed a data
    /// stream, for which they must be built again.
    async fn send_all(&mut self, actions: &[Action]) -> Result<BulkOutcome, PipeError> {
        let lines: Vec<String> = actions.iter().map(Action::lines).collect();
        let mut outcome = BulkOutcome::default();
        let mut start = 0;
        while start < lines.len() {
            let mut bytes = 0;
            let fitting = lines[start..].iter().take_while(|lines| {
                bytes += lines.len();
                bytes <= self.body_bytes_max
            });
            let count = fitting.count().max(1);
            let body = lines[start..start + count].concat();

            let answer = self.send(&body).await?;
            match (answer.status, count) {
                (200, _) => {
                    let part = bulk_outcome(&answer.body, count);
                    // A data stream is append-only, so it cannot hold one document per key.
                    if part.is_err() && self.mode != IdMode::Key {
                        let streams = sent_to_data_streams(&answer.body).into_iter();
                        let streams = streams.filter_map(|at| actions.get(start + at));
                        self.data_streams.extend(streams.map(|it| it.document.index.clone()));
                    }
                    let BulkOutcome { rejected, conflicts } = part?;
                    outcome
                        .rejected
                        .extend(rejected.into_iter().map(|(at, why)| (start + at, why)));
                    outcome.conflicts.extend(conflicts.into_iter().map(|at| start + at));
                }
                (413, 1) => outcome.rejected.push((start, summary(&answer))),
                (413, _) => {
                    self.body_bytes_max = body.len() / 2;
                    continue;
                }
                _ => return Err(retriable(&answer, self.clock.wall_ms())),
            }
            start += count;
        }
        Ok(outcome)
    }

    /// Applies the actions of a batch, and returns the records that the server has rejected.
    async fn apply(&mut self, mut actions: Vec<Action>) -> Result<Refused, PipeError> {
        let mut refused = BTreeMap::new();
        for _ in 0..2 {
            let BulkOutcome { rejected, conflicts } = self.send_all(&actions).await?;
            let of_record = |(at, reason): (usize, _)| Some((actions.get(at)?.position, reason));
            refused.extend(rejected.into_iter().filter_map(of_record));
            if conflicts.is_empty() {
                return Ok(refused.into_iter().collect());
            }

            // A later record wins even with an earlier timestamp. The server then counts the version.
            let outdated = conflicts.into_iter().filter_map(|at| actions.get(at));
            let outdated: BTreeSet<_> = outdated.map(|it| it.document.clone()).collect();
            actions.retain(|action| outdated.contains(&action.document));
            for action in &mut actions {
                if let Operation::Index { version, .. } = &mut action.operation {
                    *version = None;
                }
            }
        }
        Err(PipeError::unavailable("another writer keeps changing the documents"))
    }
}

impl OpenSearchSink {
    async fn write_batch(&mut self, batch: &Batch) -> Result<WriteOutcome, PipeError> {
        Box::pin(self.claims.check(&mut self.api, claims::WRITING_INTERVAL)).await?;
        let state = self.partitions.entry(batch.partition.clone()).or_default();
        let ids = match &mut state.ids {
            Some(ids) => ids,
            empty => {
                empty.insert(Box::pin(DocumentIds::of(&self.api.ctx, &batch.partition)).await?)
            }
        };

        let mut items = &batch.items[..];
        let mut deferred = None;
        if ids.keeps_rows()
            && let Some(position) =
                Box::pin(first_waiting(&self.api.ctx, &batch.partition, items)).await?
        {
            deferred = Some((position, AWAITS_VALUES.to_owned()));
            items = &items[..position];
        }
        loop {
            let mut cuts = state.cuts.clone();
            let (mut actions, mut refused) = self.indexer.actions(ids, &mut cuts, items);
            let unknown = Box::pin(fill(&mut self.api, ids, items, &mut actions)).await?;

            let topic = batch.partition.topic.as_str();
            let mut snapshot = None;
            if !unknown.is_empty() {
                let ctx = &self.api.ctx;
                let origin = Box::pin(ctx.tables.origin(&ctx.worker.client, topic)).await?;
                snapshot = origin.map(|(_, table)| table.captured.snapshot);
            }
            // If a later snapshot has the whole row, the record is skipped.
            let blocked = unknown
                .into_iter()
                .find(|at| SnapshotMark::of(&items[*at].headers).id >= snapshot.unwrap_or(0));
            if let Some(position) = blocked {
                let item = &items[position];
                let now = self.indexer.clock.monotonic();
                state.waiting.take_if(|(awaited, _)| *awaited != item.offset);
                let since = state.waiting.get_or_insert((item.offset, now)).1;
                let is_moved = item.header(OLD_KEY.as_bytes()).is_some();
                let mut reason = AWAITS_VALUES;
                // The records before it are written first, so that an error does not hold them back.
                if item.offset == items[0].offset
                    && (!is_moved || now >= since + KEY_CHANGE_TIMEOUT)
                {
                    request_snapshot(&self.api.ctx, item, topic, snapshot)?;
                    reason = AWAITS_SNAPSHOT;
                }
                deferred = Some((position, reason.to_owned()));
                items = &items[..position];
                continue;
            }

            let stream_count = self.indexer.data_streams.len();
            let applied = self.indexer.apply(actions).await;
            if self.indexer.data_streams.len() > stream_count {
                continue;
            }
            refused.extend(applied?);
            state.cuts = cuts;
            let note = state.cuts.note();
            return Ok(WriteOutcome { note, refused, deferred, ..WriteOutcome::default() });
        }
    }

    /// Deletes the documents that truncations and repeated snapshots have removed, for a while.
    async fn sweep(&mut self) -> Result<(), PipeError> {
        let deadline = self.indexer.clock.monotonic() + SWEEP_TIME_MAX;
        for (partition, state) in &mut self.partitions {
            let pending = state.cuts.topics.iter_mut().filter(|(_, cut)| cut.is_pending);
            for (topic, cut) in pending {
                let ids = match &mut state.ids {
                    Some(ids) => ids,
                    empty => empty.insert(DocumentIds::of(&self.api.ctx, partition).await?),
                };
                // After an error, the sweep starts again. So it does for a newer cut.
                let mut sweep = match state.sweeps.remove(topic).filter(|it| it.cut == *cut) {
                    Some(sweep) => sweep,
                    None => {
                        let names = (topic.clone(), self.indexer.index_of(topic));
                        Sweep::new(&self.api, partition.clone(), names, cut.clone()).await?
                    }
                };

                while cut.is_pending && self.indexer.clock.monotonic() < deadline {
                    Box::pin(self.claims.check(&mut self.api, claims::WRITING_INTERVAL)).await?;
                    match sweep.next(&mut self.api, ids).await? {
                        Progress::Waiting => break,
                        Progress::Done => cut.is_pending = false,
                        Progress::Deletes(deletes) => {
                            // A conflict means that a later record has written the document.
                            let outcome = self.indexer.send_all(&deletes).await?;
                            if let Some((_, reason)) = outcome.rejected.first() {
                                return Err(PipeError::data(reason));
                            }
                        }
                    }
                }
                state.sweeps.extend(cut.is_pending.then(|| (topic.clone(), sweep)));
            }
        }
        Ok(())
    }
}

impl Sink for OpenSearchSink {
    fn begin<'a>(
        &'a mut self,
        partition: &'a TopicPartition,
        note: &'a str,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        // The topic may have been recreated.
        let state = PartitionState { cuts: Cuts::of_note(note), ..PartitionState::default() };
        self.partitions.insert(partition.clone(), state);
        Box::pin(std::future::ready(Ok(())))
    }

    fn leave(&mut self, partitions: &[TopicPartition]) {
        self.partitions.retain(|partition, _| !partitions.contains(partition));
    }

    fn row_identity<'a>(
        &'a mut self,
        topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<RowIdentity, PipeError>> {
        Box::pin(self.identify_rows(topic))
    }

    fn remove_records<'a>(
        &'a mut self,
        topic: &'a TopicName,
        records: RecordPositions,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(self.delete_documents(topic, records))
    }

    fn follows_snapshots(&self) -> bool {
        self.api.ctx.pipe.keeps_rows()
    }

    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, PipeError>> {
        Box::pin(async move {
            self.write_batch(batch).await.map_err(|error| error.context(&self.indexer.url))
        })
    }

    fn review(&mut self) -> BoxFuture<'_, Result<Review, PipeError>> {
        Box::pin(async move {
            if !self.partitions.is_empty()
                && let Err(error) = self.claims.check_idle(&mut self.api).await
            {
                return Err(error.context(&self.indexer.url));
            }
            let swept = self.sweep().await.map_err(|error| {
                error.context(format!(
                    "{}: cannot delete the documents of removed rows",
                    self.indexer.url
                ))
            });
            swept.map(|()| Review { warning: self.claims.warning(&self.api), ..Review::default() })
        })
    }
}

#[cfg(test)]
mod tests;
