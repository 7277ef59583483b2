//! `keld group redrive`: records that a share group gave up go back to where they came from.
//!
//! The consumer group `GROUP.redrive` stores the progress, so a second run continues where the first
//! one ended. Concurrent runs are members of that group and work on different partitions. Each batch
//! is announced in the committed offset before it is produced, so an interrupted batch is completed
//! without duplicates (`intent`).

mod intent;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use keld_client::{
    Admin, Client, ClientError, ConfigResource, ConfigResourceType, Consumer, ConsumerConfig,
    ConsumerRecord, OffsetAndMetadata, OffsetReset, OffsetSpec, Producer, ProducerConfig,
    ProducerRecord, SharedLog,
};
use keld_env::Env;
use keld_record::Header;
use keld_types::{
    ErrorCode, GroupId, IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition,
};
use serde_json::json;

use super::super::{Connect, Shown};
use intent::Intent;
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::words;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

/// The group's option that names the topic of its letters.
pub(super) const TOPIC_OPTION: &str = "errors.deadletterqueue.topic.name";
/// The prefix of the headers that describe a dead-letter record's origin.
const ABOUT: &str = "__dlq.errors.";
/// How long a record of the source may take.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for which a killed run blocks the next one. Brokers allow no less by default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);
/// The wait for a rebalance, or for a concurrent run.
const IDLE_WAIT: Duration = Duration::from_millis(200);
/// Dead-letter records per commit.
const BATCH_RECORDS: usize = 500;
/// Bytes per fetch.
const READ_BYTES: i32 = 1 << 20;

#[derive(Debug, Args)]
pub(in crate::verbs) struct Redrive {
    /// The share group.
    group: String,
    /// To the partitions where the records were.
    #[arg(long, required = true)]
    to_source: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// The origin of a dead-letter record, from its headers.
#[derive(Clone, PartialEq, Eq, Debug)]
struct About {
    group: String,
    partition: TopicPartition,
    offset: Offset,
}

impl About {
    fn read(headers: &[Header]) -> Option<Self> {
        let text = |name: &str| {
            let is_it = |header: &&Header| {
                header.key_text().strip_prefix(ABOUT).is_some_and(|rest| rest == name)
            };
            let value = headers.iter().find(is_it)?.value.as_deref()?;
            std::str::from_utf8(value).ok()
        };
        let partition = PartitionIndex::new(text("partition")?.parse().ok()?);
        Some(Self {
            group: text("group")?.to_owned(),
            partition: TopicPartition::new(TopicName::new(text("topic")?), partition),
            offset: Offset::new(text("offset")?.parse().ok()?),
        })
    }
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Redrive) -> Outcome {
    let settings = verb.connect.settings()?;
    let client = Client::lazy(env.clone(), verb.connect.config(&settings)?);
    let admin = Admin::new(client.clone());
    let topic = letters_topic(&admin, &verb.group).await?;
    let ends = ends(&admin, &topic).await?;
    // One batch at a time: what stands behind the record is not wanted.
    let plain = ConsumerConfig {
        create_topics: false,
        partition_fetch_bytes_max: 1,
        ..ConsumerConfig::default()
    };
    let mut run = Run {
        group: &verb.group,
        client: &client,
        admin: &admin,
        sources: Consumer::new(&client, plain)?,
        producer: Producer::new(&client, ProducerConfig::default())?,
        last_timestamp: 0,
        seen: BTreeSet::new(),
        sent: BTreeMap::new(),
        gone: 0,
    };
    run.drain(&topic, &ends).await?;
    let Run { producer, sent, gone, .. } = run;
    let form = verb.shown.form();
    let mut rows = Rows::new(&["topic", "records"]);
    for (topic, count) in &sent {
        match form {
            Form::Table => console.line(format!("records that went back to {topic}: {count}")),
            Form::Json => rows.push(vec![json!(topic.as_str()), json!(count)]),
        }
    }
    if form == Form::Json {
        rows.print(console, form);
    } else if sent.is_empty() {
        console.line(format!("there is nothing new in {topic} of group {}", verb.group));
    }
    if gone > 0 {
        console.error(format!("warning: {gone} records are no longer in their topics"));
    }
    producer.close(Duration::from_secs(30)).await?;
    Ok(())
}

/// The state of one `redrive` command.
struct Run<'a> {
    group: &'a str,
    client: &'a Client,
    admin: &'a Admin,
    /// Reads the records of which the dead-letter topic has no copy.
    sources: Consumer,
    producer: Producer,
    /// The timestamp of the previous batch. No two batches share one.
    last_timestamp: i64,
    /// Position and content hash of the records handled so far. A leader change can write a
    /// dead-letter record twice.
    seen: BTreeSet<(TopicPartition, Offset, u64)>,
    sent: BTreeMap<TopicName, u64>,
    /// Records that their topics no longer have.
    gone: u64,
}

/// The unfinished part of one dead-letter partition.
struct Backlog {
    partition: TopicPartition,
    from: Offset,
    end: Offset,
    /// The batch that an earlier run did not finish.
    interrupted: Option<Intent>,
}

impl Run<'_> {
    /// Returns once every record before `ends` has been handled, by this run or a concurrent one.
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
            "group {} was refused its session timeout",
            reader(self.group)
        ))
        .with_hint("set the brokers' group.min.session.timeout.ms to 45000 or less"))
    }

    fn member(
        &self,
        topic: &TopicName,
        session_timeout: Duration,
    ) -> Result<Consumer, ClientError> {
        let config = ConsumerConfig {
            group: Some(reader(self.group)),
            auto_commit: false,
            offset_reset: OffsetReset::Earliest,
            create_topics: false,
            session_timeout,
            heartbeat_interval: Duration::from_millis(500),
            ..ConsumerConfig::default()
        };
        let mut member = Consumer::new(self.client, config)?;
        member.subscribe([topic.clone()])?;
        Ok(member)
    }

    /// The member only holds partitions and commits. A rebalance waits for its next poll, so
    /// partitions change hands between batches. False if the broker refuses the session timeout.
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
        let mut committed = self.admin.list_group_offsets(&reader(self.group), None).await?;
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
        let mut records = Vec::new();
        for letter in letters {
            let about = About::read(&letter.headers).filter(|about| about.group == self.group);
            let Some(about) = about else { continue };
            let mut hasher = DefaultHasher::new();
            (&letter.key, &letter.value).hash(&mut hasher);
            if self.seen.insert((about.partition.clone(), about.offset, hasher.finish())) {
                match original(&mut self.sources, self.admin, letter, &about).await? {
                    Some(record) => records.push(record),
                    None => self.gone += 1,
                }
            }
        }
        let intent = match backlog.interrupted {
            Some(intent) => {
                intent.remove_produced(self.admin, &mut records).await?;
                intent
            }
            None => {
                let now = self.client.env().clock.wall_ms();
                self.last_timestamp = now.max(self.last_timestamp + 1);
                Intent { until, timestamp: self.last_timestamp }
            }
        };
        let commit = |offset, metadata| {
            BTreeMap::from([(backlog.partition.clone(), OffsetAndMetadata { offset, metadata })])
        };
        // This commit also fails if the group has given the partition to another run.
        member.commit_offsets(&commit(backlog.from, intent.to_string())).await?;
        let mut deliveries = Vec::new();
        for record in records {
            *self.sent.entry(record.topic.clone()).or_default() += 1;
            let record = ProducerRecord { timestamp: Some(intent.timestamp), ..record };
            deliveries.push(self.producer.send(record).await?);
        }
        for delivery in deliveries {
            delivery.await?;
        }
        Ok(member.commit_offsets(&commit(until, String::new())).await?)
    }

    /// The next batch and the offset after it. An interrupted batch is read with its former bounds.
    async fn read_batch(
        &self,
        backlog: &Backlog,
    ) -> Result<(Vec<ConsumerRecord>, Offset), Failure> {
        let log = SharedLog::sharing(self.client, backlog.partition.clone(), READ_BYTES);
        let mut until = backlog.interrupted.map_or(backlog.end, |intent| intent.until);
        let (mut letters, mut next) = (Vec::new(), backlog.from);
        while next < until {
            let read = log.read(next, IDLE_WAIT).await?;
            if read.next <= next {
                let partition = &backlog.partition;
                return Err(Failure::failed(format!("{partition} ends at {next}, before {until}"))
                    .with_hint("its leader may have changed; run the command again"));
            }
            next = read.next;
            letters.extend(read.records.into_iter().filter(|letter| letter.offset < until));
            if backlog.interrupted.is_none() {
                until = letters.get(BATCH_RECORDS).map_or(next.min(until), |first| first.offset);
                letters.truncate(BATCH_RECORDS);
            }
        }
        Ok((letters, until))
    }
}

/// The end offsets of the dead-letter topic when the command started.
type Ends = BTreeMap<TopicPartition, Offset>;

/// The group that remembers which letters were dealt with.
pub(super) fn reader(group: &str) -> GroupId {
    GroupId::new(format!("{group}.redrive"))
}

async fn letters_topic(admin: &Admin, group: &str) -> Result<TopicName, Failure> {
    let resource = ConfigResource::new(ConfigResourceType::Group, group);
    let found = admin.describe_config(std::slice::from_ref(&resource), TOPIC_OPTION).await?;
    let name = found.get(&resource).and_then(|entry| entry.value.as_deref());
    name.filter(|name| !name.is_empty()).map(TopicName::new).ok_or_else(|| {
        Failure::failed(format!("share group {group} keeps no dead letters"))
            .with_hint(format!("`keld config set` the group's {TOPIC_OPTION}; see docs/queues.md"))
    })
}

async fn ends(
    admin: &Admin,
    topic: &TopicName,
) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
    let mut wanted = BTreeMap::new();
    for (name, result) in admin.describe_topics(std::slice::from_ref(topic)).await? {
        let described =
            result.map_err(|error| Failure::failed(format!("topic {name}: {}", words(&error))))?;
        for partition in described.partitions {
            let partition = TopicPartition::new(name.clone(), partition.index);
            wanted.insert(partition, OffsetSpec::Latest);
        }
    }
    let found = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    found.into_iter().map(|(partition, result)| Ok((partition, result?.offset))).collect()
}

/// The record that a letter is about: from the letter if it has a copy, else from its topic.
async fn original(
    sources: &mut Consumer,
    admin: &Admin,
    letter: ConsumerRecord,
    about: &About,
) -> Result<Option<ProducerRecord>, Failure> {
    let record = |key: Option<Bytes>, value: Option<Bytes>, mut headers: Vec<Header>| {
        headers.retain(|header| !header.key_text().starts_with(ABOUT));
        ProducerRecord {
            partition: Some(about.partition.partition),
            timestamp: None,
            key,
            value,
            headers,
            ..ProducerRecord::new(about.partition.topic.clone(), Bytes::new())
        }
    };
    if letter.key.is_some() || letter.value.is_some() {
        return Ok(Some(record(letter.key, letter.value, letter.headers)));
    }
    let wanted = [(about.partition.clone(), OffsetSpec::Earliest)].into();
    let starts = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    let start = match starts.into_values().next() {
        Some(Err(error)) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => None,
        other => other.transpose()?,
    };
    if start.is_none_or(|start| start.offset > about.offset) {
        return Ok(None);
    }
    sources.assign([about.partition.clone()])?;
    sources.seek(&about.partition, about.offset)?;
    let found = sources.poll(READ_TIMEOUT).await?.into_iter().next();
    let found = found.filter(|found| found.offset == about.offset);
    Ok(found.map(|found| record(found.key, found.value, found.headers)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_say_what_they_are_about() {
        let mut headers = vec![Header::new("x", "1")];
        assert_eq!(About::read(&headers), None);
        for (name, text) in [("topic", "t"), ("partition", "2"), ("offset", "7"), ("group", "g")] {
            headers.push(Header::new(format!("{ABOUT}{name}"), text));
        }
        let about = About::read(&headers).expect("complete");
        assert_eq!((about.group.as_str(), about.offset), ("g", Offset::new(7)));
        assert_eq!(about.partition.to_string(), "t-2");
    }
}
