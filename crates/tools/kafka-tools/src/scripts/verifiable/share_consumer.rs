//! `kafka-verifiable-share-consumer`: a share group member that reports its records and
//! acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{
    AcknowledgeType, Admin, Client, ConfigOperation, ConfigResource, ConfigResourceType,
    ShareConsumer, ShareConsumerConfig, ShareRecord,
};
use keld_env::Env;
use keld_types::{GroupId, TopicPartition};
use serde_json::{Value, json};

use super::{partition_json, print_event, record_data};
use crate::options::{OptionSpec, Options, flag, value};
use crate::scripts::apply_share_settings;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::shared_arguments::{client_config, properties, topic_name};
use keld_ops::shutdown_signal::Stop;
use keld_terminal::stdio::Terminal;

pub(in crate::scripts) const PURPOSE: &str =
    "This tool consumes a topic in a share group and prints consumer events as JSON.";

pub(in crate::scripts) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value("topic", "topic", "REQUIRED: the topic to read."),
    value("group-id", "group", "REQUIRED: the share group."),
    value("max-messages", "count", "Number of records, or -1 (default) to run until stopped."),
    flag("verbose", "Also print an event for each record."),
    value(
        "acknowledgement-mode",
        "mode",
        "auto (default), sync or async. All modes wait for the acknowledgement.",
    ),
    value(
        "ack-pattern",
        "kinds",
        "Comma-separated acknowledgement types (accept, release, reject, renew), cycled by \
         offset.",
    ),
    value(
        "offset-reset-strategy",
        "strategy",
        "Offset reset policy of the group: earliest or latest.",
    ),
    value("command-config", "file", "Properties file with consumer configs."),
];

/// The repeating sequence of acknowledgement types that the verifiable share consumer applies to
/// records. A record whose lock was renewed is delivered again, so `next` remembers its position in
/// the sequence.
struct Pattern {
    kinds: Vec<AcknowledgeType>,
    next: BTreeMap<(TopicPartition, i64), usize>,
}

impl Pattern {
    fn parse(text: &str, mode: &str) -> Result<Self, Failure> {
        let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
        let kinds = names.map(|name| match name.to_lowercase().as_str() {
            "accept" => Ok(AcknowledgeType::Accept),
            "release" => Ok(AcknowledgeType::Release),
            "reject" => Ok(AcknowledgeType::Reject),
            "renew" => Ok(AcknowledgeType::Renew),
            _other => {
                Err(Failure::usage(format!("--ack-pattern: unknown acknowledgement type {name}")))
            }
        });
        let kinds: Vec<AcknowledgeType> = kinds.collect::<Result<_, _>>()?;
        if !kinds.is_empty() && mode == "auto" {
            return Err(Failure::usage(
                "--ack-pattern requires --acknowledgement-mode to be 'sync' or 'async', not 'auto'",
            ));
        }
        if !kinds.is_empty() && kinds.iter().all(|kind| *kind == AcknowledgeType::Renew) {
            return Err(Failure::usage(
                "--ack-pattern must contain at least one non-RENEW type; a pattern of only 'renew' would \
                 re-deliver every record indefinitely without ever resolving it",
            ));
        }
        Ok(Self { kinds, next: BTreeMap::new() })
    }

    fn kind(&mut self, record: &ShareRecord) -> Option<AcknowledgeType> {
        let count = i64::try_from(self.kinds.len()).ok().filter(|count| *count > 0)?;
        let offset = record.record.offset.get();
        let key = (record.record.partition.clone(), offset);
        let turn = usize::try_from(offset.rem_euclid(count)).unwrap_or_default();
        let turn = self.next.remove(&key).unwrap_or(turn);
        let kind = self.kinds.get(turn).copied()?;
        if kind == AcknowledgeType::Renew {
            self.next.insert(key, (turn + 1) % self.kinds.len());
        }
        Some(kind)
    }
}

fn name(kind: AcknowledgeType) -> &'static str {
    match kind {
        AcknowledgeType::Accept => "ACCEPT",
        AcknowledgeType::Release => "RELEASE",
        AcknowledgeType::Reject => "REJECT",
        AcknowledgeType::Renew => "RENEW",
    }
}

pub(in crate::scripts) async fn run(
    terminal: &mut Terminal,
    env: &Env,
    options: &Options,
) -> Outcome {
    let topic = topic_name(options.required("topic")?)?;
    let group = options.required("group-id")?;
    let bootstrap = options.required("bootstrap-server")?;
    let mode = options.get("acknowledgement-mode").unwrap_or("auto").to_lowercase();
    if !["auto", "sync", "async"].contains(&mode.as_str()) {
        return Err(Failure::usage(format!("--acknowledgement-mode: unknown mode {mode}")));
    }
    let mut pattern = Pattern::parse(options.get("ack-pattern").unwrap_or_default(), &mode)?;
    let settings = properties(options.get("command-config"))?;
    let most: i64 = options.number("max-messages")?.unwrap_or(-1);
    let most = usize::try_from(most).unwrap_or(usize::MAX);
    let mut config = ShareConsumerConfig::new(GroupId::new(group));
    apply_share_settings(&mut config, &settings)?;
    config.accepts_by_itself = pattern.kinds.is_empty();
    let client = Client::lazy(
        env.clone(),
        client_config(bootstrap, &settings, "verifiable-share-consumer")?,
    );
    print_event(terminal, env, "startup_complete", json!({}));
    if let Some(strategy) = options.get("offset-reset-strategy") {
        set_offset_reset(&client, group, strategy).await?;
        let strategy = json!({ "offsetResetStrategy": strategy });
        print_event(terminal, env, "offset_reset_strategy_set", strategy);
    }
    let mut consumer = ShareConsumer::new(&client, config)?;
    consumer.subscribe([topic]);
    let mut stop = Stop::on_signals(env)?;
    let mut done = 0;
    while done < most {
        let records = tokio::select! {
            biased;
            () = stop.requested() => break,
            records = consumer.poll(Duration::from_secs(5)) => records?,
        };
        if records.is_empty() {
            continue;
        }
        let mut kinds: BTreeMap<TopicPartition, Vec<AcknowledgeType>> = BTreeMap::new();
        let mut offsets: BTreeMap<TopicPartition, BTreeSet<i64>> = BTreeMap::new();
        for record in &records {
            let partition = &record.record.partition;
            offsets.entry(partition.clone()).or_default().insert(record.record.offset.get());
            if let Some(kind) = pattern.kind(record) {
                consumer.acknowledge(record, kind);
                kinds.entry(partition.clone()).or_default().push(kind);
            }
            if options.has("verbose") {
                print_event(terminal, env, "record_data", record_data(&record.record));
            }
        }
        let summaries: Vec<Value> =
            offsets.iter().map(|(partition, offsets)| summary(partition, offsets)).collect();
        let event = json!({ "count": records.len(), "partitions": summaries });
        print_event(terminal, env, "records_consumed", event);
        let told = consumer.commit().await?;
        for (partition, offsets) in &offsets {
            let refused = told.get(partition).and_then(|result| result.as_ref().err());
            let mut event = json!({
                "count": offsets.len(),
                "partitions": [summary(partition, offsets)],
                "success": refused.is_none(),
            });
            match refused {
                Some(error) => event["error"] = json!(kafka_message(error)),
                None => done += offsets.len(),
            }
            if let Some(kinds) = kinds.get(partition).filter(|_| refused.is_none()) {
                let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
                kinds.iter().for_each(|kind| *counts.entry(name(*kind)).or_default() += 1);
                event["ackTypeCounts"] = json!(counts);
            }
            print_event(terminal, env, "offsets_acknowledged", event);
        }
    }
    let closed = consumer.close(Duration::from_secs(30)).await;
    for name in ["shutdown_complete", "shutdown_requested"] {
        print_event(terminal, env, name, json!({}));
    }
    Ok(closed?)
}

fn summary(partition: &TopicPartition, offsets: &BTreeSet<i64>) -> Value {
    let mut summary = partition_json(partition);
    summary["count"] = json!(offsets.len());
    summary["offsets"] = json!(offsets);
    summary
}

/// Sets the group's `share.auto.offset.reset`.
async fn set_offset_reset(client: &Client, group: &str, strategy: &str) -> Outcome {
    let of = ConfigResource::new(ConfigResourceType::Group, group);
    let operation = ConfigOperation::Set(strategy.to_lowercase());
    let changes = BTreeMap::from([(of, vec![("share.auto.offset.reset".to_owned(), operation)])]);
    for result in Admin::new(client.clone()).alter_configs(&changes, false).await?.into_values() {
        result.map_err(|error| Failure::failed(kafka_message(&error)))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_acknowledgement_patterns_are_rejected() {
        for (text, mode, reason) in [
            ("renew", "sync", "must contain at least one non-RENEW type"),
            ("accept", "auto", "requires --acknowledgement-mode"),
            ("accept,keep", "sync", "unknown acknowledgement type keep"),
        ] {
            let failure = Pattern::parse(text, mode).err().expect(text);
            assert!(failure.message().contains(reason), "{}", failure.message());
        }
        assert_eq!(Pattern::parse("accept, RENEW", "async").expect("valid").kinds.len(), 2);
        assert!(Pattern::parse("", "auto").expect("valid").kinds.is_empty());
    }
}
