//! Random request sequences from group members that use the consumer protocol (KIP-848), sent to
//! both Kafka and Keld.

use super::{History, STEPS, as_number, partitions_of};
use crate::differential::comparison_runner::Side;
use keld_wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use keld_wire::messages::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest};
use keld_wire::{Response, Str};

type Heartbeat = ConsumerGroupHeartbeatRequest;
/// A closure that builds a heartbeat request for Kafka or Keld, using the IDs and epochs that this
/// broker generated.
type Build = Box<dyn Fn(&Side) -> Heartbeat>;

/// Stores the member epoch and assignment from a successful ConsumerGroupHeartbeat response under
/// `key`, for use in later requests.
fn keep(side: &mut Side, response: &Response, key: &str) {
    let Response::ConsumerGroupHeartbeat(found) = response else { return };
    if !found.error_code.is_none() {
        return;
    }
    side.keep_number(&format!("{key} epoch"), found.member_epoch);
    if let Some(assignment) = &found.assignment {
        let assigned = assignment.topic_partitions.iter();
        let number = as_number(side, assigned.map(|one| (one.topic_id, &*one.partitions)));
        side.keep_number(&format!("{key} assigned"), number);
    }
}

fn epoch(side: &Side, key: &str) -> i32 {
    i32::try_from(side.number(&format!("{key} epoch"))).unwrap_or_default()
}

fn owned(side: &Side, key: &str) -> Vec<TopicPartitions> {
    let assigned = side.number(&format!("{key} assigned")).max(0);
    let each = partitions_of(side, assigned).into_iter();
    each.map(|(topic_id, partitions)| TopicPartitions {
        topic_id,
        partitions,
        ..TopicPartitions::default()
    })
    .collect()
}

pub(super) fn tell(history: &mut History<'_>) {
    let before = history.pair.differences();
    // Use `range`, because the uniform assignor breaks ties by IDs and hash order.
    let assignor = Some("range");
    for step in 0..STEPS {
        if history.pair.differences() > before {
            return;
        }
        let member = history.one(&["a", "b", "c"]);
        let key = format!("{} {member}", history.name);
        let (group, version) = (Str::from(&*history.name), history.one(&[0, 1]));
        // The third member is static.
        let instance_id = (member == "c").then(|| Str::from("instance"));
        let base = Heartbeat {
            group_id: group.clone(),
            member_id: member.into(),
            instance_id,
            ..Heartbeat::default()
        };
        let topics = history.topics();
        let (what, build): (&str, Build) = match history.dice.below(16) {
            0..=2 => ("joins", joining(base, topics, assignor)),
            _ if step == 0 => ("joins", joining(base, topics, assignor)),
            3..=7 => {
                let key = key.clone();
                let own = move |side: &Side| Heartbeat {
                    member_epoch: epoch(side, &key),
                    topic_partitions: Some(owned(side, &key)),
                    ..base.clone()
                };
                ("has what it was given", Box::new(own))
            }
            8 => {
                let (key, by) = (key.clone(), history.one(&[-2, -1, 0, 1, 5]));
                let own = move |side: &Side| Heartbeat {
                    member_epoch: (epoch(side, &key) + by).max(1),
                    ..base.clone()
                };
                ("has another epoch", Box::new(own))
            }
            9 => {
                let key = key.clone();
                let own = move |side: &Side| Heartbeat {
                    member_epoch: epoch(side, &key),
                    subscribed_topic_names: Some(topics.clone()),
                    ..base.clone()
                };
                ("reads others", Box::new(own))
            }
            10 => {
                let member_epoch = if member == "c" { history.one(&[-1, -2]) } else { -1 };
                ("leaves", Box::new(move |_| Heartbeat { member_epoch, ..base.clone() }))
            }
            11 => {
                let current = history.dice.below(6);
                history.commit(member, i32::try_from(current).unwrap_or_default());
                continue;
            }
            12 => {
                history.fetch_offsets();
                continue;
            }
            13 => {
                history.delete();
                continue;
            }
            _ => {
                let name = format!("{} described", history.name);
                history.pair.ask(&name, 1, |_| ConsumerGroupDescribeRequest {
                    group_ids: vec![group.clone()],
                    ..ConsumerGroupDescribeRequest::default()
                });
                continue;
            }
        };
        let name = format!("{} {step} {member} {what}", history.name);
        history.pair.ask_then(&name, version, build, |side, response| keep(side, response, &key));
    }
}

fn joining(base: Heartbeat, topics: Vec<Str>, assignor: Option<&'static str>) -> Build {
    Box::new(move |_| Heartbeat {
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(topics.clone()),
        server_assignor: assignor.map(Str::from),
        topic_partitions: Some(Vec::new()),
        ..base.clone()
    })
}
