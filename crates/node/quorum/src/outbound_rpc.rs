//! Outbound Raft RPCs: converts Raft requests to Kafka requests, and the responses back.

use crate::event::PeerResponse;
use bytes::Bytes;
use keld_config::NodeConfig;
use keld_env::Address;
use keld_raft::{
    EpochReply, FetchOutcome, FetchReply, FetchSnapshotReply, OffsetAndEpoch, RaftCode, ReplicaKey,
    Request, VoteReply,
};
use keld_transport::{Peer, PeerError};
use keld_types::{BrokerId, ClusterId, ErrorCode, LeaderEpoch, Offset, TopicId};
use keld_wire::messages as wire;
use keld_wire::messages::{
    begin_quorum_epoch_request as begin, end_quorum_epoch_request as end, fetch_request as fetch,
    fetch_snapshot_request as snapshot, vote_request as vote,
};
use keld_wire::{ApiKey, Str};
use std::time::Duration;

/// Name of the metadata topic.
pub(crate) const TOPIC: &str = "__cluster_metadata";

/// This node's identity and limits for outbound Raft requests.
#[derive(Clone, Debug)]
pub(crate) struct ClientContext {
    pub(crate) cluster_id: ClusterId,
    /// This node's controller listeners, by name and address.
    pub(crate) listeners: Vec<(String, Address)>,
    pub(crate) fetch_wait_max_ms: i32,
    pub(crate) fetch_bytes_max: i32,
    pub(crate) snapshot_bytes_max: i32,
    pub(crate) timeout: Duration,
}

impl ClientContext {
    pub(crate) fn new(config: &NodeConfig, cluster_id: ClusterId) -> Self {
        let listeners = config.advertised_controller_listeners.iter().map(|listener| {
            let host = listener.host.clone().unwrap_or_else(|| "localhost".to_owned());
            (listener.name.as_str().to_owned(), Address { host, port: listener.port })
        });
        Self {
            cluster_id,
            listeners: listeners.collect(),
            fetch_wait_max_ms: FETCH_WAIT_MAX_MS,
            fetch_bytes_max: config.quorum.fetch_max_bytes,
            snapshot_bytes_max: config.quorum.fetch_snapshot_max_bytes,
            timeout: Duration::from_millis(
                u64::try_from(config.quorum.request_timeout_ms).unwrap_or(0),
            ),
        }
    }

    fn cluster(&self) -> Option<Str> {
        Some(Str::from(self.cluster_id.as_str()))
    }
}

/// Maximum milliseconds that the quorum leader may hold this node's Fetch request while it has no
/// new records. Kafka uses the same value.
const FETCH_WAIT_MAX_MS: i32 = 500;

/// The result of a successful Raft RPC.
pub(crate) struct RpcResult {
    pub(crate) answer: PeerResponse,
    /// The IDs and network addresses of the quorum nodes that the Raft response mentions.
    pub(crate) located: Vec<(BrokerId, Address)>,
}

/// A Raft RPC produced no response that the state machine can use.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RpcError {
    /// The request got no response.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// The remote node rejected the request: it belongs to another cluster or cannot serve the
    /// request.
    #[error("{api} failed with {code}")]
    Refused {
        /// The name of the Kafka API whose request was rejected.
        api: &'static str,
        /// The error code in the response.
        code: ErrorCode,
    },
    /// The response to a Raft request does not contain exactly one partition, the metadata log's.
    #[error("{api} response lacks the metadata partition")]
    Shape {
        /// The name of the Kafka API whose response was malformed.
        api: &'static str,
    },
}

impl RpcError {
    /// Whether the other node belongs to another cluster.
    pub(crate) fn is_foreign(&self) -> bool {
        matches!(self, Self::Refused { code: ErrorCode::INCONSISTENT_CLUSTER_ID, .. })
    }

    /// Whether the other node's authorizer denied the request.
    pub(crate) fn is_unauthorized(&self) -> bool {
        matches!(self, Self::Refused { code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED, .. })
    }

    /// Whether the connection was refused, so that nothing listens at the node's address.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(self, Self::Peer(PeerError::Connect { is_refused: true, .. }))
    }
}

/// Sends a Raft request and awaits the response.
pub(crate) async fn exchange(
    peer: &Peer,
    own: &ClientContext,
    request: Request,
) -> Result<RpcResult, RpcError> {
    match request {
        Request::Vote(request) => send_vote(peer, own, &request).await,
        Request::BeginQuorumEpoch(request) => send_begin_quorum_epoch(peer, own, &request).await,
        Request::EndQuorumEpoch(request) => send_end_quorum_epoch(peer, own, &request).await,
        Request::Fetch(request) => send_fetch(peer, own, &request).await,
        Request::FetchSnapshot(request) => send_fetch_snapshot(peer, own, &request).await,
    }
}

async fn send_vote(
    peer: &Peer,
    own: &ClientContext,
    request: &keld_raft::Vote,
) -> Result<RpcResult, RpcError> {
    if request.pre_vote && peer.versions(ApiKey::Vote).await?.max < 2 {
        // The node predates pre-votes, so treat the pre-vote as granted.
        let answer = EpochReply { code: RaftCode::None, epoch: request.epoch, leader: None };
        let answer = PeerResponse::Vote(VoteReply { answer, granted: true });
        return Ok(RpcResult { answer, located: Vec::new() });
    }
    let partition = vote::PartitionData {
        partition_index: 0,
        replica_epoch: request.epoch.get(),
        replica_id: request.candidate.id.get(),
        replica_directory_id: request.candidate.directory_id.uuid(),
        voter_directory_id: request.voter.directory_id.uuid(),
        last_offset_epoch: request.last.epoch.get(),
        last_offset: request.last.offset.get(),
        pre_vote: request.pre_vote,
        ..vote::PartitionData::default()
    };
    let topic = vote::TopicData {
        topic_name: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..vote::TopicData::default()
    };
    let message = wire::VoteRequest {
        cluster_id: own.cluster(),
        voter_id: request.voter.id.get(),
        topics: vec![topic],
        ..wire::VoteRequest::default()
    };
    let response = peer.call(message, own.timeout).await?;
    check("Vote", response.error_code)?;
    let nodes = response.node_endpoints.iter();
    let located = nodes.map(|at| located(at.node_id, &at.host, at.port)).collect();
    let partition = only(response.topics, |topic| topic.partitions, "Vote")?;
    let (leader, epoch) = (partition.leader_id, partition.leader_epoch);
    let answer = epoch_answer("Vote", partition.error_code, leader, epoch)?;
    let answer = PeerResponse::Vote(VoteReply { answer, granted: partition.vote_granted });
    Ok(RpcResult { answer, located })
}

async fn send_begin_quorum_epoch(
    peer: &Peer,
    own: &ClientContext,
    request: &keld_raft::BeginQuorumEpoch,
) -> Result<RpcResult, RpcError> {
    let partition = begin::PartitionData {
        partition_index: 0,
        voter_directory_id: request.voter.directory_id.uuid(),
        leader_id: request.leader.get(),
        leader_epoch: request.epoch.get(),
        ..begin::PartitionData::default()
    };
    let topic = begin::TopicData {
        topic_name: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..begin::TopicData::default()
    };
    let endpoint = |(name, at): &(String, Address)| begin::LeaderEndpoint {
        name: Str::from(name.as_str()),
        host: Str::from(at.host.as_str()),
        port: at.port,
        ..begin::LeaderEndpoint::default()
    };
    let message = wire::BeginQuorumEpochRequest {
        cluster_id: own.cluster(),
        voter_id: request.voter.id.get(),
        topics: vec![topic],
        leader_endpoints: own.listeners.iter().map(endpoint).collect(),
        ..wire::BeginQuorumEpochRequest::default()
    };
    let response = peer.call(message, own.timeout).await?;
    check("BeginQuorumEpoch", response.error_code)?;
    let nodes = response.node_endpoints.iter();
    let located = nodes.map(|at| located(at.node_id, &at.host, at.port)).collect();
    let partition = only(response.topics, |topic| topic.partitions, "BeginQuorumEpoch")?;
    let (leader, epoch) = (partition.leader_id, partition.leader_epoch);
    let answer = epoch_answer("BeginQuorumEpoch", partition.error_code, leader, epoch)?;
    Ok(RpcResult { answer: PeerResponse::BeginQuorumEpoch(answer), located })
}

async fn send_end_quorum_epoch(
    peer: &Peer,
    own: &ClientContext,
    request: &keld_raft::EndQuorumEpoch,
) -> Result<RpcResult, RpcError> {
    let successors = &request.preferred_successors;
    let candidate = |key: &ReplicaKey| end::ReplicaInfo {
        candidate_id: key.id.get(),
        candidate_directory_id: key.directory_id.uuid(),
        ..end::ReplicaInfo::default()
    };
    let endpoint = |(name, at): &(String, Address)| end::LeaderEndpoint {
        name: Str::from(name.as_str()),
        host: Str::from(at.host.as_str()),
        port: at.port,
        ..end::LeaderEndpoint::default()
    };
    let message = |version: i16| {
        let mut partition = end::PartitionData {
            partition_index: 0,
            leader_id: request.leader.get(),
            leader_epoch: request.epoch.get(),
            ..end::PartitionData::default()
        };
        let mut leader_endpoints = Vec::new();
        if version >= 1 {
            partition.preferred_candidates = successors.iter().map(candidate).collect();
            leader_endpoints = own.listeners.iter().map(endpoint).collect();
        } else {
            partition.preferred_successors = successors.iter().map(|key| key.id.get()).collect();
        }
        let topic = end::TopicData {
            topic_name: Str::from_static(TOPIC),
            partitions: vec![partition],
            ..end::TopicData::default()
        };
        wire::EndQuorumEpochRequest {
            cluster_id: own.cluster(),
            topics: vec![topic],
            leader_endpoints,
            ..wire::EndQuorumEpochRequest::default()
        }
    };
    let response = peer.call_with(own.timeout, message).await?;
    check("EndQuorumEpoch", response.error_code)?;
    let nodes = response.node_endpoints.iter();
    let located = nodes.map(|at| located(at.node_id, &at.host, at.port)).collect();
    let partition = only(response.topics, |topic| topic.partitions, "EndQuorumEpoch")?;
    let (leader, epoch) = (partition.leader_id, partition.leader_epoch);
    let answer = epoch_answer("EndQuorumEpoch", partition.error_code, leader, epoch)?;
    Ok(RpcResult { answer: PeerResponse::EndQuorumEpoch(answer), located })
}

async fn send_fetch(
    peer: &Peer,
    own: &ClientContext,
    request: &keld_raft::Fetch,
) -> Result<RpcResult, RpcError> {
    let message = |version: i16| {
        let partition = fetch::FetchPartition {
            partition: 0,
            current_leader_epoch: request.epoch.get(),
            fetch_offset: request.offset.get(),
            last_fetched_epoch: request.last_epoch.get(),
            replica_directory_id: request.replica.directory_id.uuid(),
            high_watermark: request.high_watermark.unwrap_or(Offset::NONE).get(),
            ..fetch::FetchPartition::default()
        };
        let mut topic =
            fetch::FetchTopic { partitions: vec![partition], ..fetch::FetchTopic::default() };
        if version >= 13 {
            topic.topic_id = TopicId::METADATA.uuid();
        } else {
            topic.topic = Str::from_static(TOPIC);
        }
        let mut message = wire::FetchRequest {
            cluster_id: own.cluster(),
            max_wait_ms: own.fetch_wait_max_ms,
            max_bytes: own.fetch_bytes_max,
            topics: vec![topic],
            ..wire::FetchRequest::default()
        };
        if version >= 15 {
            message.replica_state.replica_id = request.replica.id.get();
        } else {
            message.replica_id = request.replica.id.get();
        }
        message
    };
    let response = peer.call_with(own.timeout, message).await?;
    check("Fetch", response.error_code)?;
    let nodes = response.node_endpoints.iter();
    let located =
        nodes.filter_map(|at| Some(located(at.node_id, &at.host, u16::try_from(at.port).ok()?)));
    let located = located.collect();
    let partition = only(response.responses, |topic| topic.partitions, "Fetch")?;
    let leader = &partition.current_leader;
    let answer =
        epoch_answer("Fetch", partition.error_code, leader.leader_id, leader.leader_epoch)?;
    let at = |epoch: i32, end_offset: i64| OffsetAndEpoch {
        offset: Offset::new(end_offset),
        epoch: LeaderEpoch::new(epoch),
    };
    let (diverging, id) = (&partition.diverging_epoch, &partition.snapshot_id);
    let outcome = if id.epoch >= 0 && id.end_offset >= 0 {
        FetchOutcome::Snapshot(at(id.epoch, id.end_offset))
    } else if diverging.epoch >= 0 && diverging.end_offset >= 0 {
        FetchOutcome::Diverging(at(diverging.epoch, diverging.end_offset))
    } else {
        FetchOutcome::Records(Vec::new())
    };
    let records = partition.records.and_then(|records| records.to_bytes()).unwrap_or_default();
    let high_watermark =
        (partition.high_watermark >= 0).then(|| Offset::new(partition.high_watermark));
    let answer = PeerResponse::Fetch(FetchReply { answer, high_watermark, outcome }, records);
    Ok(RpcResult { answer, located })
}

async fn send_fetch_snapshot(
    peer: &Peer,
    own: &ClientContext,
    request: &keld_raft::FetchSnapshot,
) -> Result<RpcResult, RpcError> {
    let id = snapshot::SnapshotId {
        end_offset: request.snapshot.offset.get(),
        epoch: request.snapshot.epoch.get(),
        ..snapshot::SnapshotId::default()
    };
    let partition = snapshot::PartitionSnapshot {
        partition: 0,
        current_leader_epoch: request.epoch.get(),
        snapshot_id: id,
        position: i64::try_from(request.position).unwrap_or(i64::MAX),
        replica_directory_id: request.replica.directory_id.uuid(),
        ..snapshot::PartitionSnapshot::default()
    };
    let topic = snapshot::TopicSnapshot {
        name: Str::from_static(TOPIC),
        partitions: vec![partition],
        ..snapshot::TopicSnapshot::default()
    };
    let message = wire::FetchSnapshotRequest {
        cluster_id: own.cluster(),
        replica_id: request.replica.id.get(),
        max_bytes: own.snapshot_bytes_max,
        topics: vec![topic],
        ..wire::FetchSnapshotRequest::default()
    };
    let response = peer.call(message, own.timeout).await?;
    check("FetchSnapshot", response.error_code)?;
    let nodes = response.node_endpoints.iter();
    let located = nodes.map(|at| located(at.node_id, &at.host, at.port)).collect();
    let partition = only(response.topics, |topic| topic.partitions, "FetchSnapshot")?;
    let leader = &partition.current_leader;
    let (leader_id, leader_epoch) = (leader.leader_id, leader.leader_epoch);
    let answer = epoch_answer("FetchSnapshot", partition.error_code, leader_id, leader_epoch)?;
    let bytes = partition.unaligned_records.to_bytes().unwrap_or_default();
    let answer = FetchSnapshotReply {
        answer,
        snapshot: OffsetAndEpoch {
            offset: Offset::new(partition.snapshot_id.end_offset),
            epoch: LeaderEpoch::new(partition.snapshot_id.epoch),
        },
        size: u64::try_from(partition.size).unwrap_or(0),
        position: u64::try_from(partition.position).unwrap_or(0),
        length: bytes.len() as u64,
    };
    Ok(RpcResult { answer: PeerResponse::FetchSnapshot(answer, bytes), located })
}

fn check(api: &'static str, code: ErrorCode) -> Result<(), RpcError> {
    if code == ErrorCode::NONE { Ok(()) } else { Err(RpcError::Refused { api, code }) }
}

/// Returns the only partition entry of a Raft response. Fails unless the response has exactly one.
fn only<T, P>(
    topics: Vec<T>,
    partitions: impl FnOnce(T) -> Vec<P>,
    api: &'static str,
) -> Result<P, RpcError> {
    let mut topics = topics.into_iter();
    match (topics.next(), topics.next()) {
        (Some(topic), None) => {
            let mut partitions = partitions(topic).into_iter();
            match (partitions.next(), partitions.next()) {
                (Some(partition), None) => Ok(partition),
                (Some(_) | None, _) => Err(RpcError::Shape { api }),
            }
        }
        (Some(_) | None, _) => Err(RpcError::Shape { api }),
    }
}

fn located(id: i32, host: &Str, port: u16) -> (BrokerId, Address) {
    (BrokerId::new(id), Address { host: host.as_str().to_owned(), port })
}

/// Builds the error code, epoch and leader that all Raft responses carry. Fails if `code` has no
/// Raft equivalent.
fn epoch_answer(
    api: &'static str,
    code: ErrorCode,
    leader: i32,
    epoch: i32,
) -> Result<EpochReply, RpcError> {
    let known = raft_code(code).ok_or(RpcError::Refused { api, code })?;
    let leader = (leader >= 0).then(|| BrokerId::new(leader));
    Ok(EpochReply { code: known, epoch: LeaderEpoch::new(epoch), leader })
}

const CODES: [(RaftCode, ErrorCode); 9] = [
    (RaftCode::None, ErrorCode::NONE),
    (RaftCode::FencedLeaderEpoch, ErrorCode::FENCED_LEADER_EPOCH),
    (RaftCode::UnknownLeaderEpoch, ErrorCode::UNKNOWN_LEADER_EPOCH),
    (RaftCode::NotLeaderOrFollower, ErrorCode::NOT_LEADER_OR_FOLLOWER),
    (RaftCode::InvalidVoterKey, ErrorCode::INVALID_VOTER_KEY),
    (RaftCode::InvalidRequest, ErrorCode::INVALID_REQUEST),
    (RaftCode::OffsetOutOfRange, ErrorCode::OFFSET_OUT_OF_RANGE),
    (RaftCode::SnapshotNotFound, ErrorCode::SNAPSHOT_NOT_FOUND),
    (RaftCode::PositionOutOfRange, ErrorCode::POSITION_OUT_OF_RANGE),
];

fn raft_code(code: ErrorCode) -> Option<RaftCode> {
    CODES.iter().find(|(_, known)| *known == code).map(|(code, _)| *code)
}

/// Converts a Raft code to a Kafka error code.
pub(crate) fn error_code(code: RaftCode) -> ErrorCode {
    let known = CODES.iter().find(|(known, _)| *known == code);
    known.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, code)| *code)
}

/// The empty payload of a Raft response that carries no record batches or snapshot data.
pub(crate) const NO_BYTES: Bytes = Bytes::new();
