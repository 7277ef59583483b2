//! What every report of a member leads to: the group's next epoch if something changed, a new target
//! assignment if there is a next epoch, and the member's next step toward it.

use super::Ground;
use super::ground::Refusal;
use super::member::{About, Current, Holding, MemberState};
use super::outlook::Outlook;
use super::pattern::{Pattern, compile, match_topics};
use super::reconcile::Reconciliation;
use super::record::{self, GroupEpoch};
use super::target::preferred;
use crate::assignor::Assignment;
use crate::cluster::topics_hash;
use crate::record::CoordinatorRecord;
use keld_types::{ErrorCode, MemberId, TopicName};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long the topics may change before patterns are matched again, in milliseconds: topics often
/// come in numbers.
const MATCH_INTERVAL_MS: i64 = 10_000;

/// A member that reports, as it is before its report.
pub(super) struct Entrant<'a> {
    pub(super) id: MemberId,
    pub(super) about: Cow<'a, About>,
    pub(super) current: Cow<'a, Current>,
    /// The id that it had until now: a static member in a new process.
    pub(super) replaces: Option<MemberId>,
}

/// What comes of a report.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) member: MemberId,
    /// The epoch that the member is in now.
    pub(crate) epoch: i32,
    /// What it may read now.
    pub(crate) assigned: Holding,
    /// Whether that is news.
    pub(crate) is_reassigned: bool,
    /// To be appended together.
    pub(crate) records: Vec<CoordinatorRecord>,
    /// What was found unchanged.
    pub(crate) seen: super::Seen,
    /// Whether the member's time to give up partitions begins, or ends.
    pub(crate) revocation: Option<Revocation>,
}

/// The time that a member has to give up partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Revocation {
    /// It has to have left this epoch in so many milliseconds.
    Begins { epoch: i32, timeout_ms: i32 },
    /// There is nothing to give up.
    Ends,
}

/// What patterns match, as far as it is not what the group knows.
#[derive(Default)]
pub(super) struct Matched {
    /// `None` for those that nobody uses any more.
    pub(super) news: BTreeMap<Arc<str>, Option<Pattern>>,
    /// Whether somebody reads other topics than before.
    has_changed: bool,
    /// What [`super::Seen`] knows then.
    seen: Option<(i64, i64)>,
    /// The topics have changed, but it is too early to look again.
    is_pending: bool,
}

impl Ground<'_> {
    /// Takes a member's report. `told` is what it says of itself, if that is news; `owned` the
    /// partitions it holds, if it says so; `records` what stands before the rest.
    pub(super) fn settle(
        &self,
        entrant: Entrant<'_>,
        told: Option<About>,
        owned: Option<&Assignment>,
        mut records: Vec<CoordinatorRecord>,
    ) -> Result<Outcome, Refusal> {
        let (group, id) = (self.group, &entrant.id);
        let before = &*entrant.about;
        let about = told.as_ref().unwrap_or(before);
        if told.is_some() {
            records.push(record::member(self.id, id, about));
        }
        let has_other_topics = about.topics != before.topics;
        let has_other_pattern = about.pattern != before.pattern;
        let matched = self.match_patterns(before, about)?;
        for (pattern, news) in &matched.news {
            records.push(match news {
                Some(found) => record::pattern(self.id, pattern, found),
                None => record::pattern_tombstone(self.id, pattern),
            });
        }
        let outlook =
            Outlook::new(group, entrant.replaces.as_ref(), Some((id, about)), &matched.news);
        let mut seen = super::Seen { patterns: matched.seen, ..group.seen };
        let mut epoch = group.group_epoch();
        let mut is_new_epoch = has_other_topics
            || has_other_pattern
            || matched.has_changed
            || (about.assignor != before.assignor && self.has_other_assignor(&outlook));
        let version = self.cluster.topics_version();
        if is_new_epoch || group.seen.topics != Some(version) {
            let metadata_hash = self.metadata_hash(&outlook.topics());
            is_new_epoch |= metadata_hash != group.metadata_hash();
            if is_new_epoch {
                epoch = epoch.saturating_add(1);
                records.push(record::group(self.id, GroupEpoch { epoch, metadata_hash }));
                if group.has_partition_metadata {
                    records.push(record::partition_metadata_tombstone(self.id));
                }
            } else if !matched.is_pending {
                seen.topics = Some(version);
            }
            if !is_new_epoch && group.epoch.is_none() {
                // A first member that reads nothing.
                records.push(record::group(self.id, GroupEpoch { epoch, metadata_hash }));
            }
        }

        let none = Assignment::new();
        let (target_epoch, targets) = if epoch > group.assignment_epoch() && self.may_assign() {
            let replaced = entrant.replaces.as_ref().map(|former| (former, id));
            (epoch, self.assign(&outlook, replaced, epoch, &mut records))
        } else {
            (group.assignment_epoch(), BTreeMap::new())
        };
        let known = || group.targets.get(entrant.replaces.as_ref().unwrap_or(id));
        let target = targets.get(id).or_else(known).unwrap_or(&none);

        let has_subscription_changed = has_other_topics || has_other_pattern;
        let mut next = None;
        if has_subscription_changed || !entrant.current.is_reconciled_to(target_epoch) {
            let reconciliation = Reconciliation {
                current: &entrant.current,
                target_epoch,
                target,
                subscribed: &self.topics_of(about, &outlook, &mut BTreeMap::new()),
                has_subscription_changed,
                owned,
                is_held: &|topic, partition| group.is_held(topic, partition),
            };
            next = Some(reconciliation.next()?).filter(|next| *next != *entrant.current);
        }
        let is_reassigned =
            next.as_ref().is_some_and(|next| next.assigned != entrant.current.assigned);
        let mut revocation = None;
        if let Some(next) = &next {
            records.push(record::current(self.id, id, next));
            let (epoch, timeout_ms) = (next.epoch, about.rebalance_timeout_ms);
            // Those of the classic protocol have to join again in time instead.
            revocation = about.classic.is_none().then_some(match next.state {
                MemberState::UnrevokedPartitions => Revocation::Begins { epoch, timeout_ms },
                _other => Revocation::Ends,
            });
        }
        let current = next.unwrap_or_else(|| entrant.current.into_owned());
        Ok(Outcome {
            member: entrant.id,
            epoch: current.epoch,
            assigned: current.assigned,
            is_reassigned,
            records,
            seen,
            revocation,
        })
    }

    /// Whether the members now prefer another assignor than before.
    fn has_other_assignor(&self, outlook: &Outlook<'_>) -> bool {
        let offered = &self.config.consumer_assignors;
        let members: Vec<&About> = outlook.members().iter().map(|(_, about)| *about).collect();
        preferred(offered, &members) != self.group.assignor(offered)
    }

    /// The hash of the topics that somebody reads and that exist.
    pub(super) fn metadata_hash(&self, topics: &BTreeSet<&TopicName>) -> i64 {
        topics_hash(topics.iter().filter_map(|topic| self.cluster.topic_hash(topic.as_str())))
    }

    /// Matches the patterns for which it is time, and those that are new.
    fn match_patterns(&self, before: &About, after: &About) -> Result<Matched, Refusal> {
        let group = self.group;
        let mut matched = Matched { seen: group.seen.patterns, ..Matched::default() };
        let mut in_use: BTreeSet<&Arc<str>> = group.index.patterns.keys().collect();
        if before.pattern != after.pattern {
            let users = group.index.patterns.get(&before.pattern).copied();
            if users.is_some_and(|users| users <= 1) {
                in_use.remove(&before.pattern);
                if group.patterns.contains_key(&before.pattern) {
                    matched.news.insert(before.pattern.clone(), None);
                }
            }
            if !after.pattern.is_empty() {
                compile(&after.pattern).map_err(|reason| invalid(&after.pattern, &reason))?;
                in_use.insert(&after.pattern);
            }
        }
        if in_use.is_empty() {
            return Ok(matched);
        }
        let (version, now_ms) = (self.cluster.topics_version(), self.now.wall_ms);
        let is_due = match group.seen.patterns {
            None => true,
            Some((seen, at_ms)) => {
                let passed_ms = now_ms.saturating_sub(at_ms);
                matched.is_pending = seen != version;
                passed_ms < 0
                    || passed_ms >= self.config.pattern_refresh_interval_ms
                    || (matched.is_pending && passed_ms >= MATCH_INTERVAL_MS)
            }
        };
        let wanted: Vec<&Arc<str>> = in_use
            .into_iter()
            .filter(|pattern| is_due || !group.patterns.contains_key(*pattern))
            .collect();
        // One that another version took and this one cannot read, or gives up, matches what it did.
        let (wanted, expressions): (Vec<_>, Vec<_>) = wanted
            .into_iter()
            .filter_map(|pattern| Some((pattern, compile(pattern).ok()?)))
            .unzip();
        for (pattern, topics) in wanted.into_iter().zip(match_topics(expressions, self.cluster)) {
            let Some(topics) = topics else {
                if *pattern == after.pattern && before.pattern != after.pattern {
                    return Err(invalid(pattern, "matching it takes too long"));
                }
                continue;
            };
            if group.patterns.get(pattern).is_none_or(|known| known.topics != topics) {
                matched.has_changed = true;
                let found = Pattern { topics, version, matched_at_ms: now_ms };
                matched.news.insert(pattern.clone(), Some(found));
            }
        }
        if is_due {
            matched.is_pending = false;
            // What is news has to be in the log first.
            matched.seen = (!matched.has_changed).then_some((version, now_ms));
        }
        Ok(matched)
    }
}

fn invalid(pattern: &str, reason: &str) -> Refusal {
    let message =
        format!("SubscribedTopicRegex `{pattern}` is not a valid regular expression: {reason}.");
    Refusal::new(ErrorCode::INVALID_REGULAR_EXPRESSION, message)
}
