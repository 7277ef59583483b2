//! The target assignment: which partitions each member is to have.

use super::Ground;
use super::member::About;
use super::outlook::Outlook;
use super::record::{self, AssignmentEpoch};
use crate::assignor::{Assignment, Assignor, Reader, is_due_again};
use crate::record::CoordinatorRecord;
use keld_types::{MemberId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The assignor that most members ask for; the first that is offered where they ask for none.
pub(super) fn preferred(offered: &[Assignor], members: &[&About]) -> Assignor {
    let votes = |assignor: &&Assignor| {
        let asks = |about: &&&About| about.assignor.as_deref() == Some(assignor.name());
        members.iter().filter(asks).count()
    };
    // Of equals the last is taken: from behind, that is the one offered first.
    offered.iter().rev().max_by_key(votes).copied().unwrap_or(Assignor::Uniform)
}

impl Ground<'_> {
    /// Whether it is time for another assignment: many members that come at once are assigned to
    /// together.
    pub(super) fn may_assign(&self) -> bool {
        let made = self.group.assignment.map(|known| known.made_at_ms);
        let interval_ms = self.settings.assignment_interval_ms;
        made.is_none_or(|made_at_ms| {
            made_at_ms == 0
                || is_due_again(self.now, made_at_ms, interval_ms, self.group.targets.len())
        })
    }

    /// Makes an assignment for a group epoch, and the records of what it changes. `replaced` is a
    /// member's former id, and the one it has now.
    pub(super) fn assign(
        &self,
        outlook: &Outlook<'_>,
        replaced: Option<(&MemberId, &MemberId)>,
        epoch: i32,
        records: &mut Vec<CoordinatorRecord>,
    ) -> BTreeMap<MemberId, Assignment> {
        let mut members = outlook.members();
        // Static ones first, in an order that outlives their processes.
        members.sort_by(|a, b| place(a).cmp(&place(b)));
        let (none, mut sizes) = (Assignment::new(), BTreeMap::new());
        let before = |id: &MemberId| {
            let id = replaced.filter(|(_, now)| *now == id).map_or(id, |(former, _)| former);
            self.group.targets.get(id)
        };
        let mut readers: Vec<Reader<'_>> = Vec::with_capacity(members.len());
        let mut previous: Option<&About> = None;
        for (id, about) in &members {
            let is_same =
                |other: &About| other.topics == about.topics && other.pattern == about.pattern;
            let topics = match readers.last() {
                Some(last) if previous.is_some_and(is_same) => Arc::clone(&last.topics),
                _other => Arc::new(self.topics_of(about, outlook, &mut sizes)),
            };
            previous = Some(about);
            readers.push(Reader { topics, before: before(id).unwrap_or(&none) });
        }
        let abouts: Vec<&About> = members.iter().map(|(_, about)| *about).collect();
        let assignor = preferred(&self.config.consumer_assignors, &abouts);
        let assigned = assignor.assign(&readers, &sizes);
        let targets: BTreeMap<MemberId, Assignment> =
            members.iter().map(|(id, _)| (*id).clone()).zip(assigned).collect();
        for (id, target) in &targets {
            if before(id) != Some(target) {
                records.push(record::target(self.id, id, target));
            }
        }
        let made_at_ms = self.now.wall_ms;
        records.push(record::assignment(self.id, AssignmentEpoch { epoch, made_at_ms }));
        targets
    }

    /// The topics that a member reads and that exist; `sizes` learns their partitions.
    pub(super) fn topics_of(
        &self,
        about: &About,
        outlook: &Outlook<'_>,
        sizes: &mut BTreeMap<TopicId, i32>,
    ) -> BTreeSet<TopicId> {
        let matched = outlook.matched(&about.pattern).into_iter().flat_map(|found| &found.topics);
        let names = about.topics.iter().chain(matched);
        let topics = names.filter_map(|name| self.cluster.topic(name.as_str()));
        topics
            .map(|topic| {
                sizes.insert(topic.id, topic.partitions);
                topic.id
            })
            .collect()
    }
}

fn place<'a>((id, about): &(&'a MemberId, &'a About)) -> (bool, &'a str) {
    match &about.instance_id {
        Some(instance_id) => (false, instance_id),
        None => (true, id.as_str()),
    }
}
