//! The consumer: reads manually assigned partitions, or subscribes as a member of a group.
//!
//! [`Consumer::poll`] maintains group membership, resolves positions, keeps fetches in flight and
//! returns records. A background task sends heartbeats, so a slow consumer stays in its group for
//! up to `max.poll.interval.ms`. Positions advance when records are returned, and commits store
//! positions.

mod classic_protocol;
mod commit;
mod conditional_append_log;
mod config;
mod consumer_protocol;
mod epoch_history;
mod fetch;
mod fetch_buffer;
mod group;
mod idle;
mod partition_reader;
mod positions;
mod reconcile_assignment;
mod record_stream;
mod revocation;
mod rewinds;
mod state_reader;
mod subscription;

pub use conditional_append_log::Append;
pub use config::{
    ConsumerConfig, ConsumerRecord, GroupMetadata, GroupProtocol, OffsetAndMetadata, OffsetReset,
    RebalanceEvent,
};
pub(crate) use fetch_buffer::Buffer;
pub use partition_reader::{LogRead, SharedLog, StoredBatches};
pub use rewinds::{Rewind, RewindCause};
pub use state_reader::StateRead;

use crate::admin::{Admin, ApiResult, GroupOffset, OffsetSpec, fetch_offsets};
use crate::client::Client;
use crate::error::ClientError;
use crate::metadata::ClusterMetadata;
use classic_protocol::ClassicMember;
use commit::Committer;
use consumer_protocol::Member;
use epoch_history::EpochHistory;
use fetch::Fetches;
use futures_util::future::BoxFuture;
use group::Group;
use keld_env::Monotonic;
use keld_transport::timer;
use keld_types::{LeaderEpoch, Offset, TopicName, TopicPartition};
use revocation::RevocationHook;
use rewinds::{DataLossPolicy, TopicIdentity};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

type TopicFilter = Arc<dyn Fn(&TopicName) -> bool + Send + Sync>;

#[derive(Clone)]
enum Subscription {
    None,
    Topics(BTreeSet<TopicName>),
    Matching(TopicFilter),
    /// The consumer subscribes to the topics that match this regular expression, which the broker
    /// evaluates (KIP-848).
    Regex(String),
    Manual,
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::Topics(topics) => f.debug_tuple("Topics").field(topics).finish(),
            Self::Matching(_) => f.write_str("Matching(..)"),
            Self::Regex(regex) => f.debug_tuple("Regex").field(regex).finish(),
            Self::Manual => f.write_str("Manual"),
        }
    }
}

/// The consumer's state for one assigned partition.
#[derive(Debug, Default)]
struct PartitionState {
    /// The offset of the next record to return.
    position: Option<Offset>,
    /// The leader epoch of the record before the consumer's position in the partition, if known.
    leader_epoch: Option<LeaderEpoch>,
    epochs: EpochHistory,
    /// The offset, such as the earliest or latest, that the consumer must look up with ListOffsets
    /// before it can read the partition again. Set by seeks and offset resets.
    reset: Option<OffsetSpec>,
    /// Whether the position is the log start offset, and no fetch has succeeded there yet.
    is_unread_start: bool,
    is_paused: bool,
    high_watermark: Option<Offset>,
    buffer: Option<Buffer>,
    /// The partition's place in the round-robin order in which `poll` returns records. The
    /// partition that was served most recently goes last.
    turn: u64,
    topic: TopicIdentity,
    /// The offset after the last fetched batch, and that batch's leader epoch.
    fetched_end: Option<(Offset, LeaderEpoch)>,
    /// The cached leader epoch when a broker last rejected a fetch for its epoch or its disk, and the
    /// time at which that epoch may be sent again.
    epoch_backoff: Option<(LeaderEpoch, Monotonic)>,
    /// A rewind that the application has not taken yet.
    rewind: Option<Rewind>,
    /// The error that `poll` returns until a seek, because the position's log is gone.
    failure: Option<ClientError>,
}

impl PartitionState {
    /// The part of the state that outlasts a seek.
    fn without_position(&self) -> Self {
        Self {
            is_paused: self.is_paused,
            turn: self.turn,
            topic: self.topic,
            rewind: self.rewind.clone(),
            ..Self::default()
        }
    }

    /// Moves to `position`. If its epoch is known, the leader reports a truncation below it.
    fn seek(&mut self, position: Offset) {
        let epochs = std::mem::take(&mut self.epochs);
        let leader_epoch = epochs.before(position);
        *self = Self {
            position: Some(position),
            leader_epoch,
            fetched_end: leader_epoch.map(|epoch| (position, epoch)),
            epochs,
            ..self.without_position()
        };
    }

    /// Notes that the offset before the position was written in `epoch`.
    #[inline]
    fn note_epoch(&mut self, epoch: LeaderEpoch) {
        self.leader_epoch = Some(epoch);
        if let Some(position) = self.position {
            self.epochs.note(position + -1, epoch);
        }
    }
}

/// Consumes records from assigned partitions or as a member of a consumer group.
///
/// Call [`subscribe`](Self::subscribe) or [`assign`](Self::assign), then [`poll`](Self::poll) in a
/// loop.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    admin: Admin,
    config: ConsumerConfig,
    subscription: Subscription,
    group: Option<Group>,
    assigned: BTreeMap<TopicPartition, PartitionState>,
    fetches: Fetches,
    events: Vec<RebalanceEvent>,
    committed_at: Monotonic,
    turn: u64,
    /// The partition count of each topic when the consumer last joined its group. `None` unless
    /// this consumer is the group leader.
    snapshot: Option<BTreeMap<TopicName, usize>>,
    matched: BTreeSet<TopicName>,
    retry_at: Option<Monotonic>,
    /// The earliest time at which the consumer may refresh its metadata again to resolve an unknown
    /// topic ID in its assignment.
    resolve_not_before: Monotonic,
    on_data_loss: DataLossPolicy,
    /// The result of the next [`Self::take_out_of_range`].
    out_of_range: BTreeMap<TopicPartition, Offset>,
    /// The cluster that the topic IDs in `assigned` belong to.
    cluster_id: Option<String>,
    /// The metadata that those topic IDs agree with. Empty when they must be compared again.
    checked_metadata: Weak<ClusterMetadata>,
    /// Whether a partition in `assigned` may have a `failure`.
    may_have_failure: bool,
    /// The assignment from the last classic join, until it is applied.
    next_assignment: Option<BTreeSet<TopicPartition>>,
    revocation_hook: Option<RevocationHook>,
    /// The partition from whose buffer `recv` may take records without a poll, and until when.
    receiving: Option<(TopicPartition, Monotonic)>,
}

impl Consumer {
    /// Creates a consumer with its own connections. Fails if `config` is invalid.
    ///
    /// It uses the classic group protocol. [`builder`](Self::builder) offers both protocols.
    pub fn new(client: &Client, config: ConsumerConfig) -> Result<Self, ClientError> {
        Self::with_protocol(client, config, GroupProtocol::Classic, None)
    }

    pub(crate) fn with_protocol(
        client: &Client,
        config: ConsumerConfig,
        protocol: GroupProtocol,
        remote_assignor: Option<String>,
    ) -> Result<Self, ClientError> {
        let refuse = |what: &str| Err(ClientError::Misuse(what.to_owned()));
        if config.assignors.is_empty() {
            return refuse("`partition.assignment.strategy` must name an assignor");
        }
        if config.heartbeat_interval >= config.session_timeout {
            return refuse("`heartbeat.interval.ms` must be below `session.timeout.ms`");
        }
        if config.poll_records_max == 0 {
            return refuse("`max.poll.records` must be positive");
        }
        let client = client.separate();
        let group = config.group.clone().map(|id| match protocol {
            GroupProtocol::Classic => Group::Classic(ClassicMember::new(&client, id, &config)),
            GroupProtocol::Consumer => {
                Group::Consumer(Member::new(&client, id, &config, remote_assignor))
            }
        });
        Ok(Self {
            admin: Admin::new(client.clone()),
            fetches: Fetches::new(&client),
            committed_at: client.env().clock.monotonic(),
            client,
            config,
            subscription: Subscription::None,
            group,
            assigned: BTreeMap::new(),
            events: Vec::new(),
            turn: 0,
            snapshot: None,
            matched: BTreeSet::new(),
            retry_at: None,
            resolve_not_before: Monotonic::ZERO,
            on_data_loss: DataLossPolicy::FailIfKnown,
            out_of_range: BTreeMap::new(),
            cluster_id: None,
            checked_metadata: Weak::new(),
            may_have_failure: false,
            next_assignment: None,
            revocation_hook: None,
            receiving: None,
        })
    }

    /// Makes [`poll`](Self::poll) fail with `OFFSET_OUT_OF_RANGE` whenever a topic was recreated.
    ///
    /// By default it fails only for a known loss: records were deleted before they were read, or
    /// the log was truncated after they were read.
    pub fn fail_on_data_loss(&mut self) {
        self.on_data_loss = DataLossPolicy::FailIfPossible;
    }

    /// Makes the consumer pass over lost records as Kafka's consumer does, instead of failing.
    /// [`take_out_of_range`](Self::take_out_of_range) and [`take_rewinds`](Self::take_rewinds)
    /// list the losses.
    #[must_use]
    pub fn continuing_after_data_loss(mut self) -> Self {
        self.on_data_loss = DataLossPolicy::Continue;
        self
    }

    /// Returns the positions that `auto.offset.reset` has replaced since the last call, because the
    /// log no longer had them. One below the log start offset means that records were skipped.
    pub fn take_out_of_range(&mut self) -> BTreeMap<TopicPartition, Offset> {
        std::mem::take(&mut self.out_of_range)
    }

    /// Subscribes to `topics`, replacing the previous subscription at the next poll. Requires a
    /// `group.id`.
    pub fn subscribe(
        &mut self,
        topics: impl IntoIterator<Item = TopicName>,
    ) -> Result<(), ClientError> {
        self.set_subscription(Subscription::Topics(topics.into_iter().collect()))
    }

    /// Subscribes to every topic that matches `filter`, including topics created later.
    pub fn subscribe_matching(
        &mut self,
        filter: impl Fn(&TopicName) -> bool + Send + Sync + 'static,
    ) -> Result<(), ClientError> {
        self.set_subscription(Subscription::Matching(Arc::new(filter)))
    }

    /// Subscribes to every topic whose whole name matches the RE2 expression `regex`, including
    /// topics created later. Requires [`GroupProtocol::Consumer`].
    ///
    /// The broker evaluates the expression, so `poll` reports an invalid one.
    pub fn subscribe_regex(&mut self, regex: &str) -> Result<(), ClientError> {
        if !matches!(self.group, Some(Group::Consumer(_))) {
            let what = "`subscribe_regex` requires `group.protocol=consumer`; with the classic \
                        protocol, use `subscribe_matching`";
            return Err(ClientError::Misuse(what.to_owned()));
        }
        if regex.is_empty() {
            return Err(ClientError::Misuse("the topic regex must not be empty".to_owned()));
        }
        self.set_subscription(Subscription::Regex(regex.to_owned()))
    }

    fn set_subscription(&mut self, subscription: Subscription) -> Result<(), ClientError> {
        if self.group.is_none() {
            let what = "subscribing needs a `group.id`; without one, assign partitions";
            return Err(ClientError::Misuse(what.to_owned()));
        }
        if matches!(self.subscription, Subscription::Manual) {
            self.assigned.clear();
        }
        self.rejoin();
        self.subscription = subscription;
        self.matched.clear();
        Ok(())
    }

    /// Replaces the assignment with `partitions`, without group rebalancing. Fails if the consumer
    /// is subscribed.
    pub fn assign(
        &mut self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<(), ClientError> {
        if self.is_subscribed() {
            let what = "partitions cannot be assigned to a consumer that subscribes to topics";
            return Err(ClientError::Misuse(what.to_owned()));
        }
        self.subscription = Subscription::Manual;
        let wanted: BTreeSet<TopicPartition> = partitions.into_iter().collect();
        self.assigned.retain(|partition, _| wanted.contains(partition));
        for partition in wanted {
            self.assigned.entry(partition).or_default();
        }
        Ok(())
    }

    /// Returns the partitions currently assigned to this consumer.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.assigned.keys().cloned().collect()
    }

    /// Returns the rebalance events since the last call.
    pub fn take_events(&mut self) -> Vec<RebalanceEvent> {
        std::mem::take(&mut self.events)
    }

    /// Returns the consumer's member ID, once it has joined its group.
    pub fn member_id(&self) -> Option<String> {
        self.group.as_ref().and_then(Group::member_id)
    }

    /// Sets the offset of the next record to return from `partition`.
    pub fn seek(&mut self, partition: &TopicPartition, offset: Offset) -> Result<(), ClientError> {
        self.assigned_mut(partition)?.seek(offset);
        Ok(())
    }

    /// Seeks to the offset that `spec` selects. The offset is looked up at the next poll.
    pub fn seek_to(
        &mut self,
        partition: &TopicPartition,
        spec: OffsetSpec,
    ) -> Result<(), ClientError> {
        let assigned = self.assigned_mut(partition)?;
        // The lookup is by name, so its result refers to the topic that has the name then.
        let topic = TopicIdentity::default();
        *assigned = PartitionState { reset: Some(spec), topic, ..assigned.without_position() };
        Ok(())
    }

    /// Stops returning records from `partitions`. They stay assigned.
    pub fn pause(&mut self, partitions: &[TopicPartition]) -> Result<(), ClientError> {
        partitions.iter().try_for_each(|partition| {
            self.assigned_mut(partition).map(|assigned| assigned.is_paused = true)
        })
    }

    /// Resumes paused partitions.
    pub fn resume(&mut self, partitions: &[TopicPartition]) -> Result<(), ClientError> {
        partitions.iter().try_for_each(|partition| {
            self.assigned_mut(partition).map(|assigned| assigned.is_paused = false)
        })
    }

    fn assigned_mut(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<&mut PartitionState, ClientError> {
        self.assigned.get_mut(partition).ok_or_else(|| {
            ClientError::Misuse(format!("{partition} is not assigned to this consumer"))
        })
    }

    /// Returns the offset of the next record to be consumed, looking it up if necessary.
    pub async fn position(&mut self, partition: &TopicPartition) -> Result<Offset, ClientError> {
        self.assigned_mut(partition)?;
        let clock = Arc::clone(&self.client.env().clock);
        let after = self.client.config().api_timeout;
        let deadline = clock.monotonic() + after;
        loop {
            self.find_positions().await?;
            if let Some(position) = self.assigned_mut(partition)?.position {
                return Ok(position);
            }
            if self.client.has_abandoned_partition(partition) {
                let reason = format!("has an unavailable partition {}", partition.partition);
                return Err(ClientError::Topic {
                    topic: partition.topic.clone(),
                    reason,
                    code: None,
                });
            }
            if clock.monotonic() >= deadline {
                let what = format!("finding the position of {partition}");
                return Err(ClientError::Timeout { what, after });
            }
            timer::sleep(&*clock, self.client.config().retry_backoff).await;
        }
    }

    /// Returns the offset of the next record to be consumed, unless it has yet to be looked up.
    pub fn known_position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.assigned.get(partition)?.position
    }

    /// Returns the consumer lag: the high watermark of the last fetch minus the position.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let assigned = self.assigned.get(partition)?;
        Some((assigned.high_watermark? - assigned.position?).max(0))
    }

    /// Returns the current positions, which [`commit`](Self::commit) would commit. Use this to
    /// commit offsets in a transaction instead.
    pub fn next_offsets(&self) -> BTreeMap<TopicPartition, GroupOffset> {
        self.positions(|_| true)
    }

    /// Returns the leader epoch to commit with `offset`: that of the record before it, if this
    /// consumer has returned that record, or else [`LeaderEpoch::NONE`].
    pub fn leader_epoch_before(&self, partition: &TopicPartition, offset: Offset) -> LeaderEpoch {
        let known = self.assigned.get(partition).and_then(|assigned| {
            let current = assigned.leader_epoch.filter(|_| assigned.position == Some(offset));
            assigned.epochs.before(offset).or(current)
        });
        known.unwrap_or(LeaderEpoch::NONE)
    }

    /// Gives `commit` the leader epoch of its offset, unless it has one.
    fn with_epoch(&self, partition: &TopicPartition, mut commit: GroupOffset) -> GroupOffset {
        if commit.leader_epoch == LeaderEpoch::NONE {
            commit.leader_epoch = self.leader_epoch_before(partition, commit.offset);
        }
        commit
    }

    /// Returns the group metadata needed to commit offsets in a transaction.
    ///
    /// Fails if the consumer has lost its partitions, because other members may have consumed
    /// further.
    pub fn group_metadata(&self) -> Result<GroupMetadata, ClientError> {
        self.group()?.metadata(self.committer())
    }

    /// Fetches the group's committed offsets for `partitions`.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, ApiResult<GroupOffset>>, ClientError> {
        let group = self.group()?;
        fetch_offsets(&self.admin, group.id(), Some(partitions), false).await
    }

    /// Commits the positions of all assigned partitions.
    ///
    /// Fails if the consumer has lost its partitions, because other members may have consumed
    /// further.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let positions = self.positions(|_| true);
        self.group()?.commit(&positions, self.committer()).await
    }

    /// Commits the given offsets for the consumer's group. An offset without a leader epoch gets
    /// that of [`leader_epoch_before`](Self::leader_epoch_before).
    pub async fn commit_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, impl Clone + Into<GroupOffset>>,
    ) -> Result<(), ClientError> {
        let offsets = offsets
            .iter()
            .map(|(partition, commit)| {
                (partition.clone(), self.with_epoch(partition, commit.clone().into()))
            })
            .collect();
        self.group()?.commit(&offsets, self.committer()).await
    }

    fn is_subscribed(&self) -> bool {
        !matches!(self.subscription, Subscription::None | Subscription::Manual)
    }

    fn committer(&self) -> Committer {
        if self.is_subscribed() { Committer::Member } else { Committer::Standalone }
    }

    fn group(&self) -> Result<&Group, ClientError> {
        self.group
            .as_ref()
            .ok_or_else(|| ClientError::Misuse("committing needs a `group.id`".to_owned()))
    }

    fn positions(
        &self,
        of: impl Fn(&TopicPartition) -> bool,
    ) -> BTreeMap<TopicPartition, GroupOffset> {
        self.assigned
            .iter()
            .filter(|(partition, assigned)| of(partition) && assigned.failure.is_none())
            .filter_map(|(partition, assigned)| {
                let offset = GroupOffset {
                    offset: assigned.position?,
                    leader_epoch: assigned.leader_epoch.unwrap_or(LeaderEpoch::NONE),
                    metadata: String::new(),
                };
                Some((partition.clone(), offset))
            })
            .collect()
    }

    /// Waits up to `timeout` for records. Returns an empty list if none arrive, for example during
    /// a rebalance.
    ///
    /// This method is cancel safe: dropping the future loses no records, and the next call continues
    /// a rebalance.
    pub async fn poll(&mut self, timeout: Duration) -> Result<Vec<ConsumerRecord>, ClientError> {
        self.poll_up_to(timeout, self.config.poll_records_max).await
    }

    fn poll_up_to(
        &mut self,
        timeout: Duration,
        records_max: usize,
    ) -> BoxFuture<'_, Result<Vec<ConsumerRecord>, ClientError>> {
        Box::pin(async move {
            let clock = Arc::clone(&self.client.env().clock);
            let deadline = clock.monotonic() + timeout;
            if matches!(self.subscription, Subscription::None) {
                let what = "the consumer has no topics: call `subscribe` or `assign` before `poll`";
                return Err(ClientError::Misuse(what.to_owned()));
            }
            loop {
                let now = clock.monotonic();
                if let Some(group) = &self.group {
                    group.polled(now);
                }
                self.apply_assignment().await;
                self.maintain_metadata().await?;
                // A rewind comes before the commits below, which name topics.
                self.check_topic_ids();
                self.maintain_membership().await?;
                self.reconcile().await?;
                self.commit_if_due(now).await;
                self.find_positions().await?;
                self.check_failures()?;
                let records = self.drain_records(records_max)?;
                self.start_fetches();
                if !records.is_empty() || now >= deadline {
                    return Ok(records);
                }
                let wake = self.retry_at.take().map_or(deadline, |at| at.min(deadline));
                // Time spent waiting here must not count against `max.poll.interval.ms`.
                let wait_max = (self.config.poll_interval_max / 2).max(Duration::from_millis(1));
                let wake = wake.min(now.saturating_add(wait_max));
                // `biased` keeps simulation runs deterministic.
                tokio::select! {
                    biased;
                    joined = group::event(&mut self.group) => {
                        if let Some(joined) = joined {
                            self.accept_join(joined)?;
                        }
                    }
                    Some(fetched) = self.fetches.next() => self.handle_response(fetched)?,
                    () = clock.sleep_until(wake) => {}
                }
            }
        })
    }

    /// Commits if auto-commit is on, then leaves the group. Waits up to `timeout`.
    pub async fn close(self, timeout: Duration) -> Result<(), ClientError> {
        self.close_boxed(timeout).await
    }

    fn close_boxed(mut self, timeout: Duration) -> BoxFuture<'static, Result<(), ClientError>> {
        Box::pin(async move {
            let clock = Arc::clone(&self.client.env().clock);
            let deadline = clock.monotonic() + timeout;
            let close = async {
                let is_member = self.is_subscribed();
                let has_partitions = is_member && self.group_metadata().is_ok();
                let revoked = if has_partitions { self.assignment() } else { Vec::new() };
                self.prepare_revocation(&revoked, |_| true).await;
                match self.group.take() {
                    Some(group) if is_member => group.leave().await,
                    Some(_) | None => Ok(()),
                }
            };
            timer::until(&*clock, deadline, close).await.unwrap_or_else(|timer::Elapsed| {
                Err(ClientError::Timeout {
                    what: "closing the consumer".to_owned(),
                    after: timeout,
                })
            })
        })
    }
}

#[cfg(test)]
mod tests;
