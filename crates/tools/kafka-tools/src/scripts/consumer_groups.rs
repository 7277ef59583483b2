//! `kafka-consumer-groups`: list, describe, delete groups; reset and delete their offsets.

mod tables;

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use keld_client::{Admin, GroupDescription, GroupListing, GroupMember, GroupOffset, OffsetSpec};
use keld_env::Env;
use keld_types::{ErrorCode, GroupId, IsolationLevel, TopicPartition};

use self::tables::{MISSING, OffsetRow, member_table, offset_table, shown, state_table};
use super::delete_offsets::delete_offsets;
use super::group_options::{
    ALL_TOPICS, BY_DURATION, SHIFT_BY, TOPIC, all, check_description, check_dry_run,
    check_option_actions, with,
};
use super::hidden_topics;
use super::reset_offsets::{Kind, Plan, Resetter, SCENARIOS, commit, csv, table};
use crate::options::{OptionSpec, Options, maybe, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::exception;
use keld_ops::shared_arguments::{admin, client_config, number, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to list all consumer groups, describe a \
    consumer group, delete consumer group info, or reset consumer group offsets.";

pub(super) const SPECS: &[OptionSpec] = &with::<6, { all(6) }>([
    TOPIC,
    ALL_TOPICS,
    BY_DURATION,
    SHIFT_BY,
    maybe(
        "type",
        "types",
        "With --list: show group types, or list only groups of the given types.",
    ),
    value("validate-regex", "pattern", "Check whether a subscription pattern is valid."),
]);

const ACTIONS: [&str; 6] =
    ["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];

/// The number of groups whose offsets `--describe` reads at once.
const CONCURRENT_GROUPS_MAX: usize = 64;

/// A group's committed offsets, and the end offsets of their partitions and of the assigned ones.
struct Positions {
    committed: BTreeMap<TopicPartition, GroupOffset>,
    ends: BTreeMap<TopicPartition, i64>,
}

impl Positions {
    async fn read(admin: &Admin, description: &GroupDescription) -> Result<Self, Failure> {
        let mut committed = BTreeMap::new();
        for (partition, result) in admin.list_group_offsets(&description.group, None).await? {
            committed.extend(result.ok().map(|offset| (partition, offset)));
        }

        let wanted: BTreeMap<TopicPartition, OffsetSpec> = description
            .members
            .iter()
            .flat_map(|member| &member.assignment)
            .chain(committed.keys())
            .map(|partition| (partition.clone(), OffsetSpec::Latest))
            .collect();
        let mut ends = BTreeMap::new();
        for (partition, result) in
            admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?
        {
            ends.extend(result.ok().map(|end| (partition, end.offset.get())));
        }
        Ok(Self { committed, ends })
    }
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    check(terminal, options)?;
    let action = options.exactly_one(
        &ACTIONS,
        "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, \
         --delete-offsets, --validate-regex",
    )?;
    if let Some(pattern) = options.get("validate-regex") {
        terminal.line(match regex::Regex::new(pattern) {
            Ok(_) => format!("The regular expression `{pattern}` is valid."),
            Err(error) => {
                let reason = error.to_string();
                let reason =
                    reason.lines().last().unwrap_or_default().trim_start_matches("error: ");
                let reason = re2_reason(reason);
                format!("The regular expression `{pattern}` is invalid: {reason}.")
            }
        });
        return Ok(());
    }
    let file = properties(options.get("command-config"))?;
    let bootstrap = options.required("bootstrap-server")?;
    let mut config = client_config(bootstrap, &file, "kafka-consumer-groups")?;
    config.api_timeout = std::time::Duration::from_millis(number(
        "timeout",
        options.get("timeout").unwrap_or("30000"),
    )?);
    let admin = admin(env, config);
    let mut command = Command { terminal, env, admin: &admin, options };
    let outcome = match action {
        "list" => command.list().await,
        "describe" => command.describe().await,
        "delete" => command.delete().await,
        "reset-offsets" => command.reset().await,
        _ => {
            let group = GroupId::new(options.required("group")?);
            let named = options.all("topic");
            delete_offsets(command.terminal, &admin, &group, BTreeSet::new(), named).await
        }
    };
    match outcome {
        // Kafka's tool prints the error on standard output and exits with 0.
        Err(Failure::Failed { message, hint, .. }) => {
            print_error(
                terminal,
                &format!("Executing consumer group command failed due to {message}"),
            );
            if let Some(hint) = hint {
                terminal.error(format!("hint: {hint}"));
            }
            Ok(())
        }
        other => other,
    }
}

fn print_error(terminal: &mut Terminal, message: &str) {
    terminal.line(format!("\nError: {message}"));
}

fn check(terminal: &mut Terminal, options: &Options) -> Outcome {
    if !options.has("validate-regex") {
        options.required("bootstrap-server")?;
    }
    let has_groups = options.has("group") || options.has("all-groups");
    let without_groups = |action: &str| {
        if options.has(action) && !has_groups {
            return Err(Failure::usage(format!(
                "Option [{action}] takes one of these options: [group], [all-groups]"
            )));
        }
        Ok(())
    };
    without_groups("describe")?;
    without_groups("delete")?;
    check_option_actions(
        options,
        &[
            ("members", &["describe"]),
            ("verbose", &["describe"]),
            ("offsets", &["describe"]),
            ("state", &["describe", "list"]),
            ("type", &["list"]),
        ],
    )?;
    check_description(options)?;
    check_dry_run(options)?;
    if options.has("delete") && options.has("topic") {
        return Err(Failure::usage(
            "The consumer does not support topic-specific offset deletion from a consumer group.",
        ));
    }
    if options.has("delete-offsets") && !(options.has("group") && options.has("topic")) {
        return Err(Failure::usage(
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ));
    }
    if options.has("reset-offsets") {
        if options.has("dry-run") && options.has("execute") {
            return Err(Failure::usage(
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            ));
        }
        if !options.has("dry-run") && !options.has("execute") {
            terminal.error(
                "WARN: No action will be performed as the --execute option is missing. In version \
                 5.0, this command will require either --dry-run or --execute to be specified. \
                 You should add the --dry-run option explicitly if you are scripting this command \
                 and want to keep the current default behavior without prompting.",
            );
        }
        without_groups("reset-offsets")?;
        for scenario in SCENARIOS {
            let others: Vec<&str> =
                SCENARIOS.iter().filter(|other| **other != scenario).copied().collect();
            options.exclude(scenario, &others)?;
        }
    }
    options.exclude("group", &["all-groups", "list"])?;
    options.exclude("topic", &["list", "describe"])
}

struct Command<'a> {
    terminal: &'a mut Terminal,
    env: &'a Env,
    admin: &'a Admin,
    options: &'a Options,
}

impl Command<'_> {
    async fn listings(
        &self,
        states: &[String],
        types: &[String],
    ) -> Result<Vec<GroupListing>, Failure> {
        let groups = self.admin.list_groups(states, types).await?;
        Ok(groups
            .into_iter()
            .filter(|group| {
                matches!(group.protocol_type.as_str(), "" | "consumer")
                    && matches!(
                        group.group_type.to_ascii_lowercase().as_str(),
                        "" | "classic" | "consumer"
                    )
            })
            .collect())
    }

    async fn list(&mut self) -> Outcome {
        let (with_type, with_state) = (self.options.has("type"), self.options.has("state"));
        let states = parse_names(self.options.get("state"), &STATES, "state")?;
        let types = parse_names(self.options.get("type"), &TYPES, "types")?;
        let groups = self.listings(&states, &types).await?;
        if !with_type && !with_state {
            for group in groups {
                self.terminal.line(group.group.as_str());
            }
            return Ok(());
        }
        let width = groups.iter().map(|group| group.group.as_str().len()).max();
        let width = width.unwrap_or(15).max(15) + 10;
        let row = |group: &str, kind: &str, state: &str| {
            let mut line = format!("{group:width$}");
            if with_type {
                line.push_str(&format!(" {kind:<20}"));
            }
            if with_state {
                line.push_str(&format!(" {state:<20}"));
            }
            line
        };
        self.terminal.line(row("GROUP", "TYPE", "STATE"));
        for group in &groups {
            let kind = capitalised(&group.group_type);
            self.terminal.line(row(group.group.as_str(), &kind, &group.state));
        }
        Ok(())
    }

    async fn groups(&self) -> Result<Vec<GroupId>, Failure> {
        if self.options.has("all-groups") {
            let all = self.listings(&[], &[]).await?;
            return Ok(all.into_iter().map(|group| group.group).collect());
        }
        Ok(self.options.all("group").iter().map(|name| GroupId::new(name.as_str())).collect())
    }

    async fn describe(&mut self) -> Outcome {
        let groups = self.groups().await?;
        let mut described = BTreeMap::new();
        for (group, description) in self.admin.describe_groups(&groups).await? {
            let description = description.map_err(|error| Failure::failed(exception(&error)))?;
            described.insert(group, description);
        }
        let verbose = self.options.has("verbose");
        if self.options.has("members") {
            described.values().for_each(|description| self.members(description, verbose));
            return Ok(());
        }
        if self.options.has("state") {
            described.values().for_each(|description| self.state(description, verbose));
            return Ok(());
        }

        let admin = self.admin;
        let descriptions: Vec<&GroupDescription> = described.values().collect();
        for some in descriptions.chunks(CONCURRENT_GROUPS_MAX) {
            let mut reads = Vec::new();
            for description in some {
                reads.push(Box::pin(Positions::read(admin, description)));
            }
            let results = join_all(reads).await;
            for (description, positions) in some.iter().zip(results) {
                self.offsets(description, &positions?, verbose);
            }
        }
        hidden_topics::warn_about_offsets(self.terminal, self.admin).await?;
        Ok(())
    }

    /// Prints a warning if the consumer group's state calls for one. Returns whether the group's
    /// table should be printed afterwards.
    fn warn_about_state(&mut self, description: &GroupDescription, rows: usize) -> bool {
        let group = &description.group;
        match description.state.as_str() {
            "Dead" => {
                print_error(self.terminal, &format!("Consumer group '{group}' does not exist."));
            }
            "Empty" => {
                self.terminal.error(format!("\nConsumer group '{group}' has no active members."));
            }
            "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
                self.terminal.error(format!("\nWarning: Consumer group '{group}' is rebalancing."));
            }
            _ => {}
        }
        description.state != "Dead" && rows > 0
    }

    fn offsets(&mut self, description: &GroupDescription, positions: &Positions, verbose: bool) {
        let group = &description.group;
        let Positions { committed, ends } = positions;
        let mut assigned: BTreeSet<&TopicPartition> = BTreeSet::new();
        let mut members: Vec<&GroupMember> =
            description.members.iter().filter(|member| !member.assignment.is_empty()).collect();
        members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
        let mut rows: Vec<(&TopicPartition, [&str; 3])> = Vec::new();
        for member in members {
            let mut partitions: Vec<&TopicPartition> = member.assignment.iter().collect();
            partitions.sort();
            for partition in partitions {
                assigned.insert(partition);
                rows.push((partition, [&member.member_id, &member.host, &member.client_id]));
            }
        }
        rows.extend(
            committed
                .keys()
                .filter(|partition| !assigned.contains(partition))
                .map(|partition| (partition, [MISSING; 3])),
        );
        if !self.warn_about_state(description, rows.len()) {
            return;
        }
        let mut lines = vec![OffsetRow::header()];
        for (partition, [consumer, host, client]) in rows {
            let own = committed.get(partition);
            let current = own.map(|own| own.offset.get());
            let end = ends.get(partition).copied();
            let lag = current
                .filter(|current| *current != -1)
                .and_then(|current| end.map(|end| end.saturating_sub(current)));
            lines.push(OffsetRow {
                group: group.to_string(),
                topic: partition.topic.to_string(),
                partition: partition.partition.to_string(),
                epoch: shown(own.map(|own| own.leader_epoch.get()).filter(|epoch| *epoch >= 0)),
                current: shown(current),
                end: shown(end),
                lag: shown(lag),
                consumer: consumer.to_owned(),
                host: host.to_owned(),
                client: client.to_owned(),
            });
        }
        self.terminal.print(offset_table(&lines, verbose));
    }

    fn members(&mut self, description: &GroupDescription, verbose: bool) {
        self.warn_about_state(description, description.members.len());
        self.terminal.print(member_table(description, verbose));
    }

    fn state(&mut self, description: &GroupDescription, verbose: bool) {
        if !self.warn_about_state(description, 1) {
            return;
        }
        let metadata = self.admin.client().metadata();
        let address = metadata
            .brokers
            .get(&description.coordinator)
            .map_or_else(|| MISSING.to_owned(), |broker| broker.address.to_string());
        let coordinator = format!("{address}  ({})", description.coordinator);
        self.terminal.print(state_table(description, &coordinator, verbose));
    }

    async fn reset(&mut self) -> Outcome {
        let groups = self.groups().await?;
        let described = self.admin.describe_groups(&groups).await?;
        let execute = self.options.has("execute");
        let mut plans: BTreeMap<GroupId, Plan> = BTreeMap::new();
        for group in groups {
            let state = match described.get(&group) {
                Some(Ok(description)) => description.state.clone(),
                Some(Err(error)) if error.code == ErrorCode::GROUP_ID_NOT_FOUND => "Dead".into(),
                Some(Err(error)) => return Err(Failure::failed(exception(error))),
                None => "Dead".into(),
            };
            if state != "Empty" && state != "Dead" {
                let message = format!(
                    "Assignments can only be reset if the group '{group}' is inactive, but the \
                     current state is {state}."
                );
                print_error(self.terminal, &message);
                plans.insert(group, Plan::new());
                continue;
            }
            let (env, admin, options) = (self.env, self.admin, self.options);
            let (terminal, kind) = (&mut *self.terminal, Kind::Consumers);
            let mut resetter = Resetter { terminal, env, admin, options, kind };
            let plan = resetter.plan(&group).await?;
            if execute {
                commit(self.admin, &group, &plan).await?;
            }
            plans.insert(group, plan);
        }
        if self.options.has("export") {
            self.terminal.print(csv(&plans, self.options.all("group").len() == 1));
        } else {
            self.terminal.print(table(&plans));
        }
        Ok(())
    }

    async fn delete(&mut self) -> Outcome {
        let groups = self.groups().await?;
        let (mut deleted, mut failed) = (Vec::new(), Vec::new());
        for (group, result) in self.admin.delete_groups(&groups).await? {
            match result {
                Ok(()) => deleted.push(format!("'{group}'")),
                Err(error) => failed.push(format!(
                    "* Group '{group}' could not be deleted due to: {}",
                    exception(&error)
                )),
            }
        }
        let deleted = deleted.join(", ");
        if failed.is_empty() {
            self.terminal
                .line(format!("Deletion of requested consumer groups ({deleted}) was successful."));
            return Ok(());
        }
        print_error(self.terminal, "Deletion of some consumer groups failed:");
        for line in failed {
            self.terminal.line(line);
        }
        if !deleted.is_empty() {
            self.terminal
                .line(format!("\nThese consumer groups were deleted successfully: {deleted}"));
        }
        Ok(())
    }
}

/// Rewords a regular expression error as the RE2 library, which Kafka uses, would report it, if
/// there is an equivalent message.
fn re2_reason(reason: &str) -> &str {
    match reason {
        "unclosed character class" => "missing closing ]",
        "unclosed group" => "missing closing )",
        "unopened group" => "unexpected )",
        "repetition operator missing expression" => "missing argument to repetition operator",
        "incomplete escape sequence, reached end of pattern prematurely" => {
            "trailing backslash at end of expression"
        }
        "unrecognized escape sequence" => "invalid escape sequence",
        other => other,
    }
}

const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

/// Parses a list of group states or group types, ignoring case, and returns them as the broker
/// spells them.
fn parse_names(text: Option<&str>, known: &[&str], what: &str) -> Result<Vec<String>, Failure> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    text.split(',')
        .map(|name| {
            let name = name.trim();
            let found = known.iter().find(|known| known.eq_ignore_ascii_case(name));
            found.map(|found| (*found).to_owned()).ok_or_else(|| {
                Failure::usage(format!(
                    "Invalid {what} list '{text}'. Valid {} are: {}",
                    if what == "state" { "states" } else { what },
                    known.join(", ")
                ))
            })
        })
        .collect()
}

fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_names_are_case_insensitive() {
        assert_eq!(
            parse_names(Some("stable, empty"), &STATES, "state").expect("valid"),
            ["Stable", "Empty"]
        );
        assert!(parse_names(Some("x"), &STATES, "state").is_err());
        assert_eq!(parse_names(None, &STATES, "state").expect("valid"), [""; 0]);
    }
}
