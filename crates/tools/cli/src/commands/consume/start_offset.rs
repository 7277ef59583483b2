//! Handles a start offset that a partition does not have.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, Consumer};
use keld_ops::command_error::Outcome;
use keld_ops::start_positions::{bounds, out_of_range, within};
use keld_terminal::stdio::Terminal;
use keld_types::{Offset, PartitionIndex, TopicPartition};

/// Seeks to the nearest offset in each assigned partition that lacks `offset`, with a warning. The
/// consumer would otherwise skip to the end, even if `offset` is before the start.
pub(super) async fn keep_in_range(
    terminal: &mut Terminal,
    admin: &Admin,
    consumer: &mut Consumer,
    offset: i64,
) -> Outcome {
    let assigned: BTreeSet<TopicPartition> = consumer.assignment().into_iter().collect();
    let topics: BTreeSet<_> = assigned.iter().map(|partition| partition.topic.clone()).collect();
    let mut ranges = BTreeMap::new();
    for topic in topics {
        for (index, range) in bounds(admin, &topic).await? {
            ranges.insert(TopicPartition::new(topic.clone(), PartitionIndex::new(index)), range);
        }
    }
    ranges.retain(|partition, _| assigned.contains(partition));

    if let Some(warning) = out_of_range(offset, ranges.iter().map(|(name, range)| (name, *range))) {
        terminal.error(warning.to_string());
        for (partition, range) in &ranges {
            consumer.seek(partition, Offset::new(within(offset, *range)))?;
        }
    }
    Ok(())
}
