//! A broker's tiered storage status.

use crate::object_topics::{ObjectTopicStatus, RoundsStatus};
use serde::{Deserialize, Serialize};

/// One broker's view of tiered storage.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TieringStatus {
    /// The broker's object store. `None` if tiered storage is off.
    pub store: Option<StoreStatus>,
    /// Every replica of a tiered partition on the broker, and any other that waits for the store.
    pub partitions: Vec<PartitionTiering>,
    /// The object topics of which the broker leads a partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub object_topics: Vec<ObjectTopicStatus>,
}

impl TieringStatus {
    /// Whether a leader has yet to check that the store has its remote segments.
    pub fn has_unlisted_objects(&self) -> bool {
        self.partitions.iter().any(|it| it.is_unlisted)
    }

    /// Whether a fault shows that a restore would lack records that were uploaded.
    pub fn has_lost_objects(&self) -> bool {
        let of_store = self.store.iter().map(|store| &store.fault);
        let mut faults = of_store.chain(self.partitions.iter().map(|it| &it.fault)).flatten();
        faults.any(|fault| {
            matches!(
                fault.kind,
                FaultKind::ObjectMissing
                    | FaultKind::ObjectDamaged
                    | FaultKind::ObjectEncrypted
                    | FaultKind::ObjectArchived
                    | FaultKind::WrongStore
            )
        })
    }
}

/// The state of the object store, with counts since the broker started.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoreStatus {
    /// The object store's location: its bucket and prefix, or its directory.
    pub location: String,
    /// The ongoing problem with the object store, if any. It is cleared once the kind of request
    /// that failed, such as a read or a write, succeeds again.
    pub fault: Option<TieringFault>,
    /// Counts of the requests to the object store.
    pub requests: StoreRequests,
    /// The number of bytes uploaded to the object store.
    pub uploaded_bytes: u64,
    /// The number of bytes downloaded from the object store.
    pub downloaded_bytes: u64,
    /// The number of tiered storage reads that the disk cache served.
    pub cache_hits: u64,
    /// The number of tiered storage reads that missed the disk cache and waited for a download.
    pub cache_misses: u64,
    /// The current size of the tiered storage disk cache, in bytes.
    pub cache_bytes: u64,
    /// The cluster's restore point. Only the broker that writes the catalog reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_point: Option<RestorePoint>,
    /// The state of the broker's rounds. `None` if it has had no work for object topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rounds: Option<RoundsStatus>,
}

/// The latest time up to which the store has the metadata, the group offsets and all records of the
/// tiered and the copied topics.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RestorePoint {
    /// The time in Unix milliseconds, or `None` while it is unknown.
    pub time_ms: Option<i64>,
    /// The partition that is furthest behind, if one has records that are not stored.
    pub limited_by: Option<String>,
    /// The number of topics whose records are neither tiered nor copied.
    pub local_topics: usize,
}

/// Counts of object store requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoreRequests {
    /// The number of read (GET) requests.
    pub get: u64,
    /// The number of write (PUT) requests to the object store, including each step of a multipart
    /// upload.
    pub put: u64,
    /// The number of list requests.
    pub list: u64,
    /// The number of delete requests.
    pub delete: u64,
    /// The number of object store requests of any kind that failed.
    pub failed: u64,
}

/// One replica of a tiered partition.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PartitionTiering {
    /// The topic name.
    pub topic: String,
    /// The partition number.
    pub partition: i32,
    /// Whether this replica is the leader, which uploads.
    pub is_leader: bool,
    /// The log start offset: the first offset on local disk or in remote storage.
    pub log_start: i64,
    /// The first offset on the broker's disk.
    pub local_start: i64,
    /// The size on the broker's disk.
    pub local_bytes: u64,
    /// The remote size and upload lag. `None` while the segment metadata is loading.
    pub remote: Option<RemoteUsage>,
    /// The problem that currently affects the partition's tiered storage, if any.
    pub fault: Option<TieringFault>,
    /// Whether tiering is turned off, but the partition still has remote segments.
    #[serde(default)]
    pub is_turning_off: bool,
    /// Whether the leader has yet to check that the store has its remote segments, as after a start.
    #[serde(default)]
    pub is_unlisted: bool,
}

/// A partition's remote size and upload lag.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RemoteUsage {
    /// The size of the remote segments.
    pub bytes: u64,
    /// The number of remote segments.
    pub segments: u64,
    /// The first offset that is not uploaded.
    pub uploaded_end: i64,
    /// The size of the sealed segments that are not uploaded.
    pub upload_lag_bytes: u64,
    /// The number of sealed segments that are not uploaded.
    pub upload_lag_segments: u64,
}

/// An ongoing tiered storage problem, of the object store as a whole or of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TieringFault {
    /// The kind of tiered storage fault.
    pub kind: FaultKind,
    /// When the tiered storage fault began, in Unix milliseconds.
    pub since_ms: i64,
    /// The error message, which names the affected object and the cause.
    pub message: String,
}

/// The kinds of tiered storage faults.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// The object store cannot be reached, or responds with errors.
    Unreachable,
    /// Requests to the object store time out.
    Slow,
    /// The object store has no space left.
    Full,
    /// The object store rejects the broker's credentials.
    AccessDenied,
    /// The broker's credentials for the object store have expired.
    CredentialsExpired,
    /// The broker's object store settings are missing or unusable.
    Misconfigured,
    /// Another cluster owns the object store's key prefix, so this cluster may not write there.
    ForeignPrefix,
    /// A segment's upload failed or ran out of time.
    UploadUnfinished,
    /// A segment's object is missing from the object store, or some offsets have no remote segment
    /// metadata.
    ObjectMissing,
    /// An object in the object store is corrupt.
    ObjectDamaged,
    /// Aiven's tiered storage plugin encrypted a segment, so Keld cannot read it.
    ObjectEncrypted,
    /// An object is in an archive tier, from which it cannot be read.
    ObjectArchived,
    /// `__remote_log_metadata` cannot be read or written.
    MetadataUnavailable,
    /// The broker's location is not the store that the cluster has used.
    WrongStore,
    /// The restore catalog or the copy of a compacted topic cannot be written.
    CatalogOutdated,
    /// A new leader cannot find out where the uploaded records end, and serves no request.
    LeaderWaiting,
    /// Tiering is turned off, but a replica cannot fetch its remote records back to its disk.
    FetchBackUnfinished,
    /// A kind of fault that a newer broker reports and this release does not know.
    #[serde(other)]
    Unknown,
}

impl FaultKind {
    /// Returns the fault kind's name in JSON and in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::Slow => "slow",
            Self::Full => "full",
            Self::AccessDenied => "access_denied",
            Self::CredentialsExpired => "credentials_expired",
            Self::Misconfigured => "misconfigured",
            Self::ForeignPrefix => "foreign_prefix",
            Self::UploadUnfinished => "upload_unfinished",
            Self::ObjectMissing => "object_missing",
            Self::ObjectDamaged => "object_damaged",
            Self::ObjectEncrypted => "object_encrypted",
            Self::ObjectArchived => "object_archived",
            Self::MetadataUnavailable => "metadata_unavailable",
            Self::WrongStore => "wrong_store",
            Self::CatalogOutdated => "catalog_outdated",
            Self::LeaderWaiting => "leader_waiting",
            Self::FetchBackUnfinished => "fetch_back_unfinished",
            Self::Unknown => "unknown",
        }
    }

    /// Returns advice on how the operator can fix this kind of fault.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Unreachable => {
                "Check the store and keld.remote.endpoint. Local disks fill until uploads resume."
            }
            Self::Slow => {
                "Check the store's load and the network, or raise keld.remote.request.timeout.ms."
            }
            Self::Full => "Free space in the store, raise its quota, or lower retention.",
            Self::AccessDenied => {
                "Check the credentials, and that they may list, get, put and delete objects."
            }
            Self::CredentialsExpired => {
                "Renew the credentials. Brokers reread keld.remote.credentials.file by themselves."
            }
            Self::Misconfigured => "Correct the broker's keld.remote.* options and restart it.",
            Self::ForeignPrefix => {
                "Give each cluster its own prefix in keld.remote.location. If the other cluster is \
                 gone, use keld restore --take-over."
            }
            Self::UploadUnfinished => {
                "The upload is retried, and the segment stays on disk. If this lasts, check the \
                 store and the broker's log."
            }
            Self::ObjectMissing | Self::ObjectDamaged => {
                "Restore the object from a backup or an older version, or give up its records and all \
                 older ones with keld topic trim."
            }
            Self::ObjectEncrypted => "Read these records through a Kafka broker with the plugin.",
            Self::ObjectArchived => {
                "Move the object back to a readable storage class, and remove the lifecycle rule \
                 that archived it."
            }
            Self::MetadataUnavailable => {
                "Check that __remote_log_metadata has leaders and enough in-sync replicas, and \
                 that brokers may read and write it."
            }
            Self::WrongStore => {
                "Mount the store, or correct keld.remote.location. If the old store is lost, or a \
                 lifecycle rule has deleted its marker, remove any such rule and run \
                 keld restore --claim-store."
            }
            Self::CatalogOutdated => {
                "A restore would lack the latest changes. Fix the cause; the broker retries."
            }
            Self::LeaderWaiting => {
                "Fix the cause; the leader retries. To give up the uploaded records instead, delete \
                 an object topic's damaged object, or turn tiering off for any other topic."
            }
            Self::FetchBackUnfinished => {
                "Fix the cause and keep the store; the replica retries. To fetch less, lower the \
                 topic's local retention."
            }
            Self::Unknown => "See the broker's log.",
        }
    }
}
