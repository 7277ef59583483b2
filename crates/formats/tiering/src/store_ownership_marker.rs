//! The ownership marker in the object store. It names the only cluster that may write under the
//! store's key prefix.

use serde::{Deserialize, Serialize};

use crate::codec::crc32c;
use crate::error::{FormatError, malformed};

/// The object store key of the [`ClusterMarker`], which names the cluster that may write to the
/// store.
pub const MARKER_KEY: &str = "keld/cluster.json";

/// The marker object that names the cluster that owns a key prefix in the object store. Other
/// clusters may only read under that prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterMarker {
    /// The ID of the cluster that owns the key prefix in the object store.
    pub cluster_id: String,
}

#[derive(Serialize, Deserialize)]
struct MarkerJson {
    cluster_id: String,
    /// The CRC-32C of `cluster_id`, which distinguishes a damaged ID from another cluster's. A
    /// hand-written marker may omit it.
    crc32c: Option<u32>,
}

impl ClusterMarker {
    /// Encodes the ownership marker as the JSON that is stored in the object store.
    pub fn encode(&self) -> Vec<u8> {
        let crc32c = Some(crc32c(self.cluster_id.as_bytes()));
        let json = MarkerJson { cluster_id: self.cluster_id.clone(), crc32c };
        serde_json::to_vec(&json).expect("the marker has no maps")
    }

    /// Parses the JSON of an ownership marker, and verifies its checksum if it has one.
    pub fn parse(bytes: &[u8]) -> Result<Self, FormatError> {
        let json: MarkerJson = serde_json::from_slice(bytes)
            .map_err(|error| malformed(format!("the cluster marker is invalid: {error}")))?;
        if json.crc32c.is_some_and(|checksum| checksum != crc32c(json.cluster_id.as_bytes())) {
            return Err(malformed("the cluster marker does not match its checksum"));
        }
        Ok(Self { cluster_id: json.cluster_id })
    }
}
