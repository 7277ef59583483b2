//! Diagnoses a group from two samples.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{GroupDescription, GroupMember};
use keld_types::{IsolationLevel, TopicPartition};

use super::{Finding, Open, Symptoms, Unread};
use crate::verbs::group::progress::{Pace, Place, paces};

/// Maximum members or partitions named in a message. JSON output lists all partitions.
const NAMED_MAX: usize = 3;

/// The minimum share of a hot partition, in percent.
const MOST_PERCENT: i64 = 50;

/// The minimum ratio of a hot partition to the mean of the others.
const HOT_TIMES: i64 = 4;

/// Returns all findings, most significant first.
pub(super) fn judge(symptoms: &Symptoms) -> Vec<Finding> {
    let mut findings = Vec::new();
    let description = symptoms.now.description.as_ref().ok();
    let members = description.map_or(&[][..], |found| &found.members);
    if members.is_empty() {
        findings.extend(nobody(symptoms));
    }
    findings.extend(description.and_then(|found| rebalancing(symptoms, found)));
    findings.extend(deleted(symptoms));
    let held = held(symptoms);
    findings.extend(held.values().cloned());
    if members.is_empty() || findings.iter().any(|finding| finding.kind == "rebalancing") {
        return findings;
    }
    findings.extend(standing(symptoms, members, &held.into_keys().collect()));
    if findings.is_empty() {
        findings.extend(slow(symptoms, members));
    }
    findings
}

fn nobody(symptoms: &Symptoms) -> Option<Finding> {
    let lag = symptoms.now.lag(IsolationLevel::ReadUncommitted);
    (lag > 0).then(|| Finding {
        kind: "nobody",
        what: format!("nobody reads: {} has no members, and {lag} records wait", symptoms.group),
        next: format!("keld group lag {}    # then start its consumers", symptoms.group),
        partitions: Vec::new(),
    })
}

fn rebalancing(symptoms: &Symptoms, found: &GroupDescription) -> Option<Finding> {
    let (word, gives) = match found.state.as_str() {
        "PreparingRebalance" => ("join again, which it does when it polls", false),
        "CompletingRebalance" => ("hand the partitions out", false),
        "Assigning" | "Reconciling" => ("give up partitions that others are to have", true),
        _ => return None,
    };
    let awaited: Vec<&GroupMember> =
        found.members.iter().filter(|member| member.is_awaited).collect();
    let partitions = awaited.iter().flat_map(|member| match &member.target {
        Some((_, target)) if gives => {
            let given = member.assignment.iter().filter(|held| !target.contains(held));
            given.cloned().collect()
        }
        _ => member.assignment.clone(),
    });
    let what = if awaited.is_empty() {
        format!("{} rebalances ({})", symptoms.group, found.state)
    } else {
        let names = named(awaited.iter().map(|member| called(member)));
        format!("{} rebalances and waits for {names} to {word}", symptoms.group)
    };
    Some(Finding {
        kind: "rebalancing",
        what,
        next: format!("keld group members {}", symptoms.group),
        partitions: partitions.collect(),
    })
}

/// Identifies a member by its instance or member ID and its host.
fn called(member: &GroupMember) -> String {
    let name = member.instance_id.as_deref().unwrap_or(&member.member_id);
    format!("{name} at {}", member.host.trim_start_matches('/'))
}

fn named(names: impl ExactSizeIterator<Item = String>) -> String {
    let count = names.len();
    let mut text: Vec<String> = names.take(NAMED_MAX).collect();
    if count > NAMED_MAX {
        text.push(format!("{} more", count - NAMED_MAX));
    }
    text.join(", ")
}

fn deleted(symptoms: &Symptoms) -> Option<Finding> {
    let places = symptoms.now.places.iter().filter(|(_, place)| {
        place.committed.zip(place.start).is_some_and(|(committed, start)| committed < start)
    });
    let partitions: Vec<TopicPartition> = places.map(|(partition, _)| partition.clone()).collect();
    let first = partitions.first()?;
    let names = named(partitions.iter().map(TopicPartition::to_string));
    Some(Finding {
        kind: "deleted",
        what: format!(
            "records of {names} were deleted before they were read: auto.offset.reset of the consumers decides where they go on"
        ),
        next: format!("keld group reset {} -t {} --to earliest", symptoms.group, first.topic),
        partitions,
    })
}

/// Finds partitions where `read_committed` consumers are blocked by an open transaction.
fn held(symptoms: &Symptoms) -> BTreeMap<TopicPartition, Finding> {
    let mut held = BTreeMap::new();
    for (partition, open) in &symptoms.open {
        let place = symptoms.now.places.get(partition);
        let is_held = place.is_some_and(|place| {
            // A group that is past the last stable offset uses `read_uncommitted`.
            place.next() <= place.stable && place.committed == committed_before(symptoms, partition)
        });
        if is_held && symptoms.unread.get(partition) == Some(&Unread::Nothing) {
            let waiting = place.and_then(|place| place.lag(IsolationLevel::ReadUncommitted));
            let finding = by_transaction(symptoms, partition, open, waiting.unwrap_or_default());
            held.insert(partition.clone(), finding);
        }
    }
    held
}

fn by_transaction(
    symptoms: &Symptoms,
    partition: &TopicPartition,
    open: &Open,
    waiting: i64,
) -> Finding {
    let Open { start, producer, id, last_ms, hangs } = open;
    let silent_s = symptoms.wall_ms.saturating_sub(*last_ms).max(0) / 1000;
    let whose = match id {
        Some(id) => format!("of the producer {id}"),
        None => format!("of producer id {producer}"),
    };
    let TopicPartition { topic, partition: index } = partition;
    let next = match id {
        Some(id) if !hangs => format!("keld transaction describe {id}    # or abort {id}"),
        _ => format!("keld transaction abort -t {topic} -p {index} --start-offset {start}"),
    };
    Finding {
        kind: "transaction",
        what: format!(
            "{partition}: {waiting} records wait for a transaction {whose}, open from offset {start} and silent for {silent_s} s"
        ),
        next,
        partitions: vec![partition.clone()],
    }
}

fn committed_before(symptoms: &Symptoms, partition: &TopicPartition) -> Option<i64> {
    symptoms.before.places.get(partition).and_then(|place| place.committed)
}

/// Reports partitions with lag whose committed offset did not advance, by member.
fn standing(
    symptoms: &Symptoms,
    members: &[GroupMember],
    held: &BTreeSet<TopicPartition>,
) -> Vec<Finding> {
    let has_records = |place: &Place| place.lag(IsolationLevel::ReadUncommitted) > Some(0);
    let mut stand: BTreeMap<&str, Vec<&TopicPartition>> = BTreeMap::new();
    let mut moving: BTreeSet<&str> = BTreeSet::new();
    for (partition, place) in &symptoms.now.places {
        let Some(member) = place.member.as_deref() else { continue };
        if place.committed != committed_before(symptoms, partition) {
            moving.insert(member);
        } else if has_records(place) && !held.contains(partition) {
            stand.entry(member).or_default().push(partition);
        }
    }
    let watched_s = symptoms.now.at.saturating_sub(symptoms.before.at).as_secs();
    if stand.is_empty() || watched_s == 0 {
        return Vec::new();
    }
    if moving.is_empty() && stand.len() > 1 {
        let partitions: Vec<TopicPartition> = stand.into_values().flatten().cloned().collect();
        return vec![Finding {
            kind: "standing",
            what: format!(
                "no member has committed anything for {watched_s} s: all wait for something else, or do not commit"
            ),
            next: format!("keld group members {}", symptoms.group),
            partitions,
        }];
    }
    let mut findings = Vec::new();
    for (id, partitions) in stand {
        let Some(member) = members.iter().find(|member| member.member_id == id) else { continue };
        let reader = called(member);
        let is_new = !was_there(symptoms, id);
        if moving.contains(id) || is_new {
            findings.extend(partitions.into_iter().map(|partition| {
                let at = symptoms.now.places.get(partition).and_then(Place::next).unwrap_or(0);
                let why = if is_new { "its readers come and go" } else { "its reader gets on elsewhere" };
                Finding {
                    kind: "record",
                    what: format!(
                        "{partition} stands at offset {at}, though {why}: {reader} may not get over this record"
                    ),
                    next: format!(
                        "keld consume -t {} -p {} -o {at} -c 1 -J",
                        partition.topic, partition.partition
                    ),
                    partitions: vec![partition.clone()],
                }
            }));
            continue;
        }
        let names = named(partitions.iter().map(ToString::to_string));
        findings.push(Finding {
            kind: "member",
            what: format!("{reader} has committed nothing for {watched_s} s and holds up {names}"),
            next: format!("keld group members {}    # then look at that process", symptoms.group),
            partitions: partitions.into_iter().cloned().collect(),
        });
    }
    findings
}

fn was_there(symptoms: &Symptoms, member: &str) -> bool {
    let before = symptoms.before.description.iter().flat_map(|found| &found.members);
    before.into_iter().any(|earlier| earlier.member_id == member)
}

/// Reports a group that is consuming but falling behind.
fn slow(symptoms: &Symptoms, members: &[GroupMember]) -> Option<Finding> {
    let paces = paces(&symptoms.before, &symptoms.now, IsolationLevel::ReadUncommitted);
    let total = paces.values().copied().fold(Pace::default(), Pace::and);
    if total.lag == 0 || total.read >= total.written {
        return None;
    }
    let has_most = |part: i64, all: i64| {
        let others = i64::try_from(paces.len()).unwrap_or(i64::MAX).saturating_sub(1).max(1);
        part.saturating_mul(100) >= all.saturating_mul(MOST_PERCENT)
            && part >= (all - part).saturating_mul(HOT_TIMES) / others
    };
    let hot = paces.iter().max_by_key(|(_, pace)| (pace.written, pace.lag));
    if let Some((partition, pace)) = hot.filter(|(_, pace)| {
        paces.len() > 1 && has_most(pace.written, total.written) && has_most(pace.lag, total.lag)
    }) {
        let percent = pace.written.saturating_mul(100) / total.written.max(1);
        return Some(Finding {
            kind: "hot-partition",
            what: format!(
                "{partition} gets {percent} % of all records and has {} of {} that wait: a few keys have most of them",
                pace.lag, total.lag
            ),
            next: format!(
                "keld consume -t {} -p {} -o -1000 -e -f '%k\\n' | sort | uniq -c | sort -n",
                partition.topic, partition.partition
            ),
            partitions: vec![partition.clone()],
        });
    }
    let (read, written) = (total.per_second(total.read), total.per_second(total.written));
    let more = if members.len() < paces.len() {
        format!("{} partitions have room for more than {} members", paces.len(), members.len())
    } else {
        "every partition has a member of its own: more need more partitions".to_owned()
    };
    Some(Finding {
        kind: "slow",
        what: format!("{read} records are read a second and {written} written; {more}"),
        next: format!("keld group describe {}", symptoms.group),
        partitions: Vec::new(),
    })
}
