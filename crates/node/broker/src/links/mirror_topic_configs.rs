//! Chooses the topic settings that a mirror takes from its source.

use keld_client::ConfigEntry;
use keld_config::{LinkConfig, Scope};
use keld_links::is_link_option;
use keld_metadata::ConfigMap;

/// The `config_source` of a value that is set on the topic itself.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

/// The topic configs that decide which records are retained. A mirror topic copies their effective
/// values, even those inherited from the source cluster's broker defaults, so that this cluster's
/// defaults never delete records that the source keeps.
const RETENTION: [&str; 6] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
];

/// The `config_source` of a built-in default.
const DEFAULT_CONFIG: i8 = 5;

/// The topic configs that decide which records are accepted. A mirror also copies those that the
/// source's brokers set, so that it accepts the same records after a promotion.
const LIMITS: [&str; 3] =
    ["max.message.bytes", "message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];

const INITIAL_TIERING: [&str; 3] =
    ["remote.storage.enable", "local.retention.ms", "local.retention.bytes"];

/// The prefixes of the topic configs of tiered storage.
const TIERING_PREFIXES: [&str; 3] = ["remote.", "local.retention.", "keld.remote."];

/// Config changes for a mirror topic, as pairs of name and new value. A value of `None` removes the
/// config.
pub(super) type Changes = Vec<(String, Option<String>)>;

/// Computes the configs of a new mirror topic from `entries`, the configs of its topic in the
/// source cluster.
pub(super) fn for_mirror(link: &LinkConfig, entries: &[ConfigEntry]) -> ConfigMap {
    let synced = entries.iter().filter(|entry| {
        let name = entry.name.as_str();
        let is_copied = entry.source == DYNAMIC_TOPIC_CONFIG
            || RETENTION.contains(&name)
            || (LIMITS.contains(&name) && entry.source != DEFAULT_CONFIG);
        // `keld topic rename` sets this just before it deletes the source topic.
        let is_fence = name == "max.message.bytes" && entry.value.as_deref() == Some("0");
        is_copied && !is_fence && is_synced(link, name)
    });
    synced.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
}

/// The tiered storage configs that a new mirror starts with, in a cluster that has tiered storage.
/// They are not synchronized afterwards, because each cluster has its own store and disks.
pub(super) fn initial_tiering(link: &LinkConfig, entries: &[ConfigEntry]) -> ConfigMap {
    let copied = entries.iter().filter(|entry| {
        INITIAL_TIERING.contains(&entry.name.as_str())
            && entry.source == DYNAMIC_TOPIC_CONFIG
            && !link.configs_exclude.contains(&entry.name)
    });
    copied.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
}

/// The config changes that make a mirror topic's overrides, `own`, match the source topic's
/// `entries`. A local `keld.*` override is never removed, because the source cluster may not
/// support it.
pub(super) fn changes(link: &LinkConfig, own: &ConfigMap, entries: &[ConfigEntry]) -> Changes {
    let wanted = for_mirror(link, entries);
    let set = wanted.iter().filter(|(name, value)| own.get(*name) != Some(*value));
    let set = set.map(|(name, value)| (name.clone(), Some(value.clone())));
    let removed = own.keys().filter(|name| {
        is_synced(link, name) && !name.starts_with("keld.") && !wanted.contains_key(*name)
    });
    set.chain(removed.map(|name| (name.clone(), None))).collect()
}

fn is_synced(link: &LinkConfig, name: &str) -> bool {
    keld_config::definition(Scope::Topic, name).is_some()
        && !is_link_option(name)
        && name != keld_config::WRITE_FENCE
        && !TIERING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        && !link.configs_exclude.iter().any(|excluded| excluded == name)
}
