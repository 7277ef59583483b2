//! Formats the output tables of `kafka-consumer-groups --describe`, as Kafka's tool prints them.

use std::collections::BTreeMap;

use keld_client::{GroupDescription, GroupMember};
use keld_types::TopicPartition;

/// Placeholder for a missing value.
pub(super) const MISSING: &str = "-";

/// Formats an optional value for a table cell. `None` is shown as `-`.
pub(super) fn shown<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

/// One partition's row in the offsets table of `kafka-consumer-groups --describe`.
pub(super) struct OffsetRow {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) partition: String,
    pub(super) epoch: String,
    pub(super) current: String,
    pub(super) end: String,
    pub(super) lag: String,
    pub(super) consumer: String,
    pub(super) host: String,
    pub(super) client: String,
}

impl OffsetRow {
    pub(super) fn header() -> Self {
        Self {
            group: "GROUP".into(),
            topic: "TOPIC".into(),
            partition: "PARTITION".into(),
            epoch: "LEADER-EPOCH".into(),
            current: "CURRENT-OFFSET".into(),
            end: "LOG-END-OFFSET".into(),
            lag: "LAG".into(),
            consumer: "CONSUMER-ID".into(),
            host: "HOST".into(),
            client: "CLIENT-ID".into(),
        }
    }
}

pub(super) fn offset_table(rows: &[OffsetRow], verbose: bool) -> String {
    let width = |field: fn(&OffsetRow) -> &String| {
        rows.iter().map(|row| field(row).len()).max().unwrap_or(0).max(15)
    };
    let (group, topic) = (width(|row| &row.group), width(|row| &row.topic));
    let (consumer, host) = (width(|row| &row.consumer), width(|row| &row.host));
    let mut text = String::new();
    for row in rows {
        text.push_str(&format!(
            "\n{:group$} {:topic$} {:<10} ",
            row.group, row.topic, row.partition
        ));
        if verbose {
            text.push_str(&format!("{:<15} ", row.epoch));
        }
        text.push_str(&format!(
            "{:<15} {:<15} {:<15} {:consumer$} {:host$} {}",
            row.current, row.end, row.lag, row.consumer, row.host, row.client
        ));
    }
    text.push('\n');
    text
}

pub(super) fn member_table(description: &GroupDescription, verbose: bool) -> String {
    let members = &description.members;
    let width = |field: fn(&GroupMember) -> usize, least: usize| {
        members.iter().map(field).max().unwrap_or(0).max(least)
    };
    let group = description.group.as_str();
    let group_width = if members.is_empty() { 15 } else { group.len().max(15) };
    let consumer_width = width(|member| member.member_id.len(), 15);
    let instance_width = width(|member| member.instance_id.as_ref().map_or(0, String::len), 17);
    let host_width = width(|member| member.host.len(), 15);
    let client_width = width(|member| member.client_id.len(), 15);
    let assignment_width = width(|member| assignment(&member.assignment).len(), 20);
    let with_instances =
        members.iter().any(|member| member.instance_id.as_ref().is_some_and(|id| !id.is_empty()));
    let row = |fields: [&str; 6], more: [&str; 4]| {
        let [name, consumer, instance, host, client, partitions] = fields;
        let mut line = format!("{name:group_width$} {consumer:consumer_width$} ");
        if with_instances {
            line.push_str(&format!("{instance:instance_width$} "));
        }
        line.push_str(&format!("{host:host_width$} {client:client_width$} {partitions:<15} "));
        if verbose {
            let [epoch, current, target_epoch, target] = more;
            line.push_str(&format!("{epoch:<15} {current:assignment_width$} "));
            line.push_str(&format!("{target_epoch:<15} {target:<20}"));
        }
        line.push('\n');
        line
    };
    let header = ["GROUP", "CONSUMER-ID", "GROUP-INSTANCE-ID", "HOST", "CLIENT-ID", "#PARTITIONS"];
    let more = ["CURRENT-EPOCH", "CURRENT-ASSIGNMENT", "TARGET-EPOCH", "TARGET-ASSIGNMENT"];
    let mut text = String::from("\n");
    text.push_str(&row(header, more));
    for member in members {
        let count = member.assignment.len().to_string();
        let fields = [
            group,
            &member.member_id,
            member.instance_id.as_deref().unwrap_or_default(),
            &member.host,
            &member.client_id,
            &count,
        ];
        let epoch = shown(member.target.as_ref().map(|(epoch, _)| *epoch));
        let target_epoch = shown(description.epochs.map(|(_, assigned)| assigned));
        let target = member.target.as_ref().map_or(&[][..], |(_, partitions)| partitions);
        let (current, target) = (assignment(&member.assignment), assignment(target));
        text.push_str(&row(fields, [&epoch, &current, &target_epoch, &target]));
    }
    text
}

/// Formats assigned partitions by topic, as in `topic:0,1;other:2`.
fn assignment(partitions: &[TopicPartition]) -> String {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(partition.topic.as_str()).or_default().push(partition.partition.get());
    }
    let shown: Vec<String> = topics
        .into_iter()
        .map(|(topic, mut partitions)| {
            partitions.sort_unstable();
            let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
            format!("{topic}:{}", partitions.join(","))
        })
        .collect();
    if shown.is_empty() { MISSING.to_owned() } else { shown.join(";") }
}

pub(super) fn state_table(
    description: &GroupDescription,
    coordinator: &str,
    verbose: bool,
) -> String {
    let group = description.group.as_str();
    let (group_width, width) = (group.len().max(15), coordinator.len().max(25));
    let strategy =
        if description.protocol.is_empty() { MISSING } else { description.protocol.as_str() };
    let members = description.members.len().to_string();
    let row = |fields: [&str; 5], epochs: [&str; 2]| {
        let [group, coordinator, strategy, state, members] = fields;
        let mut line =
            format!("\n{group:group_width$} {coordinator:width$} {strategy:<20} {state:<20} ");
        if verbose {
            line.push_str(&format!("{:<15} {:<25} ", epochs[0], epochs[1]));
        }
        line.push_str(members);
        line
    };
    let header = ["GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE", "#MEMBERS"];
    let mut text = row(header, ["GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH"]);
    let epoch = shown(description.epochs.map(|(epoch, _)| epoch));
    let assigned = shown(description.epochs.map(|(_, assigned)| assigned));
    let fields = [group, coordinator, strategy, &description.state, &members];
    text.push_str(&row(fields, [&epoch, &assigned]));
    text.push('\n');
    text
}

#[cfg(test)]
mod tests;
