//! Every API whose response grows with a list in the request, against a capped node.

use super::capped_node::{CappedNode, GROWTH_BYTES_MAX};
use keld_testkit::{ask_at, eventually, setup};
use keld_types::ErrorCode;
use keld_wire::{Rpc, Str, messages as wire};
use std::collections::BTreeSet;
use std::fs;

/// The name in a list, and the number of its items.
struct Size {
    name: Str,
    count: usize,
}

struct Checks<'a> {
    node: &'a CappedNode,
    /// The APIs that were checked.
    apis: BTreeSet<String>,
}

impl Checks<'_> {
    /// Checks a request that lists names.
    fn names<R: Rpc + Default>(&mut self, version: i16, fill: fn(&mut R, Size)) {
        self.check(version, fill, Size { name: "a".into(), count: 100_000 });
    }

    /// Checks a request that lists the partitions of a topic.
    fn partitions<R: Rpc + Default>(&mut self, version: i16, fill: fn(&mut R, Size)) {
        self.check(version, fill, Size { name: "t".repeat(30_000).into(), count: 1000 });
    }

    /// The request of the `large` size is small on the wire, and expands beyond the request memory.
    fn check<R: Rpc + Default>(&mut self, version: i16, fill: fn(&mut R, Size), large: Size) {
        let api = R::NAME.trim_end_matches("Request");
        let send = |size| {
            let mut request = R::default();
            fill(&mut request, size);
            ask_at(&self.node.bootstrap(), request, version).map(drop)
        };

        assert!(send(large).is_err(), "{api} is not bounded");
        let small = send(Size { name: "absent".into(), count: 1 });
        small.unwrap_or_else(|error| panic!("{api}: {error:#}"));
        self.apis.insert(api.to_owned());
    }
}

/// Appends a default item to `list`, and returns it.
fn add<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    list.last_mut().expect("an item")
}

/// Repeats the first item until `list` has `count`.
fn repeat<T: Clone>(list: &mut Vec<T>, count: usize) {
    let item = list[0].clone();
    list.resize(count, item);
}

/// Each row has a request, a version, its list of topics, and a topic's name and partitions.
macro_rules! partitions {
    ($checks:ident; $($request:ident $version:literal |$it:ident| $list:expr => $name:ident, $items:ident;)*) => {$(
        $checks.partitions::<wire::$request>($version, |$it, size| {
            let topic = add($list);
            topic.$name = size.name;
            topic.$items.resize_with(size.count, Default::default);
        });
    )*};
}

/// Each row has a request, a version, its list, and the name field if the items are structs.
macro_rules! names {
    ($checks:ident; $($request:ident $version:literal |$it:ident| $list:expr $(=> $name:ident)?;)*) => {$(
        $checks.names::<wire::$request>($version, |$it, size| {
            let list: &mut Vec<_> = $list;
            list.push(Default::default());
            list[0]$(.$name)? = size.name;
            repeat(list, size.count);
        });
    )*};
}

/// The APIs that the broker's table serves with a bound.
fn bounded_apis() -> BTreeSet<String> {
    let path = setup::tests_directory().join("../crates/node/broker/src/request_handling/apis.rs");
    let table = fs::read_to_string(path).expect("the table of APIs");
    let rows = table.lines().filter(|line| line.contains("serve_listing(a,"));
    let api = |row: &str| Some(row.split_once("ApiKey::")?.1.split_once(',')?.0.to_owned());
    rows.filter_map(api).collect()
}

#[test]
fn every_list_shaped_api_refuses_a_request_that_expands_too_far() {
    let node = CappedNode::start(&[]);
    let before = node.peak_bytes();
    let mut checks = Checks { node: &node, apis: BTreeSet::new() };

    partitions! { checks;
        AddPartitionsToTxnRequest 3 |it| &mut it.v3_and_below_topics => name, partitions;
        AlterPartitionReassignmentsRequest 0 |it| &mut it.topics => name, partitions;
        AlterReplicaLogDirsRequest 2 |it| &mut add(&mut it.dirs).topics => name, partitions;
        AlterShareGroupOffsetsRequest 0 |it| &mut it.topics => topic_name, partitions;
        DeleteRecordsRequest 2 |it| &mut it.topics => name, partitions;
        DescribeLogDirsRequest 4 |it| it.topics.insert(Vec::new()) => topic, partitions;
        DescribeProducersRequest 0 |it| &mut it.topics => name, partition_indexes;
        DescribeShareGroupOffsetsRequest 0
            |it| add(&mut it.groups).topics.insert(Vec::new()) => topic_name, partitions;
        ElectLeadersRequest 2 |it| it.topic_partitions.insert(Vec::new()) => topic, partitions;
        FetchRequest 12 |it| &mut it.topics => topic, partitions;
        ListOffsetsRequest 7 |it| &mut it.topics => name, partitions;
        ListPartitionReassignmentsRequest 0
            |it| it.topics.insert(Vec::new()) => name, partition_indexes;
        OffsetCommitRequest 8 |it| &mut it.topics => name, partitions;
        OffsetDeleteRequest 0 |it| &mut it.topics => name, partitions;
        OffsetFetchRequest 7 |it| it.topics.insert(Vec::new()) => name, partition_indexes;
        OffsetForLeaderEpochRequest 4 |it| &mut it.topics => topic, partitions;
        ProduceRequest 9 |it| { it.acks = 1; &mut it.topic_data } => name, partition_data;
        TxnOffsetCommitRequest 3 |it| &mut it.topics => name, partitions;
        WriteTxnMarkersRequest 1 |it| &mut add(&mut it.markers).topics => name, partition_indexes;
    }
    names! { checks;
        ConsumerGroupDescribeRequest 0 |it| &mut it.group_ids;
        CreatePartitionsRequest 3 |it| &mut it.topics => name;
        CreateTopicsRequest 7 |it| &mut it.topics => name;
        DeleteGroupsRequest 2 |it| &mut it.groups_names;
        DeleteShareGroupOffsetsRequest 0 |it| &mut it.topics => topic_name;
        DeleteTopicsRequest 5 |it| &mut it.topic_names;
        DescribeGroupsRequest 5 |it| &mut it.groups;
        DescribeTopicPartitionsRequest 0 |it| &mut it.topics => name;
        DescribeTransactionsRequest 0 |it| &mut it.transactional_ids;
        DescribeUserScramCredentialsRequest 0 |it| it.users.insert(Vec::new()) => name;
        FindCoordinatorRequest 4 |it| &mut it.coordinator_keys;
        ShareGroupDescribeRequest 1 |it| &mut it.group_ids;
        StreamsGroupDescribeRequest 0 |it| &mut it.group_ids;
    }
    checks.names::<wire::DescribeConfigsRequest>(4, |it, size| {
        let topic = add(&mut it.resources);
        topic.resource_type = 2;
        topic.resource_name = size.name;
        repeat(&mut it.resources, size.count);
    });
    checks.names::<wire::MetadataRequest>(12, |it, size| {
        let topics = it.topics.insert(Vec::new());
        add(topics).name = Some(size.name);
        repeat(topics, size.count);
    });

    assert_eq!(checks.apis, bounded_apis(), "each API needs a row");
    let growth = node.peak_bytes() - before;
    assert!(growth < GROWTH_BYTES_MAX, "{} MiB", growth >> 20);
}

/// Sends a request whose `list` takes 17 MiB when it is decoded, which the decoder alone allows.
fn assert_refused<R: Rpc + Default, T: Clone>(
    node: &CappedNode,
    version: i16,
    list: fn(&mut R) -> &mut Vec<T>,
    item: T,
) {
    let refusals = || node.log().matches("the decoded request would exceed").count();
    let before = refusals();
    let mut request = R::default();
    list(&mut request).resize((17 << 20) / size_of::<T>(), item);

    assert!(ask_at(&node.bootstrap(), request, version).is_err(), "{} is not bounded", R::NAME);
    eventually(R::NAME, || if refusals() > before { Ok(()) } else { Err(node.log()) });
}

#[test]
fn the_other_apis_stay_within_the_request_memory() {
    let node = CappedNode::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let before = node.peak_bytes();
    let name = Str::from("twelve-bytes");
    let acl = wire::create_acls_request::AclCreation {
        resource_type: 2,
        resource_name: name.clone(),
        resource_pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    let member =
        wire::leave_group_request::MemberIdentity { member_id: name.clone(), ..Default::default() };
    let resource = wire::incremental_alter_configs_request::AlterConfigsResource {
        resource_name: name,
        ..Default::default()
    };

    assert_refused(&node, 1, |it: &mut wire::CreateAclsRequest| &mut it.creations, acl.clone());
    assert_refused(&node, 3, |it: &mut wire::LeaveGroupRequest| &mut it.members, member);
    assert_refused(
        &node,
        0,
        |it: &mut wire::IncrementalAlterConfigsRequest| &mut it.resources,
        resource,
    );

    // Each filter lists all ACLs again.
    let named = |index: usize| wire::create_acls_request::AclCreation {
        resource_name: index.to_string().into(),
        ..acl.clone()
    };
    let creations = (0..500).map(named).collect();
    let create = wire::CreateAclsRequest { creations, ..Default::default() };
    let created = ask_at(&node.bootstrap(), create, 1).expect("a response");
    assert_eq!(created.results[0].error_code, ErrorCode::NONE);
    let any = wire::delete_acls_request::DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    let delete = wire::DeleteAclsRequest { filters: vec![any; 5000], ..Default::default() };
    let deleted = ask_at(&node.bootstrap(), delete, 1).expect("a response");
    assert_eq!(deleted.filter_results[0].error_code, ErrorCode::POLICY_VIOLATION);

    let growth = node.peak_bytes() - before;
    assert!(growth < GROWTH_BYTES_MAX, "{} MiB", growth >> 20);
}
