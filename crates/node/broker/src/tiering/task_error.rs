//! The errors of tiering tasks: segment uploads, and deletions of local and remote segments.

use super::fault_status::kind_of;
use super::metadata::MetadataError;
use keld_diagnostics::FaultKind;
use keld_object_store::StoreError;
use keld_replication::PartitionError;
use keld_types::Offset;
use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub(super) enum TaskError {
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error("cannot upload the segment at offset {base_offset}: {source}")]
    Upload { base_offset: i64, source: Box<Self> },
    #[error("cannot fetch a segment back: {0}")]
    FetchBack(Box<Self>),
    #[error("{0}")]
    Download(Box<dyn std::error::Error + Send + Sync>),
    #[error("no remote segment has offset {offset}")]
    NoSegment { offset: Offset },
    #[error("{} has no space for the partition's {bytes} remote bytes", dir.display())]
    NoSpace { dir: PathBuf, bytes: u64 },
    #[error("an erasure of the topic is not confirmed yet")]
    ErasurePending,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0}")]
    ForeignPrefix(StoreError),
    #[error("{0}")]
    WrongStore(StoreError),
    #[error(transparent)]
    Partition(#[from] PartitionError),
    #[error("cannot read the local file: {0}")]
    Read(#[from] io::Error),
    /// The broker lost the leadership, or is stopping. This is not a fault.
    #[error("the task was interrupted")]
    Interrupted,
}

impl TaskError {
    /// This error as the reason why a request to `location` was not sent.
    pub(super) fn into_store_error(self, location: String) -> StoreError {
        match self {
            Self::Store(error) | Self::ForeignPrefix(error) | Self::WrongStore(error) => error,
            other => StoreError::failed(location, other.to_string()),
        }
    }

    /// The kind of tiered storage fault to report for this error. `None` if the task was only
    /// interrupted.
    pub(super) fn kind(&self) -> Option<FaultKind> {
        Some(match self {
            Self::Interrupted => return None,
            Self::Metadata(_) => FaultKind::MetadataUnavailable,
            Self::Store(error) => kind_of(error),
            Self::ForeignPrefix(_) => FaultKind::ForeignPrefix,
            Self::WrongStore(_) => FaultKind::WrongStore,
            Self::Upload { source, .. } => match source.kind()? {
                kind @ (FaultKind::MetadataUnavailable
                | FaultKind::ForeignPrefix
                | FaultKind::WrongStore) => kind,
                _ => FaultKind::UploadUnfinished,
            },
            Self::FetchBack(source) => source.kind().map(|_| FaultKind::FetchBackUnfinished)?,
            Self::Download(_)
            | Self::NoSegment { .. }
            | Self::NoSpace { .. }
            | Self::ErasurePending => FaultKind::FetchBackUnfinished,
            Self::Partition(_) | Self::Read(_) => FaultKind::UploadUnfinished,
        })
    }
}
