//! The client side of a share session with one broker: its partitions and pending acknowledgements.

use super::{AcknowledgeType, ShareConsumerConfig};
use crate::config::in_ms;
use keld_env::Monotonic;
use keld_types::{Offset, TopicIdPartition};
use keld_wire::Str;
use keld_wire::messages::share_acknowledge_request as acknowledging;
use keld_wire::messages::share_fetch_request as fetching;
use keld_wire::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use std::collections::{BTreeMap, BTreeSet};

/// The share session epoch that a request carries to open a new session.
const INITIAL_EPOCH: i32 = 0;
/// The share session epoch that a request carries to close the session.
const FINAL_EPOCH: i32 = -1;
/// The acknowledge type for an offset that has no record.
const GAP: i8 = 0;

/// A share consumer's acknowledgements that have not been sent yet. Maps each partition and offset
/// to the protocol code of its acknowledge type, such as accept or release.
type PendingAcks = BTreeMap<TopicIdPartition, BTreeMap<Offset, i8>>;

/// Consecutive offsets with the same acknowledge type: first offset, last offset, type.
type AckRange = (i64, i64, i8);

/// A share session with one broker. At most one request is in flight.
#[derive(Debug, Default)]
pub(super) struct Session {
    epoch: i32,
    pub(super) is_busy: bool,
    /// The earliest time for the next request, after a failure.
    pub(super) retry_at: Option<Monotonic>,
    /// The partitions that the consumer wants to fetch in this share session.
    pub(super) wanted: BTreeSet<TopicIdPartition>,
    /// The partitions that the broker currently has registered in this share session.
    registered: BTreeSet<TopicIdPartition>,
    pending_acks: PendingAcks,
    /// The partitions whose acknowledgements were sent in the share session's in-flight request.
    sent: Vec<TopicIdPartition>,
}

impl Session {
    /// Queues an acknowledgement, replacing any pending one for the same offset.
    pub(super) fn queue_ack(
        &mut self,
        place: TopicIdPartition,
        offset: Offset,
        kind: AcknowledgeType,
    ) {
        self.pending_acks.entry(place).or_default().insert(offset, kind.id());
    }

    /// Queues an acknowledgement of type "gap", which tells the broker that an acquired offset has
    /// no record.
    pub(super) fn queue_gap(&mut self, place: TopicIdPartition, offset: Offset) {
        self.pending_acks.entry(place).or_default().insert(offset, GAP);
    }

    pub(super) fn has_pending_acks(&self) -> bool {
        !self.pending_acks.is_empty()
    }

    /// Whether the in-flight request carries acknowledgements.
    pub(super) fn has_acks_in_flight(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Whether an unsent acknowledgement renews a record's acquisition lock. Renewals cannot be
    /// sent with a ShareFetch and need a separate ShareAcknowledge request.
    pub(super) fn renews(&self) -> bool {
        self.pending_acks
            .values()
            .flat_map(BTreeMap::values)
            .any(|kind| *kind == AcknowledgeType::Renew.id())
    }

    /// Whether the session is open on the broker.
    pub(super) fn has_begun(&self) -> bool {
        self.epoch != INITIAL_EPOCH
    }

    /// Resets the client's share session after the broker has lost the session and released its
    /// acquired records. Returns the partitions whose pending or in-flight acknowledgements are
    /// lost as a result.
    pub(super) fn reset(&mut self) -> Vec<TopicIdPartition> {
        self.epoch = INITIAL_EPOCH;
        self.registered.clear();
        let mut lost = std::mem::take(&mut self.sent);
        lost.extend(std::mem::take(&mut self.pending_acks).into_keys());
        lost
    }

    /// Removes and returns the partitions whose acknowledgements were sent in the share session
    /// request that has just completed.
    pub(super) fn take_sent(&mut self) -> Vec<TopicIdPartition> {
        std::mem::take(&mut self.sent)
    }

    fn take_runs(&mut self) -> BTreeMap<TopicIdPartition, Vec<AckRange>> {
        let pending_acks = std::mem::take(&mut self.pending_acks);
        self.sent = pending_acks.keys().copied().collect();
        pending_acks.into_iter().map(|(place, pending_acks)| (place, runs(pending_acks))).collect()
    }

    fn next_epoch(&mut self) -> i32 {
        self.is_busy = true;
        let epoch = self.epoch;
        self.epoch = if epoch == i32::MAX { INITIAL_EPOCH + 1 } else { epoch + 1 };
        epoch
    }

    /// Builds the next ShareFetch request, which also carries the pending acknowledgements.
    pub(super) fn fetch(
        &mut self,
        member: &Str,
        config: &ShareConsumerConfig,
    ) -> ShareFetchRequest {
        let mut named = self.take_runs();
        for added in self.wanted.difference(&self.registered) {
            named.entry(*added).or_default();
        }
        let mut topics: Vec<fetching::FetchTopic> = Vec::new();
        for (place, runs) in named {
            let batches = runs.into_iter().map(|(first_offset, last_offset, kind)| {
                fetching::AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![kind],
                    ..fetching::AcknowledgementBatch::default()
                }
            });
            let partition = fetching::FetchPartition {
                partition_index: place.partition.get(),
                acknowledgement_batches: batches.collect(),
                ..fetching::FetchPartition::default()
            };
            let topic_id = place.topic_id.uuid();
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(fetching::FetchTopic {
                    topic_id,
                    partitions: vec![partition],
                    ..fetching::FetchTopic::default()
                }),
            }
        }
        let forgotten =
            self.registered.difference(&self.wanted).map(|place| fetching::ForgottenTopic {
                topic_id: place.topic_id.uuid(),
                partitions: vec![place.partition.get()],
                ..fetching::ForgottenTopic::default()
            });
        let forgotten_topics_data = forgotten.collect();
        self.registered.clone_from(&self.wanted);
        ShareFetchRequest {
            group_id: Some(config.group.as_str().into()),
            member_id: Some(member.clone()),
            share_session_epoch: self.next_epoch(),
            max_wait_ms: in_ms(config.fetch_wait_max),
            min_bytes: config.fetch_bytes_min,
            max_bytes: config.fetch_bytes_max,
            max_records: config.poll_records_max,
            batch_size: config.poll_records_max,
            share_acquire_mode: i8::from(config.is_strict),
            topics,
            forgotten_topics_data,
            ..ShareFetchRequest::default()
        }
    }

    /// Builds a ShareAcknowledge request. `is_last` closes the session.
    pub(super) fn acknowledge(
        &mut self,
        member: &Str,
        config: &ShareConsumerConfig,
        is_last: bool,
    ) -> ShareAcknowledgeRequest {
        let is_renew_ack = self.renews();
        let mut topics: Vec<acknowledging::AcknowledgeTopic> = Vec::new();
        for (place, runs) in self.take_runs() {
            let batches = runs.into_iter().map(|(first_offset, last_offset, kind)| {
                acknowledging::AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![kind],
                    ..acknowledging::AcknowledgementBatch::default()
                }
            });
            let partition = acknowledging::AcknowledgePartition {
                partition_index: place.partition.get(),
                acknowledgement_batches: batches.collect(),
                ..acknowledging::AcknowledgePartition::default()
            };
            let topic_id = place.topic_id.uuid();
            match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(acknowledging::AcknowledgeTopic {
                    topic_id,
                    partitions: vec![partition],
                    ..acknowledging::AcknowledgeTopic::default()
                }),
            }
        }
        let epoch = self.next_epoch();
        if is_last {
            self.epoch = INITIAL_EPOCH;
            self.registered.clear();
        }
        ShareAcknowledgeRequest {
            group_id: Some(config.group.as_str().into()),
            member_id: Some(member.clone()),
            share_session_epoch: if is_last { FINAL_EPOCH } else { epoch },
            is_renew_ack,
            topics,
            ..ShareAcknowledgeRequest::default()
        }
    }
}

fn runs(pending_acks: BTreeMap<Offset, i8>) -> Vec<AckRange> {
    let mut runs: Vec<AckRange> = Vec::new();
    for (offset, kind) in pending_acks {
        let offset = offset.get();
        match runs.last_mut() {
            Some((_, last, before)) if *last + 1 == offset && *before == kind => *last = offset,
            _another => runs.push((offset, offset, kind)),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::{GroupId, PartitionIndex, TopicId};

    #[test]
    fn session_requests_carry_partition_changes_and_acknowledgements() {
        let place = |index| TopicIdPartition {
            topic_id: TopicId::ZERO,
            partition: PartitionIndex::new(index),
        };
        let config = ShareConsumerConfig::new(GroupId::new("g"));
        let member = Str::from("m");
        let mut session = Session { wanted: [place(0), place(1)].into(), ..Session::default() };
        let first = session.fetch(&member, &config);
        assert_eq!(first.share_session_epoch, 0);
        assert_eq!(first.topics[0].partitions.len(), 2);

        session.wanted.remove(&place(1));
        for (offset, kind) in [(4, AcknowledgeType::Accept), (5, AcknowledgeType::Accept)] {
            session.queue_ack(place(0), Offset::new(offset), kind);
        }
        session.queue_gap(place(0), Offset::new(6));
        let second = session.fetch(&member, &config);
        assert_eq!((second.share_session_epoch, second.topics.len()), (1, 1));
        let batches = second.topics[0].partitions[0].acknowledgement_batches.iter();
        let pending_acks: Vec<_> = batches
            .map(|batch| (batch.first_offset, batch.last_offset, batch.acknowledge_types.clone()))
            .collect();
        assert_eq!(pending_acks, [(4, 5, vec![1]), (6, 6, vec![0])]);
        assert_eq!(second.forgotten_topics_data[0].partitions, [1]);

        session.queue_ack(place(0), Offset::new(7), AcknowledgeType::Renew);
        let third = session.acknowledge(&member, &config, false);
        assert!(third.is_renew_ack && third.share_session_epoch == 2);
        assert_eq!(session.reset(), [place(0)]);
        assert!(!session.has_begun() && !session.has_pending_acks());
    }
}
