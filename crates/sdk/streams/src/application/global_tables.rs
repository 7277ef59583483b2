//! Keeps a process's global tables up to date by reading all partitions of their topics.

use super::instance_state::Process;
use super::{ApplicationError, changelog_reader};
use crate::serdes::BadData;
use crate::task_state::GlobalId;
use keld_client::{Client, ConsumerRecord};
use keld_transport::timer;
use keld_types::{IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(500);

/// Consumes the topics of the global tables until the process stops. Stream tasks wait until the
/// global tables have first caught up.
pub(super) async fn follow(process: Arc<Process>, client: Client) -> Result<(), ApplicationError> {
    let plans = process.layout.plan.globals.iter().enumerate();
    let tables: BTreeMap<TopicName, GlobalId> =
        plans.map(|(place, it)| (TopicName::new(&*it.topic), GlobalId(place))).collect();
    let known = client.refresh_topics(tables.keys().cloned(), false).await?;
    let mut partitions = Vec::new();
    for name in tables.keys() {
        let count = known.topics.get(name).map_or(0, |topic| topic.partitions.len());
        let indexes = (0..).take(count).map(PartitionIndex::new);
        partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
    }
    let all = partitions.iter().cloned();
    let mut ends = changelog_reader::ends(&client, all, IsolationLevel::ReadCommitted).await?;
    let mut consumer = changelog_reader::reader(&client)?;
    consumer.assign(partitions)?;
    while !process.is_stopping() {
        if !ends.is_empty() {
            changelog_reader::keep_unread(&mut ends, &consumer);
        }
        if ends.is_empty() {
            process.are_globals_loaded.send_if_modified(|there| !std::mem::replace(there, true));
        }
        match consumer.poll(POLL).await {
            Ok(records) => {
                consumer.take_rewinds().iter().try_for_each(changelog_reader::check_table)?;
                for record in &records {
                    // Retry while the schema registry is unreachable, because no record can be
                    // decoded without it.
                    while let Err(error) = take(&process, &tables, record) {
                        if process.is_stopping() {
                            return Ok(());
                        }
                        tracing::warn!(%error, "reading a global table failed; retrying");
                        let pause = process.settings.client.retry_backoff;
                        timer::sleep(&*process.env.clock, pause).await;
                    }
                }
            }
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "global tables are behind");
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Applies a record to its global table. Skips records that have no key or do not deserialize.
fn take(
    process: &Process,
    tables: &BTreeMap<TopicName, GlobalId>,
    record: &ConsumerRecord,
) -> Result<(), BadData> {
    let Some(id) = tables.get(&record.partition.topic) else { return Ok(()) };
    let Some(key) = &record.key else { return Ok(()) };
    let types = &process.layout.plan.globals[id.0].types;
    let Some((key, value)) = types.stored_row(key, record.value.as_ref(), &record.headers)? else {
        let (partition, offset) = (&record.partition, record.offset);
        tracing::warn!(%partition, %offset, "cannot deserialize a record of a global table");
        return Ok(());
    };
    process
        .globals
        .lock(*id)
        .restore(&key, value.as_deref().map(|value| (record.timestamp, value)));
    Ok(())
}
