//! `keld topic trim`: deletes a topic's oldest records, up to an offset or a time.

use clap::Args;
use keld_client::OffsetSpec;
use keld_env::Env;
use keld_types::{IsolationLevel, Offset, TopicPartition};
use serde_json::json;

use crate::verbs::group::target;
use crate::verbs::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::{topic_name, words};
use keld_terminal::console::Terminal;
use keld_terminal::output::Rows;

#[derive(Debug, Args)]
pub(in crate::verbs) struct Trim {
    /// Topic name.
    topic: String,
    /// Trim only this partition (repeatable).
    #[arg(short, long)]
    partition: Vec<i32>,
    /// First record to keep: an offset, -N from the end, a time (2026-05-01T00:00:00, UTC), a
    /// duration ago (2h, 3d), or latest to keep none.
    #[arg(long, allow_hyphen_values = true)]
    to: String,
    /// Delete the records.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, trim: Trim) -> Outcome {
    let admin = trim.connect.admin(env)?;
    let topic = topic_name(&trim.topic)?;
    let described = admin.describe_topics(std::slice::from_ref(&topic)).await?.remove(&topic);
    let found = described.transpose().map_err(|error| {
        Failure::failed(format!("topic {topic}: {}", words(&error)))
            .with_hint("`keld topic list` shows them all")
    })?;
    let indexes = found.into_iter().flat_map(|found| found.partitions);
    let indexes = indexes.map(|partition| partition.index);
    let all: Vec<TopicPartition> =
        indexes.map(|index| TopicPartition::new(topic.clone(), index)).collect();
    let is_meant = |partition: &&TopicPartition| {
        trim.partition.is_empty() || trim.partition.contains(&partition.partition.get())
    };
    let partitions: Vec<TopicPartition> = all.iter().filter(is_meant).cloned().collect();
    if partitions.len() < trim.partition.len() {
        return Err(Failure::failed(format!("topic {topic} has {} partitions", all.len()))
            .with_hint("see `keld topic describe`"));
    }
    let first = partitions.iter().map(|partition| (partition.clone(), OffsetSpec::Earliest));
    let first = admin.list_offsets(&first.collect(), IsolationLevel::ReadUncommitted).await?;
    let wanted = target(env, &admin, &partitions, &trim.to).await?;
    let mut rows = Rows::new(&["topic", "partition", "first", "first_then", "deleted"]);
    for (partition, to) in &wanted {
        let from = first.get(partition).and_then(|found| found.as_ref().ok());
        let from = from.map_or(*to, |found| found.offset.get());
        rows.push(vec![
            json!(partition.topic.as_str()),
            json!(partition.partition.get()),
            json!(from),
            json!(from.max(*to)),
            json!((to - from).max(0)),
        ]);
    }
    if trim.execute {
        trim.connect.confirm(console, &format!("delete records of {topic} up to {}", trim.to))?;
        let offsets = wanted.iter().map(|(partition, to)| (partition.clone(), Offset::new(*to)));
        for (partition, result) in admin.delete_records(&offsets.collect()).await? {
            result.map_err(|error| Failure::failed(format!("{partition}: {}", words(&error))))?;
        }
    }
    rows.print(console, trim.shown.form());
    if !trim.execute {
        console.error("nothing was deleted; add --execute to delete these records");
    }
    Ok(())
}
