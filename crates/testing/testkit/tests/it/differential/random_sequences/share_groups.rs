//! Random request sequences that exercise share group membership and share group offsets, sent to
//! both Kafka and Keld.

use super::{History, STEPS, TOPICS};
use crate::differential::comparison_runner::Side;
use keld_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use keld_wire::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest,
};
use keld_wire::{Response, Str};

type Heartbeat = ShareGroupHeartbeatRequest;

fn epoch(side: &Side, key: &str) -> i32 {
    i32::try_from(side.number(key)).unwrap_or_default().max(0)
}

fn keep(side: &mut Side, response: &Response, key: &str) {
    if let Response::ShareGroupHeartbeat(found) = response
        && found.error_code.is_none()
    {
        side.keep_number(key, found.member_epoch);
    }
}

/// Waits until Kafka and Keld have initialized the state of every share partition. Brokers do that
/// asynchronously, after they have responded.
fn begin(history: &mut History<'_>) {
    let group = Str::from(&*history.name);
    let all: usize =
        TOPICS.iter().map(|(_, count)| usize::try_from(*count).unwrap_or_default()).sum();
    let key = format!("{} first", history.name);
    let build = |side: &Side| Heartbeat {
        group_id: group.clone(),
        member_id: "first".into(),
        member_epoch: epoch(side, &key),
        subscribed_topic_names: Some(TOPICS.iter().map(|(name, _)| Str::from(*name)).collect()),
        ..Heartbeat::default()
    };
    let has_all = |side: &mut Side, response: &Response| {
        keep(side, response, &key);
        let Response::ShareGroupHeartbeat(found) = response else { return false };
        let assigned = found.assignment.iter().flat_map(|it| &it.topic_partitions);
        assigned.map(|topic| topic.partitions.len()).sum::<usize>() == all
    };
    for side in history.pair.sides() {
        side.until(&group, 1, build, has_all);
    }
    history.pair.ask("first leaves", 1, |_| Heartbeat {
        group_id: group.clone(),
        member_id: "first".into(),
        member_epoch: -1,
        ..Heartbeat::default()
    });
}

pub(super) fn tell(history: &mut History<'_>) {
    let before = history.pair.faults();
    begin(history);
    for step in 0..STEPS {
        if history.pair.faults() > before {
            return;
        }
        let member = history.one(&["a", "b", "c"]);
        let key = format!("{} {member}", history.name);
        let group = Str::from(&*history.name);
        let base =
            Heartbeat { group_id: group.clone(), member_id: member.into(), ..Heartbeat::default() };
        let topics = history.topics();
        let joins = Heartbeat { subscribed_topic_names: Some(topics.clone()), ..base.clone() };
        let (what, by, asked) = match history.dice.below(16) {
            0..=3 => ("joins", None, joins),
            4..=7 => ("reports", Some(0), base),
            8 => ("has another epoch", Some(history.one(&[-2, -1, 1, 5])), base),
            9 => ("reads others", Some(0), joins),
            10 | 11 => ("leaves", None, Heartbeat { member_epoch: -1, ..base }),
            12 => {
                let partition = AlterShareGroupOffsetsRequestPartition {
                    partition_index: i32::try_from(history.dice.below(4)).unwrap_or_default(),
                    start_offset: 0,
                    ..AlterShareGroupOffsetsRequestPartition::default()
                };
                let topic = AlterShareGroupOffsetsRequestTopic {
                    topic_name: TOPICS[0].0.into(),
                    partitions: vec![partition],
                    ..AlterShareGroupOffsetsRequestTopic::default()
                };
                let name = format!("{} {step} set", history.name);
                history.pair.ask(&name, 0, |_| AlterShareGroupOffsetsRequest {
                    group_id: group.clone(),
                    topics: vec![topic.clone()],
                    ..AlterShareGroupOffsetsRequest::default()
                });
                continue;
            }
            13 => {
                let topic = DescribeShareGroupOffsetsRequestTopic {
                    topic_name: TOPICS[0].0.into(),
                    partitions: vec![0, 1],
                    ..DescribeShareGroupOffsetsRequestTopic::default()
                };
                let asked = DescribeShareGroupOffsetsRequestGroup {
                    group_id: group.clone(),
                    topics: Some(vec![topic]),
                    ..DescribeShareGroupOffsetsRequestGroup::default()
                };
                let name = format!("{} {step} offsets", history.name);
                history.pair.ask(&name, 1, |_| DescribeShareGroupOffsetsRequest {
                    groups: vec![asked.clone()],
                    ..DescribeShareGroupOffsetsRequest::default()
                });
                continue;
            }
            _ => {
                let name = format!("{} {step} described", history.name);
                history.pair.ask(&name, 1, |_| ShareGroupDescribeRequest {
                    group_ids: vec![group.clone()],
                    ..ShareGroupDescribeRequest::default()
                });
                continue;
            }
        };
        let name = format!("{} {step} {member} {what}", history.name);
        let build = |side: &Side| Heartbeat {
            member_epoch: by.map_or(asked.member_epoch, |by| (epoch(side, &key) + by).max(0)),
            ..asked.clone()
        };
        history.pair.ask_then(&name, 1, build, |side, response| keep(side, response, &key));
    }
}
