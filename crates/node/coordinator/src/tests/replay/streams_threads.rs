//! Simulated threads of a streams application, two per process.

use super::super::harness::World;
use crate::Reply;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::StreamsGroupHeartbeatRequest;
use keld_wire::messages::streams_group_heartbeat_request::{
    Subtopology, TaskIds, TopicInfo, Topology,
};
use keld_wire::messages::streams_group_heartbeat_response as response;

/// The number of simulated streams threads per group that are dynamic members. The others are
/// static members.
const DYNAMIC: usize = 2;

/// The state of one simulated streams thread.
#[derive(Clone, Debug, Default)]
pub(super) struct TestStreamsThread {
    /// The number of times this simulated streams thread has restarted.
    lives: u32,
    epoch: i32,
    active: Vec<TaskIds>,
    standby: Vec<TaskIds>,
}

impl TestStreamsThread {
    fn request(&self, group: &str, place: usize) -> StreamsGroupHeartbeatRequest {
        let instance = (place >= DYNAMIC).then(|| Str::from(format!("worker {place}")));
        StreamsGroupHeartbeatRequest {
            group_id: Str::from(group),
            member_id: Str::from(format!("w{place}.{}", self.lives)),
            member_epoch: self.epoch,
            instance_id: instance,
            ..StreamsGroupHeartbeatRequest::default()
        }
    }

    /// Sends this simulated streams thread's StreamsGroupHeartbeat, joining the group if needed. If
    /// the coordinator does not reply immediately, the test treats the reply as lost.
    pub(super) fn report(&mut self, world: &mut World, group: &str, place: usize, owned: bool) {
        let joins = self.epoch == 0;
        let tells = |tasks: &Vec<TaskIds>| (joins || owned).then(|| tasks.clone());
        let request = StreamsGroupHeartbeatRequest {
            rebalance_timeout_ms: if joins { 20_000 } else { -1 },
            topology: joins.then(topology),
            process_id: joins.then(|| Str::from(format!("process {}", place / 2))),
            active_tasks: tells(&self.active),
            standby_tasks: tells(&self.standby),
            warmup_tasks: tells(&Vec::new()),
            ..self.request(group, place)
        };
        let Some(Reply::StreamsGroupHeartbeat(answer, missing)) = send(world, &request) else {
            return;
        };
        match answer.error_code {
            ErrorCode::NONE => {
                self.epoch = answer.member_epoch;
                if let Some(tasks) = answer.active_tasks {
                    self.active = taken(tasks);
                }
                if let Some(tasks) = answer.standby_tasks {
                    self.standby = taken(tasks);
                }
            }
            ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::GROUP_ID_NOT_FOUND => {
                *self = Self { lives: self.lives, ..Self::default() }
            }
            _other => {}
        }
        for topic in missing {
            world.topics.set(&topic.name, topic.num_partitions);
            world.know_topics();
        }
    }

    /// Leaves the group. A static member leaves only temporarily unless `for_good` is set.
    pub(super) fn leave(&mut self, world: &mut World, group: &str, place: usize, for_good: bool) {
        let epoch = if for_good || place < DYNAMIC { -1 } else { -2 };
        let request = self.request(group, place);
        send(world, &StreamsGroupHeartbeatRequest { member_epoch: epoch, ..request });
        *self = Self { lives: self.lives + 1, ..Self::default() };
    }
}

/// A topology with one stateful subtopology that reads one topic.
fn topology() -> Topology {
    let changelog = TopicInfo { name: Str::from("changelog"), ..TopicInfo::default() };
    let subtopology = Subtopology {
        subtopology_id: Str::from("0"),
        source_topics: vec![Str::from("t")],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    Topology { subtopologies: vec![subtopology], ..Topology::default() }
}

fn taken(tasks: Vec<response::TaskIds>) -> Vec<TaskIds> {
    let tasks = tasks.into_iter().map(|told| TaskIds {
        subtopology_id: told.subtopology_id,
        partitions: told.partitions,
        ..TaskIds::default()
    });
    tasks.collect()
}

fn send(world: &mut World, request: &StreamsGroupHeartbeatRequest) -> Option<Reply> {
    let (context, token) = (world.context(1, "worker"), world.token());
    let step = world.shard.streams_group_heartbeat(request, &context, token, world.now);
    world.drive(step);
    let reply = world.replies.iter().find(|(answered, _)| *answered == token);
    reply.map(|(_, reply)| reply.clone())
}
