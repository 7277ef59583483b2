//! Lookup tables derived from a consumer group's members.
//!
//! Entries are reference-counted, so the order of the records does not matter.

use super::member::{CurrentAssignment, MemberInfo};
use keld_types::{MemberId, PartitionIndex, TopicId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Counts and lookup tables derived from a consumer group's members, such as the number of
/// subscribers per topic. Entries with a count of 0 are removed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Index {
    /// Number of members that subscribe to each topic by name.
    pub(super) topics: BTreeMap<TopicName, usize>,
    /// Number of members that subscribe with each regex.
    pub(super) patterns: BTreeMap<Arc<str>, usize>,
    /// The number of members that own or are revoking each partition. Every count should be one.
    pub(super) held: BTreeMap<(TopicId, PartitionIndex), usize>,
    /// Maps each static member's `group.instance.id` to its member ID.
    pub(super) instances: BTreeMap<Arc<str>, MemberId>,
    /// Number of members that use the classic protocol.
    pub(super) classic_members: usize,
    /// Number of classic-protocol members that support each assignor.
    pub(super) classic_protocols: BTreeMap<Arc<str>, usize>,
}

impl Index {
    pub(super) fn replace_info(
        &mut self,
        id: &MemberId,
        before: Option<&MemberInfo>,
        after: Option<&MemberInfo>,
    ) {
        if let Some(info) = before {
            self.count_info(info, false);
            if let Some(instance_id) = &info.instance_id
                && self.instances.get(instance_id) == Some(id)
            {
                self.instances.remove(instance_id);
            }
        }
        if let Some(info) = after {
            self.count_info(info, true);
            if let Some(instance_id) = &info.instance_id {
                self.instances.insert(instance_id.clone(), id.clone());
            }
        }
    }

    fn count_info(&mut self, info: &MemberInfo, is_added: bool) {
        for topic in &info.topics {
            count(&mut self.topics, topic, is_added);
        }
        if !info.pattern.is_empty() {
            count(&mut self.patterns, &info.pattern, is_added);
        }
        if let Some(classic) = &info.classic {
            if is_added {
                self.classic_members += 1;
            } else {
                self.classic_members -= 1;
            }
            for name in classic.names() {
                count(&mut self.classic_protocols, name, is_added);
            }
        }
    }

    pub(super) fn replace_current(
        &mut self,
        before: Option<&CurrentAssignment>,
        after: Option<&CurrentAssignment>,
    ) {
        for (current, is_added) in [(before, false), (after, true)] {
            let Some(current) = current else { continue };
            for (topic, partitions) in current.assigned.iter().chain(&current.revoking) {
                for partition in partitions.keys() {
                    count(&mut self.held, &(*topic, *partition), is_added);
                }
            }
        }
    }
}

fn count<K: Ord + Clone>(counts: &mut BTreeMap<K, usize>, key: &K, is_added: bool) {
    if is_added {
        *counts.entry(key.clone()).or_default() += 1;
    } else if let Some(known) = counts.get_mut(key) {
        *known -= 1;
        if *known == 0 {
            counts.remove(key);
        }
    }
}
