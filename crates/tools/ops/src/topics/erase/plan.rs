//! The erasure of one topic: its search, its tombstones, its lists and the brokers' confirmations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use keld_client::{Admin, Producer, ProducerConfig, ProducerRecord};
use keld_types::{BrokerId, ErasureList, Offset, PartitionIndex, TopicId, TopicName};

use super::change_events::{self, LastOffsets};
use super::confirmation::Brokers;
use super::derivation::{Derivation, Relevance, Source};
use super::lists::{self, NewLists};
use super::scan::{Matches, Scanner};
use super::{EraseOptions, EraseReport, Selection};
use crate::command_error::{Failure, Outcome};
use crate::progress_reporter::Monitor;
use crate::start_positions;
use crate::topics::fence_reason::replacement;
use crate::topics::{bucket_versions, is_system_topic, stored_topics, write_fence};

/// The note for a topic that does not start at offset 0.
const TRIMMED_RECORDS: &str = "records that retention or a trim has deleted cannot be searched, so \
    all that remain on disk or in the bucket are erased too, whatever their keys, and no restore \
    brings them back";

/// The note for a compacted topic.
const COMPACTED: &str = "the topic is compacted: a tombstone holds each erased key until it is \
    compacted after delete.retention.ms. Earlier backup copies of the topic in the bucket are \
    replaced, so a restore to an earlier time lacks the replaced values of all keys";

/// The note for a condition that matches the newest change event of a row.
const OLDER_EVENTS: &str = "the condition matches the newest change event of a row, so the row's \
    older events are erased too, or one of them would become its current version";

/// An erasure whose records have been found in one topic.
#[derive(Debug)]
pub struct ErasePlan {
    topic: TopicName,
    id: TopicId,
    /// The write fence before the search. A cutover changes it.
    fence: Option<String>,
    pub(super) brokers: Brokers,
    list: ErasureList,
    deletes: LastOffsets,
    tombstones: Vec<ProducerRecord>,
    unseen_keys: BTreeSet<Bytes>,
    is_trimmed: bool,
    source: Source,
    /// The number of records that stay, although they may be copies of erased ones.
    pub(super) doubts: u64,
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
        Box::pin(Self::derived(admin, topic, selection, None, monitor)).await
    }

    /// Like [`Self::new`]. With a `derivation`, that decides which records are erased.
    pub(super) async fn derived(
        admin: &Admin,
        topic: &TopicName,
        selection: &Selection,
        derivation: Option<Derivation>,
        monitor: &mut dyn Monitor,
    ) -> Result<Self, Failure> {
        if is_system_topic(topic.as_str()) {
            return Err(Failure::failed(format!("{topic} holds the state of the cluster"))
                .with_hint("only the records of applications' topics can be erased"));
        }
        let described = admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic);
        let described = described.ok_or_else(|| Failure::unknown_topic(topic))?;
        let described = described.map_err(|error| Failure::of_topic(topic, &error))?;
        let partitions = described.partitions;
        let holders: BTreeSet<BrokerId> =
            partitions.iter().flat_map(|it| it.replicas.iter().copied()).collect();
        let brokers = Brokers::ask(admin, topic, &holders).await?;
        let fence = write_fence::reason(admin, topic).await?;

        let is_compacted = brokers.topic.is_compacted;
        let relevance = derivation.as_ref().map_or(Relevance::Selected, |it| it.relevance);
        let scanner = Scanner {
            admin,
            topic,
            partitions: &partitions,
            is_compacted,
            reads_followers: brokers.replicas_differ,
            derivation: None,
        };
        let (matches, has_rows) = match derivation {
            None => scanner.select(selection, monitor).await?,
            Some(derivation) => (scanner.trace(selection, derivation, monitor).await?, false),
        };

        // A mirror gets its tombstones from its source, and a cutover has moved the consumers away.
        let is_retired = fence.as_deref().and_then(replacement).is_some();
        let tombstones = if brokers.topic.is_mirror || is_retired {
            Vec::new()
        } else {
            matches.tombstones(topic)
        };
        let is_trimmed = bounds(admin, topic).await?.values().any(|(start, _)| *start > 0);
        let mut report = EraseReport::of(topic.as_str(), &matches.list, &tombstones);
        report.outstanding.extend(matches.unread.iter().cloned());
        matches.note_untested(topic, &mut report.remaining_copies);
        report.notes.extend(is_trimmed.then(|| TRIMMED_RECORDS.to_owned()));
        report.notes.extend(is_compacted.then(|| COMPACTED.to_owned()));
        report.notes.extend(has_rows.then(|| OLDER_EVENTS.to_owned()));
        report.unmatched_keys = matches.unseen_keys.len();
        report.unknown_fields = matches.unseen_fields.iter().map(|it| it.0.clone()).collect();

        let Matches { list, deletes, unseen_keys, originals, doubts, .. } = matches;
        let originals = Arc::new(originals);
        Ok(Self {
            topic: topic.clone(),
            id: described.id,
            fence,
            brokers,
            list,
            deletes,
            tombstones,
            unseen_keys,
            is_trimmed,
            source: Source { topic: topic.to_string(), originals, relevance, is_compacted },
            doubts,
            report,
        })
    }

    /// Whether `key` is selected and no record has it.
    pub fn is_unmatched(&self, key: &Bytes) -> bool {
        self.unseen_keys.contains(key)
    }

    /// Whether an earlier erasure of the topic awaits its confirmation.
    pub fn has_pending_erasure(&self) -> bool {
        !self.brokers.topic.pending.is_empty()
    }

    /// Whether the topic has had a confirmed erasure.
    pub fn has_confirmed_erasure(&self) -> bool {
        !self.brokers.topic.confirmed.is_empty()
    }

    /// The result of the search.
    pub fn report(&self) -> &EraseReport {
        &self.report
    }

    pub(super) fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub(super) fn source(&self) -> Source {
        self.source.clone()
    }

    /// Whether the brokers may store records that they no longer serve.
    pub(super) fn has_unsearched_records(&self) -> bool {
        self.is_trimmed || self.has_pending_erasure()
    }

    /// The report of a topic that is left as it is.
    pub(super) fn untouched(&self) -> EraseReport {
        let mut report = EraseReport { notes: Vec::new(), ..self.report.clone() };
        self.note_mirrors(&mut report);
        report
    }

    /// The preview, with the topic's own copies that would remain.
    pub(super) async fn preview(&self, admin: &Admin, monitor: &mut dyn Monitor) -> EraseReport {
        let mut report = self.report.clone();
        Box::pin(self.note_copies(admin, &mut report, monitor)).await;
        report
    }

    /// Fails if the erasure must not begin.
    pub(super) async fn check(&self, admin: &Admin, options: EraseOptions) -> Outcome {
        let topic = &self.topic;
        if !options.allows_unread_deletes {
            change_events::await_readers(admin, topic, &self.deletes, options.timeout).await?;
        }

        self.brokers.check_not_leased(admin).await?;
        let fence = write_fence::reason(admin, topic).await?;
        let is_cut_over = fence.is_some() && fence != self.fence;
        let described = admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic);
        if !matches!(described, Some(Ok(now)) if now.id == self.id) || is_cut_over {
            return Err(Failure::failed(format!(
                "topic {topic} was renamed or replaced during the search, so nothing was erased"
            ))
            .with_hint("run the command again on each topic that has the records now"));
        }
        Ok(())
    }

    /// Erases the records, and waits for the brokers' confirmations. After an interruption, a new
    /// plan finishes the work.
    pub(super) async fn execute(
        &self,
        admin: &Admin,
        options: EraseOptions,
        monitor: &mut dyn Monitor,
    ) -> Result<EraseReport, Failure> {
        let Self { topic, brokers, deletes, .. } = self;
        let mut report = self.report.clone();
        self.check(admin, options).await?;

        // No tombstone is written for an erasure that the controller would refuse.
        let new_lists = NewLists::new(admin, &self.list);
        new_lists.validate(admin, topic).await?;

        if options.purges_deleted {
            let ids = Box::pin(stored_topics::purge_deleted(admin, topic, monitor)).await?;
            let copies = Box::pin(bucket_versions::await_purged(admin, &ids, monitor)).await;
            report.outstanding.extend(copies.iter().map(|it| it.description.clone()));
        }
        if options.allows_unread_deletes
            && let Err(failure) = change_events::request_snapshots(admin, topic, deletes).await
        {
            report.notes.push(format!("no snapshot was requested: {}", failure.message()));
        }
        // The tombstones go first: once the records are erased, another run cannot find their keys.
        write_tombstones(admin, self.tombstones.clone()).await?;
        new_lists.store(admin, topic).await?;

        let ids: Vec<String> =
            brokers.topic.pending.iter().cloned().chain(new_lists.ids()).collect();
        let confirmed = brokers.confirm(admin, &ids, options.timeout, monitor).await;
        report.executed = true;
        report.confirmed_brokers = confirmed.brokers;
        report.outstanding.extend(confirmed.outstanding);
        report.related_topics = confirmed.related_topics;
        for copy in confirmed.unsearched {
            report.remaining_copies.found(format!("files:{topic}"), copy, "delete those files");
        }
        for segment in confirmed.mixed_segments {
            report.remaining_copies.found(
                format!("segments:{topic}"),
                segment,
                format!(
                    "do not delete those segments, which can also have records of the topic: they \
                     expire with its retention, or `keld topic rename {topic} NEW --by-copy` and \
                     an erasure in NEW free them"
                ),
            );
        }
        if report.outstanding.is_empty() {
            lists::close(admin, topic, &ids, &brokers.topic.confirmed).await?;
        }

        Box::pin(self.note_copies(admin, &mut report, monitor)).await;
        Ok(report)
    }

    fn note_mirrors(&self, report: &mut EraseReport) {
        for link in &self.brokers.mirror_links {
            report.remaining_copies.found(
                format!("link:{link}"),
                format!("the mirror of link {link} in another cluster, which has {}", self.topic),
                format!(
                    "run this command there too, or add `--forget-mirror {link}` if it is gone"
                ),
            );
        }
    }

    async fn note_copies(
        &self,
        admin: &Admin,
        report: &mut EraseReport,
        monitor: &mut dyn Monitor,
    ) {
        self.note_mirrors(report);
        let copies = &mut report.remaining_copies;
        if self.brokers.topic.has_bucket {
            let topics = std::slice::from_ref(&self.topic);
            let mut counted = bucket_versions::count(admin, topics, monitor).await;
            // That needs ALTER on the cluster, and also covers the deleted topics of this name.
            if counted.is_err() {
                counted = bucket_versions::count_own(admin, &self.topic).await;
            }
            // Before the erasure, the current versions count too, because it replaces some of them.
            if let Ok(directories) = &mut counted {
                directories.retain(|it| !report.executed || it.noncurrent != 0);
            }
            bucket_versions::note(counted, copies);
        }

        let offsets: LastOffsets = (report.partitions.iter())
            .map(|it| (PartitionIndex::new(it.partition), Offset::new(it.last_offset)))
            .collect();
        match change_events::lagging_pipes(admin, &self.topic, &offsets, report.executed).await {
            Ok(pipes) => {
                for pipe in pipes {
                    copies.found(
                        format!("pipe:{pipe}"),
                        format!(
                            "the target of pipe {pipe}, which has not committed all of these \
                             records, and may still write one, or keep a row whose delete is \
                             among them"
                        ),
                        "let it catch up or resync it, and run the command again",
                    );
                }
            }
            Err(failure) => copies.unsearched(
                "flow",
                format!("the positions of pipes are unknown: {}", failure.message()),
                "run the command again",
            ),
        }
    }
}

/// The start and end offsets of each partition. Fails if one of them is unknown.
pub(super) async fn bounds(
    admin: &Admin,
    topic: &TopicName,
) -> Result<BTreeMap<i32, (i64, i64)>, Failure> {
    let bounds = start_positions::bounds(admin, topic).await?;
    if bounds.len() < admin.client().topic(topic, false).await?.partitions.len() {
        return Err(Failure::failed(format!("the offsets of a partition of {topic} are unknown"))
            .with_hint("see `keld cluster health`, then run the command again"));
    }
    Ok(bounds)
}

async fn write_tombstones(admin: &Admin, tombstones: Vec<ProducerRecord>) -> Outcome {
    if tombstones.is_empty() {
        return Ok(());
    }
    let failed = |error: keld_client::ClientError| {
        Failure::failed(format!("cannot write the tombstones, so nothing was erased: {error}"))
            .with_hint("they need the WRITE permission on the topic, and no keld.write.fence")
    };

    // With another client ID, brokers would refuse a tombstone in the topic of a SQL view.
    let mut config = admin.client().config().clone();
    config.client_id = format!("{}erasure", keld_definitions::sql::APPLICATION_PREFIX);
    let client = keld_client::Client::lazy(admin.client().env().clone(), config);
    let producer = Producer::new(&client, ProducerConfig::default())?;
    let mut deliveries = Vec::with_capacity(tombstones.len());
    for tombstone in tombstones {
        deliveries.push(producer.send(tombstone).await.map_err(failed)?);
    }
    for delivery in deliveries {
        delivery.await.map_err(failed)?;
    }
    Ok(())
}
