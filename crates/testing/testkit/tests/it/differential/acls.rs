//! Requests from a client with limited ACLs.
//!
//! All clients of a plaintext listener are `User:ANONYMOUS`, so the ACLs distinguish the operator
//! from the guest by address.

use super::comparison_runner::{Pair, Side, versions};
use super::records::{batch, fetch, from, list, produce};
use super::topics::{create, topic};
use keld_record::Compression;
use keld_security::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, PatternType, Permission, ResourceType, WILDCARD,
};
use keld_types::Uuid;
use keld_wire::messages as wire;
use keld_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use keld_wire::messages::create_partitions_request::CreatePartitionsTopic;
use keld_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use keld_wire::messages::delete_topics_request::DeleteTopicState;
use keld_wire::messages::describe_configs_request::DescribeConfigsResource;
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use keld_wire::{ApiKey, Response, Str};
use std::net::Ipv4Addr;

const OPERATOR: Ipv4Addr = Ipv4Addr::LOCALHOST;
const GUEST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The topics of the ACL tests, named after the permission that the restricted test client has on
/// them. For example, it may read the topic `read`, and has no permission on `hidden`. On `both`,
/// one ACL allows all operations and another denies READ.
const TOPICS: [&str; 6] = ["read", "write", "describe", "hidden", "both", "team.a"];

fn acl(host: Ipv4Addr, resource: (ResourceType, &str), operation: AclOperation) -> Acl {
    Acl {
        resource_type: resource.0,
        pattern: PatternType::Literal,
        name: resource.1.to_owned(),
        principal: "User:ANONYMOUS".to_owned(),
        host: host.to_string(),
        operation,
        permission: Permission::Allow,
    }
}

/// Returns the test's ACLs, which give clients from the host `OPERATOR` full access and clients
/// from the host `GUEST` limited access.
fn acls() -> Vec<Acl> {
    use AclOperation as Op;
    use ResourceType::{Cluster, Group, Topic, TransactionalId};
    let all = [(Topic, WILDCARD), (Group, WILDCARD), (TransactionalId, WILDCARD)];
    let all = all.into_iter().chain([(Cluster, CLUSTER_NAME)]);
    let mut acls: Vec<Acl> = all.map(|of| acl(OPERATOR, of, Op::All)).collect();
    let guest = [
        ((Topic, "read"), Op::Read),
        ((Topic, "write"), Op::Write),
        ((Topic, "describe"), Op::Describe),
        ((Topic, "both"), Op::All),
        ((Topic, "made"), Op::Create),
        ((Group, "readers"), Op::Read),
        ((Group, "seen"), Op::Describe),
        ((TransactionalId, "mine"), Op::Write),
    ];
    acls.extend(guest.into_iter().map(|(of, operation)| acl(GUEST, of, operation)));
    acls.push(Acl { permission: Permission::Deny, ..acl(GUEST, (Topic, "both"), Op::Read) });
    acls.push(Acl { pattern: PatternType::Prefixed, ..acl(GUEST, (Topic, "team."), Op::All) });
    acls
}

fn create_acls(acls: &[Acl]) -> wire::CreateAclsRequest {
    wire::CreateAclsRequest {
        creations: acls.iter().map(Acl::to_creation).collect(),
        ..wire::CreateAclsRequest::default()
    }
}

/// Without an authorizer, ACLs cannot be described or changed.
pub(crate) fn without_authorizer(pair: &mut Pair) {
    pair.ask("without authorizer", 3, |_| AclFilter::ALL.to_request());
    pair.ask("without authorizer", 3, |_| create_acls(&acls()[..2]));
    pair.ask("without authorizer", 3, |_| delete_all());
}

fn delete_all() -> wire::DeleteAclsRequest {
    wire::DeleteAclsRequest {
        filters: vec![AclFilter::ALL.to_deletion()],
        ..wire::DeleteAclsRequest::default()
    }
}

pub(crate) fn run(pair: &mut Pair) {
    operator(pair);
    pair.come_from(GUEST);
    topics(pair);
    records(pair);
    groups(pair);
    transactions(pair);
    administration(pair);
    pair.come_from(OPERATOR);
    entries(pair);
}

/// Creates the test topics on Kafka and Keld while access is still unrestricted, and then creates
/// the ACLs.
fn operator(pair: &mut Pair) {
    let topics = || TOPICS.iter().map(|name| topic(name, 1)).collect();
    pair.ask_then("topics", 7, |_| create(topics()), keep_ids);
    pair.ask("entries", 3, |_| create_acls(&acls()));
    pair.ask("again", 2, |_| create_acls(&acls()[..1]));
    let guests = || AclFilter {
        host: Some(GUEST.to_string()),
        permission: Some(Permission::Allow),
        ..AclFilter::ALL
    };
    let count = acls().iter().filter(|acl| guests().matches(acl)).count();
    pair.ask_until(
        "known",
        3,
        |_| guests().to_request(),
        move |_, answer| match answer {
            Response::DescribeAcls(found) => found.resources.len() == count,
            _ => false,
        },
    );
    for (name, partition) in [("read", 0), ("write", 0), ("team.a", 0)] {
        pair.ask_until(
            "records",
            12,
            |side| produce(side, 12, name, partition, Some(batch(Compression::None, 2, None)), -1),
            |_, answer| match answer {
                Response::Produce(found) => found.responses.iter().all(|topic| {
                    topic.partition_responses.iter().all(|one| one.error_code.is_none())
                }),
                _ => false,
            },
        );
    }
}

fn keep_ids(side: &mut Side, response: &Response) {
    if let Response::CreateTopics(found) = response {
        for one in found.topics.iter().filter(|topic| !topic.topic_id.is_zero()) {
            side.keep_uuid(&format!("id of {}", one.name.as_str()), one.topic_id);
        }
    }
}

fn metadata(topics: Option<Vec<MetadataRequestTopic>>, version: i16) -> wire::MetadataRequest {
    wire::MetadataRequest {
        topics,
        include_topic_authorized_operations: version >= 8,
        include_cluster_authorized_operations: (8..=10).contains(&version),
        ..wire::MetadataRequest::default()
    }
}

fn topics(pair: &mut Pair) {
    let named = |name: &str| MetadataRequestTopic {
        name: Some(Str::from(name)),
        ..MetadataRequestTopic::default()
    };
    for version in versions(ApiKey::Metadata) {
        let names = ["read", "hidden", "nowhere", "made"];
        pair.ask("named", version, |_| metadata(Some(names.map(named).into()), version));
        pair.ask("all", version, |_| metadata((version == 0).then(Vec::new), version));
    }
    pair.ask("by id", 13, |side| {
        let ids = ["id of read", "id of hidden"].map(|name| MetadataRequestTopic {
            topic_id: side.uuid(name),
            name: None,
            ..MetadataRequestTopic::default()
        });
        metadata(Some(ids.into()), 13)
    });
    let partitions = |names: &[&str]| wire::DescribeTopicPartitionsRequest {
        topics: names
            .iter()
            .map(|name| wire::describe_topic_partitions_request::TopicRequest {
                name: Str::from(*name),
                ..wire::describe_topic_partitions_request::TopicRequest::default()
            })
            .collect(),
        ..wire::DescribeTopicPartitionsRequest::default()
    };
    pair.ask("named", 0, |_| partitions(&["hidden", "read", "nowhere"]));
    pair.ask("all", 0, |_| partitions(&[]));
    for version in [2, 7] {
        let name = format!("team.v{version}");
        pair.ask_then(
            "some",
            version,
            |_| create(vec![topic("hers", 1), topic(&name, 1), topic("read", 1)]),
            keep_ids,
        );
    }
    pair.ask_then("without describing", 7, |_| create(vec![topic("made", 1)]), keep_ids);
    pair.ask("some", 3, |_| wire::CreatePartitionsRequest {
        topics: ["hidden", "team.a"]
            .map(|name| CreatePartitionsTopic {
                name: name.into(),
                count: 2,
                assignments: None,
                ..CreatePartitionsTopic::default()
            })
            .into(),
        timeout_ms: 10_000,
        ..wire::CreatePartitionsRequest::default()
    });
    pair.ask("named", 5, |_| wire::DeleteTopicsRequest {
        topic_names: ["hidden", "read", "team.v2", "team.gone", "gone"].map(Str::from).into(),
        timeout_ms: 10_000,
        ..wire::DeleteTopicsRequest::default()
    });
    pair.ask("by id", 6, |side| wire::DeleteTopicsRequest {
        topics: ["id of hidden", "id of read", "id of team.v7"]
            .map(|name| DeleteTopicState {
                name: None,
                topic_id: side.uuid(name),
                ..DeleteTopicState::default()
            })
            .into(),
        timeout_ms: 10_000,
        ..wire::DeleteTopicsRequest::default()
    });
}

fn records(pair: &mut Pair) {
    let names = ["read", "write", "hidden", "both", "nowhere"];
    for name in names {
        for version in [9, 13] {
            if version == 13 && name == "nowhere" {
                continue;
            }
            let records = || Some(batch(Compression::None, 1, None));
            pair.ask(name, version, |side| produce(side, version, name, 0, records(), -1));
            let version = version + 3;
            pair.ask(name, version, |side| fetch(side, version, name, from(0, 0)));
        }
        pair.ask(name, 8, |_| list(name, 0, -1));
        pair.ask(name, 4, |_| wire::OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![OffsetForLeaderTopic {
                topic: name.into(),
                partitions: vec![OffsetForLeaderPartition {
                    leader_epoch: 0,
                    ..OffsetForLeaderPartition::default()
                }],
                ..OffsetForLeaderTopic::default()
            }],
            ..wire::OffsetForLeaderEpochRequest::default()
        });
        pair.ask(name, 2, |_| wire::DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: name.into(),
                partitions: vec![DeleteRecordsPartition::default()],
                ..DeleteRecordsTopic::default()
            }],
            timeout_ms: 10_000,
            ..wire::DeleteRecordsRequest::default()
        });
        pair.ask(name, 0, |_| wire::DescribeProducersRequest {
            topics: vec![wire::describe_producers_request::TopicRequest {
                name: name.into(),
                partition_indexes: vec![0],
                ..wire::describe_producers_request::TopicRequest::default()
            }],
            ..wire::DescribeProducersRequest::default()
        });
    }
}

fn groups(pair: &mut Pair) {
    let groups = ["seen", "others"].map(Str::from);
    for (key_type, keys) in [(0, groups.clone()), (1, ["mine", "others"].map(Str::from))] {
        pair.ask("old", 3, |_| wire::FindCoordinatorRequest {
            key: keys[1].clone(),
            key_type,
            ..wire::FindCoordinatorRequest::default()
        });
        pair.ask("refused", 4, |_| wire::FindCoordinatorRequest {
            coordinator_keys: vec![keys[1].clone()],
            key_type,
            ..wire::FindCoordinatorRequest::default()
        });
    }
    for version in [6, 9] {
        pair.ask("refused", version, |_| wire::JoinGroupRequest {
            group_id: "seen".into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "consumer".into(),
            ..wire::JoinGroupRequest::default()
        });
    }
    pair.ask("refused", 4, |_| wire::HeartbeatRequest {
        group_id: "seen".into(),
        ..wire::HeartbeatRequest::default()
    });
    pair.ask("refused", 4, |_| wire::SyncGroupRequest {
        group_id: "seen".into(),
        ..wire::SyncGroupRequest::default()
    });
    pair.ask("refused", 2, |_| wire::LeaveGroupRequest {
        group_id: "seen".into(),
        ..wire::LeaveGroupRequest::default()
    });
    pair.ask("refused", 0, |_| wire::ConsumerGroupHeartbeatRequest {
        group_id: "seen".into(),
        ..wire::ConsumerGroupHeartbeatRequest::default()
    });
    pair.ask("hidden topic", 0, |_| wire::ConsumerGroupHeartbeatRequest {
        group_id: "readers".into(),
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(vec!["hidden".into()]),
        topic_partitions: Some(Vec::new()),
        ..wire::ConsumerGroupHeartbeatRequest::default()
    });
    pair.ask("refused", 5, |_| wire::DescribeGroupsRequest {
        groups: vec!["others".into()],
        include_authorized_operations: true,
        ..wire::DescribeGroupsRequest::default()
    });
    pair.ask("refused", 1, |_| wire::ConsumerGroupDescribeRequest {
        group_ids: vec!["others".into()],
        include_authorized_operations: true,
        ..wire::ConsumerGroupDescribeRequest::default()
    });
    pair.ask("refused", 2, |_| wire::DeleteGroupsRequest {
        groups_names: ["seen", "others"].map(Str::from).into(),
        ..wire::DeleteGroupsRequest::default()
    });
    pair.ask("none of them", 5, |_| wire::ListGroupsRequest::default());
    for group in ["seen", "readers"] {
        pair.ask(group, 9, |_| wire::OffsetCommitRequest {
            group_id: group.into(),
            topics: vec![OffsetCommitRequestTopic {
                name: "hidden".into(),
                partitions: vec![OffsetCommitRequestPartition::default()],
                ..OffsetCommitRequestTopic::default()
            }],
            ..wire::OffsetCommitRequest::default()
        });
        pair.ask(group, 0, |_| wire::OffsetDeleteRequest {
            group_id: group.into(),
            ..wire::OffsetDeleteRequest::default()
        });
    }
    for version in [1, 7] {
        pair.ask("refused", version, |_| wire::OffsetFetchRequest {
            group_id: "others".into(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: "read".into(),
                partition_indexes: vec![0],
                ..OffsetFetchRequestTopic::default()
            }]),
            ..wire::OffsetFetchRequest::default()
        });
    }
    pair.ask("refused", 9, |_| wire::OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "others".into(),
            topics: Some(vec![OffsetFetchRequestTopics::default()]),
            ..OffsetFetchRequestGroup::default()
        }],
        ..wire::OffsetFetchRequest::default()
    });
}

fn transactions(pair: &mut Pair) {
    pair.ask("refused", 5, |_| wire::InitProducerIdRequest {
        transactional_id: Some("others".into()),
        transaction_timeout_ms: 1000,
        ..wire::InitProducerIdRequest::default()
    });
    for id in ["mine", "others"] {
        pair.ask(id, 3, |_| wire::AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.into(),
            v3_and_below_topics: ["hidden", "write", "read"]
                .map(|name| AddPartitionsToTxnTopic {
                    name: name.into(),
                    partitions: vec![0, 7],
                    ..AddPartitionsToTxnTopic::default()
                })
                .into(),
            ..wire::AddPartitionsToTxnRequest::default()
        });
        pair.ask(id, 4, |_| wire::AddOffsetsToTxnRequest {
            transactional_id: id.into(),
            group_id: "seen".into(),
            ..wire::AddOffsetsToTxnRequest::default()
        });
        pair.ask(id, 3, |_| wire::TxnOffsetCommitRequest {
            transactional_id: id.into(),
            group_id: "seen".into(),
            topics: vec![wire::txn_offset_commit_request::TxnOffsetCommitRequestTopic {
                name: "read".into(),
                partitions: vec![
                    wire::txn_offset_commit_request::TxnOffsetCommitRequestPartition::default(),
                ],
                ..wire::txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
            }],
            ..wire::TxnOffsetCommitRequest::default()
        });
    }
    pair.ask("of nodes", 5, |_| wire::AddPartitionsToTxnRequest::default());
    pair.ask("refused", 5, |_| wire::EndTxnRequest {
        transactional_id: "others".into(),
        ..wire::EndTxnRequest::default()
    });
    pair.ask("refused", 0, |_| wire::DescribeTransactionsRequest {
        transactional_ids: vec!["others".into()],
        ..wire::DescribeTransactionsRequest::default()
    });
    pair.ask("none of them", 1, |_| wire::ListTransactionsRequest::default());
    pair.ask("of nodes", 1, |_| wire::WriteTxnMarkersRequest {
        markers: vec![wire::write_txn_markers_request::WritableTxnMarker {
            producer_id: 5,
            topics: vec![wire::write_txn_markers_request::WritableTxnMarkerTopic {
                name: "read".into(),
                partition_indexes: vec![0],
                ..wire::write_txn_markers_request::WritableTxnMarkerTopic::default()
            }],
            ..wire::write_txn_markers_request::WritableTxnMarker::default()
        }],
        ..wire::WriteTxnMarkersRequest::default()
    });
}

fn administration(pair: &mut Pair) {
    let resources = [(2, "read"), (2, "team.a"), (4, "1"), (32, "seen"), (16, "x")];
    pair.ask("some", 4, |_| wire::DescribeConfigsRequest {
        resources: resources
            .map(|(resource_type, name)| DescribeConfigsResource {
                resource_type,
                resource_name: name.into(),
                configuration_keys: Some(vec!["retention.ms".into()]),
                ..DescribeConfigsResource::default()
            })
            .into(),
        ..wire::DescribeConfigsRequest::default()
    });
    pair.ask("refused", 2, |_| wire::AlterConfigsRequest {
        resources: resources
            .map(|(resource_type, name)| wire::alter_configs_request::AlterConfigsResource {
                resource_type,
                resource_name: name.into(),
                ..wire::alter_configs_request::AlterConfigsResource::default()
            })
            .into(),
        ..wire::AlterConfigsRequest::default()
    });
    pair.ask("refused", 1, |_| wire::IncrementalAlterConfigsRequest {
        resources: resources
            .map(|(resource_type, name)| {
                wire::incremental_alter_configs_request::AlterConfigsResource {
                    resource_type,
                    resource_name: name.into(),
                    ..wire::incremental_alter_configs_request::AlterConfigsResource::default()
                }
            })
            .into(),
        ..wire::IncrementalAlterConfigsRequest::default()
    });
    pair.ask("refused", 1, |_| wire::ListConfigResourcesRequest::default());
    pair.ask("with operations", 2, |_| wire::DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..wire::DescribeClusterRequest::default()
    });
    pair.ask("refused", 4, |_| wire::DescribeLogDirsRequest { topics: None, ..Default::default() });
    pair.ask("refused", 2, |_| wire::ElectLeadersRequest {
        topic_partitions: None,
        timeout_ms: 1000,
        ..wire::ElectLeadersRequest::default()
    });
    pair.ask("refused", 0, |_| wire::AlterPartitionReassignmentsRequest::default());
    pair.ask("refused", 0, |_| wire::ListPartitionReassignmentsRequest::default());
    pair.ask("refused", 1, |_| wire::UpdateFeaturesRequest::default());
    pair.ask("refused", 0, |_| wire::UnregisterBrokerRequest {
        broker_id: 99,
        ..wire::UnregisterBrokerRequest::default()
    });
    pair.ask("refused", 2, |_| wire::DescribeQuorumRequest::default());
    pair.ask("refused", 0, |_| wire::RemoveRaftVoterRequest {
        voter_id: 99,
        voter_directory_id: Uuid::ONE,
        ..wire::RemoveRaftVoterRequest::default()
    });
    pair.ask("refused", 3, |_| AclFilter::ALL.to_request());
    pair.ask("refused", 3, |_| create_acls(&acls()[..2]));
    pair.ask("refused", 3, |_| delete_all());
}

/// Compares how Kafka and Keld describe and delete ACLs for a client with full access.
fn entries(pair: &mut Pair) {
    let on = |name: &str| AclFilter { name: Some(name.to_owned()), ..AclFilter::ALL };
    for name in ["read", "team.", CLUSTER_NAME, "nothing"] {
        pair.ask(name, 3, |_| on(name).to_request());
    }
    let invalid = |change: fn(&mut Acl)| {
        let mut acl = acls().remove(0);
        change(&mut acl);
        acl
    };
    let wrong = [
        invalid(|acl| acl.name.clear()),
        invalid(|acl| (acl.resource_type, acl.name) = (ResourceType::Cluster, "x".to_owned())),
    ];
    pair.ask("invalid", 3, |_| create_acls(&wrong));
    pair.ask("some", 3, |_| wire::DeleteAclsRequest {
        filters: ["read", "nothing"].map(|name| on(name).to_deletion()).into(),
        ..wire::DeleteAclsRequest::default()
    });
    // A broker applies the deletion after the controller has responded.
    pair.ask_until("deleted", 3, |_| on("read").to_request(), |_, response| {
        matches!(response, Response::DescribeAcls(found) if found.resources.is_empty())
    });
}
