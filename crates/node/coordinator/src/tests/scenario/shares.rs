//! Scenario commands for share groups, and printing of their records.

use super::{Runner, group};
use crate::Cluster as _;
use crate::record::CoordinatorRecord;
use crate::share::ShareRecord;
use keld_scenario::ParsedCommand;
use keld_types::{PartitionIndex, TopicId, TopicIdPartition};
use keld_wire::Str;
use keld_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, InitializeShareGroupStateRequest, ShareGroupHeartbeatRequest,
};
use std::collections::BTreeSet;

impl Runner {
    /// Runs the scenario command `share GROUP member=M epoch=E reads=t,u rack=R`, which sends a
    /// ShareGroupHeartbeat. Epoch 0 subscribes to topic `t` by default. `null` is a null list and
    /// `none` an empty one.
    pub(super) fn share(&mut self, command: &ParsedCommand<'_>) {
        let member_epoch = command.number("epoch").unwrap_or(0);
        let reads = command.option("reads").or((member_epoch == 0).then_some("t"));
        let reads = reads.filter(|reads| *reads != "null").map(|reads| {
            let names = reads.split(',').filter(|name| *name != "none");
            names.map(Str::from).collect()
        });
        let request = ShareGroupHeartbeatRequest {
            group_id: Str::from(group(command)),
            member_id: Str::from(command.option("member").unwrap_or_default()),
            member_epoch,
            rack_id: command.option("rack").map(Str::from),
            subscribed_topic_names: reads,
            ..ShareGroupHeartbeatRequest::default()
        };
        let context = self.world.context(1, command.option("client").unwrap_or("c"));
        let (token, now) = (self.world.token(), self.world.now);
        let (step, answer) = self.world.shard.share_group_heartbeat(&request, &context, token, now);
        self.world.drive(step);
        let response = answer.response;
        if !response.error_code.is_none() {
            let message = response.error_message.as_deref().unwrap_or("no message");
            return self.say(&format!("{} ({message})", response.error_code));
        }
        let assignment = response.assignment.map(|assignment| {
            let topics = assignment.topic_partitions.into_iter();
            let places = topics.flat_map(|topic| {
                let id = TopicId::new(topic.topic_id);
                topic.partitions.into_iter().map(move |partition| (id, partition))
            });
            format!(" {}", self.shared_places(places))
        });
        self.say(&format!(
            "member {} epoch={} every={}{}",
            response.member_id.as_deref().unwrap_or("-"),
            response.member_epoch,
            response.heartbeat_interval_ms,
            assignment.unwrap_or_default(),
        ));
        self.show_initialization(answer.request);
    }

    fn show_initialization(&mut self, request: Option<InitializeShareGroupStateRequest>) {
        for topic in request.into_iter().flat_map(|request| request.topics) {
            for it in topic.partitions {
                let place = self
                    .shared_places(std::iter::once((TopicId::new(topic.topic_id), it.partition)));
                let (epoch, start) = (it.state_epoch, it.start_offset);
                self.say(&format!("begin {place} state={epoch} start={start}"));
            }
        }
    }

    /// Runs the scenario command `begun GROUP t-0 t-1 failed=t-2,t-3`, which reports the share
    /// partitions that the share coordinator did and did not initialize.
    pub(super) fn begun(&mut self, command: &ParsedCommand<'_>) {
        let ids = |places: &mut dyn Iterator<Item = &str>| -> Vec<TopicIdPartition> {
            let ids = places.map(|place| {
                let (name, partition) = place.rsplit_once('-').expect("topic-partition");
                let topic = self.world.topics.topic(name).expect("a topic that was made");
                let partition = PartitionIndex::new(partition.parse().expect("a partition"));
                TopicIdPartition { topic_id: topic.id, partition }
            });
            ids.collect()
        };
        let done = ids(&mut command.words[1..].iter().copied());
        let failed = command.option("failed").unwrap_or_default();
        let failed = ids(&mut failed.split(',').filter(|place| !place.is_empty()));
        let (token, now) = (self.world.token(), self.world.now);
        let step =
            self.world.shard.share_states_initialized(group(command), &done, &failed, token, now);
        self.world.drive(step);
    }

    /// Runs the scenario command `readers GROUP`, which sends a ShareGroupDescribe request.
    pub(super) fn readers(&mut self, command: &ParsedCommand<'_>) {
        let group = self.world.shard.describe_share_group(group(command));
        if let Some(message) = group.error_message {
            return self.say(&format!("{} ({message})", group.error_code));
        }
        let (epoch, assigned) = (group.group_epoch, group.assignment_epoch);
        let (name, state, by) = (group.group_id, group.group_state, group.assignor_name);
        self.say(&format!("{name} {state} epoch={epoch} assigned={assigned} by {by}"));
        for member in group.members {
            let has = member.assignment.topic_partitions.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| format!("{}-{it}", topic.topic_name))
            });
            let has: Vec<String> = has.collect();
            let reads: Vec<&str> = member.subscribed_topic_names.iter().map(|it| &**it).collect();
            let (id, epoch) = (&member.member_id, member.member_epoch);
            self.say(&format!("  {id} epoch={epoch} has {has:?} reads {reads:?}"));
        }
    }

    /// Runs the scenario command `set-offsets GROUP t-0=5 u-1=7`, which sends an
    /// AlterShareGroupOffsets request.
    pub(super) fn set_offsets(&mut self, command: &ParsedCommand<'_>) {
        let topics = command.words[1..].iter().map(|word| {
            let (place, offset) = word.split_once('=').expect("topic-partition=offset");
            let (topic, partition) = place.rsplit_once('-').expect("topic-partition");
            AlterShareGroupOffsetsRequestTopic {
                topic_name: Str::from(topic),
                partitions: vec![AlterShareGroupOffsetsRequestPartition {
                    partition_index: partition.parse().expect("a partition"),
                    start_offset: offset.parse().expect("an offset"),
                    ..AlterShareGroupOffsetsRequestPartition::default()
                }],
                ..AlterShareGroupOffsetsRequestTopic::default()
            }
        });
        let request = AlterShareGroupOffsetsRequest {
            group_id: Str::from(group(command)),
            topics: topics.collect(),
            ..AlterShareGroupOffsetsRequest::default()
        };
        let (token, now) = (self.world.token(), self.world.now);
        let (step, answer) = self.world.shard.alter_share_offsets(&request, token, now);
        self.world.drive(step);
        if let Some(message) = answer.response.error_message {
            return self.say(&format!("{} ({message})", answer.response.error_code));
        }
        for topic in answer.response.responses {
            for it in topic.partitions {
                self.say(&format!("{}-{} {}", topic.topic_name, it.partition_index, it.error_code));
            }
        }
        self.show_initialization(answer.request);
    }

    /// Runs the scenario command `forget-offsets GROUP t u`, which sends DeleteShareGroupOffsets,
    /// or `forget-group GROUP`, which runs the first phase of DeleteGroups. The share coordinator
    /// deletes the state immediately unless `later` is given.
    pub(super) fn forget_offsets(&mut self, command: &ParsedCommand<'_>) {
        let (token, now) = (self.world.token(), self.world.now);
        let name = group(command);
        let (step, answer) = if command.verb == "forget-group" {
            self.world.shard.delete_share_group_state(name, token, now)
        } else {
            let topics = command.words[1..].iter().filter(|word| **word != "later");
            let topics: Vec<Str> = topics.map(|topic| Str::from(*topic)).collect();
            self.world.shard.delete_share_offsets(name, &topics, token, now)
        };
        self.world.drive(step);
        if let Some(message) = answer.response.error_message {
            return self.say(&format!("{} ({message})", answer.response.error_code));
        }
        for topic in &answer.response.responses {
            let message = topic.error_message.as_deref().unwrap_or_default();
            self.say(format!("{} {} {message}", topic.topic_name, topic.error_code).trim_end());
        }
        let topics = answer.request.into_iter().flat_map(|request| request.topics);
        let topics: BTreeSet<TopicId> = topics.map(|topic| TopicId::new(topic.topic_id)).collect();
        if !topics.is_empty() && !command.has("later") {
            let token = self.world.token();
            let step = self.world.shard.share_states_deleted(name, &topics, token, now);
            self.world.drive(step);
        }
    }

    /// Formats a share group record.
    pub(super) fn share_record(&self, group: &str, record: &CoordinatorRecord) -> String {
        match ShareRecord::read(record) {
            Ok(record) => format!("{group} {}", self.share_record_text(&record)),
            Err(reason) => reason,
        }
    }

    fn share_record_text(&self, record: &ShareRecord) -> String {
        let text = format!("{record:?}");
        // Replace the long topic IDs with topic names.
        self.world
            .topics
            .names()
            .into_iter()
            .fold(text, |text, (id, name)| text.replace(&format!("{id:?}"), &name))
    }

    /// Formats partitions as `[topic-0 topic-1]`. A deleted topic is shown by its ID.
    fn shared_places(&self, places: impl Iterator<Item = (TopicId, i32)>) -> String {
        let texts = places.map(|(id, partition)| {
            let topic = self.world.topics.topic_by_id(id);
            let name = topic.map_or_else(|| id.to_string(), |topic| topic.name.to_string());
            format!("{name}-{partition}")
        });
        let texts: Vec<String> = texts.collect();
        format!("[{}]", texts.join(" "))
    }
}
