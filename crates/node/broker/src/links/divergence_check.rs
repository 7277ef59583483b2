//! Compares a local log with the source's before a link appends to it or truncates it.
//!
//! Truncation by leader epoch assumes that an offset and an epoch identify one record. That is false
//! for an unrelated topic of the same name, and for a source that was restored from a backup and
//! written to again. The check samples up to three batches: the last local one, the last one that the
//! epochs say is shared, and the first one.

use super::broker_handles::Shared;
use super::link::Link;
use super::{local_replica_reads, source_cluster_requests};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt};
use keld_client::{Client, ClientError};
use keld_links::{History, SourceLeader, has_epochs_of_mirrors};
use keld_log::PartitionLog;
use keld_record::{Record, RecordBatch, stored_batches};
use keld_replication::{Partition, Role};
use keld_types::{ErrorCode, LeaderEpoch, Offset, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The number of mirror partitions whose logs are compared with the source cluster's concurrently.
/// Each comparison holds two batches in memory.
pub(super) const CONCURRENCY: usize = 32;

/// Checks whether the local partitions of `topic` have diverged from a cluster link's source
/// cluster. Covers the partitions that this broker leads and returns the results by partition
/// index. Changes nothing.
pub(super) async fn of_topic(
    shared: &Shared,
    link: &Link,
    topic: &TopicName,
) -> BTreeMap<i32, History> {
    let Some(local) = shared.partitions.topic(topic.as_str()) else { return BTreeMap::new() };
    let led = local.partitions.values().filter(|it| matches!(it.role(), Role::Leader(_)));
    let led: Vec<Arc<Partition>> = led.cloned().collect();
    if led.is_empty() {
        return BTreeMap::new();
    }
    let source = source_topic(shared, link, topic).await;
    let source = &source;
    let verdicts = stream::iter(led).map(|partition| async move {
        let index = partition.topic_partition().partition;
        let leader = source.as_ref().map_err(History::clone).and_then(|topic| {
            let there = topic.partitions.iter().find(|there| there.index == index);
            let there = there.ok_or_else(|| {
                History::Conflict("the source has no such partition; add it there".to_owned())
            })?;
            source_cluster_requests::leader_of(topic, there).map_err(History::Unknown)
        });
        let verdict = match leader {
            Ok(leader) => compare(shared, link.source.client(), &partition, &leader)
                .await
                .unwrap_or_else(|error| History::Unknown(error.to_string())),
            Err(verdict) => verdict,
        };
        (index.get(), verdict)
    });
    verdicts.buffered(CONCURRENCY).collect().await
}

/// Fetches the source cluster's metadata for `topic`. If that fails, the `Err` value is the log
/// comparison result to report for every partition of the topic.
async fn source_topic(
    shared: &Shared,
    link: &Link,
    topic: &TopicName,
) -> Result<keld_client::TopicMetadata, History> {
    let name = link.source_name(topic).ok_or_else(|| {
        History::Conflict(format!("the name lacks the link's prefix {}", link.config.prefix))
    })?;
    if let Some(reason) = link.inactive_reason() {
        return Err(History::Unknown(reason));
    }
    let metadata = link.source.client().refresh_topics([name.clone()], false).await;
    let metadata = metadata.map_err(|error| History::Unknown(error.to_string()))?;
    if let Some(reason) = shared.wrong_cluster(&link.config, &metadata) {
        return Err(History::Conflict(reason));
    }
    metadata.topics.get(&name).cloned().ok_or_else(|| match metadata.refused.get(&name) {
        Some(error) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            History::Unknown(error.to_string())
        }
        _ => History::Conflict(format!("the source has no topic {name}")),
    })
}

/// Compares `partition` with the log of the source's `leader`. An error means that the source broker
/// did not answer.
pub(super) async fn compare(
    shared: &Shared,
    client: &Client,
    partition: &Arc<Partition>,
    leader: &SourceLeader,
) -> Result<History, ClientError> {
    let check = Check { shared, client, partition, leader };
    let Some(offsets) = partition.offsets() else {
        return Ok(History::Unknown("the log directory is offline".to_owned()));
    };
    let (start, end) = (offsets.log_start, offsets.log_end);
    if start >= end {
        return Ok(History::Compatible);
    }
    if let Sample::Verdict(verdict) = check.sample(end + -1).await? {
        return Ok(verdict);
    }
    let shared_end = match check.shared_end().await? {
        Ok(shared_end) => shared_end,
        Err(reason) => return Ok(History::Unknown(reason)),
    };
    if shared_end > start {
        let first = match check.sample(shared_end + -1).await? {
            Sample::Verdict(verdict) => return Ok(verdict),
            Sample::Uncommitted => {
                let reason = format!("the source has not committed offset {} yet", shared_end + -1);
                return Ok(History::Unknown(reason));
            }
            Sample::NoOverlap { source_start } => start.max(source_start),
        };
        if let Sample::Verdict(verdict) = check.sample(first).await? {
            return Ok(verdict);
        }
    }
    let epochs = [leader.epoch, partition.leader_and_epoch().1];
    Ok(match epochs.into_iter().any(has_epochs_of_mirrors) {
        true => History::Compatible,
        false => History::Disjoint,
    })
}

struct Check<'a> {
    shared: &'a Shared,
    client: &'a Client,
    partition: &'a Arc<Partition>,
    leader: &'a SourceLeader,
}

/// The result of comparing a local log with the source cluster's log at one offset.
enum Sample {
    Verdict(History),
    /// The logs cannot be compared at this offset, because it is at or above the source cluster's
    /// high watermark.
    Uncommitted,
    /// The mirror's log and the source cluster's log could not be compared at this offset, because
    /// one cluster has deleted the records or their leader epochs differ.
    NoOverlap {
        source_start: Offset,
    },
}

impl Check<'_> {
    async fn sample(&self, offset: Offset) -> Result<Sample, ClientError> {
        let unknown = |reason| Ok(Sample::Verdict(History::Unknown(reason)));
        let Some(data) =
            source_cluster_requests::first_batch(self.client, self.leader, offset).await?
        else {
            return unknown("the source's response lacks the partition".to_owned());
        };
        let no_overlap = Sample::NoOverlap { source_start: Offset::new(data.log_start_offset) };
        match data.error_code {
            ErrorCode::NONE if data.high_watermark <= offset.get() => {
                return Ok(Sample::Uncommitted);
            }
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_OUT_OF_RANGE => return Ok(no_overlap),
            code => return unknown(source_cluster_requests::refusal(code, &self.leader.topic)),
        }
        let bytes = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let Some(remote) = first_of(bytes) else {
            // A source responds without records while it downloads them.
            if source_cluster_requests::is_remote(self.client, self.leader, offset).await? {
                return unknown(format!(
                    "the source is still reading offset {offset} from remote storage"
                ));
            }
            return Ok(no_overlap);
        };
        let local = match self.local_batch(offset.max(remote.header().base_offset)).await {
            Ok(local) => local,
            Err(reason) => return unknown(reason),
        };
        Ok(local
            .and_then(|local| compare_batches(&local, &remote))
            .map_or(no_overlap, Sample::Verdict))
    }

    /// The local batch that holds `offset`, or the next one after it.
    async fn local_batch(&self, offset: Offset) -> Result<Option<RecordBatch>, String> {
        if self.partition.offsets().is_some_and(|offsets| offset >= offsets.log_end) {
            return Ok(None);
        }
        let read = local_replica_reads::read(
            self.shared,
            self.partition,
            offset,
            1,
            PartitionLog::log_end_offset,
        );
        Ok(first_of(read.await?.bytes))
    }

    /// The offset up to which the local log and the source cluster's log have the same leader
    /// epochs (KIP-101, KIP-279).
    async fn shared_end(&self) -> Result<Result<Offset, String>, ClientError> {
        let mut epoch = self.partition.with_log(|log| log.latest_epoch());
        // The epoch falls with each turn, so this ends.
        while let Some(asked) = epoch.filter(|epoch| *epoch != LeaderEpoch::NONE) {
            // The source has no end offset for an epoch above its current one.
            let asked = asked.min(self.leader.epoch);
            let query = [(self.leader, asked)];
            let ends = source_cluster_requests::epoch_ends(self.client, self.leader.broker, &query)
                .await?;
            let remote = match ends.into_iter().next().map(|(_, end)| end) {
                Some(Ok(Some(remote))) if remote.leader_epoch <= asked => remote,
                Some(Err(reason)) => return Ok(Err(reason)),
                _ => break,
            };
            let local =
                self.partition.with_log(|log| log.end_offset_for_epoch(remote.leader_epoch));
            let Some(local) = local.flatten() else { break };
            if local.leader_epoch >= remote.leader_epoch {
                return Ok(Ok(local.end_offset.min(remote.end_offset)));
            }
            epoch = Some(local.leader_epoch);
        }
        Ok(Ok(Offset::ZERO))
    }
}

fn first_of(bytes: Bytes) -> Option<RecordBatch> {
    stored_batches(bytes).next()?.ok()
}

/// Checks whether a local batch and a batch of the source cluster hold the same records. Returns
/// `None` if they are of different leader epochs or have no offset in common. Compaction rewrites
/// batches, so if the checksums differ, the records that both still have are compared.
fn compare_batches(local: &RecordBatch, remote: &RecordBatch) -> Option<History> {
    let (one, other) = (local.header(), remote.header());
    if one.partition_leader_epoch != other.partition_leader_epoch {
        return None;
    }
    if (one.base_offset, one.crc) == (other.base_offset, other.crc) {
        return Some(History::Shared);
    }
    let records = |batch: &RecordBatch| -> Option<BTreeMap<Offset, Record>> {
        batch.records().ok()?.map(|record| record.ok().map(|it| (it.offset, it))).collect()
    };
    let (local, remote) = (records(local)?, records(remote)?);
    let mut common = local.iter().filter(|(offset, _)| remote.contains_key(offset)).peekable();
    common.peek()?;
    Some(match common.find(|(offset, record)| remote.get(offset) != Some(record)) {
        None => History::Shared,
        Some((offset, _)) => History::Conflict(format!(
            "the source has a different record at offset {offset}, so the two logs have different \
             histories"
        )),
    })
}
