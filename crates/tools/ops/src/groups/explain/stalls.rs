//! Distinguishes a stuck consumer from one that is only slow.
//!
//! A consumer works through the records of one partition before it turns to the next. With a
//! backlog, most of its partitions therefore do not advance for a long time. A partition counts as
//! stuck only if its consumer is meanwhile reading new records from other partitions.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::GroupMember;
use keld_types::{IsolationLevel, TopicPartition};

use super::message_fragments::{command, member_name, name_list};
use super::{Finding, Symptoms};
use crate::groups::lag_sampling::PartitionOffsets;
use crate::text_formatting::plural;

/// An unread record is overdue after this many milliseconds. Consumers commit every 5 s by default.
const OVERDUE_MS: i64 = 6_000;

/// The activity of one consumer group member between two samples of the group's offsets.
#[derive(Debug, Default)]
struct Activity<'a> {
    /// The member's partitions that have no new commit, although a record has been unread for
    /// longer than `OVERDUE_MS`.
    stalled: Vec<&'a TopicPartition>,
    has_committed: bool,
    /// Whether the group member is still working through a backlog. That is so if it committed a
    /// new offset in a partition that still has unread records from before the first offset sample.
    has_backlog: bool,
    /// Whether the group member has consumed a record that was written after the first sample.
    has_read_new: bool,
}

/// Reports the partitions in which a consumer group's committed offset does not advance, with at
/// most one finding of each kind. Skips the partitions in `explained`, whose lag another finding
/// already accounts for.
pub(super) fn findings(
    symptoms: &Symptoms,
    members: &[GroupMember],
    explained: &BTreeSet<TopicPartition>,
) -> Vec<Finding> {
    let watched_s = symptoms.watched_ms() / 1000;
    let activities = activities(symptoms, explained);
    let stalled = activities.iter().filter(|(_, activity)| !activity.stalled.is_empty());
    if watched_s == 0 {
        return Vec::new();
    }
    let has_committed = activities.values().any(|activity| activity.has_committed);
    // The members of a share group have no partitions of their own.
    let is_shared = symptoms.now.is_share_group();
    if !has_committed && stalled.clone().count() > usize::from(!is_shared) {
        return vec![Finding {
            kind: "standing",
            what: format!(
                "no member has committed an offset for {watched_s} s: all are blocked, or they commit less often"
            ),
            next: command("members", symptoms),
            partitions: stalled.flat_map(|(_, it)| it.stalled.iter().copied().cloned()).collect(),
        }];
    }
    let (mut stuck, mut silent) = (Vec::new(), Vec::new());
    for (id, activity) in stalled.filter(|_| !is_shared) {
        let Some(member) = members.iter().find(|member| member.member_id == *id) else { continue };
        let evidence = match activity {
            Activity { has_read_new: true, has_backlog: false, .. } => {
                "its consumer keeps up on other partitions"
            }
            Activity { has_committed: true, .. } => continue,
            _ if !was_member(symptoms, id) => "its consumer was replaced",
            _ => {
                silent.push((member, &activity.stalled));
                continue;
            }
        };
        stuck.extend(activity.stalled.iter().map(|partition| (*partition, member, evidence)));
    }
    stuck_records(symptoms, &stuck).into_iter().chain(silent_members(symptoms, &silent)).collect()
}

fn activities<'a>(
    symptoms: &'a Symptoms,
    explained: &BTreeSet<TopicPartition>,
) -> BTreeMap<&'a str, Activity<'a>> {
    let mut activities: BTreeMap<&str, Activity<'_>> = BTreeMap::new();
    for (partition, now) in &symptoms.now.partitions {
        let Some(member) = now.member.as_deref() else { continue };
        let Some(before) = symptoms.before.partitions.get(partition) else { continue };
        let activity = activities.entry(member).or_default();
        let has_backlog = !now.has_consumed(before, IsolationLevel::ReadUncommitted)
            && symptoms.has_unread(partition);
        if now.committed != before.committed {
            activity.has_committed = true;
            activity.has_backlog |= has_backlog;
            activity.has_read_new |= now.committed > before.end;
        } else if has_backlog && !explained.contains(partition) {
            let waited_ms = symptoms.unread_age_ms(partition).unwrap_or_default();
            if waited_ms.max(symptoms.watched_ms()) >= OVERDUE_MS {
                activity.stalled.push(partition);
            }
        }
    }
    activities
}

fn was_member(symptoms: &Symptoms, member: &str) -> bool {
    let mut before = symptoms.before.description.iter().flat_map(|found| &found.members);
    before.any(|earlier| earlier.member_id == member)
}

/// Builds the finding for consumers that are stuck at one record. It describes the first of the
/// `stuck` partitions, and counts the others.
fn stuck_records(
    symptoms: &Symptoms,
    stuck: &[(&TopicPartition, &GroupMember, &str)],
) -> Option<Finding> {
    let ((partition, member, evidence), others) = stuck.split_first()?;
    let at = symptoms.now.partitions.get(*partition).and_then(PartitionOffsets::next)?;
    let others = match others.len() {
        0 => String::new(),
        count => format!("; the same in {}", plural(count, "more partition")),
    };
    Some(Finding {
        kind: "record",
        what: format!(
            "{partition} is stuck at offset {at}, although {evidence}: {} may be failing on this record{others}",
            member_name(member)
        ),
        next: format!(
            "keld consume -t {} -p {} -o {at} -c 1 -J",
            partition.topic, partition.partition
        ),
        partitions: stuck.iter().map(|(partition, ..)| (*partition).clone()).collect(),
    })
}

fn silent_members(
    symptoms: &Symptoms,
    silent: &[(&GroupMember, &Vec<&TopicPartition>)],
) -> Option<Finding> {
    let (has, cause) = match silent.len() {
        0 => return None,
        1 => ("has", "it is blocked, or commits less often"),
        _ => ("have", "they are blocked, or commit less often"),
    };
    let partitions = silent.iter().flat_map(|(_, partitions)| partitions.iter().copied().cloned());
    let partitions: Vec<TopicPartition> = partitions.collect();
    Some(Finding {
        kind: "member",
        what: format!(
            "{} {has} committed no offset of {} for {} s: {cause}",
            name_list(silent.iter().map(|(member, _)| member_name(member))),
            name_list(partitions.iter().map(ToString::to_string)),
            symptoms.watched_ms() / 1000
        ),
        next: format!("{}    # then inspect that process", command("members", symptoms)),
        partitions,
    })
}
