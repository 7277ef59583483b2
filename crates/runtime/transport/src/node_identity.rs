//! Keld's extension to ApiVersions, by which a connection learns which node has answered. It is a
//! tagged field, which Apache Kafka ignores. KIP-1242 does not cover controllers.
//!
//! ```text
//! request   empty
//! response  node ID i32, FNV-1a hash of the cluster ID u32
//! ```

use bytes::{Buf as _, Bytes};
use keld_types::{BrokerId, InjectedBug};
use keld_wire::messages::{ApiVersionsRequest, ApiVersionsResponse};

const TAG: u32 = 10_010;
/// The first version of ApiVersions that has tagged fields.
const FLEXIBLE_VERSION: i16 = 3;

const FNV_OFFSET_BASIS: u32 = 0x811c_9dc5;
const FNV_PRIME: u32 = 0x0100_0193;

/// The node that a connection has reached, or is meant to reach. It guards against reused
/// addresses, and is no authentication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NodeIdentity {
    id: BrokerId,
    /// A hash, because ApiVersions is served before authentication. `None` matches any cluster.
    cluster_hash: Option<u32>,
}

impl NodeIdentity {
    /// Node `id` of the cluster `cluster_id`.
    pub fn new(id: BrokerId, cluster_id: &str) -> Self {
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(FNV_PRIME);
        Self { id, cluster_hash: Some(cluster_id.bytes().fold(FNV_OFFSET_BASIS, step)) }
    }

    /// Node `id`, for a caller that has its own handling of another cluster.
    pub const fn in_any_cluster(id: BrokerId) -> Self {
        Self { id, cluster_hash: None }
    }

    /// Whether `request` asks for the node's identity.
    pub fn is_requested(request: &ApiVersionsRequest) -> bool {
        request.unknown_tagged_fields.get(TAG).is_some()
    }

    /// Adds this identity to a response.
    pub fn add_to(self, response: &mut ApiVersionsResponse) {
        let mut field = self.id.get().to_be_bytes().to_vec();
        field.extend(self.cluster_hash.into_iter().flat_map(u32::to_be_bytes));
        response.unknown_tagged_fields.insert(TAG, field.into());
    }

    pub(crate) fn request(request: &mut ApiVersionsRequest, version: i16) {
        if version >= FLEXIBLE_VERSION {
            request.unknown_tagged_fields.insert(TAG, Bytes::new());
        }
    }

    pub(crate) fn of(response: &ApiVersionsResponse) -> Option<Self> {
        let mut field: &[u8] = response.unknown_tagged_fields.get(TAG)?;
        let id = BrokerId::new(field.try_get_i32().ok()?);
        Some(Self { id, cluster_hash: field.try_get_u32().ok() })
    }

    /// Describes how this node differs from the `expected` one, if it does.
    pub(crate) fn mismatch(self, expected: Self) -> Option<String> {
        let hashes = self.cluster_hash.zip(expected.cluster_hash);
        if InjectedBug::AnyNodeAccepted.is_injected() {
            None
        } else if hashes.is_some_and(|(own, other)| own != other) {
            Some(format!("a node of another cluster answered instead of node {}", expected.id))
        } else if self.id != expected.id {
            Some(format!("node {} answered instead of node {}", self.id, expected.id))
        } else {
            None
        }
    }
}
