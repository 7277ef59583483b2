//! Simulated consumer protocol (KIP-848) clients.

use super::super::harness::World;
use crate::Reply;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::ConsumerGroupHeartbeatRequest;
use keld_wire::messages::consumer_group_heartbeat_request::TopicPartitions;

/// The number of simulated consumers per group that are dynamic members. The others are static
/// members.
const DYNAMIC: usize = 2;

/// Selects the optional fields that a simulated consumer includes in its ConsumerGroupHeartbeat
/// request.
#[derive(Clone, Copy, Debug)]
pub(super) struct HeartbeatFields {
    /// Whether the simulated consumer's heartbeat lists the partitions that it owns.
    pub(super) owned: bool,
    /// The subscription to put in the heartbeat, as a bit mask whose bits select test topics and a
    /// regex. `None` omits the subscription.
    pub(super) reads: Option<u8>,
}

/// The state of one simulated consumer.
#[derive(Clone, Debug, Default)]
pub(super) struct TestConsumer {
    /// The number of times this simulated consumer has restarted.
    lives: u32,
    epoch: i32,
    owned: Vec<TopicPartitions>,
}

impl TestConsumer {
    fn request(&self, group: &str, place: usize) -> ConsumerGroupHeartbeatRequest {
        let instance = (place >= DYNAMIC).then(|| Str::from(format!("reader {place}")));
        ConsumerGroupHeartbeatRequest {
            group_id: Str::from(group),
            member_id: Str::from(format!("{place}.{}", self.lives)),
            member_epoch: self.epoch,
            instance_id: instance,
            ..ConsumerGroupHeartbeatRequest::default()
        }
    }

    /// Sends this simulated consumer's ConsumerGroupHeartbeat, joining the group if needed. If the
    /// coordinator does not reply immediately, the test treats the reply as lost.
    pub(super) fn report(
        &mut self,
        world: &mut World,
        group: &str,
        place: usize,
        told: HeartbeatFields,
    ) {
        let joins = self.epoch == 0;
        let reads = told.reads.or(joins.then_some(1));
        let names = ["t", "u"]
            .iter()
            .enumerate()
            .filter(|(bit, _)| reads.is_some_and(|reads| reads >> bit & 1 == 1));
        let names = names.map(|(_, name)| Str::from(*name)).collect();
        let pattern = reads.map(|reads| if reads & 4 == 0 { "" } else { "[t-z]" });
        let request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: if joins { 20_000 } else { -1 },
            subscribed_topic_names: reads.map(|_| names),
            subscribed_topic_regex: pattern.map(Str::from),
            topic_partitions: (joins || told.owned).then(|| self.owned.clone()),
            ..self.request(group, place)
        };
        let Some(reply) = send(world, &request) else { return };
        let Reply::ConsumerGroupHeartbeat(response) = reply else { return };
        match response.error_code {
            ErrorCode::NONE => {
                self.epoch = response.member_epoch;
                if let Some(assignment) = response.assignment {
                    let topics = assignment.topic_partitions.into_iter();
                    let owned = topics.map(|topic| TopicPartitions {
                        topic_id: topic.topic_id,
                        partitions: topic.partitions,
                        ..TopicPartitions::default()
                    });
                    self.owned = owned.collect();
                }
            }
            ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::GROUP_ID_NOT_FOUND => {
                *self = Self { lives: self.lives, ..Self::default() }
            }
            _other => {}
        }
    }

    /// Leaves the group. A static member leaves only temporarily unless `for_good` is set.
    pub(super) fn leave(&mut self, world: &mut World, group: &str, place: usize, for_good: bool) {
        let epoch = if for_good || place < DYNAMIC { -1 } else { -2 };
        let request = self.request(group, place);
        send(world, &ConsumerGroupHeartbeatRequest { member_epoch: epoch, ..request });
        *self = Self { lives: self.lives + 1, ..Self::default() };
    }
}

fn send(world: &mut World, request: &ConsumerGroupHeartbeatRequest) -> Option<Reply> {
    let (context, token) = (world.context(1, "reader"), world.token());
    let step = world.shard.consumer_group_heartbeat(request, &context, token, world.now);
    world.drive(step);
    let reply = world.replies.iter().find(|(answered, _)| *answered == token);
    reply.map(|(_, reply)| reply.clone())
}
