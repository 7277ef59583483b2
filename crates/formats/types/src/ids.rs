//! Identifiers of nodes, clusters, log directories, producers and groups.

use crate::newtype::{integer_newtype, string_newtype};
use crate::uuid::Uuid;

integer_newtype! {
    /// The ID of a node (`node.id`). Brokers and controllers share one ID space.
    BrokerId(i32)
}
integer_newtype! {
    /// An idempotent or transactional producer's id; −1 is "none".
    ProducerId(i64)
}
string_newtype! {
    /// The cluster ID passed to `storage format`, in practice a base64url UUID.
    ClusterId
}
string_newtype! {
    /// A consumer group's name. The empty name is valid only for old simple consumers.
    GroupId
}
string_newtype! {
    /// A group member's ID, assigned by the coordinator.
    MemberId
}
string_newtype! {
    /// A transactional producer's stable name.
    TransactionalId
}

impl BrokerId {
    /// "No node", −1 in every Kafka format.
    pub const NONE: Self = Self::new(-1);
}

impl ProducerId {
    /// "No producer", −1 in every Kafka format.
    pub const NONE: Self = Self::new(-1);
}

/// The identity of one log directory (`directory.id` in `meta.properties`, KIP-858).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct DirectoryId(Uuid);

impl DirectoryId {
    /// The directory ID of a replica that the broker has not yet assigned to a log directory
    /// (KIP-858).
    pub const UNASSIGNED: Self = Self(Uuid::from_parts(0, 0));
    /// The directory ID of a replica whose log directory is offline (KIP-858).
    pub const LOST: Self = Self(Uuid::from_parts(0, 1));
    /// The directory ID of a replica that was created before log directories had IDs (KIP-858).
    pub const MIGRATING: Self = Self(Uuid::from_parts(0, 2));

    /// Wraps a UUID as a directory ID.
    pub const fn new(uuid: Uuid) -> Self {
        Self(uuid)
    }

    /// The plain UUID.
    pub const fn uuid(self) -> Uuid {
        self.0
    }

    /// Whether this is one of the first hundred log directory IDs, which Kafka reserves for special
    /// values.
    pub fn is_reserved(self) -> bool {
        self.0.most_significant() == 0 && self.0.least_significant() < 100
    }
}

impl std::fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}
