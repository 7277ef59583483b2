//! Erases the records of keys or of a condition from every copy of a topic
//! (`docs/design/erasure.md`). The keys and the condition never leave this process: the brokers get
//! only offsets.

mod confirmation;
mod other_copies;
mod scan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Admin, ConfigOperation, ConfigResource, ConfigResourceType, Producer, ProducerConfig,
    ProducerRecord,
};
use keld_types::{BrokerId, ErasureList, ErasureOption, TopicName};
use serde::Serialize;

use self::confirmation::Brokers;
use self::scan::{Matches, Scanner};
use super::{deleted, is_system_topic};
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::progress_reporter::Monitor;
use crate::search::Search;

/// The most lists, of 32 kB each, that one metadata change adds.
const LISTS_PER_CHANGE: usize = 64;

/// The number of earlier confirmed lists that a topic keeps, for mirrors that have not copied them.
const CONFIRMED_LISTS_KEPT: usize = 100;

/// The records to erase.
#[derive(Debug)]
pub enum Selection {
    /// The records with one of these keys.
    Keys(BTreeSet<Bytes>),
    /// The records that match. In a compacted topic, all records of their keys.
    Condition(Search),
}

/// The options of [`ErasePlan::execute`].
#[derive(Clone, Copy, Debug)]
pub struct EraseOptions {
    /// Whether the deleted topics of the same name are purged.
    pub purges_deleted: bool,
    /// How long to wait for a broker that makes no progress.
    pub timeout: Duration,
}

/// The preview or the result of an erasure.
#[derive(Clone, Debug, Serialize)]
pub struct EraseReport {
    /// The topic's name.
    pub topic: String,
    /// Whether the erasure was started, and not only previewed.
    pub executed: bool,
    /// Whether every broker has confirmed that it has no copy left.
    pub complete: bool,
    /// The number of matching records.
    pub records: u64,
    /// The number of selected keys that no record has.
    pub unmatched_keys: usize,
    /// The fields of the condition that no record has.
    pub unknown_fields: Vec<String>,
    /// The partitions that have matching records.
    pub partitions: Vec<PartitionErasure>,
    /// The brokers that have confirmed.
    pub confirmed_brokers: Vec<i32>,
    /// The copies that keep the erasure from being complete.
    pub outstanding: Vec<String>,
    /// The copies that this command does not reach.
    pub not_covered: Vec<String>,
    /// The other effects of the erasure.
    pub notes: Vec<String>,
}

/// The matching records of one partition.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionErasure {
    partition: i32,
    records: u64,
    first_offset: i64,
    last_offset: i64,
    tombstones: usize,
}

/// An erasure whose records have been found.
#[derive(Debug)]
pub struct ErasePlan {
    topic: TopicName,
    brokers: Brokers,
    list: ErasureList,
    tombstones: Vec<ProducerRecord>,
    unseen_keys: BTreeSet<Bytes>,
    report: EraseReport,
}

impl ErasePlan {
    /// Searches the topic, and changes nothing.
    pub async fn new(
        admin: &Admin,
        topic: &TopicName,
        selection: &Selection,
        monitor: &mut dyn Monitor,
    ) -> Result<Self, Failure> {
        if is_system_topic(topic.as_str()) {
            return Err(Failure::failed(format!("{topic} holds the state of the cluster"))
                .with_hint("only the records of applications' topics can be erased"));
        }
        let described = admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic);
        let described = described.ok_or_else(|| Failure::unknown_topic(topic))?;
        let partitions = described.map_err(|error| Failure::of_topic(topic, &error))?.partitions;
        let holders: BTreeSet<BrokerId> =
            partitions.iter().flat_map(|it| it.replicas.iter().copied()).collect();
        let brokers = Brokers::ask(admin, topic, &holders).await?;

        let is_compacted = brokers.topic.is_compacted;
        let scanner = Scanner {
            admin,
            topic,
            partitions: &partitions,
            is_compacted,
            reads_followers: brokers.replicas_differ,
        };
        let mut matches = Matches::new(selection);
        scanner.scan(selection, &mut matches, monitor).await?;
        if is_compacted && matches!(selection, Selection::Condition(_)) && matches.has_keys() {
            // Otherwise an older value of such a key would become its current one.
            let keys = Selection::Keys(matches.keys());
            scanner.scan(&keys, &mut matches, monitor).await?;
        }

        // A mirror gets its tombstones from its source.
        let tombstones =
            if brokers.topic.is_mirror { Vec::new() } else { matches.tombstones(topic) };
        let mut report = EraseReport::of(topic, &matches.list, &tombstones);
        report.outstanding.extend(matches.gaps());
        report.not_covered.extend(matches.unstructured_note());
        report.not_covered.extend(other_copies::list(admin, topic, &brokers).await);
        // Without the permission for this query, the brokers report a deleted topic of the same name
        // during the erasure.
        let kept = deleted::list(admin).await.map(|kept| kept.report).unwrap_or_default();
        report.not_covered.extend(other_copies::deleted_topics(&kept, topic));
        report.notes = other_copies::effects(&kept, topic, is_compacted);
        report.unmatched_keys = matches.unseen_keys.len();
        report.unknown_fields = matches.unseen_fields.iter().map(|it| it.0.clone()).collect();

        let Matches { list, unseen_keys, .. } = matches;
        Ok(Self { topic: topic.clone(), brokers, list, tombstones, unseen_keys, report })
    }

    /// Whether `key` is selected and no record has it.
    pub fn is_unmatched(&self, key: &Bytes) -> bool {
        self.unseen_keys.contains(key)
    }

    /// The preview.
    pub fn report(&self) -> &EraseReport {
        &self.report
    }

    /// Erases the records, and waits for the brokers' confirmations. After an interruption, a new
    /// plan finishes the work.
    pub async fn execute(
        self,
        admin: &Admin,
        options: EraseOptions,
        monitor: &mut dyn Monitor,
    ) -> Result<EraseReport, Failure> {
        let Self { topic, brokers, list, tombstones, mut report, .. } = self;
        let env = admin.client().env();
        let prefix = format!("{:013}-{:08x}", env.clock.wall_ms(), env.random.below(1 << 32));
        let values = list.values().into_iter().enumerate();
        let lists: Vec<_> = values.map(|(part, it)| (format!("{prefix}-{part}"), it)).collect();
        let set = |(id, value): &(String, String)| {
            (ErasureOption::List(id).name(), ConfigOperation::Set(value.clone()))
        };
        // No tombstone is written for an erasure that the controller would refuse.
        alter(admin, &topic, lists.iter().take(1).map(set).collect(), true).await?;

        if options.purges_deleted && deleted::purge_kept(admin, &topic).await? {
            let objects = "the purged topics' objects in the bucket, if they have any: the \
                           brokers delete them in the background";
            report.not_covered.push(objects.to_owned());
        }
        // The tombstones go first: once the records are erased, another run cannot find their keys.
        write_tombstones(admin, tombstones).await?;
        for some in lists.chunks(LISTS_PER_CHANGE) {
            alter(admin, &topic, some.iter().map(set).collect(), false).await?;
        }

        let own = lists.into_iter().map(|(id, _)| id);
        let ids: Vec<String> = brokers.topic.pending.iter().cloned().chain(own).collect();
        let confirmed = brokers.confirm(admin, &ids, options.timeout, monitor).await;
        report.executed = true;
        report.confirmed_brokers = confirmed.brokers;
        report.outstanding.extend(confirmed.outstanding);
        report.not_covered.extend(confirmed.unsearched);
        report.complete = report.outstanding.is_empty();
        if report.complete {
            alter(admin, &topic, closing_changes(&ids, &brokers.topic.confirmed), false).await?;
        }
        Ok(report)
    }
}

impl EraseReport {
    fn of(topic: &TopicName, list: &ErasureList, tombstones: &[ProducerRecord]) -> Self {
        let partitions = list.0.iter().map(|(index, offsets)| PartitionErasure {
            partition: index.get(),
            records: offsets.ranges().map(|it| (it.end - it.start).unsigned_abs()).sum(),
            first_offset: offsets.ranges().map(|it| it.start.get()).min().unwrap_or_default(),
            last_offset: offsets.end().get() - 1,
            tombstones: tombstones.iter().filter(|it| it.partition == Some(*index)).count(),
        });
        let partitions: Vec<PartitionErasure> = partitions.collect();
        Self {
            topic: topic.to_string(),
            executed: false,
            complete: false,
            records: partitions.iter().map(|partition| partition.records).sum(),
            unmatched_keys: 0,
            unknown_fields: Vec::new(),
            partitions,
            confirmed_brokers: Vec::new(),
            outstanding: Vec::new(),
            not_covered: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// An error that lists the outstanding copies, if there are any.
    pub fn outcome(&self) -> Outcome {
        if self.outstanding.is_empty() {
            return Ok(());
        }
        let copies = self.outstanding.join("\n  ");
        Err(match self.executed {
            true => Failure::failed(format!("the erasure is not complete:\n  {copies}")).with_hint(
                "the brokers continue, also after a restart; run the same command again to confirm",
            ),
            false => Failure::failed(format!("the preview is not complete:\n  {copies}"))
                .with_hint("--execute erases the records that were found"),
        })
    }
}

/// Marks the lists `ids` as confirmed, and removes the oldest of those that were confirmed before.
fn closing_changes(ids: &[String], earlier: &[String]) -> Vec<(String, ConfigOperation)> {
    let marks = ids.iter().map(|id| ErasureOption::Confirmed(id).name());
    let marks = marks.map(|name| (name, ConfigOperation::Set("true".to_owned())));
    let oldest = earlier.iter().rev().skip(CONFIRMED_LISTS_KEPT);
    let removed = oldest.flat_map(|id| [ErasureOption::List(id), ErasureOption::Confirmed(id)]);
    marks.chain(removed.map(|option| (option.name(), ConfigOperation::Delete))).collect()
}

async fn alter(
    admin: &Admin,
    topic: &TopicName,
    changes: Vec<(String, ConfigOperation)>,
    validate_only: bool,
) -> Outcome {
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic.as_str());
    let changes = BTreeMap::from([(resource, changes)]);
    for result in admin.alter_configs(&changes, validate_only).await?.into_values() {
        result.map_err(|error| {
            Failure::failed(format!("cannot record the erasure: {}", kafka_message(&error)))
                .with_hint("the controllers must run this version of Keld; if they do, try again")
        })?;
    }
    Ok(())
}

async fn write_tombstones(admin: &Admin, tombstones: Vec<ProducerRecord>) -> Outcome {
    if tombstones.is_empty() {
        return Ok(());
    }
    let failed = |error: keld_client::ClientError| {
        Failure::failed(format!("cannot write the tombstones, so nothing was erased: {error}"))
            .with_hint("they need the WRITE permission on the topic, and no keld.write.fence")
    };

    let producer = Producer::new(admin.client(), ProducerConfig::default())?;
    let mut deliveries = Vec::with_capacity(tombstones.len());
    for tombstone in tombstones {
        deliveries.push(producer.send(tombstone).await.map_err(failed)?);
    }
    for delivery in deliveries {
        delivery.await.map_err(failed)?;
    }
    Ok(())
}
