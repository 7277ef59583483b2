//! `keld topic usage`: disk usage and growth rates per topic.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use indicatif::{HumanBytes, HumanCount};
use keld_client::{Admin, OffsetSpec};
use keld_diagnostics::DiagnosticsQuery;
use keld_env::{Env, Monotonic};
use keld_types::{BrokerId, IsolationLevel, TopicName, TopicPartition};
use serde_json::{Value, json};

use crate::verbs::watch::Watch;
use crate::verbs::{Connect, Shown};
use keld_ops::diagnostics;
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::words;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

#[derive(Debug, Args)]
pub(in crate::verbs) struct Usage {
    /// Topic names (default: all).
    names: Vec<String>,
    /// Include internal topics.
    #[arg(short, long)]
    all: bool,
    /// Sampling time for the rates, in seconds. 0 omits them.
    #[arg(long, value_name = "SECONDS", default_value_t = 2)]
    over: u32,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    watch: Watch,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, usage: Usage) -> Outcome {
    let admin = usage.connect.admin(env)?;
    let names = super::parse(&usage.names)?;
    let mut watching = usage.watch.start(console, env)?;
    loop {
        let answer = answer(console, &admin, &names, &usage).await;
        if let Some(outcome) = watching.end(console, answer).await {
            return outcome;
        }
    }
}

async fn answer(
    console: &mut Terminal,
    admin: &Admin,
    names: &[TopicName],
    usage: &Usage,
) -> Outcome {
    let clock = &admin.client().env().clock;
    let before = Look::take(admin, names, usage.all).await?;
    let over = Duration::from_secs(usage.over.into());
    let now = if over.is_zero() {
        before.clone()
    } else {
        clock.sleep_until(before.at + over).await;
        Look::take(admin, names, usage.all).await?
    };
    now.silent.iter().for_each(|what| console.error(what));
    rows(&before, &now, usage.shown.form()).print(console, usage.shown.form());
    Ok(())
}

/// A topic's size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Size {
    partitions: usize,
    /// The number of offsets, including any that compaction removed.
    records: i64,
    /// The sum of the partitions' end offsets.
    written: i64,
    /// The size of all replicas, or `None` if no broker reports it.
    bytes: Option<i64>,
}

/// A sample of all topics' sizes.
#[derive(Clone, Debug)]
struct Look {
    at: Monotonic,
    topics: BTreeMap<TopicName, Size>,
    /// Warnings about missing data.
    silent: Vec<String>,
}

impl Look {
    async fn take(admin: &Admin, names: &[TopicName], all: bool) -> Result<Self, Failure> {
        if names.is_empty()
            && let Some(told) = Self::told(admin, all).await?
        {
            return Ok(told);
        }
        let listed: Vec<TopicName> = match names {
            [] => admin.list_topics(all).await?.into_iter().map(|topic| topic.name).collect(),
            names => names.to_vec(),
        };
        let mut topics: BTreeMap<TopicName, Size> = BTreeMap::new();
        let mut partitions = Vec::new();
        for (name, described) in admin.describe_topics(&listed).await? {
            let found = match described {
                Ok(found) => found,
                // The topic was deleted after it was listed.
                Err(_) if names.is_empty() => continue,
                Err(error) => {
                    return Err(Failure::failed(format!("topic {name}: {}", words(&error)))
                        .with_hint("`keld topic list` shows them all"));
                }
            };
            let indexes = found.partitions.iter().map(|partition| partition.index);
            partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
            topics.insert(name, Size { partitions: found.partitions.len(), ..Size::default() });
        }
        for (spec, sign) in [(OffsetSpec::Earliest, -1), (OffsetSpec::Latest, 1)] {
            let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
            for (partition, offset) in
                admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?
            {
                let (Some(size), Ok(offset)) = (topics.get_mut(&partition.topic), offset) else {
                    continue;
                };
                size.records += sign * offset.offset.get();
                size.written += if sign > 0 { offset.offset.get() } else { 0 };
            }
        }
        let named = (!names.is_empty()).then_some(&*partitions);
        let mut silent = Vec::new();
        let brokers: Vec<BrokerId> = admin.client().metadata().brokers.keys().copied().collect();
        let looks =
            brokers.iter().map(|id| admin.describe_log_dirs(std::slice::from_ref(id), named));
        for (id, found) in brokers.iter().zip(join_all(looks).await) {
            let directories = match found {
                Ok(found) => found.into_values().flatten(),
                // The broker may have just failed, or may deny access to its log directories.
                Err(error) => {
                    silent.push(format!("sizes are without those of broker {id}: {error}"));
                    continue;
                }
            };
            for topic in directories.flat_map(|directory| directory.topics) {
                if let Some(size) = topics.get_mut(&TopicName::new(topic.name.as_str())) {
                    let sizes = topic.partitions.iter().map(|partition| partition.partition_size);
                    size.bytes =
                        Some(sizes.fold(size.bytes.unwrap_or_default(), i64::saturating_add));
                }
            }
        }
        Ok(Self { at: admin.client().env().clock.monotonic(), topics, silent })
    }

    /// Gets all topic sizes from Keld's diagnostics, which avoids per-partition queries. Returns
    /// `None` if any node does not provide them.
    async fn told(admin: &Admin, all: bool) -> Result<Option<Self>, Failure> {
        let listed = admin.list_topics(all).await?.into_iter();
        let mut topics: BTreeMap<TopicName, Size> = listed
            .map(|topic| (topic.name, Size { partitions: topic.partitions, ..Size::default() }))
            .collect();
        for (_, lines) in diagnostics::ask(admin, &DiagnosticsQuery::Sizes).await {
            let lines = lines.unwrap_or_default();
            // The first line is a count of the following lines.
            let Some((_, rows)) = lines.split_first() else { return Ok(None) };
            for row in rows {
                let Some(size) = topics.get_mut(row["topic"].as_str().unwrap_or_default()) else {
                    continue;
                };
                let number = |name: &str| row[name].as_i64().unwrap_or_default();
                size.records += number("records");
                size.written += number("written");
                size.bytes = Some(size.bytes.unwrap_or_default() + number("bytes"));
            }
        }
        let at = admin.client().env().clock.monotonic();
        Ok(Some(Self { at, topics, silent: Vec::new() }))
    }
}

/// Builds the table, largest topic first.
fn rows(before: &Look, now: &Look, form: Form) -> Rows {
    let seconds = now.at.saturating_sub(before.at).as_secs_f64();
    let mut topics: Vec<(&TopicName, &Size)> = now.topics.iter().collect();
    topics.sort_by_key(|(name, size)| (Reverse(size.bytes), *name));
    let mut rows =
        Rows::new(&["topic", "partitions", "records", "records_per_s", "bytes", "bytes_per_s"]);
    for (name, size) in topics {
        let earlier = before.topics.get(name).unwrap_or(size);
        let rate = |now: i64, before: i64| {
            (seconds > 0.0).then(|| ((now - before) as f64 / seconds).round() as i64)
        };
        let records_rate = rate(size.written, earlier.written);
        // The rate is negative if retention deleted segments in between.
        let both = size.bytes.zip(earlier.bytes);
        let bytes_rate = both.and_then(|(now, before)| rate(now, before));
        let shown = |number: Option<i64>, people: fn(u64) -> String| -> Value {
            match (number, form) {
                (Some(number), Form::Table) => {
                    let sign = if number < 0 { "-" } else { "" };
                    json!(format!("{sign}{}", people(number.unsigned_abs())))
                }
                (number, _) => json!(number),
            }
        };
        let count = |number: u64| HumanCount(number).to_string();
        let bytes = |number: u64| HumanBytes(number).to_string();
        rows.push(vec![
            json!(name.as_str()),
            json!(size.partitions),
            shown(Some(size.records), count),
            shown(records_rate, count),
            shown(size.bytes, bytes),
            shown(bytes_rate, bytes),
        ]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_the_difference_of_two_looks() {
        let look = |at, written, bytes| Look {
            at,
            silent: Vec::new(),
            topics: [
                (
                    TopicName::new("a"),
                    Size { partitions: 1, records: 5, written: 5, bytes: Some(100) },
                ),
                (
                    TopicName::new("b"),
                    Size { partitions: 2, records: written, written, bytes: Some(bytes) },
                ),
            ]
            .into(),
        };
        let start = Monotonic::default();
        let (before, now) =
            (look(start, 1_000, 9_000_000), look(start + Duration::from_secs(2), 5_000, 5_000_000));
        let (mut console, out, _) = Terminal::buffers("");
        rows(&before, &now, Form::Table).print(&mut console, Form::Table);
        assert_eq!(
            out.text(),
            "TOPIC  PARTITIONS  RECORDS  RECORDS PER S  BYTES     BYTES PER S\n\
             b               2  5,000    2,000          4.77 MiB  -1.91 MiB\n\
             a               1  5        0              100 B     0 B\n"
        );
        assert_eq!(rows(&before, &before, Form::Json).json()[0]["bytes_per_s"], Value::Null);
    }
}
