//! Fetch: reads the available records and waits for more if they are fewer than `min_bytes`.
//!
//! The response refers to file ranges, or holds bytes from the tail cache for a caught-up consumer.
//! A delayed fetch registers one waiter with all its partitions. When woken, it rereads only the
//! partitions that changed. Records in remote storage are read in `remote.rs`.

mod partial_response;
mod pipe_state;
mod remote;
mod topic_stamp;

use self::partial_response::{Delay, PartitionResult, ReadLimits, ReadResult, Round};
use super::RecordsApi;
use super::fetch_sessions::{FetchContext, FetchParams, ForgottenPartition, SessionRequest};
use super::leader_hint::{LeaderEndpoints, LeaderHint};
use super::pending_syncs::await_syncs;
use crate::common::error_codes::{error_code, missing_partition_code};
use crate::common::topic_metrics::billed::Destination;
use crate::data_plane::replicas::peer_fetch;
use crate::data_plane::replicas::pointer_request::PointerRequest;
use crate::data_plane::replicas::sync_status::SyncStatus;
use crate::network::reply::{FileBackedResponse, FileRange, Reply};
use crate::network::request_context::RequestContext;
use crate::network::request_metrics::WaitKind;
use keld_env::Monotonic;
use keld_log::{CacheMiss, LogError};
use keld_replication::{
    Allowance, Blocking, Changes, Committed, FollowerFetch, Partition, PartitionError,
    PreferredReplica, ReadFrom, ReadRequest, ServedBy, SessionNotifier, Waiter,
};
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::{
    BrokerEpoch, BrokerId, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicId,
    TopicName,
};
use keld_wire::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, PartitionData,
};
use keld_wire::messages::{FetchRequest, FetchResponse};
use keld_wire::{Records, RecordsPart, Str};
use std::sync::Arc;
use std::time::Duration;

/// The special replica id that marks a Fetch request as coming from a consumer rather than a
/// follower.
const CONSUMER: i32 = -1;
/// The maximum number of non-blocking retries for a fetch that misses the page cache. Before each
/// retry, another thread loads the missing data. After the last one, the fetch reads with a
/// blocking call.
const WARM_TRIES_MAX: usize = 64;
/// The first Fetch version that lets consumers fetch from followers (KIP-392).
const FOLLOWERS_SERVE_SINCE: i16 = 11;

/// How many times per `replica.lag.time.max.ms` the leader reads each idle partition of a
/// follower's fetch session. In between, the session's fetches skip idle partitions.
const SWEEPS: u32 = 10;

/// A Fetch request in progress, after its fetch session has been looked up.
struct Fetch {
    api: Arc<RecordsApi>,
    context: RequestContext,
    session: FetchContext,
    from: ReadFrom,
    served_by: ServedBy,
    /// The consumer's rack, if it should be redirected to a replica in that rack.
    rack: Option<Str>,
    /// `None` if the response is not counted as traffic between racks.
    destination: Option<Destination>,
    /// The details of the follower that sent this fetch. `None` if a consumer sent it.
    follower: Option<FollowerFetch>,
    sync_status: SyncStatus,
    /// Whether another replica sent this fetch, to repair its log or to coordinate compaction.
    is_from_peer: bool,
    /// The stamp of the first topic, if the request asks for it.
    stamp: Option<bytes::Bytes>,
    /// Notified when one of the fetch session's idle partitions, which fetches skip, changes.
    /// `None` if the session does not track idle partitions.
    alarm: Option<Arc<SessionNotifier>>,
    bytes_min: usize,
    bytes_max: usize,
    /// When the broker began reading for this fetch.
    since: Monotonic,
    deadline: Monotonic,
    may_wait: bool,
    waited: WaitKind,
}

pub(crate) fn handle(
    api: &Arc<RecordsApi>,
    context: &RequestContext,
    request: FetchRequest,
) -> Reply {
    let version = context.version;
    let replica_id =
        if version >= 15 { request.replica_state.replica_id } else { request.replica_id };
    let isolation = match IsolationLevel::from_i8(request.isolation_level) {
        Some(isolation) => isolation,
        None if request.topics.is_empty() => IsolationLevel::ReadUncommitted,
        // Kafka also fails on an unknown isolation level.
        None => return failed(&request, version, ErrorCode::UNKNOWN_SERVER_ERROR).into(),
    };
    let sync_status = if replica_id >= 0 {
        SyncStatus::read(&request.unknown_tagged_fields)
    } else {
        Some(SyncStatus::Synced)
    };
    let Some(sync_status) = sync_status else {
        return failed(&request, version, ErrorCode::INVALID_REQUEST).into();
    };
    let session_request = SessionRequest {
        session_id: request.session_id,
        epoch: request.session_epoch,
        uses_topic_ids: version >= 13,
        is_follower: replica_id >= 0,
        now_ms: api.node_context.env.clock.wall_ms(),
    };
    let (fetch_params, forgotten) = parse(api, version, &request);
    let session = match api.fetch_sessions.open(session_request, fetch_params, &forgotten) {
        Ok(session) => session,
        Err(error_code) => {
            return FetchResponse { error_code, ..FetchResponse::default() }.into();
        }
    };
    let bound = |value: i32| usize::try_from(value).unwrap_or(0);
    let config = api.node_context.config();
    let bytes_max = bound(request.max_bytes.min(config.limits.fetch_max_bytes));
    let max_wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    // Replica ids below -1 belong to tools that compare replicas.
    let only_leader =
        replica_id >= 0 || (replica_id == CONSUMER && version < FOLLOWERS_SERVE_SINCE);
    let is_sent_to_its_rack = !only_leader && config.replication.selects_replica_by_rack;
    let since = api.node_context.env.clock.monotonic();
    let lag_max_ms = u64::try_from(config.replication.replica_lag_time_max_ms).unwrap_or(0);
    let sweep = || session.sweep(since, Duration::from_millis(lag_max_ms) / SWEEPS);
    let image = || api.node_context.image_now();
    let pointers = match replica_id {
        0.. => PointerRequest::read(&request.unknown_tagged_fields),
        _ => PointerRequest::Bytes,
    };
    let mut fetch = Fetch {
        alarm: if replica_id >= 0 { sweep() } else { None },
        api: Arc::clone(api),
        context: context.clone(),
        session,
        from: if replica_id == CONSUMER {
            ReadFrom::Consumer(isolation)
        } else {
            ReadFrom::Replica
        },
        served_by: if only_leader { ServedBy::Leader } else { ServedBy::AnyReplica },
        rack: Some(request.rack_id.clone()).filter(|rack| is_sent_to_its_rack && !rack.is_empty()),
        destination: Destination::of(&config, replica_id, &request.rack_id, image),
        follower: (replica_id >= 0).then(|| FollowerFetch {
            id: BrokerId::new(replica_id),
            broker_epoch: BrokerEpoch::new(if version >= 15 {
                request.replica_state.replica_epoch
            } else {
                -1
            }),
            log_start: Offset::NONE,
            arrived_ms: i64::try_from(api.node_context.env.clock.monotonic().as_millis()).ok(),
            is_sync_report: sync_status == SyncStatus::Report,
            wants_pointers: pointers == PointerRequest::Pointers,
        }),
        sync_status,
        is_from_peer: replica_id < CONSUMER && peer_fetch::asks_for_extent(&request),
        stamp: match request.unknown_tagged_fields.get(topic_stamp::TAG) {
            // A request of a fetch session need not list the topics that it reads.
            Some(_) if request.topics.len() == 1 && request.session_id == 0 => {
                topic_stamp::of(&api.node_context, &request)
            }
            _ => None,
        },
        bytes_min: bound(request.min_bytes).min(bytes_max),
        bytes_max,
        since,
        deadline: since + max_wait,
        may_wait: request.max_wait_ms > 0,
        waited: WaitKind::Nothing,
    };
    let fetch_params = fetch.take_fetch_params();
    if pointers == PointerRequest::RoundLost {
        fetch.note_lost_round(&fetch_params);
    }
    if context.access.is_some() && pipe_state::needs_redaction(context, &fetch_params) {
        let round = fetch.read(fetch_params);
        let (api, context) = (Arc::clone(api), context.clone());
        return Reply::Eventually(Box::pin(async move {
            let response = fetch.wait(round).await;
            Reply::FileBackedResponse(
                pipe_state::redact(&api.node_context, &context, response).await,
            )
        }));
    }
    let round = fetch.read(fetch_params);
    if replica_id == CONSUMER && round.has_uncommitted {
        let (places, syncs) = round.pending_syncs();
        if !syncs.is_empty() {
            let waiting = fetch.wait_for_syncs(round, places, syncs);
            return Reply::Eventually(Box::pin(async { Reply::FileBackedResponse(waiting.await) }));
        }
    }
    if round.cold.is_empty() && fetch.is_enough(&round) {
        return Reply::FileBackedResponse(fetch.answer(round));
    }
    Reply::Eventually(Box::pin(async move { Reply::FileBackedResponse(fetch.wait(round).await) }))
}

/// Builds the error response to an invalid Fetch request. Before version 13, each partition carries
/// the error.
fn failed(request: &FetchRequest, version: i16, error_code: ErrorCode) -> FetchResponse {
    let told = request.topics.iter().filter(|_| version < 13);
    let topics = told.map(|topic| FetchableTopicResponse {
        topic: topic.topic.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition,
                error_code,
                high_watermark: -1,
                records: Some(Records::new()),
                ..PartitionData::default()
            })
            .collect(),
        ..FetchableTopicResponse::default()
    });
    FetchResponse {
        error_code,
        session_id: request.session_id,
        responses: topics.collect(),
        ..FetchResponse::default()
    }
}

/// Parses the partitions that a Fetch request reads and those that it removes from its fetch
/// session. Resolves topic names where possible.
fn parse(
    api: &RecordsApi,
    version: i16,
    request: &FetchRequest,
) -> (Vec<FetchParams>, Vec<ForgottenPartition>) {
    let image = api.node_context.image_now();
    let name_of = |topic: &Str, id: TopicId| -> Option<TopicName> {
        if version >= 13 {
            image.topic_by_id(id).map(|topic| topic.name.clone())
        } else {
            // Share the name from the partition table to avoid an allocation.
            let known = api.partitions.topic(topic).map(|entry| entry.name.clone());
            Some(known.unwrap_or_else(|| TopicName::new(topic.as_str())))
        }
    };
    let epoch = |raw: i32| (raw >= 0).then(|| LeaderEpoch::new(raw));
    let mut fetch_params = Vec::new();
    for topic in &request.topics {
        let topic_id = TopicId::new(topic.topic_id);
        let name = name_of(&topic.topic, topic_id);
        fetch_params.extend(topic.partitions.iter().map(|partition| FetchParams {
            topic: name.clone(),
            topic_id,
            partition: PartitionIndex::new(partition.partition),
            fetch_offset: Offset::new(partition.fetch_offset),
            fetcher_log_start: Offset::new(partition.log_start_offset),
            bytes_max: partition.partition_max_bytes,
            current_leader_epoch: epoch(partition.current_leader_epoch),
            last_fetched_epoch: epoch(partition.last_fetched_epoch),
        }));
    }
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let topic_id = TopicId::new(topic.topic_id);
        let name = name_of(&topic.topic, topic_id);
        forgotten.extend(topic.partitions.iter().map(|partition| ForgottenPartition {
            topic: name.clone(),
            topic_id,
            partition: PartitionIndex::new(*partition),
        }));
    }
    (fetch_params, forgotten)
}

impl Fetch {
    fn take_fetch_params(&mut self) -> Vec<FetchParams> {
        let api = &self.api;
        let name_of =
            |id| api.node_context.image_now().topic_by_id(id).map(|topic| topic.name.clone());
        self.session.take_fetch_params(name_of)
    }

    /// Reads the partitions of a fetch in order, until the request's byte limit is used up.
    /// Partitions that do not exist come last in the result, as in Kafka.
    fn read(&self, fetch_params: Vec<FetchParams>) -> Round {
        let mut round = Round { allowance: self.allowance(), ..Round::default() };
        self.read_more(&mut round, fetch_params);
        round
    }

    fn read_more(&self, round: &mut Round, fetch_params: Vec<FetchParams>) {
        round.results.reserve(fetch_params.len());
        let mut missing = Vec::new();
        for params in fetch_params {
            let found = match self.find(&params) {
                Ok(found) => found,
                Err(code) => {
                    let read = Err(code);
                    missing.push(PartitionResult {
                        params,
                        partition: None,
                        read,
                        preferred: None,
                    });
                    continue;
                }
            };
            let read = Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            round.results.push(PartitionResult { params, partition: found, read, preferred: None });
            let place = round.results.len() - 1;
            self.read_place(round, place, Blocking::Refused);
        }
        // As in Kafka, respond immediately if there is no partition to wait for.
        round.must_answer |= round.results.is_empty() && self.alarm.is_none();
        round.results.extend(missing);
    }

    /// Reads one partition of a fetch and stores its result at index `place` of `round`. The read
    /// is limited to the bytes of the request's size limit that the other partitions have not used.
    fn read_place(&self, round: &mut Round, place: usize, waiting: Blocking) {
        let room = round.room(place, self.bytes_max);
        let Some(outcome) = round.results.get(place) else { return };
        let found = match &outcome.partition {
            Some(partition) => self.read_one(partition, &outcome.params, room, waiting),
            // The partition exists but has no replica on this broker.
            None => Ok((Err(ErrorCode::NOT_LEADER_OR_FOLLOWER), None)),
        };
        round.put(place, found);
    }

    /// Loads the file ranges that a fetch missed in the page cache, on another thread, and then
    /// reads the affected partitions again.
    async fn warm_up(&self, round: &mut Round) {
        let mut tries = 0;
        while !round.cold.is_empty() {
            tries += 1;
            for (place, spot) in std::mem::take(&mut round.cold) {
                let CacheMiss { file, position, length } = spot;
                // The retry reports any I/O error.
                self.api.cold_reads.warm(file, position, length).await.ok();
                // Under memory pressure, pages can be evicted before the retry reads them.
                let must_block = tries > WARM_TRIES_MAX;
                let waiting = if must_block { Blocking::Allowed } else { Blocking::Refused };
                self.read_place(round, place, waiting);
            }
        }
    }

    /// Reads again those partitions of a waiting fetch that have changed, and keeps the earlier
    /// results in `round` for the rest.
    fn read_changed(&self, round: Round, changes: Changes) -> Round {
        if changes.all {
            let fetch_params = round.results.into_iter().map(|outcome| outcome.params).collect();
            return self.read(fetch_params);
        }
        let mut round = round;
        round.allowance = self.allowance();
        for (place, _) in std::mem::take(&mut round.remote) {
            self.read_place(&mut round, place, Blocking::Refused);
        }
        for place in changes.places.into_iter().filter_map(|place| usize::try_from(place).ok()) {
            self.read_place(&mut round, place, Blocking::Refused);
        }
        round
    }

    /// Looks up the local replica of a fetched partition. Returns `Ok(None)` if the partition
    /// exists but has no replica on this broker.
    fn find(&self, params: &FetchParams) -> Result<Option<Arc<Partition>>, ErrorCode> {
        let Some(topic) = &params.topic else { return Err(ErrorCode::UNKNOWN_TOPIC_ID) };
        if self.context.access.is_some() && !self.may_read(topic) {
            return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
        }
        match self.api.partitions.partition(topic.as_str(), params.partition) {
            Some(partition) => Ok(Some(partition)),
            None => {
                match missing_partition_code(
                    &self.api.node_context.image_now(),
                    topic.as_str(),
                    params.partition,
                ) {
                    ErrorCode::NOT_LEADER_OR_FOLLOWER => Ok(None),
                    code => Err(code),
                }
            }
        }
    }

    /// Has the partitions for which a follower still waits stored again.
    #[cold]
    fn note_lost_round(&self, fetch_params: &[FetchParams]) {
        for params in fetch_params {
            if let (Some(follower), Ok(Some(partition))) = (self.follower, self.find(params)) {
                partition.note_lost_round(follower.id, params.fetch_offset);
            }
        }
    }

    /// Whether the fetching client may read `topic`. This is checked while reading, not when the
    /// request arrives, because an incremental fetch does not list all its partitions.
    #[cold]
    fn may_read(&self, topic: &TopicName) -> bool {
        if self.follower.is_some() || self.is_from_peer {
            return self.context.authorize_cluster(AclOperation::ClusterAction);
        }
        self.context.authorize(AclOperation::Read, ResourceType::Topic, topic.as_str())
    }

    fn read_one(
        &self,
        partition: &Arc<Partition>,
        params: &FetchParams,
        room: ReadLimits,
        waiting: Blocking,
    ) -> Result<ReadResult, Delay> {
        if params.topic_id != TopicId::ZERO && params.topic_id != partition.topic_id() {
            return Ok((Err(ErrorCode::INCONSISTENT_TOPIC_ID), None));
        }
        let wanted = usize::try_from(params.bytes_max).unwrap_or(0);
        let request = ReadRequest {
            offset: params.fetch_offset,
            bytes_max: wanted.min(room.left),
            min_one_batch: room.is_first && !matches!(self.sync_status, SyncStatus::Report),
            from: self.from,
            current_leader_epoch: params.current_leader_epoch,
            last_fetched_epoch: params.last_fetched_epoch,
        };
        let refused = |error: &PartitionError| {
            tracing::debug!(partition = %partition.topic_partition(), %error, "fetch refused");
            (Err(error_code(error)), None)
        };
        if let Some(rack) = &self.rack {
            let is_near = |id| self.is_in_rack(id, rack);
            match partition.select_read_replica(&request, is_near) {
                Ok(None) => {}
                Ok(Some(PreferredReplica { id, read })) => return Ok((Ok(read), Some(id))),
                Err(error) => return Ok(refused(&error)),
            }
        }
        let read = match (self.follower, self.served_by) {
            (Some(fetch), _) => {
                // Without an arrival time, the read records no progress.
                let arrived_ms =
                    fetch.arrived_ms.filter(|_| !self.sync_status.is_unsynced(partition));
                let fetch =
                    FollowerFetch { log_start: params.fetcher_log_start, arrived_ms, ..fetch };
                partition.read_as_follower(&request, &fetch, room.allowance, waiting)
            }
            (None, ServedBy::AnyReplica) => partition.read_anywhere(&request, waiting),
            (None, ServedBy::Leader) => partition.read(&request, waiting),
        };
        let mut read = match read {
            Ok(read) => read,
            Err(PartitionError::Log(LogError::Cold { spot, .. })) => return Err(Delay::Cold(spot)),
            Err(PartitionError::Log(LogError::Remote { .. })) => {
                return self.read_remote(partition, &request);
            }
            Err(error) => return Ok(refused(&error)),
        };
        // A consumer would wait here for as long as this replica cannot reach its leader.
        if request.offset >= read.seen.end
            && self.may_wait
            && self.from != ReadFrom::Replica
            && partition.is_out_of_sync()
        {
            return Ok((Err(ErrorCode::NOT_LEADER_OR_FOLLOWER), None));
        }
        if let Some(data) = &mut read.data
            && data.is_first_batch_incomplete
        {
            // A partial batch is useless. The client gets it once this partition comes first.
            data.ranges.clear();
            data.bytes = None;
            data.length = 0;
        }
        Ok((Ok(read), None))
    }

    /// Reads a partition whose fetch offset lies below its local log.
    #[cold]
    fn read_remote(
        &self,
        partition: &Partition,
        request: &ReadRequest,
    ) -> Result<ReadResult, Delay> {
        if self.follower.is_some() {
            return Ok((Err(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE), None));
        }
        let Some(reader) = &self.api.remote else {
            return Ok((Err(ErrorCode::KAFKA_STORAGE_ERROR), None));
        };
        // A client that asks not to wait takes an entirely empty response for a gap in the log.
        let may_be_empty = self.may_wait || self.deadline == self.since;
        remote::read(reader, partition, request, self.served_by, may_be_empty)
    }

    /// If a fetch has no records except those being downloaded from remote storage, extends its
    /// wait to `remote.fetch.max.wait.ms`, as Kafka does. After that, the fetch responds as soon as
    /// any partition has a record. Returns whether the deadline was extended.
    fn extend_for_remote(&mut self, round: &Round) -> bool {
        let Some(reader) = self.api.remote.as_ref().filter(|_| round.has_only_remote()) else {
            return false;
        };
        let deadline = self.since + reader.fetch_wait();
        if deadline <= self.deadline || self.api.node_context.is_stopping() {
            return false;
        }
        (self.deadline, self.bytes_min) = (deadline, 0);
        true
    }

    /// The replication throttle's remaining budget, if a follower is fetching.
    fn allowance(&self) -> Option<Allowance> {
        self.follower?;
        Some(self.api.throttles.leader.allowance(self.api.node_context.env.clock.monotonic()))
    }

    /// Whether a broker is in `rack` and reachable on this client's listener.
    fn is_in_rack(&self, id: BrokerId, rack: &Str) -> bool {
        let image = self.api.node_context.image_now();
        image.broker(id).is_some_and(|broker| {
            !broker.fenced
                && broker.rack.as_deref() == Some(rack.as_str())
                && broker.endpoint(&self.context.listener).is_some()
        })
    }

    fn is_enough(&self, round: &Round) -> bool {
        if round.has_only_remote() {
            return false;
        }
        !self.may_wait
            || round.must_answer
            || round.bytes >= self.bytes_min
            || round.has_more()
            // The throttle budget is used up, so waiting would add nothing.
            || (round.throttled_bytes > 0 && !round.held_back().is_empty())
    }

    /// Waits for the pending fsyncs `syncs`, rereads the partitions that they cover, and then
    /// continues like any other fetch. `places` holds the indexes of those partitions in the fetch.
    async fn wait_for_syncs(
        self,
        mut round: Round,
        places: Vec<u32>,
        syncs: Vec<Committed>,
    ) -> FileBackedResponse {
        await_syncs(self.api.node_context.env.clock.as_ref(), syncs).await;
        round = self.read_changed(round, Changes { places, all: false });
        self.wait(round).await
    }

    /// Waits until the fetch has enough data or its maximum wait time has passed, then builds the
    /// Fetch response.
    async fn wait(mut self, round: Round) -> FileBackedResponse {
        let clock = Arc::clone(&self.api.node_context.env.clock);
        let mut timer = clock.sleep_until(self.deadline);
        let mut round = round;
        let (since, mut read) = (self.since, self.since);
        if !round.cold.is_empty() {
            self.warm_up(&mut round).await;
            read = clock.monotonic();
        }
        self.waited = WaitKind::Records { since, read, until: read };
        if let Some(follower) = &mut self.follower {
            // The follower's position has been recorded. Rereads must not record it again.
            follower.arrived_ms = None;
        }
        if self.is_enough(&round) {
            return self.answer(round);
        }
        loop {
            let waiter = Waiter::new(self.bytes_min.saturating_sub(round.bytes));
            let held_back = round.held_back();
            if self.watch(&round, &waiter) {
                tokio::select! {
                    biased;
                    () = &*waiter => {}
                    () = self.until_notified() => {}
                    () = &mut timer => {}
                    () = self.until_allowed(&held_back) => {}
                    () = remote::until_any(&round.remote) => {}
                }
            }
            let until = clock.monotonic();
            self.waited = WaitKind::Records { since, read, until };
            let is_late = until >= self.deadline;
            let mut changes = waiter.take_changes();
            changes.places.extend(held_back);
            // Reread everything at the deadline: log start offsets change without notification.
            changes.all |= is_late;
            round = self.read_changed(round, changes);
            if self.alarm.is_some() {
                match self.session.take_woken() {
                    Some(woken) => self.read_more(&mut round, woken),
                    None => round.must_answer = true,
                }
            }
            self.warm_up(&mut round).await;
            if is_late && self.extend_for_remote(&round) {
                timer = clock.sleep_until(self.deadline);
            } else if is_late || self.api.node_context.is_stopping() || self.is_enough(&round) {
                return self.answer(round);
            }
        }
    }

    async fn until_notified(&self) {
        match &self.alarm {
            Some(alarm) => (&**alarm).await,
            None => std::future::pending().await,
        }
    }

    /// Marks the partitions on which the follower is fully caught up as idle, so that later fetches
    /// of the session skip them until they change.
    fn mark_idle(&self, round: &Round) {
        let Some(follower) = self.follower.filter(|_| self.alarm.is_some()) else { return };
        self.session.mark_idle(round.results.iter().filter_map(|outcome| {
            let (partition, read) = (outcome.partition.as_ref()?, outcome.read.as_ref().ok()?);
            let leave = move |alarm: &Arc<SessionNotifier>, place| {
                partition.watch_idle(alarm, place, follower.id, read.seen)
            };
            let has_all = read.data.is_some()
                && outcome.params.fetch_offset == read.seen.end
                && read.offsets.high_watermark == read.seen.end;
            has_all.then_some((&outcome.params, leave))
        }));
    }

    /// Waits until the leader's replication throttle allows sending again. Never completes if
    /// `held_back`, the list of throttled partitions, is empty.
    async fn until_allowed(&self, held_back: &[u32]) {
        let clock = self.api.node_context.env.clock.as_ref();
        let throttle = &self.api.throttles.leader;
        match throttle.allowance(clock.monotonic()).pause() {
            _ if held_back.is_empty() => std::future::pending().await,
            Some(pause) => throttle.wait(clock, pause).await,
            None => {}
        }
    }

    /// Registers `waiter` to be woken when any partition of the fetch changes. Returns `false` if a
    /// partition has already changed since it was read.
    fn watch(&self, round: &Round, waiter: &Arc<Waiter>) -> bool {
        (0..).zip(&round.results).all(|(place, outcome)| {
            match (&outcome.partition, &outcome.read) {
                // Reread when the throttle allows it.
                _ if outcome.is_held_back() => true,
                // Appends do not help a reader of remote records.
                _ if round.remote.iter().any(|(remote, _)| *remote == place as usize) => true,
                (Some(partition), Ok(read)) => {
                    let watches =
                        partition.watch_as(self.served_by, waiter, place, self.from, read.seen);
                    if !watches {
                        waiter.complete();
                    }
                    watches
                }
                // Nothing to watch for a missing or failed partition.
                (None, _) | (_, Err(_)) => true,
            }
        })
    }

    fn answer(self, round: Round) -> FileBackedResponse {
        if round.throttled_bytes > 0 {
            let now = self.api.node_context.env.clock.monotonic();
            self.api.throttles.leader.record(round.throttled_bytes, now);
        }
        self.mark_idle(&round);
        // Only a client that may read the topic gets its stamp.
        let stamp = self.stamp.clone().filter(|_| round.results.iter().all(|it| it.read.is_ok()));
        let mut ranges = Vec::new();
        let mut endpoints = LeaderEndpoints::default();
        let mut results = Vec::with_capacity(round.results.len());
        for outcome in round.results {
            let mut data = self.partition_data(&outcome, &mut ranges, &mut endpoints);
            if self.is_from_peer
                && let Some(partition) = &outcome.partition
                && partition.topic_id() == outcome.params.topic_id
            {
                peer_fetch::add_extent(partition, &mut data);
            }
            results.push((outcome.params, data));
        }
        let (api, waited) = (Arc::clone(&self.api), self.waited);
        let mut draw = || api.node_context.env.random.next_u64();
        let answer = api.fetch_sessions.finish(self.session, results, &mut draw);
        let mut responses: Vec<FetchableTopicResponse> = Vec::new();
        let mut last: Option<(Option<TopicName>, TopicId)> = None;
        for (params, data) in answer.partitions {
            let topic = (params.topic, params.topic_id);
            match responses.last_mut() {
                Some(response) if last.as_ref() == Some(&topic) => response.partitions.push(data),
                _ => {
                    let name = topic.0.as_ref().map_or("", TopicName::as_str);
                    responses.push(FetchableTopicResponse {
                        topic: name.into(),
                        topic_id: topic.1.uuid(),
                        partitions: vec![data],
                        ..FetchableTopicResponse::default()
                    });
                    last = Some(topic);
                }
            }
        }
        let mut response = FetchResponse {
            error_code: answer.error_code,
            session_id: answer.session_id,
            responses,
            node_endpoints: endpoints.named(),
            ..FetchResponse::default()
        };
        if let Some(stamp) = stamp {
            response.unknown_tagged_fields.insert(topic_stamp::TAG, stamp);
        }
        if matches!(self.sync_status, SyncStatus::Probe) {
            SyncStatus::Probe.write(&mut response.unknown_tagged_fields);
        }
        api.node_context.traffic.fetched(&response, self.follower.is_some() || self.is_from_peer);
        if let Some(destination) = self.destination {
            api.node_context.traffic.billed.sent_to(destination, &response);
        }
        FileBackedResponse { response: response.into(), ranges, waited }
    }

    fn partition_data(
        &self,
        outcome: &PartitionResult,
        ranges: &mut Vec<FileRange>,
        endpoints: &mut LeaderEndpoints,
    ) -> PartitionData {
        let partition_index = outcome.params.partition.get();
        let read = match &outcome.read {
            Ok(read) => read,
            Err(code) => return self.refused(outcome, *code, endpoints),
        };
        let mut data = PartitionData {
            partition_index,
            high_watermark: read.offsets.high_watermark.get(),
            last_stable_offset: read.offsets.last_stable.get(),
            log_start_offset: read.offsets.log_start.get(),
            aborted_transactions: None,
            records: Some(Records::new()),
            preferred_read_replica: outcome.preferred.unwrap_or(BrokerId::NONE).get(),
            ..PartitionData::default()
        };
        if let Some(diverging) = &read.diverging {
            data.diverging_epoch = EpochEndOffset {
                epoch: diverging.leader_epoch.get(),
                end_offset: diverging.end_offset.get(),
                ..EpochEndOffset::default()
            };
        }
        if let Some(found) = &read.data {
            let mut records = Records::new();
            if let Some(bytes) = &found.bytes {
                records.push(RecordsPart::Bytes(bytes.clone()));
            }
            for range in &found.ranges {
                // At most one range a partition; a request cannot name 2³² partitions.
                let handle = u32::try_from(ranges.len()).unwrap_or(u32::MAX);
                records.push(RecordsPart::External { handle, length: range.length });
                ranges.push(FileRange {
                    file: Arc::clone(&range.file),
                    position: range.position,
                    length: range.length,
                });
            }
            data.records = Some(records);
            data.aborted_transactions = found.aborted_transactions.as_ref().map(|aborted| {
                aborted
                    .iter()
                    .map(|transaction| AbortedTransaction {
                        producer_id: transaction.producer_id.get(),
                        first_offset: transaction.first_offset.get(),
                        ..AbortedTransaction::default()
                    })
                    .collect()
            });
        }
        data
    }

    fn refused(
        &self,
        outcome: &PartitionResult,
        code: ErrorCode,
        endpoints: &mut LeaderEndpoints,
    ) -> PartitionData {
        let version = self.context.version;
        // Clients of those versions do not know the code and would not look for a new leader.
        let code = if code == ErrorCode::KAFKA_STORAGE_ERROR && version <= 5 {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        } else {
            code
        };
        let partition = outcome.params.partition;
        let mut data = PartitionData {
            partition_index: partition.get(),
            error_code: code,
            high_watermark: -1,
            records: Some(Records::new()),
            ..PartitionData::default()
        };
        let is_missing = matches!(
            code,
            ErrorCode::UNKNOWN_TOPIC_ID
                | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                | ErrorCode::TOPIC_AUTHORIZATION_FAILED
        );
        if !is_missing {
            data.aborted_transactions = None;
        }
        if code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE
            && let Some(offsets) = outcome.partition.as_ref().and_then(|it| it.offsets())
        {
            // A follower of Apache Kafka takes its new log start offset from this response.
            data.log_start_offset = offsets.log_start.get();
            data.high_watermark = offsets.high_watermark.get();
        }
        let wants_hint =
            matches!(code, ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::FENCED_LEADER_EPOCH);
        if version >= 16
            && wants_hint
            && let Some(topic) = &outcome.params.topic
        {
            let hint = LeaderHint::of(&self.api, &self.context.listener, topic, partition);
            data.current_leader = endpoints.add_hint(hint);
        }
        data
    }
}
