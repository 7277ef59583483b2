//! Authorization of inter-node APIs and voter changes.

super::require! {
    VoteRequest => VoteResponse,
    BeginQuorumEpochRequest => BeginQuorumEpochResponse,
    EndQuorumEpochRequest => EndQuorumEpochResponse,
    FetchSnapshotRequest => FetchSnapshotResponse,
    AlterPartitionRequest => AlterPartitionResponse,
    BrokerRegistrationRequest => BrokerRegistrationResponse,
    BrokerHeartbeatRequest => BrokerHeartbeatResponse,
    AllocateProducerIdsRequest => AllocateProducerIdsResponse,
    AssignReplicasToDirsRequest => AssignReplicasToDirsResponse,
    UpdateRaftVoterRequest => UpdateRaftVoterResponse,
    EnvelopeRequest => EnvelopeResponse,
    UnregisterControllerRequest => UnregisterControllerResponse,
}
super::require_with_message! {
    DescribeQuorumRequest => DescribeQuorumResponse,
    AddRaftVoterRequest => AddRaftVoterResponse,
    RemoveRaftVoterRequest => RemoveRaftVoterResponse,
    ControllerRegistrationRequest => ControllerRegistrationResponse,
}
