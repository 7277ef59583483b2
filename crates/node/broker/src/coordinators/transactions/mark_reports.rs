//! This broker's parts of a mark, for the restore catalog and for the cuts of links
//! (`docs/design/restore.md#marks`).

use super::{Transactions, catalog_offset, has_transactions};
use crate::common::node_context::NodeContext;
use crate::controller_client::OFFSETS_TOPIC;
use crate::coordinators::coordinator_runtime::Groups;
use crate::data_plane::replicas::partitions::PartitionTable;
use keld_catalog::{
    CommitsReport, CommittedOffset, GroupOffsets, Id, JournalPosition, OffsetsReport, PartitionMark,
};
use keld_coordinator::GroupShard;
use keld_replication::{Partition, Role};
use std::time::Duration;

/// How long a report waits for commits in progress. They normally take milliseconds.
pub(crate) const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The partition's current offsets, for a mark. `None` unless this broker leads the
/// partition and knows its high watermark.
pub(crate) fn partition_mark(partition: &Partition) -> Option<PartitionMark> {
    let Role::Leader(leadership) = partition.role() else { return None };
    // Its log may still lack the records that it is about to take from the store.
    if partition.awaits_remote_end() {
        return None;
    }
    let offsets = partition.offsets().filter(|it| it.high_watermark >= leadership.epoch_start)?;
    Some(PartitionMark {
        start: offsets.log_start.get(),
        stable: offsets.last_stable.get(),
        end: offsets.high_watermark.get(),
        stored: 0,
        leader_epoch: leadership.epoch.get(),
        transactional: has_transactions(partition),
    })
}

/// Adds the offsets of the groups that this broker coordinates.
pub(crate) fn add_groups(report: &mut OffsetsReport, partitions: &PartitionTable, groups: &Groups) {
    for partition in partitions.topic(OFFSETS_TOPIC).iter().flat_map(|it| it.partitions.values()) {
        let index = partition.id().partition;
        let Ok(groups) = groups.read_shard_at(index, group_offsets) else { continue };
        let transactional = !groups.is_empty() && has_transactions(partition);
        report.group_shards.push(index.get());
        let entry = |(group, offsets)| GroupOffsets {
            group,
            shard: index.get(),
            transactional,
            is_noted: false,
            offsets,
        };
        report.groups.extend(groups.into_iter().map(entry));
    }
}

fn group_offsets(shard: &GroupShard) -> Vec<(String, Vec<CommittedOffset>)> {
    let groups = shard.list_groups(&[], &[]).into_iter().map(|listed| {
        let placed = shard.placed_offsets(listed.group_id.as_str());
        let offsets = placed.iter().map(catalog_offset);
        (listed.group_id.to_string(), offsets.collect::<Vec<_>>())
    });
    groups.filter(|(_, offsets)| !offsets.is_empty()).collect()
}

/// The commits that this broker has coordinated since `reader` got the position `after`.
pub(crate) async fn commits(
    (node_context, transactions): (&NodeContext, &Transactions),
    reader: &str,
    after: Option<JournalPosition>,
    timeout: Duration,
) -> CommitsReport {
    let (process, markers) = (Id(node_context.incarnation_id), transactions.markers());
    let metadata_offset = node_context.image().provenance.offset.get();
    let mut shards = transactions.settle_commits(timeout).await;
    // Without a journal, nothing can be said about this broker's commits.
    shards.retain(|_, _| markers.journal.is_enabled());

    let now = node_context.env.clock.monotonic();
    markers.unnoted.expire(now);
    markers.inherited.expire(now);
    let skipped = after.filter(|it| it.process == process).map_or(0, |it| it.commits);
    let (commits, count) = markers.journal.read(reader, skipped, now);
    let end = JournalPosition { process, commits: count };
    CommitsReport { end, commits, shards, metadata_offset }
}
