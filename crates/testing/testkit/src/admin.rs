//! Sends typed requests to one specific node over a bare connection.

use crate::connection::Connection;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use keld_wire::messages::DescribeQuorumRequest;
use keld_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use keld_wire::{Decode, Decoder, ResponseHeader, Rpc, encode_request};
use std::time::Duration;

/// How long a test waits for a node to respond to an admin request.
const ANSWER_DEADLINE: Duration = Duration::from_secs(15);

/// Sends `request` to the node at `address`, using the latest stable version.
pub fn ask<R: Rpc>(address: &str, request: R) -> Result<R::Response> {
    ask_at(address, request, R::LATEST_STABLE_VERSION)
}

/// Like [`ask`], with an explicit request version.
pub fn ask_at<R: Rpc>(address: &str, request: R, version: i16) -> Result<R::Response> {
    let frame = encode_request(1, None, &request.into(), version)?;
    let frame = frame.to_bytes().context("a request without files")?;
    let mut connection = Connection::open(address)?;
    connection.read_timeout(ANSWER_DEADLINE)?;
    connection.send_raw(&frame)?;
    let mut answer = Decoder::new(Bytes::from(connection.receive()?));
    let header_version = R::API_KEY.response_header_version(version);
    let header = ResponseHeader::decode(&mut answer, header_version)?;
    ensure!(header.correlation_id == 1, "the response belongs to another request");
    Ok(R::Response::decode(&mut answer, version)?)
}

/// The request for the state of the metadata log's quorum.
pub(crate) fn describe_metadata_quorum() -> DescribeQuorumRequest {
    let topics = vec![TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![PartitionData::default()],
        ..TopicData::default()
    }];
    DescribeQuorumRequest { topics, ..DescribeQuorumRequest::default() }
}
