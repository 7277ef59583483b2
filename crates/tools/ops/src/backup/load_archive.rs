//! Restores a `keld topic save` archive into a topic of any cluster.
//!
//! The file is read twice. The first pass verifies every checksum, so a damaged file is loaded only
//! with `--salvage`. Batches are then sent unchanged, except that small ones are merged. Each
//! partition's last batch uses `acks=all`, which also covers the earlier ones. The acknowledged
//! offsets reveal lost records and concurrent writers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use keld_client::{
    Admin, ConfigOperation, ConfigResource, ConfigResourceType, NewTopic, OffsetSpec,
};
use keld_env::Env;
use keld_types::{ErrorCode, IsolationLevel, TopicName, TopicPartition};
use serde::Serialize;

use super::batch_writer::{BatchWriter, PartitionCursor};
use super::retention::{ExceededLimits, ReturningRecords};
use super::unreplicated_records::await_replication;
use crate::backup_format::{Contents, SavedTopic, survey};
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::polling::Polling;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::shared_arguments::topic_name;
use crate::text_formatting::{grouped_plural, plural};

/// The topic config that a restore sets only after loading the records, because `LogAppendTime`
/// would overwrite their saved timestamps.
pub(crate) const TIMESTAMP_TYPE: &str = "message.timestamp.type";

/// The configs that a restore sets after the records. A record's old condition would reject it at
/// another offset.
const DEFERRED_CONFIGS: [&str; 2] = [TIMESTAMP_TYPE, "keld.conditional.append.enable"];

/// How long a broker may take to learn of a new topic.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A request to restore a topic.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct LoadRequest {
    /// The path of the archive file to restore the topic from.
    pub file: PathBuf,
    /// The name of the topic to restore into. By default it is the name stored in the archive file.
    pub topic: Option<String>,
    /// Whether to resume an interrupted restore, skipping the records that it has already written.
    pub resume: bool,
    /// Whether to allow restoring into a topic that already has records.
    pub append: bool,
    /// Whether to restore the readable parts of a damaged archive file.
    pub salvage: bool,
    /// The replication factor if the restore creates the topic. `None` uses the broker's default.
    pub replicas: Option<i16>,
    /// Whether to create the topic without the configs stored in the archive file.
    pub no_configs: bool,
}

/// The result of restoring a topic from an archive file.
#[derive(Clone, Debug, Serialize)]
pub struct LoadReport {
    /// The name of the topic that the records were restored into.
    pub topic: String,
    /// The number of records that the restore wrote to the topic.
    pub records: u64,
    /// The total size of the restored records, in bytes.
    pub bytes: u64,
    /// Whether every restored record has the same offset as in the archive file.
    pub same_offsets: bool,
    /// The partitions whose records were restored at different offsets than they have in the
    /// archive. Each maps to the old and the new offset of its first such record.
    #[serde(skip)]
    pub changed_offsets: BTreeMap<i32, (i64, i64)>,
    /// How long restoring the records took.
    #[serde(skip)]
    pub took: Duration,
}

/// Restores a topic by producing the records of an archive file to it. `contents` is the result of
/// [`verify`].
pub async fn load(
    admin: &Admin,
    load: &LoadRequest,
    contents: &Contents,
    monitor: &mut dyn Monitor,
) -> Result<LoadReport, Failure> {
    let (env, topic) = (admin.client().env(), contents.topic.clone().unwrap_or_default());
    let name = topic_name(load.topic.as_deref().unwrap_or(&topic.name))?;
    let is_new = prepare(monitor, admin, &name, &topic, load).await?;
    // A new topic is empty, and the broker may not have its metadata yet.
    let cursors = match is_new {
        true => BTreeMap::new(),
        false => {
            await_replication(admin, &name, monitor).await?;
            cursors(admin, &name, load).await?
        }
    };
    keep_records(admin, &name, contents, is_new, monitor).await?;
    let mut writer = BatchWriter::new(admin, name.clone(), cursors).await?;
    monitor.start_phase();
    let began = env.clock.monotonic();
    let mut stop = monitor.stop_handle()?;
    let sent = tokio::select! {
        sent = writer.send_all(monitor, env, &load.file) => sent,
        () = stop.requested() => Err(Failure::failed("interrupted")),
    };
    sent.map_err(|failure| {
        Failure::failed(format!("topic {name} is not complete: {}", failure.message())).with_hint(
            "run the same command with --resume, before any other producer writes to the topic",
        )
    })?;
    let mut deferred = topic.configs;
    deferred.retain(|config, _| DEFERRED_CONFIGS.contains(&config.as_str()));
    if (is_new || load.resume) && !load.no_configs && !deferred.is_empty() {
        set_configs(admin, &name, &deferred).await?;
    }
    Ok(LoadReport {
        topic: name.to_string(),
        records: writer.records,
        bytes: writer.bytes,
        same_offsets: writer.moved.is_empty(),
        changed_offsets: writer.moved,
        took: env.clock.monotonic() - began,
    })
}

/// Lifts the retention of a new topic if it would delete records of the file. That of an existing
/// topic is its owner's choice, so the load fails instead.
async fn keep_records(
    admin: &Admin,
    name: &TopicName,
    contents: &Contents,
    is_new: bool,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let configs = effective_configs(admin, name, contents).await?;
    let is_restamped = configs.get(TIMESTAMP_TYPE).is_some_and(|it| it == "LogAppendTime");
    let records = ReturningRecords {
        oldest_ms: contents.oldest_ms.filter(|_| !is_restamped),
        partition_bytes: contents.partitions.values().map(|it| it.bytes).max().unwrap_or(0),
    };
    let now_ms = admin.client().env().clock.wall_ms();
    let Some(limits) = ExceededLimits::find(&configs, records, now_ms) else { return Ok(()) };

    let changes = limits.lifted(&configs);
    if is_new && set_configs(admin, name, &changes).await.is_ok() {
        monitor.note(&format!("warning: {}", limits.notice(name.as_str())));
        return Ok(());
    }
    let pairs: Vec<_> = changes.iter().map(|(name, value)| format!("{name}={value}")).collect();
    Err(Failure::failed(format!(
        "topic {name} has {}, which would delete records of the file; nothing was loaded",
        limits.settings()
    ))
    .with_hint(format!(
        "run `keld config set topic:{name} {}`, and then the same command{}",
        pairs.join(" "),
        if is_new { " with --resume" } else { "" }
    )))
}

/// The topic's configs with the brokers' defaults. The saved ones stand in for a user who may not
/// describe them.
async fn effective_configs(
    admin: &Admin,
    name: &TopicName,
    contents: &Contents,
) -> Result<BTreeMap<String, String>, Failure> {
    let resource = [ConfigResource::new(ConfigResourceType::Topic, name.as_str())];
    let polling = Polling::every(admin, POLL_INTERVAL).within(METADATA_TIMEOUT);
    loop {
        let described = admin.describe_configs(&resource, false, false).await?;
        match described.into_values().next().transpose() {
            Ok(entries) => {
                let entries = entries.into_iter().flatten();
                return Ok(entries.filter_map(|it| Some((it.name, it.value?))).collect());
            }
            Err(error) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                let mut saved = contents.topic.clone().unwrap_or_default().configs;
                saved.remove(TIMESTAMP_TYPE);
                return Ok(saved);
            }
            Err(error) => {
                if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION || !polling.wait().await {
                    return Err(Failure::of_topic(name, &error));
                }
            }
        }
    }
}

/// Verifies every checksum of a topic archive file, and returns a summary of its contents. Needs no
/// connection to a cluster.
pub async fn verify(
    env: &Env,
    load: &LoadRequest,
    monitor: &mut dyn Monitor,
) -> Result<Contents, Failure> {
    let file = load.file.display();
    monitor.start_phase();
    let label = &format!("checking {file}");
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
        monitor.progress(PhaseProgress { label, done: at, total: all, bytes: None });
    };
    let contents = found
        .ok_or_else(Failure::task_lost)?
        .map_err(|error| Failure::failed(format!("cannot read {file}: {error}")))?;
    if contents.topic.is_none() && !(load.salvage && load.topic.is_some()) {
        let hint = match contents.partitions.is_empty() {
            true => "expected a file written by `keld topic save`",
            false => "its beginning is damaged; --salvage --as TOPIC restores the rest",
        };
        return Err(Failure::failed(format!("{file} has no topic description")).with_hint(hint));
    }
    for damage in &contents.damages {
        monitor.note(&format!("{file}: {damage}"));
    }
    if !contents.is_complete && contents.damages.is_empty() {
        monitor.note(&format!("{file}: the save was not finished"));
    }
    if (!contents.damages.is_empty() || !contents.is_complete) && !load.salvage {
        let left = grouped_plural(contents.records(), "readable record");
        return Err(Failure::failed(format!(
            "{file} is damaged or incomplete; nothing was loaded"
        ))
        .with_hint(format!("--salvage restores the {left}")));
    }
    Ok(contents)
}

/// Creates the target topic of a restore, or checks that the existing topic has enough partitions.
/// Returns whether it was created.
async fn prepare(
    monitor: &mut dyn Monitor,
    admin: &Admin,
    name: &TopicName,
    saved: &SavedTopic,
    load: &LoadRequest,
) -> Result<bool, Failure> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    if let Some(Ok(found)) = described {
        let found = found.partitions.len();
        if i32::try_from(found).is_ok_and(|found| found < saved.partitions) {
            let wanted = saved.partitions;
            return Err(Failure::failed(format!(
                "topic {name} has {}, but the file has {wanted}",
                plural(found, "partition")
            ))
            .with_hint(format!(
                "run `keld topic grow {name} -p {wanted}`, or load into another topic with --as"
            )));
        }
        return Ok(false);
    }
    let saved = match load.no_configs {
        true => &SavedTopic { configs: BTreeMap::new(), ..saved.clone() },
        false => saved,
    };
    let partitions = create(admin, name, saved, load.replicas).await?;
    monitor.note(&format!("created topic {name} with {}", plural(partitions, "partition")));
    Ok(true)
}

/// Creates a topic from saved metadata and returns its partition count.
async fn create(
    admin: &Admin,
    name: &TopicName,
    saved: &SavedTopic,
    replicas: Option<i16>,
) -> Result<i32, Failure> {
    let mut topic = NewTopic::new(name.clone()).with_partitions(saved.partitions.max(1));
    topic.replication_factor = replicas;
    let configs =
        saved.configs.iter().filter(|(name, _)| !DEFERRED_CONFIGS.contains(&name.as_str()));
    topic.configs.extend(configs.map(|(name, value)| (name.clone(), value.clone())));
    let mut partitions = saved.partitions;
    for result in admin.create_topics(&[topic], false).await?.into_values() {
        let made = result.map_err(|error| {
            let failure =
                Failure::failed(format!("cannot create topic {name}: {}", kafka_message(&error)));
            match error.code {
                ErrorCode::TOPIC_ALREADY_EXISTS => failure,
                _ => failure.with_hint("--no-configs skips the saved topic configs"),
            }
        })?;
        partitions = partitions.max(made.partitions);
    }
    Ok(partitions)
}

async fn cursors(
    admin: &Admin,
    name: &TopicName,
    load: &LoadRequest,
) -> Result<BTreeMap<i32, PartitionCursor>, Failure> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    let partitions = described.and_then(Result::ok).map(|topic| topic.partitions);
    let all = partitions.unwrap_or_default().into_iter().map(|partition| partition.index);
    let all: Vec<TopicPartition> =
        all.map(|index| TopicPartition::new(name.clone(), index)).collect();
    let of = |spec| all.iter().map(|partition| (partition.clone(), spec)).collect();
    let level = IsolationLevel::ReadUncommitted;
    let mut starts = admin.list_offsets(&of(OffsetSpec::Earliest), level).await?;
    let ends = admin.list_offsets(&of(OffsetSpec::Latest), level).await?;
    let (mut cursors, mut found) = (BTreeMap::new(), 0);
    for (partition, end) in ends {
        let start = starts.remove(&partition).transpose()?.map_or(0, |start| start.offset.get());
        let next = end?.offset.get();
        found += next - start;
        let skipped = if load.resume { next } else { 0 };
        cursors.insert(partition.partition.get(), PartitionCursor { next, skipped });
    }
    if found > 0 && !load.append && !load.resume {
        let found = grouped_plural(u64::try_from(found).unwrap_or(0), "record");
        return Err(Failure::failed(format!("topic {name} is not empty: it has {found}"))
            .with_hint(format!(
                "--as copy loads into another topic, --append adds to {name}, --resume continues an \
                 interrupted load"
            )));
    }
    Ok(cursors)
}

async fn set_configs(
    admin: &Admin,
    name: &TopicName,
    configs: &BTreeMap<String, String>,
) -> Outcome {
    let resource = ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let change = configs.iter().map(|it| (it.0.clone(), ConfigOperation::Set(it.1.clone())));
    let change: Vec<_> = change.collect();
    for result in admin.alter_configs(&[(resource, change)].into(), false).await?.into_values() {
        result?;
    }
    Ok(())
}
