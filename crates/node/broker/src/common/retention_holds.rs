//! Makes retention and compaction wait for declared pipes and SQL views
//! (`docs/design/retention-holds.md`).
//!
//! A task that is about to delete first calls [`RetentionHolds::survey`]. Without a recent survey,
//! every record counts as unread.

mod decision;

pub(crate) use self::decision::{Hold, HoldLimits};

use keld_config::NodeConfig;
use keld_definitions::{PIPES_TOPIC, sql};
use keld_diagnostics::{DeclaredReader, ReaderName, RetentionWait};
use keld_env::{BoxFuture, Clock, Monotonic};
use keld_metadata::ClusterImage;
use keld_transport::timer;
use keld_types::{BrokerId, Offset, TopicIdPartition, TopicName, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

/// For how long the callers of [`RetentionHolds::survey`] share one result.
const SURVEY_REUSE: Duration = Duration::from_secs(1);

/// The age from which a survey decides nothing. It covers a round of retention over many partitions.
const SURVEY_AGE_MAX: Duration = Duration::from_secs(60);

/// How long a survey, or a report of lost deletes, may take.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(20);

/// The most waits that a broker reports, so that a health report stays readable.
const WAITS_MAX: usize = 200;

/// Knows the declared pipes and views. It is a service, because nodes do not link their formats.
pub trait ReaderSource: Debug + Send + Sync {
    /// Reads the definitions and their committed offsets. `None` if a definition cannot be read.
    fn readers(&self) -> BoxFuture<Option<Vec<DeclaredReader>>>;

    /// Tells `reader` that compaction will remove tombstones among its unread `offsets`. Returns
    /// whether that is stored.
    fn report_lost_deletes(
        &self,
        reader: ReaderName,
        partition: TopicPartition,
        offsets: Range<Offset>,
    ) -> BoxFuture<bool>;
}

/// The kinds of expired data that can wait for a reader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kept {
    Segments,
    Tombstones,
}

/// The expired data of one kind that a partition has kept.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wait {
    /// The offset that the readers must reach.
    pub(crate) end: Offset,
    pub(crate) bytes: u64,
}

#[derive(Debug)]
struct Survey {
    ended_at: Monotonic,
    readers: Option<Vec<DeclaredReader>>,
}

/// One broker's knowledge of the readers, and of what it keeps for them.
#[derive(Debug, Default)]
pub(crate) struct RetentionHolds {
    source: OnceLock<Box<dyn ReaderSource>>,
    /// Makes concurrent callers wait for one survey.
    surveying: tokio::sync::Mutex<()>,
    latest: Mutex<Option<Survey>>,
    waits: Mutex<BTreeMap<(TopicIdPartition, Kept), Wait>>,
    /// The offset below which the readers of a partition know that they lose its tombstones.
    reported_ends: Mutex<BTreeMap<TopicIdPartition, Offset>>,
}

/// Whether the cluster may have a pipe or a view.
pub(crate) fn may_have_readers(image: &ClusterImage) -> bool {
    [PIPES_TOPIC, sql::TOPIC].into_iter().any(|name| image.topic(&TopicName::new(name)).is_some())
}

impl HoldLimits {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        let bytes = config.log.retention_hold_bytes.unsigned_abs();
        Self { bytes, duration_ms: config.log.retention_hold_ms }
    }
}

impl RetentionHolds {
    pub(crate) fn set_source(&self, source: Box<dyn ReaderSource>) {
        self.source.set(source).ok();
    }

    /// Looks the readers up, unless that has just happened.
    pub(crate) async fn survey(&self, image: &ClusterImage, clock: &dyn Clock) {
        let Some(source) = self.source.get().filter(|_| may_have_readers(image)) else { return };
        let _turn = self.surveying.lock().await;
        let now = clock.monotonic();
        if self.latest.lock().as_ref().is_some_and(|it| now < it.ended_at + SURVEY_REUSE) {
            return;
        }

        let readers = timer::until(clock, now + SOURCE_TIMEOUT, source.readers()).await;
        let readers = readers.ok().flatten();
        *self.latest.lock() = Some(Survey { ended_at: clock.monotonic(), readers });
    }

    /// The hold on `partition` at `now`.
    pub(crate) fn hold(
        &self,
        image: &ClusterImage,
        partition: &TopicPartition,
        now: Monotonic,
    ) -> Option<Hold> {
        if !may_have_readers(image) {
            return None;
        }
        let latest = self.latest.lock();
        let recent = latest.as_ref().filter(|it| now < it.ended_at + SURVEY_AGE_MAX);
        Hold::of(recent.and_then(|it| it.readers.as_deref()), partition)
    }

    /// The first offset from which compaction keeps expired tombstones under `hold`.
    pub(crate) fn tombstones_from(&self, id: TopicIdPartition, hold: &Hold) -> Offset {
        self.reported_ends.lock().get(&id).map_or(hold.from, |end| hold.from.max(*end))
    }

    /// Tells the readers that have not reached `end` that they lose the tombstones below it. Once all
    /// of them know, the next compaction removes those.
    pub(crate) async fn give_up_tombstones(
        &self,
        (id, partition): (TopicIdPartition, &TopicPartition),
        end: Offset,
        clock: &dyn Clock,
    ) {
        let readers = self.latest.lock().as_ref().and_then(|it| it.readers.clone());
        let Some((source, readers)) = self.source.get().zip(readers) else { return };
        for reader in readers {
            let Some(position) = decision::position(&reader, partition) else { continue };
            if !reader.is_progress_known {
                return;
            }
            // A reader that has read nothing has no row to delete.
            if position == Offset::ZERO || position >= end {
                continue;
            }

            tracing::warn!(%partition, reader = %reader.name, "giving up unread tombstones");
            let report = source.report_lost_deletes(reader.name, partition.clone(), position..end);
            let deadline = clock.monotonic() + SOURCE_TIMEOUT;
            if !timer::until(clock, deadline, report).await.unwrap_or(false) {
                return;
            }
        }
        self.reported_ends.lock().insert(id, end);
    }

    /// Notes what the latest decision about `kept` has left in a partition.
    pub(crate) fn set_wait(&self, id: TopicIdPartition, kept: Kept, wait: Option<Wait>) {
        let mut waits = self.waits.lock();
        match wait {
            Some(wait) => waits.insert((id, kept), wait),
            None => waits.remove(&(id, kept)),
        };
    }

    /// The waits of the partitions that `leader` leads, by their readers' current progress.
    pub(crate) async fn waits(
        &self,
        leader: BrokerId,
        image: &ClusterImage,
        clock: &dyn Clock,
    ) -> Vec<RetentionWait> {
        self.reported_ends.lock().retain(|id, _| image.partition(*id).is_some());
        self.waits.lock().retain(|(id, _), _| image.partition(*id).is_some());
        let mut waits = self.waits.lock().clone();
        waits.retain(|(id, _), _| image.partition(*id).is_some_and(|it| it.leader == leader));
        if waits.is_empty() {
            return Vec::new();
        }

        self.survey(image, clock).await;
        let current = waits.into_iter().filter_map(|((id, _), wait)| {
            let name = image.topic_by_id(id.topic_id)?.name.clone();
            let partition = TopicPartition::new(name, id.partition);
            let hold = self.hold(image, &partition, clock.monotonic())?;
            let (partition, reader) = (partition.to_string(), hold.reader);
            (hold.from < wait.end).then_some(RetentionWait { partition, reader, bytes: wait.bytes })
        });
        let mut current: Vec<RetentionWait> = current.collect();
        current.sort_by_key(|wait| std::cmp::Reverse(wait.bytes));
        current.truncate(WAITS_MAX);
        current
    }
}
