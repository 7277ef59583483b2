//! A partition as a log that several writers share: each reads what is there, decides by it, and
//! writes only if nobody else has written since.
//!
//! Whoever loses is told so ([`Append::Moved`]) and nothing of theirs is in the log. An answer that
//! never came leaves open what became of the records; reading on tells, and the same records at the
//! same offset cannot be written twice.

use super::ConsumerRecord;
use super::buffer::{Aborted, Buffer};
use crate::client::Client;
use crate::config::in_ms;
use crate::error::{ApiError, ClientError};
use bytes::Bytes;
use keld_record::{BatchBuilder, Compression, RecordBatch};
use keld_types::{BrokerId, ErrorCode, IsolationLevel, Offset, ProducerId, TopicPartition};
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};
use keld_wire::{Records, Sifted, Sought, Str};
use std::time::Duration;

/// The last versions that name topics; later ones use ids.
const FETCH_BY_NAME_VERSION: i16 = 12;
const PRODUCE_BY_NAME_VERSION: i16 = 12;

/// The most that one read brings, but for a single larger batch.
const READ_BYTES_MAX: i32 = 8 << 20;

/// Places that ListOffsets knows: after the last committed record, and at the first.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// See the module's documentation.
#[derive(Clone, Debug)]
pub struct SharedLog {
    /// Its reads wait long, so its connections are its own.
    reader: Client,
    writer: Client,
    partition: TopicPartition,
    /// Most bytes of one read.
    read_bytes_max: i32,
}

/// What one read brought.
#[derive(Clone, Debug)]
pub struct LogRead {
    /// Records from the offset that was asked for; none if nothing came in time.
    pub records: Vec<ConsumerRecord>,
    /// Where to read on: also after what compaction has removed.
    pub next: Offset,
    /// Up to where the log was committed.
    pub high_watermark: Offset,
}

/// What one read of whole batches brought.
#[derive(Clone, Debug)]
pub struct StoredBatches {
    /// Batches as they are stored, the first perhaps from before the offset that was asked for.
    pub batches: Vec<RecordBatch>,
    /// Where to read on: also after what does not count.
    pub next: Offset,
}

/// A fetch of the partition.
struct Fetched {
    bytes: Bytes,
    high_watermark: Offset,
    last_stable: Offset,
    aborted: Vec<Aborted>,
    sifted: Option<Sifted>,
}

/// What became of an append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Append {
    /// The records are committed, the first at the expected offset.
    Written,
    /// The log goes on beyond the expected offset: read on and decide again.
    Moved,
}

impl SharedLog {
    /// The partition over connections of its own.
    pub fn new(client: &Client, partition: TopicPartition) -> Self {
        let (reader, writer) = (client.separate(), client.separate());
        Self { reader, writer, partition, read_bytes_max: READ_BYTES_MAX }
    }

    /// The partition over the client's own connections, for reads of so many bytes that do not wait.
    pub fn sharing(client: &Client, partition: TopicPartition, read_bytes_max: i32) -> Self {
        Self { reader: client.clone(), writer: client.clone(), partition, read_bytes_max }
    }

    /// Committed records from an offset on, waiting up to `wait` for the first.
    pub async fn read(&self, from: Offset, wait: Duration) -> Result<LogRead, ClientError> {
        let isolation = IsolationLevel::ReadUncommitted;
        let Fetched { mut bytes, high_watermark, .. } =
            self.fetch(from, wait, isolation, None).await?;
        if bytes.is_empty() {
            if high_watermark <= from {
                return Ok(LogRead { records: Vec::new(), next: from, high_watermark });
            }
            // Either records came while the answer was made, or compaction has removed them: a
            // second look sees all that was below the first one's high watermark.
            bytes = self.fetch(from, Duration::ZERO, isolation, None).await?.bytes;
        }
        if bytes.is_empty() {
            return Ok(LogRead { records: Vec::new(), next: high_watermark, high_watermark });
        }
        let mut buffer = Buffer::new(self.partition.clone(), from, bytes, isolation, Vec::new());
        let mut records = Vec::new();
        while let Some(record) = buffer.next()? {
            records.push(record);
        }
        Ok(LogRead { records, next: buffer.position(), high_watermark })
    }

    /// Whole batches from an offset on, compressed as they are stored, without waiting for any.
    /// Control batches and those of aborted transactions are left out; where a transaction is open,
    /// nothing more comes. Tries on where somebody else has to lead first.
    pub async fn stored_batches(&self, from: Offset) -> Result<StoredBatches, ClientError> {
        self.stored_batches_for(from, IsolationLevel::ReadCommitted).await
    }

    /// The same for readers of this kind: those of uncommitted records get them all.
    pub async fn stored_batches_for(
        &self,
        from: Offset,
        isolation: IsolationLevel,
    ) -> Result<StoredBatches, ClientError> {
        Ok(self.sifted_batches(from, isolation, None).await?.0)
    }

    /// The same for a reader who seeks something below an offset. A broker of Keld may look through more
    /// than it sends, and says then what it has left out; what it sends need not have what is sought.
    pub async fn sifted_batches(
        &self,
        from: Offset,
        isolation: IsolationLevel,
        sought: Option<(&Sought, Offset)>,
    ) -> Result<(StoredBatches, Option<Sifted>), ClientError> {
        let what = format!("reading {}", self.partition);
        self.reader.retrying(&what, || self.stored_batches_once(from, isolation, sought)).await
    }

    async fn stored_batches_once(
        &self,
        from: Offset,
        isolation: IsolationLevel,
        sought: Option<(&Sought, Offset)>,
    ) -> Result<(StoredBatches, Option<Sifted>), ClientError> {
        let mut fetched = self.fetch(from, Duration::ZERO, isolation, sought).await?;
        let end = match isolation {
            IsolationLevel::ReadCommitted => fetched.last_stable,
            IsolationLevel::ReadUncommitted => fetched.high_watermark,
        };
        if fetched.bytes.is_empty() && fetched.sifted.is_none() && end > from {
            // As in `read`: a second look sees all that was there at the first.
            fetched = self.fetch(from, Duration::ZERO, isolation, None).await?;
            if fetched.bytes.is_empty() {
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

    async fn fetch(
        &self,
        from: Offset,
        wait: Duration,
        isolation: IsolationLevel,
        sought: Option<(&Sought, Offset)>,
    ) -> Result<Fetched, ClientError> {
        let leader = self.leader(&self.reader).await?;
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
        let answer = self.reader.call_broker(leader, request, FETCH_BY_NAME_VERSION, timeout).await;
        let response = self.noted(&self.reader, answer)?;
        self.checked(&self.reader, response.error_code)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| self.silent(leader))?;
        self.checked(&self.reader, data.error_code)?;
        let sifted = data.sifted();
        let aborted = data.aborted_transactions.unwrap_or_default();
        let aborted = aborted.iter().map(|aborted| Aborted {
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
    }

    /// The offset after the last committed record, as its leader knows it now.
    pub async fn end(&self) -> Result<Offset, ClientError> {
        self.offset(LATEST).await
    }

    /// The offset of the first record that is left.
    pub async fn start(&self) -> Result<Offset, ClientError> {
        self.offset(EARLIEST).await
    }

    async fn offset(&self, place: i64) -> Result<Offset, ClientError> {
        let leader = self.leader(&self.writer).await?;
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: Str::from(self.partition.topic.as_str()),
                partitions: vec![ListOffsetsPartition {
                    partition_index: self.partition.partition.get(),
                    timestamp: place,
                    ..ListOffsetsPartition::default()
                }],
                ..ListOffsetsTopic::default()
            }],
            ..ListOffsetsRequest::default()
        };
        let timeout = self.writer.config().request_timeout;
        let version_max = <ListOffsetsRequest as keld_wire::Message>::LATEST_STABLE_VERSION;
        let answer = self.writer.call_broker(leader, request, version_max, timeout).await;
        let response = self.noted(&self.writer, answer)?;
        let data = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| self.silent(leader))?;
        self.checked(&self.writer, data.error_code)?;
        Ok(Offset::new(data.offset))
    }

    /// Appends records of key and value in one batch, if the log ends at `expected`.
    pub async fn append(
        &self,
        expected: Offset,
        records: &[(Vec<u8>, Option<Vec<u8>>)],
    ) -> Result<Append, ClientError> {
        let mut batch = BatchBuilder::new(Compression::None);
        let now_ms = self.writer.env().clock.wall_ms();
        let refused = |error: keld_record::BuildError| ClientError::Record {
            topic: self.partition.topic.clone(),
            reason: error.to_string(),
        };
        for (key, value) in records {
            batch.append(now_ms, Some(key), value.as_deref(), &[]).map_err(refused)?;
        }
        let bytes = batch.finish().map_err(refused)?;
        let leader = self.leader(&self.writer).await?;
        let timeout = self.writer.config().request_timeout;
        let data = PartitionProduceData {
            index: self.partition.partition.get(),
            records: Some(Records::from(bytes)),
            ..PartitionProduceData::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: in_ms(timeout),
            topic_data: vec![TopicProduceData {
                name: Str::from(self.partition.topic.as_str()),
                partition_data: vec![data.with_expected_offset(expected)],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        let answer =
            self.writer.call_broker(leader, request, PRODUCE_BY_NAME_VERSION, timeout).await;
        let response = self.noted(&self.writer, answer)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partition_responses);
        let data = data.into_iter().next().ok_or_else(|| self.silent(leader))?;
        if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            return Ok(Append::Moved);
        }
        if let Err(error) = ApiError::check(data.error_code, data.error_message.as_deref()) {
            self.writer.make_stale();
            return Err(ClientError::Api { what: self.partition.to_string(), error });
        }
        if data.base_offset != expected.get() {
            return Err(ClientError::Unsupported {
                broker: format!("broker {leader}"),
                api: "appending at an expected offset",
            });
        }
        Ok(Append::Written)
    }

    async fn leader(&self, client: &Client) -> Result<BrokerId, ClientError> {
        let TopicPartition { topic, partition } = &self.partition;
        if client.is_stale() {
            client.refresh_topics([topic.clone()], false).await?;
        }
        client.topic(topic, false).await?;
        client.partition(topic, *partition).and_then(|known| known.leader).ok_or_else(|| {
            client.make_stale();
            let error = ErrorCode::LEADER_NOT_AVAILABLE;
            self.refusal(error)
        })
    }

    /// After a failure somebody else may lead.
    fn noted<T>(&self, client: &Client, answer: Result<T, ClientError>) -> Result<T, ClientError> {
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

    fn silent(&self, leader: BrokerId) -> ClientError {
        ClientError::Disconnected {
            broker: format!("broker {leader}"),
            reason: format!("its answer does not speak of {}", self.partition),
        }
    }
}
