//! Errors of the metadata quorum.

use keld_log::{AppendError, LogError};
use keld_metadata::snapshot::SnapshotReadError;
use keld_metadata::{BatchReadError, BatchWriteError, ReplayError};
use keld_raft::RaftError;
use keld_types::Offset;
use std::io;
use std::path::PathBuf;

/// An error that prevents the quorum from starting or continuing. Not retriable within this
/// process.
#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    /// A file in the metadata directory cannot be read or written.
    #[error("cannot {action} {}: {source}", path.display())]
    File {
        /// The file operation that failed, such as `read`.
        action: &'static str,
        /// The file's path.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A state file such as `quorum-state` is malformed.
    #[error("{}: {reason}", path.display())]
    Content {
        /// The file's path.
        path: PathBuf,
        /// Why the quorum's state file could not be parsed.
        reason: String,
    },
    /// A metadata log operation failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An append to the metadata log failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// A metadata record cannot be decoded.
    #[error(transparent)]
    Read(#[from] BatchReadError),
    /// The metadata log contains an invalid batch.
    #[error("metadata log at offset {offset}: {reason}")]
    Batch {
        /// The offset of the invalid batch in the metadata log.
        offset: Offset,
        /// Why the batch in the metadata log could not be parsed.
        reason: String,
    },
    /// A metadata record cannot be encoded.
    #[error(transparent)]
    Write(#[from] BatchWriteError),
    /// A record cannot be applied to the metadata image.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The Raft state machine reported an error.
    #[error(transparent)]
    Raft(#[from] RaftError),
    /// A metadata snapshot is corrupt, and no older snapshot can be used instead.
    #[error("{}: {source}", path.display())]
    Snapshot {
        /// The snapshot's path.
        path: PathBuf,
        /// The error that occurred while reading the metadata snapshot.
        source: SnapshotReadError,
    },
    /// There is a gap between the newest snapshot and the start of the log.
    #[error(
        "the metadata log begins at offset {log_start}, after the end {end} of the newest snapshot"
    )]
    Gap {
        /// The log start offset.
        log_start: Offset,
        /// The end offset of the newest metadata snapshot.
        end: Offset,
    },
    /// A range of the log is corrupt, and no other voter is known to fetch it from.
    #[error(
        "the metadata log in {} is corrupt or missing from offset {from} to {to}, and this node \
         knows no other voter to fetch it from; restore that directory from a backup (the log was \
         not changed)", dir.display()
    )]
    Damaged {
        /// The metadata log's directory.
        dir: PathBuf,
        /// The first offset of the corrupt range in the metadata log.
        from: Offset,
        /// First valid offset after the corruption.
        to: Offset,
    },
    /// The quorum's leader lacks metadata that this node knows to be committed.
    #[error(
        "the quorum has another history than the metadata log in {}: {evidence}. Most controllers \
         have probably started on empty volumes. This log was kept and may be the last copy, so do \
         not delete it; follow \"Controllers have different metadata\" in the troubleshooting guide",
        dir.display()
    )]
    OtherHistory {
        /// The metadata log's directory.
        dir: PathBuf,
        /// The observation that shows the difference.
        evidence: String,
    },
    /// Loading the metadata log was cancelled because the node is stopping.
    #[error("the node stopped while loading its metadata")]
    Stopped,
    /// The node cannot find the quorum, because it knows no voters and no bootstrap servers other
    /// than itself.
    #[error(
        "no voters are known: format the directory with --standalone, or set \
         controller.quorum.voters"
    )]
    NoVoters,
    /// The quorum's only voter has this node's ID but a different metadata directory ID, so this
    /// node cannot act as that voter.
    #[error("{0}")]
    NotTheVoter(String),
}

impl QuorumError {
    /// Whether this error means that the disk was full. Nothing was written, and a retry may
    /// succeed.
    pub(crate) fn is_no_space(&self) -> bool {
        match self {
            Self::Log(error) | Self::Append(AppendError::Log(error)) => {
                matches!(error, LogError::NoSpace { .. } | LogError::Full { .. })
            }
            Self::File { source, .. } => {
                matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            _ => false,
        }
    }

    pub(crate) fn file(
        action: &'static str,
        path: &std::path::Path,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::File { action, path, source }
    }
}
