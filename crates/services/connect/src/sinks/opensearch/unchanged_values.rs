//! Replaces the placeholders of unchanged TOAST values with the values in the stored documents.
//!
//! A key change is a delete and an insert, which may be in different partitions. The delete first
//! copies the document to the new key, and the insert waits until the delete's offset is committed.
//! A delete that is sent again could otherwise restore a copy that later changes have removed.
//! If no document has the values, as when a row begins to match a `filter`, only a snapshot does.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::Item;
use keld_pipes::change_event::{LiteralColumns, ORDER, is_unchanged, payload, payload_mut};
use keld_pipes::commit_order::RecordOrder;
use keld_pipes::postgres::{HAS_UNCHANGED, NEW_KEY, OLD_KEY};
use keld_record::Record;
use keld_types::{Offset, TopicPartition};
use serde::Deserialize;
use serde_json::{Value, json};

use super::actions::{Action, DocumentName, Operation};
use super::api::SearchApi;
use super::document_ids::DocumentIds;
use crate::connector_traits::SinkContext;
use crate::partition_scan::stored_item;
use crate::pipe_context::group_id;
use crate::pipe_error::PipeError;
use crate::sink_progress::TopicEnds;
use crate::sinks::http::value;

/// The documents per request. Each has a large value, and the response has a size limit.
const DOCUMENTS_MAX: usize = 20;

#[derive(Deserialize)]
struct StoredDocuments {
    docs: Vec<StoredDocument>,
}

#[derive(Deserialize)]
struct StoredDocument {
    #[serde(rename = "_source")]
    source: Option<Value>,
    error: Option<Value>,
}

/// Whether a document is a change event, whose row is its `after`.
fn is_event(document: &Value) -> bool {
    document.get("op").is_some() && document.get("after").is_some()
}

fn row(document: &Value) -> &Value {
    let value = payload(document);
    if is_event(value) { &value["after"] } else { value }
}

/// The columns of `document`, the value of `item`, that have a placeholder.
fn unchanged_columns(document: &Value, item: &Item) -> Vec<String> {
    let columns = row(document).as_object().into_iter().flatten();
    let literals = || LiteralColumns::of_record(&payload(document)["source"], &item.headers);
    let unchanged =
        columns.filter(|(name, it)| is_unchanged(it) && literals().is_unchanged(name, it));
    unchanged.map(|(name, _)| name.clone()).collect()
}

/// Whether `item` is the insert of a key change, and `stored` is not the copy of its row, which has the
/// old key. It is then a row that a truncation or a snapshot has yet to delete.
fn is_former_row(stored: &Value, item: &Item) -> bool {
    let has_own_key = || {
        let key: Value = serde_json::from_slice(item.key.as_ref()?).ok()?;
        Some(key.as_object()?.iter().all(|(name, value)| stored[name] == *value))
    };
    [ORDER, OLD_KEY].iter().all(|name| item.header(name.as_bytes()).is_some())
        && has_own_key() == Some(true)
}

/// The document that needs the values of the one which `action` deletes.
fn successor(action: &Action, item: &Item, ids: &DocumentIds) -> Option<DocumentName> {
    // Debezium does not say whether the insert lacks values.
    if item.header(ORDER.as_bytes()).is_some() {
        item.header(HAS_UNCHANGED.as_bytes())?;
    }
    let id = ids.of_key(&item.topic, item.header(NEW_KEY.as_bytes())?);
    Some(DocumentName { id, index: action.document.index.clone() })
}

/// The position of the first key change in `items` whose delete another partition may yet send.
pub(super) async fn first_waiting(
    ctx: &SinkContext,
    partition: &TopicPartition,
    items: &[Item],
) -> Result<Option<usize>, PipeError> {
    let (client, group) = (&ctx.worker.client, group_id(&ctx.pipe));
    for (position, item) in items.iter().enumerate() {
        let is_moved = item.header(OLD_KEY.as_bytes()).is_some();
        let Some(order) = is_moved.then(|| RecordOrder::numbered(item)).flatten() else { continue };
        if unchanged_columns(&value(item), item).is_empty() {
            continue;
        }

        let is_earlier = |record: &Record| {
            let other = RecordOrder::numbered(&stored_item(partition, record.clone()));
            other.is_some_and(|it| it < order)
        };
        let own = [(partition.clone(), Offset::new(i64::MAX))].into();
        let mut ends = TopicEnds::of(client, &partition.topic).await?;
        if !ends.are_passed(client, &group, own, is_earlier).await? {
            return Ok(Some(position));
        }
    }
    Ok(None)
}

/// Completes the `actions` for `items`. Removes those whose values no document has, and returns
/// their positions, unless a later one replaces them and they are no part of a key change.
pub(super) async fn fill(
    api: &mut SearchApi,
    ids: &DocumentIds,
    items: &[Item],
    actions: &mut Vec<Action>,
) -> Result<Vec<usize>, PipeError> {
    let mut needed = BTreeSet::new();
    for action in actions.iter().filter(|action| action.is_row) {
        let Some(item) = items.get(action.position) else { continue };
        let is_needed = match &action.operation {
            Operation::Index { source, .. } => !unchanged_columns(source, item).is_empty(),
            _ => successor(action, item, ids).is_some(),
        };
        needed.extend(is_needed.then(|| action.document.clone()));
    }
    if needed.is_empty() {
        return Ok(Vec::new());
    }

    // The earlier actions of the batch have not been sent, so they are applied to `stored`.
    let mut stored = read(api, &Vec::from_iter(needed.iter().cloned())).await?;
    let mut unknown: Vec<(usize, DocumentName)> = Vec::new();
    for mut action in std::mem::take(actions) {
        let Some(item) = items.get(action.position) else { continue };
        match &mut action.operation {
            Operation::Index { source, .. } if needed.contains(&action.document) => {
                if stored.get(&action.document).is_some_and(|it| is_former_row(row(it), item)) {
                    stored.remove(&action.document);
                }
                let old = stored.get(&action.document).map_or(&Value::Null, row);
                let columns = unchanged_columns(source, item);
                if columns.iter().any(|name| old.get(name).is_none()) {
                    unknown.push((action.position, action.document));
                    continue;
                }
                let value = payload_mut(source);
                let new = if is_event(value) { &mut value["after"] } else { value };
                for name in columns {
                    new[&name] = old[&name].clone();
                }
                stored.insert(action.document.clone(), source.clone());
            }
            Operation::Delete => {
                let old = stored.remove(&action.document);
                if let Some((source, document)) = old.zip(successor(&action, item, ids)) {
                    stored.entry(document.clone()).or_insert_with(|| source.clone());
                    actions.push(Action {
                        document,
                        operation: Operation::Create(source),
                        ..action
                    });
                }
            }
            _ => {}
        }
        // A batch that is sent again no longer finds the documents that its end has deleted. But the
        // copy for a key change may be yet to come, and would outlast the later actions.
        unknown.retain(|(position, document)| {
            *document != action.document || items[*position].header(OLD_KEY.as_bytes()).is_some()
        });
        actions.push(action);
    }
    Ok(unknown.into_iter().map(|(position, _)| position).collect())
}

/// Asks for a snapshot after the `newest`, because no document has the unchanged values of `item`.
pub(super) fn request_snapshot(
    ctx: &SinkContext,
    item: &Item,
    topic: &str,
    newest: Option<i64>,
) -> Result<(), PipeError> {
    let after = newest.ok_or_else(|| {
        PipeError::data(format!(
            "offset {} of {topic}-{} lacks an unchanged large value, which no document has: remove \
             its column with a step, or pause the pipe, run `keld group skip`, and have the source \
             read the table again",
            item.offset, item.partition
        ))
    })?;
    ctx.tables.request_snapshot(topic, after);
    Ok(())
}

/// The sources of those `documents` that exist.
async fn read(
    api: &mut SearchApi,
    documents: &[DocumentName],
) -> Result<BTreeMap<DocumentName, Value>, PipeError> {
    let mut stored = BTreeMap::new();
    for part in documents.chunks(DOCUMENTS_MAX) {
        let names = part.iter().map(|it| json!({ "_index": it.index, "_id": it.id }));
        let request = json!({ "docs": names.collect::<Value>() });
        let response: Option<StoredDocuments> = api.call("POST", "_mget", &request).await?;
        let found = response.filter(|it| it.docs.len() == part.len()).ok_or_else(|| {
            PipeError::config("the server does not answer _mget, which unchanged values need")
        })?;

        for (name, StoredDocument { source, error }) in part.iter().zip(found.docs) {
            if let Some(error) = error.filter(|it| it["type"] != "index_not_found_exception") {
                let reason = format!("cannot read a document of {}: {}", name.index, error["type"]);
                return Err(PipeError::unavailable(reason));
            }
            stored.extend(source.map(|source| (name.clone(), source)));
        }
    }
    Ok(stored)
}
