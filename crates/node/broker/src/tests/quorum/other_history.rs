//! Tests of a voter that returns after the others have started a new log on empty volumes.

use super::{Command, Duration, Path, Quorum};
use crate::tests::support::topic_on;
use keld_wire::messages::DeleteTopicsRequest;

/// Combined nodes that soon replace their log with a snapshot.
const SHORT_LOG: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("listeners", "PLAINTEXT://HOST:9092,CONTROLLER://HOST:9093"),
    ("metadata.log.max.record.bytes.between.snapshots", "1500"),
    ("metadata.max.retention.bytes", "4000"),
    ("metadata.log.segment.bytes", "8388608"),
];

impl Quorum {
    /// Creates or deletes the only topic.
    fn change_topic(&self, command: Command, topic_count: usize) {
        self.simulation.run_for(Duration::from_secs(5)).unwrap();
        let (process, node) = &self.nodes[&self.leader()];
        self.simulation.run(process, node.quorum.submit(command)).unwrap();
        self.wait("all know the change", |quorum| {
            quorum.nodes.values().all(|(_, node)| node.image().topics.len() == topic_count)
        });
    }
}

#[test]
fn a_voter_installs_only_a_snapshot_of_its_own_history() {
    let create = || Command::CreateTopics(topic_on([&[1][..]].into_iter()));
    for is_replaced in [false, true] {
        let mut quorum = Quorum::started(3, SHORT_LOG);
        quorum.change_topic(create(), 1);
        for _ in 0..20 {
            quorum.decide("100000");
            quorum.decide("111111");
        }
        quorum.wait_for_all("111111");
        let old_epoch = quorum.status(3).epoch;
        let disk = quorum.nodes.remove(&3).unwrap().0.kill();

        // Either way, the others end up with new processes and a new topic of the same name.
        let request = DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() };
        quorum.change_topic(Command::DeleteTopics(request, 5), 0);
        for (id, disk) in [1, 2].map(|id| (id, quorum.kill(id))) {
            quorum.start(id, if is_replaced { Quorum::empty_disk(id) } else { disk });
        }
        while quorum.status(quorum.leader()).epoch <= old_epoch {
            for (id, disk) in [1, 2].map(|id| (id, quorum.kill(id))) {
                quorum.start(id, disk);
            }
        }
        quorum.simulation.run_for(Duration::from_secs(10)).unwrap();
        quorum.change_topic(create(), 1);
        for number in 0..200 {
            quorum.decide(&format!("{}", 200_000 + number));
        }

        quorum.start(3, disk);
        if !is_replaced {
            quorum.wait_for_all("200199");
            continue;
        }
        quorum.simulation.run_for(Duration::from_secs(10)).unwrap();
        let failure = quorum.nodes[&3].1.quorum.failure().borrow().clone().unwrap();
        assert!(failure.contains("the leader's snapshot has none of its topics"), "{failure}");

        let [_, _, disk] = [1, 2, 3].map(|id| quorum.kill(id));
        quorum.start(3, disk);
        quorum.start(1, Quorum::empty_disk(1));
        quorum.wait_for_all("111111");
    }
}

#[test]
fn the_last_intact_voter_keeps_its_log_and_restores_the_others() {
    let path = Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    // Raft sees that a shorter log diverges, but takes a longer one for a continuation.
    for new_changes in [1, 60] {
        let mut quorum = Quorum::started(3, &[]);
        for _ in 0..10 {
            quorum.decide("100000");
            quorum.decide("111111");
        }
        quorum.wait_for_all("111111");
        let old_epoch = quorum.status(3).epoch;
        let disk = quorum.nodes.remove(&3).unwrap().0.kill();
        let intact = disk.content(path).unwrap();

        for (id, _) in [1, 2].map(|id| (id, quorum.kill(id))) {
            quorum.start(id, Quorum::empty_disk(id));
        }
        while quorum.status(1).epoch <= old_epoch {
            for number in 0..new_changes {
                quorum.decide(&format!("{}", 200_000 + number));
            }
            for (id, disk) in [1, 2].map(|id| (id, quorum.kill(id))) {
                quorum.start(id, disk);
            }
            quorum.leader();
        }

        quorum.start(3, disk);
        quorum.simulation.run_for(Duration::from_secs(10)).unwrap();
        let failure = quorum.nodes[&3].1.quorum.failure().borrow().clone().unwrap();
        assert!(failure.contains("Controllers have different metadata"), "{failure}");
        let [_, _, disk] = [1, 2, 3].map(|id| quorum.kill(id));
        assert_eq!(disk.content(path).unwrap(), intact);

        // The documented procedure: one empty voter cannot be elected without the intact one's vote.
        quorum.start(3, disk);
        for id in [1, 2] {
            quorum.start(id, Quorum::empty_disk(id));
            quorum.wait_for_all("111111");
        }
        quorum.decide("333333");
        quorum.wait_for_all("333333");
    }
}
