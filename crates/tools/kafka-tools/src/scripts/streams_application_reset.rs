//! `kafka-streams-application-reset`: resets a Kafka Streams application to reprocess its input.
//!
//! It rewinds the group's input offsets and deletes the application's internal topics.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, GroupOffset};
use keld_env::Env;
use keld_types::{ErrorCode, GroupId, LeaderEpoch, Offset, TopicName, TopicPartition};
use regex::Regex;

use super::hidden_topics;
use super::reset_offsets::{Kind, Plan, Resetter, SCENARIOS};
use crate::options::{OptionSpec, Options, flag, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::{exception, kafka_message};
use keld_ops::shared_arguments::{DEFAULT_BOOTSTRAP, admin, client_config, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to quickly reset an application in order to reprocess its data from scratch. \
     Stop all of its instances first, and clean their local state up afterwards.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("application-id", "id", "REQUIRED: the application.id."),
    value(
        "bootstrap-server",
        "host:port,...",
        "The brokers to connect to (default: localhost:9092).",
    ),
    value("input-topics", "topic,...", "Input topics to reset, by default to the earliest offset."),
    value(
        "intermediate-topics",
        "topic,...",
        "Deprecated: intermediate topics to reset to the latest offset.",
    ),
    value("internal-topics", "topic,...", "Delete only these internal topics."),
    value("to-offset", "offset", "Reset input topics to this offset."),
    value(
        "shift-by",
        "count",
        "Shift the offsets of input topics by this number, which may be negative.",
    ),
    value("to-datetime", "time", "Input: 2026-05-01T00:00:00.000."),
    value(
        "by-duration",
        "duration",
        "Reset input topics to a duration before now, such as P1DT2H.",
    ),
    flag("to-earliest", "Reset input topics to the earliest offset."),
    flag("to-latest", "Reset input topics to the latest offset."),
    value(
        "from-file",
        "file",
        "Reset input topics to the offsets in a CSV file: topic,partition,offset.",
    ),
    flag("force", "Remove members that are still in the group."),
    flag("dry-run", "Only show what would be done."),
    value("config-file", "file", "Deprecated: --command-config."),
    value("command-config", "file", "Properties file with client configs."),
];

/// A regular expression for the part of a Kafka Streams internal topic's name that follows the
/// application ID.
const INTERNAL: &str = "(-changelog|-repartition|-subscription-registration-topic|\
                        -subscription-response-topic|\
                        .-KTABLE-FK-JOIN-SUBSCRIPTION-(REGISTRATION|RESPONSE)-[0-9]+-topic)$";

/// The end of the name of the topic in which a `keld-streams` application describes its stores.
const MANIFEST_SUFFIX: &str = "-__manifest-changelog";

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let id = options
        .get("application-id")
        .ok_or_else(|| Failure::usage("Missing required option(s) [application-id]"))?;
    for scenario in SCENARIOS {
        options.exclude(
            scenario,
            &SCENARIOS.iter().copied().filter(|one| *one != scenario).collect::<Vec<_>>(),
        )?;
    }
    let bootstrap = options.get("bootstrap-server").unwrap_or(DEFAULT_BOOTSTRAP);
    let file = properties(options.get("command-config").or(options.get("config-file")))?;
    let admin = admin(env, client_config(bootstrap, &file, "admin-1")?);
    let group = GroupId::new(id);
    remove_members(terminal, &admin, &group, options).await?;
    let listed = admin.list_topics(false).await?.into_iter().map(|topic| topic.name);
    let topics: BTreeSet<TopicName> = listed.collect();
    hidden_topics::warn(terminal, &admin, None).await?;
    if options.has("dry-run") {
        terminal.line(
            "----Dry run displays the actions which will be performed when running Streams Reset \
             Tool----",
        );
    }
    if options.has("intermediate-topics") {
        terminal.line(
            "WARN: `--intermediate-topics` is deprecated and will be removed in a future release",
        );
    }
    let mut resetting =
        ApplicationResetter { terminal, env, admin: &admin, options, group: &group };
    let are_all_there = resetting.offsets(&topics).await?;
    delete_internal(terminal, &admin, (id, options), &topics).await?;
    if are_all_there { Ok(()) } else { Err(Failure::Silent) }
}

async fn remove_members(
    terminal: &mut Terminal,
    admin: &Admin,
    group: &GroupId,
    options: &Options,
) -> Outcome {
    let described = admin.describe_groups(std::slice::from_ref(group)).await?.remove(group);
    let members = match described {
        Some(Ok(found)) => found.members,
        // Committing offsets creates the group.
        Some(Err(error)) if error.code == ErrorCode::GROUP_ID_NOT_FOUND => Vec::new(),
        Some(Err(error)) => return Err(Failure::failed(format!("ERROR: {}", exception(&error)))),
        None => Vec::new(),
    };
    if members.is_empty() {
        return Ok(());
    }
    if !options.has("force") {
        let names: Vec<&str> = members.iter().map(|member| member.member_id.as_str()).collect();
        let message = format!(
            "ERROR: Consumer group '{group}' is still active and has following members: {}",
            names.join(", ")
        );
        return Err(Failure::failed(message).with_hint(
            "stop all instances of the application, or remove the remaining members with --force",
        ));
    }
    if options.has("dry-run") {
        terminal.line(format!("Would force delete all active members in the group: {group}"));
        return Ok(());
    }
    terminal.line(format!("Force deleting all active members in the group: {group}"));
    let members: Vec<(String, Option<String>)> =
        members.into_iter().map(|member| (member.member_id, member.instance_id)).collect();
    for (_, removed) in admin.remove_group_members(group, &members, None).await? {
        removed?;
    }
    Ok(())
}

/// Parses an option's comma-separated topic names.
fn list(options: &Options, name: &str) -> Vec<TopicName> {
    let names = options.all(name).iter().flat_map(|names| names.split(','));
    names.filter(|name| !name.is_empty()).map(TopicName::new).collect()
}

fn format_names(names: &[TopicName]) -> String {
    format!("[{}]", names.iter().map(TopicName::as_str).collect::<Vec<_>>().join(", "))
}

struct ApplicationResetter<'a> {
    terminal: &'a mut Terminal,
    env: &'a Env,
    admin: &'a Admin,
    options: &'a Options,
    group: &'a GroupId,
}

impl ApplicationResetter<'_> {
    /// Resets the offsets of the Streams application's consumer group. Returns whether all topics
    /// that the user named exist.
    async fn offsets(&mut self, topics: &BTreeSet<TopicName>) -> Result<bool, Failure> {
        let input = list(self.options, "input-topics");
        let intermediate = list(self.options, "intermediate-topics");
        if input.is_empty() && intermediate.is_empty() {
            self.terminal.line("No input or intermediate topics specified. Skipping seek.");
            return Ok(true);
        }
        for (what, names) in [
            ("Reset-offsets for input topics", &input),
            ("Seek-to-end for intermediate topics", &intermediate),
        ] {
            if !names.is_empty() {
                self.terminal.line(format!("{what} {}", format_names(names)));
            }
        }
        let (input, no_input) = self.existing("input", "Topic: ", input, topics);
        let (intermediate, no_other) =
            self.existing("intermediate", "Topic:", intermediate, topics);
        let are_all_there = !no_input && !no_other;
        if input.is_empty() && intermediate.is_empty() {
            return Ok(are_all_there);
        }
        let mut plan = Plan::new();
        if !input.is_empty() {
            let group = self.group;
            self.terminal.line(format!(
                "Following input topics offsets will be reset to (for consumer group {group})"
            ));
            plan = self.plan(&input, None).await?;
            for (TopicPartition { topic, partition }, offset) in &plan {
                let line = format!("Topic: {topic} Partition: {partition} Offset: {offset}");
                self.terminal.line(line);
            }
        }
        if !intermediate.is_empty() {
            let group = self.group;
            self.terminal.line(format!(
                "Following intermediate topics offsets will be reset to end (for consumer group \
                 {group})"
            ));
            let ends = self.plan(&intermediate, Some("to-latest")).await?;
            ends.keys().for_each(|one| self.terminal.line(format!("Topic: {}", one.topic)));
            plan.extend(ends);
        }
        if !self.options.has("dry-run") {
            self.commit(plan).await?;
        }
        self.terminal.line("Done.");
        Ok(are_all_there)
    }

    /// Returns those of `names` that are among the cluster's `topics`, and whether any were
    /// missing. Prints the missing names.
    fn existing(
        &mut self,
        what: &str,
        before: &str,
        names: Vec<TopicName>,
        topics: &BTreeSet<TopicName>,
    ) -> (Vec<TopicName>, bool) {
        let (existing, missing): (Vec<TopicName>, Vec<TopicName>) =
            names.into_iter().partition(|name| topics.contains(name));
        if !missing.is_empty() {
            self.terminal.line(format!("Following {what} topics are not found, skipping them"));
            missing.iter().for_each(|name| self.terminal.line(format!("{before}{name}")));
        }
        (existing, !missing.is_empty())
    }

    /// Computes the Streams application's new offsets as `kafka-consumer-groups --reset-offsets`
    /// would. The default is `--to-earliest`.
    async fn plan(
        &mut self,
        topics: &[TopicName],
        scenario: Option<&str>,
    ) -> Result<Plan, Failure> {
        let given = SCENARIOS.into_iter().find(|name| self.options.has(name));
        let name = scenario.or(given).unwrap_or("to-earliest");
        let mut words: Vec<String> =
            topics.iter().flat_map(|topic| ["--topic".to_owned(), topic.to_string()]).collect();
        words.push(match self.options.get(name) {
            Some(value) => format!("--{name}={value}"),
            None => format!("--{name}"),
        });
        let options = Options::parse(super::consumer_groups::SPECS, &words)?;
        let Self { terminal, env, admin, group, .. } = self;
        let kind = Kind::Consumers;
        let mut resetter = Resetter { terminal, env, admin, options: &options, kind };
        resetter.plan(group).await
    }

    async fn commit(&self, plan: Plan) -> Outcome {
        let offsets: BTreeMap<TopicPartition, GroupOffset> = plan
            .into_iter()
            .map(|(partition, offset)| {
                let offset = GroupOffset {
                    offset: Offset::new(offset),
                    leader_epoch: LeaderEpoch::NONE,
                    metadata: String::new(),
                };
                (partition, offset)
            })
            .collect();
        for (partition, result) in self.admin.alter_group_offsets(self.group, &offsets).await? {
            result.map_err(|error| {
                Failure::failed(format!("{partition}: {}", kafka_message(&error)))
            })?;
        }
        Ok(())
    }
}

async fn delete_internal(
    terminal: &mut Terminal,
    admin: &Admin,
    (id, options): (&str, &Options),
    topics: &BTreeSet<TopicName>,
) -> Outcome {
    let pattern = Regex::new(INTERNAL).expect("a pattern of our own");
    let is_internal = |name: &&TopicName| {
        let rest = name.as_str().strip_prefix(id).filter(|rest| rest.starts_with('-'));
        rest.is_some_and(|rest| pattern.is_match(rest))
    };
    let inferred: Vec<TopicName> = topics.iter().filter(is_internal).cloned().collect();
    let specified = list(options, "internal-topics");
    let (what, names) = match specified.is_empty() {
        true => ("inferred", without_other_applications(terminal, id, &inferred)),
        false if specified.iter().all(|name| inferred.contains(name)) => ("specified", specified),
        false => {
            return Err(Failure::failed(
                "ERROR: Invalid topic specified in the --internal-topics option. Ensure that the \
                 topics specified are all internal topics.",
            )
            .with_hint(
                "to list the internal topics, run with --dry-run and without --internal-topics",
            ));
        }
    };
    terminal.line(format!("Deleting {what} internal topics {}", format_names(&names)));
    if !options.has("dry-run") && !names.is_empty() {
        for (name, result) in admin.delete_topics(&names).await? {
            result.map_err(|error| {
                Failure::failed(format!("ERROR: deleting topic {name}: {}", kafka_message(&error)))
            })?;
        }
    }
    terminal.line("Done.");

    if !names.is_empty() {
        warn_of_omitted_inputs(terminal, admin, (id, options), &inferred).await;
    }
    Ok(())
}

/// Leaves out the topics of `keld-streams` applications whose IDs begin with `id` and a hyphen.
fn without_other_applications(
    terminal: &mut Terminal,
    id: &str,
    inferred: &[TopicName],
) -> Vec<TopicName> {
    let owners = inferred.iter().filter_map(|name| name.as_str().strip_suffix(MANIFEST_SUFFIX));
    let prefixes: Vec<String> =
        owners.filter(|owner| *owner != id).map(|owner| format!("{owner}-")).collect();
    let is_foreign =
        |name: &TopicName| prefixes.iter().any(|prefix| name.as_str().starts_with(prefix.as_str()));
    let (foreign, own): (Vec<TopicName>, Vec<TopicName>) =
        inferred.iter().cloned().partition(is_foreign);

    if !foreign.is_empty() {
        terminal.error(format!(
            "WARN: Keeping {}, which belong to other applications. To delete one, name it in \
             --internal-topics.",
            format_names(&foreign)
        ));
    }
    own
}

/// Warns of the topics that the application has read and that this reset does not rewind.
async fn warn_of_omitted_inputs(
    terminal: &mut Terminal,
    admin: &Admin,
    (id, options): (&str, &Options),
    internal: &[TopicName],
) {
    // The reset is complete, and Kafka's tool does not need this request, so it must not fail it.
    let Ok(offsets) = admin.list_group_offsets(&GroupId::new(id), None).await else { return };
    let named = [list(options, "input-topics"), list(options, "intermediate-topics")].concat();

    let mut omitted = Vec::new();
    for (TopicPartition { topic, .. }, committed) in offsets {
        let is_read = committed.is_ok_and(|committed| committed.offset > Offset::ZERO);
        if is_read && !named.contains(&topic) && !internal.contains(&topic) {
            omitted.push(topic);
        }
    }
    omitted.dedup();

    if !omitted.is_empty() {
        terminal.error(format!(
            "WARN: The application has also read {}, so its new state will lack those records. To \
             rebuild it, run this command with every input in --input-topics before the next start.",
            format_names(&omitted)
        ));
    }
}
