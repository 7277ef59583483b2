//! The topic option `keld.mirror.losses`, in which a mirror's leaders record what it has lost.
//!
//! A leader adds an entry before it changes its log, so the loss outlasts restarts and leader
//! changes. The entries are `expired:PARTITION:FROM:TO`, `tombstones:PARTITION` and
//! `truncated:PARTITION:FROM`.

use std::collections::BTreeMap;
use std::fmt;

/// The topic option that lists a mirror's [`MirrorLoss`]es. It ends with the mirror.
pub const MIRROR_LOSSES: &str = "keld.mirror.losses";

/// One entry of [`MIRROR_LOSSES`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MirrorLoss {
    /// The source deleted records before the link had fetched them.
    Expired {
        /// The partition index.
        partition: i32,
        /// The first missing offset.
        from: i64,
        /// The offset at which the mirror continued.
        to: i64,
    },
    /// The source may have compacted tombstones away before the link had fetched them.
    Tombstones {
        /// The partition index.
        partition: i32,
    },
    /// A failback has truncated records in favour of which this cluster had compacted earlier ones away.
    Compacted {
        /// The partition index.
        partition: i32,
    },
    /// A failback has truncated records, and saved them. Groups must not skip their replacements.
    Truncated {
        /// The partition index.
        partition: i32,
        /// The first truncated offset.
        from: i64,
    },
}

impl MirrorLoss {
    /// Parses the entries in a topic's config overrides, and skips malformed ones.
    pub fn all(options: Option<&BTreeMap<String, String>>) -> Vec<Self> {
        let list = options.and_then(|options| options.get(MIRROR_LOSSES));
        list.into_iter().flat_map(|list| list.split(',')).filter_map(Self::parse).collect()
    }

    fn parse(entry: &str) -> Option<Self> {
        let fields: Vec<&str> = entry.trim().split(':').collect();
        let partition = fields.get(1)?.parse().ok()?;
        match fields[..] {
            ["expired", _, from, to] => {
                Some(Self::Expired { partition, from: from.parse().ok()?, to: to.parse().ok()? })
            }
            ["tombstones", _] => Some(Self::Tombstones { partition }),
            ["compacted", _] => Some(Self::Compacted { partition }),
            ["truncated", _, from] => Some(Self::Truncated { partition, from: from.parse().ok()? }),
            _ => None,
        }
    }

    /// Tells the operator what the mirror `topic` lacks. `None` for a truncation, which loses nothing.
    pub fn describe(&self, topic: &str) -> Option<String> {
        match *self {
            Self::Expired { partition, from, to } => Some(format!(
                "{topic}-{partition} never got offsets {from} to {}: the source deleted them before \
                 they were read",
                to.saturating_sub(1)
            )),
            Self::Tombstones { partition } => Some(format!(
                "{topic}-{partition} may keep deleted keys: it was behind for longer than \
                 delete.retention.ms, and the source has compacted; delete the mirror to copy it again"
            )),
            Self::Compacted { partition } => Some(format!(
                "{topic}-{partition} may lack keys: it was compacted in favour of records that the \
                 failback has truncated; delete the mirror to copy it again"
            )),
            Self::Truncated { .. } => None,
        }
    }
}

impl fmt::Display for MirrorLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Expired { partition, from, to } => write!(f, "expired:{partition}:{from}:{to}"),
            Self::Tombstones { partition } => write!(f, "tombstones:{partition}"),
            Self::Compacted { partition } => write!(f, "compacted:{partition}"),
            Self::Truncated { partition, from } => write!(f, "truncated:{partition}:{from}"),
        }
    }
}
