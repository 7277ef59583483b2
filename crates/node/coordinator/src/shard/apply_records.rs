//! Applies `__consumer_offsets` records to the group coordinator's state. This is the only way that
//! persistent state changes.

use super::GroupShard;
use crate::classic::ClassicGroup;
use crate::consumer::ConsumerRecord;
use crate::record::{CoordinatorRecord, Parsed, parse};
use crate::share::ShareRecord;
use crate::streams::StreamsRecord;
use crate::timers::TimerKey;
use keld_types::{GroupId, Offset, ProducerId, TopicName};
use keld_wire::coordinator_records::GroupMetadataValue;
use tracing::warn;

impl GroupShard {
    pub(super) fn apply(
        &mut self,
        record: &CoordinatorRecord,
        offset: Offset,
        producer: Option<ProducerId>,
    ) {
        match parse(record, offset) {
            Parsed::Offset { group, topic, partition, value: Some(value) } => {
                self.offsets.commit(&group, &topic, partition, value, producer);
                if self.loading.is_none() {
                    self.ensure_known(&group);
                }
            }
            Parsed::Offset { group, topic, partition, value: None } => {
                self.offsets.remove(&GroupId::new(&*group), &TopicName::new(&*topic), partition);
            }
            Parsed::Group { group, value } => match (&mut self.loading, value) {
                (Some(loading), Some(value)) => {
                    loading.insert(group, (offset, value));
                }
                (Some(loading), None) => {
                    loading.remove(&group);
                }
                // The live group was already updated when the record was built.
                (None, Some(value)) => self.confirm_classic(group, &value),
                (None, None) => self.forget_classic(&group),
            },
            Parsed::Consumer { group } => match ConsumerRecord::read(record) {
                Ok(change) => self.apply_consumer(group, change, offset),
                Err(reason) => self.skip(offset, &reason),
            },
            Parsed::Share { group } => match ShareRecord::read(record) {
                Ok(change) => self.apply_share(group, change, offset),
                Err(reason) => self.skip(offset, &reason),
            },
            Parsed::Streams { group } => match StreamsRecord::read(record) {
                Ok(change) => self.apply_streams(group, change, offset),
                Err(reason) => self.skip(offset, &reason),
            },
            Parsed::Skipped(reason) => self.skip(offset, &reason),
        }
    }

    fn skip(&mut self, offset: Offset, reason: &str) {
        self.skipped_records += 1;
        // A newer release's log may have many of these, so log only the first.
        if self.skipped_records == 1 {
            warn!(offset = offset.get(), reason, "skipping an unrecognized coordinator record");
        }
    }

    /// Applies a classic group's metadata record that this coordinator has just appended. Normally
    /// the in-memory group was already updated when the record was built. The exception is a record
    /// that converts a consumer group to a classic group.
    fn confirm_classic(&mut self, id: GroupId, value: &GroupMetadataValue) {
        let group = self.classic.get_mut(&id);
        match group.filter(|group| value.members.is_empty() || group.members().next().is_some()) {
            Some(group) => {
                group.is_persisted = true;
                group.is_unwritten = false;
            }
            None => {
                self.classic.insert(id.clone(), ClassicGroup::load(id.clone(), value));
                self.downgraded.push(id);
            }
        }
    }

    fn apply_consumer(&mut self, id: GroupId, record: ConsumerRecord, offset: Offset) {
        if !self.consumer.contains_key(&id) {
            if record.is_removal() {
                return;
            }
            if self.loading.is_none() {
                // Replace the simple group that was created for its offsets.
                self.classic.remove(&id);
            }
        }
        let member = record.member().cloned();
        let group = self.consumer.entry(id.clone()).or_default();
        group.apply(record, offset);
        let is_gone = group.is_gone();
        if let Some(member) = member.filter(|member| !group.has_member(member)) {
            self.release_member(&id, &member);
        }
        if is_gone {
            self.consumer.remove(&id);
            if self.loading.is_none() && self.offsets.knows(id.as_str()) {
                self.ensure_known(id.as_str());
            }
        }
    }

    fn apply_share(&mut self, id: GroupId, record: ShareRecord, offset: Offset) {
        if !self.share.contains_key(&id) && record.is_removal() {
            return;
        }
        let member = record.member().cloned();
        let group = self.share.entry(id.clone()).or_default();
        group.apply(record, offset);
        let is_gone = group.is_gone();
        if let Some(member) = member.filter(|member| !group.has_member(member)) {
            self.timers.cancel(&TimerKey::Share(id.clone(), member));
        }
        if is_gone {
            self.share.remove(&id);
            self.share_init_requested.remove(&id);
            if self.loading.is_none() && self.offsets.knows(id.as_str()) {
                self.ensure_known(id.as_str());
            }
        }
    }

    /// Creates an empty classic group named `id` if no group of any type has that name, so that
    /// committed offsets always belong to a group.
    pub(super) fn ensure_known(&mut self, id: &str) {
        let is_known = self.classic.contains_key(id)
            || self.consumer.contains_key(id)
            || self.streams.contains_key(id)
            || self.share.contains_key(id);
        if !is_known {
            let id = GroupId::new(id);
            self.classic.insert(id.clone(), ClassicGroup::new(id, None));
        }
    }

    fn forget_classic(&mut self, id: &GroupId) {
        if let Some(group) = self.classic.remove(id) {
            let members = group.members().map(|member| &member.id);
            for member in members.chain(group.pending_join_members()) {
                self.timers.cancel(&TimerKey::Heartbeat(id.clone(), member.clone()));
            }
            for key in [TimerKey::Join, TimerKey::Sync, TimerKey::EmptyGroup] {
                self.timers.cancel(&key(id.clone()));
            }
        }
        if self.offsets.knows(id.as_str()) {
            self.ensure_known(id.as_str());
        }
    }
}
