//! One link as this node has it: its options, what it follows, and how that goes.

use keld_config::LinkConfig;
use keld_env::Monotonic;
use keld_links::{LinkState, PartitionReport, Progress, Report};
use keld_replication::{MirrorPosition, Partition};
use keld_types::{BrokerId, GroupId, LeaderEpoch, Offset, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// How long a partition rests after its first failure, and twice as long after each that follows.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// The longest rest.
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Why a mirror is not followed that has records which are not its source's.
const WRITTEN_HERE: &str = "clients wrote to it while a broker led it that knows no mirrors, such as \
                            Apache Kafka's: fail it over to keep what they wrote; a failback after that \
                            cuts it";

/// See the module.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) name: Arc<str>,
    pub(super) config: LinkConfig,
    /// Cancelled when the link is changed, deleted, or the node stops.
    pub(super) stop: CancellationToken,
    /// Something changed here or at the source: topics and leaders are to be looked at again.
    pub(super) changed: Notify,
    /// Grows when partitions are assigned anew.
    pub(super) assigned: watch::Sender<u64>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    state: LinkState,
    cluster_id: String,
    /// What is wrong with the whole link.
    words: String,
    /// Why rights are not carried along, or not all.
    rights: String,
    /// When all committed offsets that are this node's to carry were here.
    groups_at: Option<Monotonic>,
    /// Groups whose offsets the last sync could not copy, with the reason.
    group_problems: BTreeMap<GroupId, String>,
    /// Topics that are not followed, if this node looks after topics.
    troubles: BTreeMap<TopicName, String>,
    partitions: BTreeMap<TopicPartition, Followed>,
    /// Brokers of the source that are asked by a task.
    asked: BTreeSet<BrokerId>,
}

/// A partition that this node leads and fills from the source.
#[derive(Debug)]
struct Followed {
    partition: Arc<Partition>,
    target: Target,
    progress: Progress,
    bytes: u64,
    words: String,
    /// Not asked for before.
    until: Monotonic,
    failures: u32,
}

/// Where a partition's records are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Target {
    /// The source's name of the topic.
    pub(super) topic: TopicName,
    /// Who leads it there.
    pub(super) leader: BrokerId,
    /// In which epoch: one who only follows by now would answer too, and say less than there is.
    pub(super) leader_epoch: LeaderEpoch,
    /// No batch of the source has such an epoch.
    pub(super) epoch_min: LeaderEpoch,
}

/// A partition that is to be asked for now.
#[derive(Clone, Debug)]
pub(super) struct Wish {
    pub(super) partition: Arc<Partition>,
    pub(super) source: TopicName,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) position: MirrorPosition,
}

impl Wish {
    /// Its partition by the name that the source has for it.
    pub(super) fn at_source(&self) -> TopicPartition {
        TopicPartition::new(self.source.clone(), self.partition.topic_partition().partition)
    }
}

/// What a fetcher does next.
pub(super) enum Next {
    /// Asks for these.
    Ask(Vec<Wish>),
    /// Waits, for so long at most.
    Wait(Monotonic),
    /// Nothing is led by its broker any more.
    End,
}

/// A partition's part in the metrics.
#[derive(Clone, Debug)]
pub(crate) struct MirrorFigures {
    pub(crate) link: Arc<str>,
    pub(crate) topic: String,
    pub(crate) records: i64,
    /// `None` while nobody knows.
    pub(crate) time: Option<Duration>,
    pub(crate) bytes: u64,
}

/// A failover's part in the metrics.
#[derive(Clone, Debug)]
pub(crate) struct FailoverFigures {
    pub(crate) link: String,
    pub(crate) topic: String,
    pub(crate) took: Duration,
}

impl Followed {
    /// The source answered at the second time what it was asked at the first.
    fn answered(
        &mut self,
        (asked, now): (Monotonic, Monotonic),
        (source_end, own_end): (Offset, Offset),
    ) {
        self.progress.answered(asked, now, source_end, own_end);
        if self.failures > 0 {
            self.failures = 0;
            self.words.clear();
        }
    }
}

impl Link {
    pub(super) fn new(name: &str, config: LinkConfig, stop: CancellationToken) -> Self {
        let state = if config.is_paused { LinkState::Paused } else { LinkState::Connecting };
        Self {
            name: name.into(),
            state: Mutex::new(State {
                state,
                cluster_id: config.cluster_id.clone().unwrap_or_default(),
                words: String::new(),
                rights: String::new(),
                groups_at: None,
                group_problems: BTreeMap::new(),
                troubles: BTreeMap::new(),
                partitions: BTreeMap::new(),
                asked: BTreeSet::new(),
            }),
            config,
            stop,
            changed: Notify::new(),
            assigned: watch::Sender::new(0),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The source answered, and is what it should be.
    pub(super) fn is_active(&self, cluster_id: &str) {
        let mut state = self.state();
        if state.state != LinkState::Active {
            tracing::info!(link = %self.name, cluster_id, "the link's source answers");
        }
        state.state = LinkState::Active;
        state.words.clear();
        cluster_id.clone_into(&mut state.cluster_id);
    }

    /// Others lead all mirrors, and look after topics.
    pub(super) fn has_nothing_to_do(&self) {
        let mut state = self.state();
        state.state = LinkState::Active;
        state.words.clear();
    }

    /// The source does not answer, or is not to be followed.
    pub(super) fn failed(&self, words: String) {
        let mut state = self.state();
        if state.words != words {
            tracing::warn!(link = %self.name, reason = words, "the link's source cannot be followed");
        }
        state.state = LinkState::Failed;
        state.words = words;
    }

    /// Records an offset sync that began at `began` and visited every group that this node
    /// coordinates. All of them have the source's offsets, except those in `problems`.
    pub(super) fn groups_synced(&self, began: Monotonic, problems: BTreeMap<GroupId, String>) {
        let mut state = self.state();
        state.groups_at = Some(began);
        state.group_problems = problems;
    }

    pub(super) fn rights_carried(&self, carried: Result<(), String>) {
        let words = carried.err().map(|why| format!("not all rights are carried along: {why}"));
        let words = words.unwrap_or_default();
        let mut state = self.state();
        if state.rights != words && !words.is_empty() {
            tracing::warn!(link = %self.name, "{words}");
        }
        state.rights = words;
    }

    pub(super) fn set_troubles(&self, troubles: BTreeMap<TopicName, String>) {
        self.state().troubles = troubles;
    }

    /// Follows just these partitions from now on. The source's brokers that need a task to ask them.
    pub(super) fn assign(
        &self,
        targets: Vec<(Arc<Partition>, Target)>,
        now: Monotonic,
    ) -> Vec<BrokerId> {
        let mut state = self.state();
        let mut before = std::mem::take(&mut state.partitions);
        for (partition, target) in targets {
            let name = partition.topic_partition().clone();
            let held = before.remove(&name).filter(|held| Arc::ptr_eq(&held.partition, &partition));
            let followed = match held {
                Some(held) if held.target == target => held,
                // Another leader may well do what the one before did not.
                Some(held) => Followed { target, until: now, ..held },
                None => {
                    let end = partition.offsets().map_or(Offset::ZERO, |it| it.log_end);
                    Followed {
                        partition,
                        target,
                        progress: Progress::begin(now, end),
                        bytes: 0,
                        words: String::new(),
                        until: now,
                        failures: 0,
                    }
                }
            };
            state.partitions.insert(name, followed);
        }
        let leaders: BTreeSet<BrokerId> =
            state.partitions.values().map(|followed| followed.target.leader).collect();
        let new = leaders.difference(&state.asked).copied().collect();
        state.asked.extend(&leaders);
        drop(state);
        self.assigned.send_modify(|version| *version += 1);
        new
    }

    /// Those that are not followed yet.
    pub(super) fn new_among(&self, targets: &[(Arc<Partition>, Target)]) -> Vec<Arc<Partition>> {
        let state = self.state();
        let is_held = |partition: &Arc<Partition>| {
            let held = state.partitions.get(partition.topic_partition());
            held.is_some_and(|held| Arc::ptr_eq(&held.partition, partition))
        };
        let partitions = targets.iter().map(|(partition, _)| partition);
        partitions.filter(|partition| !is_held(partition)).cloned().collect()
    }

    /// What the task that asks `leader` does next.
    pub(super) fn next(&self, leader: BrokerId, now: Monotonic) -> Next {
        let mut state = self.state();
        let (mut wishes, mut rests_until, mut is_any) = (Vec::new(), None::<Monotonic>, false);
        for (name, followed) in &mut state.partitions {
            if followed.target.leader != leader {
                continue;
            }
            is_any = true;
            let position = followed.partition.mirror_position();
            if position.and_then(|it| it.last_fetched_epoch) >= Some(followed.target.epoch_min) {
                if followed.words != WRITTEN_HERE {
                    tracing::warn!(link = %self.name, partition = %name, "{WRITTEN_HERE}");
                    WRITTEN_HERE.clone_into(&mut followed.words);
                }
                followed.until = followed.until.max(now + BACKOFF_MAX);
            }
            if followed.until > now {
                rests_until = Some(rests_until.map_or(followed.until, |it| it.min(followed.until)));
            } else if let Some(position) = position {
                wishes.push(Wish {
                    partition: Arc::clone(&followed.partition),
                    source: followed.target.topic.clone(),
                    leader_epoch: followed.target.leader_epoch,
                    position,
                });
            }
        }
        if !is_any {
            state.asked.remove(&leader);
            return Next::End;
        }
        if wishes.is_empty() {
            Next::Wait(rests_until.unwrap_or(now + BACKOFF_MAX))
        } else {
            Next::Ask(wishes)
        }
    }

    fn with<T>(&self, partition: &Partition, change: impl FnOnce(&mut Followed) -> T) -> Option<T> {
        self.state().partitions.get_mut(partition.topic_partition()).map(change)
    }

    /// What a partition's source sent is here.
    pub(super) fn answered(
        &self,
        partition: &Partition,
        times: (Monotonic, Monotonic),
        ends: (Offset, Offset),
        bytes: usize,
    ) {
        self.with(partition, |followed| {
            followed.answered(times, ends);
            followed.bytes += u64::try_from(bytes).unwrap_or(0);
        });
    }

    /// The source has nothing to tell of these since it last did. False when it told nothing yet of
    /// one of them.
    pub(super) fn unchanged<'a>(
        &self,
        partitions: impl Iterator<Item = &'a Partition>,
        times: (Monotonic, Monotonic),
    ) -> bool {
        let mut state = self.state();
        let mut are_known = true;
        for partition in partitions {
            let Some(followed) = state.partitions.get_mut(partition.topic_partition()) else {
                continue;
            };
            let Progress { source_end, own_end, .. } = followed.progress;
            if source_end == Offset::NONE {
                are_known = false;
            } else {
                followed.answered(times, (source_end, own_end));
            }
        }
        are_known
    }

    /// Something was lost that an operator should know of; following goes on.
    pub(super) fn lost(&self, partition: &Partition, words: String) {
        tracing::warn!(link = %self.name, partition = %partition.topic_partition(), "{words}");
        self.with(partition, |followed| followed.words = words);
    }

    /// A partition could not be followed just now. True when it could before, or for another reason.
    pub(super) fn delay(&self, partition: &Partition, now: Monotonic, words: &str) -> bool {
        let delayed = self.with(partition, |followed| {
            let is_news = followed.words != words;
            let doubled = 1_u32.checked_shl(followed.failures).unwrap_or(u32::MAX);
            followed.until = now + BACKOFF_FIRST.saturating_mul(doubled).min(BACKOFF_MAX);
            followed.failures = followed.failures.saturating_add(1);
            words.clone_into(&mut followed.words);
            is_news
        });
        delayed.unwrap_or(false)
    }

    /// How long ago the source was last heard of, by the partition of a topic that heard least of it;
    /// `None` if none is followed here.
    pub(super) fn silence(&self, topic: &TopicName, now: Monotonic) -> Option<Duration> {
        let state = self.state();
        let own = state.partitions.iter().filter(|(name, _)| name.topic == *topic);
        own.map(|(_, followed)| followed.progress.silence(now)).max()
    }

    /// Everything an operator may want to know.
    pub(super) fn report(&self, now: Monotonic) -> Vec<Report> {
        let state = self.state();
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let link = Report::Link {
            state: state.state,
            cluster_id: state.cluster_id.clone(),
            groups_ms: state.groups_at.map_or(-1, |at| ms(now.saturating_sub(at))),
            words: match state.words.is_empty() {
                true => state.rights.clone(),
                false => state.words.clone(),
            },
        };
        let troubles = state
            .troubles
            .iter()
            .map(|(name, words)| Report::Topic { name: name.to_string(), words: words.clone() });
        let partitions = state.partitions.iter().map(|(name, followed)| {
            Report::Partition(PartitionReport {
                topic: name.topic.to_string(),
                index: name.partition.get(),
                source_end: followed.progress.source_end.get(),
                own_end: followed.progress.own_end.get(),
                behind_ms: followed.progress.lag(now).time.map_or(-1, ms),
                bytes: i64::try_from(followed.bytes).unwrap_or(i64::MAX),
                words: followed.words.clone(),
            })
        });
        [link].into_iter().chain(troubles).chain(partitions).collect()
    }

    /// The same by topic, as numbers.
    pub(super) fn figures(&self, now: Monotonic) -> Vec<MirrorFigures> {
        let state = self.state();
        let mut topics: BTreeMap<&str, MirrorFigures> = BTreeMap::new();
        for (name, followed) in &state.partitions {
            let lag = followed.progress.lag(now);
            let figures = topics.entry(name.topic.as_str()).or_insert_with(|| MirrorFigures {
                link: Arc::clone(&self.name),
                topic: name.topic.to_string(),
                records: 0,
                time: Some(Duration::ZERO),
                bytes: 0,
            });
            figures.records += lag.records;
            figures.time = figures.time.zip(lag.time).map(|(one, other)| one.max(other));
            figures.bytes += followed.bytes;
        }
        topics.into_values().collect()
    }
}
