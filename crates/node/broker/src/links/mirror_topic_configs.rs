//! Chooses the topic settings that a mirror takes from its source.

use keld_client::ConfigEntry;
use keld_config::{DURABILITY, LinkConfig, Scope, is_object_topic, links_of};
use keld_links::{MIRROR_LINK, is_link_option};
use keld_metadata::{ClusterImage, ConfigMap, ConfigResource};

/// The topic configs that decide which records are retained. A mirror topic copies their effective
/// values, even those inherited from the source cluster's broker defaults, so that this cluster's
/// defaults never delete records that the source keeps.
pub(super) const RETENTION: [&str; 6] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
];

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
        let is_copied = entry.is_topic_override()
            || RETENTION.contains(&name)
            || (LIMITS.contains(&name) && !entry.is_default());
        // `keld topic rename` sets this just before it deletes the source topic.
        let is_fence = name == "max.message.bytes" && entry.value.as_deref() == Some("0");
        is_copied && !is_fence && is_synced(link, name)
    });
    let mut configs: ConfigMap =
        synced.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect();

    // This cluster may have no store, and mirrored transactions have no commit notes.
    if is_object_topic(&configs) {
        configs.insert(DURABILITY.to_owned(), "fsync".to_owned());
    }
    configs
}

/// The tiered storage configs that a new mirror starts with, in a cluster that has tiered storage.
/// They are not synchronized afterwards, because each cluster has its own store and disks.
pub(super) fn initial_tiering(link: &LinkConfig, entries: &[ConfigEntry]) -> ConfigMap {
    let copied = entries.iter().filter(|entry| {
        INITIAL_TIERING.contains(&entry.name.as_str())
            && entry.is_topic_override()
            && !link.configs_exclude.contains(&entry.name)
    });
    copied.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?))).collect()
}

/// The config changes that make a mirror topic's overrides, `own`, match the source topic's
/// `entries`. A local `keld.*` override is never removed, because the source cluster may not
/// support it. A mirror that is an object topic stays one, as the old source does in a failback.
pub(super) fn changes(link: &LinkConfig, own: &ConfigMap, entries: &[ConfigEntry]) -> Changes {
    let mut wanted = for_mirror(link, entries);
    if is_object_topic(own) {
        wanted.remove(DURABILITY);
    }

    let set = wanted.iter().filter(|(name, value)| own.get(*name) != Some(*value));
    let set = set.map(|(name, value)| (name.clone(), Some(value.clone())));
    let removed = own.keys().filter(|name| {
        is_synced(link, name) && !name.starts_with("keld.") && !wanted.contains_key(*name)
    });
    set.chain(removed.map(|name| (name.clone(), None))).collect()
}

/// The retention and compaction settings that a link maintains on `topic`. Empty for other topics.
pub(crate) fn copied_retention(image: &ClusterImage, topic: &str) -> ConfigMap {
    let Some(own) = image.config(&ConfigResource::topic(topic)) else { return ConfigMap::new() };
    let link = own.get(MIRROR_LINK).and_then(|name| {
        let options = image.config(&ConfigResource::broker_default())?;
        links_of(options).remove(name.trim())
    });
    let Some(link) = link else { return ConfigMap::new() };

    // The link's other options need not be valid on a controller.
    let excluded = link.get("configs.exclude").map_or("", String::as_str);
    let names =
        RETENTION.into_iter().filter(|name| excluded.split(',').all(|it| it.trim() != *name));
    names.filter_map(|name| Some((name.to_owned(), own.get(name)?.clone()))).collect()
}

fn is_synced(link: &LinkConfig, name: &str) -> bool {
    keld_config::definition(Scope::Topic, name).is_some()
        && !is_link_option(name)
        && name != keld_config::WRITE_FENCE
        && !TIERING_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        && !link.configs_exclude.iter().any(|excluded| excluded == name)
}
