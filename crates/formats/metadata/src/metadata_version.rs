//! `metadata.version`, which determines the records and fields that the cluster may write.

use std::fmt;

/// A level of the feature `metadata.version`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataVersion(i16);

struct VersionInfo {
    level: i16,
    release: &'static str,
    sub: &'static str,
    /// Whether this `metadata.version` level adds records or fields that an older controller cannot
    /// read.
    changes_metadata: bool,
}

const fn row(
    level: i16,
    release: &'static str,
    sub: &'static str,
    changes_metadata: bool,
) -> VersionInfo {
    VersionInfo { level, release, sub, changes_metadata }
}

/// Every `metadata.version` level that Kafka 4.4 knows, in order.
static VERSIONS: [VersionInfo; 28] = [
    row(7, "3.3", "IV3", true),
    row(8, "3.4", "IV0", true),
    row(9, "3.5", "IV0", false),
    row(10, "3.5", "IV1", false),
    row(11, "3.5", "IV2", true),
    row(12, "3.6", "IV0", false),
    row(13, "3.6", "IV1", true),
    row(14, "3.6", "IV2", true),
    row(15, "3.7", "IV0", true),
    row(16, "3.7", "IV1", false),
    row(17, "3.7", "IV2", true),
    row(18, "3.7", "IV3", false),
    row(19, "3.7", "IV4", false),
    row(20, "3.8", "IV0", false),
    row(21, "3.9", "IV0", false),
    row(22, "4.0", "IV0", false),
    row(23, "4.0", "IV1", true),
    row(24, "4.0", "IV2", false),
    row(25, "4.0", "IV3", false),
    row(26, "4.1", "IV0", false),
    row(27, "4.1", "IV1", false),
    row(28, "4.2", "IV0", false),
    row(29, "4.2", "IV1", false),
    row(30, "4.3", "IV0", true),
    row(31, "4.4", "IV0", false),
    row(32, "4.4", "IV1", true),
    row(33, "4.4", "IV2", true),
    row(34, "4.5", "IV0", false),
];

/// An unknown `metadata.version`. The messages match Kafka's.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct UnknownMetadataVersion(String);

impl MetadataVersion {
    /// The feature name under which the metadata version is finalized.
    pub const FEATURE_NAME: &'static str = "metadata.version";
    /// The oldest `metadata.version` that Kafka 4 reads: 3.3-IV3.
    pub const MINIMUM: Self = Self(7);
    /// The newest production `metadata.version` of Kafka 4.4.0: 4.4-IV2.
    pub const LATEST_PRODUCTION: Self = Self(33);
    /// The newest known `metadata.version`. Using it requires `unstable.feature.versions.enable`.
    pub const LATEST_TESTING: Self = Self(34);

    /// Returns the `metadata.version` that has the numeric feature level `level`.
    pub fn from_level(level: i16) -> Result<Self, UnknownMetadataVersion> {
        if VERSIONS.iter().any(|row| row.level == level) {
            Ok(Self(level))
        } else {
            Err(UnknownMetadataVersion(format!(
                "No MetadataVersion with feature level {level}. Valid feature levels are from {} to {}.",
                Self::MINIMUM.0,
                Self::LATEST_TESTING.0
            )))
        }
    }

    /// Parses a `metadata.version` from a Kafka release (`4.4`, `4.4.0`) or a full version name
    /// (`4.4-IV2`).
    pub fn from_release(text: &str, unstable: bool) -> Result<Self, UnknownMetadataVersion> {
        let latest = if unstable { Self::LATEST_TESTING } else { Self::LATEST_PRODUCTION };
        let mut segments = text.split('.');
        let key = match (segments.next(), segments.next(), segments.next()) {
            (Some(major), Some(minor), Some(_)) => format!("{major}.{minor}"),
            (Some(_) | None, Some(_) | None, Some(_) | None) => text.to_owned(),
        };
        let exact = VERSIONS.iter().find(|row| format!("{}-{}", row.release, row.sub) == key);
        // A release without a suffix means its newest production level.
        let of_release = || {
            VERSIONS
                .iter()
                .rev()
                .find(|row| row.release == key && row.level <= Self::LATEST_PRODUCTION.0)
        };
        match exact.or_else(of_release) {
            Some(row) if row.level <= latest.0 => Ok(Self(row.level)),
            Some(_) | None => {
                let known: Vec<_> = VERSIONS
                    .iter()
                    .filter(|row| row.level <= latest.0)
                    .map(|row| format!("{}-{}", row.release, row.sub))
                    .collect();
                Err(UnknownMetadataVersion(format!(
                    "Unknown metadata.version '{text}'. Supported metadata.version are: {}",
                    known.join(", ")
                )))
            }
        }
    }

    /// Returns every known `metadata.version`, oldest first.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> {
        VERSIONS.iter().map(|row| Self(row.level))
    }

    /// The numeric feature level.
    pub const fn level(self) -> i16 {
        self.0
    }

    /// Whether this `metadata.version` is production-ready in Kafka 4.4.0.
    pub fn is_production(self) -> bool {
        self <= Self::LATEST_PRODUCTION
    }

    /// Whether records or fields were added between the two versions, in either order. A downgrade
    /// across such a change would lose metadata.
    pub fn metadata_changed(from: Self, to: Self) -> bool {
        let (low, high) = if from < to { (from, to) } else { (to, from) };
        VERSIONS.iter().any(|row| row.level > low.0 && row.level <= high.0 && row.changes_metadata)
    }

    /// Whether controller registration is supported.
    pub fn has_controller_registration(self) -> bool {
        self.0 >= 15
    }

    /// Whether SCRAM credentials are supported.
    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    /// Whether metadata transactions (KIP-868) are supported.
    pub fn has_transactions(self) -> bool {
        self.0 >= 13
    }

    /// Whether delegation tokens are supported.
    pub fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Whether partitions record the log directory of each replica.
    pub fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// Whether eligible leader replicas (ELR) are supported.
    pub fn has_elr(self) -> bool {
        self.0 >= 23
    }

    /// Whether brokers can cordon log directories.
    pub fn has_cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// Whether controllers can be unregistered.
    pub fn has_controller_unregistration(self) -> bool {
        self.0 >= 33
    }

    /// Whether shrinking the ISR bumps the leader epoch.
    pub fn bumps_leader_epoch_on_shrink(self) -> bool {
        self.0 < 12
    }

    /// Version of `RegisterBrokerRecord` to write.
    pub fn register_broker_version(self) -> i16 {
        match self.0 {
            30.. => 4,
            17.. => 3,
            8.. => 2,
            _ => 1,
        }
    }

    /// Version of `PartitionRecord` and `PartitionChangeRecord` to write.
    pub fn partition_version(self) -> i16 {
        match self.0 {
            23.. => 2,
            17.. => 1,
            _ => 0,
        }
    }
}

impl fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match VERSIONS.iter().find(|row| row.level == self.0) {
            Some(row) => write!(f, "{}-{}", row.release, row.sub),
            None => self.0.fmt(f),
        }
    }
}

impl fmt::Debug for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
