//! Cluster feature flags other than `metadata.version`.

use crate::metadata_version::MetadataVersion;
use std::collections::BTreeMap;

/// A feature level. 0 means that the feature is not finalized.
pub type FeatureLevel = i16;

/// A cluster feature with its supported levels and their dependencies.
#[derive(PartialEq, Eq, Debug)]
pub struct Feature {
    /// The feature's name in ApiVersions and UpdateFeatures.
    pub name: &'static str,
    /// For each level of the feature, the first `metadata.version` in which that level is the
    /// default. Indexed by level.
    bootstrap: &'static [i16],
    /// The feature's dependencies. Each entry is (a level of this feature, the name of another
    /// feature, the level of that other feature which is required).
    dependencies: &'static [(FeatureLevel, &'static str, FeatureLevel)],
}

/// An invalid combination of feature levels. The messages match Kafka's.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct FeatureError(String);

/// The production features, in Kafka's order.
static PRODUCTION: [Feature; 6] = [
    Feature { name: "kraft.version", bootstrap: &[7, 21], dependencies: &[] },
    Feature { name: "transaction.version", bootstrap: &[7, 24, 24], dependencies: &[] },
    Feature { name: "group.version", bootstrap: &[7, 22], dependencies: &[] },
    Feature {
        name: "eligible.leader.replicas.version",
        bootstrap: &[7, 26],
        dependencies: &[(1, MetadataVersion::FEATURE_NAME, 23)],
    },
    Feature { name: "share.version", bootstrap: &[7, 28, 31], dependencies: &[] },
    Feature { name: "streams.version", bootstrap: &[7, 29], dependencies: &[] },
];

impl Feature {
    /// The name of the feature `kraft.version`. Its level is set by control records in the metadata
    /// log, never by a `FeatureLevelRecord`.
    pub const KRAFT_VERSION: &'static str = "kraft.version";
    /// The name of the feature that enables eligible leader replicas (KIP-966).
    pub const ELR_VERSION: &'static str = "eligible.leader.replicas.version";
    /// The name of the feature that selects the version of the transaction protocol.
    pub const TRANSACTION_VERSION: &'static str = "transaction.version";
    /// The name of the feature that enables the consumer group protocol of KIP-848.
    pub const GROUP_VERSION: &'static str = "group.version";
    /// The name of the feature that enables share groups.
    pub const SHARE_VERSION: &'static str = "share.version";
    /// The name of the feature that enables streams groups.
    pub const STREAMS_VERSION: &'static str = "streams.version";

    /// The production features of Kafka 4.4.0, in Kafka's order, without `metadata.version`.
    pub fn production() -> &'static [Self] {
        &PRODUCTION
    }

    /// Looks up a feature by name.
    pub fn named(name: &str) -> Option<&'static Self> {
        PRODUCTION.iter().find(|feature| feature.name == name)
    }

    /// The lowest and highest level of a feature that this release supports. Covers
    /// `metadata.version` too.
    pub fn supported(name: &str) -> Option<(FeatureLevel, FeatureLevel)> {
        if name == MetadataVersion::FEATURE_NAME {
            return Some((
                MetadataVersion::MINIMUM.level(),
                MetadataVersion::LATEST_PRODUCTION.level(),
            ));
        }
        Self::named(name).map(|feature| (0, feature.latest()))
    }

    /// The feature's highest level.
    pub fn latest(&self) -> FeatureLevel {
        FeatureLevel::try_from(self.bootstrap.len().saturating_sub(1)).unwrap_or(0)
    }

    /// Returns the first `metadata.version` in which `level` is this feature's default level.
    pub fn bootstrap_version(&self, level: FeatureLevel) -> Option<i16> {
        usize::try_from(level).ok().and_then(|level| self.bootstrap.get(level)).copied()
    }

    /// The feature's level in a new cluster with metadata `version`.
    pub fn default_level(&self, version: MetadataVersion) -> FeatureLevel {
        let levels = self.bootstrap.iter().take_while(|least| **least <= version.level()).count();
        FeatureLevel::try_from(levels.saturating_sub(1)).unwrap_or(0)
    }

    /// The levels of other features that `level` requires.
    pub fn dependencies(
        &self,
        level: FeatureLevel,
    ) -> impl Iterator<Item = (&'static str, FeatureLevel)> {
        self.dependencies
            .iter()
            .filter(move |(own, _, _)| *own == level)
            .map(|(_, name, needed)| (*name, *needed))
    }

    /// Checks that the other features' `levels` are high enough for this feature to be enabled at
    /// `level`.
    pub fn validate(
        &self,
        level: FeatureLevel,
        levels: &BTreeMap<String, FeatureLevel>,
    ) -> Result<(), FeatureError> {
        let metadata_version = levels.get(MetadataVersion::FEATURE_NAME);
        let minimum = MetadataVersion::MINIMUM;
        if level >= 1 && metadata_version.is_none_or(|version| *version < minimum.level()) {
            return Err(FeatureError(format!(
                "{} could not be set to {level} because it depends on metadata.version={} ({minimum})",
                self.name,
                minimum.level()
            )));
        }
        for (name, needed) in self.dependencies(level) {
            if levels.get(name).is_none_or(|has| *has < needed) {
                return Err(FeatureError(format!(
                    "{} could not be set to {level} because it depends on {name} level {needed}",
                    self.name
                )));
            }
        }
        Ok(())
    }
}
