//! Basic quorum types: replica keys, voter sets, request IDs and time.

use keld_types::{BrokerId, DirectoryId};
use std::collections::BTreeMap;

/// A point in time for Raft timeouts, in milliseconds on a monotonic clock that the caller
/// supplies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Millis(u64);

impl Millis {
    /// A time later than every other, used as a deadline that never expires.
    pub const NEVER: Self = Self(u64::MAX);

    /// Creates a point in time from a monotonic clock reading in milliseconds.
    pub const fn new(millis: u64) -> Self {
        Self(millis)
    }

    /// Returns this point in time as a monotonic clock reading in milliseconds.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// This time plus `millis`, saturating.
    pub const fn plus(self, millis: u64) -> Self {
        Self(self.0.saturating_add(millis))
    }
}

/// Matches a Raft response to its request. Unique within one node until that node restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(u64);

impl RequestId {
    /// Creates a request ID from a number, for instance a connection's correlation ID.
    pub const fn new(id: u64) -> Self {
        Self(id)
    }

    /// The request ID as an integer.
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// A replica of the metadata log, identified by node ID and directory ID. A node whose disk was
/// wiped returns as a different replica, so it cannot vote twice. A zero directory ID matches any
/// directory, because static quorums do not know them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplicaKey {
    /// The node ID of the replica.
    pub id: BrokerId,
    /// The ID of the directory that holds the replica's metadata log.
    pub directory_id: DirectoryId,
}

impl ReplicaKey {
    /// Creates a replica key from a node ID and the ID of its metadata directory.
    pub const fn new(id: BrokerId, directory_id: DirectoryId) -> Self {
        Self { id, directory_id }
    }

    /// Whether `self` and `other` identify the same replica. Their node IDs must be equal. Their
    /// directory IDs must be equal too, unless either is unspecified.
    pub fn matches(self, other: Self) -> bool {
        self.id == other.id
            && (self.directory_id.uuid().is_zero()
                || other.directory_id.uuid().is_zero()
                || self.directory_id == other.directory_id)
    }
}

/// The replicas that vote in elections and count towards commits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VoterSet(BTreeMap<BrokerId, DirectoryId>);

impl VoterSet {
    /// Creates a set of the given voters.
    pub fn new(voters: impl IntoIterator<Item = ReplicaKey>) -> Self {
        Self(voters.into_iter().map(|voter| (voter.id, voter.directory_id)).collect())
    }

    /// Iterates over the voters in ascending ID order.
    pub fn iter(&self) -> impl Iterator<Item = ReplicaKey> + '_ {
        self.0.iter().map(|(id, directory)| ReplicaKey::new(*id, *directory))
    }

    /// The number of voters.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the voter set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The voter with node ID `id`, if there is one.
    pub fn get(&self, id: BrokerId) -> Option<ReplicaKey> {
        self.0.get(&id).map(|directory| ReplicaKey::new(id, *directory))
    }

    /// Whether the replica is a voter, comparing both node and directory ID.
    pub fn contains(&self, replica: ReplicaKey) -> bool {
        self.get(replica.id).is_some_and(|voter| voter.matches(replica))
    }

    /// How many voters make a majority.
    pub fn majority(&self) -> usize {
        self.0.len() / 2 + 1
    }
}
