//! Decides, without I/O, which of a consumer group's offsets a cluster link may overwrite with
//! those of the source cluster.
//!
//! Invariant: once a client has committed an offset on any of the link's mirror topics, the group
//! counts as moved to this cluster. The link then only adds missing offsets and replaces those left
//! over from before a failback.

use super::eligible_mirrors::MirrorOrigin;
use keld_coordinator::{OffsetOrigin, StoredOffset};
use keld_links::GroupProblem;
use keld_types::{InjectedBug, LeaderEpoch, Offset, TopicPartition};
use std::collections::BTreeMap;

/// The origin of a group's offset on a mirror topic, which decides whether the cluster link may
/// overwrite it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    /// The cluster link wrote the offset, and keeps it equal to the source cluster's, forwards or
    /// backwards.
    Link,
    /// A client committed the offset on this mirror topic, so the cluster link never changes it.
    Client,
    /// It is unknown whether a client or the cluster link committed the offset on the mirror topic,
    /// so the link only moves it forwards.
    Unknown,
    /// The group's offset was committed before the topic was failed back to being a mirror, so it
    /// may refer to records that have been truncated since.
    Stale,
}

impl Owner {
    /// Determines the origin of a committed offset on a mirror topic whose `keld.mirror.epoch` is
    /// `mirror_epoch`.
    pub(super) fn of(
        stored: &StoredOffset,
        mirror_epoch: LeaderEpoch,
        history: MirrorOrigin,
    ) -> Self {
        match (stored.origin, history) {
            (OffsetOrigin::Copied, _) => Self::Link,
            (OffsetOrigin::OnMirror(epoch, _), _) if epoch == mirror_epoch => Self::Client,
            (OffsetOrigin::OnMirror(..), _)
            | (OffsetOrigin::Unmarked, MirrorOrigin::AlwaysMirror) => Self::Unknown,
            // The group has read records that the source wrote after the failover.
            (OffsetOrigin::Unmarked, MirrorOrigin::Reversed { takeover })
                if stored.leader_epoch >= takeover =>
            {
                Self::Unknown
            }
            (OffsetOrigin::Unmarked, _) => Self::Stale,
        }
    }
}

/// The inputs for deciding whether a cluster link updates one group's offset on one mirror
/// partition.
#[derive(Clone, Debug)]
pub(super) struct Position {
    pub(super) here: Option<(Offset, Owner)>,
    /// The last offset that the link had copied before a client committed here.
    pub(super) last_copied: Option<Offset>,
    /// The group's offset in the source cluster, if it has one. `Err` says why it could not be
    /// read.
    pub(super) source: Result<Option<Offset>, String>,
    /// The mirror partition's high watermark. `None` if its leader did not respond.
    pub(super) end: Option<Offset>,
    /// The offset from which a failback replaced this cluster's records with the source cluster's.
    /// Only set if the group's committed offset predates that failback.
    pub(super) takeover: Option<Offset>,
    /// Whether members of the group in this cluster are currently consuming the topic.
    pub(super) is_active: bool,
}

/// The offsets that a cluster link should store for one group, and any problem to report.
#[derive(PartialEq, Eq, Debug, Default)]
pub(super) struct Plan {
    /// The offset to store for each partition that the cluster link may overwrite, even if it
    /// equals the stored one.
    pub(super) targets: BTreeMap<TopicPartition, Offset>,
    /// The problem to report if the group's offsets will differ from the source cluster's: the
    /// first reason found, and all affected topics.
    pub(super) problem: Option<GroupProblem>,
    /// The loss to report if the group has moved, but has since committed at the source.
    pub(super) loss: Option<GroupProblem>,
}

pub(super) fn plan(positions: &BTreeMap<TopicPartition, Position>) -> Plan {
    let has_moved = has_moved(positions);
    let mut plan = Plan::default();
    for (at, position) in positions {
        if let Some((here, source)) = uncopied_commit(position).filter(|_| has_moved) {
            let message = format!(
                "it has committed here, so its later commits at the source are not copied ({at}: \
                 {source} there, {here} here); delete the group in the cluster whose offsets are wrong"
            );
            let loss = GroupProblem { is_loss: true, ..message.into() };
            plan.loss.get_or_insert(loss).topics.insert(at.topic.to_string());
        }
        if position.is_active {
            // Members can outlast a restart. Once they are gone, the offset would repeat or skip records.
            if let (Some((here, Owner::Stale)), Ok(source)) = (position.here, &position.source)
                && source.map_or(position.takeover.is_some_and(|it| here > it), |it| here != it)
            {
                let problem = format!(
                    "it has members here, and its offset on {at} is from before the failback"
                );
                plan.problem.get_or_insert(problem.into()).topics.insert(at.topic.to_string());
            }
            continue;
        }
        let here = position.here.filter(|_| !InjectedBug::LinkOverwritesOffsets.is_injected());
        if has_moved && here.is_some_and(|(_, owner)| owner != Owner::Stale) {
            continue;
        }
        let (target, problem) = decide(at, position, here);
        // A moved group gets a missing position only once, so it must not be a clamped one.
        let target = target.filter(|_| !(has_moved && here.is_none() && problem.is_some()));
        plan.targets.extend(target.map(|target| (at.clone(), target)));
        if let Some(problem) = problem {
            plan.problem.get_or_insert(problem.into()).topics.insert(at.topic.to_string());
        }
    }
    plan
}

/// The offsets here and at the source, if the source has a commit that the link has not copied.
fn uncopied_commit(position: &Position) -> Option<(Offset, Offset)> {
    let (here, owner) = position.here?;
    let source = (*position.source.as_ref().ok()?)?;
    let is_later = match (owner, position.last_copied) {
        (Owner::Stale, _) => false,
        (Owner::Link, _) => true,
        (_, Some(copied)) => source != copied,
        (_, None) => source > here,
    };
    (is_later && source != here).then_some((here, source))
}

/// Whether the group has moved to this cluster, meaning that its clients have committed offsets on
/// a mirror topic here.
fn has_moved(positions: &BTreeMap<TopicPartition, Position>) -> bool {
    positions.values().any(|position| match (position.here, &position.source) {
        (Some((_, Owner::Client)), _) => true,
        (Some((here, Owner::Unknown)), Ok(Some(source))) => here > *source,
        _other => false,
    })
}

fn decide(
    at: &TopicPartition,
    position: &Position,
    here: Option<(Offset, Owner)>,
) -> (Option<Offset>, Option<String>) {
    let source = match &position.source {
        Ok(source) => *source,
        Err(problem) => return (None, Some(problem.clone())),
    };
    let Some(source) = source else {
        // The source has no position to copy, but one beyond a truncation would skip records.
        let limit = position.end.into_iter().chain(position.takeover).min();
        let owned = here.filter(|(_, owner)| matches!(owner, Owner::Link | Owner::Stale));
        return (limit.filter(|limit| owned.is_some_and(|(here, _)| here > *limit)), None);
    };
    let Some(end) = position.end else {
        let problem = format!(
            "the mirror of {at} is missing or has no leader: check `keld link describe` and `keld \
             cluster health`"
        );
        return (None, (here != Some((source, Owner::Link))).then_some(problem));
    };
    let problem = (source > end).then(|| {
        format!(
            "its offset {source} on {at} is beyond the mirror's end, {end}: wait for the mirror to \
             catch up, or reset the group at the source if the offset is out of range there too"
        )
    });
    let target = source.min(end);
    let is_backwards = here.is_some_and(|(here, owner)| owner == Owner::Unknown && target < here);
    ((!is_backwards).then_some(target), problem)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::{PartitionIndex, TopicName};

    /// Builds a group's offsets on a mirror partition for a test. `here` is its offset in this
    /// cluster, with who wrote it, and `source` is its offset in the source cluster. The partition
    /// ends at offset 100.
    fn position(here: Option<(i64, Owner)>, source: Option<i64>) -> Position {
        Position {
            here: here.map(|(offset, owner)| (Offset::new(offset), owner)),
            last_copied: None,
            source: Ok(source.map(Offset::new)),
            end: Some(Offset::new(100)),
            takeover: None,
            is_active: false,
        }
    }

    /// Plans an offset sync. Returns the offset chosen for each partition, and whether a problem is
    /// reported.
    fn outcome<const N: usize>(positions: [Position; N]) -> (Vec<Option<i64>>, bool) {
        let at = |index| TopicPartition::new(TopicName::new("orders"), PartitionIndex::new(index));
        let positions: BTreeMap<_, _> = (0..).map(at).zip(positions).collect();
        let plan = plan(&positions);
        let targets = positions.keys().map(|at| plan.targets.get(at).map(|offset| offset.get()));
        (targets.collect(), plan.problem.is_some())
    }

    #[test]
    fn an_active_group_with_an_offset_from_before_a_failback_is_reported() {
        let active = |here| Position { is_active: true, ..position(Some(here), Some(60)) };
        assert_eq!(outcome([active((50, Owner::Stale))]), (vec![None], true));
        assert_eq!(outcome([active((60, Owner::Stale))]), (vec![None], false));
        assert_eq!(outcome([active((50, Owner::Client))]), (vec![None], false));
    }

    #[test]
    fn copied_and_stale_offsets_follow_the_source_in_both_directions() {
        for owner in [Owner::Link, Owner::Stale] {
            for source in [10, 90] {
                let found = outcome([position(Some((50, owner)), Some(source))]);
                assert_eq!(found, (vec![Some(source)], false), "{owner:?}");
            }
        }
    }

    #[test]
    fn a_local_commit_protects_the_offsets_of_the_whole_group_from_overwrites() {
        for source in [10, 90, 500] {
            let group =
                [Owner::Client, Owner::Link].map(|it| position(Some((50, it)), Some(source)));
            assert_eq!(outcome(group), (vec![None, None], false));
        }
        let moved = position(Some((50, Owner::Client)), None);
        let group = [moved, position(None, Some(7)), position(Some((99, Owner::Stale)), Some(8))];
        assert_eq!(outcome(group), (vec![None, Some(7), Some(8)], false));
    }

    #[test]
    fn an_offset_of_unknown_origin_only_moves_forwards() {
        let unknown = |here, source| outcome([position(Some((here, Owner::Unknown)), source)]);
        assert_eq!(unknown(50, Some(10)), (vec![None], false));
        assert_eq!(unknown(50, Some(90)), (vec![Some(90)], false));
        assert_eq!(unknown(110, Some(120)), (vec![None], true));
        assert_eq!(unknown(110, None), (vec![None], false));
    }

    #[test]
    fn clamped_skipped_and_unreadable_offsets_are_reported_as_problems() {
        assert_eq!(outcome([position(None, Some(120))]), (vec![Some(100)], true));
        let leaderless = Position { end: None, ..position(None, Some(5)) };
        let unreadable = Position { source: Err("forbidden".to_owned()), ..position(None, None) };
        for failing in [leaderless, unreadable] {
            let active = Position { is_active: true, ..failing.clone() };
            assert_eq!(outcome([failing, position(None, Some(5))]), (vec![None, Some(5)], true));
            assert_eq!(outcome([active]), (vec![None], false));
        }
    }

    #[test]
    fn offsets_missing_at_the_source_are_clamped_to_the_truncation_point() {
        let takeover = Some(Offset::new(60));
        let stale = |here| Position { takeover, ..position(Some((here, Owner::Stale)), None) };
        let copied = position(Some((120, Owner::Link)), None);
        assert_eq!(
            outcome([stale(40), stale(80), copied]),
            (vec![None, Some(60), Some(100)], false)
        );
    }

    #[test]
    fn unmarked_offsets_are_stale_only_after_a_failback() {
        let epoch = LeaderEpoch::new;
        let owner = |origin, read_in, history| {
            let (offset, leader_epoch, metadata) = (Offset::ZERO, epoch(read_in), "".into());
            let stored =
                StoredOffset { offset, leader_epoch, metadata, commit_timestamp_ms: 0, origin };
            Owner::of(&stored, epoch(2_000_000), history)
        };
        let reversed = MirrorOrigin::Reversed { takeover: epoch(1_000_000) };
        assert_eq!(owner(OffsetOrigin::Unmarked, 3, MirrorOrigin::AlwaysMirror), Owner::Unknown);
        assert_eq!(owner(OffsetOrigin::Unmarked, 3, MirrorOrigin::Resumed), Owner::Stale);
        assert_eq!(owner(OffsetOrigin::Unmarked, 3, reversed), Owner::Stale);
        assert_eq!(owner(OffsetOrigin::Unmarked, 1_000_003, reversed), Owner::Unknown);
        assert_eq!(
            owner(OffsetOrigin::OnMirror(epoch(2_000_000), Offset::NONE), 3, reversed),
            Owner::Client
        );
        assert_eq!(
            owner(OffsetOrigin::OnMirror(epoch(5), Offset::NONE), 3, reversed),
            Owner::Unknown
        );
    }

    #[cfg(debug_assertions)]
    #[test]
    fn the_injected_bug_overwrites_a_local_commit() {
        InjectedBug::plant(Some(InjectedBug::LinkOverwritesOffsets));
        let found = outcome([position(Some((50, Owner::Client)), Some(10))]);
        InjectedBug::plant(None);
        assert_eq!(found, (vec![Some(10)], false));
    }
}
