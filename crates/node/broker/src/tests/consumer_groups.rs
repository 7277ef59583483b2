//! Tests of the consumer group protocol (KIP-848) against a whole node.

use super::groups::found;
use super::support::{Client, World};
use keld_security::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use keld_types::ErrorCode;
use keld_wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use keld_wire::messages::create_partitions_request::CreatePartitionsTopic;
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::update_features_request::FeatureUpdateKey;
use keld_wire::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    CreateAclsRequest, CreatePartitionsRequest, IncrementalAlterConfigsRequest, ListGroupsRequest,
    OffsetCommitRequest, UpdateFeaturesRequest,
};
use std::time::Duration;

const OPTIONS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "3"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
];

/// Starts a node with the consumer group protocol (KIP-848) enabled.
fn world(options: &[(&str, &str)]) -> World {
    let world = World::new(options);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let refused = client.call(joining("a"), 1).await;
        assert_eq!(refused.error_code, ErrorCode::UNSUPPORTED_VERSION);
        let update = FeatureUpdateKey {
            feature: "group.version".into(),
            max_version_level: 1,
            upgrade_type: 1,
            ..FeatureUpdateKey::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: 1_000,
            feature_updates: vec![update],
            ..UpdateFeaturesRequest::default()
        };
        let updated = client.call(request, 2).await;
        assert_eq!(updated.error_code, ErrorCode::NONE, "{:?}", updated.error_message);
    });
    world
}

fn joining(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

/// Builds a ConsumerGroupHeartbeat request, optionally listing the partitions that the member owns.
fn report(
    member: &str,
    last: &ConsumerGroupHeartbeatResponse,
    owned: Option<&[i32]>,
) -> ConsumerGroupHeartbeatRequest {
    let topic = last.assignment.as_ref().and_then(|it| it.topic_partitions.first());
    let topic_id = topic.map(|topic| topic.topic_id).unwrap_or_default();
    let owned = owned.map(|partitions| TopicPartitions {
        topic_id,
        partitions: partitions.to_vec(),
        ..TopicPartitions::default()
    });
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: last.member_epoch,
        rebalance_timeout_ms: -1,
        subscribed_topic_names: None,
        topic_partitions: owned.map(|owned| vec![owned]),
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Option<Vec<i32>> {
    assert_eq!(response.error_code, ErrorCode::NONE, "{:?}", response.error_message);
    let topics = &response.assignment.as_ref()?.topic_partitions;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

fn describe() -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest {
        group_ids: vec!["g".into()],
        include_authorized_operations: true,
        ..ConsumerGroupDescribeRequest::default()
    }
}

#[test]
fn members_rebalance_when_partitions_are_added_and_survive_a_restart() {
    let world = world(OPTIONS);
    let id = world.create("t", 2, &[]);
    let (a, b) = world.talk(move |env| async move {
        let mut client = Client::connect(&env).await;
        found(&mut client, "g").await;
        let a = client.call(joining("a"), 1).await;
        assert_eq!(assigned(&a), Some(vec![0, 1]));
        assert_eq!(a.heartbeat_interval_ms, 5_000);
        let b = client.call(joining("b"), 1).await;
        assert_eq!(assigned(&b), Some(vec![]), "the first has not given any up yet");
        let revoking = client.call(report("a", &a, None), 1).await;
        let kept = assigned(&revoking).expect("it has to give one up");
        assert_eq!(kept.len(), 1);
        let revoked = client.call(report("a", &revoking, Some(&kept)), 1).await;
        let b = client.call(report("b", &b, None), 1).await;
        assert_eq!((revoked.member_epoch, b.member_epoch), (3, 3));
        assert_eq!(assigned(&b), Some(vec![1 - kept[0]]));

        let mut commit = OffsetCommitRequest {
            group_id: "g".into(),
            member_id: "b".into(),
            generation_id_or_member_epoch: 3,
            topics: vec![OffsetCommitRequestTopic {
                topic_id: id.uuid(),
                partitions: vec![OffsetCommitRequestPartition {
                    partition_index: 0,
                    committed_offset: 7,
                    ..OffsetCommitRequestPartition::default()
                }],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        let error = async |client: &mut Client, commit: &OffsetCommitRequest| {
            client.call(commit.clone(), 10).await.topics[0].partitions[0].error_code
        };
        assert_eq!(error(&mut client, &commit).await, ErrorCode::NONE);
        commit.generation_id_or_member_epoch = 9;
        assert_eq!(error(&mut client, &commit).await, ErrorCode::STALE_MEMBER_EPOCH);

        let grow = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: "t".into(),
                count: 4,
                assignments: None,
                ..CreatePartitionsTopic::default()
            }],
            timeout_ms: 1_000,
            ..CreatePartitionsRequest::default()
        };
        assert_eq!(client.call(grow, 3).await.results[0].error_code, ErrorCode::NONE);
        let a = client.call(report("a", &revoked, None), 1).await;
        let b = client.call(report("b", &b, None), 1).await;
        let all: Vec<i32> = [assigned(&a), assigned(&b)].into_iter().flatten().flatten().collect();
        assert_eq!(all.len(), 4, "{all:?}");
        assert_eq!((a.member_epoch, b.member_epoch), (4, 4));
        (a, b)
    });
    let world = world.restarted(&["/data"], OPTIONS);
    world.talk(move |env| async move {
        let mut client = Client::connect(&env).await;
        found(&mut client, "g").await;
        let listed = client.call(ListGroupsRequest::default(), 5).await.groups.remove(0);
        assert_eq!((&*listed.group_type, &*listed.group_state), ("consumer", "Stable"));
        for version in [0, 1] {
            let group = client.call(describe(), version).await.groups.remove(0);
            assert_eq!((group.error_code, &*group.group_state), (ErrorCode::NONE, "Stable"));
            assert_eq!((group.group_epoch, group.assignment_epoch), (4, 4));
            assert_eq!((&*group.assignor_name, group.members.len()), ("uniform", 2));
            assert!(group.authorized_operations > 0);
            let member = &group.members[0];
            assert_eq!((&*member.member_id, &*member.client_id), ("a", "test"));
            let topic = &member.assignment.topic_partitions[0];
            assert_eq!((&*topic.topic_name, topic.partitions.len()), ("t", 2));
            assert_eq!(member.member_type, if version == 0 { -1 } else { 1 });
        }
        for (member, last) in [("a", &a), ("b", &b)] {
            let response = client.call(report(member, last, None), 1).await;
            assert_eq!((response.error_code, response.member_epoch), (ErrorCode::NONE, 4));
        }
    });
    // All heartbeats have stopped.
    world.run_for(Duration::from_secs(50));
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let group = client.call(describe(), 1).await.groups.remove(0);
        assert_eq!((&*group.group_state, group.members.len()), ("Empty", 0));
    });
}

#[test]
fn a_group_config_overrides_the_heartbeat_interval() {
    let world = world(OPTIONS);
    world.create("t", 1, &[]);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        found(&mut client, "g").await;
        let alter = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: 32,
                resource_name: "g".into(),
                configs: vec![AlterableConfig {
                    name: "consumer.heartbeat.interval.ms".into(),
                    value: Some("200".into()),
                    ..AlterableConfig::default()
                }],
                ..AlterConfigsResource::default()
            }],
            ..IncrementalAlterConfigsRequest::default()
        };
        let altered = client.call(alter, 1).await;
        assert_eq!(altered.responses[0].error_code, ErrorCode::NONE, "{altered:?}");
        let joined = client.call(joining("a"), 1).await;
        assert_eq!(joined.heartbeat_interval_ms, 200);
        // In the first version the coordinator may choose the id.
        let named = client.call(joining(""), 0).await;
        assert_eq!(named.member_id.map(|id| id.len()), Some(22));
    });
}

#[test]
fn a_disabled_consumer_protocol_returns_unsupported_version() {
    let world = world(&[("group.coordinator.rebalance.protocols", "classic")]);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let refused = client.call(joining("a"), 1).await;
        assert_eq!(refused.error_code, ErrorCode::UNSUPPORTED_VERSION);
        let refused = client.call(describe(), 1).await;
        assert_eq!(refused.groups[0].error_code, ErrorCode::UNSUPPORTED_VERSION);
    });
}

#[test]
fn a_regex_matches_only_topics_that_the_member_may_describe() {
    let secured = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let world = world(&[OPTIONS, &secured].concat());
    let open = world.create("logs.open", 1, &[]);
    world.create("logs.secret", 1, &[]);
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let acl = Acl {
            resource_type: ResourceType::Topic,
            pattern: PatternType::Literal,
            name: "logs.secret".to_owned(),
            principal: "User:ANONYMOUS".to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::All,
            permission: Permission::Deny,
        };
        let request =
            CreateAclsRequest { creations: vec![acl.to_creation()], ..Default::default() };
        assert_eq!(client.call(request, 3).await.results[0].error_code, ErrorCode::NONE);
        found(&mut client, "g").await;
        let request = ConsumerGroupHeartbeatRequest {
            subscribed_topic_names: None,
            subscribed_topic_regex: Some("logs.*".into()),
            ..joining("a")
        };
        let assigned = client.call(request, 1).await.assignment.unwrap().topic_partitions;
        assert_eq!(assigned.iter().map(|it| it.topic_id).collect::<Vec<_>>(), [open.uuid()]);
    });
}
