//! The settings that decide when data expires, on one scale: a larger value keeps more.

/// The value of a limit that lets nothing expire.
pub(crate) const FOREVER: i64 = i64::MAX;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Limit {
    RetentionMs,
    RetentionBytes,
    LocalRetentionMs,
    LocalRetentionBytes,
    /// 0 if the cleanup policy has `delete`, or else [`FOREVER`].
    Deletion,
    /// 0 if the cleanup policy has `compact`, or else [`FOREVER`].
    Compaction,
    CompactionLagMs,
    TombstonesMs,
    ProducersMs,
    GroupOffsetsMs,
    TransactionalIdsMs,
    DeletedTopicsMs,
    RemoteDeletionMs,
    CatalogMs,
}

impl Limit {
    pub(crate) const ALL: [Self; 14] = [
        Self::RetentionMs,
        Self::RetentionBytes,
        Self::LocalRetentionMs,
        Self::LocalRetentionBytes,
        Self::Deletion,
        Self::Compaction,
        Self::CompactionLagMs,
        Self::TombstonesMs,
        Self::ProducersMs,
        Self::GroupOffsetsMs,
        Self::TransactionalIdsMs,
        Self::DeletedTopicsMs,
        Self::RemoteDeletionMs,
        Self::CatalogMs,
    ];

    /// The broker options that set the limit, highest precedence first.
    pub(crate) const fn broker_options(self) -> &'static [&'static str] {
        match self {
            Self::RetentionMs => {
                &["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
            }
            Self::RetentionBytes => &["log.retention.bytes"],
            Self::LocalRetentionMs => &["log.local.retention.ms"],
            Self::LocalRetentionBytes => &["log.local.retention.bytes"],
            Self::Deletion | Self::Compaction => &["log.cleanup.policy"],
            Self::CompactionLagMs => &["log.cleaner.min.compaction.lag.ms"],
            Self::TombstonesMs => &["log.cleaner.delete.retention.ms"],
            Self::ProducersMs => &["producer.id.expiration.ms"],
            Self::GroupOffsetsMs => &["offsets.retention.minutes"],
            Self::TransactionalIdsMs => &["transactional.id.expiration.ms"],
            Self::DeletedTopicsMs => &["keld.topic.delete.grace.ms"],
            Self::RemoteDeletionMs => &["keld.remote.delete.delay.ms"],
            Self::CatalogMs => &["keld.remote.catalog.retention.ms"],
        }
    }

    /// The topic option that overrides the broker options.
    pub(super) const fn topic_option(self) -> Option<&'static str> {
        match self {
            Self::RetentionMs => Some("retention.ms"),
            Self::RetentionBytes => Some("retention.bytes"),
            Self::LocalRetentionMs => Some("local.retention.ms"),
            Self::LocalRetentionBytes => Some("local.retention.bytes"),
            Self::Deletion | Self::Compaction => Some("cleanup.policy"),
            Self::CompactionLagMs => Some("min.compaction.lag.ms"),
            Self::TombstonesMs => Some("delete.retention.ms"),
            Self::ProducersMs
            | Self::GroupOffsetsMs
            | Self::TransactionalIdsMs
            | Self::DeletedTopicsMs
            | Self::RemoteDeletionMs
            | Self::CatalogMs => None,
        }
    }

    /// The limit that a set of broker options gives, if it gives one.
    pub(crate) fn of_broker(self, options: &keld_metadata::ConfigMap) -> Option<i64> {
        self.broker_options().iter().find_map(|name| self.parse(name, options.get(*name)?))
    }

    /// Converts the value `text` of the option `name`.
    pub(super) fn parse(self, name: &str, text: &str) -> Option<i64> {
        if matches!(self, Self::Deletion | Self::Compaction) {
            let policy = if self == Self::Deletion { "delete" } else { "compact" };
            return Some(if text.split(',').any(|it| it.trim() == policy) { 0 } else { FOREVER });
        }

        let scale = match name.rsplit('.').next() {
            Some("minutes") => 60_000,
            Some("hours") => 3_600_000,
            _ => 1,
        };
        let value: i64 = text.trim().parse().ok()?;
        Some(if value < 0 { FOREVER } else { value.saturating_mul(scale) })
    }
}
