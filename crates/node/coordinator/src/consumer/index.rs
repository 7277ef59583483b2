//! What follows from the members, kept so that it need not be looked for.
//!
//! All of it is counted, so that the order in which records come makes no difference.

use super::member::{About, Current};
use keld_types::{MemberId, PartitionIndex, TopicId, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// No count is ever 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Index {
    /// Members by topic that they name.
    pub(super) topics: BTreeMap<TopicName, usize>,
    /// Members by pattern.
    pub(super) patterns: BTreeMap<Arc<str>, usize>,
    /// Members by partition that they hold or have to give up: one, if all is well.
    pub(super) held: BTreeMap<(TopicId, PartitionIndex), usize>,
    /// Which member an instance id belongs to.
    pub(super) instances: BTreeMap<Arc<str>, MemberId>,
    /// Members that speak the classic protocol.
    pub(super) classic_members: usize,
    /// Those members by assignor that they offer.
    pub(super) classic_protocols: BTreeMap<Arc<str>, usize>,
}

impl Index {
    pub(super) fn replace_about(
        &mut self,
        id: &MemberId,
        before: Option<&About>,
        after: Option<&About>,
    ) {
        if let Some(about) = before {
            self.count_about(about, false);
            if let Some(instance_id) = &about.instance_id
                && self.instances.get(instance_id) == Some(id)
            {
                self.instances.remove(instance_id);
            }
        }
        if let Some(about) = after {
            self.count_about(about, true);
            if let Some(instance_id) = &about.instance_id {
                self.instances.insert(instance_id.clone(), id.clone());
            }
        }
    }

    fn count_about(&mut self, about: &About, is_added: bool) {
        for topic in &about.topics {
            count(&mut self.topics, topic, is_added);
        }
        if !about.pattern.is_empty() {
            count(&mut self.patterns, &about.pattern, is_added);
        }
        if let Some(classic) = &about.classic {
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

    pub(super) fn replace_current(&mut self, before: Option<&Current>, after: Option<&Current>) {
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
