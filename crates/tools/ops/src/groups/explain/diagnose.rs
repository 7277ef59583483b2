//! Diagnoses a group from two samples.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{GroupDescription, GroupMember};
use keld_types::{IsolationLevel, ProducerId, TopicPartition, TransactionalId};

use super::message_fragments::{command, member_name, name_list};
use super::{Finding, OpenTransaction, Symptoms, Unread, stalls};
use crate::groups::lag_sampling::{Rates, partition_rates};
use crate::text_formatting::{plural, shell_arguments};

/// A partition counts as hot only if it has at least this percentage of the written records and of
/// the group's lag.
const MOST_PERCENT: i64 = 50;

/// A partition counts as hot only if its written records and its lag are at least this many times
/// the mean of the other partitions.
const HOT_TIMES: i64 = 4;

/// A transaction's uncommitted group offsets are reported as a cause of lag only once it is this
/// many milliseconds old. Exactly-once applications have such pending offsets for a moment at every
/// commit.
const PENDING_MS_MIN: i64 = 5_000;

/// If the diagnosis has only one sample of the group, it reports an open transaction only if that
/// transaction is hanging or has been idle for this many milliseconds.
const IDLE_MS_MIN: i64 = 3_000;

/// A group counts as slow only if an unread record has waited for this many milliseconds. Growing
/// lag alone is no evidence, because even a group that keeps up shows growth in about every other
/// sample.
const BEHIND_MS_MIN: i64 = 2_000;

/// Returns all causes of a group's lag that the observations show, most significant first.
pub(super) fn findings(symptoms: &Symptoms) -> Vec<Finding> {
    let description = symptoms.now.description.as_ref().ok();
    let members = description.map_or(&[][..], |found| &found.members);
    let mut findings = Vec::from_iter(unknown_ends(symptoms));
    // Consumers that assign partitions to themselves commit without being members.
    let is_running = !members.is_empty()
        || symptoms.now.partitions.keys().any(|partition| symptoms.has_committed(partition));
    if !is_running {
        findings.extend(no_members(symptoms));
    }
    findings.extend(description.and_then(|found| rebalancing(symptoms, found)));
    findings.extend(deleted(symptoms));
    let blocked = held(symptoms).into_iter().chain(pending_offsets(symptoms));
    let mut explained: BTreeSet<TopicPartition> = BTreeSet::new();
    for finding in blocked {
        explained.extend(finding.partitions.iter().cloned());
        findings.push(finding);
    }
    if !is_running || findings.iter().any(|finding| finding.kind == "rebalancing") {
        return findings;
    }
    let uncommitted = uncommitted(symptoms, &explained);
    explained.extend(uncommitted.iter().flat_map(|finding| &finding.partitions).cloned());
    let stalls = stalls::findings(symptoms, members, &explained);
    // Members of a slow group can miss a commit without being blocked.
    if findings.is_empty() && stalls.iter().all(|finding| finding.kind == "member") {
        findings.extend(slow(symptoms, members));
    }
    findings.extend(stalls);
    // A slow consumer has no offsets for the partitions that it has not reached yet.
    if findings.iter().all(|finding| finding.kind != "slow") {
        findings.extend(uncommitted);
    }
    findings
}

fn unknown_ends(symptoms: &Symptoms) -> Option<Finding> {
    let unknown = symptoms.now.partitions.iter().filter(|(_, offsets)| offsets.end.is_none());
    let partitions: Vec<TopicPartition> = unknown.map(|(name, _)| name.clone()).collect();
    let names = name_list(partitions.iter().map(TopicPartition::to_string));
    (!partitions.is_empty()).then(|| Finding {
        kind: "leader",
        what: format!(
            "the lag in {names} is unknown: the leader does not respond, or the topic was deleted"
        ),
        next: "keld cluster health".to_owned(),
        partitions,
    })
}

fn no_members(symptoms: &Symptoms) -> Option<Finding> {
    let lag = symptoms.now.lag(IsolationLevel::ReadUncommitted);
    let mut partitions = symptoms.now.partitions.keys();
    let has_unread = partitions.any(|it| symptoms.has_unread(it) || symptoms.open.contains_key(it));
    (lag > 0 && has_unread).then(|| Finding {
        kind: "nobody",
        what: format!("{} has no members and a lag of {}", symptoms.group, plural(lag, "record")),
        next: format!("{}    # then start its consumers", command("lag", symptoms)),
        partitions: Vec::new(),
    })
}

/// Reports the lag of partitions that have no committed offset, so that the consumer's real
/// position is unknown. Skips the partitions in `explained`.
fn uncommitted(symptoms: &Symptoms, explained: &BTreeSet<TopicPartition>) -> Option<Finding> {
    let partitions = symptoms.now.partitions.iter().filter(|(partition, offsets)| {
        offsets.committed.is_none()
            && symptoms.has_unread(partition)
            && !explained.contains(partition)
    });
    let partitions: Vec<TopicPartition> = partitions.map(|(name, _)| name.clone()).collect();
    let names = name_list(partitions.iter().map(TopicPartition::to_string));
    (!partitions.is_empty()).then(|| Finding {
        kind: "uncommitted",
        what: format!(
            "{} has no committed offset for {names} yet, so its lag counts from the log start; consumers with auto.offset.reset=latest skip those records",
            symptoms.group
        ),
        next: command("members", symptoms),
        partitions,
    })
}

fn rebalancing(symptoms: &Symptoms, found: &GroupDescription) -> Option<Finding> {
    let (action, is_revoking) = match found.state.as_str() {
        "PreparingRebalance" => ("rejoin, which happens on its next poll", false),
        "CompletingRebalance" => ("assign the partitions", false),
        "Assigning" | "Reconciling" => ("revoke partitions that are moving to other members", true),
        _ => return None,
    };
    let awaited: Vec<&GroupMember> =
        found.members.iter().filter(|member| member.is_awaited).collect();
    let partitions = awaited.iter().flat_map(|member| match &member.target {
        Some((_, target)) if is_revoking => {
            let given = member.assignment.iter().filter(|held| !target.contains(held));
            given.cloned().collect()
        }
        _ => member.assignment.clone(),
    });
    let what = if awaited.is_empty() {
        format!("{} is rebalancing ({})", symptoms.group, found.state)
    } else {
        let names = name_list(awaited.iter().map(|member| member_name(member)));
        format!("{} is rebalancing and waiting for {names} to {action}", symptoms.group)
    };
    Some(Finding {
        kind: "rebalancing",
        what,
        next: command("members", symptoms),
        partitions: partitions.collect(),
    })
}

fn deleted(symptoms: &Symptoms) -> Option<Finding> {
    let partitions = symptoms.now.partitions.iter().filter(|(_, offsets)| {
        offsets.committed.zip(offsets.start).is_some_and(|(committed, start)| committed < start)
    });
    let partitions: Vec<TopicPartition> =
        partitions.map(|(partition, _)| partition.clone()).collect();
    let first = partitions.first()?;
    let names = name_list(partitions.iter().map(TopicPartition::to_string));
    let options = ["-t", first.topic.as_str(), "--to", "earliest"];
    let arguments = shell_arguments(symptoms.group.as_str(), &options);
    Some(Finding {
        kind: "deleted",
        what: format!(
            "records of {names} were deleted before they were consumed: the consumers' auto.offset.reset decides where they resume"
        ),
        next: format!("keld group reset {arguments}"),
        partitions,
    })
}

/// Finds partitions where `read_committed` consumers are blocked, with one finding per transaction.
fn held(symptoms: &Symptoms) -> Vec<Finding> {
    let mut held: BTreeMap<ProducerId, Vec<(&TopicPartition, &OpenTransaction)>> = BTreeMap::new();
    for (partition, open) in &symptoms.open {
        let offsets = symptoms.now.partitions.get(partition);
        // A group that is past the last stable offset uses `read_uncommitted`.
        let is_held = offsets.is_some_and(|offsets| offsets.next() <= offsets.stable)
            && !symptoms.has_committed(partition)
            && symptoms.unread.get(partition) == Some(&Unread::Nothing);
        let is_idle = symptoms.wall_ms.saturating_sub(open.last_ms) >= IDLE_MS_MIN;
        if is_held && (open.hangs || is_idle || symptoms.watched_ms() > 0) {
            held.entry(open.producer).or_default().push((partition, open));
        }
    }
    held.values().filter_map(|partitions| by_transaction(symptoms, partitions)).collect()
}

/// Builds the finding for one open transaction that blocks consumers in the partitions `held`. It
/// describes the first partition and counts the others.
fn by_transaction(
    symptoms: &Symptoms,
    held: &[(&TopicPartition, &OpenTransaction)],
) -> Option<Finding> {
    let ((partition, open), others) = held.split_first()?;
    let waiting = symptoms.now.partitions.get(*partition)?.lag(IsolationLevel::ReadUncommitted)?;
    let others = match others.len() {
        0 => String::new(),
        count => format!("; it also blocks {}", plural(count, "more partition")),
    };
    let OpenTransaction { start, producer, id, last_ms, hangs } = open;
    let idle_s = symptoms.wall_ms.saturating_sub(*last_ms).max(0) / 1000;
    let whose = match id {
        Some(id) => format!("of producer {id}"),
        None => format!("of producer ID {producer}"),
    };
    let TopicPartition { topic, partition: index } = partition;
    let next = match id {
        Some(id) if !hangs => describe_or_abort(id),
        _ => format!("keld transaction abort -t {topic} -p {index} --start-offset {start}"),
    };
    Some(Finding {
        kind: "transaction",
        what: format!(
            "{partition}: {} blocked by a transaction {whose}, open from offset {start} and idle for {idle_s} s{others}",
            plural(waiting, "record")
        ),
        next,
        partitions: held.iter().map(|(partition, _)| (*partition).clone()).collect(),
    })
}

fn describe_or_abort(id: &TransactionalId) -> String {
    format!("keld transaction describe {0}    # or abort {0}", shell_arguments(id.as_str(), &[]))
}

/// Reports partitions whose committed offset did not advance because the group's new offsets are
/// part of a transaction that is still open.
fn pending_offsets(symptoms: &Symptoms) -> Option<Finding> {
    let pending = symptoms.pending.as_ref()?;
    let unchanged = pending.partitions.iter().filter(|partition| {
        symptoms.now.partitions.contains_key(partition) && !symptoms.has_committed(partition)
    });
    let partitions: Vec<TopicPartition> = unchanged.cloned().collect();
    let (transaction, open_ms, next) = match &pending.transaction {
        Some((id, started_ms)) => {
            let open_ms = symptoms.wall_ms.saturating_sub(*started_ms);
            let name = format!("transaction {id}, open for {} s,", open_ms / 1000);
            (name, open_ms, describe_or_abort(id))
        }
        None => (
            "an open transaction".to_owned(),
            symptoms.watched_ms(),
            "keld transaction list --state Ongoing".to_owned(),
        ),
    };
    if partitions.is_empty() || open_ms < PENDING_MS_MIN {
        return None;
    }
    let names = name_list(partitions.iter().map(TopicPartition::to_string));
    let what = format!(
        "{transaction} holds the group's offsets of {names}: consumers cannot resume until it ends"
    );
    Some(Finding { kind: "transaction", what, next, partitions })
}

/// Reports a group that is consuming but falling behind.
fn slow(symptoms: &Symptoms, members: &[GroupMember]) -> Option<Finding> {
    let partition_rates =
        partition_rates(&symptoms.before, &symptoms.now, IsolationLevel::ReadUncommitted);
    let total = partition_rates.values().copied().fold(Rates::default(), Rates::plus);
    let has_backlog = symptoms.now.partitions.iter().any(|(partition, now)| {
        let before = symptoms.before.partitions.get(partition);
        now.committed.is_some()
            && before.is_some_and(|it| !now.has_consumed(it, IsolationLevel::ReadUncommitted))
            && symptoms.has_unread(partition)
            && symptoms
                .unread_age_ms(partition)
                .is_none_or(|ms| ms.saturating_abs() >= BEHIND_MS_MIN)
    });
    if !has_backlog || total.read == 0 || total.read >= total.written {
        return None;
    }
    let has_most = |part: i64, all: i64| {
        let others =
            i64::try_from(partition_rates.len()).unwrap_or(i64::MAX).saturating_sub(1).max(1);
        part.saturating_mul(100) >= all.saturating_mul(MOST_PERCENT)
            && part >= (all - part).saturating_mul(HOT_TIMES) / others
    };
    let hot = partition_rates.iter().max_by_key(|(_, rates)| (rates.written, rates.lag));
    if let Some((partition, rates)) = hot.filter(|(_, rates)| {
        partition_rates.len() > 1
            && has_most(rates.written, total.written)
            && has_most(rates.lag, total.lag)
    }) {
        let percent = rates.written.saturating_mul(100) / total.written.max(1);
        return Some(Finding {
            kind: "hot-partition",
            what: format!(
                "{partition} is a hot partition, with {percent} % of all writes and a lag of {} out of {}: a few keys have most of the records",
                rates.lag, total.lag
            ),
            next: format!(
                "keld consume -t {} -p {} -o -1000 -e -f '%k\\n' | sort | uniq -c | sort -n",
                partition.topic, partition.partition
            ),
            partitions: vec![partition.clone()],
        });
    }
    let (read, written) = (total.per_second(total.read), total.per_second(total.written));
    let more = if members.is_empty() || symptoms.now.is_share_group() {
        "add consumers".to_owned()
    } else if members.len() < partition_rates.len() {
        format!(
            "add consumers: it has {} for {} partitions",
            plural(members.len(), "member"),
            partition_rates.len()
        )
    } else {
        "each partition has its own member, so more consumers need more partitions".to_owned()
    };
    Some(Finding {
        kind: "slow",
        what: format!(
            "the group consumes {read} records/s, but {written} records/s are produced; {more}"
        ),
        next: command("describe", symptoms),
        partitions: Vec::new(),
    })
}
