//! Reports this broker's offsets for the restore catalog's periodic offset snapshot. The broker
//! first reports the offsets of its partitions and groups, then the transaction commits that it
//! coordinated.

use super::broker_handles::CatalogParts;
use super::cluster_description::storage_of;
use super::compacted_log_copier::Copier;
use crate::coordinators::transactions::commit_journal::CATALOG_READER;
use crate::coordinators::transactions::mark_reports::{self, SETTLE_TIMEOUT, partition_mark};
use crate::data_plane::replicas::settings::has_object_topics;
use keld_catalog::{
    CommitsReport, CommittedOffset, GroupOffsets, Id, JournalPosition, OffsetsReport, Storage,
};
use keld_coordinator::SharePartition;
use keld_replication::Partition;
use keld_tiering::Lineage;
use keld_types::Offset;
use std::collections::BTreeMap;

/// Reports the offsets of the partitions that this broker leads and of the groups that it
/// coordinates, for the restore catalog. Also wakes `copier`, which copies compacted partitions to
/// the object store.
pub(crate) fn offsets(parts: &CatalogParts, copier: &Copier) -> OffsetsReport {
    let (node, image) = (parts.node_context.config(), parts.node_context.image());
    let mut report = OffsetsReport::default();
    for topic in parts.partitions.topics() {
        let Some(storage) = storage_of(&node, &image, &topic.name) else { continue };
        for (index, partition) in &topic.partitions {
            let Some(mut marked) = partition_mark(partition) else { continue };
            marked.stored = match storage {
                Storage::Tiered => uploaded_end(parts, partition).unwrap_or(0),
                Storage::Copied => copier.copied_end(Id::of_partition(partition.id())),
                Storage::Local => 0,
            };
            report.partitions.entry(topic.id.into()).or_default().insert(index.get(), marked);
        }
    }
    mark_reports::add_groups(&mut report, &parts.partitions, &parts.groups);
    parts.transactions.notes.flag_noted(&mut report.groups);
    for (shard, starts) in parts.share_states.start_offsets() {
        report.share_groups.insert(shard.get(), share_groups(shard.get(), starts));
    }
    copier.wake();
    report
}

fn share_groups(shard: i32, starts: Vec<(SharePartition, Offset)>) -> Vec<GroupOffsets> {
    let mut by_group: BTreeMap<String, Vec<CommittedOffset>> = BTreeMap::new();
    for (of, start) in starts {
        let (topic, partition) = Id::of_partition(of.partition);
        let position = CommittedOffset {
            topic,
            partition,
            offset: start.get(),
            metadata: String::new(),
            position: None,
        };
        by_group.entry(of.group.to_string()).or_default().push(position);
    }
    let entry = |(group, offsets)| GroupOffsets {
        group,
        shard,
        transactional: false,
        is_noted: false,
        offsets,
    };
    by_group.into_iter().map(entry).collect()
}

fn uploaded_end(parts: &CatalogParts, partition: &Partition) -> Option<i64> {
    let (epochs, log_end) =
        partition.with_log(|log| (log.epoch_entries().to_vec(), log.log_end_offset()))?;
    let lineage = Lineage { epochs: &epochs, log_end };
    let last = parts.remote.metadata.with_index(partition.id(), |index| index.last_offset(lineage));
    Some(last.ok()??.next().get())
}

/// Reports the transaction commits that this broker has coordinated since the commit journal
/// position `after`, for the restore catalog.
pub(crate) async fn commits(parts: &CatalogParts, after: Option<JournalPosition>) -> CommitsReport {
    // The note and the markers of a transaction on object topics each wait for a round.
    let rounds = if has_object_topics(&parts.node_context.image()) { 4 } else { 0 };
    let timeout = SETTLE_TIMEOUT + parts.round_interval() * rounds;
    let broker = (&*parts.node_context, &*parts.transactions);
    mark_reports::commits(broker, CATALOG_READER, after, timeout).await
}
