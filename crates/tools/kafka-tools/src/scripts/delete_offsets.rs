//! `--delete-offsets` of `kafka-consumer-groups` and `kafka-streams-groups`.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, ApiError};
use keld_types::{ErrorCode, GroupId, TopicName, TopicPartition};

use super::reset_offsets::parse_partitions;
use keld_ops::command_error::Outcome;
use keld_ops::kafka_error_messages::{exception, kafka_message};
use keld_terminal::stdio::Terminal;

/// Placeholder in the partition column when a topic could not be described.
const MISSING: &str = "-";

/// Deletes a group's committed offsets for the given `partitions`, and for the partitions that
/// `named` selects. Each entry of `named` has the form `topic` or `topic:0,1`.
pub(super) async fn delete_offsets(
    terminal: &mut Terminal,
    admin: &Admin,
    group: &GroupId,
    mut partitions: BTreeSet<TopicPartition>,
    named: &[String],
) -> Outcome {
    let mut rows: BTreeMap<(String, String), String> = BTreeMap::new();
    let mut topics = Vec::new();
    for argument in named {
        if argument.contains(':') {
            partitions.extend(parse_partitions(argument)?);
        } else {
            topics.push(TopicName::new(argument.as_str()));
        }
    }
    for (topic, description) in admin.describe_topics(&topics).await? {
        match description {
            Ok(found) => partitions.extend(
                found
                    .partitions
                    .iter()
                    .map(|partition| TopicPartition::new(topic.clone(), partition.index)),
            ),
            Err(error) => {
                let status = format!("Error: {}", exception(&error));
                rows.insert((topic.to_string(), MISSING.to_owned()), status);
            }
        }
    }
    let wanted: Vec<TopicPartition> = partitions.into_iter().collect();
    let mut worst = None;
    match admin.delete_group_offsets(group, &wanted).await {
        Ok(results) => {
            for (partition, result) in results {
                let key = (partition.topic.to_string(), partition.partition.to_string());
                let status = match result {
                    Ok(()) => "Successful".to_owned(),
                    Err(error) => {
                        worst.get_or_insert(error.code);
                        format!("Error: {}", exception(&error))
                    }
                };
                rows.insert(key, status);
            }
        }
        Err(error) => match error.code() {
            Some(code) => {
                let api = ApiError { code, message: None };
                for partition in &wanted {
                    let key = (partition.topic.to_string(), partition.partition.to_string());
                    rows.insert(key, format!("Error: {}", exception(&api)));
                }
                worst = Some(code);
            }
            None => return Err(error.into()),
        },
    }
    report(terminal, group, worst);
    let width = rows.keys().map(|(topic, _)| topic.len()).max().unwrap_or(0).max(15);
    let mut text = format!("\n{:width$} {:<10} {:<15}", "TOPIC", "PARTITION", "STATUS");
    for ((topic, partition), status) in &rows {
        text.push_str(&format!("\n{topic:width$} {partition:<10} {status:<15}"));
    }
    terminal.line(text);
    Ok(())
}

fn report(terminal: &mut Terminal, group: &GroupId, worst: Option<ErrorCode>) {
    match worst {
        None => {
            terminal.line(format!("Request succeeded for deleting offsets from group {group}."))
        }
        Some(
            code @ (ErrorCode::INVALID_GROUP_ID
            | ErrorCode::GROUP_ID_NOT_FOUND
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::NON_EMPTY_GROUP),
        ) => {
            let message = kafka_message(&ApiError { code, message: None });
            error(terminal, &message);
        }
        Some(
            ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
            | ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ) => error(terminal, "Encountered some partition-level error, see the follow-up details."),
        Some(code) => {
            error(terminal, &format!("Encountered some unknown error: {code}"));
        }
    }
}

fn error(terminal: &mut Terminal, message: &str) {
    terminal.line(format!("\nError: {message}"));
}
