//! Streams groups: StreamsGroupHeartbeat, StreamsGroupDescribe,
//! StreamsGroupTopologyDescriptionUpdate, and their behaviour in the other group APIs.

use super::comparison_runner::{Pair, versions};
use super::topics::{create, keep_ids, topic};
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use keld_wire::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetCommitRequest,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest,
    StreamsGroupTopologyDescriptionUpdateRequest,
};
use keld_wire::{ApiKey, Response, Str};

type Heartbeat = StreamsGroupHeartbeatRequest;

/// A subtopology with one source topic.
fn reading(id: &str, source: &str) -> Subtopology {
    Subtopology {
        subtopology_id: id.into(),
        source_topics: vec![source.into()],
        ..Subtopology::default()
    }
}

fn info(name: &str) -> TopicInfo {
    TopicInfo { name: name.into(), ..TopicInfo::default() }
}

fn topology(subtopologies: Vec<Subtopology>) -> Option<Topology> {
    Some(Topology { epoch: 0, subtopologies, ..Topology::default() })
}

/// Builds the StreamsGroupHeartbeat request with which `member` joins `group`, with a topology that
/// reads the topic `records`.
fn joining(group: &str, member: &str) -> Heartbeat {
    Heartbeat {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 30_000,
        topology: topology(vec![reading("0", "records")]),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(format!("process of {member}").into()),
        ..Heartbeat::default()
    }
}

/// Builds a StreamsGroupHeartbeat request that reports only the member's epoch, and no changes.
fn reporting(group: &str, member: &str, epoch: i32) -> Heartbeat {
    Heartbeat {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..Heartbeat::default()
    }
}

fn running(group: &str, member: &str, epoch: i32, partitions: &[i32]) -> Heartbeat {
    let tasks = TaskIds {
        subtopology_id: "0".into(),
        partitions: partitions.to_vec(),
        ..TaskIds::default()
    };
    Heartbeat {
        active_tasks: Some(if partitions.is_empty() { Vec::new() } else { vec![tasks] }),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..reporting(group, member, epoch)
    }
}

fn of_instance(heartbeat: Heartbeat, instance: &str) -> Heartbeat {
    Heartbeat { instance_id: Some(instance.into()), ..heartbeat }
}

pub(crate) fn run(pair: &mut Pair) {
    for version in versions(ApiKey::StreamsGroupHeartbeat) {
        refused(pair, version);
        members(pair, version);
        static_members(pair, version);
        internal_topics(pair, version);
    }
    for version in versions(ApiKey::StreamsGroupTopologyDescriptionUpdate) {
        let request = StreamsGroupTopologyDescriptionUpdateRequest {
            group_id: "streams-1".into(),
            member_id: "a".into(),
            ..StreamsGroupTopologyDescriptionUpdateRequest::default()
        };
        pair.ask("description", version, |_| request.clone());
    }
}

fn describe(pair: &mut Pair, name: &str, group: &str) {
    for version in versions(ApiKey::StreamsGroupDescribe) {
        pair.ask(name, version, |_| StreamsGroupDescribeRequest {
            group_ids: vec![group.into()],
            include_authorized_operations: true,
            ..StreamsGroupDescribeRequest::default()
        });
    }
}

fn refused(pair: &mut Pair, version: i16) {
    let good = || joining("refused", "m");
    let mut ask = |name: &str, request: Heartbeat| pair.ask(name, version, |_| request.clone());
    ask("no group", joining("", "m"));
    ask("no member", joining("refused", ""));
    ask("blank instance", of_instance(good(), ""));
    ask("blank rack", Heartbeat { rack_id: Some("".into()), ..good() });
    ask("no timeout", Heartbeat { rebalance_timeout_ms: -1, ..good() });
    ask("no tasks", Heartbeat { active_tasks: None, ..good() });
    ask("no topology", Heartbeat { topology: None, ..good() });
    ask("epoch -2 without an instance", reporting("refused", "m", -2));
    ask("epoch -3", reporting("refused", "m", -3));
    ask("unknown group", reporting("refused", "m", 1));
    ask("unknown group left", reporting("refused", "m", -1));
    ask("tasks of nobody", Heartbeat { member_epoch: 0, ..running("refused", "m", 0, &[0]) });
    let with = |subtopology: Subtopology| Heartbeat {
        topology: topology(vec![subtopology]),
        ..joining("refused", "m")
    };
    let pattern = vec!["r.*".into()];
    ask("pattern", with(Subtopology { source_topic_regex: pattern, ..reading("0", "records") }));
    ask("topic that cannot be", with(reading("0", "not a name")));
    ask("internal topic of Kafka", with(reading("0", "__consumer_offsets")));
    let state_changelog_topics = vec![TopicInfo { partitions: 3, ..info("refused-changelog") }];
    ask(
        "changelog of a size",
        with(Subtopology { state_changelog_topics, ..reading("0", "records") }),
    );
    describe(pair, "unknown", "refused");
    describe(pair, "empty id", "");
}

fn members(pair: &mut Pair, version: i16) {
    let group = &*format!("streams-{version}");
    pair.ask("first member", version, |_| joining(group, "a"));
    pair.ask("first member again", version, |_| joining(group, "a"));
    pair.ask("nothing new", version, |_| reporting(group, "a", 2));
    pair.ask("future epoch", version, |_| reporting(group, "a", 9));
    pair.ask("unknown member", version, |_| reporting(group, "z", 2));
    pair.ask("unknown member leaves", version, |_| reporting(group, "z", -1));
    pair.ask("unknown task", version, |_| running(group, "a", 2, &[7]));
    pair.ask("topology while it runs", version, |_| Heartbeat {
        topology: topology(vec![reading("0", "records")]),
        ..reporting(group, "a", 2)
    });
    pair.ask("another topology", version, |_| Heartbeat {
        topology: topology(vec![reading("0", "other")]),
        ..joining(group, "b")
    });
    describe(pair, "one member", group);
    pair.ask("second member", version, |_| joining(group, "b"));
    describe(pair, "reconciling", group);
    pair.ask("has to give up", version, |_| running(group, "a", 2, &[0, 1]));
    pair.ask("waits", version, |_| reporting(group, "b", 3));
    pair.ask("has given up", version, |_| running(group, "a", 2, &[0]));
    pair.ask("gets the rest", version, |_| reporting(group, "b", 3));
    describe(pair, "stable", group);
    pair.ask("previous epoch", version, |_| running(group, "a", 2, &[0]));
    pair.ask("previous epoch alone", version, |_| reporting(group, "a", 2));
    pair.ask("where it answers", version, |_| Heartbeat {
        user_endpoint: Some(Endpoint { host: "here".into(), port: 80, ..Endpoint::default() }),
        ..running(group, "a", 3, &[0])
    });
    pair.ask("knows where", version, |_| Heartbeat {
        endpoint_information_epoch: 1,
        ..reporting(group, "b", 3)
    });
    let at = |partition: i32| TaskOffset {
        subtopology_id: "0".into(),
        partition,
        offset: 5,
        ..TaskOffset::default()
    };
    pair.ask("offsets of tasks", version, |_| Heartbeat {
        task_offsets: Some(vec![at(0)]),
        task_end_offsets: Some(vec![at(0)]),
        ..reporting(group, "a", 3)
    });
    pair.ask("offsets of a task twice", version, |_| Heartbeat {
        task_offsets: Some(vec![at(0), at(0)]),
        ..reporting(group, "a", 3)
    });
    describe(pair, "with offsets", group);
    offsets(pair, group);
    pair.ask("wants an end", version, |_| Heartbeat {
        shutdown_application: true,
        ..reporting(group, "a", 3)
    });
    pair.ask("is told of the end", version, |_| reporting(group, "b", 3));
    pair.ask("second leaves", version, |_| reporting(group, "b", -1));
    describe(pair, "one has left", group);
    pair.ask("has all again", version, |_| reporting(group, "a", 3));
    let delete = || DeleteGroupsRequest {
        groups_names: vec![group.into()],
        ..DeleteGroupsRequest::default()
    };
    pair.ask("streams group in use", 2, |_| delete());
    pair.ask("first leaves", version, |_| reporting(group, "a", -1));
    describe(pair, "empty", group);
    pair.ask("of an empty group", version, |_| reporting(group, "a", 4));
    pair.ask("streams", 5, |_| ListGroupsRequest {
        types_filter: vec!["streams".into()],
        ..ListGroupsRequest::default()
    });
    pair.ask("streams group", 6, |_| DescribeGroupsRequest {
        groups: vec![group.into()],
        ..DescribeGroupsRequest::default()
    });
    pair.ask("empty streams group", 2, |_| delete());
    describe(pair, "deleted", group);
}

fn offsets(pair: &mut Pair, group: &str) {
    for version in [8, 9] {
        for (name, member, epoch) in [
            ("epoch", "a", 3),
            ("future epoch", "a", 7),
            ("past epoch", "a", 2),
            ("unknown member", "z", 3),
            ("nobody", "", -1),
        ] {
            pair.ask(&format!("{name} of a streams group"), version, |_| OffsetCommitRequest {
                group_id: group.into(),
                member_id: member.into(),
                generation_id_or_member_epoch: epoch,
                topics: vec![OffsetCommitRequestTopic {
                    name: "records".into(),
                    partitions: vec![OffsetCommitRequestPartition {
                        committed_offset: 3,
                        committed_metadata: Some(Str::default()),
                        ..OffsetCommitRequestPartition::default()
                    }],
                    ..OffsetCommitRequestTopic::default()
                }],
                ..OffsetCommitRequest::default()
            });
        }
    }
}

fn static_members(pair: &mut Pair, version: i16) {
    let group = &*format!("streams-static-{version}");
    let mut ask = |name: &str, request: Heartbeat| pair.ask(name, version, |_| request.clone());
    ask("static", of_instance(joining(group, "a"), "i"));
    ask("instance in use", of_instance(joining(group, "b"), "i"));
    ask("unknown instance", of_instance(reporting(group, "a", 2), "j"));
    ask("instance of another", of_instance(reporting(group, "b", 2), "i"));
    ask("away", of_instance(reporting(group, "a", -2), "i"));
    ask("back", of_instance(joining(group, "c"), "i"));
    ask("fenced", of_instance(reporting(group, "a", 2), "i"));
    ask("fenced one leaves", of_instance(reporting(group, "a", -1), "i"));
    ask("goes on", of_instance(reporting(group, "c", 2), "i"));
    describe(pair, "static", group);
    pair.ask("static one leaves", version, |_| of_instance(reporting(group, "c", -1), "i"));
    describe(pair, "static one has left", group);
}

fn internal_topics(pair: &mut Pair, version: i16) {
    let group = &*format!("streams-topics-{version}");
    let missing = format!("{group}-input");
    let (shared, state) = (format!("{group}-shared"), format!("{group}-state"));
    let subtopologies = vec![
        Subtopology {
            repartition_sink_topics: vec![Str::from(&*shared)],
            ..reading("0", &missing)
        },
        Subtopology {
            subtopology_id: "1".into(),
            source_topics: vec!["records".into()],
            repartition_source_topics: vec![info(&shared)],
            state_changelog_topics: vec![info(&state)],
            copartition_groups: vec![CopartitionGroup {
                source_topics: vec![0],
                repartition_source_topics: vec![0],
                ..CopartitionGroup::default()
            }],
            ..Subtopology::default()
        },
    ];
    let joins = || Heartbeat { topology: topology(subtopologies.clone()), ..joining(group, "a") };
    pair.ask("topic is missing", version, |_| joins());
    describe(pair, "topic is missing", group);
    pair.ask_then("input", 7, |_| create(vec![topic(&missing, 3)]), keep_ids);
    pair.ask_until(
        "topics are made",
        version,
        |_| joins(),
        |_, response| match response {
            Response::StreamsGroupHeartbeat(found) => {
                found.active_tasks.as_ref().is_some_and(|tasks| !tasks.is_empty())
            }
            _ => false,
        },
    );
    describe(pair, "topics are made", group);
    pair.ask("last leaves", version, |_| reporting(group, "a", -1));
}
