//! `keld group redrive`: records that a share group gave up go back to where they came from.
//!
//! Letters are read as a consumer group of its own, `GROUP.redrive`, which commits each once its
//! record is written: a second call goes on where the first one ended.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use keld_client::{
    Admin, Client, ConfigResource, ConfigResourceType, Consumer, ConsumerConfig, ConsumerRecord,
    OffsetReset, OffsetSpec, Producer, ProducerConfig, ProducerRecord,
};
use keld_env::Env;
use keld_record::Header;
use keld_types::{GroupId, IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::json;

use super::super::{Connect, Shown};
use crate::console::Console;
use crate::failure::{Failure, Outcome};
use crate::output::{Form, Rows};
use crate::shared::words;

/// The group's option that names the topic of its letters.
pub(super) const TOPIC_OPTION: &str = "errors.deadletterqueue.topic.name";
/// What the names of the headers begin with that say what a letter is about.
const ABOUT: &str = "__dlq.errors.";
/// How long a record of the source may take.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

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

/// What a letter says of its record.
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

pub(super) async fn run(console: &mut Console, env: &Env, verb: Redrive) -> Outcome {
    let settings = verb.connect.settings()?;
    let client = Client::lazy(env.clone(), verb.connect.config(&settings)?);
    let admin = Admin::new(client.clone());
    let topic = letters_topic(&admin, &verb.group).await?;
    let ends = ends(&admin, &topic).await?;
    let config = ConsumerConfig {
        group: Some(reader(&verb.group)),
        auto_commit: false,
        offset_reset: OffsetReset::Earliest,
        create_topics: false,
        ..ConsumerConfig::default()
    };
    let mut letters = Consumer::new(&client, config)?;
    letters.assign(ends.keys().cloned())?;
    // One batch at a time: what stands behind the record is not wanted.
    let plain = ConsumerConfig {
        create_topics: false,
        partition_fetch_bytes_max: 1,
        ..ConsumerConfig::default()
    };
    let mut sources = Consumer::new(&client, plain)?;
    let producer = Producer::new(&client, ProducerConfig::default())?;
    let (mut sent, mut gone) = (BTreeMap::<TopicName, u64>::new(), 0_u64);
    while is_behind(&mut letters, &ends).await? {
        let mut deliveries = Vec::new();
        for letter in letters.poll(Duration::from_millis(500)).await? {
            let about = About::read(&letter.headers).filter(|about| about.group == verb.group);
            let Some(about) = about else { continue };
            match original(&mut sources, &admin, letter, &about).await? {
                Some(record) => {
                    *sent.entry(about.partition.topic).or_default() += 1;
                    deliveries.push(producer.send(record).await?);
                }
                None => gone += 1,
            }
        }
        for delivery in deliveries {
            delivery.await?;
        }
        letters.commit().await?;
    }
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
    letters.close(Duration::from_secs(10)).await?;
    producer.close(Duration::from_secs(30)).await?;
    Ok(())
}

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

async fn is_behind(
    letters: &mut Consumer,
    ends: &BTreeMap<TopicPartition, Offset>,
) -> Result<bool, Failure> {
    for (partition, end) in ends {
        if end.get() > 0 && letters.position(partition).await? < *end {
            return Ok(true);
        }
    }
    Ok(false)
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
    let start = starts.into_values().next().and_then(Result::ok);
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
