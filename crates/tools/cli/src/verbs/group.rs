//! `keld group`: members, offsets, lag and diagnosis for all group types.

mod describe;
mod explain;
mod kinds;
mod letters;
mod progress;
mod redrive;

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use keld_client::{Admin, OffsetSpec};
use keld_env::Env;
use keld_types::{GroupId, IsolationLevel, TopicPartition};
use serde_json::json;

pub(super) use self::describe::Measure;
use self::describe::Measured;
pub(super) use self::explain::{Open, open, reasons};
pub(super) use self::kinds::described;
use self::kinds::{Offsets, committed, set};
use super::consume::{Start, within};
use super::watch::Watch;
use super::{Connect, Shown, Topics};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::moment::duration_ms;
use keld_ops::shared::words;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld group list --lag
  keld group describe billing                                # lag in records and seconds, and its trend
  keld group explain billing                                 # why it does not get on, and what to do
  keld group lag billing
  keld group members billing -o json
  keld group reset billing orders --to earliest              # shows what would change
  keld group reset billing orders --to 2026-05-01T00:00:00Z --execute
  keld group reset billing orders --to 2h                    # what came two hours ago, and all since
  keld group reset billing orders -p 3 --to -10              # the last ten of one partition
  keld group letters                                         # queues that gave records up
  keld group redrive workers --to-source                     # these records, again
  keld group delete billing";

#[derive(Debug, Subcommand)]
pub(super) enum Group {
    /// List groups with their state and, optionally, their lag.
    List {
        /// Groups to list (default: all).
        groups: Vec<String>,
        /// Include lag in records and seconds, and its trend.
        #[arg(long)]
        lag: bool,
        #[command(flatten)]
        measure: Measure,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show a group's lag per partition in records and seconds, and its trend.
    Describe {
        /// Group ID.
        group: String,
        #[command(flatten)]
        measure: Measure,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Diagnose why a group is not making progress and suggest the next command.
    Explain {
        /// Group ID.
        group: String,
        #[command(flatten)]
        measure: Measure,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show offsets and lag per partition. Without a committed offset, all records count as lag.
    Lag {
        /// Group ID.
        group: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
        #[command(flatten)]
        watch: Watch,
    },
    /// Show members and their assignments.
    Members {
        /// Group ID.
        group: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Reset the offsets of an inactive group. Only a preview without `--execute`.
    Reset(Reset),
    /// List share groups that have a dead-letter queue, with their pending record counts.
    Letters {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Republish records from a share group's dead-letter queue.
    Redrive(redrive::Redrive),
    /// Delete inactive groups.
    Delete {
        /// Group IDs.
        #[arg(required = true)]
        groups: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
}

#[derive(Debug, Args)]
pub(super) struct Reset {
    /// Group ID.
    group: String,
    #[command(flatten)]
    topics: Topics,
    /// Reset only this partition (repeatable).
    #[arg(short, long)]
    partition: Vec<i32>,
    /// Target: earliest, latest, an offset, -N from the end, a time (2026-05-01T00:00:00, UTC), or
    /// a duration ago (2h, 3d).
    #[arg(long, allow_hyphen_values = true)]
    to: String,
    /// Apply the new offsets.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Group) -> Outcome {
    match verb {
        Group::List { groups, lag, measure, connect, shown } => {
            let measure = lag.then_some(&measure);
            list(console, &connect.admin(env)?, &groups, measure, &shown).await
        }
        Group::Describe { group, measure, connect, shown } => {
            let (admin, group) = (connect.admin(env)?, GroupId::new(group));
            describe::run(console, &admin, group, &measure, shown.form()).await
        }
        Group::Explain { group, measure, connect, shown } => {
            let (admin, group) = (connect.admin(env)?, GroupId::new(group));
            explain::run(console, &admin, group, &measure, shown.form()).await
        }
        Group::Lag { group, connect, shown, watch } => {
            let (admin, group) = (connect.admin(env)?, GroupId::new(group));
            let mut watching = watch.start(console, env)?;
            loop {
                let answer = lag(console, &admin, &group, &shown).await;
                if let Some(outcome) = watching.end(console, answer).await {
                    return outcome;
                }
            }
        }
        Group::Members { group, connect, shown } => {
            members(console, &connect.admin(env)?, &GroupId::new(group), &shown).await
        }
        Group::Reset(reset) => {
            let admin = reset.connect.admin(env)?;
            run_reset(console, env, &admin, &reset).await
        }
        Group::Letters { connect, shown } => {
            letters::run(console, &connect.admin(env)?, shown.form()).await
        }
        Group::Redrive(verb) => redrive::run(console, env, verb).await,
        Group::Delete { groups, connect, shown } => {
            connect.confirm(console, &format!("delete group {}", groups.join(", ")))?;
            let groups: Vec<GroupId> = groups.into_iter().map(GroupId::new).collect();
            let mut outcome = Ok(());
            let mut rows = Rows::new(&["group", "result"]);
            for (group, result) in connect.admin(env)?.delete_groups(&groups).await? {
                match result {
                    Ok(()) if shown.form() == Form::Json => {
                        rows.push(vec![json!(group.as_str()), json!("deleted")]);
                    }
                    Ok(()) => console.line(format!("deleted group {group}")),
                    Err(error) => {
                        outcome = Err(Failure::failed(format!("group {group}: {}", words(&error)))
                            .with_hint(error.advice().unwrap_or("see `keld group list`")));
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

/// Lists all or the `wanted` groups. With `measure`, includes the lag of groups that have offsets.
async fn list(
    console: &mut Terminal,
    admin: &Admin,
    wanted: &[String],
    measure: Option<&Measure>,
    shown: &Shown,
) -> Outcome {
    let mut groups = admin.list_groups(&[], &[]).await?;
    if !wanted.is_empty() {
        groups.retain(|found| wanted.iter().any(|name| name == found.group.as_str()));
    }
    let mut columns = vec!["group", "state", "type", "protocol"];
    let measured = match measure {
        Some(measure) => {
            columns.extend(["lag", "behind_s", "trend"]);
            let names: Vec<GroupId> = groups.iter().map(|group| group.group.clone()).collect();
            Measured::take(admin, &names, measure).await?
        }
        None => BTreeMap::new(),
    };
    let mut rows = Rows::new(&columns);
    for group in groups {
        let mut row = vec![
            json!(group.group.as_str()),
            json!(group.state),
            json!(group.group_type),
            json!(group.protocol_type),
        ];
        if let Some(measure) = measure {
            let found = measured.get(&group.group);
            row.push(json!(found.map(|found| found.now.lag(measure.isolation()))));
            row.push(json!(found.and_then(Measured::longest_behind_s)));
            row.push(json!(found.and_then(|found| found.pace().trend())));
        }
        rows.push(row);
    }
    rows.print(console, shown.form());
    Ok(())
}

async fn listed(
    admin: &Admin,
    partitions: impl Iterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let wanted = partitions.map(|partition| (partition, spec)).collect();
    let found = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    Ok(found
        .into_iter()
        .filter_map(|(partition, result)| Some((partition, result.ok()?.offset.get())))
        .collect())
}

async fn lag(console: &mut Terminal, admin: &Admin, group: &GroupId, shown: &Shown) -> Outcome {
    let described = described(admin, group).await?;
    let committed = committed(admin, group, &described).await?;
    let members = described.as_ref().ok();
    let members = members.map_or(&[][..], |description| &description.members);
    // Include assigned partitions without a commit: that consumer may be the one being
    // investigated.
    let assigned = members.iter().flat_map(|member| &member.assignment).cloned();
    let uncommitted: BTreeSet<TopicPartition> =
        assigned.filter(|partition| !committed.contains_key(partition)).collect();
    if committed.is_empty() && uncommitted.is_empty() {
        console.error(match (&described, members.len()) {
            (Err(error), _) => format!("group {group}: {}", words(error)),
            (_, 0) => format!("group {group} has committed no offsets and has no members"),
            (_, count) => format!(
                "group {group} has committed no offsets; its members ({count}) have no partitions"
            ),
        });
    }
    let all = committed.keys().chain(&uncommitted).cloned();
    let ends = listed(admin, all, OffsetSpec::Latest).await?;
    let starts = listed(admin, uncommitted.into_iter(), OffsetSpec::Earliest).await?;
    lag_rows(&committed, &starts, &ends).print(console, shown.form());
    Ok(())
}

/// Computes the lag behind `ends`, from the committed offsets or else from `starts`.
fn lag_rows(committed: &Offsets, starts: &Offsets, ends: &Offsets) -> Rows {
    let mut rows = Rows::new(&["topic", "partition", "committed", "end", "lag"]);
    let partitions: BTreeSet<&TopicPartition> = committed.keys().chain(starts.keys()).collect();
    for partition in partitions {
        let end = ends.get(partition).copied();
        let from = committed.get(partition).or(starts.get(partition)).copied();
        let lag = end.zip(from).map(|(end, from)| end.saturating_sub(from).max(0));
        rows.push(vec![
            json!(partition.topic.as_str()),
            json!(partition.partition.get()),
            json!(committed.get(partition)),
            json!(end),
            json!(lag),
        ]);
    }
    rows
}

async fn members(console: &mut Terminal, admin: &Admin, group: &GroupId, shown: &Shown) -> Outcome {
    let mut rows = Rows::new(&["member", "instance", "client", "host", "partitions", "assignment"]);
    let description = described(admin, group).await?.map_err(|error| {
        Failure::failed(words(&error)).with_hint(error.advice().unwrap_or("see `keld group list`"))
    })?;
    for member in description.members {
        let assignment: Vec<String> =
            member.assignment.iter().map(TopicPartition::to_string).collect();
        rows.push(vec![
            json!(member.member_id),
            json!(member.instance_id),
            json!(member.client_id),
            json!(member.host),
            json!(assignment.len()),
            json!(assignment),
        ]);
    }
    rows.print(console, shown.form());
    Ok(())
}

async fn run_reset(console: &mut Terminal, env: &Env, admin: &Admin, reset: &Reset) -> Outcome {
    let group = GroupId::new(reset.group.as_str());
    let described = described(admin, &group).await?;
    let current = committed(admin, &group, &described).await?;
    let topics = reset.topics.any()?;
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for (name, result) in admin.describe_topics(&topics).await? {
        let topic =
            result.map_err(|error| Failure::failed(format!("topic {name}: {}", words(&error))))?;
        let indexes = topic.partitions.iter();
        partitions.extend(indexes.map(|found| TopicPartition::new(name.clone(), found.index)));
    }
    if topics.is_empty() {
        partitions = current.keys().cloned().collect();
    }
    if partitions.is_empty() {
        return Err(Failure::failed(format!("group {group} has committed no offsets"))
            .with_hint(format!("name topics: keld group reset {group} TOPIC --to {}", reset.to)));
    }
    for index in &reset.partition {
        if !partitions.iter().any(|partition| partition.partition.get() == *index) {
            return Err(Failure::failed(format!("there is no partition {index}"))
                .with_hint("see `keld topic describe`"));
        }
    }
    partitions.retain(|found| {
        reset.partition.is_empty() || reset.partition.contains(&found.partition.get())
    });
    let wanted = target(env, admin, &partitions, &reset.to).await?;
    if let Some(missing) = partitions.iter().find(|partition| !wanted.contains_key(partition)) {
        return Err(Failure::failed(format!("{missing} does not tell its offsets"))
            .with_hint("it may have no leader: see `keld cluster health`"));
    }
    let mut rows = Rows::new(&["topic", "partition", "from", "to"]);
    for (partition, offset) in &wanted {
        rows.push(vec![
            json!(partition.topic.as_str()),
            json!(partition.partition.get()),
            json!(current.get(partition)),
            json!(offset),
        ]);
    }
    if reset.execute {
        reset.connect.confirm(console, &format!("move group {group} to {}", reset.to))?;
        for (partition, result) in set(admin, &group, &described, &wanted).await? {
            result.map_err(|error| {
                Failure::failed(format!("{partition}: {}", words(&error)))
                    .with_hint("offsets can be set only while the group has no members")
            })?;
        }
    }
    rows.print(console, reset.shown.form());
    if !reset.execute {
        console.error("nothing was changed; add --execute to set these offsets");
    }
    Ok(())
}

/// Resolves the `--to` target to an offset in each partition.
pub(super) async fn target(
    env: &Env,
    admin: &Admin,
    partitions: &[TopicPartition],
    to: &str,
) -> Result<Offsets, Failure> {
    let all = || partitions.iter().cloned();
    let spec = match Target::parse(to)? {
        Target::Ago(ms) => OffsetSpec::Timestamp(env.clock.wall_ms() - ms),
        Target::Place(Start::Beginning) => OffsetSpec::Earliest,
        Target::Place(Start::End) => OffsetSpec::Latest,
        Target::Place(Start::Timestamp(ms)) => OffsetSpec::Timestamp(ms),
        Target::Place(Start::At(number) | Start::FromEnd(number)) => {
            let starts = listed(admin, all(), OffsetSpec::Earliest).await?;
            let ends = listed(admin, all(), OffsetSpec::Latest).await?;
            let bounded = |partition: TopicPartition| {
                let bounds = (*starts.get(&partition)?, *ends.get(&partition)?);
                Some((partition, within(number, bounds)))
            };
            return Ok(all().filter_map(bounded).collect());
        }
    };
    let mut found = listed(admin, all(), spec).await?;
    let none: Vec<TopicPartition> = found
        .iter()
        .filter(|(_, offset)| **offset < 0)
        .map(|(partition, _)| partition.clone())
        .collect();
    found.extend(listed(admin, none.into_iter(), OffsetSpec::Latest).await?);
    Ok(found)
}

/// The target of an offset reset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Target {
    /// A position in the syntax of `keld consume -o`.
    Place(Start),
    /// This many milliseconds ago.
    Ago(i64),
}

impl Target {
    fn parse(text: &str) -> Result<Self, Failure> {
        let is_number = text.parse::<i64>().is_ok();
        let ago = duration_ms(text.strip_prefix('-').unwrap_or(text)).filter(|_| !is_number);
        if let Some(ago) = ago {
            return Ok(Self::Ago(ago.abs()));
        }
        match Start::parse(text) {
            // `stored` is not a target: the stored offset is the one being reset.
            Ok(place) if text != "stored" => Ok(Self::Place(place)),
            _ => Err(Failure::usage(format!(
                "`{text}` is no place to reset to: write earliest, latest, an offset, -N from the \
                 end, a time such as 2026-05-01T00:00:00, or 1d for a day ago"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use keld_types::{PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn partitions_without_a_committed_offset_have_a_lag() {
        let offsets = |offsets: &[(i32, i64)]| -> Offsets {
            let partition =
                |index| TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index));
            offsets.iter().map(|(index, offset)| (partition(*index), *offset)).collect()
        };
        // Partition 2 was deleted after the group had committed.
        let committed = offsets(&[(0, 5), (2, 7)]);
        let rows = lag_rows(&committed, &offsets(&[(1, 100)]), &offsets(&[(0, 9), (1, 600)]));
        let (mut console, out, _) = Terminal::buffers("");
        rows.print(&mut console, Form::Table);
        assert_eq!(
            out.text(),
            "TOPIC  PARTITION  COMMITTED  END  LAG\n\
             t              0  5          9    4\n\
             t              1  -          600  500\n\
             t              2  7          -    -\n"
        );
    }

    #[test]
    fn places_are_named_as_consume_names_them() {
        let target = |text| Target::parse(text).expect("valid");
        for (text, place) in [
            ("earliest", Start::Beginning),
            ("beginning", Start::Beginning),
            ("latest", Start::End),
            ("5", Start::At(5)),
            ("-10", Start::FromEnd(-10)),
            ("1970-01-01T00:00:01", Start::Timestamp(1000)),
            ("s@7", Start::Timestamp(7)),
        ] {
            assert_eq!(target(text), Target::Place(place), "{text}");
        }
        for day in ["-P1D", "1d", "24h", "1 day"] {
            assert_eq!(target(day), Target::Ago(86_400_000), "{day}");
        }
        for bad in ["stored", "soon", "", "-", "-Px"] {
            assert!(Target::parse(bad).is_err(), "{bad}");
        }
    }
}
