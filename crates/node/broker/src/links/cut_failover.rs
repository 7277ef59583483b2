//! This broker's part of a failover at a link's cut (`docs/design/failover.md`).

use super::broker_handles::Shared;
use super::link::Link;
use super::mirror_ends::mirror_ends;
use super::stored_cut::{CutLog, StoredCut};
use super::{cut_holds, local_replica_reads, saved_records};
use crate::controller_client::OFFSETS_TOPIC;
use crate::coordinators::transactions::has_transactions;
use futures_util::future::join_all;
use keld_catalog::PartitionCut;
use keld_coordinator::{GroupShard, OffsetOrigin, Reply, StoredOffset};
use keld_links::{MirrorOptions, NameFilter};
use keld_log::{PartitionLog, TruncationCause};
use keld_node_requests::{AppliedCut, CutStep};
use keld_record::{ControlRecord, EndTxnMarker, RecordBatch, stored_batches};
use keld_replication::Partition;
use keld_types::{
    BrokerId, GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const READ_BYTES: usize = 1 << 20;

/// One group's offsets at the cut, each with its metadata.
type GroupCut<'a> = BTreeMap<TopicPartition, (Offset, &'a str)>;

/// Returns `None` if the link has no cut.
pub(super) async fn apply(
    shared: &Shared,
    link: &Link,
    step: CutStep,
) -> Result<Option<AppliedCut>, String> {
    if !link.config.has_pipes || !CutLog::exists(shared) {
        return Ok(None);
    }
    let mut log = CutLog::new(shared);
    let read = log.read(Duration::ZERO).await.map_err(|error| error.to_string())?;
    let Some(mut stored) = read.filter(|it| it.is_valid(shared, &link.name)) else {
        return Ok(None);
    };

    if step != CutStep::Preview {
        if !stored.is_final {
            let chosen = StoredCut { is_final: true, ..StoredCut::clone(&stored) };
            if !log.replace(Some(chosen.clone())).await.map_err(|error| error.to_string())? {
                return Err("another broker has changed the cut".to_owned());
            }
            stored = Arc::new(chosen);
        }
        cut_holds::apply(shared, link, Some(Arc::clone(&stored)));
    }

    let age = stored.age(shared.node_context.env.clock.wall_ms());
    let mut applied = AppliedCut { age, ..AppliedCut::default() };
    let mirrors = shared.mirrors(&link.name);
    let image = shared.node_context.image();
    let names = match step {
        CutStep::MoveGroups => vec![TopicName::new(OFFSETS_TOPIC)],
        CutStep::Preview | CutStep::Truncate => mirrors.keys().cloned().collect(),
    };
    for topic in names.iter().filter_map(|name| image.topic(name)) {
        applied.unfinished.extend(topic.partitions.keys().map(|it| format!("{}-{it}", topic.name)));
    }

    if step == CutStep::MoveGroups {
        move_groups(shared, link, (&stored, &mirrors), &mut applied).await?;
    } else {
        let led: Vec<_> = shared.led(&mirrors).map(|(partition, _)| partition).collect();
        for partition in led {
            let cut = stored.partition(partition.topic_partition());
            truncate(shared, &partition, cut, step, &mut applied).await?;
        }
    }
    Ok(Some(applied))
}

/// Truncates at the first commit marker from the cut's end on. The records before it are plain, or in
/// transactions that the failover aborts.
async fn truncate(
    shared: &Shared,
    partition: &Arc<Partition>,
    cut: PartitionCut,
    step: CutStep,
    applied: &mut AppliedCut,
) -> Result<(), String> {
    let at = partition.topic_partition();
    let Some(position) = partition.mirror_position() else { return Ok(()) };
    let end = Offset::new(cut.end);
    let marker = first_commit(shared, partition, end).await?;

    let mut target = position.fetch_offset;
    if let Some(marker) = marker {
        // A replica has no hold until its broker has read the cut.
        let compacted = partition.with_log(|log| log.compacted_end()).flatten();
        let stable = cut.stable.map_or(marker, Offset::new);
        if compacted.is_some_and(|it| it > stable) || position.log_start > end {
            applied.defects.push(format!("{at} was compacted or trimmed beyond the cut"));
        } else {
            target = marker;
        }
    }

    if target < position.fetch_offset {
        if step == CutStep::Truncate {
            let saved =
                saved_records::save(shared, partition, (target, &position), TruncationCause::Link);
            // The failover reports these records as dropped, so a full disk need not hold it up.
            let saved = saved.await.unwrap_or_else(|reason| {
                tracing::error!(partition = %at, reason, "the cut drops records without a copy");
                None
            });
            let mirror = Arc::clone(partition);
            let work = move || mirror.truncate_mirror(&position, target);
            if saved_records::remove_from_log(shared, partition, saved, work).await?.is_none() {
                return Ok(());
            }
        }
        let dropped = position.fetch_offset.get() - target.get();
        *applied.dropped.entry(at.topic.to_string()).or_default() += dropped;
    }
    if step == CutStep::Preview || partition.all_replicas_end_at(target) {
        applied.unfinished.remove(&at.to_string());
    }
    Ok(())
}

async fn first_commit(
    shared: &Shared,
    partition: &Arc<Partition>,
    mut from: Offset,
) -> Result<Option<Offset>, String> {
    if !has_transactions(partition) {
        return Ok(None);
    }
    let end = partition.with_log(|log| log.log_end_offset()).unwrap_or(Offset::ZERO);
    while from < end {
        let read = local_replica_reads::read(
            shared,
            partition,
            from,
            READ_BYTES,
            PartitionLog::log_end_offset,
        );
        let before = from;
        for batch in stored_batches(read.await?.bytes).map_while(Result::ok) {
            if batch.header().is_control() && is_commit(&batch) {
                return Ok(Some(batch.header().base_offset));
            }
            from = batch.header().next_offset();
        }
        if from == before {
            break;
        }
    }
    Ok(None)
}

fn is_commit(batch: &RecordBatch) -> bool {
    let marker = || {
        let control = ControlRecord::from_record(&batch.records().ok()?.next()?.ok()?).ok()?;
        EndTxnMarker::from_control_record(&control).ok()?
    };
    marker().is_some_and(|marker| marker.committed)
}

/// Gives the groups that this broker coordinates their offsets at the cut.
async fn move_groups(
    shared: &Shared,
    link: &Link,
    (stored, mirrors): (&StoredCut, &BTreeMap<TopicName, MirrorOptions>),
    applied: &mut AppliedCut,
) -> Result<(), String> {
    let names: BTreeMap<_, _> = stored
        .mirrors
        .iter()
        .map(|(name, it)| (it.source_id, TopicName::new(name.as_str())))
        .collect();
    let mut wanted: BTreeMap<GroupId, GroupCut<'_>> = BTreeMap::new();
    for group in &stored.cut.groups {
        let offsets = group.offsets.iter().filter_map(|it| {
            let topic = names.get(&it.topic).filter(|it| mirrors.contains_key(*it))?;
            let at = TopicPartition::new(topic.clone(), PartitionIndex::new(it.partition));
            Some((at, (Offset::new(it.offset), it.metadata.as_str())))
        });
        wanted.insert(GroupId::new(group.group.as_str()), offsets.collect());
    }

    let mut shards = BTreeSet::new();
    for partition in
        shared.partitions.topic(OFFSETS_TOPIC).iter().flat_map(|it| it.partitions.keys())
    {
        let listed = |shard: &GroupShard| shard.list_groups(&[], &[]);
        let Ok(groups) = shared.groups.read_shard_at(*partition, listed) else { continue };
        shards.insert(*partition);
        for listed in groups {
            wanted.entry(GroupId::new(&*listed.group_id)).or_default();
        }
    }
    let chosen = NameFilter::new(&link.config.groups, &link.config.groups_exclude);
    wanted.retain(|group, _| {
        chosen.has(group.as_str()) && shards.contains(&shared.groups.partition_of(group.as_str()))
    });

    let partitions: BTreeSet<_> = wanted.values().flat_map(BTreeMap::keys).cloned().collect();
    let mut ends = mirror_ends(shared, partitions.iter().cloned().collect()).await;
    let image = shared.node_context.image();
    for at in partitions {
        match image.partition_of(&at.topic, at.partition) {
            // The truncation has already reported such a partition.
            Some(it) if it.leader == BrokerId::NONE => drop(ends.insert(at, Offset::new(i64::MAX))),
            Some(_) if !ends.contains_key(&at) => {
                return Err(format!("the leader of {at} does not respond"));
            }
            _ => {}
        }
    }

    let mut moves = Vec::new();
    for (group, offsets) in &wanted {
        let asked = shared.groups.ask(group.as_str(), |shard, token, now| {
            let mut writes = writes(shard, group, (offsets, &ends), (stored, mirrors), now.wall_ms);
            let count = writes.len();
            writes.retain(|at, _| !shard.is_consuming(group, &at.topic));
            if writes.len() < count {
                applied
                    .defects
                    .push(format!("group {group} has members here, so it keeps its offsets"));
            }
            shard.store_offsets(group, &writes, token, now)
        });
        moves.push(async move { (group, asked.reply().await) });
    }
    for (group, reply) in join_all(moves).await {
        match reply {
            Reply::Error(code) if code.is_retriable() => {
                return Err(format!("cannot store the offsets of group {group}: {code}"));
            }
            // Without offsets at the cut, it may be a share group.
            Reply::Error(code) if !wanted[group].is_empty() => {
                applied
                    .defects
                    .push(format!("group {group} lacks its offsets at the cut ({code})"));
            }
            _ => {}
        }
    }
    for index in shards {
        applied.unfinished.remove(&format!("{OFFSETS_TOPIC}-{index}"));
    }
    Ok(())
}

/// The offsets to store for `group`. It gets none if it has moved to this cluster.
fn writes(
    shard: &GroupShard,
    group: &GroupId,
    (at_cut, ends): (&GroupCut<'_>, &BTreeMap<TopicPartition, Offset>),
    (cut, mirrors): (&StoredCut, &BTreeMap<TopicName, MirrorOptions>),
    now_ms: i64,
) -> BTreeMap<TopicPartition, StoredOffset> {
    let mut here = shard.stored_offsets(group);
    here.retain(|at, _| mirrors.contains_key(&at.topic));
    let has_moved = here.iter().any(|(at, it)| {
        matches!(it.origin, OffsetOrigin::OnMirror(epoch, _) if epoch == mirrors[&at.topic].epoch_min)
    });
    if has_moved {
        return BTreeMap::new();
    }

    // A copied offset that the cut lacks was committed after it. Without one, a consumer could start at the end.
    let is_later = |at: &TopicPartition| cut.partition(at).end < i64::MAX;
    let copied = here.iter().filter(|(at, it)| it.origin == OffsetOrigin::Copied && is_later(at));
    let later = copied.map(|(at, _)| (at, (Offset::new(cut.partition(at).start), "")));
    let clamped = at_cut
        .iter()
        .filter_map(|(at, (offset, metadata))| Some((at, (*offset.min(ends.get(at)?), *metadata))));
    let mut targets: BTreeMap<_, _> = later.chain(clamped).collect();
    targets.retain(|at, (offset, metadata)| {
        here.get(*at).is_none_or(|it| (it.offset, &*it.metadata) != (*offset, *metadata))
    });

    let stored = |(offset, metadata): (Offset, &str)| StoredOffset {
        offset,
        leader_epoch: LeaderEpoch::NONE,
        metadata: metadata.into(),
        commit_timestamp_ms: now_ms,
        origin: OffsetOrigin::Copied,
    };
    targets.into_iter().map(|(at, target)| (at.clone(), stored(target))).collect()
}
