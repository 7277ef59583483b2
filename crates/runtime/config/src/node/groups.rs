//! The broker's defaults for groups, and the bounds within which a group may override them.

use std::collections::BTreeMap;

use crate::parsed_values::Parsed;

/// The broker's default for a numeric group option, and the minimum and maximum that an individual
/// group may set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GroupRange {
    /// The broker's default for this group config option. It applies to groups that do not override
    /// it.
    pub default: i32,
    /// The smallest value to which a group may override this group config option.
    pub min: i32,
    /// The largest value to which a group may override this group config option.
    pub max: i32,
}

/// Broker-level group defaults and the bounds for per-group overrides.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDefaults {
    /// The shortest session timeout that a member of a classic consumer group may request, in
    /// milliseconds.
    pub min_session_timeout_ms: i32,
    /// The longest session timeout that a member of a classic consumer group may request, in
    /// milliseconds.
    pub max_session_timeout_ms: i32,
    /// How long the coordinator waits for more members to join a new or empty classic group before
    /// the first rebalance, in milliseconds.
    pub initial_rebalance_delay_ms: i32,
    /// The maximum number of members in a classic group.
    pub max_size: i32,
    /// How long the group coordinator accumulates records before it writes them, in milliseconds.
    /// With −1, the time adapts to the load.
    pub append_linger_ms: i32,
    /// `group.coordinator.threads`: Kafka's group coordinator thread count. Keld parses it but does
    /// not size its thread pools by it.
    pub coordinator_threads: i32,
    /// The default and bounds of each group option, such as `consumer.session.timeout.ms`.
    pub ranges: BTreeMap<&'static str, GroupRange>,
    /// Settings for KIP-848 consumer groups.
    pub consumer: ConsumerGroupDefaults,
    /// Settings for streams groups.
    pub streams: StreamsGroupDefaults,
}

/// Broker-level settings for streams groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StreamsGroupDefaults {
    /// Whether the rebalance protocol for Kafka Streams groups is enabled.
    pub is_offered: bool,
    /// The maximum number of members in a streams group.
    pub max_size: i32,
    /// The client tags used for rack-aware task assignment in streams groups that do not set their
    /// own.
    pub rack_aware_tags: Vec<String>,
    /// The changelog lag in records up to which a standby task of a streams group counts as caught
    /// up.
    pub acceptable_recovery_lag: i64,
}

/// Broker-level settings for KIP-848 consumer groups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerGroupDefaults {
    /// Whether the KIP-848 `consumer` rebalance protocol is enabled.
    pub is_offered: bool,
    /// The maximum number of members in a KIP-848 consumer group.
    pub max_size: i32,
    /// The names of the server-side partition assignors that consumer groups may use. The first is
    /// the default.
    pub assignors: Vec<&'static str>,
    /// Whether a non-empty classic group can be upgraded to a consumer group.
    pub allows_upgrade: bool,
    /// Whether a non-empty consumer group can be downgraded to a classic group.
    pub allows_downgrade: bool,
    /// The maximum interval between refreshes of regex subscriptions.
    pub regex_refresh_interval_ms: i32,
}

/// The only assignor for streams groups.
pub(crate) const STREAMS_ASSIGNOR: &str = "sticky";

pub(super) const CONSUMER_ASSIGNORS: &str = "group.consumer.assignors";

/// Resolves a consumer group assignor from its short name or Kafka class name.
pub(super) fn assignor(text: &str) -> Option<&'static str> {
    match text {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
            Some("uniform")
        }
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some("range"),
        _class => None,
    }
}

impl ConsumerGroupDefaults {
    fn new(parsed: &Parsed) -> Self {
        let policy = parsed.text("group.consumer.migration.policy").to_lowercase();
        let protocols = parsed.list("group.coordinator.rebalance.protocols");
        let assignors = parsed.list(CONSUMER_ASSIGNORS).iter();
        Self {
            is_offered: protocols.iter().any(|protocol| protocol == "consumer"),
            max_size: parsed.int("group.consumer.max.size"),
            assignors: assignors.filter_map(|text| assignor(text)).collect(),
            allows_upgrade: matches!(&*policy, "upgrade" | "bidirectional"),
            allows_downgrade: matches!(&*policy, "downgrade" | "bidirectional"),
            regex_refresh_interval_ms: parsed.int("group.consumer.regex.refresh.interval.ms"),
        }
    }
}

/// The numeric group options for which the broker's configuration sets a minimum and a maximum.
/// Each entry is `(group option, prefix, suffix)`. The broker options for the limits are normally
/// named `<prefix>min.<suffix>` and `<prefix>max.<suffix>`, such as
/// `group.consumer.min.session.timeout.ms`.
pub(crate) const GROUP_RANGES: [(&str, &str, &str); 16] = [
    ("consumer.session.timeout.ms", "group.consumer.", "session.timeout.ms"),
    ("consumer.heartbeat.interval.ms", "group.consumer.", "heartbeat.interval.ms"),
    ("consumer.assignment.interval.ms", "group.consumer.", "assignment.interval.ms"),
    ("share.session.timeout.ms", "group.share.", "session.timeout.ms"),
    ("share.heartbeat.interval.ms", "group.share.", "heartbeat.interval.ms"),
    ("share.assignment.interval.ms", "group.share.", "assignment.interval.ms"),
    ("share.record.lock.duration.ms", "group.share.", "record.lock.duration.ms"),
    ("share.delivery.count.limit", "group.share.", "delivery.count.limit"),
    ("share.partition.max.record.locks", "group.share.", "partition.max.record.locks"),
    ("streams.session.timeout.ms", "group.streams.", "session.timeout.ms"),
    ("streams.heartbeat.interval.ms", "group.streams.", "heartbeat.interval.ms"),
    ("streams.assignment.interval.ms", "group.streams.", "assignment.interval.ms"),
    ("streams.num.standby.replicas", "group.streams.", "num.standby.replicas"),
    ("streams.initial.rebalance.delay.ms", "group.streams.", "initial.rebalance.delay.ms"),
    ("streams.task.offset.interval.ms", "group.streams.", "task.offset.interval.ms"),
    ("streams.num.warmup.replicas", "group.streams.", "num.warmup.replicas"),
];

/// The names of the broker options that hold a group option's minimum and maximum, if any.
pub(crate) fn bound_names(
    option: &str,
    prefix: &str,
    end: &str,
) -> (Option<String>, Option<String>) {
    match option {
        "streams.num.standby.replicas" => (None, Some(format!("{prefix}max.standby.replicas"))),
        "streams.num.warmup.replicas" => (None, Some(format!("{prefix}max.warmup.replicas"))),
        "streams.task.offset.interval.ms" => (Some(format!("{prefix}min.{end}")), None),
        "streams.initial.rebalance.delay.ms" => (None, None),
        _ => (Some(format!("{prefix}min.{end}")), Some(format!("{prefix}max.{end}"))),
    }
}

impl GroupDefaults {
    pub(super) fn new(parsed: &Parsed) -> Self {
        let ranges = GROUP_RANGES.into_iter().map(|(option, prefix, end)| {
            let (min, max) = bound_names(option, prefix, end);
            let range = GroupRange {
                default: parsed.int(&format!("{prefix}{end}")),
                min: min.map_or(0, |name| parsed.int(&name)),
                max: max.map_or(i32::MAX, |name| parsed.int(&name)),
            };
            (option, range)
        });
        let protocols = parsed.list("group.coordinator.rebalance.protocols");
        Self {
            min_session_timeout_ms: parsed.int("group.min.session.timeout.ms"),
            max_session_timeout_ms: parsed.int("group.max.session.timeout.ms"),
            initial_rebalance_delay_ms: parsed.int("group.initial.rebalance.delay.ms"),
            max_size: parsed.int("group.max.size"),
            append_linger_ms: parsed.int("group.coordinator.append.linger.ms"),
            coordinator_threads: parsed.int("group.coordinator.threads"),
            ranges: ranges.collect(),
            consumer: ConsumerGroupDefaults::new(parsed),
            streams: StreamsGroupDefaults {
                is_offered: protocols.iter().any(|protocol| protocol == "streams"),
                max_size: parsed.int("group.streams.max.size"),
                rack_aware_tags: parsed.list("group.streams.rack.aware.assignment.tags").to_vec(),
                acceptable_recovery_lag: parsed.long("group.streams.acceptable.recovery.lag"),
            },
        }
    }
}
