//! `kafka-verifiable-consumer`: a group member that reports its assignments, records and commits.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{
    Client, Consumer, ConsumerConfig, ConsumerRecord, OffsetAndMetadata, OffsetReset,
    RebalanceEvent,
};
use keld_env::Env;
use keld_types::{GroupId, TopicPartition};
use serde_json::{Value, json};

use super::{partition_json, print_event, record_data};
use crate::options::{OptionSpec, Options, flag, value};
use crate::scripts::apply_settings;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::{client_config, properties, topic_name};
use keld_ops::shutdown_signal::Stop;
use keld_terminal::stdio::Terminal;

pub(in crate::scripts) const PURPOSE: &str =
    "This tool consumes a topic in a consumer group and prints consumer events as JSON.";

pub(in crate::scripts) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("topic", "topic", "REQUIRED: the topic to read."),
    value("group-id", "group", "REQUIRED: the consumer group."),
    value("group-instance-id", "id", "Instance ID for static membership."),
    value("group-protocol", "protocol", "Group protocol. Only classic is supported."),
    value("max-messages", "count", "Number of records, or -1 (default) to run until stopped."),
    value("session-timeout", "ms", "Session timeout in milliseconds."),
    flag("verbose", "Also print an event for each record."),
    flag("enable-autocommit", "Auto-commit instead of committing after each poll."),
    value("close-timeout", "ms", "Close timeout in milliseconds (default: 30000)."),
    value("reset-policy", "policy", "Offset reset policy: earliest (default) or latest."),
    value("consumer.config", "file", "Deprecated: --command-config."),
    value("command-config", "file", "Properties file with consumer configs."),
];

pub(in crate::scripts) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    options: &Options,
) -> Outcome {
    let topic = topic_name(options.required("topic")?)?;
    let group = options.required("group-id")?;
    let bootstrap = options.required("bootstrap-server")?;
    if let Some(protocol) =
        options.get("group-protocol").filter(|name| !name.eq_ignore_ascii_case("classic"))
    {
        return Err(Failure::usage(format!(
            "group protocol {protocol} is not supported: use classic"
        )));
    }
    let mut settings =
        properties(options.get("command-config").or(options.get("consumer.config")))?;
    for (option, name) in
        [("session-timeout", "session.timeout.ms"), ("group-instance-id", "group.instance.id")]
    {
        if let Some(value) = options.get(option) {
            settings.set(name, value);
        }
    }
    let most: i64 = options.number("max-messages")?.unwrap_or(-1);
    let close: u64 = options.number("close-timeout")?.unwrap_or(30_000);
    let commits = !options.has("enable-autocommit");
    let mut config = ConsumerConfig {
        group: Some(GroupId::new(group)),
        auto_commit: !commits,
        offset_reset: match options.get("reset-policy").unwrap_or("earliest") {
            "earliest" => OffsetReset::Earliest,
            "latest" => OffsetReset::Latest,
            other => return Err(Failure::usage(format!("unknown reset policy {other}"))),
        },
        ..ConsumerConfig::default()
    };
    apply_settings(&mut config, &settings)?;
    let client =
        Client::lazy(env.clone(), client_config(bootstrap, &settings, "verifiable-consumer")?);
    let mut consumer = Consumer::new(&client, config)?.continuing_after_data_loss();
    print_event(terminal, env, "startup_complete", json!({}));
    consumer.subscribe([topic])?;
    let mut stop = Stop::on_signals(env)?;
    let mut left = usize::try_from(most).unwrap_or(usize::MAX);
    while left > 0 {
        let records = tokio::select! {
            biased;
            () = stop.requested() => break,
            records = consumer.poll(Duration::from_millis(500)) => records?,
        };
        for event in consumer.take_events() {
            let (name, partitions) = match event {
                RebalanceEvent::Assigned(partitions) => ("partitions_assigned", partitions),
                RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                    ("partitions_revoked", partitions)
                }
            };
            let partitions: Vec<Value> = partitions.iter().map(partition_json).collect();
            print_event(terminal, env, name, json!({ "partitions": partitions }));
        }
        if records.is_empty() {
            continue;
        }
        let records = records.get(..left.min(records.len())).unwrap_or_default();
        left -= records.len();
        let offsets = received(terminal, env, records, options.has("verbose"));
        if commits {
            let committed = consumer.commit_offsets(&offsets).await;
            let offsets: Vec<Value> = offsets
                .iter()
                .map(|(partition, offset)| {
                    let mut partition_json = partition_json(partition);
                    partition_json["offset"] = json!(offset.offset.get());
                    partition_json
                })
                .collect();
            let mut event = json!({ "offsets": offsets, "success": committed.is_ok() });
            if let Err(error) = committed {
                event["error"] = json!(error.to_string());
            }
            print_event(terminal, env, "offsets_committed", event);
        }
    }
    let given_up: Vec<Value> = consumer.assignment().iter().map(partition_json).collect();
    if !given_up.is_empty() {
        print_event(terminal, env, "partitions_revoked", json!({ "partitions": given_up }));
    }
    let closed = consumer.close(Duration::from_millis(close)).await;
    for name in ["shutdown_complete", "shutdown_requested"] {
        print_event(terminal, env, name, json!({}));
    }
    Ok(closed?)
}

/// Prints JSON events for the consumed `records`, and returns the offsets to commit.
fn received(
    terminal: &mut Terminal,
    env: &Env,
    records: &[ConsumerRecord],
    verbose: bool,
) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
    let mut offsets = BTreeMap::new();
    let mut summaries = Vec::new();
    for run in records.chunk_by(|one, next| one.partition == next.partition) {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
        if verbose {
            run.iter().for_each(|it| print_event(terminal, env, "record_data", record_data(it)));
        }
        let mut summary = partition_json(&first.partition);
        summary["count"] = json!(run.len());
        summary["minOffset"] = json!(first.offset.get());
        summary["maxOffset"] = json!(last.offset.get());
        summaries.push(summary);
        let next = OffsetAndMetadata { offset: last.offset.next(), metadata: String::new() };
        offsets.insert(first.partition.clone(), next);
    }
    let event = json!({ "count": records.len(), "partitions": summaries });
    print_event(terminal, env, "records_consumed", event);
    offsets
}
