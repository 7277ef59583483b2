//! Copies a share group's start offsets from a cluster link's source cluster.
//!
//! The share coordinator stores the leader epoch of the last partition leader that loaded the
//! group's state. If that epoch is one that this cluster uses for the mirror topic, the group has
//! fetched from the mirror.
//!
//! A start offset is advanced by WriteShareGroupState with the epochs that were just read. That
//! write never moves backwards, and is fenced if a consumer has fetched meanwhile.

use super::eligible_mirrors::{Mirror, MirrorOrigin};
use super::offset_bounds::takeover_offset;
use super::pass_context::{GroupSync, PENDING, Pass, source_problem, write_problem};
use super::plan::{Owner, Position, plan};
use crate::coordinators::share_state::StateApi;
use crate::links::mirror_ends::mirror_ends;
use keld_client::ApiError;
use keld_coordinator::{Reply, ShareStateResult, Step};
use keld_links::GroupProblem;
use keld_types::{ErrorCode, GroupId, Offset, TopicIdPartition, TopicName, TopicPartition};
use keld_wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, InitializeShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    read_share_group_state_summary_request as summary, write_share_group_state_request as write,
};
use std::collections::{BTreeMap, BTreeSet};

/// A share group's start offsets in the source cluster, by mirror partition. `None` where the group
/// has not started reading.
type SourceOffsets = BTreeMap<TopicPartition, Result<Option<Offset>, ApiError>>;
/// A share group's stored state in this cluster, for each mirror partition that the group has
/// initialized.
type States = BTreeMap<TopicPartition, ShareStateResult>;

/// Copies one share group's start offsets from the source cluster. An error says why the group is
/// not in sync.
pub(super) async fn sync(pass: &Pass<'_>, visit: &GroupSync) -> Result<(), GroupProblem> {
    let group = &visit.group;
    let source = source_offsets(pass, visit).await;
    let (group_epoch, states) = local_states(pass, group).await?;
    let source = match source {
        Ok(source) => source,
        Err(_) if states.iter().any(|(at, state)| has_fetched(pass, at, state)) => return Ok(()),
        Err(problem) => return Err(problem.into()),
    };
    if !source.is_empty() && !pass.shared.groups.serve_share_groups() {
        let message = "share groups are disabled here: upgrade the feature `share.version`, or add the \
                       group to the link's `groups.exclude`";
        return Err(message.to_owned().into());
    }
    let positions = positions(pass, &source, &states).await;
    let plan = plan(&positions);
    let mut problem = plan.problem;
    let (mut advances, mut resets) = (BTreeMap::new(), BTreeMap::new());
    for (at, target) in plan.targets {
        let Some(state) = states.get(&at) else {
            resets.insert(at, target);
            continue;
        };
        let is_stale =
            positions.get(&at).and_then(|it| it.here).map(|it| it.1) == Some(Owner::Stale);
        // Acknowledgements from before a failback may refer to truncated records.
        let has_deliveries = state.leader_epoch > 0 || state.delivery_complete_count > 0;
        if is_stale && (target < state.start_offset || has_deliveries) {
            resets.insert(at, target);
        } else if target > state.start_offset {
            advances.insert(at, target);
        } else if target < state.start_offset {
            let message = format!(
                "its start offset on {at} is {} here and {target} at the source, and a link never \
                 moves a share group backwards: reset the group's offsets here",
                state.start_offset
            );
            problem.get_or_insert(message.into()).topics.insert(at.topic.to_string());
        }
    }
    // Without state, the first member would read these from 0 instead of `share.auto.offset.reset`.
    let unstarted = source.iter().filter(|(at, offset)| {
        matches!(offset, Ok(None))
            && !states.contains_key(at)
            && positions.get(at).is_some_and(|it| it.source.is_ok() && it.end.is_some())
    });
    resets.extend(unstarted.map(|(at, _)| (at.clone(), Offset::NONE)));
    let advanced = advance(pass, group, &advances, &states).await;
    let initialized = initialize(pass, group, group_epoch, &resets).await;
    advanced.and(initialized).map_err(write_problem)?;
    problem.or(pass.relevant(plan.loss)).map_or(Ok(()), Err)
}

async fn source_offsets(pass: &Pass<'_>, visit: &GroupSync) -> Result<SourceOffsets, String> {
    if !visit.ask_source {
        return Ok(SourceOffsets::new());
    }
    let fetched = pass.source.admin.list_share_group_offsets(&visit.group, None).await;
    let offsets = fetched.map_err(|error| source_problem(&error))?.into_iter();
    let offsets = offsets.filter_map(|(at, found)| {
        let start = found.map(|found| found.map(|found| found.start_offset));
        Some((pass.mirrors.of_source(&at)?, start))
    });
    Ok(offsets.collect())
}

/// Reads a share group's epoch in this cluster, and then the group's state on the cluster link's
/// mirror partitions. Returns both.
async fn local_states(pass: &Pass<'_>, group: &GroupId) -> Result<(Option<i32>, States), String> {
    let found = pass.shared.groups.read_shard(group.as_str(), |shard| {
        (shard.share_group_epoch(group), shard.shared_topics(group.as_str()).unwrap_or_default())
    });
    let (group_epoch, topics) = found.map_err(write_problem)?;
    let mut names = BTreeMap::new();
    for (topic_id, name, partitions) in topics {
        if pass.mirrors.topics.get(&name).is_some_and(|mirror| mirror.id == topic_id) {
            names.extend(partitions.into_iter().map(|partition| {
                (
                    TopicIdPartition { topic_id, partition },
                    TopicPartition::new(name.clone(), partition),
                )
            }));
        }
    }
    let asked = names.keys().map(|id| {
        (*id, summary::PartitionData { partition: id.partition.get(), ..Default::default() })
    });
    let request =
        ReadShareGroupStateSummaryRequest::from_partitions(&group.as_str().into(), asked.collect());
    let response = pass.shared.share_states.read_summary(request).await;
    let mut states = States::new();
    for (id, state) in ReadShareGroupStateSummaryRequest::answers(response) {
        if !state.error_code.is_none() {
            return Err(write_problem(state.error_code));
        }
        states.extend(names.remove(&id).map(|at| (at, state)));
    }
    Ok((group_epoch, states))
}

fn has_fetched(pass: &Pass<'_>, at: &TopicPartition, state: &ShareStateResult) -> bool {
    pass.mirrors.topics.get(&at.topic).is_some_and(|mirror| owner(mirror, state) == Owner::Client)
}

fn owner(mirror: &Mirror, state: &ShareStateResult) -> Owner {
    match mirror.history {
        MirrorOrigin::Pending => Owner::Stale,
        _ if state.leader_epoch >= mirror.marks.epoch_min.get() => Owner::Client,
        MirrorOrigin::AlwaysMirror => Owner::Link,
        MirrorOrigin::Reversed { .. } | MirrorOrigin::Resumed => Owner::Stale,
    }
}

async fn positions(
    pass: &Pass<'_>,
    source: &SourceOffsets,
    states: &States,
) -> BTreeMap<TopicPartition, Position> {
    let partitions: BTreeSet<TopicPartition> =
        source.keys().chain(states.keys()).cloned().collect();
    let ends = mirror_ends(pass.shared, partitions.iter().cloned().collect()).await;
    let mut positions = BTreeMap::new();
    for at in partitions {
        let Some(mirror) = pass.mirrors.topics.get(&at.topic) else { continue };
        let here = states.get(&at).map(|state| (state.start_offset, owner(mirror, state)));
        let mut start = match source.get(&at) {
            _ if mirror.history == MirrorOrigin::Pending => Err(format!("{}: {PENDING}", at.topic)),
            Some(Ok(start)) => Ok(*start),
            Some(Err(error)) => Err(format!(
                "cannot read its start offset on {at} at the source ({error}): check the share \
                 coordinator there"
            )),
            None => Ok(None),
        };
        let mut takeover = None;
        if start == Ok(None) && here.is_some_and(|(_, owner)| owner == Owner::Stale) {
            match takeover_offset(pass, &at).await {
                Ok(found) => takeover = found,
                Err(problem) => start = Err(problem),
            }
        }
        let end = ends.get(&at).copied();
        positions.insert(
            at,
            Position { here, last_copied: None, source: start, end, takeover, is_active: false },
        );
    }
    positions
}

/// Advances a share group's start offsets on mirror partitions to `starts`. `states` is the group's
/// state as read earlier. The change is rejected if the group has fetched or was reset since then.
async fn advance(
    pass: &Pass<'_>,
    group: &GroupId,
    starts: &BTreeMap<TopicPartition, Offset>,
    states: &States,
) -> Result<(), ErrorCode> {
    let partitions = starts.iter().filter_map(|(at, start)| {
        let (mirror, state) = (pass.mirrors.unchanged(pass.shared, &at.topic)?, states.get(at)?);
        let data = write::PartitionData {
            partition: at.partition.get(),
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: start.get(),
            delivery_complete_count: 0,
            ..write::PartitionData::default()
        };
        Some((TopicIdPartition { topic_id: mirror.id, partition: at.partition }, data))
    });
    let request =
        WriteShareGroupStateRequest::from_partitions(&group.as_str().into(), partitions.collect());
    let answers =
        WriteShareGroupStateRequest::answers(pass.shared.share_states.write(request).await);
    let mut codes = answers.into_iter().map(|(_, answer)| answer.error_code);
    // A fenced write means that the group has just moved here.
    let failed = codes.find(|code| !code.is_none() && *code != ErrorCode::FENCED_LEADER_EPOCH);
    failed.map_or(Ok(()), Err)
}

/// Creates or resets a share group's state with the start offsets `starts`. Changes nothing if the
/// group has members or its epoch is no longer `group_epoch`.
async fn initialize(
    pass: &Pass<'_>,
    group: &GroupId,
    group_epoch: Option<i32>,
    starts: &BTreeMap<TopicPartition, Offset>,
) -> Result<(), ErrorCode> {
    if starts.is_empty() {
        return Ok(());
    }
    let groups = &pass.shared.groups;
    let mut decided = None;
    let asked = groups.ask(group.as_str(), |shard, token, now| {
        if shard.share_group_epoch(group) != group_epoch || pass.link.stop.is_cancelled() {
            let refusal = Reply::Error(ErrorCode::FENCED_STATE_EPOCH);
            return Step { records: Vec::new(), replies: vec![(token, refusal)] };
        }
        let (step, answer) =
            shard.copy_share_offsets(&alter_request(pass, group, starts), token, now);
        decided = Some(answer);
        step
    });
    confirmed(asked.reply().await)?;
    let answer = decided.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    match answer.response.error_code {
        ErrorCode::NONE | ErrorCode::NON_EMPTY_GROUP => {}
        code => return Err(code),
    }
    let Some(request) = answer.request else { return Ok(()) };
    let response = pass.shared.share_states.initialize(request).await;
    let (mut done, mut failed, mut result) = (Vec::new(), Vec::new(), Ok(()));
    for (id, answer) in InitializeShareGroupStateRequest::answers(response) {
        if answer.error_code.is_none() {
            done.push(id);
        } else {
            failed.push(id);
            result = Err(answer.error_code);
        }
    }
    let asked = groups.ask(group.as_str(), |shard, token, now| {
        shard.share_states_initialized(group.as_str(), &done, &failed, token, now)
    });
    confirmed(asked.reply().await).and(result)
}

/// Builds an AlterShareGroupOffsets request for the partitions in `starts` whose topics are still
/// mirrors.
fn alter_request(
    pass: &Pass<'_>,
    group: &GroupId,
    starts: &BTreeMap<TopicPartition, Offset>,
) -> AlterShareGroupOffsetsRequest {
    let mut topics: BTreeMap<&TopicName, Vec<_>> = BTreeMap::new();
    for (at, start) in starts {
        topics.entry(&at.topic).or_default().push(AlterShareGroupOffsetsRequestPartition {
            partition_index: at.partition.get(),
            start_offset: start.get(),
            ..Default::default()
        });
    }
    topics.retain(|name, _| pass.mirrors.unchanged(pass.shared, name).is_some());
    let topics = topics.into_iter().map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
        topic_name: name.as_str().into(),
        partitions,
        ..Default::default()
    });
    let group_id = group.as_str().into();
    AlterShareGroupOffsetsRequest { group_id, topics: topics.collect(), ..Default::default() }
}

fn confirmed(reply: Reply) -> Result<(), ErrorCode> {
    match reply {
        Reply::Done => Ok(()),
        Reply::Error(code) => Err(code),
        _other => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
    }
}
