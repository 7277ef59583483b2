//! `keld topic`: create, list, describe, alter, delete, save and load topics.

mod load;
mod readers;
mod rename;
mod save;
mod trim;
mod usage;

use std::collections::BTreeMap;

use clap::Subcommand;
use keld_client::{Admin, ConfigResource, ConfigResourceType, NewTopic, OffsetSpec};
use keld_env::Env;
use keld_types::{BrokerId, ErrorCode, IsolationLevel, TopicName, TopicPartition};
use serde_json::{Value, json};

use super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::{meant, topic_name, words};
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld topic create orders -p 6 -c retention.ms=86400000
  keld topic list -o json
  keld topic describe orders
  keld topic grow orders -p 12
  keld topic usage --watch                # disk use and rates, the largest first
  keld topic readers orders               # who reads it
  keld topic rename orders purchases
  keld topic copy orders orders-before
  keld topic trim orders --to 7d          # shows which records would go
  keld topic delete orders
  keld topic save orders                  # into orders.keld; `keld topic load` brings it back";

#[derive(Debug, Subcommand)]
pub(super) enum Topic {
    /// Create topics.
    Create {
        /// Topic names.
        #[arg(required = true)]
        names: Vec<String>,
        /// Number of partitions (default: the broker's `num.partitions`).
        #[arg(short, long)]
        partitions: Option<i32>,
        /// Replication factor (default: the broker's `default.replication.factor`).
        #[arg(short, long)]
        replicas: Option<i16>,
        /// Topic config (repeatable).
        #[arg(short, long, value_name = "KEY=VALUE")]
        config: Vec<String>,
        /// Do not fail if a topic already exists.
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// List topics.
    List {
        /// Include internal topics.
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show partitions with leaders, replicas and offsets.
    Describe {
        /// Topic names.
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Increase the number of partitions.
    Grow {
        /// Topic name.
        name: String,
        /// New total number of partitions.
        #[arg(short, long)]
        partitions: i32,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Delete topics with all their records.
    Delete {
        /// Topic names.
        #[arg(required = true)]
        names: Vec<String>,
        /// Do not fail if a topic does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show disk usage and growth rates per topic.
    Usage(usage::Usage),
    /// Show the groups that consume a topic and their lag.
    Readers(readers::Readers),
    /// Rename a topic that has no active producers or consumers.
    Rename(rename::Rename),
    /// Copy a topic's records and configs to a new topic.
    Copy(rename::Copy),
    /// Delete a topic's oldest records. Only a preview without `--execute`.
    Trim(trim::Trim),
    /// Save a topic to a file: configs and records with their offsets, timestamps and headers.
    Save(save::Save),
    /// Restore a topic from a saved file.
    Load(load::Load),
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Topic) -> Outcome {
    match verb {
        Topic::Save(save) => save::run(console, env, save).await,
        Topic::Load(load) => load::run(console, env, load).await,
        Topic::Usage(usage) => usage::run(console, env, usage).await,
        Topic::Readers(readers) => readers::run(console, env, readers).await,
        Topic::Rename(rename) => rename::run(console, env, rename).await,
        Topic::Copy(copy) => rename::run_copy(console, env, copy).await,
        Topic::Trim(trim) => trim::run(console, env, trim).await,
        Topic::Create { names, partitions, replicas, config, if_not_exists, connect, shown } => {
            let mut topics = Vec::new();
            for name in &names {
                let mut topic = NewTopic::new(topic_name(name)?);
                topic.partitions = partitions;
                topic.replication_factor = replicas;
                for setting in &config {
                    let (key, value) = setting
                        .split_once('=')
                        .ok_or_else(|| Failure::usage(format!("`{setting}` is not KEY=VALUE")))?;
                    topic = topic.with_config(key.trim(), value.trim());
                }
                topics.push(topic);
            }
            create(console, &connect.admin(env)?, (&topics, if_not_exists), shown.form()).await
        }
        Topic::List { all, connect, shown } => {
            let mut rows = Rows::new(&["topic", "partitions", "internal", "id"]);
            for topic in connect.admin(env)?.list_topics(all).await? {
                rows.push(vec![
                    json!(topic.name.as_str()),
                    json!(topic.partitions),
                    json!(topic.is_internal),
                    json!(topic.id.to_string()),
                ]);
            }
            rows.print(console, shown.form());
            Ok(())
        }
        Topic::Describe { names, connect, shown } => {
            describe(console, &connect.admin(env)?, &parse(&names)?, &shown).await
        }
        Topic::Grow { name, partitions, connect, shown } => {
            let topic = topic_name(&name)?;
            let result =
                connect.admin(env)?.create_partitions(&topic, partitions, None, false).await?;
            result?;
            shown.done(console, &format!("topic {name} has {partitions} partitions"));
            Ok(())
        }
        Topic::Delete { names, if_exists, connect, shown } => {
            connect.confirm(console, &format!("delete {}", names.join(", ")))?;
            let deleted = connect.admin(env)?.delete_topics(&parse(&names)?).await?;
            let mut outcome = Ok(());
            let mut rows = Rows::new(&["topic", "result"]);
            for (name, result) in deleted {
                match result {
                    Ok(()) if shown.form() == Form::Json => {
                        rows.push(vec![json!(name.as_str()), json!("deleted")]);
                    }
                    Ok(()) => console.line(format!("deleted topic {name}")),
                    Err(error)
                        if if_exists && error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
                    Err(error) => {
                        outcome = Err(Failure::failed(format!("topic {name}: {}", words(&error)))
                            .with_hint(error.advice().unwrap_or("see the broker's log")));
                    }
                }
            }
            if shown.form() == Form::Json {
                rows.print(console, Form::Json);
            }
            outcome
        }
    }
}

fn parse(names: &[String]) -> Result<Vec<TopicName>, Failure> {
    names.iter().map(|name| topic_name(name)).collect()
}

async fn create(
    console: &mut Terminal,
    admin: &Admin,
    (topics, if_not_exists): (&[NewTopic], bool),
    form: Form,
) -> Outcome {
    let mut outcome = Ok(());
    let mut rows = Rows::new(&["topic", "partitions", "replicas", "result"]);
    for (name, result) in admin.create_topics(topics, false).await? {
        match result {
            Ok(made) if form == Form::Json => rows.push(vec![
                json!(name.as_str()),
                json!(made.partitions),
                json!(made.replication_factor),
                json!("created"),
            ]),
            Ok(made) => console.line(format!(
                "created topic {name} with {} partitions, {} replicas",
                made.partitions, made.replication_factor
            )),
            Err(error) if if_not_exists && error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {}
            Err(error) => {
                let failure = Failure::failed(words(&error));
                let configs = topics.iter().flat_map(|topic| &topic.configs);
                let configs = configs.map(|(name, value)| (name.as_str(), value.as_str()));
                let hint = meant(ConfigResourceType::Topic, configs)
                    .filter(|_| error.code == ErrorCode::INVALID_CONFIG);
                outcome = Err(match hint.as_deref().or(error.advice()) {
                    Some(advice) => failure.with_hint(advice),
                    None => failure,
                });
            }
        }
    }
    if form == Form::Json {
        rows.print(console, form);
    }
    outcome
}

async fn describe(
    console: &mut Terminal,
    admin: &Admin,
    topics: &[TopicName],
    shown: &Shown,
) -> Outcome {
    let described = admin.describe_topics(topics).await?;
    let mut wanted = (BTreeMap::new(), BTreeMap::new());
    for topic in described.values().flatten() {
        for partition in &topic.partitions {
            let partition = TopicPartition::new(topic.name.clone(), partition.index);
            wanted.0.insert(partition.clone(), OffsetSpec::Earliest);
            wanted.1.insert(partition, OffsetSpec::Latest);
        }
    }
    let starts = admin.list_offsets(&wanted.0, IsolationLevel::ReadUncommitted).await?;
    let ends = admin.list_offsets(&wanted.1, IsolationLevel::ReadUncommitted).await?;
    let mut rows =
        Rows::new(&["topic", "partition", "leader", "epoch", "replicas", "isr", "start", "end"]);
    for (name, result) in described {
        let topic = result.map_err(|error| {
            Failure::failed(format!("topic {name}: {}", words(&error)))
                .with_hint(error.advice().unwrap_or("check the name with `keld topic list`"))
        })?;
        for partition in &topic.partitions {
            let id = TopicPartition::new(name.clone(), partition.index);
            let ids =
                |brokers: &[BrokerId]| -> Value { brokers.iter().map(|id| id.get()).collect() };
            let offset = |listed: &BTreeMap<_, Result<keld_client::ListedOffset, _>>| {
                json!(listed.get(&id).and_then(|found| found.as_ref().ok()).map(|f| f.offset.get()))
            };
            rows.push(vec![
                json!(name.as_str()),
                json!(partition.index.get()),
                json!(partition.leader.map(BrokerId::get)),
                json!(partition.leader_epoch.get()),
                ids(&partition.replicas),
                ids(&partition.isr),
                offset(&starts),
                offset(&ends),
            ]);
        }
    }
    rows.print(console, shown.form());
    if shown.form() == Form::Table {
        print_settings(console, admin, topics).await?;
    }
    Ok(())
}

/// Prints the topic-level config overrides below the table.
async fn print_settings(console: &mut Terminal, admin: &Admin, topics: &[TopicName]) -> Outcome {
    let resources: Vec<ConfigResource> = topics
        .iter()
        .map(|topic| ConfigResource::new(ConfigResourceType::Topic, topic.as_str()))
        .collect();
    for (resource, entries) in admin.describe_configs(&resources, false, false).await? {
        for entry in entries?.iter().filter(|entry| entry.source == 1) {
            let value = entry.value.as_deref().unwrap_or("null");
            console.line(format!("{}: {}={value}", resource.name, entry.name));
        }
    }
    Ok(())
}
