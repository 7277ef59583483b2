//! A simulated streams group member whose coordinator is migrated.

use keld_testkit::{TestNode, ask, eventually};
use keld_wire::Str;
use keld_wire::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use keld_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

pub(crate) struct Worker {
    group: Str,
    topic: Str,
    epoch: i32,
}

impl Worker {
    /// Joins the streams group `group` with a topology that reads `topic`, and waits until the
    /// member is assigned active tasks.
    pub(crate) fn joined(node: &TestNode, group: &str, topic: &str) -> Self {
        let mut worker = Self { group: group.into(), topic: topic.into(), epoch: 0 };
        eventually("the member has tasks", || {
            let answer = worker.report(node)?;
            worker.epoch = answer.member_epoch;
            let has_tasks = answer.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty());
            if has_tasks { Ok(()) } else { Err(format!("{answer:?}")) }
        });
        worker
    }

    /// Asserts that after the migration the group coordinator still knows this streams group member
    /// and keeps its assignment.
    pub(super) fn goes_on(&self, node: &TestNode) {
        let answer = eventually("the member is known", || self.report(node));
        assert!(answer.member_epoch == self.epoch && answer.active_tasks.is_none(), "{answer:?}");
    }

    fn report(&self, node: &TestNode) -> Result<StreamsGroupHeartbeatResponse, String> {
        let joins = self.epoch == 0;
        let reads = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec![self.topic.clone()],
            ..Subtopology::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: "worker".into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if joins { 60_000 } else { -1 },
            topology: joins.then(|| Topology { subtopologies: vec![reads], ..Topology::default() }),
            active_tasks: joins.then(Vec::new),
            standby_tasks: joins.then(Vec::new),
            warmup_tasks: joins.then(Vec::new),
            process_id: joins.then(|| "process".into()),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let answer = ask(&node.bootstrap(), request).map_err(|error| error.to_string())?;
        if answer.error_code.is_none() { Ok(answer) } else { Err(format!("{answer:?}")) }
    }
}
