//! Plans and prints `--reset-offsets` for `kafka-consumer-groups`, `kafka-share-groups` and
//! `kafka-streams-groups`.

mod csv_file;

use std::collections::{BTreeMap, BTreeSet};

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use keld_client::{Admin, GroupOffset, OffsetSpec};
use keld_env::Env;
use keld_types::{
    GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};

use super::hidden_topics;
use crate::options::Options;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::input_files;
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::time_spec::duration_ms;
use keld_terminal::stdio::Terminal;

/// The offsets to which a group is reset, by partition.
pub(super) type Plan = BTreeMap<TopicPartition, i64>;

/// The command-line options that choose the new offsets in `--reset-offsets`. Exactly one must be
/// given.
pub(super) const SCENARIOS: [&str; 8] = [
    "to-offset",
    "shift-by",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "from-file",
];

/// Computes the new offsets of one group for `--reset-offsets`.
pub(super) struct Resetter<'a> {
    pub(super) terminal: &'a mut Terminal,
    pub(super) env: &'a Env,
    pub(super) admin: &'a Admin,
    pub(super) options: &'a Options,
    pub(super) kind: Kind,
}

/// The type of the group whose offsets `--reset-offsets` resets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Consumers,
    Shares,
    Streams,
}

impl Kind {
    /// Returns the names of two command-line options: the one that selects all topics, and the one
    /// that selects specific topics.
    const fn scopes(self) -> (&'static str, &'static str) {
        match self {
            Self::Consumers | Self::Shares => ("all-topics", "topic"),
            Self::Streams => ("all-input-topics", "input-topic"),
        }
    }
}

impl Resetter<'_> {
    /// Computes the new offsets of `group`.
    pub(super) async fn plan(&mut self, group: &GroupId) -> Result<Plan, Failure> {
        let partitions = self.partitions(group).await?;
        let options = self.options;
        if options.has(self.kind.scopes().0) {
            hidden_topics::warn_about_offsets(self.terminal, self.admin).await?;
        }

        if options.has("to-earliest") {
            self.at(&partitions, OffsetSpec::Earliest).await
        } else if options.has("to-latest") {
            self.at(&partitions, OffsetSpec::Latest).await
        } else if options.has("to-datetime") {
            let timestamp =
                parse_datetime(options.required("to-datetime")?).map_err(|failure| {
                    // Kafka's tool prints the nested exception.
                    let reason = failure.message();
                    Failure::failed(format!("java.text.ParseException: {reason}"))
                })?;
            self.at_timestamp(&partitions, timestamp).await
        } else if options.has("by-duration") {
            let text = options.required("by-duration")?;
            let back = duration_ms(text).ok_or_else(|| {
                Failure::failed("Text cannot be parsed to a Duration")
                    .with_hint("write an ISO 8601 duration such as P1DT2H")
            })?;
            let timestamp = self.env.clock.wall_ms() - back;
            self.at_timestamp(&partitions, timestamp).await
        } else if options.has("to-offset") {
            let offset: i64 = options.number("to-offset")?.unwrap_or_default();
            let wanted = partitions.into_iter().map(|partition| (partition, offset)).collect();
            self.within_range(wanted).await
        } else if options.has("shift-by") {
            let shift: i64 = options.number("shift-by")?.unwrap_or_default();
            let committed = self.committed(group).await?;
            let mut wanted = Plan::new();
            for partition in partitions {
                let Some(offset) = committed.get(&partition) else {
                    return Err(Failure::usage(format!(
                        "Cannot shift offset for partition {partition} since there is no current \
                         committed offset"
                    )));
                };
                wanted.insert(partition, offset.saturating_add(shift));
            }
            self.within_range(wanted).await
        } else if let Some(path) = options.get("from-file") {
            self.read_file(group, path).await
        } else if options.has("to-current") {
            let mut plan = self.committed(group).await?;
            plan.retain(|partition, _| partitions.contains(partition));
            let rest: BTreeSet<TopicPartition> =
                partitions.into_iter().filter(|partition| !plan.contains_key(partition)).collect();
            plan.extend(self.at(&rest, OffsetSpec::Latest).await?);
            Ok(plan)
        } else {
            Err(Failure::usage(format!(
                "Option '[reset-offsets]' requires one of the following scenarios: [{}]",
                SCENARIOS.map(|name| format!("[{name}]")).join(", ")
            )))
        }
    }

    /// Returns the partitions whose offsets the command-line options select for the reset. Fails if
    /// one does not exist.
    async fn partitions(&mut self, group: &GroupId) -> Result<BTreeSet<TopicPartition>, Failure> {
        let (all, some) = self.kind.scopes();
        if self.options.has(all) {
            return Ok(self.committed(group).await?.into_keys().collect());
        }
        if !self.options.has(some) {
            return if self.options.has("from-file") {
                Ok(BTreeSet::new())
            } else {
                Err(Failure::usage(format!(
                    "One of the reset scopes should be defined: --{all}, --{some}."
                )))
            };
        }
        let (mut named, mut whole) = (BTreeSet::new(), Vec::new());
        for argument in self.options.all(some) {
            if argument.contains(':') {
                named.extend(parse_partitions(argument)?);
            } else {
                whole.push(TopicName::new(argument.as_str()));
            }
        }
        let mut topics: Vec<TopicName> =
            named.iter().map(|partition| partition.topic.clone()).chain(whole.clone()).collect();
        topics.dedup();
        let mut existing = BTreeSet::new();
        for (topic, description) in self.admin.describe_topics(&topics).await? {
            let description =
                description.map_err(|error| Failure::failed(kafka_message(&error)))?;
            for partition in description.partitions {
                existing.insert(TopicPartition::new(topic.clone(), partition.index));
            }
        }
        named.extend(existing.iter().filter(|partition| whole.contains(&partition.topic)).cloned());
        let missing: Vec<String> =
            named.difference(&existing).map(TopicPartition::to_string).collect();
        if missing.is_empty() {
            if self.kind == Kind::Streams {
                // Only partitions with committed offsets can be reset for a Streams application.
                let read = self.admin.list_group_offsets(group, None).await?;
                if !named.iter().all(|partition| read.contains_key(partition)) {
                    self.terminal.line(format!(
                        "\nError: One or more topics are not part of the group '{group}'."
                    ));
                    return Ok(BTreeSet::new());
                }
            }
            return Ok(named);
        }
        Err(Failure::failed(format!("The partitions \"{}\" do not exist", missing.join(","))))
    }

    async fn committed(&self, group: &GroupId) -> Result<Plan, Failure> {
        if self.kind == Kind::Shares {
            let offsets = self.admin.list_share_group_offsets(group, None).await?;
            let known = offsets.into_iter().filter_map(|(partition, result)| {
                Some((partition, result.ok()??.start_offset.get()))
            });
            return Ok(known.collect());
        }
        if self.kind == Kind::Streams {
            return input_offsets(self.admin, group).await;
        }
        let offsets = self.admin.list_group_offsets(group, None).await?;
        Ok(offsets
            .into_iter()
            .filter_map(|(partition, result)| Some((partition, result.ok()?.offset.get())))
            .collect())
    }

    async fn at(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        spec: OffsetSpec,
    ) -> Result<Plan, Failure> {
        let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
        let listed = self.admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
        listed
            .into_iter()
            .map(|(partition, result)| match result {
                Ok(found) => Ok((partition, found.offset.get())),
                Err(error) => Err(Failure::failed(kafka_message(&error))),
            })
            .collect()
    }

    async fn at_timestamp(
        &mut self,
        partitions: &BTreeSet<TopicPartition>,
        timestamp: i64,
    ) -> Result<Plan, Failure> {
        let mut plan = self.at(partitions, OffsetSpec::Timestamp(timestamp)).await?;
        let none: BTreeSet<TopicPartition> = plan
            .iter()
            .filter(|(_, offset)| **offset == -1)
            .map(|(partition, _)| partition.clone())
            .collect();
        for partition in &none {
            self.terminal.line(format!(
                "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
                partition.partition, partition.topic
            ));
        }
        plan.extend(self.at(&none, OffsetSpec::Latest).await?);
        Ok(plan)
    }

    /// Clamps offsets to each partition's start and end offsets.
    async fn within_range(&mut self, wanted: Plan) -> Result<Plan, Failure> {
        let partitions: BTreeSet<TopicPartition> = wanted.keys().cloned().collect();
        let start = self.at(&partitions, OffsetSpec::Earliest).await?;
        let end = self.at(&partitions, OffsetSpec::Latest).await?;
        let mut plan = Plan::new();
        for (partition, offset) in wanted {
            let (low, high) = (
                start.get(&partition).copied().unwrap_or(offset),
                end.get(&partition).copied().unwrap_or(offset),
            );
            let (bound, text) = if offset > high {
                (high, "higher than latest")
            } else if offset < low {
                (low, "lower than earliest")
            } else {
                plan.insert(partition, offset);
                continue;
            };
            self.terminal.error(format!(
                "New offset ({offset}) is {text} offset for topic partition {partition}. Value \
                 will be set to {bound}"
            ));
            plan.insert(partition, bound);
        }
        Ok(plan)
    }

    async fn read_file(&mut self, group: &GroupId, path: &str) -> Result<Plan, Failure> {
        let single = self.options.all("group").len() == 1;
        match csv_file::parse(&input_files::text(path)?, group, single)? {
            Some(wanted) => self.within_range(wanted).await,
            None => {
                self.terminal.line(format!("\nError: No reset plan for group {group} found"));
                Ok(Plan::new())
            }
        }
    }
}

/// Commits the new offsets in `plan` for a group that has no active members.
pub(super) async fn commit(admin: &Admin, group: &GroupId, plan: &Plan) -> Outcome {
    let offsets = plan.iter().map(|(partition, offset)| {
        let offset = GroupOffset {
            offset: Offset::new(*offset),
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
        };
        (partition.clone(), offset)
    });
    for result in admin.alter_group_offsets(group, &offsets.collect()).await?.into_values() {
        result.map_err(|error| Failure::failed(kafka_message(&error)))?;
    }
    Ok(())
}

/// The committed offsets of a streams group's input topics.
pub(super) async fn input_offsets(admin: &Admin, group: &GroupId) -> Result<Plan, Failure> {
    let described = admin.describe_streams_groups(std::slice::from_ref(group)).await?;
    let mut inputs = BTreeSet::new();
    for description in described.into_values() {
        let description = description.map_err(|error| Failure::failed(kafka_message(&error)))?;
        inputs.extend(description.subtopologies.into_iter().flat_map(|part| part.source_topics));
    }
    let offsets = admin.list_group_offsets(group, None).await?;
    let offsets = offsets.into_iter().filter(|(partition, _)| inputs.contains(&partition.topic));
    let offsets =
        offsets.filter_map(|(partition, offset)| Some((partition, offset.ok()?.offset.get())));
    Ok(offsets.collect())
}

/// Parses an argument such as `topic:0,1` into the partitions that it names.
pub(super) fn parse_partitions(argument: &str) -> Result<Vec<TopicPartition>, Failure> {
    let parts: Vec<&str> = argument.split(':').collect();
    let [topic, partitions] = parts[..] else {
        return Err(Failure::usage(format!(
            "Invalid topic arg '{argument}', expected topic name and partitions"
        )));
    };
    partitions
        .split(',')
        .map(|text| {
            let index = text.parse().map_err(|_| {
                Failure::usage(format!(
                    "Invalid partition '{text}' specified in topic arg '{argument}''"
                ))
            })?;
            Ok(TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index)))
        })
        .collect()
}

/// Formats the groups' new offsets as the table that `--reset-offsets` prints with `--dry-run` or
/// `--execute`.
pub(super) fn table(plans: &BTreeMap<GroupId, Plan>) -> String {
    let group_width = plans.keys().map(|group| group.as_str().len()).max().unwrap_or(0).max(15);
    let topics = plans.values().flat_map(|plan| plan.keys());
    let topic_width =
        topics.map(|partition| partition.topic.as_str().len()).max().unwrap_or(0).max(15);
    let mut text = String::new();
    let mut row = |group: &str, topic: &str, partition: &str, offset: &str| {
        text.push_str(&format!(
            "\n{group:group_width$} {topic:topic_width$} {partition:<10} {offset}"
        ));
    };
    if !plans.is_empty() {
        row("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET");
    }
    for (group, plan) in plans {
        for (partition, offset) in plan {
            row(
                group.as_str(),
                partition.topic.as_str(),
                &partition.partition.to_string(),
                &offset.to_string(),
            );
        }
    }
    text.push('\n');
    text
}

/// Formats the groups' new offsets as the CSV that `--reset-offsets --export` prints. With
/// `single`, the group column is omitted.
pub(super) fn csv(plans: &BTreeMap<GroupId, Plan>, single: bool) -> String {
    let mut text = String::new();
    for (group, plan) in plans {
        for (partition, offset) in plan {
            if !single {
                text.push_str(&format!("{},", csv_field(&csv_file::guard_formula(group.as_str()))));
            }
            text.push_str(&format!("{},{},{offset}\n", partition.topic, partition.partition));
        }
    }
    text.push('\n');
    text
}

/// Quotes a CSV field if it contains a backslash, or any ASCII character up to and including the
/// comma, as Kafka's CSV writer does. Kafka also quotes every field of more than 24 characters.
/// This function does not, because CSV readers do not need it.
fn csv_field(text: &str) -> String {
    if text.chars().any(|letter| letter <= ',' || letter == '\\') {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}

/// Parses `YYYY-MM-DDThh:mm:ss.sss` into epoch milliseconds. The zone is optional and defaults to
/// UTC.
pub fn parse_datetime(text: &str) -> Result<i64, Failure> {
    let hint = "use the form yyyy-MM-ddTHH:mm:ss.SSS, optionally followed by Z or +HH:MM";
    if !text.contains('T') {
        return Err(Failure::failed(
            "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format",
        )
        .with_hint(hint));
    }
    let timestamp = text.parse::<jiff::Timestamp>().ok().or_else(|| {
        let local = text.parse::<DateTime>().ok()?;
        Some(local.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp())
    });
    timestamp
        .map(jiff::Timestamp::as_millisecond)
        .ok_or_else(|| Failure::failed(format!("Unparseable date: \"{text}\"")).with_hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(topic: &str, index: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index))
    }

    #[test]
    fn table_and_csv_output_match_kafka() {
        let plan = Plan::from([(partition("t", 0), 5), (partition("t", 1), 7)]);
        let plans = BTreeMap::from([(GroupId::new("g"), plan)]);
        assert_eq!(
            table(&plans),
            "\nGROUP           TOPIC           PARTITION  NEW-OFFSET\
             \ng               t               0          5\
             \ng               t               1          7\n"
        );
        assert_eq!(csv(&plans, true), "t,0,5\nt,1,7\n\n");
        assert_eq!(csv(&plans, false), "g,t,0,5\ng,t,1,7\n\n");
    }

    #[test]
    fn exported_group_names_are_quoted_and_read_back() {
        let plan = Plan::from([(partition("t", 0), 5)]);
        for (name, field) in [
            ("a,b", r#""a,b""#),
            (r#"a"b"#, r#""a""b""#),
            (" a b", r#"" a b""#),
            (r"a\b", r#""a\b""#),
            ("a;b", "a;b"),
            ("=1+1", r#""'=1+1""#),
            ("@SUM(A1)", r#""'@SUM(A1)""#),
            ("'=1+1", r#""''=1+1""#),
            ("'a", r#""'a""#),
        ] {
            let group = GroupId::new(name);
            let text = csv(&BTreeMap::from([(group.clone(), plan.clone())]), false);
            assert_eq!(text, format!("{field},t,0,5\n\n"));
            assert_eq!(csv_file::parse(&text, &group, false).expect("valid"), Some(plan.clone()));
        }
    }

    #[test]
    fn times_and_durations_are_read() {
        assert_eq!(parse_datetime("1970-01-01T00:00:01.500Z").expect("valid"), 1500);
        assert_eq!(parse_datetime("1970-01-01T01:00:00.000+01:00").expect("valid"), 0);
        assert_eq!(parse_datetime("1970-01-01T00:00:01.500").expect("valid"), 1500);
        assert!(parse_datetime("yesterday").is_err());
        assert!(parse_datetime("1970-01-01").is_err());
        assert_eq!(duration_ms("P1DT1H"), Some(25 * 3_600_000));
        assert_eq!(duration_ms("PT0.5S"), Some(500));
        assert_eq!(duration_ms("1 day"), Some(86_400_000));
        assert_eq!(duration_ms("x"), None);
    }

    #[test]
    fn partitions_of_a_topic_are_read() {
        assert_eq!(
            parse_partitions("t:0,2").expect("valid"),
            [partition("t", 0), partition("t", 2)]
        );
        for bad in ["t:x", "t:1:2", "t:"] {
            assert!(parse_partitions(bad).is_err(), "{bad}");
        }
    }
}
