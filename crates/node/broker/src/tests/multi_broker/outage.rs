//! Tests of elections after every in-sync replica has stopped uncleanly.

use super::replication::ALL;
use super::{Arc, BrokerId, CONTROLLER, Cluster, ErrorCode, start, wire};
use crate::tests::support::{eligible_replicas_on, topic_on};
use keld_env::sim::{Crash, SimDisk};
use keld_env::{Disk as _, OpenMode};
use std::path::Path;

const RECORDS: [&str; 3] = ["one", "two", "three"];

impl Cluster {
    /// Enables the ELR, and creates `t` with one partition on brokers 1, 2 and 3.
    pub(super) fn create_with(&self, configs: &[(&str, &str)]) {
        assert_eq!(self.ask(1, eligible_replicas_on(), 1).error_code, ErrorCode::NONE);
        let config =
            |(name, value): &(&str, &str)| wire::create_topics_request::CreatableTopicConfig {
                name: (*name).into(),
                value: Some((*value).into()),
                ..Default::default()
            };
        let mut request = topic_on([&[1, 2, 3][..]].into_iter());
        request.topics[0].configs = configs.iter().map(config).collect();
        assert_eq!(self.ask(1, request, 7).topics[0].error_code, ErrorCode::NONE);
        self.wait("every broker has its replica", |cluster| {
            (1..=3).all(|id| cluster.partition(&cluster.brokers[&id].1, 0).is_some())
        });
    }

    /// Kills all nodes at once, starts the controller again, and returns the brokers' disks.
    pub(super) fn outage(&mut self) -> [SimDisk; 3] {
        let disks = [1, 2, 3].map(|id| self.kill(id));
        let gone = (self.simulation.process("gone"), Arc::clone(&self.controller.1));
        let disk = std::mem::replace(&mut self.controller, gone).0.kill();
        self.controller = start(&mut self.simulation, CONTROLLER, disk, |_| Vec::new());
        disks
    }

    /// Waits until one of `expected` leads with an ISR of two, and checks that it has all records.
    #[track_caller]
    fn recovers_on(&self, expected: &[i32]) {
        self.wait("a running broker leads two replicas", |cluster| {
            let known = cluster.partition(&cluster.controller.1, 0).unwrap();
            cluster.brokers.contains_key(&known.leader.get()) && known.isr.len() == 2
        });
        let leader = self.leader();
        assert!(expected.contains(&leader), "broker {leader} leads");
        self.run_for(500);
        assert_eq!(self.produce(leader, "more", ALL), (ErrorCode::NONE, 3));
        assert_eq!(self.values(leader)[..3], RECORDS);
    }
}

fn written(durability: &str, min_isr: &str) -> Cluster {
    let cluster = Cluster::new(3);
    cluster.create_with(&[("keld.durability", durability), ("min.insync.replicas", min_isr)]);
    for value in RECORDS {
        assert_eq!(cluster.produce(1, value, ALL).0, ErrorCode::NONE);
    }
    cluster
}

#[test]
fn any_two_synced_replicas_recover_from_an_outage_of_all_nodes() {
    for (min_isr, missing) in ["1", "2"].into_iter().flat_map(|it| [(it, 1), (it, 2), (it, 3)]) {
        let mut cluster = written("fsync", min_isr);
        for (id, disk) in (1..).zip(cluster.outage()).filter(|(id, _)| *id != missing) {
            cluster.start(id, disk.crashed(Crash::PowerLossAll));
        }
        cluster.recovers_on(&[1, 2, 3]);
    }
}

#[test]
fn a_disk_that_ignored_its_flushes_is_outvoted() {
    for (liar, honest) in [(1, 2), (2, 1)] {
        let mut cluster = written("fsync", "2");
        // Let the journal's records reach the segments.
        cluster.run_for(1_500);
        let [first, second, _] = cluster.outage();
        let (lying, intact) = if liar == 1 { (first, second) } else { (second, first) };
        let segment = Path::new("/data/t-0/00000000000000000000.log");
        let length = lying.content(segment).unwrap().len() as u64;
        lying.open(segment, OpenMode::Write).unwrap().truncate(length / 2).unwrap();

        cluster.start(liar, lying);
        cluster.wait("it is back", |cluster| cluster.active() == [liar]);
        cluster.nobody_leads();
        cluster.start(honest, intact);
        cluster.recovers_on(&[1, 2]);
    }
}

#[test]
fn a_last_leader_that_lost_its_page_cache_is_not_elected() {
    let mut cluster = written("replicated", "2");
    drop(cluster.kill(3));
    cluster.wait_isr(1, &[1, 2]);
    let second = cluster.kill(2);
    cluster.wait_isr(1, &[1]);
    let first = cluster.kill(1).crashed(Crash::PowerLossAll);

    // The second broker leaves the ELR, so that no replica is eligible when the first returns.
    cluster.start(2, second);
    cluster.wait("it is back", |cluster| cluster.active() == [2]);
    let second = cluster.kill(2);
    cluster.start(1, first);
    cluster.wait("it is back", |cluster| cluster.active() == [1]);
    cluster.nobody_leads();

    cluster.start(2, second);
    cluster.recovers_on(&[2]);
}

#[test]
fn unsynced_replicas_wait_for_the_one_that_may_have_more() {
    let mut cluster = written("replicated", "2");
    let [first, second, third] = cluster.outage();
    cluster.start(1, first.crashed(Crash::PowerLossAll));
    cluster.start(2, second.crashed(Crash::PowerLossAll));
    cluster.wait("both are back", |cluster| cluster.active() == [1, 2]);
    cluster.nobody_leads();

    cluster.start(3, third);
    cluster.wait_isr(1, &[1, 2, 3]);
    assert_eq!(cluster.known(1, 0).leader, BrokerId::new(3));
    assert_eq!(cluster.known(1, 0).last_known_elr, []);
    cluster.run_for(1_000);
    assert_eq!(cluster.values(3), RECORDS);
}

#[test]
fn replicas_that_left_the_isr_before_the_last_commit_are_not_elected() {
    let mut cluster = written("fsync", "1");
    let disks = [2, 3].map(|id| (id, cluster.kill(id)));
    cluster.wait_isr(1, &[1]);
    assert_eq!(cluster.produce(1, "only the leader has it", ALL).0, ErrorCode::NONE);
    drop(cluster.kill(1));
    for (id, disk) in disks {
        cluster.start(id, disk);
    }
    cluster.run_for(15_000);
    cluster.nobody_leads();
}
