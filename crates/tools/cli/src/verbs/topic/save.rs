//! `keld topic save`: writes a topic's configs and records, with offsets, timestamps and headers,
//! to a file.
//!
//! Batches are written in log format without recompression. The file is the only state: a save
//! resumes after the last intact frame, both after an interruption and as an incremental backup.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use futures_util::future::join;
use futures_util::stream::{self, StreamExt};
use indicatif::{HumanBytes, HumanCount};
use keld_client::{
    Admin, ConfigEntry, ConfigResource, ConfigResourceType, OffsetSpec, SharedLog, TopicDescription,
};
use keld_env::Env;
use keld_links::is_link_option;
use keld_record::RecordBatch;
use keld_types::{IsolationLevel, Offset, TopicName, TopicPartition};
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use crate::verbs::{Connect, Shown};
use keld_ops::archive::{Contents, SavedTopic, Writer};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::{topic_name, words};
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};
use keld_terminal::progress::{Progress, part, rate};

/// Maximum number of partitions read concurrently.
const READERS_MAX: usize = 4;

/// Target frame size in bytes. Each frame has one checksum, so a corrupt byte loses one frame.
const FRAME_BYTES: usize = 256 * 1024;

/// Maximum number of frames queued for the writer thread.
const FRAMES_AHEAD_MAX: usize = 64;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  keld topic save orders                     # into orders.keld\n  keld topic save orders /backup/orders.keld\n\nRun it again after an interruption, or a day later: it adds what the file does not have yet.\nRecords of transactions are saved once they are committed. `keld topic load` brings them back."
)]
pub(in crate::verbs) struct Save {
    /// Topic name.
    topic: String,
    /// Output file (default: TOPIC.keld).
    file: Option<PathBuf>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// A frame for the file.
struct Frame {
    partition: i32,
    batches: Vec<RecordBatch>,
    next: i64,
}

/// An offset range of a partition that is not in the file yet.
#[derive(Clone, Debug)]
struct MissingRange {
    partition: TopicPartition,
    from: i64,
    to: i64,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, save: Save) -> Outcome {
    let admin = save.connect.admin(env)?;
    let name = topic_name(&save.topic)?;
    let path = save.file.unwrap_or_else(|| PathBuf::from(format!("{name}.keld")));
    let (topic, description) = describe(&admin, &name).await?;
    let at = |error: io::Error| Failure::failed(format!("{}: {error}", path.display()));
    let opened = {
        let path = path.clone();
        env.block("open the file", move || Writer::open(&path)).await
    };
    let (mut writer, known) = opened.ok_or(Failure::Silent)?.map_err(at)?;
    check_same(&known, &topic, &path)?;
    let wanted = wanted(console, &admin, &description, &known).await?;
    let all: i64 = wanted.iter().map(|one| one.to - one.from).sum();
    if all == 0 && known.is_complete && known.topic.as_ref() == Some(&topic) {
        tell(console, save.shown.form(), &path, (0, known.records(), 0), "it had everything");
        return Ok(());
    }
    if known.topic.as_ref() != Some(&topic) {
        writer.topic(&topic).map_err(at)?;
    }
    let progress = Progress::new(&env.clock);
    let mut copying = Copying { env, admin: &admin, progress, done: Arc::default() };
    let mut stop = Stop::on_signals(env)?;
    let u_all = u64::try_from(all).unwrap_or(0);
    let (is_stopped, written) = copying.copy(console, writer, (wanted, u_all), &mut stop).await;
    console.clear_status();
    let Written { records, bytes, outcome } = written;
    let on = format!("the same command goes on behind what {} has", path.display());
    outcome.map_err(|failure| match failure {
        Failure::Failed { message, hint: None } => {
            Failure::failed(format!("{}: {message}", path.display())).with_hint(&on)
        }
        other => other,
    })?;
    if is_stopped {
        let message = format!("interrupted after {} records", HumanCount(records));
        return Err(Failure::failed(message).with_hint(on));
    }
    let elapsed = copying.progress.elapsed();
    let figures = format!("{:.1} s, {}", elapsed.as_secs_f64(), rate(bytes, elapsed));
    tell(console, save.shown.form(), &path, (records, known.records() + records, bytes), &figures);
    Ok(())
}

fn tell(
    console: &mut Terminal,
    form: Form,
    path: &Path,
    (records, all, bytes): (u64, u64, u64),
    figures: &str,
) {
    if form == Form::Json {
        let mut rows = Rows::new(&["file", "added", "records", "bytes"]);
        let file = path.display().to_string();
        rows.push(vec![json!(file), json!(records), json!(all), json!(bytes)]);
        rows.print(console, form);
        return;
    }
    console.line(format!(
        "saved {} records ({}) to {}, which has {} now; {figures}",
        HumanCount(records),
        HumanBytes(bytes),
        path.display(),
        HumanCount(all),
    ));
}

/// Describes a topic with its config overrides.
pub(super) async fn describe(
    admin: &Admin,
    name: &TopicName,
) -> Result<(SavedTopic, TopicDescription), Failure> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    let topic = match described {
        Some(Ok(topic)) => topic,
        Some(Err(error)) => {
            return Err(Failure::failed(format!("topic {name}: {}", words(&error)))
                .with_hint("`keld topic list` shows them all"));
        }
        None => return Err(Failure::failed(format!("no broker tells of topic {name}"))),
    };
    let resource = ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let mut configs = BTreeMap::new();
    for entries in admin.describe_configs(&[resource], false, false).await?.into_values() {
        // Config source 1 is a topic override.
        let is_own = |entry: &ConfigEntry| entry.source == 1 && !is_link_option(&entry.name);
        let own = entries?.into_iter().filter(is_own);
        configs.extend(own.filter_map(|entry| Some((entry.name, entry.value?))));
    }
    let saved = SavedTopic {
        name: name.as_str().to_owned(),
        id: topic.id.to_string(),
        partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replicas: topic.partitions.first().map_or(1, |partition| partition.replicas.len()),
        configs,
    };
    Ok((saved, topic))
}

fn check_same(known: &Contents, topic: &SavedTopic, path: &Path) -> Outcome {
    let Some(saved) = &known.topic else { return Ok(()) };
    let file = path.display();
    let reason = if saved.name != topic.name {
        format!("{file} has topic {}, not {}", saved.name, topic.name)
    } else if saved.id != topic.id {
        format!("{file} has an earlier topic {}, which was deleted since", topic.name)
    } else {
        return Ok(());
    };
    Err(Failure::failed(reason).with_hint("name another file behind the topic"))
}

/// Computes the offset ranges missing from the file.
async fn wanted(
    console: &mut Terminal,
    admin: &Admin,
    topic: &TopicDescription,
    known: &Contents,
) -> Result<Vec<MissingRange>, Failure> {
    let names = || {
        let indexes = topic.partitions.iter().map(|partition| partition.index);
        indexes.map(|index| TopicPartition::new(topic.name.clone(), index))
    };
    let all = |spec| names().map(|name| (name, spec)).collect();
    let level = IsolationLevel::ReadCommitted;
    let mut starts = admin.list_offsets(&all(OffsetSpec::Earliest), level).await?;
    let mut ends = admin.list_offsets(&all(OffsetSpec::Latest), level).await?;
    let mut wanted = Vec::new();
    for partition in names() {
        let (Some(start), Some(end)) = (starts.remove(&partition), ends.remove(&partition)) else {
            return Err(Failure::failed(format!("{partition} does not tell its offsets"))
                .with_hint("it may have no leader: see `keld cluster health`"));
        };
        let (start, end) = (start?.offset.get(), end?.offset.get());
        let saved = known.partitions.get(&partition.partition.get()).map(|stretch| stretch.next);
        if let Some(saved) = saved.filter(|saved| *saved < start) {
            console.error(format!(
                "warning: offsets {saved} to {} of {partition} were deleted before they were saved",
                start - 1
            ));
        }
        let from = saved.unwrap_or(start).max(start);
        wanted.push(MissingRange { partition, from, to: end.max(from) });
    }
    Ok(wanted)
}

/// The result of a save.
struct Written {
    records: u64,
    bytes: u64,
    outcome: Outcome,
}

struct Copying<'a> {
    env: &'a Env,
    admin: &'a Admin,
    progress: Progress,
    /// Offsets and bytes so far.
    done: Arc<(AtomicU64, AtomicU64)>,
}

impl Copying<'_> {
    /// Copies until completion, an error or a stop request. The file ends on a frame boundary in
    /// every case.
    async fn copy(
        &mut self,
        console: &mut Terminal,
        mut writer: Writer,
        (wanted, all): (Vec<MissingRange>, u64),
        stop: &mut Stop,
    ) -> (bool, Written) {
        let (frames, mut waiting) = mpsc::channel::<Frame>(FRAMES_AHEAD_MAX);
        let (over, end) = oneshot::channel();
        let work = move || {
            let (mut records, mut bytes) = (0, 0);
            let mut written = Ok(());
            while let Some(frame) = waiting.blocking_recv() {
                let counts = frame.batches.iter().map(|batch| batch.header().record_count);
                let count: u64 = counts.filter_map(|count| u64::try_from(count).ok()).sum();
                let sizes = frame.batches.iter().map(|batch| batch.bytes().len() as u64);
                let size: u64 = sizes.sum();
                written = writer.records(frame.partition, &frame.batches, frame.next);
                if written.is_err() {
                    break;
                }
                records += count;
                bytes += size;
            }
            // Dropping the receiver stops the readers.
            drop(waiting);
            let written = written.and_then(|()| writer.sync());
            over.send((writer, records, bytes, written)).ok();
        };
        drop(self.env.spawn.blocking("write the file", Box::new(work)));
        let (admin, done) = (self.admin, &*self.done);
        let reads = stream::iter(wanted).map(|wanted| read(admin, wanted, frames.clone(), done));
        let mut reads = reads.buffer_unordered(READERS_MAX);
        let mut is_stopped = false;
        let mut outcome = Ok(());
        loop {
            let tick = self.env.clock.monotonic() + std::time::Duration::from_millis(200);
            tokio::select! {
                biased;
                () = stop.wished() => {
                    is_stopped = true;
                    break;
                }
                read = reads.next() => match read {
                    Some(Ok(())) => {}
                    Some(Err(error)) => {
                        outcome = Err(error);
                        break;
                    }
                    None => break,
                },
                () = self.env.clock.sleep_until(tick) => {}
            }
            let (offsets, bytes) = (done.0.load(Ordering::Relaxed), done.1.load(Ordering::Relaxed));
            self.progress.tell(console, |elapsed| {
                format!("{}, {}", part(offsets, all, elapsed), rate(bytes, elapsed))
            });
        }
        drop(reads);
        drop(frames);
        let Ok((mut writer, records, bytes, written)) = end.await else {
            return (is_stopped, Written { records: 0, bytes: 0, outcome: Err(Failure::Silent) });
        };
        // A write error, such as a full disk, also stops the readers, so report it first.
        let mut outcome = written.map_err(Failure::from).and(outcome);
        if outcome.is_ok() && !is_stopped {
            let ended = self.env.block("end the file", move || writer.end()).await;
            outcome = ended.unwrap_or(Ok(())).map_err(Failure::from);
        }
        (is_stopped, Written { records, bytes, outcome })
    }
}

/// Reads an offset range, fetching ahead while the previous response is queued. Stops early if the
/// writer is gone.
async fn read(
    admin: &Admin,
    wanted: MissingRange,
    frames: mpsc::Sender<Frame>,
    done: &(AtomicU64, AtomicU64),
) -> Outcome {
    if wanted.from >= wanted.to {
        return Ok(());
    }
    let log = SharedLog::new(admin.client(), wanted.partition.clone());
    let partition = wanted.partition.partition.get();
    let mut at = wanted.from;
    let mut read = log.stored_batches(Offset::new(at)).await?;
    loop {
        let next = read.next.get();
        let ahead = async {
            match next < wanted.to && next > at {
                true => log.stored_batches(read.next).await.map(Some),
                false => Ok(None),
            }
        };
        let hand_on = hand_on(partition, (at, read.batches), next, &frames, done);
        let (ahead, is_wanted) = join(ahead, hand_on).await;
        if !is_wanted {
            return Ok(());
        }
        done.0.fetch_add(u64::try_from(next - at).unwrap_or(0), Ordering::Relaxed);
        if next <= at {
            let message = format!("{} gives no records from offset {at} on", wanted.partition);
            return Err(Failure::failed(message).with_hint("see `keld cluster health`"));
        }
        let Some(following) = ahead? else { return Ok(()) };
        (at, read) = (next, following);
    }
}

/// Groups batches into frames and queues them. Returns `false` if the writer is gone.
async fn hand_on(
    partition: i32,
    (at, batches): (i64, Vec<RecordBatch>),
    next: i64,
    frames: &mpsc::Sender<Frame>,
    done: &(AtomicU64, AtomicU64),
) -> bool {
    let mut frame = Frame { partition, batches: Vec::new(), next: at };
    let mut size = 0;
    for batch in batches.into_iter().filter(|batch| batch.header().record_count > 0) {
        if size >= FRAME_BYTES {
            let rest = Frame { partition, batches: Vec::new(), next: frame.next };
            if frames.send(std::mem::replace(&mut frame, rest)).await.is_err() {
                return false;
            }
            size = 0;
        }
        size += batch.bytes().len();
        done.1.fetch_add(batch.bytes().len() as u64, Ordering::Relaxed);
        frame.next = batch.header().next_offset().get();
        frame.batches.push(batch);
    }
    frame.next = next;
    frames.send(frame).await.is_ok()
}
