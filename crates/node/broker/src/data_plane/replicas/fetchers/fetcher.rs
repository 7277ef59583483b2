//! A replica fetcher: fetches from one leader with one request in flight.
//!
//! Every partition is fetched unless it is backing off after an error. For topics that require
//! fsync, the log is flushed before each request, so the fetch offset means "flushed". A stale or
//! corrupt response changes nothing. Adding a partition interrupts a pending long poll, so it need
//! not wait for other partitions. Between requests, only partitions that changed are examined.
//!
//! On a slow disk, the fetcher may instead report its flushes separately ([`fetch_ahead`]).

mod bulk;
mod fetch_ahead;
mod fetch_plan;
mod move_pacing;
mod repair;
mod truncation;

use self::bulk::FetchSizes;
use self::fetch_ahead::FetchAhead;
use self::move_pacing::{MovePacing, Progress};
use super::bootstrap::{BootstrapReason, Bootstraps};
use super::downloads::Downloads;
use super::request::{self, FetchLimits};
use super::session::{self, Session, SessionUpdate};
use super::shared::{Key, Shared, key_of};
use super::tiered_followers::TieredFollowers;
use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::pointer_request::PointerRequest;
use futures_util::future::join_all;
use keld_env::{Address, BoxFuture, Monotonic};
use keld_replication::{AckPolicy, FollowerPosition, Partition, PartitionError};
use keld_transport::{Peer, PeerError};
use keld_types::{Backoff, BrokerId, ErrorCode, LeaderEpoch, PartitionIndex, TopicId};
use keld_wire::messages::fetch_response::PartitionData;
use keld_wire::messages::{FetchRequest, FetchResponse};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// The backoff after a partition's first failed replica fetch. It doubles up to
/// `replica.fetch.backoff.ms`. It starts short because the usual cause passes quickly: the leader
/// has not yet learned that it leads, or that this replica is back.
const BACKOFF_FIRST: Duration = Duration::from_millis(2);
/// How long a replica fetcher waits, at least, before it again abandons a pending fetch to include
/// newly added partitions.
const INTERRUPT_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// Moves partitions from a fetcher to its counterpart for bulk writes, or back.
pub(super) type SwitchBulk = Box<dyn Fn(&Fetcher, &[&Arc<Partition>]) + Send + Sync>;

/// The node's handle to the task of one replica fetcher.
#[derive(Debug)]
pub(super) struct Fetcher {
    leader: BrokerId,
    is_bulk: bool,
    inbox: Mutex<Vec<PartitionChange>>,
    has_moves: Notify,
    /// The largest number of committed records that any of this fetcher's partitions lacked at the
    /// last fetch.
    lag_max: AtomicI64,
    /// Whether the leader has not answered the latest request.
    pub(super) is_waiting: AtomicBool,
    /// Whether the leader has answered since `Fetchers::take_leader_contact` last ran.
    pub(super) has_response: AtomicBool,
}

/// A change to the set of partitions that a replica fetcher replicates.
#[derive(Debug)]
enum PartitionChange {
    Add(Arc<Partition>),
    Remove(Key),
    /// The bootstrap from remote storage that began in `epoch` has ended.
    Bootstrapped {
        key: Key,
        epoch: LeaderEpoch,
        has_moved: bool,
    },
}

impl Fetcher {
    pub(super) fn new(leader: BrokerId, is_bulk: bool) -> Self {
        Self {
            leader,
            is_bulk,
            inbox: Mutex::default(),
            has_moves: Notify::new(),
            lag_max: AtomicI64::new(0),
            is_waiting: AtomicBool::new(false),
            has_response: AtomicBool::new(false),
        }
    }

    pub(super) fn lag_max(&self) -> i64 {
        self.lag_max.load(Ordering::Relaxed)
    }

    fn inbox(&self) -> MutexGuard<'_, Vec<PartitionChange>> {
        self.inbox.lock()
    }

    /// Whether partitions were added to this replica fetcher that it has not started fetching yet.
    fn has_new(&self) -> bool {
        self.inbox().iter().any(|moved| !matches!(moved, PartitionChange::Remove(_)))
    }

    /// Whether the task has taken every change to its partitions.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.inbox().is_empty()
    }

    pub(super) fn add(&self, partition: Arc<Partition>) {
        self.inbox().push(PartitionChange::Add(partition));
        self.has_moves.notify_one();
    }

    pub(super) fn remove(&self, key: Key) {
        self.inbox().push(PartitionChange::Remove(key));
        self.has_moves.notify_one();
    }
}

/// The state that a replica fetcher keeps for one partition that it replicates.
struct Tracked {
    partition: Arc<Partition>,
    position: FollowerPosition,
    /// The time until which the partition is not fetched, because it is backing off after an error.
    until: Monotonic,
    /// Whether the follower had all committed records at the last fetch response, which exempts it
    /// from throttling.
    is_in_sync: bool,
    /// Whether it ever had them in this leader epoch. The leader may then hold back the high
    /// watermark for it, so it is never paced.
    has_caught_up: bool,
    /// The number of committed records that the follower lacked at the last fetch response.
    lag: i64,
    /// The number of consecutive failed fetches of the partition.
    failures: u32,
    sizes: FetchSizes,
}

impl Tracked {
    /// Whether the partition's entry in the fetch session can stay as it is: the partition is in
    /// sync, not backing off and not waiting for a flush.
    fn is_settled(&self, now: Monotonic) -> bool {
        self.until <= now && self.is_in_sync && !self.position.awaits_durability
    }
}

/// The state of a replica fetcher's task, which replicates partitions from one leader.
struct Task {
    node_context: Arc<NodeContext>,
    shared: Arc<Shared>,
    fetcher: Arc<Fetcher>,
    switch_bulk: SwitchBulk,
    peer: Option<Peer>,
    session: Session<Key, FollowerPosition>,
    tracked: BTreeMap<Key, Tracked>,
    /// The partitions to examine for the next fetch request: those added, changed or removed since
    /// the last one, and those that are out of sync, backing off or waiting for a flush.
    unsettled: BTreeSet<Key>,
    /// The partitions whose logs must be truncated, because they cannot be repaired in place.
    refetches: BTreeSet<Key>,
    /// The earliest time at which to ask other replicas for their damage again.
    next_damage_query: Monotonic,
    /// The partitions whose log start offset has moved since the last request.
    moved_starts: Vec<Arc<Partition>>,
    /// The partitions that should move to or from the bulk fetcher.
    misplaced: Vec<Key>,
    tiered: TieredFollowers,
    pacing: MovePacing,
    ahead: FetchAhead,
    /// Set in a fetcher of object partitions.
    downloads: Option<Downloads>,
    interrupted_at: Monotonic,
    /// Whether the leader refused the replica fetcher's last connection attempt.
    is_refused: bool,
}

/// The result of one fetch request from a replica fetcher to the leader.
enum Outcome {
    Answered(Box<FetchResponse>),
    Failed(PeerError),
    /// The replica fetcher abandoned its pending fetch request in order to include newly added
    /// partitions, or because a sync report failed.
    Interrupted,
    Stopping,
}

/// Runs a replica fetcher, which replicates partitions from one leader, until the node stops.
pub(super) async fn run(
    shared: Arc<Shared>,
    fetcher: Arc<Fetcher>,
    switch_bulk: SwitchBulk,
    bootstraps: Option<Arc<Bootstraps>>,
    downloads: Option<Downloads>,
) {
    let node_context = Arc::clone(&shared.node_context);
    let tiered = TieredFollowers::new(Arc::clone(&node_context), bootstraps);
    let interrupted_at = node_context.env.clock.monotonic();
    let mut task = Task {
        node_context,
        shared,
        fetcher,
        switch_bulk,
        peer: None,
        session: Session::default(),
        tracked: BTreeMap::new(),
        unsettled: BTreeSet::new(),
        refetches: BTreeSet::new(),
        next_damage_query: Monotonic::ZERO,
        moved_starts: Vec::new(),
        misplaced: Vec::new(),
        tiered,
        pacing: MovePacing::default(),
        ahead: FetchAhead::default(),
        downloads,
        interrupted_at,
        is_refused: false,
    };
    while task.step().await {}
}

impl Task {
    fn now(&self) -> Monotonic {
        self.node_context.env.clock.monotonic()
    }

    /// How long to wait for the leader's response on top of the fetch's maximum wait, from
    /// `replica.socket.timeout.ms`.
    fn answer_timeout(&self) -> Duration {
        let timeout = self.node_context.config().replication.replica_socket_timeout_ms;
        Duration::from_millis(u64::try_from(timeout).unwrap_or(0))
    }

    fn backoff(&self, failures: u32) -> Duration {
        let backoff = self.node_context.config().replication.replica_fetch_backoff_ms;
        let longest = Duration::from_millis(u64::try_from(backoff).unwrap_or(0));
        Backoff::new(BACKOFF_FIRST, longest).delay_after(failures)
    }

    /// Runs one iteration of the replica fetcher: sends one fetch request, or waits if no partition
    /// can be fetched. Returns `false` on shutdown.
    async fn step(&mut self) -> bool {
        if self.node_context.is_stopping() {
            return false;
        }
        self.take_moves();
        if self.tracked.is_empty() {
            self.fetcher.is_waiting.store(false, Ordering::Relaxed);
        }
        if !self.refetches.is_empty() {
            self.ahead.forbid();
            Box::pin(self.truncate_damaged()).await;
        }
        if !self.moved_starts.is_empty() {
            Box::pin(self.checkpoint_log_starts()).await;
        }
        if !self.misplaced.is_empty() {
            self.hand_over_misplaced();
            return true;
        }
        if !self.plan_fetch_ahead() {
            self.ahead.stop(&self.node_context).await;
            if !self.flush().await {
                return true;
            }
        }
        let now = self.now();
        let peer = self.peer();
        if self.session.is_new() {
            if self.ahead.is_active() {
                // The leader of a new session might count unsynced offsets.
                return true;
            }
            self.unsettled = self.tracked.keys().copied().collect();
        }
        let mut wanted = self.wanted(now);
        self.fetcher.lag_max.store(wanted.lag_max, Ordering::Relaxed);
        if wanted.left_out.len() == self.tracked.len() {
            return self.idle(now, wanted.pause).await;
        }
        let Some(peer) = peer else {
            self.delay_all(&wanted.left_out);
            return true;
        };
        let update = self.session.next_of(std::mem::take(&mut wanted.positions));
        let is_unsettled = |key: &Key| self.tracked.get(key).is_some_and(|it| !it.is_settled(now));
        self.unsettled.retain(is_unsettled);
        let limits = self.limits(&wanted);
        self.fetcher.is_waiting.store(true, Ordering::Relaxed);
        match self.ask(&peer, update, limits).await {
            Outcome::Stopping => return false,
            Outcome::Interrupted => {
                peer.disconnect();
                self.session.restart();
            }
            Outcome::Failed(error) => {
                tracing::debug!(leader = %self.fetcher.leader, %error, "replica fetch failed");
                self.note_refusal(&error);
                peer.disconnect();
                self.session.restart();
                self.delay_all(&wanted.left_out);
            }
            Outcome::Answered(response) => {
                self.fetcher.is_waiting.store(false, Ordering::Relaxed);
                self.fetcher.has_response.store(true, Ordering::Relaxed);
                if std::mem::take(&mut self.is_refused) {
                    self.shared.unreachable.note_answered(self.fetcher.leader);
                }
                self.handle_response(&peer, *response).await;
            }
        }
        true
    }

    /// Marks the leader as unreachable if `error` is a refused connection, so that clients are not
    /// sent to that leader.
    fn note_refusal(&mut self, error: &PeerError) {
        let leader = self.fetcher.leader;
        if !matches!(error, PeerError::Connect { is_refused: true, .. }) {
            return;
        }
        if let Some(broker) = self.node_context.image_now().broker(leader) {
            self.is_refused = true;
            self.shared.unreachable.note_refused(leader, broker.epoch, self.now());
        }
    }

    fn take_moves(&mut self) {
        let moves = std::mem::take(&mut *self.fetcher.inbox());
        for moved in moves {
            match moved {
                PartitionChange::Add(partition) => {
                    // Discard any earlier backoff.
                    self.tracked.remove(&key_of(&partition));
                    self.tiered.forget(&key_of(&partition));
                    self.track(partition, Duration::ZERO);
                }
                PartitionChange::Remove(key) => {
                    self.tracked.remove(&key);
                    self.tiered.forget(&key);
                    self.unsettled.insert(key);
                }
                PartitionChange::Bootstrapped { key, epoch, has_moved } => {
                    match self.tiered.finish(&key, epoch) {
                        true if has_moved => self.refresh(&key, Duration::ZERO),
                        true => self.delay(&key),
                        false => {}
                    }
                }
            }
        }
    }

    /// Adds a partition to this replica fetcher, or updates its fetch position, and backs it off
    /// until `until`. Removes the partition instead if it no longer follows this fetcher's leader.
    fn track(&mut self, partition: Arc<Partition>, until: Monotonic) {
        let key = key_of(&partition);
        self.unsettled.insert(key);
        match partition.follower_position() {
            Ok(Some(position)) if position.leader == self.fetcher.leader => {
                if position.is_repair && partition.needs_refetch() {
                    self.refetches.insert(key);
                }
                // The last response of the old epoch may have been discarded, and the leader sends a
                // high watermark only once in a session.
                if self
                    .session
                    .sent(&key)
                    .is_some_and(|it| it.leader_epoch != position.leader_epoch)
                {
                    self.session.restart();
                }

                let held = self.tracked.get(&key);
                let in_epoch = held.filter(|it| it.position.leader_epoch == position.leader_epoch);
                let is_in_sync = in_epoch.is_some_and(|held| held.is_in_sync);
                let has_caught_up = in_epoch.is_some_and(|held| held.has_caught_up);
                let (lag, failures) = held.map_or((0, 0), |held| (held.lag, held.failures));
                let parked = self.tiered.parked_until(&key, position.leader_epoch);
                let until = parked.unwrap_or(until);
                let tracked = Tracked {
                    partition,
                    position,
                    until,
                    is_in_sync,
                    has_caught_up,
                    lag,
                    failures,
                    sizes: held.map_or_else(|| FetchSizes::new(self.now()), |held| held.sizes),
                };
                self.tracked.insert(key, tracked);
            }
            Ok(_) => {
                self.tracked.remove(&key);
            }
            Err(error) => {
                // Shutdown closes the logs without waiting for the fetchers.
                if !self.node_context.is_stopping() {
                    let partition = partition.topic_partition();
                    tracing::error!(%partition, %error, "cannot replicate the partition");
                }
                self.tracked.remove(&key);
            }
        }
    }

    /// Reads a partition's fetch position from the replica again, and backs the partition off until
    /// `until`.
    fn refresh(&mut self, key: &Key, until: Monotonic) {
        if let Some(tracked) = self.tracked.get(key) {
            let partition = Arc::clone(&tracked.partition);
            self.track(partition, until);
        }
    }

    fn delay(&mut self, key: &Key) {
        let Some(tracked) = self.tracked.get_mut(key) else { return };
        let failures = tracked.failures;
        tracked.failures = failures.saturating_add(1);
        let until = self.now() + self.backoff(failures);
        self.refresh(key, until);
    }

    fn delay_all(&mut self, but: &BTreeSet<Key>) {
        let keys: Vec<Key> =
            self.tracked.keys().filter(|key| !but.contains(key)).copied().collect();
        keys.iter().for_each(|key| self.delay(key));
    }

    /// Hands over the partitions that the last response showed to be in the wrong fetcher. Their log
    /// start offsets must be durable, because the other fetcher reports them at once.
    fn hand_over_misplaced(&mut self) {
        let keys = std::mem::take(&mut self.misplaced);
        if self.downloads.is_some() {
            return;
        }

        // A replica that is catching up stays, because its throttle and pacing are kept here.
        let partitions: Vec<_> = keys
            .iter()
            .filter_map(|key| Some(&self.tracked.get(key)?.partition))
            .filter(|it| it.settings().ack_policy == AckPolicy::Durable && !it.is_out_of_sync())
            .collect();
        (self.switch_bulk)(&self.fetcher, &partitions);
    }

    /// Flushes the logs of the follower partitions that must have their records on disk before they
    /// report their next fetch offset to the leader. Returns `false` if one is still not durable,
    /// because a new leader epoch ended the wait, or records were appended meanwhile.
    async fn flush(&mut self) -> bool {
        let waiting = self.unsettled.iter().filter_map(|key| {
            let Tracked { partition, position, .. } = self.tracked.get(key)?;
            let durable = || partition.durable(position.fetch_offset, position.leader_epoch);
            position.awaits_durability.then(|| (*key, durable()))
        });
        let (keys, flushes): (Vec<Key>, Vec<_>) = waiting.unzip();
        if flushes.is_empty() {
            return true;
        }
        tokio::select! {
            biased;
            () = self.node_context.stopped() => return false,
            _ = join_all(flushes) => {}
        }
        for key in &keys {
            self.refresh(key, Duration::ZERO);
        }
        keys.iter().filter_map(|key| self.tracked.get(key)).all(|it| !it.position.awaits_durability)
    }

    /// Waits until the replica fetcher has something to fetch again: partitions are added, or a
    /// backoff or throttle ends.
    async fn idle(&mut self, now: Monotonic, pause: Option<Duration>) -> bool {
        // Those that are ready are throttled.
        let waiting = self.tracked.values().filter(|tracked| tracked.until > now);
        let next = waiting.map(|tracked| tracked.until).min();
        let clock = Arc::clone(&self.node_context.env.clock);
        let fetcher = Arc::clone(&self.fetcher);
        let backed_off = async {
            match next {
                Some(until) => clock.sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        let throttles = Arc::clone(&self.shared.throttles);
        let throttled = async {
            match pause {
                Some(pause) => throttles.follower.wait(clock.as_ref(), pause).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.node_context.stopped() => false,
            () = fetcher.has_moves.notified() => true,
            () = backed_off => true,
            () = throttled => true,
        }
    }

    /// A connection to the leader's current address.
    fn peer(&mut self) -> Option<Peer> {
        let config = self.node_context.config();
        let image = self.node_context.image_now();
        let broker = image.broker(self.fetcher.leader)?;
        let endpoint = broker.endpoint(config.inter_broker_listener_name.as_str())?;
        let address = Address { host: endpoint.host.clone(), port: endpoint.port };
        if self.peer.as_ref().is_none_or(|held| *held.address() != address) {
            self.peer =
                Some(self.node_context.broker_peer(self.fetcher.leader, address, "fetcher"));
            self.session = Session::default();
        }
        self.peer.clone()
    }

    async fn ask(
        &mut self,
        peer: &Peer,
        update: SessionUpdate<Key, FollowerPosition>,
        limits: FetchLimits,
    ) -> Outcome {
        let wait = Duration::from_millis(u64::try_from(limits.max_wait_ms).unwrap_or(0));
        let timeout = self.answer_timeout() + wait;
        let unsupported = || PeerError::Unsupported { peer: peer.address().clone(), api: "Fetch" };
        let sync_status = self.ahead.sync_status(self.session.is_new());
        let pointers = match &mut self.downloads {
            Some(downloads) => downloads.request(&self.node_context, self.fetcher.leader),
            None => PointerRequest::Bytes,
        };
        let call = async {
            let versions = peer.versions(keld_wire::ApiKey::Fetch).await?;
            if versions.max < request::FETCH_VERSION_MIN {
                return Err(unsupported());
            }
            let build = |version| -> FetchRequest {
                let mut fetch = request::fetch(&limits, &update, version);
                sync_status.write(&mut fetch.unknown_tagged_fields);
                pointers.write(&mut fetch.unknown_tagged_fields);
                fetch
            };
            peer.call_with(timeout, build).await
        };
        let clock = Arc::clone(&self.node_context.env.clock);
        let may_interrupt = self.interrupted_at + INTERRUPT_INTERVAL_MIN;
        let fetcher = Arc::clone(&self.fetcher);
        let interrupted = async {
            // A notification may be for partitions that were already added.
            while !fetcher.has_new() {
                fetcher.has_moves.notified().await;
            }
            // Wait briefly, because more partitions may follow.
            clock.sleep_until(may_interrupt.max(clock.monotonic())).await;
        };
        let leader = (self.fetcher.leader, peer.address());
        tokio::select! {
            biased;
            () = self.node_context.stopped() => Outcome::Stopping,
            () = self.ahead.report_syncs(&self.node_context, leader, &limits) => {
                Outcome::Interrupted
            }
            answer = call => match answer {
                Ok(response) => Outcome::Answered(Box::new(response)),
                Err(error) => Outcome::Failed(error),
            },
            () = interrupted => {
                self.interrupted_at = self.now();
                Outcome::Interrupted
            }
        }
    }

    async fn handle_response(&mut self, peer: &Peer, mut response: FetchResponse) {
        if let Some(downloads) = &mut self.downloads {
            let session = &self.session;
            let fetch_offset = |key: &Key| session.sent(key).map(|asked| asked.fetch_offset);
            Box::pin(downloads.resolve(&self.node_context, &mut response, fetch_offset)).await;
        }
        self.ahead.note_response(&response, self.session.is_new());
        if !self.session.take(response.error_code, response.session_id) {
            let code = response.error_code;
            if !session::is_lost(code) {
                tracing::warn!(
                    leader = %self.fetcher.leader, ?code, "the leader rejected the replica fetch"
                );
                self.delay_all(&BTreeSet::new());
            }
            return;
        }
        join_all(self.prepare_appends(&response)).await;
        for (key, data) in request::partitions(response) {
            // Ignore partitions that were not requested.
            let Some(asked) = self.session.sent(&key).copied() else { continue };
            let Some(tracked) = self.tracked.get(&key) else { continue };
            let partition = Arc::clone(&tracked.partition);
            match data.error_code {
                ErrorCode::NONE if data.diverging_epoch.epoch >= 0 => {
                    self.truncate(&key, partition, asked, &data).await;
                }
                ErrorCode::NONE | ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE if asked.is_repair => {
                    Box::pin(self.repair(&key, partition, asked, data)).await;
                }
                ErrorCode::NONE
                    if asked.fetch_offset == asked.log_start
                        && data.high_watermark > asked.fetch_offset.get()
                        && self.tiered.may_skip_uploaded(&partition) =>
                {
                    self.bootstrap(key, peer, (partition, asked), BootstrapReason::Empty);
                }
                ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE => {
                    self.bootstrap(key, peer, (partition, asked), BootstrapReason::Moved);
                }
                ErrorCode::NONE => self.append(&key, &partition, &asked, data).await,
                ErrorCode::OFFSET_OUT_OF_RANGE => {
                    self.reset(&key, peer, partition, asked).await;
                }
                ErrorCode::FENCED_LEADER_EPOCH => self.park(&key, &asked),
                code => {
                    let name = partition.topic_partition();
                    tracing::debug!(
                        partition = %name, ?code, "the leader returned an error for the partition"
                    );
                    self.delay(&key);
                }
            }
        }
    }

    /// The disk work that the appends of a response would otherwise do on this worker.
    fn prepare_appends(&self, response: &FetchResponse) -> Vec<BoxFuture<()>> {
        let prepare = |topic_id, data: &PartitionData| {
            let records = data.records.as_ref()?.to_bytes().filter(|it| !it.is_empty())?;
            let key = (TopicId::new(topic_id), PartitionIndex::new(data.partition_index));
            self.tracked.get(&key)?.partition.prepare_fetched(&records)
        };
        let mut preparations = Vec::new();
        for topic in &response.responses {
            preparations
                .extend(topic.partitions.iter().filter_map(|data| prepare(topic.topic_id, data)));
        }
        preparations
    }

    async fn append(
        &mut self,
        key: &Key,
        partition: &Arc<Partition>,
        asked: &FollowerPosition,
        data: PartitionData,
    ) {
        let fetched = request::fetched(data);
        if partition.needs_restart(asked, &fetched) {
            return Box::pin(self.restart(key, partition, *asked)).await;
        }

        let result = if let Some(pool) = partition.fetched_pool(&fetched.records) {
            let replica = Arc::clone(partition);
            let position = *asked;
            let response = fetched.clone();
            let work = move || replica.append_fetched(&position, &response);
            self.node_context.env.block_in(pool, work).await.unwrap_or(Ok(None))
        } else {
            partition.append_fetched(asked, &fetched)
        };

        match result {
            Ok(Some(appended)) => {
                if appended.is_throttled {
                    // In-sync partitions count too, because the limit covers all throttled
                    // replicas.
                    self.shared.throttles.follower.record(appended.bytes, self.now());
                }
                if appended.next.log_start > asked.log_start {
                    self.moved_starts.push(Arc::clone(partition));
                }
                self.unsettled.insert(*key);
                if let Some(tracked) = self.tracked.get_mut(key) {
                    let known = tracked.position.fetch_offset + tracked.lag;
                    let progress = Progress {
                        fetched: appended.next.fetch_offset - asked.fetch_offset,
                        written: fetched.high_watermark.get().saturating_sub(known.get()),
                        is_throttled: appended.is_throttled,
                    };
                    let now = self.node_context.env.clock.monotonic();
                    self.pacing.note_response(*key, progress, now);
                    if tracked.sizes.note(appended.bytes, self.fetcher.is_bulk, now) {
                        self.misplaced.push(*key);
                    }

                    tracked.position = appended.next;
                    tracked.is_in_sync = fetched.high_watermark <= appended.next.fetch_offset;
                    tracked.has_caught_up |= tracked.is_in_sync;
                    let end = appended.next.fetch_offset.get();
                    tracked.lag = fetched.high_watermark.get().saturating_sub(end);
                    tracked.failures = 0;
                }
            }
            Ok(None) => self.refresh(key, Duration::ZERO),
            Err(error) => self.refused(key, partition, &error),
        }
    }

    /// Starts bootstrapping a follower partition from remote storage, and stops fetching it until
    /// that ends.
    fn bootstrap(
        &mut self,
        key: Key,
        peer: &Peer,
        follower: (Arc<Partition>, FollowerPosition),
        reason: BootstrapReason,
    ) {
        let (fetcher, epoch) = (Arc::clone(&self.fetcher), follower.1.leader_epoch);
        self.tiered.start(peer.address(), follower, reason, move |has_moved| {
            fetcher.inbox().push(PartitionChange::Bootstrapped { key, epoch, has_moved });
            fetcher.has_moves.notify_one();
        });
        self.delay(&key);
    }

    /// Makes the moved log start offsets durable before the next request reports them, because the
    /// leader then acknowledges DeleteRecords. A failure does not stop replication.
    async fn checkpoint_log_starts(&mut self) {
        let partitions = std::mem::take(&mut self.moved_starts);
        let work = move || Partition::checkpoint_log_starts(&partitions);
        let results = self.node_context.env.block("checkpoint", work).await;
        if let Some(error) = results.into_iter().flatten().find_map(Result::err) {
            tracing::warn!(%error, "cannot checkpoint a follower's log start offset");
        }
    }

    /// Logs that the leader's fetch response could not be applied to a follower partition, and
    /// delays that partition's next fetch.
    fn refused(&mut self, key: &Key, partition: &Partition, error: &PartitionError) {
        if self.node_context.is_stopping() {
            return;
        }
        tracing::error!(
            partition = %partition.topic_partition(), leader = %self.fetcher.leader, %error,
            "cannot apply the leader's fetch response"
        );
        self.delay(key);
    }

    /// Stops fetching a partition after `FENCED_LEADER_EPOCH`, until a metadata update brings the
    /// newer leader epoch.
    fn park(&mut self, key: &Key, asked: &FollowerPosition) {
        self.refresh(key, Duration::ZERO);
        if self
            .tracked
            .get(key)
            .is_some_and(|held| held.position.leader_epoch == asked.leader_epoch)
        {
            self.tracked.remove(key);
        }
    }
}
