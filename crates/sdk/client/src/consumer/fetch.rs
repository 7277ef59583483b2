//! Fetch scheduling: normally one fetch in flight per broker, covering all partitions that it
//! leads.
//!
//! A partition with buffered records is fetched from the end of its buffer. If it were omitted, the
//! broker would hold the fetch for the idle partitions until `fetch.max.wait.ms`, and the busy one
//! would stall. For the same reason, a partition that the in-flight fetch does not cover (after a
//! seek, resume or assignment) is fetched on a second connection once its buffer is empty.

use super::fetch_buffer::{AbortedRange, Buffer};
use super::partition_reader::OTHER_EPOCH;
use super::rewinds::DataLossPolicy;
use super::{Consumer, ConsumerRecord, Rewind, RewindCause};
use crate::admin::OffsetSpec;
use crate::client::Client;
use crate::config::in_ms;
use crate::error::{ApiError, ClientError};
use crate::metadata::ClusterMetadata;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use keld_env::BoxFuture;
use keld_types::{
    BrokerId, ErrorCode, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId,
    TopicName, TopicPartition,
};
use keld_wire::Str;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::fetch_response::PartitionData;
use keld_wire::messages::{FetchRequest, FetchResponse};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Weak;

/// The last version of Fetch that names topics; later ones use ids.
const FETCH_BY_NAME_VERSION: i16 = 12;
const FETCH_BY_ID_VERSION: i16 = 13;

/// Identifies one of the consumer's connections to a broker. Each connection has at most one Fetch
/// request in flight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct FetchSlot {
    broker: BrokerId,
    lane: Lane,
}

/// Selects one of the consumer's two fetch connections to a broker. There are two because a broker
/// answers each connection's requests in order, so a waiting fetch delays later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Lane {
    Primary,
    /// The second fetch connection to a broker, for fetches that cannot wait until the first
    /// connection's fetch returns.
    Secondary,
}

/// The place in a partition's log from which a fetch reads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct FetchPosition {
    /// Zero if the broker has no topic IDs.
    topic_id: TopicId,
    offset: Offset,
    /// The leader epoch of the batch before `offset`, or `NONE` if it is unknown.
    epoch: LeaderEpoch,
}

/// The position of each partition in a request.
type FetchOffsets = BTreeMap<TopicPartition, FetchPosition>;

/// A partition to fetch, after its place in the round-robin order.
type Wanted = (u64, TopicPartition, FetchPosition);

/// The outcome of one fetch.
#[derive(Debug)]
pub(super) struct CompletedFetch {
    slot: FetchSlot,
    answer: Result<FetchResponse, ClientError>,
}

/// The consumer's in-flight fetches.
#[derive(Debug)]
pub(super) struct Fetches {
    primary: Client,
    secondary: Client,
    /// The fetch requests that await a response. The mutex is never locked. It only makes the
    /// consumer `Sync`, which boxed futures are not.
    in_flight: Mutex<FuturesUnordered<BoxFuture<CompletedFetch>>>,
    /// The offsets requested by each in-flight fetch.
    asked: BTreeMap<FetchSlot, FetchOffsets>,
    /// Completed fetches whose responses the consumer has not handled yet. They arrived while it
    /// was starting another fetch.
    returned: VecDeque<CompletedFetch>,
}

impl Fetches {
    pub(super) fn new(client: &Client) -> Self {
        Self {
            primary: client.separate(),
            secondary: client.separate(),
            in_flight: Mutex::new(FuturesUnordered::new()),
            asked: BTreeMap::new(),
            returned: VecDeque::new(),
        }
    }

    /// Waits for the next fetch to complete. Returns `None` if none is in flight.
    pub(super) async fn next(&mut self) -> Option<CompletedFetch> {
        match self.returned.pop_front() {
            Some(fetched) => Some(fetched),
            None => self.in_flight.get_mut().next().await,
        }
    }

    /// Forgets the fetches that have not been handled. The next poll repeats them.
    pub(super) fn cancel(&mut self) {
        self.in_flight.get_mut().clear();
        self.asked.clear();
        self.returned.clear();
    }

    /// Whether an in-flight fetch to `broker` covers `partition` at `from`.
    fn is_requested(
        &self,
        broker: BrokerId,
        partition: &TopicPartition,
        from: FetchPosition,
    ) -> bool {
        [Lane::Primary, Lane::Secondary].into_iter().any(|lane| {
            let asked = self.asked.get(&FetchSlot { broker, lane });
            asked.is_some_and(|asked| asked.get(partition) == Some(&from))
        })
    }

    /// Returns a connection to `broker` that has no fetch in flight, if there is one. The second of
    /// the two connections to a broker is used only if `is_urgent` is set.
    fn slot(&self, broker: BrokerId, is_urgent: bool) -> Option<FetchSlot> {
        let is_free = |slot: &FetchSlot| !self.asked.contains_key(slot);
        let primary = Some(FetchSlot { broker, lane: Lane::Primary }).filter(is_free);
        let secondary = Some(FetchSlot { broker, lane: Lane::Secondary }).filter(is_free);
        primary.or(secondary.filter(|_| is_urgent))
    }

    fn start(&mut self, slot: FetchSlot, asked: FetchOffsets, request: FetchRequest) {
        let client = match slot.lane {
            Lane::Primary => self.primary.clone(),
            Lane::Secondary => self.secondary.clone(),
        };
        let has_ids = asked.values().all(|from| from.topic_id != TopicId::ZERO);
        let version_max = if has_ids { FETCH_BY_ID_VERSION } else { FETCH_BY_NAME_VERSION };
        self.asked.insert(slot, asked);
        let in_flight = self.in_flight.get_mut();
        in_flight.push(Box::pin(async move {
            let timeout = client.config().request_timeout;
            let answer = client.call_broker(slot.broker, request, version_max, timeout).await;
            CompletedFetch { slot, answer }
        }));
        // Poll once now, so that the request is sent while the application processes earlier
        // records.
        while let Some(Some(fetched)) = in_flight.next().now_or_never() {
            self.returned.push_back(fetched);
        }
    }
}

fn leader_epoch(metadata: &ClusterMetadata, partition: &TopicPartition) -> LeaderEpoch {
    let known = metadata.partition(&partition.topic, partition.partition);
    known.map_or(LeaderEpoch::NONE, |it| it.leader_epoch)
}

impl Consumer {
    /// Sends Fetch requests for the assigned partitions that are not already being fetched.
    pub(super) fn start_fetches(&mut self) {
        let metadata = self.client.metadata();
        let mut by_leader: BTreeMap<BrokerId, Vec<Wanted>> = BTreeMap::new();
        let mut urgent: BTreeSet<BrokerId> = BTreeSet::new();
        let mut is_leaderless = false;
        for (partition, assigned) in
            self.assigned.iter().filter(|(_, assigned)| !assigned.is_paused)
        {
            let Some(position) = assigned.position else { continue };
            let offset = assigned.buffer.as_ref().map_or(position, Buffer::end);
            let topic = metadata.topics.get(&partition.topic);
            let leader = topic.and_then(|topic| topic.partition(partition.partition)?.leader);
            let is_abandoned = self.client.stops_waiting_for(partition, leader);
            let Some((topic, leader)) = topic.zip(leader).filter(|_| !is_abandoned) else {
                is_leaderless = true;
                continue;
            };
            if let Some((epoch, until)) = assigned.epoch_backoff
                && epoch == leader_epoch(&metadata, partition)
                && self.client.env().clock.monotonic() < until
            {
                self.retry_at = Some(self.retry_at.map_or(until, |known| known.min(until)));
                continue;
            }
            // Only a broker that has responded with a topic ID is known to accept an epoch.
            let has_id = assigned.topic.id.is_some();
            let fetched_end = assigned.fetched_end.filter(|(end, _)| has_id && *end == offset);
            let from = FetchPosition {
                topic_id: assigned.topic.id.unwrap_or(topic.id),
                offset,
                epoch: fetched_end.map_or(LeaderEpoch::NONE, |(_, epoch)| epoch),
            };
            if self.fetches.is_requested(leader, partition, from) {
                continue;
            }
            if assigned.buffer.is_none() {
                urgent.insert(leader);
            }
            by_leader.entry(leader).or_default().push((assigned.turn, partition.clone(), from));
        }
        if is_leaderless {
            self.schedule_metadata_refresh();
        }
        for (leader, mut partitions) in by_leader {
            let Some(slot) = self.fetches.slot(leader, urgent.contains(&leader)) else {
                continue;
            };
            // Least recently served partitions go first, because a full response omits the last
            // ones.
            partitions.sort();
            let request = self.fetch_request(&partitions, &metadata);
            let asked =
                partitions.into_iter().map(|(_, partition, from)| (partition, from)).collect();
            self.fetches.start(slot, asked, request);
        }
    }

    fn fetch_request(&self, partitions: &[Wanted], metadata: &ClusterMetadata) -> FetchRequest {
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut places: BTreeMap<(TopicId, &str), usize> = BTreeMap::new();
        for (_, partition, from) in partitions {
            let epoch = self.client.fencing_epoch(leader_epoch(metadata, partition));
            let entry = FetchPartition {
                partition: partition.partition.get(),
                // Without it a former leader answers as a follower, whose log may be shorter.
                current_leader_epoch: epoch.get(),
                fetch_offset: from.offset.get(),
                last_fetched_epoch: from.epoch.get(),
                partition_max_bytes: self.config.partition_fetch_bytes_max,
                ..FetchPartition::default()
            };
            let name = partition.topic.as_str();
            let place = *places.entry((from.topic_id, name)).or_insert(topics.len());
            match topics.get_mut(place) {
                Some(topic) => topic.partitions.push(entry),
                None => topics.push(FetchTopic {
                    topic: Str::from(name),
                    topic_id: from.topic_id.uuid(),
                    partitions: vec![entry],
                    ..FetchTopic::default()
                }),
            }
        }
        FetchRequest {
            replica_id: -1,
            max_wait_ms: in_ms(self.config.fetch_wait_max),
            min_bytes: self.config.fetch_bytes_min,
            max_bytes: self.config.fetch_bytes_max,
            isolation_level: match self.config.isolation {
                IsolationLevel::ReadUncommitted => 0,
                IsolationLevel::ReadCommitted => 1,
            },
            session_id: 0,
            session_epoch: -1,
            topics,
            ..FetchRequest::default()
        }
    }

    /// Buffers the records of a Fetch response. Skips a partition if the consumer's position has
    /// changed since the request was sent, for example by a seek.
    pub(super) fn handle_response(&mut self, fetched: CompletedFetch) -> Result<(), ClientError> {
        let broker = fetched.slot.broker;
        let all_asked = self.fetches.asked.remove(&fetched.slot).unwrap_or_default();
        let response = match fetched.answer {
            Ok(response) => response,
            Err(error) if error.is_retriable() => {
                tracing::debug!(%broker, %error, "fetch failed");
                self.schedule_metadata_refresh();
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        ClientError::check(|| format!("fetching from broker {broker}"), response.error_code, None)?;

        let names: BTreeMap<TopicId, &TopicName> =
            all_asked.iter().map(|(partition, from)| (from.topic_id, &partition.topic)).collect();
        for topic in response.responses {
            let id = Some(TopicId::new(topic.topic_id)).filter(|id| *id != TopicId::ZERO);
            let name = match id.and_then(|id| names.get(&id).copied()) {
                Some(name) => name.clone(),
                None => TopicName::new(topic.topic.as_str()),
            };
            for data in topic.partitions {
                let index = PartitionIndex::new(data.partition_index);
                let partition = TopicPartition::new(name.clone(), index);
                let Some(from) = all_asked.get(&partition) else { continue };
                let is_current = self.assigned.get(&partition).is_some_and(|assigned| {
                    assigned.position == Some(from.offset)
                        && assigned.buffer.is_none()
                        && assigned.topic.id.is_none_or(|id| id == from.topic_id)
                });
                if is_current {
                    self.handle_partition(partition, (id, from.epoch), data)?;
                }
            }
        }
        Ok(())
    }

    /// `id` is the topic ID in the response, if it has one, and `epoch` the one in the request.
    fn handle_partition(
        &mut self,
        partition: TopicPartition,
        (id, epoch): (Option<TopicId>, LeaderEpoch),
        data: PartitionData,
    ) -> Result<(), ClientError> {
        let Some(assigned) = self.assigned.get_mut(&partition) else { return Ok(()) };
        let Some(position) = assigned.position else { return Ok(()) };
        // The response can confirm or reject a topic ID that the metadata no longer has.
        self.checked_metadata = Weak::new();
        assigned.topic.is_rejected = assigned.topic.id.is_some()
            && matches!(
                data.error_code,
                ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::INCONSISTENT_TOPIC_ID
            );

        // The same leader would reject the next fetch at once, too.
        let is_lasting = OTHER_EPOCH.contains(&data.error_code)
            || matches!(
                data.error_code,
                ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::CORRUPT_MESSAGE
            );
        assigned.epoch_backoff = is_lasting.then(|| {
            let until = self.client.env().clock.monotonic() + self.client.config().retry_backoff;
            (leader_epoch(&self.client.metadata(), &partition), until)
        });

        match data.error_code {
            // The first response shows that the broker accepts an epoch, so ask again with the
            // committed one before any record is returned, or the position is given up.
            ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE
                if assigned.topic.id.is_none()
                    && id.is_some()
                    && assigned.fetched_end.is_some() =>
            {
                assigned.topic.id = id;
                return Ok(());
            }
            ErrorCode::NONE => assigned.topic.id = id.or(assigned.topic.id),
            // The leader also reports an epoch that it does not know this way, so ask without it.
            ErrorCode::OFFSET_OUT_OF_RANGE if epoch != LeaderEpoch::NONE => {
                assigned.fetched_end = None;
                return Ok(());
            }
            // The log start has moved since its lookup. The application asked for no earlier record.
            ErrorCode::OFFSET_OUT_OF_RANGE
                if assigned.is_unread_start && self.on_data_loss == DataLossPolicy::FailIfKnown =>
            {
                return self.seek_to(&partition, OffsetSpec::Earliest);
            }
            code @ ErrorCode::OFFSET_OUT_OF_RANGE
                if self.on_data_loss.fails(true, self.config.offset_reset) =>
            {
                let message = Some(format!(
                    "the log has no offset {position}: records were deleted before they were read, \
                     or the log was truncated"
                ));
                let what = format!("fetching {partition}");
                return Err(ClientError::Api { what, error: ApiError { code, message } });
            }
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                tracing::warn!(%partition, "fetch offset is out of range; applying auto.offset.reset");
                self.out_of_range.entry(partition.clone()).or_insert(position);
                return self.reset(&partition);
            }
            ErrorCode::CORRUPT_MESSAGE => {
                return Err(ClientError::corrupt_on_broker(partition, position));
            }
            code if code.is_retriable() => {
                tracing::debug!(%partition, %code, "fetch rejected");
                if self.client.wait_for_records(&partition, code).is_some() {
                    self.client.abandon_partition(&partition);
                }
                self.schedule_metadata_refresh();
                return Ok(());
            }
            code => {
                let what = format!("fetching {partition}");
                return Err(ClientError::Api { what, error: ApiError { code, message: None } });
            }
        }

        if data.diverging_epoch.epoch >= 0 {
            assigned.fetched_end = None;
            // The leader may have more records of that epoch than the lost log had. The last offset
            // alone proves nothing, because a commit can have the epoch of a leader without records.
            let leaders_end = Offset::new(data.diverging_epoch.end_offset);
            let own_end = assigned.epochs.end_of(LeaderEpoch::new(data.diverging_epoch.epoch));
            let own_end = own_end.filter(|end| end.next() < position);
            let offset = own_end.map_or(leaders_end, |end| end.min(leaders_end));
            if offset >= Offset::ZERO && offset < position {
                self.rewind(Rewind { partition, offset, cause: RewindCause::Truncated });
            }
            return Ok(());
        }

        assigned.is_unread_start = false;
        self.turn += 1;
        let turn = self.turn;
        let isolation = self.config.isolation;
        assigned.high_watermark = Some(Offset::new(data.high_watermark));
        let records = data.records.as_ref().and_then(keld_wire::Records::to_bytes);
        let Some(records) = records.filter(|records| !records.is_empty()) else { return Ok(()) };
        assigned.turn = turn;
        let aborted = data
            .aborted_transactions
            .unwrap_or_default()
            .iter()
            .map(|aborted| AbortedRange {
                first_offset: Offset::new(aborted.first_offset),
                producer_id: ProducerId::new(aborted.producer_id),
            })
            .collect();
        let buffer = Buffer::new(partition, position, records, isolation, aborted);
        assigned.fetched_end = buffer.end_epoch().map(|epoch| (buffer.end(), epoch));
        assigned.buffer = Some(buffer);
        Ok(())
    }

    /// Schedules a metadata refresh after a backoff.
    fn schedule_metadata_refresh(&mut self) {
        self.client.make_stale();
        self.schedule_retry();
    }

    /// Returns up to `records_max` buffered records, one partition after another.
    pub(super) fn drain_records(
        &mut self,
        records_max: usize,
    ) -> Result<Vec<ConsumerRecord>, ClientError> {
        let mut records = Vec::new();
        let mut order: Vec<(u64, TopicPartition)> = self
            .assigned
            .iter()
            .filter(|(_, assigned)| assigned.buffer.is_some() && !assigned.is_paused)
            .map(|(partition, assigned)| (assigned.turn, partition.clone()))
            .collect();
        order.sort();
        for (_, partition) in order {
            let Some(assigned) = self.assigned.get_mut(&partition) else { continue };
            let Some(buffer) = &mut assigned.buffer else { continue };
            while records.len() < records_max {
                let next = match buffer.next() {
                    Ok(next) => next,
                    // Return the records before the corruption. The next poll reports the error.
                    Err(_) if !records.is_empty() => return Ok(records),
                    Err(error) => {
                        assigned.buffer = None;
                        return Err(error);
                    }
                };
                assigned.position = Some(buffer.position());
                match next {
                    Some(record) => {
                        assigned.leader_epoch = Some(record.leader_epoch);
                        assigned.epochs.note(record.offset, record.leader_epoch);
                        records.push(record);
                    }
                    None => {
                        // Skipped markers may be of a later epoch than the last record.
                        if let Some(epoch) = buffer.end_epoch() {
                            assigned.note_epoch(epoch);
                        }
                        assigned.buffer = None;
                        break;
                    }
                }
            }
        }
        Ok(records)
    }
}
