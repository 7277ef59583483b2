//! The floor's protocol. The two measured requests are parsed and answered in place. The others
//! only set up a run, and go through `keld-wire`.

use anyhow::{Context, bail, ensure};
use bytes::{BufMut as _, Bytes};
use keld_record::{BatchHeader, CRC_START, crc32c};
use keld_wire::messages::api_versions_response::ApiVersion;
use keld_wire::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use keld_wire::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use keld_wire::messages::{
    ApiVersionsResponse, CreateTopicsResponse, DeleteTopicsResponse, FindCoordinatorResponse,
    InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
};
use keld_wire::{ApiKey, Request, Response, encode_response, parse_request};

use super::storage::{MODE, Storage};
use crate::raw_driver::{OFFSET_COMMIT_VERSION, PRODUCE_VERSION};
use crate::wire_cursor::Cursor;

const NODE_ID: i32 = 1;
const HOST: &str = "127.0.0.1";

/// The advertised versions. librdkafka writes current batches only if Produce v3 and Fetch v4 are
/// among them, and then uses the newest.
const APIS: [(ApiKey, i16, i16); 5] = [
    (ApiKey::Produce, 3, PRODUCE_VERSION),
    (ApiKey::Fetch, 4, 4),
    (ApiKey::Metadata, 0, 8),
    (ApiKey::ApiVersions, 0, 3),
    (ApiKey::InitProducerId, 0, 1),
];

pub(super) struct Broker {
    pub(super) storage: Storage,
    pub(super) port: u16,
}

impl Broker {
    /// Handles a request without its length prefix, and appends the response's frame to `out`.
    pub(super) fn handle(&mut self, request: &[u8], out: &mut Vec<u8>) -> anyhow::Result<()> {
        let mut body = Cursor(request);
        let api = (ApiKey::from_code(body.i16()?), body.i16()?);
        let correlation_id = body.i32()?;
        let _client_id = body.string()?;

        let start = out.len();
        out.put_i32(0);
        out.put_i32(correlation_id);
        match api {
            (Some(ApiKey::Produce), PRODUCE_VERSION) => self.produce(body, out)?,
            (Some(ApiKey::OffsetCommit), OFFSET_COMMIT_VERSION) => self.commit_offset(body, out)?,
            (_, version) => {
                let response = self.set_up(parse_request(Bytes::copy_from_slice(request))?.1)?;
                let frame = encode_response(correlation_id, &response, version)?.to_bytes();
                out.truncate(start);
                out.put(frame.context("a response without external records")?);
            }
        }

        let length = i32::try_from(out.len() - start - 4)?;
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    fn produce(&mut self, mut body: Cursor<'_>, out: &mut Vec<u8>) -> anyhow::Result<()> {
        let _transactional_id = body.string()?;
        let _acks_and_timeout = body.take(6)?;
        for _ in 0..echo_topic(&mut body, out)? {
            let index = body.i32()?;
            let batch = body.bytes()?;
            let header = BatchHeader::parse(batch)?;
            ensure!(crc32c(&batch[CRC_START..]) == header.crc, "a batch has a wrong checksum");
            let base_offset = self.storage.append(index, batch, header.record_count)?;

            out.put_i32(index);
            out.put_i16(0);
            out.put_i64(base_offset);
            // No log append time, log start offset 0, no record errors and no error message.
            out.put_i64(-1);
            out.put_i64(0);
            out.put_i32(0);
            out.put_i16(-1);
        }
        put_throttle_time(out);
        Ok(())
    }

    /// Stores the request itself in place of an offset record, in the partition that it names.
    fn commit_offset(&mut self, mut body: Cursor<'_>, out: &mut Vec<u8>) -> anyhow::Result<()> {
        let record = body.0;
        let _group = body.string()?;
        let _generation = body.i32()?;
        let _member_id = body.string()?;
        let _instance_id = body.string()?;

        put_throttle_time(out);
        ensure!(echo_topic(&mut body, out)? == 1, "a commit must name one partition");
        let index = body.i32()?;
        self.storage.append(index, record, 1)?;
        out.put_i32(index);
        out.put_i16(0);
        Ok(())
    }

    fn set_up(&mut self, request: Request) -> anyhow::Result<Response> {
        Ok(match request {
            Request::ApiVersions(_) => api_versions().into(),
            Request::Metadata(_) => self.metadata()?.into(),
            Request::ListOffsets(request) => list_offsets(request).into(),
            Request::InitProducerId(_) => {
                InitProducerIdResponse { producer_id: 1, ..Default::default() }.into()
            }
            Request::FindCoordinator(_) => {
                let (host, port) = (HOST.into(), self.port.into());
                FindCoordinatorResponse { node_id: NODE_ID, host, port, ..Default::default() }
                    .into()
            }
            Request::CreateTopics(request) => {
                for topic in request.topics {
                    let mode = topic.configs.iter().find(|config| config.name == MODE);
                    let mode = mode.and_then(|config| config.value.as_deref());
                    self.storage.create_topic(&topic.name, topic.num_partitions, mode)?;
                }
                CreateTopicsResponse::default().into()
            }
            Request::DeleteTopics(_) => {
                self.storage.delete_topic()?;
                DeleteTopicsResponse::default().into()
            }
            other => bail!("the floor does not serve this {} request", other.api_key().name()),
        })
    }

    fn metadata(&self) -> anyhow::Result<MetadataResponse> {
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: NODE_ID,
            leader_epoch: 0,
            replica_nodes: vec![NODE_ID],
            isr_nodes: vec![NODE_ID],
            ..Default::default()
        };
        let mut topics = Vec::new();
        if let Some((name, count)) = self.storage.topic() {
            let partitions = (0..i32::try_from(count)?).map(partition).collect();
            let name = Some(name.into());
            topics.push(MetadataResponseTopic { name, partitions, ..Default::default() });
        }

        let (host, port) = (HOST.into(), self.port.into());
        let broker = MetadataResponseBroker { node_id: NODE_ID, host, port, ..Default::default() };
        let brokers = vec![broker];
        Ok(MetadataResponse { brokers, controller_id: NODE_ID, topics, ..Default::default() })
    }
}

/// Copies the name of a request's only topic and its number of partitions to the response, and
/// returns that number.
fn echo_topic(body: &mut Cursor<'_>, out: &mut Vec<u8>) -> anyhow::Result<i32> {
    let start = body.0;
    body.one("topics")?;
    body.string()?;
    let partitions = body.i32()?;
    out.extend_from_slice(&start[..start.len() - body.0.len()]);
    Ok(partitions)
}

fn put_throttle_time(out: &mut Vec<u8>) {
    out.put_i32(0);
}

fn api_versions() -> ApiVersionsResponse {
    let api = |(key, min_version, max_version): (ApiKey, i16, i16)| ApiVersion {
        api_key: key.code(),
        min_version,
        max_version,
        ..Default::default()
    };
    ApiVersionsResponse { api_keys: APIS.map(api).into(), ..Default::default() }
}

/// The harness lists offsets only to see that the partitions are served, so none is given.
fn list_offsets(request: ListOffsetsRequest) -> ListOffsetsResponse {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| ListOffsetsPartitionResponse {
            partition_index: partition.partition_index,
            ..Default::default()
        });
        let partitions = partitions.collect();
        ListOffsetsTopicResponse { name: topic.name, partitions, ..Default::default() }
    });
    ListOffsetsResponse { topics: topics.collect(), ..Default::default() }
}
