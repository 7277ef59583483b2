//! Stops a captured table before the transaction that has a change which its topic cannot hold.
//!
//! Copies would otherwise keep the old row, and get the rest of the transaction. The table's changes
//! go to the dead-letter topic from then on, in order, until its next snapshot.

use std::collections::BTreeMap;

use keld_pipes::postgres::oversized_row_error;
use keld_pipes::{Item, Payload};
use serde_json::Value;

use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;
use crate::source_offsets::Position;
use crate::topic_defects::TopicDefects;

/// Smaller records are not checked in advance. It is also the allowance for a record's headers.
const SMALL_BYTES: usize = 4096;

const STOPPED: &str = "its table is stopped at a change that is too large: run keld pipe resync";

/// Marks the changes of stopped tables among `items`, after it has stopped those that have a change
/// which is too large. Returns the positions to store with them.
pub(super) async fn hold_back(
    ctx: &SourceContext,
    tables: &mut BTreeMap<String, CapturedTable>,
    defects: &mut TopicDefects,
    items: &mut [Item],
) -> Result<Vec<Position>, PipeError> {
    // The index of the first change that is held back, by topic.
    let stopped = tables.iter().filter(|(_, table)| table.topic.is_stopped);
    let mut starts: BTreeMap<String, usize> =
        stopped.map(|(topic, _)| (topic.clone(), 0)).collect();
    let mut positions = Vec::new();
    for (index, item) in items.iter().enumerate() {
        let topic = &item.topic;
        if !may_be_too_large(ctx, item) || starts.contains_key(topic) {
            continue;
        }
        let Some(table) = tables.get_mut(topic) else { continue };
        if Box::pin(is_rejected(ctx, item)).await? {
            let reason = format!(
                "a change of {} is too large for its topic, so its changes go to {} from that \
                 transaction on: raise max.message.bytes up to 16 MiB, or shorten or exclude the \
                 value, and run keld pipe resync",
                table.qualified_name(),
                ctx.pipe.errors
            );
            defects.add(topic, reason);
            table.topic.is_stopped = true;
            positions.push(table.position(topic));
            starts.insert(topic.clone(), transaction_start(items, index));
        }
    }

    for (topic, start) in starts {
        for item in items.iter_mut().skip(start).filter(|item| item.topic == topic) {
            item.parse_error.get_or_insert_with(|| STOPPED.to_owned());
        }
    }
    Ok(positions)
}

fn may_be_too_large(ctx: &SourceContext, item: &Item) -> bool {
    let value_bytes = if let Payload::Bytes(value) = &item.value { value.len() } else { 0 };
    let bytes = value_bytes + item.key.as_ref().map_or(0, |key| key.len());
    if bytes < SMALL_BYTES {
        return oversized_row_error(item).is_some();
    }
    let limits = ctx.writer.topics().limits(&item.topic);
    item.parse_error.is_none() && limits.is_none_or(|it| bytes + SMALL_BYTES > it.record_bytes_max)
}

/// Whether `item` would go to the dead-letter topic. A transform may shorten it or drop it.
async fn is_rejected(ctx: &SourceContext, item: &Item) -> Result<bool, PipeError> {
    Ok(ctx.writer.would_reject(item.clone()).await?)
}

/// The index of the first change that has the table and the transaction of `items[index]`.
fn transaction_start(items: &[Item], index: usize) -> usize {
    let transaction = |item: &Item| {
        let event: Value = serde_json::from_slice(&item.bytes()?).ok()?;
        Some(["txId", "gtid"].map(|field| event["source"][field].clone()))
    };
    let wanted = transaction(&items[index]);

    // A tombstone has no value, and belongs to the delete before it.
    let earlier = items.iter().enumerate().take(index).rev();
    let events = earlier.filter(|(_, item)| item.topic == items[index].topic);
    let events = events.filter_map(|(at, item)| Some((at, transaction(item)?)));
    let own = events.take_while(|(_, found)| wanted.as_ref() == Some(found));
    own.last().map_or(index, |(at, _)| at)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_transaction_starts_after_the_tombstone_of_the_previous_one() {
        let event = |id: u32| Item::new(json!({ "source": { "txId": id } }), 0);
        let tombstone = || Item { value: Payload::Nothing, ..Item::default() };
        let items = [event(1), tombstone(), event(2), tombstone(), event(2), event(3)];
        assert_eq!([4, 5].map(|index| transaction_start(&items, index)), [2, 5]);
    }
}
