//! Tests of the diagnosis for given samples of a group.

use std::time::Duration;

use bytes::Bytes;
use keld_client::{GroupDescription, GroupMember};
use keld_types::{BrokerId, PartitionIndex, TopicName};

use super::diagnose::judge;
use super::*;
use crate::verbs::group::progress::Place;

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index))
}

fn member(id: &str, partitions: &[i32], is_awaited: bool) -> GroupMember {
    GroupMember {
        member_id: id.to_owned(),
        instance_id: None,
        client_id: "c".to_owned(),
        host: "/10.0.0.7".to_owned(),
        assignment: partitions.iter().copied().map(partition).collect(),
        target: None,
        assignment_bytes: Bytes::new(),
        is_awaited,
    }
}

/// Builds a sample from the committed and end offsets of each partition.
fn look(state: &str, members: &[GroupMember], places: &[(i64, i64)], at_s: u64) -> Progress {
    let places = (0..).zip(places).map(|(index, (committed, end))| {
        let reader = members.iter().find(|member| member.assignment.contains(&partition(index)));
        let place = Place {
            committed: Some(*committed),
            start: Some(0),
            end: Some(*end),
            stable: Some(*end),
            member: reader.map(|member| member.member_id.clone()),
        };
        (partition(index), place)
    });
    Progress {
        description: Ok(GroupDescription {
            group: GroupId::new("g"),
            state: state.to_owned(),
            protocol_type: "consumer".to_owned(),
            protocol: "range".to_owned(),
            coordinator: BrokerId::new(1),
            epochs: None,
            members: members.to_vec(),
        }),
        places: places.collect(),
        at: Duration::from_secs(at_s),
    }
}

fn symptoms(before: Progress, now: Progress) -> Symptoms {
    let unread = now.places.keys().map(|partition| (partition.clone(), Unread::Since(0)));
    Symptoms {
        group: GroupId::new("g"),
        unread: unread.collect(),
        before,
        now,
        open: BTreeMap::new(),
        wall_ms: 50_000,
    }
}

/// The kind, message and suggested command of each finding.
fn said(symptoms: &Symptoms) -> Vec<(&'static str, String, String)> {
    judge(symptoms).into_iter().map(|found| (found.kind, found.what, found.next)).collect()
}

#[track_caller]
fn says(before: Progress, now: Progress, kind: &str, what: &str, next: &str) {
    let found = said(&symptoms(before, now));
    let found: Vec<_> = found.iter().map(|(a, b, c)| (*a, b.as_str(), c.as_str())).collect();
    assert_eq!(found, [(kind, what, next)]);
}

#[test]
fn a_group_that_gets_on_has_no_finding() {
    let members = [member("a", &[0], false)];
    let before = look("Stable", &members, &[(5, 10)], 0);
    assert_eq!(said(&symptoms(before.clone(), look("Stable", &members, &[(9, 11)], 6))), []);
    assert_eq!(said(&symptoms(before, look("Stable", &members, &[(10, 10)], 6))), []);
}

#[test]
fn who_holds_up_a_rebalance_is_named() {
    let members = [member("a", &[0], true), member("b", &[], false)];
    let now = look("PreparingRebalance", &members, &[(5, 10)], 6);
    says(
        now.clone(),
        now,
        "rebalancing",
        "g rebalances and waits for a at 10.0.0.7 to join again, which it does when it polls",
        "keld group members g",
    );
}

#[test]
fn a_group_without_members_is_read_by_nobody() {
    let now = look("Empty", &[], &[(5, 10)], 0);
    says(
        now.clone(),
        now,
        "nobody",
        "nobody reads: g has no members, and 5 records wait",
        "keld group lag g    # then start its consumers",
    );
}

#[test]
fn an_open_transaction_is_told_with_its_producer() {
    let members = [member("a", &[0], false)];
    let mut now = look("Stable", &members, &[(5, 10)], 6);
    now.places.get_mut(&partition(0)).unwrap().stable = Some(5);
    let mut symptoms = symptoms(now.clone(), now);
    symptoms.unread.insert(partition(0), Unread::Nothing);
    let open = Open {
        start: 5,
        producer: ProducerId::new(3),
        id: Some(TransactionalId::new("billing")),
        last_ms: 10_000,
        hangs: false,
    };
    symptoms.open.insert(partition(0), open.clone());
    let what = "t-0: 5 records wait for a transaction of the producer billing, open from offset 5 and silent for 40 s";
    let next = "keld transaction describe billing    # or abort billing";
    assert_eq!(said(&symptoms), [("transaction", what.to_owned(), next.to_owned())]);
    symptoms.open.insert(partition(0), Open { hangs: true, ..open });
    assert_eq!(said(&symptoms)[0].2, "keld transaction abort -t t -p 0 --start-offset 5");
}

#[test]
fn deleted_records_are_told() {
    let members = [member("a", &[0], false)];
    let mut now = look("Stable", &members, &[(5, 10)], 0);
    now.places.get_mut(&partition(0)).unwrap().start = Some(7);
    says(
        now.clone(),
        now,
        "deleted",
        "records of t-0 were deleted before they were read: auto.offset.reset of the consumers decides where they go on",
        "keld group reset g -t t --to earliest",
    );
}

#[test]
fn a_record_that_stops_one_partition_is_shown() {
    let members = [member("a", &[0, 1], false)];
    says(
        look("Stable", &members, &[(5, 10), (5, 10)], 0),
        look("Stable", &members, &[(5, 10), (8, 10)], 6),
        "record",
        "t-0 stands at offset 5, though its reader gets on elsewhere: a at 10.0.0.7 may not get over this record",
        "keld consume -t t -p 0 -o 5 -c 1 -J",
    );
    // The record may also crash each consumer in turn.
    says(
        look("Stable", &members[..1], &[(5, 10)], 0),
        look("Stable", &[member("b", &[0], false)], &[(5, 10)], 6),
        "record",
        "t-0 stands at offset 5, though its readers come and go: b at 10.0.0.7 may not get over this record",
        "keld consume -t t -p 0 -o 5 -c 1 -J",
    );
}

#[test]
fn a_member_that_holds_up_its_partitions_is_named() {
    let members = [member("a", &[0, 1], false), member("b", &[2], false)];
    says(
        look("Stable", &members, &[(5, 10), (5, 10), (5, 10)], 0),
        look("Stable", &members, &[(5, 10), (5, 10), (9, 10)], 6),
        "member",
        "a at 10.0.0.7 has committed nothing for 6 s and holds up t-0, t-1",
        "keld group members g    # then look at that process",
    );
    says(
        look("Stable", &members, &[(5, 10), (5, 10), (5, 10)], 0),
        look("Stable", &members, &[(5, 10), (5, 10), (5, 10)], 6),
        "standing",
        "no member has committed anything for 6 s: all wait for something else, or do not commit",
        "keld group members g",
    );
}

#[test]
fn one_partition_that_gets_most_records_is_hot() {
    let members = [member("a", &[0], false), member("b", &[1], false), member("c", &[2], false)];
    says(
        look("Stable", &members, &[(0, 100), (0, 1), (0, 1)], 0),
        look("Stable", &members, &[(50, 1000), (2, 2), (2, 2)], 6),
        "hot-partition",
        "t-0 gets 99 % of all records and has 950 of 950 that wait: a few keys have most of them",
        "keld consume -t t -p 0 -o -1000 -e -f '%k\\n' | sort | uniq -c | sort -n",
    );
}

#[test]
fn a_group_that_reads_less_than_is_written_is_slow() {
    let members = [member("a", &[0, 1], false)];
    says(
        look("Stable", &members, &[(0, 100), (0, 100)], 0),
        look("Stable", &members, &[(60, 700), (60, 700)], 6),
        "slow",
        "20 records are read a second and 200 written; 2 partitions have room for more than 1 members",
        "keld group describe g",
    );
}
