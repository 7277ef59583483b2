//! `keld link create`: checks the source cluster, then creates the link.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use keld_client::{Admin, ConfigOperation};
use keld_config::{LinkConfig, Properties, link_option};
use keld_env::Env;
use keld_links::{NameFilter, is_cluster_internal};
use keld_types::TopicName;
use serde_json::json;

use super::describe;
use super::query::{self, all_brokers};
use crate::verbs::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::files;
use keld_ops::shared::{admin, client_config};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

/// How long the command waits for the first mirrors.
const MIRRORS_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The timeout of requests to the source.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(
    after_help = "Topics that start with __ are not mirrored; _schemas is mirrored like any other topic.\nRequires ALTER and ALTER_CONFIGS on the cluster.\nExample:\n  keld link create west --from kafka-1:9092 --from-config west.properties --topics 'orders*' --dry-run"
)]
pub(in crate::verbs) struct Create {
    /// Link name: letters, digits, - and _.
    link: String,
    /// Bootstrap servers of the source, host:port, comma separated.
    #[arg(long, value_name = "SERVERS")]
    from: Option<String>,
    /// Client properties file with the TLS and SASL settings for the source.
    #[arg(long, value_name = "FILE")]
    from_config: Option<String>,
    /// Topics to mirror, comma separated, * matches any characters.
    #[arg(long, value_name = "NAMES", default_value = "*")]
    topics: String,
    /// Topics to exclude.
    #[arg(long, value_name = "NAMES", default_value = "")]
    exclude: String,
    /// Groups whose offsets are copied; empty for none.
    #[arg(long, value_name = "NAMES", default_value = "*")]
    groups: String,
    /// Principals whose ACLs are copied, such as `User:*`; empty for none.
    #[arg(long, value_name = "PRINCIPALS", default_value = "")]
    acls: String,
    /// Prefix for mirror names, such as `west.`, so that both clusters can write.
    #[arg(long, default_value = "")]
    prefix: String,
    /// Replication factor of the mirrors; the cluster's default unless given.
    #[arg(long)]
    replication_factor: Option<i16>,
    /// Do not contact the source first, for example if only the brokers can reach it.
    #[arg(long)]
    unseen: bool,
    /// Validate the link and list the topics that would be mirrored.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// The source's cluster id and the selected topics with their partition counts.
struct SourceSummary {
    cluster_id: String,
    topics: Vec<(TopicName, usize)>,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, create: Create) -> Outcome {
    let source = source_settings(&create)?;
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
    if let Some(factor) = create.replication_factor {
        options.insert("replication.factor".to_owned(), factor.to_string());
    }
    let config = LinkConfig::new(&options).map_err(|error| Failure::usage(error.to_string()))?;
    let admin = create.connect.admin(env)?;
    if query::links(&admin).await?.contains_key(&create.link) {
        return Err(Failure::failed(format!("there is a link {} already", create.link))
            .with_hint(format!("see `keld link describe {}`", create.link)));
    }
    let seen =
        if create.unseen { None } else { Some(inspect_source(env, &source, &config).await?) };
    if let Some(seen) = &seen {
        options.insert("cluster.id".to_owned(), seen.cluster_id.clone());
    }
    let set = |(option, value): (String, String)| {
        (link_option(&create.link, &option), ConfigOperation::Set(value))
    };
    let changes = BTreeMap::from([(all_brokers(), options.into_iter().map(set).collect())]);
    for result in admin.alter_configs(&changes, create.dry_run).await?.into_values() {
        result?;
    }
    if create.dry_run {
        let mut rows = Rows::new(&["topic", "partitions", "mirror"]);
        for (name, partitions) in seen.iter().flat_map(|seen| &seen.topics) {
            let mirror = format!("{}{name}", config.prefix);
            rows.push(vec![json!(name.as_str()), json!(partitions), json!(mirror)]);
        }
        rows.print(console, create.shown.form());
        return Ok(());
    }
    let expected = seen.map_or(0, |seen| seen.topics.len());
    wait_for_mirrors(console, env, &admin, &create.link, expected).await?;
    match create.shown.form() {
        Form::Json => describe::describe(console, &admin, &create.link, Form::Json).await,
        Form::Table => {
            console.line(format!(
                "made link {0}; `keld link describe {0}` shows how it does",
                create.link
            ));
            Ok(())
        }
    }
}

/// Waits until every expected topic is mirrored or has a reported problem.
async fn wait_for_mirrors(
    console: &mut Terminal,
    env: &Env,
    admin: &Admin,
    link: &str,
    expected: usize,
) -> Outcome {
    let deadline = env.clock.monotonic() + MIRRORS_TIMEOUT;
    loop {
        let status = query::status(admin, link, &query::Mirrors::new()).await?;
        if !status.problem.is_empty() {
            console.error(format!("warning: {}", status.problem));
            return Ok(());
        }
        let started = status.mirrors.iter().filter(|(topic, partitions)| {
            !status.topic_problems.contains_key(*topic)
                && partitions
                    .values()
                    .all(|partition| partition.lag.or(partition.confirmation_age).is_some())
        });
        let is_settled = started.count() + status.topic_problems.len() >= expected;
        if is_settled || env.clock.monotonic() >= deadline {
            for (topic, problem) in &status.topic_problems {
                console.error(format!("warning: {topic} is not mirrored: {}", problem.message));
            }
            let mut unconfirmed = status.partitions().filter(|it| it.confirmation_age.is_none());
            if let Some(it) = unconfirmed.find(|it| !it.problem.is_empty()) {
                console.error(format!("warning: {}-{}: {}", it.topic, it.index, it.problem));
            }
            return Ok(());
        }
        env.clock.sleep_until(env.clock.monotonic() + POLL_INTERVAL).await;
    }
}

/// The settings that the brokers use to connect to the source. PEM files are embedded, because the
/// brokers cannot read this machine's files.
fn source_settings(create: &Create) -> Result<Properties, Failure> {
    let given = files::properties(create.from_config.as_deref())?;
    let mut settings = Properties::new();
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
        return Err(Failure::usage("name the source's brokers: --from HOST:PORT"));
    }
    for store in ["ssl.truststore", "ssl.keystore"] {
        let location = format!("{store}.location");
        let Some(path) = settings.get(&location).map(str::to_owned) else { continue };
        let text = files::text(&path)?;
        if !text.contains("-----BEGIN ") {
            return Err(Failure::failed(format!("{path} is no PEM file"))
                .with_hint("brokers get the certificates with the link, which takes PEM"));
        }
        settings.remove(&location);
        settings.set(format!("{store}.type"), "PEM");
        let (keys, certificates) = split_pem(&text);
        if store == "ssl.truststore" {
            settings.set("ssl.truststore.certificates", certificates);
        } else {
            settings.set("ssl.keystore.certificate.chain", certificates);
            settings.set("ssl.keystore.key", keys);
        }
    }
    Ok(settings)
}

/// Splits PEM text into its private keys and its certificates.
fn split_pem(text: &str) -> (String, String) {
    let (mut keys, mut certificates, mut is_key) = (String::new(), String::new(), false);
    for line in text.lines() {
        if line.starts_with("-----BEGIN ") {
            is_key = line.contains("PRIVATE KEY");
        }
        let part = if is_key { &mut keys } else { &mut certificates };
        part.push_str(line);
        part.push('\n');
    }
    (keys, certificates)
}

async fn inspect_source(
    env: &Env,
    settings: &Properties,
    config: &LinkConfig,
) -> Result<SourceSummary, Failure> {
    let servers = settings.get("bootstrap.servers").unwrap_or_default();
    let mut client = client_config(servers, settings, "keld")?;
    client.api_timeout = SOURCE_TIMEOUT;
    let source = admin(env, client);
    let metadata = source.client().refresh_all().await.map_err(|error| {
        Failure::failed(format!("the source does not answer: {error}"))
            .with_hint("--unseen makes the link all the same, if only the brokers reach it")
    })?;
    let own = metadata.topics.values();
    let own = own.filter(|topic| !topic.is_internal && !is_cluster_internal(&topic.name));
    let names: Vec<&str> = own.clone().map(|topic| topic.name.as_str()).collect();
    let choice = NameFilter::new(&config.topics, &config.topics_exclude);
    let idle: Vec<&str> = choice.idle(&names).into_iter().filter(|it| *it != "*").collect();
    if !idle.is_empty() {
        return Err(Failure::failed(format!("the source has no topic {}", idle.join(", ")))
            .with_hint("--unseen makes the link all the same, for topics that are to come"));
    }
    let meant = own.filter(|topic| choice.has(topic.name.as_str()));
    Ok(SourceSummary {
        cluster_id: metadata.cluster_id.clone().unwrap_or_default(),
        topics: meant.map(|topic| (topic.name.clone(), topic.partitions.len())).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::split_pem;

    #[test]
    fn pem_text_is_split_into_keys_and_certificates() {
        let certificate = "-----BEGIN CERTIFICATE-----\na\n-----END CERTIFICATE-----\n";
        let key = "-----BEGIN PRIVATE KEY-----\nb\n-----END PRIVATE KEY-----\n";
        let (keys, certificates) = split_pem(&format!("{certificate}{key}{certificate}"));
        assert_eq!((keys.as_str(), certificates), (key, certificate.repeat(2)));
    }
}
