//! A blocking client for setup and teardown: it creates and deletes topics, waits for leaders, and
//! times a starting node's first ack.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use bytes::Bytes;
use keld_types::ErrorCode;
use keld_wire::messages::MetadataResponse;
use keld_wire::messages::list_offsets_response::ListOffsetsPartitionResponse;
use keld_wire::{Response, Rpc, parse_response};

use super::requests::{self, CoordinatorKey, NewTopic, Resource};
use super::responses;
use crate::server_process::{now, pause};

/// How long the client waits for the broker's response to a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(2);

/// The largest Kafka response that the client accepts, in bytes.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// A blocking Kafka protocol connection to one broker.
#[derive(Debug)]
pub(crate) struct Client {
    stream: TcpStream,
}

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        let stream =
            TcpStream::connect(address).with_context(|| format!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(Self { stream })
    }

    /// Sends a frame and returns the response without its length prefix.
    fn exchange(&mut self, frame: &[u8]) -> anyhow::Result<Bytes> {
        self.stream.write_all(frame)?;
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix)?;
        let length = usize::try_from(u32::from_be_bytes(prefix))?;
        if length > ANSWER_BYTES_MAX {
            bail!("a response of {length} bytes");
        }
        let mut answer = vec![0; length];
        self.stream.read_exact(&mut answer)?;
        Ok(answer.into())
    }

    pub(super) fn call<R: Rpc>(&mut self, request: R, version: i16) -> anyhow::Result<Response> {
        let answer = self.exchange(&requests::frame_of(request, version)?)?;
        Ok(parse_response(answer, R::API_KEY, version)?.1)
    }

    /// Creates topics in one request and returns a summary of the errors.
    pub(crate) fn create_topics(&mut self, topics: &[NewTopic]) -> anyhow::Result<RequestError> {
        let request = requests::create_topics(topics);
        match self.call(request, requests::CREATE_TOPICS_VERSION)? {
            Response::CreateTopics(response) => {
                Ok(RequestError::of(response.topics.iter().map(|topic| topic.error_code)))
            }
            other => bail!("unexpected response to CreateTopics: {other:?}"),
        }
    }

    /// Deletes topics in one request; those that do not exist are no error.
    pub(crate) fn delete_topics(&mut self, topics: &[String]) -> anyhow::Result<RequestError> {
        const UNKNOWN_TOPIC_OR_PARTITION: ErrorCode = ErrorCode::from_code(3);
        let request = requests::delete_topics(topics);
        match self.call(request, requests::DELETE_TOPICS_VERSION)? {
            Response::DeleteTopics(response) => {
                let codes = response.responses.iter().map(|topic| topic.error_code);
                Ok(RequestError::of(codes.filter(|code| *code != UNKNOWN_TOPIC_OR_PARTITION)))
            }
            other => bail!("unexpected response to DeleteTopics: {other:?}"),
        }
    }

    /// Sets configs of a topic.
    pub(crate) fn alter_topic(
        &mut self,
        topic: &str,
        options: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        self.alter(Resource::Topic, topic, options)
    }

    /// Sets a broker's configs. The connection must be to that broker.
    pub(crate) fn alter_broker(&mut self, id: i32, options: &[(&str, &str)]) -> anyhow::Result<()> {
        self.alter(Resource::Broker, &id.to_string(), options)
    }

    /// Sets configs of a consumer group.
    pub(super) fn alter_group(
        &mut self,
        group: &str,
        options: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        self.alter(Resource::Group, group, options)
    }

    fn alter(
        &mut self,
        resource: Resource,
        name: &str,
        options: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        let request = requests::alter(resource, name, options);
        match self.call(request, requests::ALTER_CONFIGS_VERSION)? {
            Response::IncrementalAlterConfigs(response) => {
                RequestError::of(response.responses.iter().map(|one| one.error_code)).none()
            }
            other => bail!("unexpected response to IncrementalAlterConfigs: {other:?}"),
        }
    }

    pub(crate) fn metadata(
        &mut self,
        topics: &[String],
        create: bool,
    ) -> anyhow::Result<MetadataResponse> {
        let request = requests::metadata(topics, create);
        match self.call(request, requests::METADATA_VERSION)? {
            Response::Metadata(response) => Ok(response),
            other => bail!("unexpected response to Metadata: {other:?}"),
        }
    }

    /// Waits until every partition of the topics has a leader.
    pub(crate) fn wait_for_leaders(
        &mut self,
        topics: &[String],
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let began = now();
        loop {
            let metadata = self.metadata(topics, false)?;
            if metadata.topics.len() == topics.len()
                && metadata.topics.iter().all(|topic| {
                    topic.error_code.is_none()
                        && !topic.partitions.is_empty()
                        && topic
                            .partitions
                            .iter()
                            .all(|one| one.error_code.is_none() && one.leader_id >= 0)
                })
            {
                return Ok(());
            }
            if began.elapsed() > timeout {
                bail!("no leaders for {} topics after {timeout:?}", topics.len());
            }
            pause(Duration::from_millis(5));
        }
    }

    /// Waits until the broker serves every partition as leader, without writing. Metadata may name
    /// a leader before the leader itself knows.
    pub(crate) fn wait_until_served(
        &mut self,
        topic: &str,
        partitions: u32,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let all: Vec<i32> = (0..i32::try_from(partitions)?).collect();
        self.wait_until_all_served(topic, &all, timeout)
    }

    /// Waits until the connected broker serves all of the given partitions as their leader, without
    /// writing to them.
    pub(crate) fn wait_until_all_served(
        &mut self,
        topic: &str,
        partitions: &[i32],
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let began = now();
        loop {
            let found = self.list_offsets(topic, partitions)?;
            let refused = RequestError::of(found.iter().map(|one| one.error_code));
            if refused.count == 0 && found.len() == partitions.len() {
                return Ok(());
            }
            if began.elapsed() > timeout {
                bail!("{topic} is not served after {timeout:?}: {:?}", refused.first);
            }
            pause(Duration::from_millis(5));
        }
    }

    fn list_offsets(
        &mut self,
        topic: &str,
        partitions: &[i32],
    ) -> anyhow::Result<Vec<ListOffsetsPartitionResponse>> {
        let request = requests::list_offsets(topic, partitions);
        match self.call(request, requests::LIST_OFFSETS_VERSION)? {
            Response::ListOffsets(answer) => {
                Ok(answer.topics.into_iter().flat_map(|topic| topic.partitions).collect())
            }
            other => bail!("unexpected response to ListOffsets: {other:?}"),
        }
    }

    /// The end offsets of the given partitions, or `None` if the broker does not serve all of them
    /// as leader yet.
    pub(crate) fn ends(
        &mut self,
        topic: &str,
        partitions: i32,
    ) -> anyhow::Result<Option<Vec<i64>>> {
        let all: Vec<i32> = (0..partitions).collect();
        let found = self.list_offsets(topic, &all)?.into_iter();
        let ends: Vec<i64> =
            found.filter(|one| one.error_code.is_none()).map(|one| one.offset).collect();
        Ok((ends.len() == all.len()).then_some(ends))
    }

    /// Waits until partition 0 of a topic reaches offset `end`.
    pub(crate) fn wait_for_end(
        &mut self,
        topic: &str,
        end: i64,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let began = now();
        while self.ends(topic, 1)?.is_none_or(|ends| ends.iter().any(|found| *found < end)) {
            if began.elapsed() > timeout {
                bail!("{topic} has less than {end} records after {timeout:?}");
            }
            pause(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Polls until a coordinator is available, which also creates its internal topic.
    pub(crate) fn wait_for_coordinator(
        &mut self,
        whose: CoordinatorKey<'_>,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let began = now();
        loop {
            let request = requests::find_coordinator(whose);
            match self.call(request, requests::FIND_COORDINATOR_VERSION)? {
                Response::FindCoordinator(answer) if answer.error_code.is_none() => return Ok(()),
                Response::FindCoordinator(answer) if began.elapsed() > timeout => {
                    bail!("no coordinator for {whose:?}: {:?}", answer.error_code)
                }
                Response::FindCoordinator(_) => pause(Duration::from_millis(10)),
                other => bail!("unexpected response to FindCoordinator: {other:?}"),
            }
        }
    }

    /// Retries a pre-encoded OffsetCommit request until the group coordinator has loaded its
    /// partition and accepts the commit.
    pub(super) fn wait_for_commit(
        &mut self,
        frame: &[u8],
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let began = now();
        loop {
            let answer = self.exchange(frame)?;
            match responses::offset_commit(answer.get(4..).context("a short response")?)? {
                0 => return Ok(()),
                error if began.elapsed() > timeout => {
                    bail!("offset commit failed with error {error}")
                }
                _ => pause(Duration::from_millis(10)),
            }
        }
    }

    /// Sends a pre-encoded Produce request, and returns the response's error code and base offset.
    pub(crate) fn produce(&mut self, frame: &[u8]) -> anyhow::Result<(i16, i64)> {
        let answer = self.exchange(frame)?;
        responses::produce(answer.get(4..).context("a short response")?)
    }
}

/// A summary of the per-topic errors in a response: how many topics failed, and the first error
/// code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RequestError {
    pub(crate) count: usize,
    pub(crate) first: ErrorCode,
}

impl RequestError {
    pub(super) fn of(codes: impl Iterator<Item = ErrorCode>) -> Self {
        let mut refused = codes.filter(|code| !code.is_none()).peekable();
        let first = refused.peek().copied().unwrap_or_default();
        Self { count: refused.count(), first }
    }

    /// Asserts that the response reported no errors. Otherwise fails with their count and the first
    /// error code.
    pub(crate) fn none(self) -> anyhow::Result<()> {
        match self.count {
            0 => Ok(()),
            count => bail!("{count} failed; the first error was {:?}", self.first),
        }
    }
}

/// The times that a starting node took to accept a connection, report a leader and acknowledge a
/// record.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct FirstAck {
    /// The time from the node's start until it accepted a connection.
    pub(crate) connected: Duration,
    /// The time from the node's start until its metadata showed a leader for the topic.
    pub(crate) metadata: Duration,
    /// The time from the node's start until it acknowledged a record.
    pub(crate) acknowledged: Duration,
}

/// Retries until partition 0 of `topic` acknowledges a 100-byte record. Returns the times from
/// `began` until the node accepted a connection, reported a leader and sent the ack. The topic is
/// auto-created if the node allows it.
pub(crate) fn first_acknowledged(
    address: SocketAddr,
    topic: &str,
    began: Instant,
    timeout: Duration,
) -> anyhow::Result<FirstAck> {
    let batch = requests::record_batch(1, 100, 1)?;
    let frame = requests::produce(topic, 0, 1, &batch)?;
    let names = [topic.to_owned()];
    let (mut connected, mut metadata) = (None, None);
    while began.elapsed() < timeout {
        let Ok(mut client) = Client::connect(address) else {
            pause(Duration::from_micros(500));
            continue;
        };
        connected.get_or_insert_with(|| began.elapsed());
        while began.elapsed() < timeout {
            let Ok(answer) = client.metadata(&names, true) else { break };
            let partitions_with_leader = answer.topics.iter().any(|topic| {
                topic.error_code.is_none()
                    && topic
                        .partitions
                        .iter()
                        .any(|one| one.partition_index == 0 && one.leader_id >= 0)
            });
            if partitions_with_leader {
                metadata.get_or_insert_with(|| began.elapsed());
                match client.produce(&frame) {
                    Ok((0, _)) => {
                        return Ok(FirstAck {
                            connected: connected.unwrap_or_default(),
                            metadata: metadata.unwrap_or_default(),
                            acknowledged: began.elapsed(),
                        });
                    }
                    Ok(_) => {}
                    Err(_) => break,
                }
            }
            pause(Duration::from_millis(1));
        }
        pause(Duration::from_millis(1));
    }
    bail!("no record acknowledged by {address} within {timeout:?}")
}
