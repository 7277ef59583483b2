//! Per-group settings of share groups.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::definition::Scope;
use crate::definitions_parser::definition;
use crate::group::number;
use crate::node::NodeConfig;
use keld_types::TopicName;

/// `share.auto.offset.reset`: where a new share group starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareOffsetReset {
    /// A new share group starts reading at the end of the log.
    Latest,
    /// A new share group starts reading at the log start offset.
    Earliest,
    /// A new share group starts reading at the first record that is at most this old.
    ByDuration(Duration),
}

/// A share group's effective settings, clamped to the broker's bounds.
#[derive(Clone, PartialEq, Debug)]
pub struct ShareGroupConfig {
    /// `share.record.lock.duration.ms`: how long a record stays locked to a consumer before it can
    /// be redelivered.
    pub record_lock_duration_ms: i32,
    /// `share.delivery.count.limit`: the number of delivery attempts after which a record counts as
    /// failed.
    pub delivery_count_limit: i32,
    /// `share.partition.max.record.locks`: the maximum number of in-flight records per partition.
    pub max_record_locks: i32,
    /// `share.isolation.level`: only committed records are delivered.
    pub reads_committed: bool,
    /// `share.auto.offset.reset`: where the share group starts reading a partition for which it has
    /// no state.
    pub offset_reset: ShareOffsetReset,
    /// `share.renew.acknowledge.enable`: whether consumers may renew their lock on a record.
    pub allows_renewal: bool,
    /// `errors.deadletterqueue.topic.name`: the topic that receives dead-letter records.
    pub dead_letters: Option<TopicName>,
    /// `errors.deadletterqueue.copy.record.enable`: dead-letter records include a copy of the
    /// original.
    pub copies_dead_letters: bool,
    /// `share.retry.backoff.ms`: the redelivery backoff after the first failed delivery.
    pub retry_backoff: Duration,
    /// `share.ordering`: whether the share group delivers records with the same key in order, by
    /// letting consumers acquire at most one of them at a time.
    pub orders_by_key: bool,
    /// `share.deliver.at.enable`: whether a record with a `keld-deliver-at` header is withheld from
    /// share consumers until the time in that header.
    pub delivers_at: bool,
}

impl ShareGroupConfig {
    /// Computes a share group's effective settings from the node's defaults and the group's
    /// `overrides`.
    pub fn resolve(node: &NodeConfig, overrides: &BTreeMap<String, String>) -> Self {
        let text = |name: &str| {
            let own = overrides.get(name).map(String::as_str);
            own.or_else(|| definition(Scope::Group, name)?.default).unwrap_or_default()
        };
        let number = |name| number(node, overrides, name).unwrap_or_default();
        Self {
            record_lock_duration_ms: number("share.record.lock.duration.ms"),
            delivery_count_limit: number("share.delivery.count.limit"),
            max_record_locks: number("share.partition.max.record.locks"),
            reads_committed: text("share.isolation.level") == "read_committed",
            offset_reset: match text("share.auto.offset.reset") {
                "earliest" => ShareOffsetReset::Earliest,
                text => text
                    .strip_prefix("by_duration:")
                    .and_then(iso_duration)
                    .map_or(ShareOffsetReset::Latest, ShareOffsetReset::ByDuration),
            },
            dead_letters: Some(text("errors.deadletterqueue.topic.name").trim())
                .filter(|name| !name.is_empty())
                .map(TopicName::new),
            copies_dead_letters: text("errors.deadletterqueue.copy.record.enable").trim() == "true",
            allows_renewal: text("share.renew.acknowledge.enable").trim() != "false",
            retry_backoff: Duration::from_millis(
                text("share.retry.backoff.ms").trim().parse().unwrap_or(0),
            ),
            orders_by_key: text("share.ordering") == "key",
            delivers_at: text("share.deliver.at.enable").trim() == "true",
        }
    }
}

/// Parses an ISO 8601 duration (`PnDTnHnMn.nS`).
fn iso_duration(text: &str) -> Option<Duration> {
    let mut seconds = 0.0;
    let mut number = String::new();
    for character in text.strip_prefix(['P', 'p'])?.chars() {
        let unit = match character.to_ascii_uppercase() {
            'T' => continue,
            'D' => 86_400.0,
            'H' => 3_600.0,
            'M' => 60.0,
            'S' => 1.0,
            digit => {
                number.push(digit);
                continue;
            }
        };
        seconds += std::mem::take(&mut number).parse::<f64>().ok()? * unit;
    }
    Duration::try_from_secs_f64(seconds).ok().filter(|_| number.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::Properties;

    fn resolved(overrides: &[(&str, &str)]) -> ShareGroupConfig {
        let mut properties = Properties::new();
        for (name, value) in [
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@localhost:9093"),
        ] {
            properties.set(name, value);
        }
        let node = NodeConfig::from_properties(&properties).expect("a valid configuration");
        let pairs = overrides.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        ShareGroupConfig::resolve(&node, &pairs.collect())
    }

    #[test]
    fn a_group_inherits_broker_defaults_unless_it_overrides_them() {
        let config = resolved(&[]);
        assert_eq!((config.record_lock_duration_ms, config.delivery_count_limit), (30_000, 5));
        assert_eq!((config.max_record_locks, config.reads_committed), (2_000, false));
        assert_eq!((config.offset_reset, config.allows_renewal), (ShareOffsetReset::Latest, true));
        let config = resolved(&[
            ("share.record.lock.duration.ms", "90000"),
            ("share.isolation.level", "read_committed"),
            ("share.auto.offset.reset", "by_duration:P1DT2H3M4.5S"),
            ("share.renew.acknowledge.enable", "false"),
            ("share.retry.backoff.ms", "1500"),
            ("share.ordering", "key"),
        ]);
        assert_eq!(config.retry_backoff, Duration::from_millis(1_500));
        assert!(config.orders_by_key && !config.delivers_at);
        assert_eq!(config.record_lock_duration_ms, 60_000, "the broker's bound");
        assert!(config.reads_committed && !config.allows_renewal);
        let back = Duration::from_millis(((26 * 60 + 3) * 60 + 4) * 1_000 + 500);
        assert_eq!(config.offset_reset, ShareOffsetReset::ByDuration(back));
    }
}
