//! Plans a restore from the store alone. Planning changes nothing.

use super::background_queries::Progress;
use super::broker_handles::{CatalogParts, overrides};
use super::catalog_selection::{self, Selection, unreadable};
use super::cluster_description::{self, MIN_ISR, SCHEMAS_TOPIC};
use super::earlier_topics;
use super::group_plan;
use super::object_io::{read_marker, read_version};
use super::repeated_restore;
use super::restorable_offsets::{Survey, SurveyRequest};
use super::restored_tails;
use super::round_plan::{self, RoundSurvey};
use super::stored_history::StoredHistory;
use super::stored_rounds::RoundIndex;
use super::upload_lag;
use crate::tiering::reader::SegmentVerifier;
use futures_util::stream::{self, StreamExt};
use keld_catalog::{
    CommitNote, Configs, Cut, Id, Limit, Mark, NotedCut, PartitionKey, PartitionPlan, Plan,
    PlanRequest, Problem, Settings, Storage, Tail, Target, TopicEntry, TopicPlan, TransactionLoss,
    object_keys,
};
use keld_links::{
    MIRROR_EPOCH, MIRROR_LINK, MIRROR_SOURCE_ID, Origin, Origins, RESTORE_LINK, epoch_above,
};
use keld_metadata::ClusterImage;
use keld_object_store::RetryingStore;
use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The number of partitions whose objects are listed at once.
const CONCURRENT_PARTITIONS: usize = 8;
/// The maximum number of names listed in one warning of a restore plan.
const NAMES_SHOWN_MAX: usize = 10;
/// How far the clock of the user's machine may be ahead of the broker's, in milliseconds.
const CLOCK_SKEW_MS: i64 = 60_000;

/// How often the store is surveyed while rounds of a fenced cluster still arrive.
const SURVEYS_MAX: usize = 5;

/// A topic whose restore is being planned.
struct Draft<'a> {
    entry: &'a TopicEntry,
    name: TopicName,
    /// The topics whose object store directories hold this topic's segments: any that it was
    /// restored from, and last the topic itself.
    origins: Origins,
    /// The related topics whose objects can stand in for missing ones, with the common offsets.
    substitutes: Vec<Origin>,
    target: Target,
    /// If this restore is being repeated, the offset range that its earlier run chose for each
    /// partition.
    earlier: Option<Vec<Range<Offset>>>,
    /// The remote segments of each partition, by partition index. Empty if the topic is not
    /// restored.
    surveys: Vec<Survey>,
}

struct Planner<'a> {
    parts: &'a CatalogParts,
    request: &'a PlanRequest,
    selection: &'a Selection,
    history: &'a StoredHistory,
    image: Arc<ClusterImage>,
    /// The store, once the selection has shown that it works. A plan can need a request for every
    /// segment, and goes on where it was after a short outage.
    store: &'a RetryingStore,
    /// The restore catalog's periodic snapshots of partition and group offsets ("marks") that have
    /// been read so far, oldest first. `unread_marks` counts the older snapshots that have not been
    /// read.
    marks: Vec<Mark>,
    unread_marks: usize,
    /// Each object partition's committed offsets, according to its rounds.
    rounds: BTreeMap<PartitionKey, RoundSurvey>,
    /// Whether rounds kept arriving during the plan.
    is_still_written: bool,
    /// The commit notes, if all of them are known.
    notes: Option<Vec<CommitNote>>,
    /// The records that follow the adopted ones, where a dropped transaction needs an abort marker.
    tails: BTreeMap<PartitionKey, Tail>,
    warnings: Vec<String>,
}

pub(crate) async fn plan(
    parts: &CatalogParts,
    request: &PlanRequest,
    progress: &Progress,
) -> Result<Plan, Problem> {
    let mut warnings = Vec::new();
    let selection = catalog_selection::select(parts, request).await?;
    let selection = &repeated_restore::review(parts, request, selection, &mut warnings).await?;
    let (image, unread_marks) = (parts.node_context.image(), selection.mark_times.len());
    let clock = Arc::clone(&parts.node_context.env.clock);
    let store = &RetryingStore::new(parts.remote.store.clone(), clock);
    let mut history = StoredHistory::read(parts, store).await?;
    // An old version of the catalog can have topics that the newest one lacks.
    history.add_catalog(&selection.metadata);
    let mut planner = Planner {
        history: &history,
        parts,
        request,
        selection,
        image,
        store,
        marks: Vec::new(),
        rounds: BTreeMap::new(),
        is_still_written: false,
        notes: None,
        tails: BTreeMap::new(),
        unread_marks,
        warnings,
    };
    planner.read_marks(1).await?;
    for entry in &selection.metadata.topics {
        for earlier in history.topics.earlier_ids(entry.id.topic_id()) {
            planner.marks[0].follow_rename(earlier.into(), entry.id);
        }
    }
    let mark = planner.marks[0].clone();
    let drafts = selection.metadata.topics.iter().map(|entry| planner.draft(entry, &mark));
    let mut drafts = drafts.collect::<Result<Vec<_>, _>>()?;
    let prefix_owner = prefix_owner(parts, selection.source.is_current).await?;
    let is_fenced = prefix_owner.is_none() && !selection.source.is_current;
    Box::pin(planner.survey_with_rounds(&mut drafts, &mark, is_fenced, progress)).await?;
    let NotedCut { cut, commits } = Box::pin(planner.repeatable_cut(&drafts)).await?;
    let losses = planner.review_transactions(&drafts, &cut);
    let (metadata, is_cluster) = (&selection.metadata, request.topics.is_empty());
    let mut defaults = cluster_description::topic_defaults(&parts.node_context);
    let mut settings = Settings::default();
    if is_cluster && !request.is_check {
        settings = planner.settings();
    }
    defaults.extend(settings.brokers.get(MIN_ISR).map(|it| (MIN_ISR.to_owned(), it.clone())));

    let topics = drafts.iter().map(|draft| planner.topic_plan(draft, &mark, &cut, &defaults));
    let mut topics = topics.collect::<Result<Vec<_>, _>>()?;
    if request.is_check {
        Box::pin(upload_lag::mark_overdue(parts, store, selection, &mut topics)).await?;
    }
    planner.warn(&drafts, &topics);
    if request.at_ms.is_none() && !request.is_check {
        planner.warnings.extend(earlier_topics::warnings(store, &history, selection).await?);
    }
    if is_cluster && !metadata.omitted.is_empty() {
        planner.warnings.push(format!("the store does not have: {}", metadata.omitted.join(", ")));
    }

    let mut groups = Vec::new();
    let mut share_groups = Vec::new();
    if request.rename.is_none() {
        groups = group_plan::groups(cut.groups, &topics);
        share_groups = group_plan::share_groups(&mark, &topics);
        planner.warnings.extend(group_plan::warning(metadata, &share_groups));
    }

    let has_user = |user: &&String| planner.image.scram.keys().any(|(_, known)| known == *user);
    let scram_users =
        metadata.scram_users.iter().filter(|user| is_cluster && !has_user(user)).cloned().collect();
    Ok(Plan {
        location: parts.location(),
        source: selection.source.clone(),
        mark_ms: mark.time_ms,
        groups,
        share_groups,
        topics,
        acls: if is_cluster { metadata.acls.clone() } else { Vec::new() },
        settings,
        scram_users,
        has_rounds: metadata.topics.iter().any(|topic| topic.is_object),
        commits,
        tails: planner.tails.into_values().collect(),
        losses,
        prefix_owner,
        warnings: planner.warnings,
    })
}

impl Draft<'_> {
    /// The origins of the topic that adopts `ranges`.
    fn origins_after_restore(&self, ranges: Vec<Range<Offset>>) -> Origins {
        let mut origins = self.origins.clone();
        let source = origins.0.pop();

        for substitute in &self.substitutes {
            if self.surveys.iter().any(|survey| survey.sources.contains(&substitute.id)) {
                let pairs = substitute.ranges.iter().flatten().zip(&ranges);
                let common =
                    pairs.map(|(common, restored)| common.start..common.end.min(restored.end));
                origins.0.push(Origin { ranges: Some(common.collect()), ..substitute.clone() });
            }
        }
        origins.0.extend(source.map(|source| Origin { ranges: Some(ranges), ..source }));
        origins
    }
}

impl<'a> Planner<'a> {
    /// Reads up to `count` more of the catalog's marks (offset snapshots), going back in time. A
    /// damaged mark counts as missing, unless it is the one being restored.
    async fn read_marks(&mut self, count: usize) -> Result<(), Problem> {
        let (times, directory) =
            (&self.selection.mark_times, object_keys::marks(self.selection.source.id));
        for _ in 0..count {
            let Some(last) = self.unread_marks.checked_sub(1) else { break };
            self.unread_marks = last;
            let time_ms = times[self.unread_marks];
            match (
                read_version::<Mark>(self.store, &directory, time_ms).await?,
                self.marks.first_mut(),
            ) {
                (Ok(mut mark), _) => {
                    // The marks since the one that it continues are those of another writer.
                    match mark.previous_ms.map(|it| times[..last].binary_search(&it)) {
                        Some(Ok(previous)) => self.unread_marks = previous + 1,
                        Some(Err(_)) => mark.has_all_commits = false,
                        None => mark.has_all_commits &= last == 0,
                    }
                    self.marks.insert(0, mark);
                }
                (Err(reason), None) => return Err(unreadable(reason, time_ms)),
                (Err(reason), Some(next)) => {
                    next.has_all_commits = false;
                    self.warnings.push(format!("{reason}, so more transactions may be left out"));
                }
            }
        }
        Ok(())
    }

    fn draft(&self, entry: &'a TopicEntry, mark: &Mark) -> Result<Draft<'a>, Problem> {
        let parse = |name: &str| {
            name.parse::<TopicName>()
                .map_err(|error| Problem::new(error.to_string(), "choose another name with --as"))
        };
        let name = parse(self.request.rename.as_ref().unwrap_or(&entry.name))?;
        let mut origins = Origins::of(Some(&entry.configs));
        origins.0.push(Origin {
            topic: parse(&entry.name)?,
            id: entry.id.topic_id(),
            ranges: None,
        });
        let earlier = Origins::of(overrides(&self.image, &name)).0.pop();
        let earlier = earlier.filter(|it| it.id == entry.id.topic_id()).and_then(|it| it.ranges);
        let existing = self.image.topic(&name).filter(|_| !self.request.is_check);
        let target = match (existing, &earlier) {
            (None, _) => Target::Absent,
            (Some(_), None) => Target::Exists,
            (Some(_), Some(_)) if cluster_description::is_restoring(&self.image, &name) => {
                Target::Restoring
            }
            (Some(_), Some(_)) => Target::Restored,
        };
        let substitutes = self.history.substitutes(entry, mark);
        Ok(Draft { entry, name, origins, substitutes, target, earlier, surveys: Vec::new() })
    }

    /// Surveys the partitions. Notes count only if no round arrives meanwhile, because a listing
    /// could otherwise have a transaction's marker without its note or its other records.
    async fn survey_with_rounds(
        &mut self,
        drafts: &mut [Draft<'_>],
        mark: &Mark,
        is_fenced: bool,
        progress: &Progress,
    ) -> Result<(), Problem> {
        let entries = drafts.iter().map(|draft| draft.entry);
        let topics: BTreeSet<Id> = entries.filter(|it| it.is_object).map(|it| it.id).collect();
        if topics.is_empty() {
            return self.survey(drafts, mark, &RoundIndex::default(), progress).await;
        }

        if !self.request.knows_rounds && !self.request.is_check {
            let message = "the store has topics with keld.durability=object";
            return Err(Problem::new(
                message,
                "restore them with the `keld` of the brokers' version",
            ));
        }

        let source = self.selection.source.id;
        let earlier_warnings = self.warnings.len();
        let mut index = self.parts.stored_rounds.read().await?;
        for attempt in 0..if is_fenced { SURVEYS_MAX } else { 1 } {
            self.warnings.truncate(earlier_warnings);
            if let Some(message) = index.damage(source).next().filter(|_| !self.request.salvage) {
                // The survey would report only the gap, without the object that causes it.
                let hint = "put the object back, or restore without its records with --salvage";
                return Err(Problem::new(message, hint));
            }
            // A listing shows only truncation, and a salvage must not plan on any other damage.
            if self.request.salvage || (self.request.verifies && attempt == 0) {
                let index = Arc::make_mut(&mut index);
                self.parts.stored_rounds.verify(index, &topics, progress).await?;
            }
            self.survey(drafts, mark, &index, progress).await?;
            let later = self.parts.stored_rounds.read().await?;
            self.is_still_written = later.has_news(&index, &topics);
            if !self.is_still_written {
                self.notes = self.request.at_ms.is_none().then(|| index.notes(source));
                break;
            }
            index = later;
        }

        for message in index.damage(source) {
            self.warnings.push(message.clone());
            self.notes = None;
        }
        Ok(())
    }

    async fn survey(
        &mut self,
        drafts: &mut [Draft<'_>],
        mark: &Mark,
        rounds: &RoundIndex,
        progress: &Progress,
    ) -> Result<(), Problem> {
        let (store, source) = (self.store, &self.selection.source);
        let mut newest = None;
        if source.newest_ms != mark.time_ms {
            newest = read_version::<Mark>(store, &object_keys::marks(source.id), source.newest_ms)
                .await?
                .ok();
        }
        let verifier = self.request.verifies.then(|| SegmentVerifier::new(&self.parts.remote));
        let (mut owners, mut requests) = (Vec::new(), Vec::new());
        for (owner, draft) in drafts.iter().enumerate() {
            let is_wanted = draft.target != Target::Exists || draft.name.as_str() == SCHEMAS_TOPIC;
            for key in (0..draft.entry.partitions)
                .filter(|_| is_wanted)
                .map(|index| (draft.entry.id, index))
            {
                let marked = mark.partition(key).copied().unwrap_or_default();
                let newest =
                    newest.as_ref().and_then(|it| it.partition(key)).copied().unwrap_or(marked);
                let (storage, origins, ends_at_mark) =
                    (draft.entry.storage, &draft.origins, self.request.at_ms.is_some());
                let has_schemas = draft.entry.name == SCHEMAS_TOPIC;
                requests.push(
                    SurveyRequest {
                        key,
                        storage,
                        origins,
                        substitutes: &draft.substitutes,
                        marked,
                        newest,
                        ends_at_mark,
                        mark_ms: mark.time_ms,
                        has_schemas,
                        has_retention: draft.entry.has_cleanup_policy("delete"),
                        verifier: verifier.as_ref().filter(|_| draft.target != Target::Restored),
                        is_object: draft.entry.is_object,
                    }
                    .run(store),
                );
                owners.push(owner);
            }
        }
        progress.total.store(requests.len() as u64, Ordering::Relaxed);
        progress.done.store(0, Ordering::Relaxed);
        let mut surveys = Vec::new();
        let mut running = stream::iter(requests).buffered(CONCURRENT_PARTITIONS);
        while let Some(survey) = running.next().await {
            surveys.push(survey?);
            progress.done.fetch_add(1, Ordering::Relaxed);
        }
        drop(running);
        drafts.iter_mut().for_each(|draft| draft.surveys.clear());
        for (owner, mut survey) in owners.into_iter().zip(surveys) {
            let draft = &mut drafts[owner];
            if draft.entry.is_object {
                let key = (draft.entry.id, i32::try_from(draft.surveys.len()).unwrap_or(i32::MAX));
                let ends_at_mark = self.request.at_ms.is_some();
                let added =
                    round_plan::extend(&mut survey, rounds.ranges(key), (mark, key), ends_at_mark);
                if let Some(end) = added.unreached_end {
                    let lost = format!("offsets {} to {} are lost", survey.offsets.end, end - 1);
                    let damaged = added.damaged.map(|it| self.parts.store().location(&it.key()));
                    survey.losses.push(match damaged {
                        Some(round) => format!("{lost}: {round} is damaged"),
                        None => {
                            format!("{lost}: a round is missing, or the topic is not covered yet")
                        }
                    });
                }
                self.rounds.insert(key, added);
            }
            for loss in survey.losses.iter().filter(|_| draft.target != Target::Restored) {
                let message =
                    format!("partition {}-{}: {loss}", draft.entry.name, draft.surveys.len());
                if !self.request.salvage {
                    let hint =
                        "put the object back, or restore the newest unbroken part with --salvage";
                    return Err(Problem::new(message, hint));
                }
                self.warnings.push(message);
            }
            draft.surveys.push(survey);
        }
        Ok(())
    }

    /// The cut, and its tails. An interrupted restore gets the one that it began with.
    async fn repeatable_cut(&mut self, drafts: &[Draft<'_>]) -> Result<NotedCut, Problem> {
        let mut log_starts = BTreeMap::new();
        let mut adopted_ends = Vec::new();
        for draft in drafts {
            let keys = || (0..).map(|index| (draft.entry.id, index));
            log_starts.extend(keys().zip(draft.surveys.iter().map(|it| it.offsets.start)));
            let earlier =
                draft.earlier.iter().flatten().filter(|_| draft.target == Target::Restoring);
            adopted_ends.extend(keys().zip(earlier.map(|range| range.end.get())));
        }

        // The topic's options have only the adopted ends, so those cannot limit a tail.
        let mut keeps_earlier_ends = self.notes.is_none();
        loop {
            let limits = self.limits(drafts, keeps_earlier_ends);
            let noted = self.cut(&limits).await?;
            self.tails = restored_tails::plan(&noted.cut, &limits, |key| log_starts[&key]);
            let is_same =
                |(key, end): &(PartitionKey, i64)| self.adopted_end(&noted.cut, *key) == *end;
            if keeps_earlier_ends || adopted_ends.iter().all(is_same) {
                return Ok(noted);
            }
            keeps_earlier_ends = true;
        }
    }

    /// The end of the records that a partition takes unchanged from the store.
    fn adopted_end(&self, cut: &Cut, key: PartitionKey) -> i64 {
        let end = cut.ends.get(&key).copied().unwrap_or(0);
        self.tails.get(&key).map_or(end, |tail| tail.offsets.start)
    }

    /// Warns of the aborted transactions that applications repeat, and returns the other defects.
    fn review_transactions(&mut self, drafts: &[Draft<'_>], cut: &Cut) -> Vec<TransactionLoss> {
        let names = |topics: BTreeSet<Id>| {
            let named = drafts.iter().filter(|it| topics.contains(&it.entry.id));
            let unfinished = named.filter(|it| it.target != Target::Restored);
            Vec::from_iter(unfinished.map(|it| it.name.to_string()))
        };
        let aborted =
            "transactions are aborted, because they depend on records that are not stored";
        let partitions = cut.aborts.iter().map(|it| it.partition);
        let repeated =
            names(partitions.filter(|it| !cut.unrepeated.contains(it)).map(|it| it.0).collect());
        if !repeated.is_empty() {
            let topics = repeated.join(", ");
            self.warnings.push(format!("{aborted}, and their groups resume before them: {topics}"));
        }

        let mut losses = vec![TransactionLoss {
            problem: format!("committed {aborted}"),
            next: "have their producers write them again, or add --allow-data-loss".to_owned(),
            topics: names(cut.unrepeated.iter().map(|key| key.0).collect()),
        }];
        if !self.request.partial_transactions {
            losses.push(TransactionLoss {
                problem: "transactions that a cluster link mirrored may be restored in part"
                    .to_owned(),
                next: "mirror the topics again from their source, or add --allow-data-loss"
                    .to_owned(),
                topics: names(keld_catalog::torn_mirrors(&cut.ends, &self.marks)),
            });
        }
        losses.retain(|loss| !loss.topics.is_empty());
        losses
    }

    fn limits(
        &self,
        drafts: &[Draft<'_>],
        keeps_earlier_ends: bool,
    ) -> BTreeMap<PartitionKey, Limit> {
        let mut limits = BTreeMap::new();
        for draft in drafts.iter().filter(|draft| draft.entry.storage != Storage::Local) {
            // A topic that is still being written has grown since the interrupted run.
            let is_resumed = keeps_earlier_ends
                && draft.target == Target::Restoring
                && self.request.at_ms.is_none();
            let mut earlier = draft.earlier.iter().flatten().filter(|_| is_resumed);
            let origins = Origins::of(Some(&draft.entry.configs));
            let restored = origins.0.iter().rfind(|origin| origin.ranges.is_some());
            for (index, survey) in (0..).zip(&draft.surveys) {
                let end =
                    survey.offsets.end.min(earlier.next().map_or(i64::MAX, |it| it.end.get()));
                // A leader that still runs can truncate the rest.
                let rounds = self.rounds.get(&(draft.entry.id, index));
                let rewritable_from =
                    rounds.and_then(|it| it.unbroken_start).filter(|_| self.request.knows_tails);
                let rounds =
                    rounds.filter(|_| self.is_still_written && self.request.at_ms.is_none());
                let end = end.min(rounds.map_or(i64::MAX, |it| it.committed_end));
                let restored = restored.and_then(|origin| origin.range(PartitionIndex::new(index)));
                let restored_end = restored.map_or(0, |range| range.end.get());
                limits.insert(
                    (draft.entry.id, index),
                    Limit {
                        end,
                        restored_end,
                        transactional: survey.transactional,
                        rewritable_from,
                    },
                );
            }
        }
        limits
    }

    /// Lowers each partition's restore end offset from its limit in `limits` until no transaction
    /// is restored only in part. Reads as many earlier marks (offset snapshots) as that requires.
    async fn cut(&mut self, limits: &BTreeMap<PartitionKey, Limit>) -> Result<NotedCut, Problem> {
        if self.request.partial_transactions {
            let ends = limits.iter().map(|(key, limit)| (*key, limit.end)).collect();
            let cut = Cut { ends, ..keld_catalog::cut(&BTreeMap::new(), &self.marks) };
            return Ok(NotedCut { cut, commits: Vec::new() });
        }

        while self.unread_marks > 0 && self.marks.iter().all(|mark| !mark.has_all_commits) {
            self.read_marks(self.marks.len()).await?;
        }
        let settled = self.marks.iter().rfind(|mark| mark.has_all_commits);
        let settled_offset = settled.map_or(0, |mark| mark.metadata_offset);
        let is_complete = |(key, rounds): &(&PartitionKey, &RoundSurvey)| {
            let marked_end =
                self.marks.last().and_then(|it| it.partition(**key)).map_or(0, |it| it.end);
            self.notes.is_some()
                && rounds.unreached_end.is_none()
                && !rounds.was_off
                // Only a complete mark has the commits from before the mode was on.
                && rounds.mode_since <= Some(settled_offset)
                && limits.get(*key).is_some_and(|limit| limit.end >= marked_end)
        };
        let complete = self.rounds.iter().filter(is_complete).map(|(key, _)| *key).collect();
        loop {
            let notes = self.notes.as_deref().unwrap_or_default();
            let cut = keld_catalog::cut_with_notes(limits, &self.marks, &complete, notes);
            if !cut.cut.needs_earlier_marks || self.unread_marks == 0 {
                return Ok(cut);
            }
            self.read_marks(self.marks.len()).await?;
        }
    }

    fn topic_plan(
        &self,
        draft: &Draft<'_>,
        mark: &Mark,
        cut: &Cut,
        defaults: &Configs,
    ) -> Result<TopicPlan, Problem> {
        let entry = draft.entry;
        let partition = |(index, survey): (i32, &Survey)| {
            let end = cut.ends.get(&(entry.id, index)).copied().unwrap_or(0);
            let marked = mark.partition((entry.id, index)).copied().unwrap_or_default();
            let had = if self.request.at_ms.is_some() { marked.stable } else { marked.end };
            let had = had.max(
                self.rounds.get(&(entry.id, index)).and_then(|it| it.unreached_end).unwrap_or(0),
            );
            PartitionPlan {
                start: survey.start(self.adopted_end(cut, (entry.id, index))),
                end,
                left_out: survey.offsets.end - end.max(survey.offsets.start),
                not_stored: (had - survey.offsets.end.max(marked.start)).max(0)
                    + (survey.vanished.end - survey.vanished.start),
                known_end: had.max(survey.offsets.end).max(survey.newest_end),
                // No record is newer than the mark, except in the minute after it.
                oldest_ms: (survey.start(end) < end)
                    .then(|| survey.oldest_ms.filter(|it| *it >= 0).unwrap_or(mark.time_ms)),
                is_overdue: self.request.is_check && !survey.vanished.is_empty(),
                bytes: survey.bytes(end),
            }
        };
        let partitions: Vec<PartitionPlan> = (0..).zip(&draft.surveys).map(partition).collect();
        let adopted = |(index, plan): (i32, &PartitionPlan)| {
            Offset::new(plan.start)..Offset::new(self.adopted_end(cut, (entry.id, index)))
        };
        let ranges: Vec<_> = (0..).zip(&partitions).map(adopted).collect();
        // The rounds of a finished restore are swept.
        let may_have_shrunk =
            entry.is_object && draft.target == Target::Restored && self.request.at_ms.is_none();
        let is_same = |(earlier, now): (&Range<Offset>, &Range<Offset>)| {
            earlier == now || (may_have_shrunk && earlier.end >= now.end)
        };
        let is_other_restore = draft.earlier.as_ref().is_some_and(|earlier| {
            earlier.len() != ranges.len() || !earlier.iter().zip(&ranges).all(is_same)
        });
        let origins = draft.origins_after_restore(ranges);
        // One epoch stays free for the tails.
        let epoch = draft.surveys.iter().map(|it| it.leader_epoch).max().unwrap_or(0);
        let epoch = LeaderEpoch::new(epoch.saturating_add(1));
        let epoch = epoch_above(epoch, &self.parts.node_context.cluster_id.to_string());
        let mut configs = entry.inherited.clone();
        configs.retain(|name, value| defaults.get(name) != Some(value));
        configs.extend(entry.configs.clone());
        let marks = [
            (MIRROR_LINK, RESTORE_LINK.to_owned()),
            (MIRROR_SOURCE_ID, entry.id.to_string()),
            (MIRROR_EPOCH, epoch.to_string()),
        ];
        configs.extend(marks.map(|(name, value)| (name.to_owned(), value)));
        origins.store(&mut configs);
        Ok(TopicPlan {
            name: draft.name.to_string(),
            source_id: entry.id,
            target: if is_other_restore { Target::Exists } else { draft.target },
            storage: entry.storage,
            replicas: entry.replicas,
            configs,
            erasures: entry.erasures.clone(),
            inherited: entry.inherited.clone(),
            partitions,
        })
    }

    /// The catalog's settings that this cluster lacks. Warns of those for which it has other values.
    fn settings(&mut self) -> Settings {
        let own = cluster_description::settings(&self.image);
        let mut settings = self.selection.metadata.settings.clone();
        let mut kept = Vec::new();
        let mut is_missing = |is_equal: Option<bool>, name: String| {
            kept.extend((is_equal == Some(false)).then_some(name));
            is_equal.is_none()
        };

        settings.brokers.retain(|name, value| {
            let number = |text: &String| text.trim().parse::<i32>().ok();
            // Every new cluster has this option, set from its default.
            let found = own.brokers.get(name);
            let found = found.filter(|own| name != MIN_ISR || number(own) >= number(value));
            is_missing(found.map(|own| own == value), format!("broker option {name}={value}"))
        });
        settings.groups.retain(|group, configs| {
            let found = own.groups.get(group);
            is_missing(found.map(|own| own == configs), format!("the options of group {group}"))
        });
        settings.quotas.retain(|quota| {
            let found = own.quotas.iter().find(|own| own.entity == quota.entity);
            let names = quota.entity.iter();
            let names =
                names.map(|(kind, it)| format!("{kind} {}", it.as_deref().unwrap_or("(default)")));
            let name = format!("the quotas of {}", names.collect::<Vec<_>>().join(" and "));
            is_missing(found.map(|own| own == quota), name)
        });

        if !kept.is_empty() {
            let kept = kept.join(", ");
            self.warnings
                .push(format!("not restored, because this cluster has other values: {kept}"));
        }
        settings
    }

    fn warn(&mut self, drafts: &[Draft<'_>], topics: &[TopicPlan]) {
        type Concerns = fn(&Survey, &PartitionPlan, i64) -> bool;
        let left_out = if self.is_still_written && self.request.at_ms.is_none() {
            "the newest records are left out, because their cluster is still writing; a restore after \
     its loss has all that object topics have acknowledged"
        } else {
            "records are left out, because the store lacks other parts or the input of their transactions \
     (--partial-transactions includes them)"
        };
        let warnings: [(&str, Concerns); 4] = [
            (
                "the oldest records are no longer in the store; check for a lifecycle rule",
                |survey, _, _| survey.has_expired,
            ),
            (
                "restored empty, but --at can bring back records that retention or a trim has removed",
                |survey, plan, _| survey.has_removed && plan.start == plan.end,
            ),
            (left_out, |_, plan, _| plan.left_out > 0),
            (
                "compaction may have removed values that were current at that time",
                |survey, _, adopted_end| survey.is_compacted_later(adopted_end),
            ),
        ];
        for (text, concerns) in warnings {
            let affected = drafts.iter().zip(topics).filter(|(draft, topic)| {
                let mut partitions = (0..).zip(draft.surveys.iter().zip(&topic.partitions));
                partitions.any(|(index, (survey, plan))| {
                    // A tail comes from rounds, which no compaction changes.
                    let tail = self.tails.get(&(draft.entry.id, index));
                    let end = tail.map_or(plan.end, |tail| tail.offsets.start);
                    concerns(survey, plan, end)
                })
            });
            let names: Vec<&str> = affected.map(|(_, topic)| topic.name.as_str()).collect();
            let (shown, more) = names.split_at(names.len().min(NAMES_SHOWN_MAX));
            let more =
                if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
            self.warnings
                .extend((!shown.is_empty()).then(|| format!("{text}: {}{more}", shown.join(", "))));
        }
        let mut schemas = topics.iter().filter(|topic| topic.name == SCHEMAS_TOPIC);
        if schemas.any(|topic| topic.partitions.iter().any(|it| it.not_stored > 0)) {
            self.warnings.push(
                "the store lacks the newest schemas: register them again with their old IDs before \
                 any other, or records will be decoded with the wrong schema"
                    .to_owned(),
            );
        }
        if self.selection.has_empty_successor {
            let names = self.request.topics.join(", ");
            self.warnings.push(format!(
                "the records are those of a deleted topic, because it was created again empty: {names}"
            ));
        }
        if self.request.at_ms.is_some_and(|at_ms| at_ms > self.parts.now_ms() + CLOCK_SKEW_MS) {
            let text = "the time of --at is in the future, so the catalog's last update is used";
            self.warnings.push(text.to_owned());
        }
        if self.selection.alternatives > 0 && self.request.source.is_none() {
            self.warnings
                .push("the store has other catalogs too: see --list and --source".to_owned());
        }
    }
}

/// The cluster ID of the prefix's owner, if that is another cluster.
async fn prefix_owner(
    parts: &CatalogParts,
    is_own_catalog: bool,
) -> Result<Option<String>, Problem> {
    let marker = match read_marker(parts.store()).await? {
        None => return Ok(None),
        Some(Err(_)) => return Ok(Some("(unknown)".to_owned())),
        Some(Ok(marker)) => marker,
    };
    let is_own = marker.cluster_id == parts.node_context.cluster_id.as_str()
        && marker
            .owner
            .map_or(is_own_catalog, |it| Some(it.incarnation.into()) == parts.catalog_id());
    Ok((!is_own).then_some(marker.cluster_id))
}
