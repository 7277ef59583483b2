//! Syncs the committed offsets of a classic, consumer or streams group.

use super::eligible_mirrors::{Mirror, MirrorOrigin};
use super::offset_bounds::takeover_offset;
use super::pass_context::{GroupSync, PENDING, Pass, source_problem, write_problem};
use super::plan::{Owner, Position, plan};
use crate::links::mirror_ends::mirror_ends;
use keld_client::{ApiError, GroupOffset};
use keld_coordinator::{GroupShard, OffsetOrigin, Reply, StoredOffset};
use keld_links::GroupProblem;
use keld_types::{ErrorCode, GroupId, LeaderEpoch, Offset, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The offsets that a cluster link needs in order to sync one group. They are fetched before the
/// group coordinator's lock is taken.
struct Inputs {
    /// The group's committed offsets in the source cluster, by mirror partition. `Err` if the whole
    /// request failed.
    source: Result<BTreeMap<TopicPartition, Result<GroupOffset, ApiError>>, String>,
    ends: BTreeMap<TopicPartition, Offset>,
    takeovers: BTreeMap<TopicPartition, Result<Option<Offset>, String>>,
}

/// Copies one group's committed offsets from the source cluster. An error says why the group is not
/// in sync.
pub(super) async fn sync(pass: &Pass<'_>, visit: &GroupSync) -> Result<(), GroupProblem> {
    let inputs = gather(pass, visit).await?;
    let group = &visit.group;
    let mut problem = None;
    let asked = pass.shared.groups.ask(group.as_str(), |shard, token, now| {
        let writes;
        (writes, problem) = decide(pass, shard, group, &inputs, now.wall_ms);
        shard.store_offsets(group, &writes, token, now)
    });
    match asked.reply().await {
        Reply::Done => problem.map_or(Ok(()), Err),
        Reply::Error(code) => Err(write_problem(code).into()),
        _other => Err(write_problem(ErrorCode::UNKNOWN_SERVER_ERROR).into()),
    }
}

async fn gather(pass: &Pass<'_>, visit: &GroupSync) -> Result<Inputs, String> {
    let group = &visit.group;
    let fetched = match visit.ask_source {
        true => pass.source.admin.list_group_offsets(group, None).await,
        false => Ok(BTreeMap::new()),
    };
    let source = fetched.map_err(|error| source_problem(&error)).map(|offsets| {
        let mirrored = |(at, offset)| Some((pass.mirrors.of_source(&at)?, offset));
        offsets.into_iter().filter_map(mirrored).collect::<BTreeMap<_, _>>()
    });
    let mut inputs = Inputs { source, ends: BTreeMap::new(), takeovers: BTreeMap::new() };
    let Ok(source) = &inputs.source else { return Ok(inputs) };
    let stored = pass.shared.groups.read_shard(group.as_str(), |shard| shard.stored_offsets(group));
    let mut partitions: BTreeSet<TopicPartition> = source.keys().cloned().collect();
    for (at, stored) in stored.map_err(write_problem)? {
        let Some(mirror) = pass.mirrors.topics.get(&at.topic) else { continue };
        let owner = owner(mirror, &at, &stored);
        if owner == Owner::Stale && !source.contains_key(&at) {
            inputs.takeovers.insert(at.clone(), takeover_offset(pass, &at).await);
        }
        if matches!(owner, Owner::Link | Owner::Stale) {
            partitions.insert(at);
        }
    }
    // Read after the source's offsets, so that a mirror without lag never clamps them.
    inputs.ends = mirror_ends(pass.shared, partitions.into_iter().collect()).await;
    Ok(inputs)
}

fn owner(mirror: &Mirror, at: &TopicPartition, stored: &StoredOffset) -> Owner {
    match stored.origin {
        // The leader epoch does not tell this cluster's records from those of a second former mirror.
        OffsetOrigin::Unmarked if mirror.truncated_at(at.partition).is_some() => Owner::Stale,
        _ => Owner::of(stored, mirror.marks.epoch_min, mirror.history),
    }
}

/// Decides which offsets to store for a group, and returns them with any problem to report. Runs
/// under the group coordinator's lock, so no offset commit can come between the decision and the
/// write.
fn decide(
    pass: &Pass<'_>,
    shard: &GroupShard,
    group: &GroupId,
    inputs: &Inputs,
    now_ms: i64,
) -> (BTreeMap<TopicPartition, StoredOffset>, Option<GroupProblem>) {
    let stored = shard.stored_offsets(group);
    let at_source = |at: &TopicPartition| inputs.source.as_ref().ok()?.get(at);
    let sources = inputs.source.iter().flat_map(BTreeMap::keys);
    let mut positions = BTreeMap::new();
    for at in stored.keys().chain(sources).collect::<BTreeSet<_>>() {
        let Some(mirror) = pass.mirrors.unchanged(pass.shared, &at.topic) else { continue };
        let takeover = inputs.takeovers.get(at).cloned().unwrap_or(Ok(None));
        let source = match (at_source(at), &takeover) {
            _ if mirror.history == MirrorOrigin::Pending => Err(format!("{}: {PENDING}", at.topic)),
            (Some(Ok(found)), _) => Ok(Some(found.offset)),
            (Some(Err(error)), _) => Err(format!(
                "cannot read its offset on {at} at the source ({error}): check the link user's ACLs"
            )),
            (None, Err(problem)) => Err(problem.clone()),
            (None, Ok(_)) => inputs.source.as_ref().map(|_| None).map_err(String::clone),
        };
        let position = Position {
            here: stored.get(at).map(|stored| (stored.offset, owner(mirror, at, stored))),
            last_copied: stored.get(at).and_then(|stored| match stored.origin {
                OffsetOrigin::OnMirror(_, copied) => Some(copied).filter(|it| *it != Offset::NONE),
                OffsetOrigin::Unmarked | OffsetOrigin::Copied => None,
            }),
            source,
            end: inputs.ends.get(at).copied(),
            takeover: takeover.ok().flatten(),
            is_active: shard.is_consuming(group, &at.topic),
        };
        positions.insert(at.clone(), position);
    }
    // A pass that began before a pause or a deletion must not write after it.
    if pass.link.stop.is_cancelled() {
        return (BTreeMap::new(), Some("the link was changed during the sync".to_owned().into()));
    }
    if pass.link.cut().is_some_and(|it| it.is_final) {
        return (BTreeMap::new(), Some("a failover has begun".to_owned().into()));
    }
    let plan = plan(&positions);
    let unread = inputs.source.as_ref().err().filter(|_| positions.is_empty());
    let problem =
        plan.problem.or(unread.cloned().map(GroupProblem::from)).or(pass.relevant(plan.loss));

    // An unchanged offset is rewritten long before it would expire here.
    let refresh_ms =
        i64::from(pass.shared.node_context.config().offsets.retention_minutes) * 60_000 / 4;
    let writes = plan.targets.into_iter().filter_map(|(at, offset)| {
        // The epoch of another offset says nothing about a clamped one.
        let found = at_source(&at).and_then(|found| found.as_ref().ok());
        let exact = found.filter(|found| found.offset == offset);
        // A lowered offset stays stale, because a log can be truncated in several steps.
        let here = positions.get(&at).and_then(|position| position.here);
        let is_lowered = found.is_none() && here.is_some_and(|(_, owner)| owner == Owner::Stale);
        let copy = StoredOffset {
            offset,
            leader_epoch: exact.map_or(LeaderEpoch::NONE, |found| found.leader_epoch),
            metadata: found.map_or("", |found| found.metadata.as_str()).into(),
            commit_timestamp_ms: now_ms,
            origin: if is_lowered { OffsetOrigin::Unmarked } else { OffsetOrigin::Copied },
        };
        let is_stored = stored.get(&at).is_some_and(|stored| {
            now_ms.saturating_sub(stored.commit_timestamp_ms) < refresh_ms
                && copy == StoredOffset { commit_timestamp_ms: now_ms, ..stored.clone() }
        });
        (!is_stored).then_some((at, copy))
    });
    (writes.collect(), problem)
}
