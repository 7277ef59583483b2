//! Compares mirrors with their source, record by record.
//!
//! Keld brokers return a [`Digest`] of their logs, so only offset ranges that differ are read.
//! Batches with equal offsets and CRC are equal. Batches that compaction rewrote are compared by
//! record, and one side may lack some.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use keld_client::{Admin, ClientError, SharedLog};
use keld_config::Properties;
use keld_links::Digest;
use keld_node_requests::DigestLog;
use keld_record::{Record, RecordBatch};
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use serde::Serialize;

use super::read_link_state;
use crate::command_error::Failure;
use crate::node_requests;
use crate::partition_readers::PartitionReaders;
use crate::shared_arguments::{java_client_config, other_cluster_admin};
use crate::text_formatting::plural;

/// The maximum number of partitions compared concurrently.
const READERS_MAX: usize = 4;
/// The maximum number of records held in memory while a mirror topic is compared with its source.
/// Records are buffered wherever the two logs have different batch boundaries.
const BUFFERED_RECORDS_MAX: usize = 1_000_000;
/// The number of offsets per checksum (digest) when a mirror topic is compared with its source. If
/// the two digests of a range differ, even through a single byte, the whole range is read and
/// compared.
const DIGEST_RANGE: i64 = 16_384;

/// A request to compare mirror topics with their source topics, with the settings for connecting to
/// the source cluster.
#[derive(Clone, Debug)]
pub struct VerifyRequest {
    /// The name of the cluster link whose mirror topics are verified.
    pub link: String,
    /// The mirror topics to compare with their source. An empty list selects all mirror topics of
    /// the cluster link.
    pub topics: Vec<TopicName>,
    /// The bootstrap servers of the source cluster. They override the address in
    /// `source_properties` and the one stored with the cluster link.
    pub from: Option<String>,
    /// The Kafka client properties for connecting to the cluster link's source cluster.
    pub source_properties: Properties,
}

/// The result of comparing mirror topics with their source topics.
#[derive(Debug)]
pub struct Verification {
    /// The result of comparing each mirror partition with its source partition.
    pub partitions: Vec<PartitionComparison>,
    /// A warning for each mirror partition whose log starts at a later offset than that of its
    /// source partition.
    pub warnings: Vec<String>,
    /// The error to report if the mirror topics differ from their source topics in records or
    /// partition counts.
    pub failure: Option<Failure>,
}

/// The result of comparing one mirror partition with its source partition.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionComparison {
    topic: String,
    partition: i32,
    records: i64,
    /// The offset of the first record that differs between the mirror and its source, or that only
    /// one of them has.
    differs_at: Option<i64>,
    /// The number of offsets at the start of the log that the source partition still retains but
    /// its mirror has deleted.
    missing_at_start: i64,
    /// The number of offsets at the end of the source partition that have not been mirrored yet.
    missing_at_end: i64,
}

/// Compares the records of mirror topics with those of their topics on the source cluster.
pub async fn verify(own: &Admin, verify: &VerifyRequest) -> Result<Verification, Failure> {
    let env = own.client().env();
    let options = read_link_state::link(own, &verify.link).await?;
    let prefix = options.get("prefix").cloned().unwrap_or_default();
    let settings = &verify.source_properties;
    let servers = verify.from.as_deref().or(settings.get("bootstrap.servers"));
    let servers = servers.or(options.get("bootstrap.servers").map(String::as_str));
    let source = other_cluster_admin(
        env,
        java_client_config(servers.unwrap_or_default(), settings, "keld")?,
    );
    let mirrors = read_link_state::mirrors(own).await?;
    let named: BTreeSet<TopicName> = verify.topics.iter().cloned().collect();
    let is_selected = |(name, link): &(&TopicName, &String)| {
        **link == verify.link && (named.is_empty() || named.contains(*name))
    };
    let names: Vec<TopicName> =
        mirrors.iter().filter(is_selected).map(|(it, _)| it.clone()).collect();
    if names.is_empty() {
        let missing = if named.is_empty() { "no mirrors" } else { "no such mirror" };
        return Err(Failure::failed(format!("link {} has {missing}", verify.link))
            .with_hint(read_link_state::describe_hint(&verify.link)));
    }

    let mut incomplete = Vec::new();
    for name in named.iter().filter(|name| mirrors.get(*name) != Some(&verify.link)) {
        incomplete.push(format!("{name} is not a mirror of link {}", verify.link));
    }
    if named.is_empty() {
        let status = read_link_state::status(own, &verify.link, &mirrors).await?;
        let missing = status.missing_mirrors();
        incomplete.extend(missing.map(|(name, problem)| format!("{name}: {}", problem.message)));
    }

    let source_name =
        |name: &TopicName| keld_links::source_name(name, &prefix).unwrap_or_else(|| name.clone());
    let described = own.describe_topics(&names).await?;
    let compacted = compacted(own, &names).await?;
    // One request fills the cache for the lookups below.
    let source_names: Vec<TopicName> = names.iter().map(source_name).collect();
    source.client().refresh_topics(source_names, false).await?;

    let mut pairs = Vec::new();
    for (name, topic) in described {
        let is_compacted = compacted.contains(name.as_str());
        let there = source_name(&name);
        let partitions = topic?.partitions;
        let at_source = source.client().topic(&there, false).await?.partitions.len();
        if at_source != partitions.len() {
            let here = partitions.len();
            incomplete
                .push(format!("{name}: partition count {here} here, {at_source} at the source"));
        }
        for partition in partitions.into_iter().take(at_source) {
            pairs.push((there.clone(), name.clone(), partition.index, is_compacted));
        }
    }
    let readers = &[PartitionReaders::new(source.client()), PartitionReaders::new(own.client())];
    let compare =
        |(there, here, index, is_compacted): (TopicName, TopicName, PartitionIndex, bool)| {
            let (source, own) = (source.clone(), own.clone());
            async move {
                let pair = Pair {
                    source,
                    own,
                    there: TopicPartition::new(there, index),
                    here: TopicPartition::new(here, index),
                    is_compacted,
                };
                pair.compare(readers).await
            }
        };
    let mut partitions: Vec<PartitionComparison> =
        stream::iter(pairs).map(compare).buffer_unordered(READERS_MAX).try_collect().await?;
    partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    if partitions.iter().any(|it| it.differs_at.is_some()) {
        let failure = Some(Failure::failed("the mirror differs from its source"));
        return Ok(Verification { partitions, warnings: Vec::new(), failure });
    }
    let warnings = partitions.iter().filter(|it| it.missing_at_start > 0).map(|it| {
        format!(
            "warning: {}-{} starts {} after the source's; compare the retention of both",
            it.topic,
            it.partition,
            plural(it.missing_at_start, "offset")
        )
    });
    let failure = (!incomplete.is_empty()).then(|| {
        Failure::failed(incomplete.join("; "))
            .with_hint(read_link_state::describe_hint(&verify.link))
    });
    Ok(Verification { warnings: warnings.collect(), partitions, failure })
}

async fn compacted(admin: &Admin, names: &[TopicName]) -> Result<BTreeSet<String>, Failure> {
    let topics: Vec<_> =
        names.iter().map(|it| read_link_state::topic_resource(it.as_str())).collect();
    let mut policies = admin.describe_config(&topics, "cleanup.policy").await?;
    policies.retain(|_, entry| entry.value.as_ref().is_some_and(|it| it.contains("compact")));
    Ok(policies.into_keys().map(|topic| topic.name).collect())
}

/// One of the two logs that a mirror verification compares: either the source partition or its
/// mirror.
struct Side {
    log: SharedLog,
    next: Offset,
    end: Offset,
    batches: VecDeque<RecordBatch>,
}

/// The reason why the comparison of a mirror partition with its source ended early.
enum Interruption {
    /// The batch at this offset is corrupt.
    Unreadable(Offset),
    Failed(Failure),
}

impl From<ClientError> for Interruption {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Records { offset, .. } => Self::Unreadable(offset),
            error => Self::Failed(error.into()),
        }
    }
}

impl Side {
    async fn first(&mut self) -> Result<Option<&RecordBatch>, ClientError> {
        while self.batches.is_empty() && self.next < self.end {
            let read = self.log.stored_batches_for(self.next, IsolationLevel::ReadUncommitted);
            let read = read.await?;
            self.next = read.next;
            self.batches.extend(read.batches);
        }
        let end = self.end;
        Ok(self.batches.front().filter(|batch| batch.header().base_offset < end))
    }
}

/// A partition on a cluster link's source cluster and its local mirror, which are to be compared.
struct Pair {
    source: Admin,
    own: Admin,
    there: TopicPartition,
    here: TopicPartition,
    is_compacted: bool,
}

impl Pair {
    /// Compares the records at the offsets that both the mirror and its source have.
    async fn compare(
        self,
        readers: &[PartitionReaders; 2],
    ) -> Result<PartitionComparison, Failure> {
        let lent = [readers[0].open(&self.there), readers[1].open(&self.here)];
        let logs = [lent[0].log.clone(), lent[1].log.clone()];
        // The mirror is asked first, so that it cannot seem to be ahead of the source.
        let (own_start, own_end) = (logs[1].start().await?, logs[1].end().await?);
        let (source_start, source_end) = (logs[0].start().await?, logs[0].end().await?);
        let (start, end) = (own_start.max(source_start), own_end.min(source_end));
        let done = |records, difference: Option<Offset>| PartitionComparison {
            topic: self.here.topic.to_string(),
            partition: self.here.partition.get(),
            records,
            differs_at: difference
                .or((own_end > source_end).then_some(source_end))
                .map(Offset::get),
            missing_at_start: (own_start.get() - source_start.get()).max(0),
            missing_at_end: (source_end.get() - own_end.get()).max(0),
        };
        let digest = futures_util::future::try_join(
            digest(&self.source, &self.there, start, end),
            digest(&self.own, &self.here, start, end),
        );
        let (Some(one), Some(other)) = digest.await? else {
            let (records, difference) = self.read(&logs, start, end).await?;
            return Ok(done(records, difference));
        };
        let records = other.stretches.values().map(|stretch| stretch.records).sum();
        for number in one.differing(&other) {
            let from = Offset::new(number.saturating_mul(DIGEST_RANGE)).max(start);
            let to = Offset::new(number.saturating_add(1).saturating_mul(DIGEST_RANGE)).min(end);
            if let (_, Some(at)) = self.read(&logs, from, to).await? {
                return Ok(done(records, Some(at)));
            }
        }
        // An unreadable batch is in no checksum.
        let damage = [&one, &other].into_iter().find(|digest| digest.damage.is_some());
        Ok(done(records, damage.map(|digest| digest.next)))
    }

    /// Reads a range of offsets from both the mirror and its source. Returns its record count and
    /// the first offset that differs.
    async fn read(
        &self,
        logs: &[SharedLog; 2],
        from: Offset,
        to: Offset,
    ) -> Result<(i64, Option<Offset>), Failure> {
        let side = |log: &SharedLog| Side {
            log: log.clone(),
            next: from,
            end: to,
            batches: VecDeque::new(),
        };
        let mut records = 0;
        match compare(&mut [side(&logs[0]), side(&logs[1])], &mut records, self.is_compacted).await
        {
            Ok(difference) => Ok((records, difference)),
            Err(Interruption::Unreadable(offset)) => Ok((records, Some(offset))),
            Err(Interruption::Failed(failure)) => Err(failure),
        }
    }
}

/// Asks the leader of `partition` for a digest (checksum) of its log between the offsets `start`
/// and `end`. Returns `None` if that broker does not provide digests.
async fn digest(
    admin: &Admin,
    partition: &TopicPartition,
    start: Offset,
    end: Offset,
) -> Result<Option<Digest>, Failure> {
    let client = admin.client();
    client.topic(&partition.topic, false).await?;
    let known = client.partition(&partition.topic, partition.partition);
    let Some(leader) = known.and_then(|known| known.leader) else { return Ok(None) };
    let mut digest = Digest::new(start, DIGEST_RANGE);
    while digest.next < end && digest.damage.is_none() {
        let from = digest.next;
        let request = DigestLog {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            from: from.get(),
            to: end.get(),
            each: DIGEST_RANGE,
        };
        match node_requests::ask(admin, leader, &request).await {
            Ok(Some(Some(rest))) => digest.append(rest),
            Err(error) if !node_requests::is_outdated(&error) => return Err(error.into()),
            _no_digest => return Ok(None),
        }
        if digest.next == from {
            break;
        }
    }
    Ok(Some(digest))
}

async fn compare(
    sides: &mut [Side; 2],
    records: &mut i64,
    is_compacted: bool,
) -> Result<Option<Offset>, Interruption> {
    let start = sides[0].next;
    loop {
        let [one, other] = &mut *sides;
        let place = |batch: Option<&RecordBatch>| {
            batch.map(|batch| {
                let header = batch.header();
                (header.base_offset, header.last_offset(), header.crc)
            })
        };
        match (place(one.first().await?), place(other.first().await?)) {
            (None, None) => return Ok(None),
            (Some(a), Some(b)) if a == b => {
                let batch = one.batches.pop_front();
                other.batches.pop_front();
                *records += batch.map_or(0, |batch| i64::from(batch.header().record_count));
            }
            _ => {
                let [one, other] = read_until_aligned(sides).await?;
                *records += i64::try_from(other.len()).unwrap_or(0);
                if let Some(at) = difference(&one, &other, start, is_compacted) {
                    return Ok(Some(at));
                }
            }
        }
    }
}

type Records = BTreeMap<Offset, Record>;

/// Reads records from a mirror partition and from its source partition, whose batch boundaries
/// differ, until a batch ends at the same offset in both.
async fn read_until_aligned(sides: &mut [Side; 2]) -> Result<[Records; 2], Interruption> {
    let mut records = [Records::new(), Records::new()];
    let mut ends = [Offset::ZERO; 2];
    loop {
        let behind = usize::from(ends[1] < ends[0]);
        let side = &mut sides[behind];
        match side.first().await? {
            Some(_) => {
                let Some(batch) = side.batches.pop_front() else { continue };
                ends[behind] = batch.header().next_offset();
                let unreadable = |_| Interruption::Unreadable(batch.header().base_offset);
                for record in batch.records().map_err(unreadable)? {
                    let record = record.map_err(unreadable)?;
                    records[behind].insert(record.offset, record);
                }
            }
            None => ends[behind] = Offset::new(i64::MAX),
        }
        if ends[0] == ends[1] || records[0].len() + records[1].len() > BUFFERED_RECORDS_MAX {
            return Ok(records);
        }
    }
}

/// Returns the first offset at which the records of a mirror and its source differ. If the topic is
/// compacted, either may lack records.
fn difference(one: &Records, other: &Records, start: Offset, is_compacted: bool) -> Option<Offset> {
    let offsets: BTreeSet<&Offset> = one.keys().chain(other.keys()).collect();
    let differs = |offset: &&&Offset| match (one.get(**offset), other.get(**offset)) {
        (Some(one), Some(other)) => one != other,
        _ => !is_compacted,
    };
    offsets.iter().filter(|offset| ***offset >= start).find(differs).map(|offset| **offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_that_differ_are_found_and_compacted_ones_may_be_missing() {
        let records = |values: &[(i64, &str)]| -> Records {
            let record = |(offset, value): &(i64, &str)| {
                let (offset, value) = (Offset::new(*offset), Some(value.to_string().into()));
                (offset, Record { offset, timestamp: 0, key: None, value, headers: Vec::new() })
            };
            values.iter().map(record).collect()
        };
        let all = records(&[(3, "a"), (4, "b"), (5, "c")]);
        let compacted = records(&[(3, "a"), (5, "c")]);
        let flipped = records(&[(3, "a"), (4, "b"), (5, "d")]);
        let start = Offset::ZERO;
        assert_eq!(difference(&all, &all, start, false), None);
        assert_eq!(difference(&all, &compacted, start, false), Some(Offset::new(4)));
        assert_eq!(difference(&all, &compacted, start, true), None);
        assert_eq!(difference(&all, &flipped, start, true), Some(Offset::new(5)));
        assert_eq!(difference(&all, &compacted, Offset::new(5), false), None);
    }
}
