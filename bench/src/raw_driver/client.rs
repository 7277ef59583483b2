//! A blocking client for setup and teardown.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use keld_types::ErrorCode;
use keld_wire::{Response, Rpc, parse_response};

use super::requests::{self, Placement};
use super::responses;
use crate::clock::wait_until;

/// Timeout for a response, and for a group coordinator to load.
const TIMEOUT: Duration = Duration::from_mins(2);

/// The largest response that the client accepts.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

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
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self { stream })
    }

    /// Sends a frame and returns the response without its length prefix.
    fn exchange(&mut self, frame: &[u8]) -> anyhow::Result<Bytes> {
        self.stream.write_all(frame)?;
        let mut prefix = [0; 4];
        self.stream.read_exact(&mut prefix)?;
        let length = usize::try_from(u32::from_be_bytes(prefix))?;
        ensure!(length <= RESPONSE_BYTES_MAX, "a response of {length} bytes");
        let mut response = vec![0; length];
        self.stream.read_exact(&mut response)?;
        Ok(response.into())
    }

    pub(super) fn call<R: Rpc>(&mut self, request: R, version: i16) -> anyhow::Result<Response> {
        let response = self.exchange(&requests::frame(request, version)?)?;
        Ok(parse_response(response, R::API_KEY, version)?.1)
    }

    pub(crate) fn create_topic(
        &mut self,
        topic: &str,
        placement: &Placement,
        options: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        let request = requests::create_topic(topic, placement, options)?;
        match self.call(request, requests::CREATE_TOPICS_VERSION)? {
            Response::CreateTopics(response) => {
                check("create", topic, response.topics.iter().map(|topic| topic.error_code))
            }
            other => bail!("unexpected response to CreateTopics: {other:?}"),
        }
    }

    pub(crate) fn delete_topic(&mut self, topic: &str) -> anyhow::Result<()> {
        match self.call(requests::delete_topic(topic), requests::DELETE_TOPICS_VERSION)? {
            Response::DeleteTopics(response) => {
                check("delete", topic, response.responses.iter().map(|topic| topic.error_code))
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
        match self.call(requests::alter_topic(topic, options), requests::ALTER_CONFIGS_VERSION)? {
            Response::IncrementalAlterConfigs(response) => {
                check("alter", topic, response.responses.iter().map(|topic| topic.error_code))
            }
            other => bail!("unexpected response to IncrementalAlterConfigs: {other:?}"),
        }
    }

    /// Waits until the transactional ID `id` has a coordinator, and returns its node ID.
    pub(crate) fn transaction_coordinator(&mut self, id: &str) -> anyhow::Result<i32> {
        const TRANSACTION: i8 = 1;
        let mut node_id = -1;
        wait_until("a transaction coordinator", TIMEOUT, || {
            let mut request = requests::find_coordinator(id);
            request.key_type = TRANSACTION;
            match self.call(request, requests::FIND_COORDINATOR_VERSION)? {
                Response::FindCoordinator(response) => {
                    node_id = response.node_id;
                    Ok(response.error_code.is_none())
                }
                other => bail!("unexpected response to FindCoordinator: {other:?}"),
            }
        })?;
        Ok(node_id)
    }

    /// Waits until the coordinator of `group` accepts a commit for partition 0 of `topic`. The
    /// first lookup creates `__consumer_offsets`.
    pub(super) fn wait_for_coordinator(&mut self, group: &str, topic: &str) -> anyhow::Result<()> {
        wait_until("a group coordinator", TIMEOUT, || {
            let request = requests::find_coordinator(group);
            match self.call(request, requests::FIND_COORDINATOR_VERSION)? {
                Response::FindCoordinator(response) => Ok(response.error_code.is_none()),
                other => bail!("unexpected response to FindCoordinator: {other:?}"),
            }
        })?;

        let mut commit = requests::offset_commit(group, topic, 0)?;
        commit.set_offset(0);
        wait_until("the first offset commit", TIMEOUT, || {
            let response = self.exchange(&commit.bytes)?;
            Ok(responses::offset_commit(response.get(4..).context("a short response")?)? == 0)
        })
    }
}

/// Fails with the first error in `codes`.
pub(super) fn check(
    action: &str,
    topic: &str,
    mut codes: impl Iterator<Item = ErrorCode>,
) -> anyhow::Result<()> {
    match codes.find(|code| !code.is_none()) {
        Some(code) => bail!("cannot {action} topic {topic}: {code:?}"),
        None => Ok(()),
    }
}
