//! Simulated share group members and their share coordinator.

use super::super::harness::World;
use keld_types::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::Str;
use keld_wire::messages::{InitializeShareGroupStateRequest, ShareGroupHeartbeatRequest};
use std::collections::BTreeSet;

/// The test's view of one share group: its members' epochs and its unanswered requests to
/// initialize share partition state.
#[derive(Debug, Default)]
pub(super) struct TestShareGroup {
    epochs: [i32; 3],
    asked: Vec<InitializeShareGroupStateRequest>,
}

impl TestShareGroup {
    /// Sends a ShareGroupHeartbeat that joins, stays in or leaves the group. `reads` is a bit mask
    /// that selects the subscribed topics.
    pub(super) fn report(
        &mut self,
        world: &mut World,
        group: &str,
        place: usize,
        reads: Option<u8>,
        leaves: bool,
    ) {
        let epoch = self.epochs[place];
        let reads = reads.or((epoch == 0).then_some(1));
        let names = |reads: u8| {
            let names = ["t", "u"].iter().enumerate();
            let names = names.filter(|(bit, _)| reads >> bit & 1 == 1);
            names.map(|(_, name)| Str::from(*name)).collect()
        };
        let request = ShareGroupHeartbeatRequest {
            group_id: Str::from(group),
            member_id: Str::from(format!("sharer {place}")),
            member_epoch: if leaves { -1 } else { epoch },
            subscribed_topic_names: reads.map(names),
            ..ShareGroupHeartbeatRequest::default()
        };
        let (context, token, now) = (world.context(1, "sharer"), world.token(), world.now);
        let (step, answer) = world.shard.share_group_heartbeat(&request, &context, token, now);
        world.drive(step);
        self.epochs[place] = match answer.response.error_code {
            ErrorCode::NONE => answer.response.member_epoch.max(0),
            _refused => 0,
        };
        self.asked.extend(answer.request);
    }

    /// Acts as the share coordinator and answers the group's pending InitializeShareGroupState
    /// requests. They succeed if `is_done` is true, and fail otherwise.
    pub(super) fn begin(&mut self, world: &mut World, group: &str, is_done: bool) {
        for request in std::mem::take(&mut self.asked) {
            let partitions: Vec<TopicIdPartition> = request
                .topics
                .iter()
                .flat_map(|topic| {
                    let topic_id = TopicId::new(topic.topic_id);
                    topic.partitions.iter().map(move |it| TopicIdPartition {
                        topic_id,
                        partition: PartitionIndex::new(it.partition),
                    })
                })
                .collect();
            let none = Vec::new();
            let (done, failed) = if is_done { (&partitions, &none) } else { (&none, &partitions) };
            let (token, now) = (world.token(), world.now);
            let step = world.shard.share_states_initialized(group, done, failed, token, now);
            world.drive(step);
        }
    }

    /// Deletes the group's share state, the first phase of DeleteGroups.
    pub(super) fn delete_state(world: &mut World, group: &str) {
        let (token, now) = (world.token(), world.now);
        let (step, answer) = world.shard.delete_share_group_state(group, token, now);
        world.drive(step);
        let topics = answer.request.into_iter().flat_map(|request| request.topics);
        let topics: BTreeSet<TopicId> = topics.map(|topic| TopicId::new(topic.topic_id)).collect();
        let token = world.token();
        let step = world.shard.share_states_deleted(group, &topics, token, now);
        world.drive(step);
    }
}
