//! The consumer's subscription handling: metadata refresh, rejoining and assignment changes.

use super::classic_protocol::{ClassicMember, Joined};
use super::group::Group;
use super::{Consumer, PartitionState, RebalanceEvent, Subscription};
use crate::client::CachePart;
use crate::error::ClientError;
use crate::metadata::ClusterMetadata;
use keld_types::{ErrorCode, TopicName, TopicPartition};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Consumer {
    /// Refreshes the metadata if it is stale or lacks a subscribed topic.
    pub(super) async fn maintain_metadata(&mut self) -> Result<(), ClientError> {
        match &self.subscription {
            Subscription::Matching(filter) => {
                if self.client.is_stale([CachePart::TopicList]) || self.matched.is_empty() {
                    let filter = Arc::clone(filter);
                    let metadata = self.client.refresh_all().await?;
                    let matched: BTreeSet<TopicName> = metadata
                        .topics
                        .values()
                        .filter(|topic| !topic.is_internal && filter(&topic.name))
                        .map(|topic| topic.name.clone())
                        .collect();
                    if matched.is_empty() {
                        self.schedule_retry();
                    }
                    if matched != self.matched {
                        self.matched = matched;
                        self.rejoin();
                    }
                }
            }
            Subscription::Topics(topics) => {
                let known = self.client.metadata();
                let is_missing = topics.iter().any(|topic| !known.topics.contains_key(topic));
                if self.client.is_stale(topics.iter().map(CachePart::Topic)) || is_missing {
                    let topics = topics.clone();
                    let create = self.config.create_topics;
                    let known = self.client.refresh_topics(topics.iter().cloned(), create).await?;
                    self.check_refused(&known)?;
                    if topics.iter().any(|topic| !known.topics.contains_key(topic)) {
                        self.schedule_retry();
                    }
                }
            }
            Subscription::Regex(_) | Subscription::Manual | Subscription::None => {
                let known = self.client.metadata();
                let mut topics = self.assigned.keys().map(|partition| &partition.topic);
                let is_stale = self.client.is_stale(topics.clone().map(CachePart::Topic));
                let is_missing = topics.any(|topic| !known.topics.contains_key(topic));
                if is_stale || is_missing {
                    let topics: BTreeSet<TopicName> =
                        self.assigned.keys().map(|partition| partition.topic.clone()).collect();
                    let known = self.client.refresh_topics(topics, false).await?;
                    self.check_refused(&known)?;
                    if is_missing {
                        self.schedule_retry();
                    }
                }
            }
        }
        let is_changed = self.snapshot.as_ref().is_some_and(|snapshot| {
            let known = self.client.metadata();
            snapshot.iter().any(|(topic, count)| {
                known.topics.get(topic).map_or(0, |topic| topic.partitions.len()) != *count
            })
        });
        if is_changed {
            self.snapshot = None;
            self.rejoin();
        }
        Ok(())
    }

    pub(super) fn check_refused(&self, metadata: &ClusterMetadata) -> Result<(), ClientError> {
        // A missing topic may be created later. An unauthorized or invalid one is a final error.
        let is_final = |code| {
            matches!(
                code,
                ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::INVALID_TOPIC_EXCEPTION
            )
        };
        for (topic, error) in &metadata.refused {
            let is_ours = match &self.subscription {
                Subscription::Topics(topics) => topics.contains(topic),
                Subscription::Manual => self.assigned.keys().any(|p| p.topic == *topic),
                Subscription::Matching(_) | Subscription::Regex(_) | Subscription::None => false,
            };
            if is_ours && is_final(error.code) {
                let what = format!("reading topic {topic}");
                return Err(ClientError::Api { what, error: error.clone() });
            }
        }
        Ok(())
    }

    /// Makes the poll loop wake up after `retry_backoff`.
    pub(super) fn schedule_retry(&mut self) {
        let at = self.client.env().clock.monotonic() + self.client.config().retry_backoff;
        self.retry_at = Some(self.retry_at.map_or(at, |known| known.min(at)));
    }

    fn classic(&self) -> Option<&ClassicMember> {
        match &self.group {
            Some(Group::Classic(member)) => Some(member),
            Some(Group::Consumer(_)) | None => None,
        }
    }

    /// Makes the consumer rejoin its group if it uses the classic protocol. Does nothing with the
    /// KIP-848 protocol, in which heartbeats report any changes.
    pub(super) fn rejoin(&self) {
        if let Some(group) = self.classic() {
            group.rejoin();
        }
    }

    /// Starts joining the consumer's classic group if a join or rejoin is needed. Before that,
    /// revokes the partitions that the rebalance protocol requires it to give up.
    pub(super) async fn maintain_membership(&mut self) -> Result<(), ClientError> {
        if !self.is_subscribed() {
            return Ok(());
        }
        let Some(group) = self.classic() else { return Ok(()) };
        group.check_fatal()?;
        self.drop_lost_partitions();
        let Some(group) = self.classic().filter(|group| group.needs_join()) else {
            return Ok(());
        };
        let topics = match &self.subscription {
            Subscription::Topics(topics) => topics.clone(),
            Subscription::Matching(_) => self.matched.clone(),
            Subscription::Regex(_) | Subscription::Manual | Subscription::None => BTreeSet::new(),
        };
        if topics.is_empty() {
            return Ok(());
        }
        if let Some(at) = group.join_not_before()
            && at > self.client.env().clock.monotonic()
        {
            self.retry_at = Some(self.retry_at.map_or(at, |known| known.min(at)));
            return Ok(());
        }

        // A cooperative member revokes only the topics that it no longer subscribes to.
        let is_cooperative = self.config.assignors.iter().all(|a| a.is_cooperative());
        let is_kept =
            |partition: &TopicPartition| is_cooperative && topics.contains(&partition.topic);
        let mut revoked = self.assignment();
        revoked.retain(|partition| !is_kept(partition));
        self.prepare_revocation(&revoked, |_| true).await;
        self.assigned.retain(|partition, _| is_kept(partition));
        self.note(RebalanceEvent::Revoked, revoked);

        let owned = self.assigned.keys().cloned().collect();
        if let Some(Group::Classic(group)) = &mut self.group {
            group.start_join(topics, owned);
        }
        Ok(())
    }

    /// Drops all partitions if the member was evicted since the last check.
    pub(super) fn drop_lost_partitions(&mut self) {
        if self.group.as_ref().is_some_and(Group::take_lost) {
            self.lose_all_partitions();
        }
    }

    pub(super) fn lose_all_partitions(&mut self) {
        let lost = self.assignment();
        self.assigned.clear();
        self.next_assignment = None;
        if let Some(hook) = &mut self.revocation_hook {
            hook.call = None;
        }
        self.note(RebalanceEvent::Lost, lost);
    }

    pub(super) fn note(
        &mut self,
        event: impl FnOnce(Vec<TopicPartition>) -> RebalanceEvent,
        partitions: Vec<TopicPartition>,
    ) {
        if !partitions.is_empty() {
            self.events.push(event(partitions));
        }
    }

    /// Stores the result of a classic join for [`apply_assignment`](Self::apply_assignment).
    pub(super) fn accept_join(
        &mut self,
        joined: Result<Joined, ClientError>,
    ) -> Result<(), ClientError> {
        let joined = match joined {
            Ok(joined) => joined,
            Err(error) if error.is_retriable() => {
                tracing::debug!(%error, "joining the group failed");
                self.schedule_retry();
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        // If the member was evicted during the join, only the new assignment counts.
        self.drop_lost_partitions();
        self.snapshot = joined.snapshot;
        self.next_assignment = Some(joined.assignment.into_iter().collect());
        Ok(())
    }

    /// Applies the assignment of the last classic join. If this is cancelled, the next call does.
    pub(super) async fn apply_assignment(&mut self) {
        if self.next_assignment.is_some() {
            self.drop_lost_partitions();
        }
        let Some(assigned) = self.next_assignment.clone() else { return };

        let revoked: Vec<TopicPartition> = self
            .assigned
            .keys()
            .filter(|partition| !assigned.contains(*partition))
            .cloned()
            .collect();
        if !revoked.is_empty() {
            self.prepare_revocation(&revoked, |partition| !assigned.contains(partition)).await;
            self.assigned.retain(|partition, _| assigned.contains(partition));
            self.note(RebalanceEvent::Revoked, revoked);
            // A second rebalance gives the revoked partitions to their new owners (KIP-429).
            self.rejoin();
        }

        self.next_assignment = None;
        let added: Vec<TopicPartition> = assigned
            .into_iter()
            .filter(|partition| !self.assigned.contains_key(partition))
            .collect();
        for partition in &added {
            self.assigned.insert(partition.clone(), PartitionState::default());
        }
        self.note(RebalanceEvent::Assigned, added);
    }
}
