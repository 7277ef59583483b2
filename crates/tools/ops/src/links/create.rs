//! Checks the source cluster, then creates the link.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, ConfigOperation};
use keld_config::{LinkConfig, Properties, link_option};
use keld_env::Env;
use keld_links::{NameFilter, ProblemKind, is_cluster_internal};
use keld_types::TopicName;
use serde::Serialize;

use super::read_link_state::{self, all_brokers};
use crate::command_error::Failure;
use crate::jaas_config::{self, KERBEROS_PROPERTIES};
use crate::node_requests;
use crate::shared_arguments::{java_client_config, other_cluster_admin};

/// How long creating a cluster link waits for its first mirror topics to appear.
const MIRRORS_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The timeout of requests to the cluster link's source cluster.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The definition of a cluster link to create, which mirrors topics from another cluster. Its lists
/// of names are comma-separated, and `*` in a name matches any characters.
#[derive(Clone, Debug)]
pub struct NewLink {
    /// The name of the cluster link to create.
    pub link: String,
    /// The bootstrap servers of the cluster to mirror from. They override the address in
    /// `source_properties`.
    pub from: Option<String>,
    /// The Kafka client properties for connecting to the cluster to mirror from. Only the address
    /// and the TLS and SASL settings are used.
    pub source_properties: Properties,
    /// The comma-separated name patterns of the topics to mirror.
    pub topics: String,
    /// The comma-separated name patterns of the topics to exclude from mirroring.
    pub exclude: String,
    /// The comma-separated name patterns of the consumer groups whose offsets the cluster link
    /// copies.
    pub groups: String,
    /// The comma-separated name patterns of the principals whose ACLs the cluster link copies.
    pub acls: String,
    /// The prefix added to a source topic's name to form the name of its mirror topic.
    pub prefix: String,
    /// Whether to mirror the definitions and positions of the source cluster's pipes.
    pub has_pipes: bool,
    /// The replication factor of the mirror topics. `None` uses the cluster's default.
    pub replication_factor: Option<i16>,
    /// Whether to create the cluster link without first contacting its source cluster.
    pub skip_source_check: bool,
    /// Whether to only validate the cluster link, without creating it.
    pub dry_run: bool,
}

/// A source topic and the name of its mirror.
#[derive(Clone, Debug, Serialize)]
pub struct PlannedMirror {
    topic: String,
    partitions: usize,
    mirror: String,
}

/// The result of creating a cluster link.
#[derive(Clone, Debug)]
pub struct CreatedLink {
    /// The source topics that the new cluster link mirrors. Empty if the source cluster was not
    /// contacted.
    pub mirrors: Vec<PlannedMirror>,
    /// The problems that the brokers reported while starting the new cluster link.
    pub warnings: Vec<String>,
}

/// The ID of a cluster link's source cluster, and the topics selected for mirroring with their
/// partition counts.
struct SourceSummary {
    cluster_id: String,
    topics: Vec<(TopicName, usize)>,
}

/// Creates a cluster link, and waits for its first mirror topics to appear.
pub async fn create(admin: &Admin, create: &NewLink) -> Result<CreatedLink, Failure> {
    let env = admin.client().env();
    let source = source_settings(env, create)?;
    let mut options: BTreeMap<String, String> =
        source.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    for (name, value) in [
        ("topics", &create.topics),
        ("topics.exclude", &create.exclude),
        ("groups", &create.groups),
        ("acls", &create.acls),
        ("prefix", &create.prefix),
    ] {
        options.insert(name.to_owned(), value.clone());
    }
    if create.has_pipes {
        options.insert("pipes".to_owned(), "true".to_owned());
    }
    if let Some(factor) = create.replication_factor {
        options.insert("replication.factor".to_owned(), factor.to_string());
    }
    let config = LinkConfig::new(&options).map_err(|error| Failure::usage(error.to_string()))?;
    node_requests::check_no_kafka(admin, "cluster links").await?;
    if read_link_state::links(admin).await?.contains_key(&create.link) {
        return Err(Failure::failed(format!("link {} already exists", create.link))
            .with_hint(read_link_state::describe_hint(&create.link)));
    }
    let summary = if create.skip_source_check {
        None
    } else {
        Some(inspect_source(env, &source, &config).await?)
    };
    if let Some(summary) = &summary {
        options.insert("cluster.id".to_owned(), summary.cluster_id.clone());
    }
    let set = |(option, value): (String, String)| {
        (link_option(&create.link, &option), ConfigOperation::Set(value))
    };
    let changes = BTreeMap::from([(all_brokers(), options.into_iter().map(set).collect())]);
    for result in admin.alter_configs(&changes, create.dry_run).await?.into_values() {
        result?;
    }
    let mirrors = summary.iter().flat_map(|summary| &summary.topics).map(|(name, partitions)| {
        PlannedMirror {
            topic: name.to_string(),
            partitions: *partitions,
            mirror: format!("{}{name}", config.prefix),
        }
    });
    let mirrors: Vec<PlannedMirror> = mirrors.collect();
    let warnings = match create.dry_run {
        true => Vec::new(),
        false => wait_for_mirrors(env, admin, &create.link, mirrors.len()).await?,
    };
    Ok(CreatedLink { mirrors, warnings })
}

/// Waits until every expected topic is mirrored or has a reported problem. Returns warnings.
async fn wait_for_mirrors(
    env: &Env,
    admin: &Admin,
    link: &str,
    expected: usize,
) -> Result<Vec<String>, Failure> {
    let deadline = env.clock.monotonic() + MIRRORS_TIMEOUT;
    loop {
        let status = read_link_state::status(admin, link, &read_link_state::Mirrors::new()).await?;
        if !status.problem.is_empty() {
            return Ok(vec![format!("warning: {}", status.problem)]);
        }
        let started = status.mirrors.iter().filter(|(topic, partitions)| {
            !status.topic_problems.contains_key(*topic)
                && partitions
                    .values()
                    .all(|partition| partition.lag.or(partition.confirmation_age).is_some())
        });
        let is_settled = started.count() + status.topic_problems.len() >= expected;
        if is_settled || env.clock.monotonic() >= deadline {
            let mut warnings = Vec::new();
            let (taken, mut others): (Vec<_>, Vec<_>) =
                status.topic_problems.iter().partition(|it| it.1.kind == ProblemKind::Conflict);
            match taken.as_slice() {
                [(first, _), _, _, _, ..] => warnings.push(format!(
                    "warning: {first} and {} more topics are not mirrored, because writable topics of \
                     this cluster have their names; see `keld link describe {link}`, and on a former \
                     primary run `keld link failback {link}`",
                    taken.len() - 1
                )),
                _ => others.extend(taken),
            }
            for (topic, problem) in others {
                warnings.push(format!("warning: {topic} is not mirrored: {}", problem.message));
            }
            let mut unconfirmed = status.partitions().filter(|it| it.confirmation_age.is_none());
            if let Some(it) = unconfirmed.find(|it| !it.problem.is_empty()) {
                warnings.push(format!("warning: {}-{}: {}", it.topic, it.index, it.problem));
            }
            return Ok(warnings);
        }
        env.clock.sleep_until(env.clock.monotonic() + POLL_INTERVAL).await;
    }
}

/// Builds the settings with which the brokers connect to a cluster link's source cluster. The
/// contents of PEM files are embedded, because the brokers cannot read this machine's files.
fn source_settings(env: &Env, create: &NewLink) -> Result<Properties, Failure> {
    let mut settings = Properties::new();
    // The JAAS file of `KAFKA_OPTS` holds the user's own credentials, which a link must not store.
    let mut given = jaas_config::complete(&create.source_properties, "")?;
    for name in KERBEROS_PROPERTIES {
        given.remove(name);
    }
    for (name, value) in given.iter() {
        let is_needed = ["ssl.", "sasl.", "security.protocol", "bootstrap.servers"];
        if is_needed.iter().any(|known| name.starts_with(known)) {
            settings.set(name, value);
        }
    }
    if let Some(servers) = &create.from {
        settings.set("bootstrap.servers", servers.as_str());
    }
    if !settings.contains("bootstrap.servers") {
        return Err(Failure::usage("specify the source's brokers: --from HOST:PORT"));
    }
    keld_transport::tls::inline_stores(&*env.disk, &mut settings)
        .map_err(|error| Failure::failed(error.0))?;
    Ok(settings)
}

async fn inspect_source(
    env: &Env,
    settings: &Properties,
    config: &LinkConfig,
) -> Result<SourceSummary, Failure> {
    let servers = settings.get("bootstrap.servers").unwrap_or_default();
    let mut client = java_client_config(servers, settings, "keld")?;
    // Use only the credentials that the brokers will have.
    client.protection = config.protection.clone();
    client.api_timeout = SOURCE_TIMEOUT;
    let source = other_cluster_admin(env, client);
    let metadata = source.client().refresh_all().await.map_err(|error| {
        Failure::failed(format!("cannot reach the source: {error}"))
            .with_hint("if only the brokers can reach it, add --unseen")
    })?;
    let own = metadata.topics.values();
    let own = own.filter(|topic| !topic.is_internal && !is_cluster_internal(&topic.name));
    let names: Vec<&str> = own.clone().map(|topic| topic.name.as_str()).collect();
    let choice = NameFilter::new(&config.topics, &config.topics_exclude);
    let unmatched: Vec<&str> = choice.idle(&names).into_iter().filter(|it| *it != "*").collect();
    if !unmatched.is_empty() {
        return Err(Failure::failed(format!("the source has no topic {}", unmatched.join(", ")))
            .with_hint("if the topic will be created later, add --unseen"));
    }
    let selected = own.filter(|topic| choice.has(topic.name.as_str()));
    Ok(SourceSummary {
        cluster_id: metadata.cluster_id.clone().unwrap_or_default(),
        topics: selected.map(|topic| (topic.name.clone(), topic.partitions.len())).collect(),
    })
}
