//! `keld topic load`: restores a `keld topic save` archive into a topic of any cluster.
//!
//! The file is read twice. The first pass verifies every checksum, so a damaged file is loaded only
//! with `--salvage`. Batches are then sent unchanged, except that small ones are merged. Each
//! partition's last batch uses `acks=all`, which also covers the earlier ones. The acknowledged
//! offsets reveal lost records and concurrent writers.

mod coalesce;
mod sending;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use keld_client::{
    Admin, ConfigOperation, ConfigResource, ConfigResourceType, NewTopic, OffsetSpec,
};
use keld_env::Env;
use keld_types::{ErrorCode, IsolationLevel, TopicName, TopicPartition};
use serde_json::json;

pub(super) use self::sending::{Place, Sending};
use crate::verbs::{Connect, Shown};
use keld_ops::archive::{Contents, SavedTopic, survey};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::{topic_name, words};
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};
use keld_terminal::progress::{Progress, part, rate};

/// Set only after loading, because `LogAppendTime` would overwrite the saved timestamps.
pub(super) const TIMESTAMP_TYPE: &str = "message.timestamp.type";

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  keld topic load orders.keld                # the topic, as it was\n  keld topic load orders.keld --as copy -b other:9092\n  keld topic load orders.keld --check        # only says what the file has\n\nOffsets are as they were if the topic began at 0 and has no gaps; what differs is told."
)]
pub(in crate::verbs) struct Load {
    /// File written by `keld topic save`.
    file: PathBuf,
    /// Load into this topic instead of the original name.
    #[arg(long = "as", value_name = "TOPIC")]
    topic: Option<String>,
    /// Only verify the file and show its contents.
    #[arg(long)]
    check: bool,
    /// Resume an interrupted load. No other producer may have written to the topic.
    #[arg(long, conflicts_with = "append")]
    resume: bool,
    /// Append to a topic that already has records.
    #[arg(long)]
    append: bool,
    /// Load the readable parts of a damaged file.
    #[arg(long)]
    salvage: bool,
    /// Replication factor of a new topic (default: the broker's `default.replication.factor`).
    #[arg(short, long)]
    replicas: Option<i16>,
    /// Do not restore the saved topic configs.
    #[arg(long)]
    no_configs: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, load: Load) -> Outcome {
    let contents = look(console, env, &load).await?;
    let topic = contents.topic.clone().unwrap_or_default();
    if load.check {
        print(console, &topic, &contents, load.shown.form());
        return Ok(());
    }
    let name = topic_name(load.topic.as_deref().unwrap_or(&topic.name))?;
    let admin = load.connect.admin(env)?;
    let is_new = prepare(console, &admin, &name, &topic, &load).await?;
    // A new topic is empty, and the broker may not have its metadata yet.
    let places = match is_new {
        true => BTreeMap::new(),
        false => places(&admin, &name, &load).await?,
    };
    let mut sending = Sending::new(&admin, name.clone(), places).await?;
    let mut progress = Progress::new(&env.clock);
    let mut stop = Stop::on_signals(env)?;
    let sent = tokio::select! {
        sent = sending.send_all(console, env, &load.file, &mut progress) => sent,
        () = stop.wished() => Err(Failure::failed("interrupted")),
    };
    console.clear_status();
    let hint = "the same command with --resume goes on, as long as nobody else writes to the topic";
    sent.map_err(|failure| {
        let message = format!("topic {name} is not complete: {}", failure.message());
        Failure::failed(message).with_hint(hint)
    })?;
    if let Some(kind) = topic.configs.get(TIMESTAMP_TYPE).filter(|_| is_new && !load.no_configs) {
        set_timestamp_type(&admin, &name, kind).await?;
    }
    let elapsed = progress.elapsed();
    let (records, bytes) = (sending.records, sending.bytes);
    if load.shown.form() == Form::Json {
        let mut rows = Rows::new(&["topic", "records", "bytes", "same_offsets"]);
        let is_same = sending.moved.is_empty();
        rows.push(vec![json!(name.as_str()), json!(records), json!(bytes), json!(is_same)]);
        rows.print(console, Form::Json);
        return Ok(());
    }
    console.line(format!(
        "loaded {} records ({}) into topic {name} in {:.1} s, {}",
        HumanCount(records),
        HumanBytes(bytes),
        elapsed.as_secs_f64(),
        rate(bytes, elapsed)
    ));
    match sending.moved.first_key_value() {
        None => console.line("every record has the offset that it had"),
        Some((partition, (was, is))) => console.line(format!(
            "records of {} partitions have other offsets than before, since offsets begin at 0 and have \
             no gaps: in partition {partition}, {was} is {is} now",
            sending.moved.len()
        )),
    }
    Ok(())
}

/// Verifies the whole file.
async fn look(console: &mut Terminal, env: &Env, load: &Load) -> Result<Contents, Failure> {
    let file = load.file.display();
    let mut progress = Progress::new(&env.clock);
    let at = Arc::new((AtomicU64::new(0), AtomicU64::new(1)));
    let (path, told) = (load.file.clone(), Arc::clone(&at));
    let survey = env.block("check the file", move || {
        survey(&path, |at, length| {
            told.0.store(at, Ordering::Relaxed);
            told.1.store(length, Ordering::Relaxed);
        })
    });
    let mut survey = std::pin::pin!(survey);
    let found = loop {
        let tick = env.clock.monotonic() + Duration::from_millis(200);
        tokio::select! {
            biased;
            found = &mut survey => break found,
            () = env.clock.sleep_until(tick) => {}
        }
        let (at, all) = (at.0.load(Ordering::Relaxed), at.1.load(Ordering::Relaxed));
        progress.tell(console, |elapsed| format!("checking {file}: {}", part(at, all, elapsed)));
    };
    console.clear_status();
    let contents = found
        .ok_or(Failure::Silent)?
        .map_err(|error| Failure::failed(format!("cannot read {file}: {error}")))?;
    if contents.topic.is_none() && !(load.salvage && load.topic.is_some()) {
        let hint = match contents.partitions.is_empty() {
            true => "name a file that `keld topic save` has written",
            false => "its beginning is damaged; --salvage --as TOPIC brings back the rest",
        };
        return Err(
            Failure::failed(format!("{file} does not say which topic it has")).with_hint(hint)
        );
    }
    for damage in &contents.damages {
        console.error(format!("{file}: {damage}"));
    }
    if !contents.is_complete && contents.damages.is_empty() {
        console.error(format!("{file}: the save was not finished"));
    }
    if (!contents.damages.is_empty() || !contents.is_complete) && !load.salvage {
        let left = HumanCount(contents.records());
        return Err(Failure::failed(format!("{file} is not whole; nothing was loaded"))
            .with_hint(format!("--salvage brings back the {left} records that can be read")));
    }
    Ok(contents)
}

fn print(console: &mut Terminal, topic: &SavedTopic, contents: &Contents, form: Form) {
    let mut rows = Rows::new(&["topic", "partition", "first", "next", "records", "bytes"]);
    for (partition, stretch) in &contents.partitions {
        rows.push(vec![
            json!(topic.name),
            json!(partition),
            json!(stretch.first),
            json!(stretch.next),
            json!(stretch.records),
            json!(stretch.bytes),
        ]);
    }
    rows.print(console, form);
    if form == Form::Table {
        for (name, value) in &topic.configs {
            console.line(format!("{}: {name}={value}", topic.name));
        }
        let (records, bytes) = (HumanCount(contents.records()), HumanBytes(contents.bytes()));
        console.line(format!("{records} records, {bytes}, every sum is right"));
    }
}

/// Creates the topic, or checks that the existing one has enough partitions. Returns whether it was
/// created.
async fn prepare(
    console: &mut Terminal,
    admin: &Admin,
    name: &TopicName,
    saved: &SavedTopic,
    load: &Load,
) -> Result<bool, Failure> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    if let Some(Ok(found)) = described {
        let found = found.partitions.len();
        if i32::try_from(found).is_ok_and(|found| found < saved.partitions) {
            let wanted = saved.partitions;
            return Err(Failure::failed(format!(
                "topic {name} has {found} partitions, not {wanted}"
            ))
            .with_hint(format!("keld topic grow {name} -p {wanted}, or load it --as another")));
        }
        return Ok(false);
    }
    let saved = match load.no_configs {
        true => &SavedTopic { configs: BTreeMap::new(), ..saved.clone() },
        false => saved,
    };
    let partitions = create(admin, name, saved, load.replicas).await?;
    console.error(format!("created topic {name} with {partitions} partitions"));
    Ok(true)
}

/// Creates a topic from saved metadata and returns its partition count.
pub(super) async fn create(
    admin: &Admin,
    name: &TopicName,
    saved: &SavedTopic,
    replicas: Option<i16>,
) -> Result<i32, Failure> {
    let mut topic = NewTopic::new(name.clone()).with_partitions(saved.partitions.max(1));
    topic.replication_factor = replicas;
    let configs = saved.configs.iter().filter(|(name, _)| *name != TIMESTAMP_TYPE);
    topic.configs.extend(configs.map(|(name, value)| (name.clone(), value.clone())));
    let mut partitions = saved.partitions;
    for result in admin.create_topics(&[topic], false).await?.into_values() {
        let made = result.map_err(|error| {
            let failure =
                Failure::failed(format!("topic {name} cannot be made: {}", words(&error)));
            match error.code {
                ErrorCode::TOPIC_ALREADY_EXISTS => failure,
                _ => failure.with_hint("--no-configs leaves out the settings that were saved"),
            }
        })?;
        partitions = partitions.max(made.partitions);
    }
    Ok(partitions)
}

async fn places(
    admin: &Admin,
    name: &TopicName,
    load: &Load,
) -> Result<BTreeMap<i32, Place>, Failure> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    let partitions = described.and_then(Result::ok).map(|topic| topic.partitions);
    let all = partitions.unwrap_or_default().into_iter().map(|partition| partition.index);
    let all: Vec<TopicPartition> =
        all.map(|index| TopicPartition::new(name.clone(), index)).collect();
    let of = |spec| all.iter().map(|partition| (partition.clone(), spec)).collect();
    let level = IsolationLevel::ReadUncommitted;
    let mut starts = admin.list_offsets(&of(OffsetSpec::Earliest), level).await?;
    let ends = admin.list_offsets(&of(OffsetSpec::Latest), level).await?;
    let (mut places, mut found) = (BTreeMap::new(), 0);
    for (partition, end) in ends {
        let start = starts.remove(&partition).transpose()?.map_or(0, |start| start.offset.get());
        let next = end?.offset.get();
        found += next - start;
        let skipped = if load.resume { next } else { 0 };
        places.insert(partition.partition.get(), Place { next, skipped });
    }
    if found > 0 && !load.append && !load.resume {
        let found = HumanCount(u64::try_from(found).unwrap_or(0));
        return Err(Failure::failed(format!("topic {name} is not empty: it has {found} records"))
            .with_hint(format!(
                "--as copy loads into another topic, --append adds to {name}, --resume goes on with an \
                 interrupted load"
            )));
    }
    Ok(places)
}

/// Sets `message.timestamp.type`. Call this after loading the records.
pub(super) async fn set_timestamp_type(admin: &Admin, name: &TopicName, kind: &str) -> Outcome {
    let resource = ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let change = vec![(TIMESTAMP_TYPE.to_owned(), ConfigOperation::Set(kind.to_owned()))];
    for result in admin.alter_configs(&[(resource, change)].into(), false).await?.into_values() {
        result?;
    }
    Ok(())
}
