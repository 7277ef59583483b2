//! Reads the records, stored batches and offsets of one partition directly from its leader,
//! without a consumer group. `conditional_append_log` adds appends to the same handle.

use super::ConsumerRecord;
use super::fetch_buffer::{AbortedRange, Buffer};
use crate::client::{CachePart, Client};
use crate::config::in_ms;
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use keld_record::{RecordBatch, stored_batches};
use keld_transport::timer;
use keld_types::{
    BrokerId, ErrorCode, IsolationLevel, LeaderEpoch, Offset, ProducerId, TopicPartition,
};
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use keld_wire::messages::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};
use keld_wire::{FetchFilter, Records, SkippedRecords, Str};
use std::time::Duration;

/// The last Fetch version that uses topic names instead of IDs.
const FETCH_BY_NAME_VERSION: i16 = 12;

/// The default size limit of one Fetch from the partition, in bytes. A single larger batch is still
/// returned.
const READ_BYTES_MAX: i32 = 8 << 20;

/// The errors of a broker whose leader epoch differs from the request's.
pub(super) const OTHER_EPOCH: [ErrorCode; 2] =
    [ErrorCode::FENCED_LEADER_EPOCH, ErrorCode::UNKNOWN_LEADER_EPOCH];

/// Enough for a leader change to reach all brokers: about 1.5 s with the default backoff. A Keld
/// leader whose high watermark lags also holds each attempt for up to 5 s.
const EPOCH_RETRIES_MAX: u32 = 5;

/// The ListOffsets timestamp that selects the high watermark.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The ListOffsets timestamp that selects the first offset on the broker's disk.
const EARLIEST_LOCAL: i64 = -4;

/// Reads one partition directly and appends to it conditionally, at an expected offset.
///
/// Conditional appends let several writers share the partition without a lock. They are a Keld
/// extension of the Produce API.
#[derive(Clone, Debug)]
pub struct SharedLog {
    /// The client that sends Fetch requests. It has its own connection, because a fetch may wait
    /// for data and would block other requests.
    reader: Client,
    pub(super) writer: Client,
    pub(super) partition: TopicPartition,
    /// The size limit of one Fetch from the partition, in bytes.
    read_bytes_max: i32,
}

/// The records that one [`SharedLog::read`] returned from a partition, with the offset at which to
/// continue.
#[derive(Clone, Debug)]
pub struct LogRead {
    /// The records from the requested offset. Empty if none arrived in time.
    pub records: Vec<ConsumerRecord>,
    /// The offset for the next read, past any offsets removed by compaction.
    pub next: Offset,
    /// The partition's high watermark.
    pub high_watermark: Offset,
}

/// Record batches that were read from a partition without being decoded, with the offset at which
/// to continue.
#[derive(Clone, Debug)]
pub struct StoredBatches {
    /// The record batches as the broker stores them. The first may start before the requested
    /// offset.
    pub batches: Vec<RecordBatch>,
    /// The offset for the next read, past any skipped batches.
    pub next: Offset,
}

/// The parameters of one Fetch from the partition.
#[derive(Clone, Copy)]
struct FetchSpec<'a> {
    from: Offset,
    wait: Duration,
    isolation: IsolationLevel,
    sought: Option<(&'a FetchFilter, Offset)>,
    /// Whether the caller could take a response for the end of the log.
    suggests_end: fn(&Fetched) -> bool,
}

/// The record batches and offsets that one Fetch response returned for the partition.
struct Fetched {
    bytes: Bytes,
    high_watermark: Offset,
    last_stable: Offset,
    aborted: Vec<AbortedRange>,
    sifted: Option<SkippedRecords>,
}

impl Fetched {
    fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.sifted.is_none()
    }

    /// Whether the response has no batch, or its last one ends at the high watermark.
    fn is_exhausted(&self) -> bool {
        let last = stored_batches(self.bytes.clone()).map_while(Result::ok).last();
        last.is_none_or(|batch| batch.header().next_offset() >= self.high_watermark)
    }

    fn end(&self, isolation: IsolationLevel) -> Offset {
        match isolation {
            IsolationLevel::ReadCommitted => self.last_stable,
            IsolationLevel::ReadUncommitted => self.high_watermark,
        }
    }
}

impl SharedLog {
    /// Creates a handle for reading and appending to `partition`. It opens its own connections,
    /// which close when its last clone is dropped. Each read returns up to 8 MiB.
    pub fn new(client: &Client, partition: TopicPartition) -> Self {
        let reader = client.separate();
        let writer = client.separate();
        Self { reader, writer, partition, read_bytes_max: READ_BYTES_MAX }
    }

    /// Creates a handle for reading and appending to `partition`. Each read returns up to
    /// `read_bytes_max` bytes.
    ///
    /// The handle shares the connections of `client`. Do not use it for reads that wait for new
    /// records, because they would block the client's other requests.
    pub fn sharing(client: &Client, partition: TopicPartition, read_bytes_max: i32) -> Self {
        Self { reader: client.clone(), writer: client.clone(), partition, read_bytes_max }
    }

    /// Reads records from `from` up to the high watermark, waiting up to `wait` for the first one.
    ///
    /// A read that reaches a new leader's lagging high watermark waits for it to catch up, even
    /// beyond `wait`. If it does not, the read fails with the retriable `OFFSET_NOT_AVAILABLE`.
    pub async fn read(&self, from: Offset, wait: Duration) -> Result<LogRead, ClientError> {
        let isolation = IsolationLevel::ReadUncommitted;
        let spec =
            FetchSpec { from, wait, isolation, sought: None, suggests_end: Fetched::is_exhausted };
        let Fetched { mut bytes, high_watermark, .. } = match self.fetch(spec).await {
            // The leader has probably been replaced during the wait.
            Err(error) if self.reader.has_abandoned(&error) => self.fetch(spec).await?,
            fetched => fetched?,
        };
        if bytes.is_empty() {
            if high_watermark <= from {
                return Ok(LogRead { records: Vec::new(), next: from, high_watermark });
            }
            // Either the records arrived while the response was built, or compaction removed them.
            // A second fetch sees everything below the first one's high watermark.
            let second = self.fetch(FetchSpec { wait: Duration::ZERO, ..spec }).await?;
            // A new leader's high watermark can be lower, and then shows no gap.
            if second.is_empty() && second.high_watermark < high_watermark {
                return Ok(LogRead { records: Vec::new(), next: from, high_watermark });
            }
            bytes = second.bytes;
        }
        if bytes.is_empty() {
            let next = if self.is_remote(from).await? { from } else { high_watermark };
            return Ok(LogRead { records: Vec::new(), next, high_watermark });
        }
        let mut buffer = Buffer::new(self.partition.clone(), from, bytes, isolation, Vec::new());
        let mut records = Vec::new();
        while let Some(record) = buffer.next()? {
            records.push(record);
        }
        Ok(LogRead { records, next: buffer.position(), high_watermark })
    }

    /// Reads whole batches from `from`, compressed as stored, without waiting for new data.
    ///
    /// Uses `read_committed`: skips control batches and aborted transactions, and stops at the last
    /// stable offset. Retries across leader changes.
    pub async fn stored_batches(&self, from: Offset) -> Result<StoredBatches, ClientError> {
        self.stored_batches_for(from, IsolationLevel::ReadCommitted).await
    }

    /// Like [`stored_batches`](Self::stored_batches), with the given isolation level.
    pub async fn stored_batches_for(
        &self,
        from: Offset,
        isolation: IsolationLevel,
    ) -> Result<StoredBatches, ClientError> {
        Ok(self.sifted_batches(from, isolation, None).await?.0)
    }

    /// Reads whole record batches like [`stored_batches_for`](Self::stored_batches_for), with
    /// optional filtering on the broker. `sought` holds the record filter, and the offset at which
    /// the broker stops applying it.
    ///
    /// A Keld broker may skip batches in which no record can match the filter, and reports the
    /// records that it skipped. The filter is approximate: a returned batch may contain no matching
    /// record.
    pub async fn sifted_batches(
        &self,
        from: Offset,
        isolation: IsolationLevel,
        sought: Option<(&FetchFilter, Offset)>,
    ) -> Result<(StoredBatches, Option<SkippedRecords>), ClientError> {
        let what = format!("reading {}", self.partition);
        let read = || self.stored_batches_once(from, isolation, sought);
        let result = self.reader.retrying(&what, read).await;
        if result.as_ref().is_err_and(|error| self.reader.has_abandoned(error)) {
            self.reader.abandon_partition(&self.partition);
        }
        result
    }

    async fn stored_batches_once(
        &self,
        from: Offset,
        isolation: IsolationLevel,
        sought: Option<(&FetchFilter, Offset)>,
    ) -> Result<(StoredBatches, Option<SkippedRecords>), ClientError> {
        // Callers see no high watermark, and take only a read without progress for the end.
        let wait = Duration::ZERO;
        let spec = FetchSpec { from, wait, isolation, sought, suggests_end: Fetched::is_empty };
        let mut fetched = self.fetch(spec).await?;

        let end = fetched.end(isolation);
        if fetched.is_empty() && end > from {
            // As in `read`: a second fetch sees everything that existed at the first.
            fetched = self.fetch(FetchSpec { sought: None, ..spec }).await?;
            if fetched.bytes.is_empty() {
                if fetched.end(isolation) < end || self.is_remote(from).await? {
                    return Err(self.refusal(ErrorCode::REPLICA_NOT_AVAILABLE));
                }
                return Ok((StoredBatches { batches: Vec::new(), next: end }, None));
            }
        }
        let partition = self.partition.clone();
        let mut buffer = Buffer::new(partition, from, fetched.bytes, isolation, fetched.aborted);
        let mut batches = Vec::new();
        while let Some(batch) = buffer.next_stored()? {
            batches.push(batch);
        }
        let next = fetched.sifted.map_or(from, |sifted| sifted.next).max(buffer.position());
        Ok((StoredBatches { batches, next }, fetched.sifted))
    }

    /// Fetches from the current leader, and confirms an apparent end of the log. A former leader
    /// refuses the request's leader epoch.
    async fn fetch(&self, mut spec: FetchSpec<'_>) -> Result<Fetched, ClientError> {
        let mut retries = 0;
        loop {
            let leader = self.leader(&self.reader).await?;
            let mut is_confirming = false;
            let result = match self.fetch_once(leader, spec).await {
                Ok(fetched) if (spec.suggests_end)(&fetched) => {
                    is_confirming = true;
                    spec.wait = Duration::ZERO;
                    self.confirm_end(leader, spec, fetched).await
                }
                result => result,
            };

            let code = result.as_ref().err().and_then(ClientError::code);
            let is_lagging = is_confirming && code == Some(ErrorCode::OFFSET_NOT_AVAILABLE);
            let is_transient = is_lagging || code.is_some_and(|code| OTHER_EPOCH.contains(&code));
            if !is_transient || retries == EPOCH_RETRIES_MAX {
                return result;
            }

            // The first retry only needs new metadata.
            if retries > 0 {
                timer::sleep(&*self.reader.env().clock, self.reader.config().backoff(retries))
                    .await;
            }
            retries += 1;
        }
    }

    /// Returns `fetched`, or a newer response if its high watermark lagged. The client's readers
    /// share one ListOffsets result per leader epoch.
    fn confirm_end<'a>(
        &'a self,
        (leader, epoch): (BrokerId, LeaderEpoch),
        spec: FetchSpec<'a>,
        fetched: Fetched,
    ) -> BoxFuture<'a, Result<Fetched, ClientError>> {
        Box::pin(async move {
            if self.reader.is_confirmed_end(&self.partition, epoch, fetched.high_watermark) {
                return Ok(fetched);
            }

            let listed = self.list_offset(&self.reader, (leader, epoch), LATEST).await;
            let end = listed.map_err(|error| {
                let abandoned = |code| self.reader.wait_for_records(&self.partition, code);
                error.code().and_then(abandoned).unwrap_or(error)
            })?;
            self.reader.note_confirmed_end(&self.partition, epoch, end);

            if end <= fetched.high_watermark {
                return Ok(fetched);
            }
            self.fetch_once((leader, epoch), spec).await
        })
    }

    fn fetch_once<'a>(
        &'a self,
        (leader, epoch): (BrokerId, LeaderEpoch),
        spec: FetchSpec<'a>,
    ) -> BoxFuture<'a, Result<Fetched, ClientError>> {
        let FetchSpec { from, wait, isolation, sought, .. } = spec;
        Box::pin(async move {
            let mut request = FetchRequest {
                replica_id: -1,
                max_wait_ms: in_ms(wait),
                min_bytes: 1,
                max_bytes: self.read_bytes_max,
                isolation_level: i8::from(isolation == IsolationLevel::ReadCommitted),
                session_epoch: -1,
                topics: vec![FetchTopic {
                    topic: Str::from(self.partition.topic.as_str()),
                    partitions: vec![FetchPartition {
                        partition: self.partition.partition.get(),
                        current_leader_epoch: epoch.get(),
                        fetch_offset: from.get(),
                        partition_max_bytes: self.read_bytes_max,
                        ..FetchPartition::default()
                    }],
                    ..FetchTopic::default()
                }],
                ..FetchRequest::default()
            };
            if let Some((sought, until)) = sought {
                request.seek(sought, until);
            }
            let timeout = self.reader.config().request_timeout + wait;
            let clock = &*self.reader.env().clock;
            let after = self.reader.config().api_timeout + wait;
            let deadline = clock.monotonic() + after;
            let response = loop {
                let call = self.reader.call_broker(
                    leader,
                    request.clone(),
                    FETCH_BY_NAME_VERSION,
                    timeout,
                );
                let answer = call.await;
                let response = self.noted(&self.reader, answer)?;
                self.checked(&self.reader, response.error_code)?;
                if response.throttle_time_ms <= 0 || !response.responses.is_empty() {
                    break response;
                }

                // A throttled Fetch has no partitions, and must be repeated after its throttle time.
                let throttle =
                    Duration::from_millis(u64::from(response.throttle_time_ms.unsigned_abs()));
                let end = clock.monotonic() + throttle;
                clock.sleep_until(end.min(deadline)).await;
                if end > deadline {
                    let what = format!("reading {}, which a quota throttles,", self.partition);
                    return Err(ClientError::Timeout { what, after });
                }
            };
            let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
            let data = data.ok_or_else(|| self.silent(leader))?;
            if data.error_code == ErrorCode::CORRUPT_MESSAGE {
                return Err(ClientError::corrupt_on_broker(self.partition.clone(), from));
            }
            self.checked(&self.reader, data.error_code).map_err(|error| {
                self.reader.wait_for_records(&self.partition, data.error_code).unwrap_or(error)
            })?;
            let sifted = data.sifted();
            let aborted = data.aborted_transactions.unwrap_or_default();
            let aborted = aborted.iter().map(|aborted| AbortedRange {
                first_offset: Offset::new(aborted.first_offset),
                producer_id: ProducerId::new(aborted.producer_id),
            });
            Ok(Fetched {
                bytes: data.records.as_ref().and_then(Records::to_bytes).unwrap_or_default(),
                high_watermark: Offset::new(data.high_watermark),
                last_stable: Offset::new(data.last_stable_offset),
                aborted: aborted.collect(),
                sifted,
            })
        })
    }

    /// Fetches the partition's high watermark from its leader.
    pub async fn end(&self) -> Result<Offset, ClientError> {
        self.offset(LATEST).await
    }

    /// Fetches the partition's log start offset.
    pub async fn start(&self) -> Result<Offset, ClientError> {
        self.offset(EARLIEST).await
    }

    /// Fetches the offset at which the records of `epoch` end in the leader's log. A position above
    /// it, whose last record had that epoch, is in a log that was truncated (KIP-320). `None` if the
    /// leader does not know the epoch.
    pub fn epoch_end(
        &self,
        epoch: LeaderEpoch,
    ) -> BoxFuture<'_, Result<Option<Offset>, ClientError>> {
        let attempt = move || async move {
            let client = &self.writer;
            let (leader, current) = self.leader(client).await?;
            let request = OffsetForLeaderEpochRequest {
                replica_id: -1,
                topics: vec![OffsetForLeaderTopic {
                    topic: Str::from(self.partition.topic.as_str()),
                    partitions: vec![OffsetForLeaderPartition {
                        partition: self.partition.partition.get(),
                        current_leader_epoch: current.get(),
                        leader_epoch: epoch.get(),
                        ..OffsetForLeaderPartition::default()
                    }],
                    ..OffsetForLeaderTopic::default()
                }],
                ..OffsetForLeaderEpochRequest::default()
            };

            let timeout = client.config().request_timeout;
            let response = client.call_broker(leader, request, i16::MAX, timeout).await;
            let topics = self.noted(client, response)?.topics;
            let data = topics.into_iter().flat_map(|topic| topic.partitions).next();
            let data = data.ok_or_else(|| self.silent(leader))?;
            self.checked(client, data.error_code)?;
            Ok((data.end_offset >= 0).then_some(Offset::new(data.end_offset)))
        };
        Box::pin(self.writer.retrying("OffsetForLeaderEpoch", attempt))
    }

    /// Whether the record at `offset` exists only in tiered storage. If so, an empty Fetch response
    /// does not mean that the log has a gap there. It means that the broker is still downloading
    /// the records.
    async fn is_remote(&self, offset: Offset) -> Result<bool, ClientError> {
        match self.offset(EARLIEST_LOCAL).await {
            Ok(local_start) => Ok(offset < local_start),
            // The broker predates tiered storage.
            Err(ClientError::Api { error, .. }) if error.code == ErrorCode::UNSUPPORTED_VERSION => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    fn offset(&self, place: i64) -> BoxFuture<'_, Result<Offset, ClientError>> {
        Box::pin(async move {
            let (leader, _) = self.leader(&self.writer).await?;
            self.list_offset(&self.writer, (leader, LeaderEpoch::NONE), place).await
        })
    }

    fn list_offset<'a>(
        &'a self,
        client: &'a Client,
        (leader, epoch): (BrokerId, LeaderEpoch),
        place: i64,
    ) -> BoxFuture<'a, Result<Offset, ClientError>> {
        Box::pin(async move {
            let request = ListOffsetsRequest {
                replica_id: -1,
                topics: vec![ListOffsetsTopic {
                    name: Str::from(self.partition.topic.as_str()),
                    partitions: vec![ListOffsetsPartition {
                        partition_index: self.partition.partition.get(),
                        current_leader_epoch: epoch.get(),
                        timestamp: place,
                        ..ListOffsetsPartition::default()
                    }],
                    ..ListOffsetsTopic::default()
                }],
                ..ListOffsetsRequest::default()
            };
            let timeout = client.config().request_timeout;
            let version_max = <ListOffsetsRequest as keld_wire::Message>::LATEST_STABLE_VERSION;
            let answer = client.call_broker(leader, request, version_max, timeout).await;
            let response = self.noted(client, answer)?;
            let data = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
            let data = data.ok_or_else(|| self.silent(leader))?;
            self.checked(client, data.error_code)?;
            Ok(Offset::new(data.offset))
        })
    }

    pub(super) async fn leader(
        &self,
        client: &Client,
    ) -> Result<(BrokerId, LeaderEpoch), ClientError> {
        let TopicPartition { topic, partition } = &self.partition;
        if client.is_stale([CachePart::Topic(topic)]) {
            client.refresh_topics([topic.clone()], false).await?;
        }
        client.topic(topic, false).await?;
        let known = client.partition(topic, *partition);
        let leader = known.and_then(|it| Some((it.leader?, client.fencing_epoch(it.leader_epoch))));
        leader.ok_or_else(|| {
            client.make_stale();
            let abandoned = client.wait_for_leader(&self.partition);
            abandoned.unwrap_or_else(|| self.refusal(ErrorCode::LEADER_NOT_AVAILABLE))
        })
    }

    /// Returns `answer` unchanged. If it is an error, marks the metadata of `client` as stale,
    /// since the partition's leader may have changed.
    pub(super) fn noted<T>(
        &self,
        client: &Client,
        answer: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        answer.inspect_err(|_| client.make_stale())
    }

    fn checked(&self, client: &Client, code: ErrorCode) -> Result<(), ClientError> {
        if code.is_none() {
            return Ok(());
        }
        client.make_stale();
        Err(self.refusal(code))
    }

    fn refusal(&self, code: ErrorCode) -> ClientError {
        let error = ApiError { code, message: None };
        ClientError::Api { what: self.partition.to_string(), error }
    }

    pub(super) fn silent(&self, leader: BrokerId) -> ClientError {
        ClientError::Disconnected {
            broker: format!("broker {leader}"),
            reason: format!("the response omits partition {}", self.partition),
        }
    }
}
