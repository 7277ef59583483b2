//! The metadata quorum: Kafka's KRaft (KIP-595, 630, 853, 996) as a pure state machine.
//!
//! [`RaftNode::step`] takes an input and the time, and returns effects that the driver performs in
//! order. The crate uses no clock, disk, network or randomness: time is an argument and jitter
//! comes from a seed. The driver holds the records, and the state machine sees only batch
//! boundaries and epochs ([`LogView`]).
//!
//! Guarantees, for any number of voters:
//!
//! - An epoch has at most one leader.
//! - A node votes once per epoch, and the vote is durable before it is sent.
//! - Logs agree up to the high watermark, which covers only records that a majority has synced.
//!
//! A follower that is too far behind fetches the leader's snapshot (KIP-630). Voters are added and
//! removed one at a time through log records, which take effect when appended (KIP-853).

mod effect;
mod election_state;
mod error;
mod log_view;
mod message;
mod node;
mod quorum;
mod role;

pub use effect::{Effect, Input};
pub use election_state::ElectionState;
pub use error::RaftError;
pub use log_view::{BatchSummary, LogView, OffsetAndEpoch};
pub use message::{
    BeginQuorumEpoch, EndQuorumEpoch, EpochReply, Fetch, FetchOutcome, FetchReply, FetchSnapshot,
    FetchSnapshotReply, RaftCode, Request, Response, Vote, VoteReply,
};
pub use node::{RaftConfig, RaftNode, VoterChange, VoterChangeError};
pub use quorum::{Millis, ReplicaKey, RequestId, VoterSet};
pub use role::RoleName;
