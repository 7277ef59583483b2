//! The gap in a client's acks when a node crashes, stops or hangs.

use std::time::Duration;

use rustix::process::Signal;

use super::fixed_rate_producer::Writer;
use super::replication::NODES;
use super::support::put;
use crate::cluster::Cluster;
use crate::metric::Metrics;
use crate::scenario::{Case, Comparison, DEFAULTS, Plan, Scenario, case};
use crate::server_process::{now, pause};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The benchmark scenario for partition leader failover.
pub(crate) const SCENARIO: Scenario = Scenario { id: "failover", title: "Leader failover", cases };

const METRICS: &[&str] = &["gap_s", "isr_s", "lost", "duplicated", "gap_before_s"];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

/// Timeout for the cluster to detect a failure or readmit a node.
const TIMEOUT: Duration = Duration::from_mins(1);

/// How long the producer runs undisturbed before the injected failure and after the recovery.
const STEADY_TIME: Duration = Duration::from_secs(2);

/// How long the partition leader is suspended in the case that simulates a hang.
const HANG: Duration = Duration::from_secs(15);

/// The failure that the failover benchmark injects: the partition leader or the controller is
/// killed, or the leader stops or hangs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Event {
    LeaderKilled,
    LeaderAndControllerKilled,
    LeaderStopped,
    ControllerKilled,
    LeaderHangs,
}

impl Event {
    /// Returns the test partition's replica assignment, leader first, and the ID of the node to
    /// fail.
    fn places(self, controller: i32) -> (Vec<i32>, i32) {
        let ids = 1..=i32::try_from(NODES).unwrap_or(i32::MAX);
        let mut others: Vec<i32> = ids.filter(|id| *id != controller).collect();
        let leader = others[0];
        match self {
            Self::LeaderKilled | Self::LeaderStopped | Self::LeaderHangs => {
                others.push(controller);
                (others, leader)
            }
            Self::LeaderAndControllerKilled => {
                others.insert(0, controller);
                (others, controller)
            }
            Self::ControllerKilled => (others, controller),
        }
    }

    /// Injects this failure into node `id`, and then restarts or resumes the node. Returns how long
    /// the node took after that to get its replicas back in sync.
    fn inject(self, cluster: &mut Cluster, id: i32) -> anyhow::Result<Duration> {
        match self {
            Self::LeaderHangs => {
                cluster.node(id)?.signal(Signal::STOP)?;
                pause(HANG);
                cluster.node(id)?.signal(Signal::CONT)?;
                let began = now();
                cluster.wait_until_in_sync(id, TIMEOUT)?;
                return Ok(began.elapsed());
            }
            Self::LeaderStopped => {
                cluster.node_mut(id)?.stop()?;
            }
            Self::LeaderKilled | Self::LeaderAndControllerKilled | Self::ControllerKilled => {
                cluster.node_mut(id)?.kill()?;
            }
        }
        cluster.wait_until_gone(id, TIMEOUT)?;
        pause(STEADY_TIME);
        cluster.start_again(id, TIMEOUT)
    }
}

fn cases(_: Plan) -> Vec<Case> {
    let event = |name, comparisons: &[Comparison], event: Event| {
        case(name, false, comparisons, METRICS, move |testbed, subject| {
            run(testbed, subject, event)
        })
        .with_nodes(NODES)
        .takes(20)
        .memory(1 << 30)
    };
    vec![
        event("leader killed (SIGKILL)", &DEFAULTS, Event::LeaderKilled)
            .limit("gap_s", 2.0)
            .limit("isr_s", 2.0)
            .limit("lost", 0.0),
        event(
            "leader and active controller killed",
            &SAME_DURABILITY,
            Event::LeaderAndControllerKilled,
        )
        .limit("gap_s", 2.0)
        .limit("isr_s", 2.0)
        .limit("lost", 0.0),
        event("leader stopped (SIGTERM)", &DEFAULTS, Event::LeaderStopped)
            .limit("gap_s", 0.1)
            .limit("isr_s", 2.0)
            .limit("lost", 0.0),
        event("active controller killed, not a replica", &SAME_DURABILITY, Event::ControllerKilled)
            .limit("gap_s", 0.1)
            .limit("lost", 0.0),
        event("leader hangs for 15 s (SIGSTOP)", &SAME_DURABILITY, Event::LeaderHangs)
            .limit("lost", 0.0),
    ]
}

fn run(testbed: &mut Testbed, subject: Subject, event: Event) -> anyhow::Result<Metrics> {
    let controller = testbed.cluster(subject)?.controller()?;
    let (replicas, node) = event.places(controller);
    let topic = testbed.topic_with_assignment(subject, vec![replicas])?;
    let tools = testbed.tools().clone();
    let cluster = testbed.cluster(subject)?;
    let mut writer = Writer::start(&tools, cluster, &topic)?;
    pause(STEADY_TIME);
    writer.mark()?;
    let in_sync = event.inject(cluster, node)?;
    pause(STEADY_TIME);
    let mut figures = writer.finish()?;
    put(&mut figures, "isr_s", in_sync);
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::Event;

    #[test]
    fn failure_targets_the_leader_or_a_controller_without_replicas() {
        assert_eq!(Event::LeaderKilled.places(1), (vec![2, 3, 1], 2));
        assert_eq!(Event::LeaderAndControllerKilled.places(3), (vec![3, 1, 2], 3));
        assert_eq!(Event::ControllerKilled.places(2), (vec![1, 3], 2));
    }
}
