//! Diagnoses why a group is not making progress and suggests the next command.
//!
//! [`gather`] takes two samples and queries open transactions. [`diagnose`] evaluates them without any
//! I/O.
//!
//! | observation | finding |
//! |---|---|
//! | a rebalance is waiting for members | `rebalancing`, with the members |
//! | the group has no members and does not commit | `nobody` |
//! | a partition's end offset cannot be read | `leader` |
//! | a partition has records but no committed offset | `uncommitted` |
//! | the only unread records are above the last stable offset | `transaction`, with its producer |
//! | an open transaction holds the group's offsets | `transaction`, with its producer |
//! | the committed offset is below the log start offset | `deleted` |
//! | a partition is stuck, but its consumer keeps up on others or was replaced | `record` |
//! | all partitions of one member are stuck, those of others are not | `member` |
//! | no offset advances | `standing` |
//! | one of several partitions has most of the writes and of the lag | `hot-partition` |
//! | the group has a backlog, and the produce rate exceeds the consume rate | `slow` |

mod diagnose;
mod message_fragments;
mod pending_offsets;
mod stalls;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, TransactionFilter};
use keld_types::{GroupId, IsolationLevel, ProducerId, TopicPartition, TransactionalId};
use serde::{Serialize, Serializer};

use self::pending_offsets::PendingOffsets;
use super::group_types::check_exists;
use super::lag::LagOptions;
use super::lag_sampling::{GroupSample, SAMPLE_INTERVAL, Unread, resample};
use super::skip::{SkipRequest, UnreadRecord};
use crate::command_error::Failure;
use crate::hanging_transactions;

/// The most stalled partitions whose first unread record is shown.
const STUCK_RECORDS_MAX: usize = 3;

/// A group's lag and its causes.
#[derive(Clone, Debug, Serialize)]
pub struct Diagnosis {
    /// The group ID.
    pub group: String,
    /// The total lag in offsets.
    pub lag: i64,
    /// The causes of the group's lag, most significant first. Empty if the group is making
    /// progress.
    pub findings: Vec<Finding>,
    /// The records at which the group may be stuck, after [`Self::read_stuck_records`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<UnreadRecord>,
    /// The stalled partitions of a group that reads each partition in order.
    #[serde(skip)]
    stalled: Vec<TopicPartition>,
}

impl Diagnosis {
    /// Reads the first unread record of the first stalled partitions. Returns a warning for each
    /// one that cannot be read, for example without the READ permission.
    pub async fn read_stuck_records(
        &mut self,
        admin: &Admin,
        isolation: IsolationLevel,
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for partition in self.stalled.iter().take(STUCK_RECORDS_MAX) {
            let group = GroupId::new(self.group.as_str());
            let request =
                SkipRequest { group, partition: partition.clone(), offset: None, isolation };
            match request.record(admin).await {
                Ok(record) => self.records.extend(record),
                Err(failure) => warnings.push(format!(
                    "warning: cannot show the first unread record of {partition}: {}",
                    failure.message()
                )),
            }
        }
        warnings
    }
}

/// A cause of consumer lag, and the suggested next step for the user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// A machine-readable name for this cause of consumer lag.
    pub kind: &'static str,
    /// One sentence that describes this cause of consumer lag.
    pub what: String,
    /// The command that the user should run next to investigate or fix the lag.
    pub next: String,
    /// The partitions that this cause of consumer lag affects.
    #[serde(serialize_with = "partition_names")]
    pub partitions: Vec<TopicPartition>,
}

fn partition_names<S: Serializer>(
    partitions: &[TopicPartition],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(partitions.iter().map(ToString::to_string))
}

/// An open transaction that blocks `read_committed` consumers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// The transaction's first offset.
    pub start: i64,
    /// The producer ID.
    pub producer: ProducerId,
    /// The transactional ID of the open transaction, if a transaction coordinator knows it.
    pub id: Option<TransactionalId>,
    /// The time of the open transaction's last write to the partition, in epoch milliseconds.
    pub last_ms: i64,
    /// Whether the transaction is hanging and must be aborted manually.
    pub hangs: bool,
}

/// The observations of a group from which the causes of its lag are diagnosed.
#[derive(Debug)]
struct Symptoms {
    group: GroupId,
    before: GroupSample,
    now: GroupSample,
    /// For each partition, whether the group has unread records that a `read_committed` consumer
    /// can see, and since when.
    unread: BTreeMap<TopicPartition, Unread>,
    open: BTreeMap<TopicPartition, OpenTransaction>,
    pending: Option<PendingOffsets>,
    wall_ms: i64,
}

impl Symptoms {
    /// Returns the time in milliseconds between the two samples of the group's offsets.
    fn watched_ms(&self) -> i64 {
        i64::try_from(self.now.at.saturating_sub(self.before.at).as_millis()).unwrap_or(i64::MAX)
    }

    /// Whether the group's lag in `partition` is more than transaction markers and aborted records.
    fn has_unread(&self, partition: &TopicPartition) -> bool {
        let offsets = self.now.partitions.get(partition);
        offsets.and_then(|it| it.lag(IsolationLevel::ReadUncommitted)) > Some(0)
            && self.unread.get(partition) != Some(&Unread::Nothing)
    }

    fn unread_age_ms(&self, partition: &TopicPartition) -> Option<i64> {
        match self.unread.get(partition)? {
            Unread::Since(written_ms) => Some(self.wall_ms.saturating_sub(*written_ms)),
            Unread::Nothing => None,
        }
    }

    /// Whether the group committed a new offset for `partition` between the samples.
    fn has_committed(&self, partition: &TopicPartition) -> bool {
        let committed = |sample: &GroupSample| sample.partitions.get(partition)?.committed;
        committed(&self.now) != committed(&self.before)
    }
}

/// Whether a transaction held back the last stable offset of `partition` in both samples.
fn stays_open(partition: &TopicPartition, before: &GroupSample, now: &GroupSample) -> bool {
    let both = before.partitions.get(partition).zip(now.partitions.get(partition));
    both.is_some_and(|(before, now)| {
        now.stable == before.stable && before.stable.is_some() && before.stable < before.end
    })
}

/// Diagnoses why a group is not making progress.
pub async fn explain(
    admin: &Admin,
    group: &GroupId,
    options: &LagOptions,
) -> Result<Diagnosis, Failure> {
    let symptoms = gather(admin, group.clone(), options).await?;
    let (lag, findings) = (symptoms.now.lag(options.isolation), diagnose::findings(&symptoms));

    let stalls = findings.iter().filter(|finding| {
        matches!(finding.kind, "record" | "member" | "standing") && !symptoms.now.is_share_group()
    });
    let stalled = stalls.flat_map(|finding| finding.partitions.iter().cloned()).collect();
    Ok(Diagnosis { group: group.to_string(), lag, findings, records: Vec::new(), stalled })
}

async fn gather(admin: &Admin, group: GroupId, options: &LagOptions) -> Result<Symptoms, Failure> {
    let before = GroupSample::take(admin, &group).await?;
    check_exists(&group, &before.description, !before.partitions.is_empty())?;
    let first = BTreeMap::from([(group.clone(), before.clone())]);
    let later = resample(admin, &first, options.isolation, options.watch).await;
    let mut now = later.into_values().next().ok_or(Failure::Silent)?;
    let clock = &admin.client().env().clock;
    let deadline = before.at + options.watch;
    // Most transactions end within a moment. Only one that stays open is a cause.
    let held = loop {
        let held = now.partitions.keys().filter(|partition| stays_open(partition, &before, &now));
        let held: Vec<TopicPartition> = held.cloned().collect();
        if held.is_empty() || now.at >= deadline {
            break held;
        }
        clock.sleep_until(deadline.min(now.at + SAMPLE_INTERVAL)).await;
        now = GroupSample::take(admin, &group).await?;
    };
    let unread = now.unread(admin, IsolationLevel::ReadCommitted).await?;
    let open =
        if held.is_empty() { BTreeMap::new() } else { open_transactions(admin, &held).await? };
    let pending = PendingOffsets::find(admin, &group, &now).await;
    let wall_ms = admin.client().env().clock.wall_ms();
    Ok(Symptoms { group, before, now, unread, open, pending, wall_ms })
}

/// Finds the earliest open transaction in each of the given partitions.
pub async fn open_transactions(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, OpenTransaction>, Failure> {
    let mut found: BTreeMap<TopicPartition, OpenTransaction> = BTreeMap::new();
    for (partition, producers) in admin.active_producers(partitions, None).await? {
        let open = producers.into_iter().flatten().filter_map(|producer| {
            Some(OpenTransaction {
                start: producer.transaction_start?.get(),
                producer: producer.id,
                id: None,
                last_ms: producer.last_timestamp,
                hangs: false,
            })
        });
        if let Some(first) = open.min_by_key(|open| open.start) {
            found.insert(partition, first);
        }
    }
    let producers: BTreeSet<ProducerId> = found.values().map(|open| open.producer).collect();
    if producers.is_empty() {
        return Ok(found);
    }
    let producers = producers.into_iter().collect();
    let filter = TransactionFilter { producers, ..TransactionFilter::default() };
    let names = admin.list_transactions(&filter).await?;
    let hanging = hanging_transactions::find(admin, partitions, None, i64::MAX).await?;
    for (partition, open) in &mut found {
        let name = names.iter().find(|listing| listing.producer_id == open.producer);
        open.id = name.map(|listing| listing.id.clone());
        open.hangs = hanging
            .iter()
            .any(|one| one.partition == *partition && one.producer.id == open.producer);
    }
    Ok(found)
}
