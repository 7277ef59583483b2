//! Republishes dead-letter records to their source partitions: those of a share group, or those
//! that Kafka Connect and Spring wrote to a topic (see `origin`). A stored pipe processes its own.
//!
//! The consumer group `GROUP.redrive` or `TOPIC.topic.redrive` stores the progress, so a second run
//! continues where the first one ended.
//! Concurrent runs are members of that group and work on different partitions.
//! Each batch is described in the committed offset's metadata before it is produced, so an
//! interrupted batch is completed without duplicates (see `pending_batch`).

mod origin;
mod pending_batch;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use keld_client::{
    Admin, Client, ClientError, ConfigResource, ConfigResourceType, Consumer, ConsumerConfig,
    OffsetAndMetadata, OffsetReset, OffsetSpec, ProducerRecord,
};
use keld_connect::LetterOrigin;
use keld_record::Record;
use keld_types::{ErrorCode, GroupId, IsolationLevel, Offset, TopicId, TopicName, TopicPartition};
use serde::Serialize;

use crate::command_error::{Failure, Outcome};
use crate::decoded_batches;
use crate::gaps::Gaps;
use crate::kafka_error_messages::kafka_message;
use crate::pipes::{RedriveOptions, RedrivenPipe, redrive_pipes};
use crate::text_formatting::{plural, shell_quote};
use origin::Origin;
use pending_batch::Intent;

/// The group config that names the dead-letter topic.
pub(super) const TOPIC_OPTION: &str = "errors.deadletterqueue.topic.name";
/// The timeout for fetching the original of a dead-letter record from its source topic.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The session timeout of the consumer group that tracks which dead-letter records have been
/// republished. A `redrive` command that is killed blocks the next one for this long. By default,
/// brokers allow no shorter timeout.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);
/// How long the `redrive` command, which republishes dead-letter records, waits when it has no
/// partition to work on. That happens during a group rebalance, or while another run owns the
/// remaining partitions.
const IDLE_WAIT: Duration = Duration::from_millis(200);
/// The maximum number of dead-letter records republished between two offset commits.
const BATCH_RECORDS: usize = 500;
/// The maximum number of bytes per fetch during a redrive of dead-letter records.
const READ_BYTES: i32 = 1 << 20;
/// The number of renames through which a dead-letter record still finds its topic.
const RENAMES_MAX: usize = 32;
/// Spring can write dead-letter records in transactions, and an aborted one is no dead letter.
const LETTER_ISOLATION: IsolationLevel = IsolationLevel::ReadCommitted;

/// The number of dead-letter records that were republished to one topic.
#[derive(Clone, Debug, Serialize)]
pub struct RedrivenTopic {
    /// The original topic to which the dead-letter records were republished.
    pub topic: String,
    /// The number of dead-letter records that were republished to the topic.
    pub records: u64,
    /// The only pipe that got them, if they were not appended to the topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pipe: Option<String>,
}

/// The result of a redrive, which republishes dead-letter records to their original topics.
#[derive(Clone, Debug)]
pub struct RedriveReport {
    /// The dead-letter topic that was read.
    pub dead_letter_topic: TopicName,
    /// The topics to which dead-letter records were republished, with the record count of each.
    pub topics: Vec<RedrivenTopic>,
    /// The pipes that have got their own dead-letter records again.
    pub pipes: Vec<RedrivenPipe>,
    /// The records that were skipped.
    pub incomplete: Gaps,
}

impl RedriveReport {
    /// The number of records for each topic, and for each topic of a pipe.
    pub fn rows(&self) -> Vec<RedrivenTopic> {
        let mut rows = self.topics.clone();
        for RedrivenPipe { pipe, topics, .. } in &self.pipes {
            rows.extend(topics.iter().map(|(topic, records)| RedrivenTopic {
                topic: topic.clone(),
                records: *records,
                pipe: Some(pipe.clone()),
            }));
        }
        rows
    }
}

/// Republishes the share group's new dead-letter records to their source partitions.
pub async fn redrive(admin: &Admin, group: &str) -> Result<RedriveReport, Failure> {
    let topic = dead_letter_topic(admin, group).await?;
    let ends = ends(admin, &topic).await?;
    let mut run = Redrive::new(admin, Some(group), progress_group(group))?;
    run.drain(&topic, &ends).await?;
    Ok(run.finish(topic))
}

/// Has pipes process their new dead-letter records in `topic` again, and republishes those of Kafka
/// Connect and Spring.
pub async fn redrive_topic(
    admin: &Admin,
    topic: &TopicName,
    options: RedriveOptions,
) -> Result<RedriveReport, Failure> {
    let ends = ends(admin, topic).await?;
    let mut run = Redrive::new(admin, None, progress_group(&format!("{topic}.topic")))?;

    // The pipes come first, because the group's offsets then move past their records too.
    let backlogs = run.backlogs(&ends).await?.into_iter();
    let pending = backlogs.map(|it| (it.partition, it.from.get()..it.end.get())).collect();
    let (pipes, unstored) = Box::pin(redrive_pipes(admin, topic, &pending, options)).await?;
    if let Some(pipe) = unstored.first().filter(|_| !options.is_forced) {
        let hint = "create it, or add --force to append the records to its input for all consumers";
        return Err(Failure::failed(format!(
            "{topic} has records of pipe {pipe}, which does not exist"
        ))
        .with_hint(hint));
    }
    run.unstored_pipes = unstored;

    if options.executes {
        run.drain(topic, &ends).await?;
    } else {
        run.count(&ends).await?;
    }
    let mut report = run.finish(topic.clone());
    pipes.iter().for_each(|pipe| report.incomplete.merge(pipe.incomplete(topic)));
    Ok(RedriveReport { pipes, ..report })
}

/// The state of one run of a `redrive` command.
struct Redrive<'a> {
    /// The share group whose dead-letter records are republished, if they are a share group's.
    share_group: Option<&'a str>,
    /// The consumer group that stores the progress.
    progress: GroupId,
    client: &'a Client,
    admin: &'a Admin,
    /// The consumer that fetches an original record from its source topic when the dead-letter
    /// record has no copy of it.
    sources: Consumer,
    /// The timestamp given to the previous batch of republished records. No two batches share one.
    last_timestamp: i64,
    /// The original partition, original offset and content hash of each dead-letter record handled
    /// so far. It detects duplicates, because a leader change can write a dead-letter record twice.
    seen: BTreeSet<(TopicPartition, Offset, u64)>,
    sent: BTreeMap<TopicName, u64>,
    /// The number of original records that could not be republished because their source topics no
    /// longer have them.
    gone: u64,
    /// The number of records whose headers name no source record.
    without_origin: u64,
    /// The partition count of each source topic, or 0 if it does not exist.
    partition_counts: BTreeMap<TopicName, usize>,
    /// The name of each source topic now, by its ID in the dead-letter records. `None` if it is
    /// deleted.
    names: BTreeMap<TopicId, Option<TopicName>>,
    /// The pipes that cannot process their own records, because they are deleted or run elsewhere.
    unstored_pipes: Vec<String>,
}

/// The part of one dead-letter partition whose records have not been republished yet.
struct Backlog {
    partition: TopicPartition,
    from: Offset,
    end: Offset,
    /// The batch of dead-letter records that an earlier run began to republish but did not finish,
    /// if any.
    interrupted: Option<Intent>,
}

impl<'a> Redrive<'a> {
    fn new(
        admin: &'a Admin,
        share_group: Option<&'a str>,
        progress: GroupId,
    ) -> Result<Self, Failure> {
        let client = admin.client();
        // Fetch one batch at a time: only one record of it is needed.
        let plain = ConsumerConfig {
            create_topics: false,
            partition_fetch_bytes_max: 1,
            ..ConsumerConfig::default()
        };
        Ok(Self {
            share_group,
            progress,
            client,
            admin,
            sources: Consumer::new(client, plain)?.continuing_after_data_loss(),
            last_timestamp: 0,
            seen: BTreeSet::new(),
            sent: BTreeMap::new(),
            gone: 0,
            without_origin: 0,
            partition_counts: BTreeMap::new(),
            names: BTreeMap::new(),
            unstored_pipes: Vec::new(),
        })
    }

    fn finish(self, dead_letter_topic: TopicName) -> RedriveReport {
        let Self { sent, gone, without_origin, .. } = self;
        let skipped = [
            (gone, "that the source topics no longer have"),
            (without_origin, "without the origin headers of a sink pipe, Kafka Connect or Spring"),
        ];
        let skipped = skipped.into_iter().filter(|(count, _)| *count > 0);
        let skipped: Vec<String> = skipped
            .map(|(count, reason)| format!("{} {reason}", plural(count, "record")))
            .collect();
        let mut incomplete = Gaps::default();
        if !skipped.is_empty() {
            let next = format!(
                "a redrive passes them only once, so read them with \
                 `keld consume {dead_letter_topic} -o beginning -e -J`"
            );
            incomplete.add(format!("skipped {}", skipped.join(", and ")), next);
        }

        let topics = sent.into_iter();
        let topics = topics.map(|(topic, records)| RedrivenTopic {
            topic: topic.to_string(),
            records,
            pipe: None,
        });
        RedriveReport { dead_letter_topic, topics: topics.collect(), pipes: Vec::new(), incomplete }
    }

    /// Counts the records that [`Self::drain`] would republish.
    async fn count(&mut self, ends: &Ends) -> Outcome {
        for mut backlog in self.backlogs(ends).await? {
            while backlog.from < backlog.end {
                let (letters, until) = self.read_batch(&backlog).await?;
                let records = self.originals(letters).await?;
                let topics = match backlog.interrupted.take() {
                    Some(intent) => intent.unproduced(self.admin, records).await?,
                    None => records.into_iter().map(|record| record.topic).collect(),
                };
                for topic in topics {
                    *self.sent.entry(topic).or_default() += 1;
                }
                backlog.from = until;
            }
        }
        Ok(())
    }

    /// Republishes the records of the dead-letter `topic` up to the offsets `ends`. Returns once
    /// all of them have been handled, whether by this run or by a concurrent one.
    async fn drain(&mut self, topic: &TopicName, ends: &Ends) -> Outcome {
        if self.backlogs(ends).await?.is_empty() {
            return Ok(());
        }
        for session_timeout in [SESSION_TIMEOUT, ConsumerConfig::default().session_timeout] {
            let mut member = self.member(topic, session_timeout)?;
            let drained = self.drain_as(&mut member, ends).await;
            // Leave after a failure too, or the next run waits for the session to expire.
            let closed = member.close(Duration::from_secs(10)).await;
            if drained? {
                return Ok(closed?);
            }
        }
        Err(Failure::failed(format!(
            "the coordinator rejected the session timeout of group {}",
            self.progress
        ))
        .with_hint("set the brokers' group.min.session.timeout.ms to 45000 or less"))
    }

    fn member(
        &self,
        topic: &TopicName,
        session_timeout: Duration,
    ) -> Result<Consumer, ClientError> {
        let config = ConsumerConfig {
            group: Some(self.progress.clone()),
            auto_commit: false,
            offset_reset: OffsetReset::Earliest,
            create_topics: false,
            session_timeout,
            heartbeat_interval: Duration::from_millis(500),
            ..ConsumerConfig::default()
        };
        let mut member = Consumer::new(self.client, config)?.continuing_after_data_loss();
        member.subscribe([topic.clone()])?;
        Ok(member)
    }

    /// Republishes the dead-letter records of the partitions assigned to the consumer `member`.
    /// Returns `false` if the broker rejects that consumer's session timeout.
    ///
    /// `member` reads no records: it only holds the assignment and commits offsets. A group
    /// rebalance waits for its next poll, so partitions are reassigned only between batches.
    async fn drain_as(&mut self, member: &mut Consumer, ends: &Ends) -> Result<bool, Failure> {
        loop {
            let assigned = member.assignment();
            member.pause(&assigned)?;
            let backlogs = self.backlogs(ends).await?;
            if backlogs.is_empty() {
                return Ok(true);
            }
            let mut wait = IDLE_WAIT;
            if let Some(backlog) = backlogs.iter().find(|it| assigned.contains(&it.partition)) {
                self.redrive_batch(member, backlog).await?;
                wait = Duration::ZERO;
            }
            match member.poll(wait).await {
                Ok(_) => {}
                Err(ClientError::Api { error, .. })
                    if error.code == ErrorCode::INVALID_SESSION_TIMEOUT =>
                {
                    return Ok(false);
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn backlogs(&self, ends: &Ends) -> Result<Vec<Backlog>, Failure> {
        let wanted = ends.keys().map(|at| (at.clone(), OffsetSpec::Earliest)).collect();
        let starts = self.admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
        let mut committed = self.admin.list_group_offsets(&self.progress, None).await?;
        let mut backlogs = Vec::new();
        for (partition, start) in starts {
            let (start, stored) = (start?.offset, committed.remove(&partition).transpose()?);
            let from = stored.as_ref().map_or(start, |stored| stored.offset.max(start));
            let interrupted = stored.and_then(|stored| Intent::parse(&stored.metadata));
            let interrupted = interrupted.filter(|intent| intent.until > from);
            if let Some(end) = ends.get(&partition).copied().filter(|end| *end > from) {
                backlogs.push(Backlog { partition, from, end, interrupted });
            }
        }
        Ok(backlogs)
    }

    async fn redrive_batch(&mut self, member: &mut Consumer, backlog: &Backlog) -> Outcome {
        let (letters, until) = self.read_batch(backlog).await?;
        let records = self.originals(letters).await?;
        let intent = match backlog.interrupted.clone() {
            Some(intent) => intent,
            None => {
                let now = self.client.env().clock.wall_ms();
                self.last_timestamp = now.max(self.last_timestamp + 1);
                let mut targets = BTreeSet::new();
                for target in records.iter().filter_map(pending_batch::target) {
                    if self.exists(&target).await? {
                        targets.insert(target);
                    }
                }
                Intent::begin(self.admin, until, self.last_timestamp, targets).await?
            }
        };
        let commit = |offset, metadata| {
            BTreeMap::from([(backlog.partition.clone(), OffsetAndMetadata { offset, metadata })])
        };
        // This commit also fails if the group has given the partition to another run.
        member.commit_offsets(&commit(backlog.from, intent.to_string())).await?;
        let produced = intent.produce(self.admin, records, backlog.interrupted.is_some());
        for topic in Box::pin(produced).await? {
            *self.sent.entry(topic).or_default() += 1;
        }
        Ok(member.commit_offsets(&commit(until, String::new())).await?)
    }

    /// Returns the records to republish for `letters`, and counts the ones that have none.
    async fn originals(&mut self, letters: Vec<Record>) -> Result<Vec<ProducerRecord>, Failure> {
        let mut records = Vec::new();
        for letter in letters {
            let origin = match self.share_group {
                Some(group) => Origin::of_share_group(&letter, group),
                None if self.is_of_stored_pipe(&letter) => continue,
                None => Origin::of_application(&letter),
            };
            let Some(mut origin) = origin else {
                // Share groups can have a dead-letter topic in common.
                self.without_origin += u64::from(self.share_group.is_none());
                continue;
            };

            let mut hasher = DefaultHasher::new();
            (&letter.key, &letter.value, origin.topic_id).hash(&mut hasher);
            if self.seen.insert((origin.partition.clone(), origin.offset, hasher.finish())) {
                if let Some(id) = origin.topic_id {
                    match self.current_name(id).await? {
                        Some(name) => origin.partition.topic = name,
                        None if origin.is_copy => {}
                        // A topic of the same name has other records at these offsets.
                        None if self.exists(&origin.partition).await? => {
                            self.gone += 1;
                            continue;
                        }
                        None => {}
                    }
                }
                match self.original(letter, &origin).await? {
                    Some(record) => records.push(record),
                    None => self.gone += 1,
                }
            }
        }
        Ok(records)
    }

    fn is_of_stored_pipe(&self, letter: &Record) -> bool {
        LetterOrigin::of(letter)
            .is_some_and(|it| self.unstored_pipes.iter().all(|name| name != it.pipe))
    }

    /// Returns the record that `letter` stands for: its copy, or else the one in the source topic.
    async fn original(
        &mut self,
        letter: Record,
        origin: &Origin,
    ) -> Result<Option<ProducerRecord>, Failure> {
        let TopicPartition { topic, partition } = &origin.partition;
        let is_share_copy = origin.is_copy && self.share_group.is_some();
        if !is_share_copy && !self.exists(&origin.partition).await? {
            if origin.is_copy {
                return Err(missing_target(&origin.partition, letter.offset));
            }
            return Ok(None);
        }

        let (key, value, mut headers) = if origin.is_copy {
            (letter.key, letter.value, letter.headers)
        } else {
            let all = IsolationLevel::ReadUncommitted;
            let mut bounds = Vec::new();
            for spec in [OffsetSpec::Earliest, OffsetSpec::Latest] {
                let wanted = [(origin.partition.clone(), spec)].into();
                for found in self.admin.list_offsets(&wanted, all).await?.into_values() {
                    bounds.push(found?.offset);
                }
            }
            if !matches!(bounds[..], [start, end] if (start..end).contains(&origin.offset)) {
                return Ok(None);
            }

            self.sources.assign([origin.partition.clone()])?;
            self.sources.seek(&origin.partition, origin.offset)?;
            let found = self.sources.poll(READ_TIMEOUT).await?.into_iter().next();
            // A share group's letters lack the original's timestamp, and its producer's clock may
            // be ahead. They have the topic's ID instead.
            let is_share = self.share_group.is_some();
            let found = found.filter(|found| {
                found.offset == origin.offset
                    && (is_share || origin.fits(found.timestamp, letter.timestamp))
            });
            let Some(found) = found else { return Ok(None) };
            (found.key, found.value, found.headers)
        };
        headers.retain(|header| !origin.is_failure_header(header));
        let partition = Some(*partition);
        Ok(Some(ProducerRecord {
            topic: topic.clone(),
            partition,
            timestamp: None,
            key,
            value,
            headers,
        }))
    }

    /// The name of the topic `id`, or of the topic that renames or an undelete have made of it.
    async fn current_name(&mut self, id: TopicId) -> Result<Option<TopicName>, Failure> {
        if let Some(name) = self.names.get(&id) {
            return Ok(name.clone());
        }
        let topics = self.admin.list_topics(true).await?;
        let ids = std::iter::successors(Some(id), |id| Some(id.after_rename()));
        let name = ids.take(RENAMES_MAX).find_map(|id| {
            let topic = topics.iter().find(|topic| topic.id == id || topic.id.continues(id))?;
            Some(topic.name.clone())
        });
        self.names.insert(id, name.clone());
        Ok(name)
    }

    async fn exists(&mut self, partition: &TopicPartition) -> Result<bool, Failure> {
        let topic = &partition.topic;
        if !self.partition_counts.contains_key(topic) {
            let described = self.admin.describe_topics(std::slice::from_ref(topic)).await?;
            let missing =
                [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::INVALID_TOPIC_EXCEPTION];
            let count = match described.into_values().next() {
                Some(Ok(found)) => found.partitions.len(),
                Some(Err(error)) if !missing.contains(&error.code) => {
                    return Err(Failure::of_topic(topic, &error));
                }
                _ => 0,
            };
            self.partition_counts.insert(topic.clone(), count);
        }
        let count = self.partition_counts.get(topic).copied().unwrap_or(0);
        Ok(usize::try_from(partition.partition.get()).is_ok_and(|index| index < count))
    }

    /// Reads the next batch of dead-letter records to republish, and returns it with the offset
    /// that follows it. A batch that an earlier run left unfinished is read with the same bounds as
    /// then.
    async fn read_batch(&self, backlog: &Backlog) -> Result<(Vec<Record>, Offset), Failure> {
        let mut until = backlog.interrupted.as_ref().map_or(backlog.end, |intent| intent.until);
        let (mut letters, mut next) = (Vec::new(), backlog.from);
        while next < until {
            let (batches, after) =
                decoded_batches::read(self.admin, &backlog.partition, next, LETTER_ISOLATION)
                    .await?;
            if after <= next {
                let partition = &backlog.partition;
                return Err(Failure::failed(format!("{partition} ends at {next}, before {until}"))
                    .with_hint("its leader may have changed; run the command again"));
            }
            next = after;
            let records = batches.into_iter().flat_map(|batch| batch.records);
            letters.extend(records.filter(|letter| letter.offset < until));
            if backlog.interrupted.is_none() {
                until = letters.get(BATCH_RECORDS).map_or(next.min(until), |first| first.offset);
                letters.truncate(BATCH_RECORDS);
            }
        }
        Ok((letters, until))
    }
}

/// The error for a dead-letter record that has the original's content, but nowhere to go.
fn missing_target(partition: &TopicPartition, letter: Offset) -> Failure {
    let TopicPartition { topic, partition: index } = partition;
    Failure::failed(format!(
        "the dead-letter record at offset {letter} came from partition {index} of topic {topic}, \
         which does not exist"
    ))
    .with_hint("the record stays pending: create or grow that topic, then run the command again")
}

/// The end offsets of the dead-letter topic when the command started.
type Ends = BTreeMap<TopicPartition, Offset>;

/// Returns the ID of the consumer group whose offsets record how far the dead-letter records of the
/// share group `group` have been republished.
pub(super) fn progress_group(group: &str) -> GroupId {
    GroupId::new(format!("{group}.redrive"))
}

/// Whether `group` is named like a consumer group that tracks which dead-letter records have been
/// republished. See [`progress_group`].
pub(crate) fn is_progress_group(group: &str) -> bool {
    group.ends_with(".redrive")
}

async fn dead_letter_topic(admin: &Admin, group: &str) -> Result<TopicName, Failure> {
    let resource = ConfigResource::new(ConfigResourceType::Group, group);
    let found = admin.describe_config(std::slice::from_ref(&resource), TOPIC_OPTION).await?;
    if found.is_empty() {
        // `describe_config` drops a resource's error, such as a denial.
        let described =
            admin.describe_configs(std::slice::from_ref(&resource), false, false).await?;
        if let Some(Err(error)) = described.get(&resource) {
            return Err(Failure::failed(format!("group {group}: {}", kafka_message(error))));
        }
    }

    let name = found.get(&resource).and_then(|entry| entry.value.as_deref());
    name.filter(|name| !name.is_empty()).map(TopicName::new).ok_or_else(|| {
        let resource = shell_quote(&format!("group:{group}"));
        Failure::failed(format!("share group {group} has no dead-letter queue"))
            .with_hint(format!("set one: keld config set {resource} {TOPIC_OPTION}=TOPIC"))
    })
}

async fn ends(
    admin: &Admin,
    topic: &TopicName,
) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
    let mut wanted = BTreeMap::new();
    for (name, result) in admin.describe_topics(std::slice::from_ref(topic)).await? {
        let described = result
            .map_err(|error| Failure::failed(format!("topic {name}: {}", kafka_message(&error))))?;
        for partition in described.partitions {
            let partition = TopicPartition::new(name.clone(), partition.index);
            wanted.insert(partition, OffsetSpec::Latest);
        }
    }
    let found = admin.list_offsets(&wanted, LETTER_ISOLATION).await?;
    found.into_iter().map(|(partition, result)| Ok((partition, result?.offset))).collect()
}
