//! Presents a cluster image as directories and files, with Kafka's names and contents.

use std::collections::BTreeMap;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use keld_metadata::{
    BrokerRegistration, ClusterImage, LeaderRecoveryState, PartitionRegistration, Provenance,
    QuotaEntity, TopicImage,
};
use keld_security::acl::{AclOperation, PatternType, Permission, ResourceType};
use keld_security::sasl::scram::ScramHash;
use keld_wire::metadata_records::{
    AccessControlEntryRecord, DelegationTokenRecord, RegisterControllerRecord,
    UserScramCredentialRecord,
};

use crate::scripts::KAFKA_VERSION;
use crate::scripts::configs::format_java_double;
use keld_ops::shared_arguments::joined;

/// An entry of the virtual file tree in which `kafka-metadata-shell` shows cluster metadata: a
/// directory or a text file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Node {
    Folder(BTreeMap<String, Node>),
    Text(String),
}

fn dir<N: Into<String>>(children: impl IntoIterator<Item = (N, Node)>) -> Node {
    Node::Folder(children.into_iter().map(|(name, child)| (name.into(), child)).collect())
}

fn text(text: impl ToString) -> Node {
    Node::Text(text.to_string())
}

/// Builds the virtual file tree of `kafka-metadata-shell`. It contains the cluster's metadata and
/// the tool's version.
pub(super) fn tree(image: &ClusterImage) -> Node {
    let local = dir([("version", text(KAFKA_VERSION)), ("commitId", text("unknown"))]);
    dir([("local", local), ("image", of_image(image))])
}

fn of_image(image: &ClusterImage) -> Node {
    let brokers =
        image.brokers.iter().map(|(id, broker)| (id.to_string(), text(broker_text(broker))));
    let controllers =
        image.controllers.iter().map(|(id, known)| (id.to_string(), text(controller_text(known))));
    let topics = |name: fn(&TopicImage) -> String| {
        dir(image.topics.values().map(move |topic| (name(topic), of_topic(topic))))
    };
    let configs = image.configs.iter().map(|(resource, settings)| {
        let kind = resource.resource_type.name();
        let of = if resource.name.is_empty() { "" } else { ":" };
        let settings = settings.iter().map(|(name, value)| (name.as_str(), text(value)));
        (format!("{kind}{of}{}", resource.name), dir(settings))
    });
    let quotas = image.client_quotas.iter().map(|(entity, quotas)| {
        let quotas =
            quotas.iter().map(|(name, value)| (name.as_str(), text(format_java_double(*value))));
        (entity_name(entity), dir(quotas))
    });
    let scram = ScramHash::ALL.map(|hash| {
        let users = image.scram.iter().filter(|((id, _), _)| *id == hash.id());
        let users = users.map(|((_, user), known)| (user.as_str(), text(credential_text(known))));
        (hash.mechanism(), dir(users))
    });
    let acls = image.acls.iter().map(|(id, acl)| (id.to_string(), text(acl_text(acl))));
    let tokens = image.delegation_tokens.iter();
    let tokens = tokens.map(|(id, token)| (id.as_str(), text(token_text(token))));
    let finalized = image.features.finalized.iter();
    let finalized = finalized.map(|(name, level)| (format!("finalized_{name}"), text(level)));
    let version = text(format!("Optional[{}]", image.features.metadata_version()));
    let features = finalized.chain([("metadataVersion".to_owned(), version)]);
    dir([
        ("provenance", text(provenance_text(&image.provenance))),
        ("features", dir(features)),
        ("cluster", dir([("brokers", dir(brokers)), ("controllers", dir(controllers))])),
        (
            "topics",
            dir([
                ("byName", topics(|topic| topic.name.to_string())),
                ("byId", topics(|topic| topic.id.to_string())),
            ]),
        ),
        ("configs", dir(configs)),
        ("clientQuotas", dir(quotas)),
        ("producerIds", dir([("nextProducerId", text(image.next_producer_id))])),
        ("acls", dir([("byId", dir(acls))])),
        ("scram", dir(scram)),
        ("delegationToken", dir(tokens)),
    ])
}

fn of_topic(topic: &TopicImage) -> Node {
    let partitions = topic.partitions.iter();
    let partitions = partitions.map(|(index, it)| (index.to_string(), text(partition_text(it))));
    let own = [("name", text(&topic.name)), ("id", text(topic.id))];
    dir(partitions.chain(own.map(|(name, node)| (name.to_owned(), node))))
}

/// A list as Java prints it.
fn list<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    format!("[{}]", joined(items, ", "))
}

fn partition_text(partition: &PartitionRegistration) -> String {
    let recovery = match partition.leader_recovery_state {
        LeaderRecoveryState::Recovered => "RECOVERED",
        LeaderRecoveryState::Recovering => "RECOVERING",
    };
    format!(
        "PartitionRegistration(replicas={}, directories={}, isr={}, removingReplicas={}, \
         addingReplicas={}, elr={}, lastKnownElr={}, leader={}, leaderRecoveryState={recovery}, \
         leaderEpoch={}, partitionEpoch={})",
        list(&partition.replicas),
        list(&partition.directories),
        list(&partition.isr),
        list(&partition.removing_replicas),
        list(&partition.adding_replicas),
        list(&partition.elr),
        list(&partition.last_known_elr),
        partition.leader,
        partition.leader_epoch,
        partition.partition_epoch,
    )
}

/// Formats listeners, given as name, host, port and security protocol ID, sorted by name.
fn endpoints<'a>(known: impl Iterator<Item = (&'a str, &'a str, u16, i16)>) -> String {
    let mut known: Vec<_> = known.collect();
    known.sort_unstable();
    let shown = known.into_iter().map(|(name, host, port, protocol)| {
        let protocol = match protocol {
            0 => "PLAINTEXT",
            1 => "SSL",
            2 => "SASL_PLAINTEXT",
            _ => "SASL_SSL",
        };
        format!(
            "Endpoint(listenerName='{name}', securityProtocol={protocol}, host='{host}', port={port})"
        )
    });
    list(shown)
}

fn ranges<'a>(known: impl Iterator<Item = (&'a str, i16, i16)>) -> String {
    let mut known: Vec<_> = known.collect();
    known.sort_unstable();
    let shown = known.into_iter().map(|(name, min, max)| match max {
        _ if min == max => format!("{name}: {min}"),
        i16::MAX => format!("{name}: {min}+"),
        _ => format!("{name}: {min}-{max}"),
    });
    format!("{{{}}}", joined(shown, ", "))
}

fn broker_text(broker: &BrokerRegistration) -> String {
    let listeners = broker.endpoints.iter();
    let listeners = listeners.map(|it| (&*it.name, &*it.host, it.port, it.security_protocol));
    let features = broker.features.iter().map(|(name, range)| (&**name, range.min, range.max));
    let rack = broker.rack.as_ref();
    format!(
        "BrokerRegistration(id={}, epoch={}, incarnationId={}, listeners={}, supportedFeatures={}, \
         rack={}, fenced={}, inControlledShutdown={}, isMigratingZkBroker={}, directories={}, \
         cordonedDirectories={})",
        broker.id,
        broker.epoch,
        broker.incarnation_id,
        endpoints(listeners),
        ranges(features),
        rack.map_or_else(|| "Optional.empty".to_owned(), |rack| format!("Optional[{rack}]")),
        broker.fenced,
        broker.in_controlled_shutdown,
        broker.is_migrating_zk_broker,
        list(&broker.directories),
        list(broker.cordoned_directories.iter().flatten()),
    )
}

fn controller_text(controller: &RegisterControllerRecord) -> String {
    let listeners = controller.end_points.iter();
    let listeners = listeners.map(|it| (&*it.name, &*it.host, it.port, it.security_protocol));
    let features = controller.features.iter();
    let features =
        features.map(|it| (&*it.name, it.min_supported_version, it.max_supported_version));
    format!(
        "ControllerRegistration(id={}, incarnationId={}, zkMigrationReady={}, listeners={}, \
         supportedFeatures={})",
        controller.controller_id,
        controller.incarnation_id,
        controller.zk_migration_ready,
        endpoints(listeners),
        ranges(features),
    )
}

fn acl_text(acl: &AccessControlEntryRecord) -> String {
    let unknown = || "UNKNOWN".to_owned();
    let resource = ResourceType::from_code(acl.resource_type);
    let pattern = PatternType::from_code(acl.pattern_type);
    let operation = AclOperation::from_code(acl.operation);
    let permission = Permission::from_code(acl.permission_type);
    format!(
        "StandardAcl[resourceType={}, resourceName={}, patternType={}, principal={}, host={}, \
         operation={}, permissionType={}]",
        resource.map_or_else(unknown, |word| word.to_string()),
        acl.resource_name,
        pattern.map_or_else(unknown, |word| word.to_string()),
        acl.principal,
        acl.host,
        operation.map_or_else(unknown, |word| word.to_string()),
        permission.map_or_else(unknown, |word| word.to_string()),
    )
}

fn credential_text(known: &UserScramCredentialRecord) -> String {
    format!(
        "ScramCredentialData(salt={}, storedKey={}, serverKey={}, iterations={})",
        hex::encode(&known.salt),
        hex::encode(&known.stored_key),
        hex::encode(&known.server_key),
        known.iterations
    )
}

fn token_text(token: &DelegationTokenRecord) -> String {
    format!(
        "DelegationTokenDatatokenId={}(owner={}(tokenRequester={}(renewers={}, issueTimestamp={}, \
         maxTimestamp={}), expiryTimestamp={}",
        token.token_id,
        token.owner,
        token.requester,
        joined(&token.renewers, " "),
        token.issue_timestamp,
        token.max_timestamp,
        token.expiration_timestamp
    )
}

/// Formats a quota entity as in `clientId(app)_user(anna)`, with its parts in Kafka's order. Parts
/// that name a default entity are omitted.
fn entity_name(entity: &QuotaEntity) -> String {
    let kinds = [("client-id", "clientId"), ("ip", "ip"), ("user", "user")];
    let parts = kinds.into_iter().filter_map(|(kind, shown)| {
        let mut pairs = entity.pairs().iter();
        let name = pairs.find(|(known, _)| known == kind)?.1.as_ref()?;
        let name = name.replace('\\', "\\\\").replace('(', "\\(").replace(')', "\\)");
        Some(format!("{shown}({name})"))
    });
    joined(parts, "_")
}

fn provenance_text(provenance: &Provenance) -> String {
    let time = Timestamp::from_millisecond(provenance.timestamp_ms).unwrap_or_default();
    let time = time.to_zoned_datetime(TimeZone::UTC).datetime();
    format!("offset {}, epoch {}, time {time}Z[UTC]", provenance.offset, provenance.epoch)
}
