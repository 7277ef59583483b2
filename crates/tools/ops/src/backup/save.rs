//! Writes a topic's configs and records, with offsets, timestamps and headers,
//! to a file.
//!
//! Batches are written in log format without recompression. The file is the only state: a save
//! resumes after the last intact frame, both after an interruption and as an incremental backup.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{FutureExt as _, join};
use futures_util::stream::{self, StreamExt};
use keld_client::{
    Admin, ClientError, ConfigEntry, ConfigResource, ConfigResourceType, OffsetSpec, SharedLog,
    StoredBatches, TopicDescription,
};
use keld_env::Env;
use keld_links::is_link_option;
use keld_record::RecordBatch;
use keld_types::{IsolationLevel, Offset, TopicName, TopicPartition};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use crate::backup_format::{Contents, SavedTopic, Writer};
use crate::command_error::{Failure, Outcome};
use crate::gaps::Gaps;
use crate::open_transactions::OpenTransactions;
use crate::partial_results::check_complete_read;
use crate::partition_readers::PartitionReaders;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::remote_waits::{Positions, RemoteWaits};
use crate::shutdown_signal::Stop;
use crate::text_formatting::grouped_plural;

/// Maximum number of partitions read concurrently.
const READERS_MAX: usize = 4;

/// The target size in bytes of a frame, the unit in which a topic archive file stores records. Each
/// frame has one checksum, so a corrupt byte loses one frame.
const FRAME_BYTES: usize = 256 * 1024;

/// The maximum number of frames, each a group of record batches, queued for the thread that writes
/// the archive file.
const FRAMES_AHEAD_MAX: usize = 64;

/// The result of backing up a topic to an archive file.
#[derive(Clone, Debug, Serialize)]
pub struct SaveReport {
    /// The path of the archive file that the topic was backed up to.
    pub file: String,
    /// The number of records that this backup run added to the archive file.
    pub added: u64,
    /// The total number of records in the archive file, including those from earlier backup runs.
    pub records: u64,
    /// The size in bytes of the records that this backup run added.
    pub bytes: u64,
    /// How long the backup took, or `None` if the archive file was already up to date.
    #[serde(skip)]
    pub took: Option<Duration>,
    /// The committed records that the archive file lacks.
    #[serde(skip_serializing_if = "Gaps::is_empty")]
    pub incomplete: Gaps,
}

/// A checksummed group of one partition's batches, queued to be written to the archive file.
struct Frame {
    partition: i32,
    batches: Vec<RecordBatch>,
    next: i64,
}

/// An offset range of a partition that has not been backed up to the archive file yet.
#[derive(Clone, Debug)]
struct MissingRange {
    partition: TopicPartition,
    from: i64,
    to: i64,
}

/// Backs up a topic: appends those of its committed records that the archive file at `path` does
/// not have yet.
pub async fn save(
    admin: &Admin,
    name: &TopicName,
    path: &Path,
    monitor: &mut dyn Monitor,
) -> Result<SaveReport, Failure> {
    let (env, file) = (admin.client().env(), path.display().to_string());
    let (topic, description) = describe(admin, name).await?;
    let in_file = |error: io::Error| Failure::failed(format!("{file}: {error}"));
    let owned = path.to_owned();
    let opened = env.block("open the file", move || Writer::open(&owned)).await;
    let (mut writer, known) = opened.ok_or_else(Failure::task_lost)?.map_err(in_file)?;
    check_same(&known, &topic, path)?;
    let (wanted, incomplete) = Box::pin(missing_ranges(admin, &description, &known)).await?;
    let total: u64 = wanted.iter().map(|range| range.to.abs_diff(range.from)).sum();
    let is_same_topic = known.topic.as_ref() == Some(&topic);
    if total == 0 && known.is_complete && is_same_topic {
        check_complete_read(admin.client())?;
        return Ok(SaveReport {
            file,
            added: 0,
            records: known.records(),
            bytes: 0,
            took: None,
            incomplete,
        });
    }
    if !is_same_topic {
        writer.topic(&topic).map_err(in_file)?;
    }
    monitor.start_phase();
    let began = env.clock.monotonic();
    let mut copying = Copying { env, admin, done: Arc::default() };
    let mut stop = monitor.stop_handle()?;
    let (is_stopped, written) = copying.copy(monitor, writer, (wanted, total), &mut stop).await;
    let Written { records, bytes, outcome } = written;
    let resume = format!("run the same command again to resume after the records in {file}");
    outcome.map_err(|failure| match failure {
        Failure::Failed { hint: None, .. } => failure.with_context(&file).with_hint(&resume),
        other => other,
    })?;
    if is_stopped {
        let message = format!("interrupted after {}", grouped_plural(records, "record"));
        return Err(Failure::failed(message).with_hint(resume));
    }
    let took = Some(env.clock.monotonic() - began);
    Ok(SaveReport {
        file,
        added: records,
        records: known.records() + records,
        bytes,
        took,
        incomplete,
    })
}

/// Describes a topic with its config overrides.
pub(crate) async fn describe(
    admin: &Admin,
    name: &TopicName,
) -> Result<(SavedTopic, TopicDescription), Failure> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    let topic = match described {
        Some(Ok(topic)) => topic,
        Some(Err(error)) => return Err(Failure::of_topic(name, &error)),
        None => return Err(Failure::failed(format!("no broker described topic {name}"))),
    };
    let resource = ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let mut configs = BTreeMap::new();
    for entries in admin.describe_configs(&[resource], false, false).await?.into_values() {
        // Config source 1 is a topic override.
        let is_own = |entry: &ConfigEntry| {
            entry.is_topic_override()
                && !is_link_option(&entry.name)
                && entry.name != keld_config::WRITE_FENCE
        };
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
        format!("{file} contains topic {}, not {}", saved.name, topic.name)
    } else if saved.id != topic.id {
        format!("{file} contains an earlier topic {} that has since been deleted", topic.name)
    } else {
        return Ok(());
    };
    Err(Failure::failed(reason).with_hint("save to another file: `keld topic save TOPIC FILE`"))
}

/// Computes the offset ranges of the topic's partitions that have not been backed up to the archive
/// file yet, and finds the records that it cannot get.
async fn missing_ranges(
    admin: &Admin,
    topic: &TopicDescription,
    known: &Contents,
) -> Result<(Vec<MissingRange>, Gaps), Failure> {
    let names = || {
        let indexes = topic.partitions.iter().map(|partition| partition.index);
        indexes.map(|index| TopicPartition::new(topic.name.clone(), index))
    };
    let all = |spec| names().map(|name| (name, spec)).collect();
    let level = IsolationLevel::ReadCommitted;
    let mut starts = admin.list_offsets(&all(OffsetSpec::Earliest), level).await?;
    let served: Vec<_> = names().filter(|it| !admin.client().omit_if_abandoned(it)).collect();
    let (mut ends, open) = OpenTransactions::await_ends(admin, &served).await?;
    let mut gaps = open.held_back(admin).await?;

    let mut wanted = Vec::new();
    for partition in names() {
        if admin.client().omit_if_abandoned(&partition) {
            continue;
        }
        let (Some(start), Some(end)) = (starts.remove(&partition), ends.remove(&partition)) else {
            return Err(Failure::failed(format!("cannot list the offsets of {partition}"))
                .with_hint("it may have no leader: see `keld cluster health`"));
        };
        let start = start?.offset.get();
        let saved = known.partitions.get(&partition.partition.get()).map(|stretch| stretch.next);
        if let Some(saved) = saved.filter(|saved| *saved < start) {
            gaps.add(
                format!(
                    "offsets {saved} to {} of {partition} were deleted before they were saved",
                    start - 1
                ),
                "save more often, or raise the topic's retention",
            );
        }
        let from = saved.unwrap_or(start).max(start);
        wanted.push(MissingRange { partition, from, to: end.max(from) });
    }
    Ok((wanted, gaps))
}

/// The totals and the outcome of the thread that writes the archive file.
struct Written {
    records: u64,
    bytes: u64,
    outcome: Outcome,
}

/// The offsets that the running readers are fetching.
#[derive(Default)]
struct Fetching(Mutex<Positions>);

impl Fetching {
    fn positions(&self) -> MutexGuard<'_, Positions> {
        self.0.lock()
    }

    async fn fetch(
        &self,
        log: &SharedLog,
        partition: &TopicPartition,
        from: Offset,
    ) -> Result<StoredBatches, ClientError> {
        self.positions().insert(partition.clone(), from.get());
        let batches = log.stored_batches(from).await;
        self.positions().remove(partition);
        batches
    }
}

struct Copying<'a> {
    env: &'a Env,
    admin: &'a Admin,
    /// How many offsets and how many bytes have been saved so far, for progress reports.
    done: Arc<(AtomicU64, AtomicU64)>,
}

impl Copying<'_> {
    /// Copies records from the topic to the archive file until all are copied, an error occurs or a
    /// stop is requested. In every case the file ends with a complete frame.
    async fn copy(
        &mut self,
        monitor: &mut dyn Monitor,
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
        let fetching = &Fetching::default();
        let readers = &PartitionReaders::new(admin.client());
        let mut waits = RemoteWaits::new(admin);
        let reads = stream::iter(wanted).map(|wanted| {
            let partition = wanted.partition.clone();
            read(readers, wanted, frames.clone(), done, fetching)
                .map(|outcome| (partition, outcome))
        });
        let mut reads = reads.buffer_unordered(READERS_MAX);
        let mut is_stopped = false;
        let mut outcome = Ok(());
        loop {
            let tick = self.env.clock.monotonic() + Duration::from_millis(200);
            tokio::select! {
                biased;
                () = stop.requested() => {
                    is_stopped = true;
                    break;
                }
                read = reads.next() => match read {
                    Some((_, Ok(()))) => {}
                    Some((partition, Err(_))) if admin.client().omit_if_abandoned(&partition) => {}
                    Some((_, Err(error))) => {
                        outcome = Err(error);
                        break;
                    }
                    None => break,
                },
                () = self.env.clock.sleep_until(tick) => {}
            }
            let (offsets, bytes) = (done.0.load(Ordering::Relaxed), done.1.load(Ordering::Relaxed));
            monitor.progress(PhaseProgress {
                label: "saving",
                done: offsets,
                total: all,
                bytes: Some(bytes),
            });
            if waits.is_due() {
                let positions = fetching.positions().clone();
                for warning in waits.check(positions).await {
                    monitor.note(&warning);
                }
            }
        }
        drop(reads);
        drop(frames);
        let Ok((mut writer, records, bytes, written)) = end.await else {
            return (
                is_stopped,
                Written { records: 0, bytes: 0, outcome: Err(Failure::task_lost()) },
            );
        };
        // A write error, such as a full disk, also stops the readers, so report it first.
        let mut outcome =
            written.map_err(Failure::from).and(outcome).and(check_complete_read(admin.client()));
        if outcome.is_ok() && !is_stopped {
            let ended = self.env.block("end the file", move || writer.end()).await;
            outcome = ended.ok_or_else(Failure::task_lost).and_then(|ended| Ok(ended?));
        }
        (is_stopped, Written { records, bytes, outcome })
    }
}

/// Fetches an offset range of a partition and queues its batches for the thread that writes the
/// archive file. The next fetch overlaps with the queueing. Stops early if that thread has exited.
async fn read(
    readers: &PartitionReaders,
    wanted: MissingRange,
    frames: mpsc::Sender<Frame>,
    done: &(AtomicU64, AtomicU64),
    fetching: &Fetching,
) -> Outcome {
    if wanted.from >= wanted.to {
        return Ok(());
    }
    let reader = readers.open(&wanted.partition);
    let partition = wanted.partition.partition.get();
    let mut at = wanted.from;
    let mut read = fetching.fetch(&reader.log, &wanted.partition, Offset::new(at)).await?;
    loop {
        let next = read.next.get();
        let ahead = async {
            match next < wanted.to && next > at {
                true => fetching.fetch(&reader.log, &wanted.partition, read.next).await.map(Some),
                false => Ok(None),
            }
        };
        let queue_frames = queue_frames(partition, (at, read.batches), next, &frames, done);
        let (ahead, is_wanted) = join(ahead, queue_frames).await;
        if !is_wanted {
            return Ok(());
        }
        done.0.fetch_add(u64::try_from(next - at).unwrap_or(0), Ordering::Relaxed);
        if next <= at {
            let message = format!("{} returned no records at offset {at}", wanted.partition);
            return Err(Failure::failed(message).with_hint("see `keld cluster health`"));
        }
        let Some(following) = ahead? else { return Ok(()) };
        (at, read) = (next, following);
    }
}

/// Groups record batches into archive frames, and queues them for the thread that writes the
/// archive file. Returns `false` if that thread has exited.
async fn queue_frames(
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
