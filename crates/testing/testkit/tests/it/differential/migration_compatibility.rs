//! Compares Kafka and Keld on behaviour that matters when migrating: config defaults and validation
//! with a dedicated controller, read-your-writes consistency, size limits, and switching the group
//! protocol.

use super::comparison_runner::{Pair, Side};
use super::configs::{BROKER, BROKER_LOGGER, GROUP, SET, TOPIC, change, describe};
use super::consumer_groups::{self, joining};
use super::records::{batch, fetch, from, list, produce};
use super::topics::{create, keep_ids, topic};
use bytes::Bytes;
use keld_record::Compression;
use keld_wire::Response;
use keld_wire::messages as wire;

pub(crate) fn run(pair: &mut Pair) {
    create_records_topic(pair);
    auto_creation(pair);
    own_writes(pair);
    decompressed_size(pair);
    group_ranges(pair);
    disabled_migration(pair);
    first_share_fetch(pair);
    broker_options(pair);
    cordon(pair);
}

/// Creates the topic `records`, and waits until its two partitions have leaders.
pub(crate) fn create_records_topic(pair: &mut Pair) {
    pair.ask_then("for own writes", 7, |_| create(vec![topic("records", 2)]), keep_ids);
    for partition in 0..2 {
        let has_leader = |_: &mut Side, response: &Response| {
            matches!(response, Response::ListOffsets(found)
                if found.topics[0].partitions[0].error_code.is_none())
        };
        pair.ask_until("new partition", 8, |_| list("records", partition, -1), has_leader);
    }
}

fn auto_creation(pair: &mut Pair) {
    let topic = wire::metadata_request::MetadataRequestTopic {
        name: Some("automatic".into()),
        ..Default::default()
    };
    let request = wire::MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let exists = |_: &mut Side, response: &Response| matches!(response, Response::Metadata(found) if found.topics[0].error_code.is_none());
    pair.ask_until("created with the broker's defaults", 9, |_| request.clone(), exists);
}

/// Compares read-your-writes behaviour in Kafka and Keld: Fetch and every kind of ListOffsets must
/// reflect a record that was just acknowledged with `acks=1`.
fn own_writes(pair: &mut Pair) {
    let mut end = 0;
    for isolation_level in [0, 1, 0, 1] {
        for read in ["latest", "newest", "by time", "fetch"] {
            // The last record of each batch is newer than all before it.
            let records = batch(Compression::None, end + 1, None);
            let (offset, timestamp) = (end * (end + 1) / 2, 1_700_000_000_000 + end * 1000);
            end += 1;
            let write = |side: &Side| produce(side, 9, "records", 1, Some(records.clone()), 1);
            let listing = |timestamp| wire::ListOffsetsRequest {
                isolation_level,
                ..list("records", 1, timestamp)
            };
            let read_it = |side: &Side| -> wire::FetchRequest {
                wire::FetchRequest { isolation_level, ..fetch(side, 9, "records", from(1, offset)) }
            };
            match read {
                "latest" => pair.ask_after("own write", 9, write, |_| listing(-1)),
                "newest" => pair.ask_after("own write", 9, write, |_| listing(-3)),
                "by time" => pair.ask_after("own write", 9, write, |_| listing(timestamp)),
                _ => pair.ask_after("own write", 9, write, read_it),
            }
        }
    }
    let debugging = wire::ListOffsetsRequest { replica_id: -2, ..list("records", 1, -1) };
    pair.ask("as a debugging tool", 8, |_| debugging.clone());
}

fn decompressed_size(pair: &mut Pair) {
    const OPTION: &str = "max.decompressed.message.bytes";
    // The records of `batch` have 20 bytes without their length field.
    for limit in ["19", "20"] {
        pair.ask("record limit", 1, |_| change(TOPIC, "records", &[(OPTION, SET, Some(limit))]));
        let is_applied = |_: &mut Side, response: &Response| {
            matches!(response, Response::DescribeConfigs(found)
                if found.results[0].configs[0].value.as_deref() == Some(limit))
        };
        pair.ask_until(
            "record limit",
            4,
            |_| describe(TOPIC, "records", Some(&[OPTION])),
            is_applied,
        );
        let write = |codec| {
            move |side: &Side| produce(side, 9, "records", 0, Some(batch(codec, 1, None)), -1)
        };
        // Kafka describes a change before its logs use it, but applies changes in order.
        let marker = format!("after-limit-{limit}");
        pair.ask_then("marker", 7, |_| create(vec![topic(&marker, 1)]), keep_ids);
        pair.ask_until(
            "marker",
            8,
            |_| list(&marker, 0, -1),
            |_, response| {
                matches!(response, Response::ListOffsets(found)
                if found.topics[0].partitions[0].error_code.is_none())
            },
        );
        for codec in Compression::ALL {
            pair.ask(&format!("{codec} with a record limit of {limit}"), 9, write(codec));
        }
    }
}

fn group_ranges(pair: &mut Pair) {
    let numeric = keld_config::definitions_of(keld_config::Scope::Group).filter(|option| {
        option.kind == keld_config::Kind::Int && keld_config::group_synonym(option.name).is_some()
    });
    for option in numeric {
        for value in ["2", "2000000000"] {
            pair.ask(&format!("{}={value}", option.name), 1, |_| {
                let request = change(GROUP, "bounded", &[(option.name, SET, Some(value))]);
                wire::IncrementalAlterConfigsRequest { validate_only: true, ..request }
            });
        }
    }
}

fn classic_join(group: &str, instance: Option<&str>) -> wire::JoinGroupRequest {
    let protocol = wire::join_group_request::JoinGroupRequestProtocol {
        name: "range".into(),
        metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x07records\xff\xff\xff\xff"),
        ..Default::default()
    };
    wire::JoinGroupRequest {
        group_id: group.into(),
        group_instance_id: instance.map(Into::into),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".into(),
        protocols: vec![protocol],
        ..Default::default()
    }
}

/// Joins `group` with the consumer protocol, once its coordinator is loaded.
fn join_as_consumer(pair: &mut Pair, group: &str, instance: Option<&str>) {
    let find = wire::FindCoordinatorRequest { key: group.into(), ..Default::default() };
    pair.ask_until("coordinator", 3, |_| find.clone(), |_, response| {
        matches!(response, Response::FindCoordinator(found) if found.error_code.is_none())
    });
    let request = wire::ConsumerGroupHeartbeatRequest {
        instance_id: instance.map(Into::into),
        ..joining(group, "a")
    };
    let is_loading = |response: &Response| matches!(response, Response::ConsumerGroupHeartbeat(found) if !found.error_code.is_none());
    pair.ask_patiently("consumer member", 1, |_| request.clone(), is_loading, |_, _| ());
}

fn disabled_migration(pair: &mut Pair) {
    join_as_consumer(pair, "unmigrated", None);
    for version in [3, 9] {
        pair.ask("migration disabled", version, |_| classic_join("unmigrated", None));
    }
}

/// Compares how Kafka and Keld downgrade a consumer group to a classic group. The downgrade happens
/// when a static classic-protocol member replaces the last member that uses the consumer protocol.
pub(crate) fn static_rollback(pair: &mut Pair) {
    let group = "rolled-back";
    join_as_consumer(pair, group, Some("i"));
    let keep = |side: &mut Side, response: &Response| {
        if let Response::JoinGroup(found) = response {
            side.keep_text("replacing member", &found.member_id);
        }
    };
    pair.ask_then("replaces the last member", 9, |_| classic_join(group, Some("i")), keep);
    consumer_groups::describe(pair, "rolled back", group);
}

/// Compares Kafka and Keld on the first ShareFetch response of a share session, which must also
/// list the partitions that have no records.
fn first_share_fetch(pair: &mut Pair) {
    use wire::share_fetch_request::{FetchPartition, FetchTopic};
    let heartbeat = |side: &Side| wire::ShareGroupHeartbeatRequest {
        group_id: "sharing".into(),
        member_id: "a".into(),
        member_epoch: i32::try_from(side.number("share epoch")).unwrap_or(0).max(0),
        subscribed_topic_names: Some(vec!["records".into()]),
        ..Default::default()
    };
    let is_assigned = |side: &mut Side, response: &Response| {
        let Response::ShareGroupHeartbeat(found) = response else { return false };
        side.keep_number("share epoch", found.member_epoch);
        found
            .assignment
            .iter()
            .flat_map(|it| &it.topic_partitions)
            .any(|it| it.partitions.len() == 2)
    };
    let first = |side: &Side| wire::ShareFetchRequest {
        group_id: Some("sharing".into()),
        member_id: Some("a".into()),
        share_session_epoch: 0,
        max_wait_ms: 100,
        max_bytes: 1 << 20,
        max_records: 10,
        batch_size: 10,
        topics: vec![FetchTopic {
            topic_id: side.uuid("id of records"),
            partitions: vec![FetchPartition { partition_index: 0, ..Default::default() }],
            ..Default::default()
        }],
        ..Default::default()
    };
    for side in pair.sides() {
        side.until("share assignment", 1, heartbeat, is_assigned);
    }
    pair.ask_until("without records", 1, first, |_, response| {
        let Response::ShareFetch(found) = response else { return false };
        let mut partitions = found.responses.iter().flat_map(|topic| &topic.partitions);
        found.error_code.is_none() && partitions.all(|partition| partition.error_code.is_none())
    });
}

/// Compares how Kafka and Keld validate dynamic broker configs. The broker must validate them
/// against its own `server.properties`, which differs from the controller's.
fn broker_options(pair: &mut Pair) {
    let validate = |name: &str, value: &str| wire::IncrementalAlterConfigsRequest {
        validate_only: true,
        ..change(BROKER, "1", &[(name, SET, Some(value))])
    };
    pair.ask("threads within bounds", 1, |_| validate("num.io.threads", "9"));
    pair.ask("threads beyond bounds", 1, |_| validate("num.io.threads", "60"));
    for threads in ["9", "60"] {
        pair.ask(&format!("{threads} threads by default"), 1, |_| {
            let request = change(BROKER, "", &[("num.io.threads", SET, Some(threads))]);
            wire::IncrementalAlterConfigsRequest { validate_only: true, ..request }
        });
    }
    pair.ask("valid among invalid resources", 1, |_| {
        let mut request = change(BROKER, "1", &[("log.dirs", SET, Some("/other"))]);
        for (kind, name, option) in [(TOPIC, "records", "segment.ms"), (BROKER, "5", "log.roll.ms")]
        {
            request
                .resources
                .extend(change(kind, name, &[(option, SET, Some("900000"))]).resources);
        }
        request
    });
    pair.ask("own log directory", 1, |side| {
        validate("cordoned.log.dirs", &side.node.log_dir().display().to_string())
    });
    pair.ask("unchanged listeners", 1, |side| {
        let file = std::fs::read_to_string(side.node.properties_file()).expect("the file");
        let listeners = file.lines().rev().find_map(|line| line.strip_prefix("listeners="));
        validate("listeners", listeners.expect("listeners"))
    });
    for file in ["node", "absent"] {
        pair.ask(&format!("{file} keystore"), 1, |side| {
            let path = side.node.directory().join(format!("certs/{file}.pem"));
            validate("listener.name.tls.ssl.keystore.location", &path.display().to_string())
        });
    }
    pair.ask("root logger", 4, |_| describe(BROKER_LOGGER, "1", Some(&["root"])));
}

/// Compares how Kafka and Keld place replicas after all log directories of a broker are cordoned at
/// run time. That broker must get no new replica.
fn cordon(pair: &mut Pair) {
    pair.ask("cordon", 1, |side| {
        let directory = side.node.log_dir().display().to_string();
        change(BROKER, "1", &[("cordoned.log.dirs", SET, Some(&directory))])
    });
    let request =
        wire::CreateTopicsRequest { validate_only: true, ..create(vec![topic("cordoned", 1)]) };
    let is_refused = |_: &mut Side, response: &Response| matches!(response, Response::CreateTopics(found) if !found.topics[0].error_code.is_none());
    pair.ask_until("on a cordoned broker", 7, |_| request.clone(), is_refused);
}
