//! Applies the target assignment of a KIP-848 group during `poll`.
//!
//! The application has finished with all earlier records when it polls, so this is the point at
//! which a partition can be committed and handed over without duplicates.

use super::consumer_protocol::Member;
use super::group::Group;
use super::{Consumer, PartitionState, RebalanceEvent, Subscription};
use crate::client::Topics;
use crate::error::ClientError;
use keld_types::{TopicId, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

impl Consumer {
    pub(super) fn member(&self) -> Option<&Member> {
        match &self.group {
            Some(Group::Consumer(member)) => Some(member),
            Some(Group::Classic(_)) | None => None,
        }
    }

    /// Sends the consumer's subscription, then revokes and assigns partitions to match the
    /// coordinator's target assignment (KIP-848).
    pub(super) async fn reconcile(&mut self) -> Result<(), ClientError> {
        let Some(member) = self.member() else { return Ok(()) };
        match &self.subscription {
            Subscription::Topics(topics) => member.subscribe(topics, None),
            Subscription::Matching(_) => member.subscribe(&self.matched, None),
            Subscription::Regex(regex) => member.subscribe(&BTreeSet::new(), Some(regex)),
            Subscription::Manual | Subscription::None => {}
        }
        // The member stays out of the group until the poll after this one.
        if let Some(error) = member.take_failure() {
            self.lose_all_partitions();
            return Err(error);
        }
        self.drop_lost_partitions();
        self.resolve_topic_ids().await?;
        self.revoke().await;
        self.assign_target();
        Ok(())
    }

    fn topic_names(&self) -> BTreeMap<TopicId, TopicName> {
        self.client.metadata().topics.values().map(|topic| (topic.id, topic.name.clone())).collect()
    }

    /// Refreshes the metadata if it lacks a topic of the coordinator's target assignment, which
    /// identifies topics only by ID.
    async fn resolve_topic_ids(&mut self) -> Result<(), ClientError> {
        let wanted = self.member().map(Member::to_assign).unwrap_or_default();
        if wanted.is_empty() {
            return Ok(());
        }
        let names = self.topic_names();
        if wanted.iter().all(|id| names.contains_key(&id.topic_id)) {
            return Ok(());
        }
        // A deleted topic stays unknown until the coordinator removes it from the target.
        self.schedule_retry();
        let now = self.client.env().clock.monotonic();
        if now < self.resolve_not_before {
            return Ok(());
        }
        self.resolve_not_before = now + self.client.config().retry_backoff;
        match &self.subscription {
            Subscription::Topics(topics) => self.client.refresh_topics(topics.clone(), false).await,
            _ => self.client.refresh_all().await,
        }
        .map(drop)
    }

    /// Gives up the partitions that the coordinator no longer assigns to this consumer. Commits
    /// their offsets if auto-commit is on, and stops reading them, before it tells the coordinator
    /// that they are revoked.
    async fn revoke(&mut self) {
        let revoked = self.member().map(Member::to_revoke).unwrap_or_default();
        if revoked.is_empty() {
            return;
        }
        if self.config.auto_commit || self.revocation_hook.is_some() {
            // Commits name topics, so a deleted topic's position must not reach its successor.
            let topics = revoked.values().map(|partition| partition.topic.clone()).collect();
            if let Err(error) = self.client.refresh(Topics::These(topics), false).await {
                tracing::debug!(%error, "metadata refresh failed");
            }
            let names = self.topic_names();
            let existing = revoked.iter().filter(|(id, _)| names.contains_key(&id.topic_id));
            let existing: BTreeSet<&TopicPartition> = existing.map(|(_, it)| it).collect();
            let mut partitions: Vec<TopicPartition> = revoked.values().cloned().collect();
            partitions.sort();
            self.prepare_revocation(&partitions, |partition| existing.contains(partition)).await;
        }
        // The commit may have shown that the member was fenced.
        self.drop_lost_partitions();
        let removed = revoked.values().filter_map(|it| self.assigned.remove_entry(it));
        let mut partitions: Vec<TopicPartition> = removed.map(|(partition, _)| partition).collect();
        partitions.sort();
        self.note(RebalanceEvent::Revoked, partitions);
        if let Some(member) = self.member() {
            member.release(revoked.into_keys());
        }
    }

    /// Starts reading the partitions that the coordinator has newly assigned to this consumer.
    /// Skips a partition for now if its topic ID cannot be resolved to a name yet.
    fn assign_target(&mut self) {
        let Some(member) = self.member() else { return };
        let wanted = member.to_assign();
        if wanted.is_empty() {
            return;
        }
        let names = self.topic_names();
        let held = wanted.into_iter().filter_map(|id| {
            let partition = TopicPartition::new(names.get(&id.topic_id)?.clone(), id.partition);
            member.hold(id, &partition).then_some(partition)
        });
        let mut added: Vec<TopicPartition> = held.collect();
        added.sort();
        for partition in &added {
            self.assigned.insert(partition.clone(), PartitionState::default());
        }
        self.note(RebalanceEvent::Assigned, added);
    }
}
