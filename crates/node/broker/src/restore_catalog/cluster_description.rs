//! Extracts the cluster description for the restore catalog from a metadata image, without secrets.

use super::broker_handles::overrides;
use crate::common::node_context::NodeContext;
use crate::controller_client::{AUDIT_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use crate::data_plane::replicas::settings::has_rounds;
use keld_catalog::{AclEntry, Configs, Metadata, Quota, Settings, Storage, TopicEntry};
use keld_config::{NodeConfig, Scope, TopicConfig, definition, describe_configs};
use keld_controller::is_excluded_from_copies;
use keld_links::{
    MirrorOptions, RESTORE_LINK, is_cluster_internal, is_link_option, is_origin_option,
};
use keld_metadata::{ClusterImage, TopicImage};
use keld_security::acl::Acl;
use keld_tiering::METADATA_TOPIC;
use keld_types::{ConfigResourceType, ErasureOption, TopicName};
use std::collections::BTreeSet;

pub(super) use crate::data_plane::replicas::settings::SCHEMAS_TOPIC;

pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// The topic configs that decide which records a topic retains or can lose. The restore catalog
/// records their values even if they are inherited from the broker's defaults.
const INHERITED: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    MIN_ISR,
    "remote.storage.enable",
    "retention.bytes",
    "retention.ms",
];

/// Prefixes of the broker configs that the restore catalog omits because they are specific to one
/// cluster: its files, listeners and operations in progress.
const LOCAL_BROKER_OPTIONS: [&str; 11] = [
    "cordoned.",
    "keld.balancer.demoted.",
    "keld.balancer.drained.",
    "keld.balancer.state.",
    "keld.topic.purged.",
    "listener",
    "rlmm.",
    "rsm.",
    "sasl.",
    "ssl.",
    "metric",
];

/// The internal topics with users' state that the catalog omits, each with its content.
const UNCOPIED_TOPICS: [(&str, &str); 3] = [
    (AUDIT_TOPIC, "the audit log"),
    (keld_definitions::PIPES_TOPIC, "pipes"),
    (SHARE_STATE_TOPIC, "the acknowledgements of share groups after their start offsets"),
];

/// Whether a restore is filling the topic.
pub(crate) fn is_restoring(image: &ClusterImage, topic: &TopicName) -> bool {
    MirrorOptions::of(overrides(image, topic)).link.as_deref() == Some(RESTORE_LINK)
}

/// How a topic's records are kept in the object store: tiered, copied or not at all. `None` if the
/// restore catalog omits the topic. Internal topics are omitted, because they describe this cluster
/// or, in the case of pipes, contain passwords.
pub(crate) fn storage_of(
    node: &NodeConfig,
    image: &ClusterImage,
    topic: &TopicName,
) -> Option<Storage> {
    if is_cluster_internal(topic) || topic.as_str() == AUDIT_TOPIC || is_restoring(image, topic) {
        return None;
    }
    let resolved = overrides(image, topic).map(|overrides| TopicConfig::resolve(node, overrides));
    let config = resolved.as_ref().unwrap_or(&node.topic_defaults);
    let is_excluded = || is_excluded_from_copies(node, image, topic.as_str());
    Some(if config.cleanup_policy.compact && !is_excluded() {
        Storage::Copied
    } else if config.tiering.enabled {
        Storage::Tiered
    } else {
        Storage::Local
    })
}

/// This cluster's defaults for the topic configs that decide retention, which are listed in
/// `INHERITED`.
pub(super) fn topic_defaults(node_context: &NodeContext) -> Configs {
    let (layers, config) = (node_context.layers(), node_context.config());
    let entries = describe_configs::topic(&layers, &config, &Configs::new(), |name| {
        INHERITED.contains(&name)
    });
    entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect()
}

/// Describes the cluster in `image` for the restore catalog, without deleted topics.
pub(super) fn metadata(node_context: &NodeContext, image: &ClusterImage) -> Metadata {
    let (node, defaults) = (node_context.config(), topic_defaults(node_context));
    let topics = image.topic_ids.values().filter_map(|id| image.topics.get(id));
    let acls = image.acls.values().filter_map(Acl::from_record).map(|acl| AclEntry {
        resource_type: acl.resource_type.name().to_owned(),
        pattern: acl.pattern.name().to_owned(),
        name: acl.name,
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.name().to_owned(),
        permission: acl.permission.name().to_owned(),
    });
    let users: BTreeSet<&String> = image.scram.keys().map(|(_, user)| user).collect();
    Metadata {
        cluster_id: node_context.cluster_id.to_string(),
        topics: topics.filter_map(|topic| topic_entry(&node, image, topic, &defaults)).collect(),
        deleted_topics: Vec::new(),
        acls: acls.collect(),
        settings: settings(image),
        scram_users: users.into_iter().cloned().collect(),
        omitted: omitted(image),
        metadata_offset: 0,
        previous_ms: None,
        precedes_marks: false,
    }
}

/// The names of what users have set up in the cluster, but the catalog does not hold.
fn omitted(image: &ClusterImage) -> Vec<String> {
    let mut names = BTreeSet::new();
    for (resource, configs) in image.configs.iter() {
        let name = &resource.name;
        match resource.resource_type {
            ConfigResourceType::Broker if !name.is_empty() => {
                names.extend(
                    configs.keys().map(|option| format!("option {option} of broker {name}")),
                );
            }
            ConfigResourceType::Broker => {
                let lost = configs.keys().filter(|option| !is_portable(Scope::Broker, option));
                names.extend(lost.filter_map(|option| omitted_option(option)));
            }
            ConfigResourceType::ClientMetrics => {
                names.insert(format!("client metrics subscription {name}"));
            }
            _restored => {}
        }
    }
    names.retain(|name| !name.contains(".throttled.rate "));

    for (topic, content) in UNCOPIED_TOPICS {
        names.extend(image.topic(&TopicName::new(topic)).map(|_| content.to_owned()));
    }
    let skipped = image.topic_ids.keys().filter(|topic| is_cluster_internal(topic));
    let of_users = skipped.filter(|topic| !is_built_in(topic.as_str()));
    names.extend(of_users.map(|topic| format!("topic {topic}")));
    if !image.delegation_tokens.is_empty() {
        names.insert("delegation tokens".to_owned());
    }
    names.into_iter().collect()
}

/// Whether the cluster itself creates `topic`, whose name starts with `__`.
fn is_built_in(topic: &str) -> bool {
    topic.starts_with("__keld_")
        || topic == keld_definitions::sql::STANDBY_TOPIC
        || [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC, METADATA_TOPIC].contains(&topic)
}

/// Names a cluster-wide option that is not restored. `None` if it records an operation in progress.
fn omitted_option(option: &str) -> Option<String> {
    if let Some((link, _)) = option.strip_prefix("keld.link.").and_then(|it| it.split_once('.')) {
        return Some(format!("cluster link {link}"));
    }
    let is_state = ["keld.balancer.", "keld.topic.purged."].iter().any(|it| option.starts_with(it));
    (!is_state && !option.ends_with(".throttled.rate")).then(|| format!("broker option {option}"))
}

fn topic_entry(
    node: &NodeConfig,
    image: &ClusterImage,
    topic: &TopicImage,
    defaults: &Configs,
) -> Option<TopicEntry> {
    let storage = storage_of(node, image, &topic.name)?;
    let mut configs = overrides(image, &topic.name).cloned().unwrap_or_default();
    let erasures = pending_erasures(&configs);
    configs.retain(|name, _| {
        is_origin_option(name)
            || (!is_link_option(name)
                && !name.ends_with(".throttled.replicas")
                && definition(Scope::Topic, name).is_some())
    });
    let mut inherited = defaults.clone();
    inherited.retain(|name, _| !configs.contains_key(name));
    // A reassignment adds replicas before it removes any.
    let partitions = topic.partitions.values();
    let replicas =
        partitions.map(|it| it.replicas.len().saturating_sub(it.removing_replicas.len()));
    Some(TopicEntry {
        name: topic.name.to_string(),
        id: topic.id.into(),
        partitions: i32::try_from(topic.partitions.len()).ok()?,
        replicas: i16::try_from(replicas.max()?).ok()?,
        storage,
        is_object: has_rounds(node, image, &topic.name),
        configs,
        inherited,
        erasures,
        delete_grace_ms: node.topics.delete_grace_ms,
    })
}

/// The options of the erasure lists whose records the store may still have.
fn pending_erasures(configs: &Configs) -> Configs {
    let lists = ErasureOption::lists(configs.keys().map(String::as_str));
    let pending = lists.into_iter().filter(|(_, is_confirmed)| !is_confirmed);
    let options =
        pending.filter_map(|(id, _)| configs.get_key_value(&ErasureOption::List(id).name()));
    options.map(|(name, value)| (name.clone(), value.clone())).collect()
}

/// The dynamic broker configs, group configs and quotas in `image` that can be restored into
/// another cluster.
pub(super) fn settings(image: &ClusterImage) -> Settings {
    let mut settings = Settings::default();
    for (resource, configs) in image.configs.iter() {
        let portable = |scope| -> Configs {
            let configs = configs.iter().filter(|(name, _)| is_portable(scope, name));
            configs.map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        match resource.resource_type {
            ConfigResourceType::Broker if resource.name.is_empty() => {
                settings.brokers = portable(Scope::Broker);
            }
            ConfigResourceType::Group => {
                settings.groups.insert(resource.name.clone(), portable(Scope::Group));
            }
            _other => {}
        }
    }
    let quotas = image.client_quotas.iter().map(|(entity, values)| Quota {
        entity: entity.pairs().iter().cloned().collect(),
        values: values.clone(),
    });
    settings.quotas = quotas.collect();
    settings
}

fn is_portable(scope: Scope, name: &str) -> bool {
    // An unknown option counts as a secret.
    !describe_configs::is_secret(scope, name)
        && !is_link_option(name)
        && name != keld_config::SHUTDOWN_QUEUE
        && !name.ends_with(".throttled.rate")
        && !LOCAL_BROKER_OPTIONS.iter().any(|prefix| name.starts_with(prefix))
}
