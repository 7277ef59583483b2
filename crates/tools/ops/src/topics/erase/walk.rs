//! Follows a topic's records through the flow graph, to its copies, dead letters, pipes' targets and
//! views. Erases them in each topic where they can be traced, and notes every other copy.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use keld_client::Admin;
use keld_node_requests::{CopyCounts, CountCopies};
use keld_pipes::{Pipe, PipeDirection, PipeRoute};
use keld_types::{ErrorCode, TopicName};

use super::derivation::{Derivation, Relevance, Source};
use super::dropped_views::DroppedViews;
use super::report::{EraseReport, OtherTopic};
use super::{EraseOptions, ErasePlan, Selection, hidden_copies, other_copies};
use crate::command_error::Failure;
use crate::flow::{self, FlowGraph, Relation};
use crate::groups::dead_letter_topics;
use crate::progress_reporter::Monitor;
use crate::text_formatting::grouped_plural;
use crate::topic_visibility::may_miss_topics;
use crate::topics::relations::Relations;
use crate::topics::remaining_copies::RemainingCopies;
use crate::topics::{consumer_groups, pipe_routes};

/// The most searches of one command. Flows that part and join again have many paths.
const VISITS_MAX: usize = 1_000;

const READ_FLOW: &str = "run the command as a user who may read the pipes, views and groups";

/// The search behind one or more topics.
pub(crate) struct Walk<'a> {
    admin: &'a Admin,
    selection: &'a Selection,
    /// `None` for a preview.
    options: Option<EraseOptions>,
    graph: FlowGraph,
    routes: Arc<[PipeRoute]>,
    relations: Relations,
    live_topics: Arc<BTreeSet<String>>,
    deleted_topics: BTreeSet<String>,
    dropped_views: DroppedViews,
    /// The definitions that could not be read. They count unless a broker rules out hidden copies.
    pub(super) unread: RemainingCopies,
    /// The topics whose copies a broker was asked to count.
    checked: BTreeSet<String>,
    /// Whether a broker has counted the copies of the first of them.
    pub(super) is_counted: bool,
    queue: VecDeque<Visit>,
    /// For each topic, the doubted records of its last search with a relevant selection, and without.
    doubts: BTreeMap<(String, bool), u64>,
    /// The reports of the further topics, each with how its records got there.
    reports: Vec<(Visit, EraseReport)>,
    /// The views that the records have reached.
    pub(crate) views: BTreeSet<String>,
    pub(crate) copies: RemainingCopies,
}

/// A topic to search.
#[derive(Clone)]
struct Visit {
    topic: String,
    /// How the records got there, such as "the target of pipe copy".
    role: String,
    /// `None` for a copy of the named topic, in which the user's selection applies as it is.
    derivation: Option<Derivation>,
    /// The topics through which the records came. They end cycles.
    path: Vec<String>,
    reason: Reason,
}

/// Why a topic is searched.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The flow graph leads there.
    Flow,
    /// A copy, a cutover or a restore connects it with another topic.
    Copy,
    /// Its name or its options are those of a dead-letter topic, which no pipe or group may name now.
    Name,
}

/// The end of the next step for the copy `id`, which a replaced or deleted pipe has written.
fn forget_step(id: &str) -> String {
    format!(", or add `--forget-copy {id}` if all output of earlier definitions is gone from there")
}

impl<'a> Walk<'a> {
    /// Reads the graph, as far as the user may.
    pub(crate) async fn new(
        admin: &'a Admin,
        selection: &'a Selection,
        options: Option<EraseOptions>,
    ) -> Result<Self, Failure> {
        let mut unread = RemainingCopies::default();
        let (graph, _) = Box::pin(flow::data_lineage(admin)).await?;
        for note in &graph.notes {
            unread.unsearched("flow", format!("further copies are unknown: {note}"), READ_FLOW);
        }

        let routes = Box::pin(pipe_routes::read(admin)).await.unwrap_or_else(|failure| {
            let description = format!("further copies are unknown: {}", failure.message());
            unread.unsearched("flow", description, READ_FLOW);
            Vec::new()
        });

        let relations = Box::pin(Relations::read(admin)).await.unwrap_or_else(|failure| {
            let description = format!("copied topics are unknown: {}", failure.message());
            unread.unsearched("copies", description, "run the command again");
            Relations::default()
        });
        if let Some(cause) = &relations.unlisted {
            let description = format!("deleted topics of other names are unknown: {cause}");
            unread.unsearched("deleted", description, other_copies::LIST_DELETED);
        }

        let live = admin.list_topics(true).await?;
        let kept = relations.deleted_names();
        let dropped_views = Box::pin(DroppedViews::read(admin, &kept)).await;
        let deleted_topics = kept.into_iter().map(str::to_owned).collect();
        Ok(Self {
            admin,
            selection,
            options,
            graph,
            routes: routes.into(),
            relations,
            live_topics: Arc::new(live.iter().map(|it| it.name.to_string()).collect()),
            deleted_topics,
            dropped_views,
            unread,
            checked: BTreeSet::new(),
            is_counted: false,
            queue: VecDeque::new(),
            doubts: BTreeMap::new(),
            reports: Vec::new(),
            views: BTreeSet::new(),
            copies: RemainingCopies::default(),
        })
    }

    /// Starts at the topic that the user has named, with its copies.
    pub(super) async fn start(&mut self, plan: &ErasePlan, report: &EraseReport) {
        let path = [report.topic.clone()];
        self.queue_copies(&report.topic, &report.related_topics, None, &path);
        self.follow(plan.source(), &path).await;

        // The lost definition may have changed keys, so only the letters' positions count.
        self.queue_guesses(&Source { relevance: Relevance::Suspect, ..plan.source() }, &path);
    }

    /// Starts at the topics of a purge, which must not be deleted yet. A purge leaves their copies.
    pub(crate) async fn start_purge(&mut self, names: &[TopicName]) {
        let path: Vec<String> = names.iter().map(ToString::to_string).collect();
        for name in &path {
            let source = Source { relevance: Relevance::Selected, ..Source::opaque(name) };
            self.follow(source.clone(), &path).await;
            self.queue_guesses(&source, &path);
        }
    }

    /// Queues the dead-letter topics to which the flow does not lead.
    fn queue_guesses(&mut self, source: &Source, path: &[String]) {
        let of_pipes = self.routes.iter().map(|it| it.pipe.errors.as_str());
        let declared: BTreeSet<&str> =
            of_pipes.chain(self.relations.dead_letter_topics()).collect();
        let has_letters = |topic: &&String| {
            topic.ends_with("-errors")
                || topic.starts_with("dlq.")
                || declared.contains(topic.as_str())
        };
        let topics: Vec<String> = self.live_topics.iter().filter(has_letters).cloned().collect();

        for topic in &topics {
            let is_known = path.contains(topic)
                || self.queue.iter().any(|it| it.topic == *topic && it.reason != Reason::Name);
            if !is_known {
                self.queue.push_back(Visit {
                    topic: topic.clone(),
                    role: "which has dead letters".to_owned(),
                    derivation: Some(self.dead_letters(source, None).guessed()),
                    path: path.to_vec(),
                    reason: Reason::Name,
                });
            }
        }
    }

    /// Searches the queued topics, and those behind them.
    pub(crate) async fn run(&mut self, monitor: &mut dyn Monitor) {
        for _ in 0..VISITS_MAX {
            let Some(visit) = self.queue.pop_front() else { break };
            Box::pin(self.visit(visit, monitor)).await;
        }
        for Visit { topic, role, .. } in std::mem::take(&mut self.queue) {
            let description = format!("topic {topic}, {role}, lies beyond {VISITS_MAX} searches");
            self.copies.unsearched(format!("topic:{topic}"), description, self.next_step(&topic));
        }

        for ((topic, is_relevant), count) in std::mem::take(&mut self.doubts) {
            let (id, next) = (format!("topic:{topic}"), self.next_step(&topic));
            let records = grouped_plural(count, "record");
            if count == 0 {
                continue;
            }
            if is_relevant {
                let description = format!(
                    "topic {topic} keeps {records} that may be copies, or may come from another writer"
                );
                self.copies.found(id, description, next);
            } else {
                let description = format!(
                    "topic {topic} keeps {records} that cannot be tested, because a transform, a \
                     lookup or a view has changed them"
                );
                self.copies.unsearched(id, description, next);
            }
        }
    }

    /// Whether a copy of the named topic was erased, or would be.
    pub(super) fn has_copies(&self) -> bool {
        self.reports.iter().any(|(visit, _)| visit.derivation.is_none())
    }

    /// Asks again for the confirmation of each copy that had to wait for another one, because
    /// topics share segments after a restore.
    pub(super) async fn confirm_copies(&mut self, monitor: &mut dyn Monitor) {
        let mut reports = std::mem::take(&mut self.reports);
        for (visit, report) in &mut reports {
            if visit.derivation.is_none()
                && !report.outstanding.is_empty()
                && let Ok(Some((_, again))) = Box::pin(self.erase(visit, monitor)).await
            {
                report.continue_with(again);
            }
        }
        self.reports = reports;
    }

    /// Adds the results in the further topics to `report`.
    pub(crate) fn add_to(&mut self, report: &mut EraseReport) {
        for (Visit { topic, role, .. }, other) in std::mem::take(&mut self.reports) {
            let named = |text: &String| format!("topic {topic}: {text}");
            report.outstanding.extend(other.outstanding.iter().map(named));
            report.notes.extend(other.notes.iter().map(named));
            report.remaining_copies.merge(other.remaining_copies);
            if other.records > 0 {
                report.other_topics.push(OtherTopic { topic, role, records: other.records });
            }
        }
        report.remaining_copies.merge(std::mem::take(&mut self.copies));
    }

    fn next_step(&self, topic: &str) -> String {
        match self.selection {
            Selection::All => {
                format!("run `keld topic delete {topic} --purge`, or erase them there")
            }
            _ => {
                let is_former =
                    self.routes.iter().any(|it| it.is_former && it.targets().contains(topic));
                let forget =
                    if is_former { forget_step(&format!("topic:{topic}")) } else { String::new() };
                format!(
                    "check them, and select this person's with `keld topic erase {topic} --key \
                     KEY`{forget}"
                )
            }
        }
    }

    async fn visit(&mut self, visit: Visit, monitor: &mut dyn Monitor) {
        let topic = visit.topic.clone();
        let path = [&visit.path[..], std::slice::from_ref(&topic)].concat();
        let relevance = visit.derivation.as_ref().map_or(Relevance::Selected, |it| it.relevance);
        let mut source = Source { relevance, ..Source::opaque(&topic) };
        let mut related = BTreeSet::new();

        let result = Box::pin(self.erase(&visit, monitor)).await;
        let has_copies =
            matches!(&result, Ok(Some((plan, report))) if report.records + plan.doubts > 0);
        if visit.reason == Reason::Name && !has_copies {
            return;
        }

        match result {
            Ok(Some((plan, report))) => {
                self.doubts.insert((topic.clone(), relevance != Relevance::Unknown), plan.doubts);
                source = plan.source();
                related.clone_from(&report.related_topics);
                self.reports.push((visit.clone(), report));
            }
            Ok(None) if self.deleted_topics.contains(&topic) => self.note_deleted(&topic),
            Ok(None) => {}
            Err(failure) => self.copies.found(
                format!("topic:{topic}"),
                format!("topic {topic}, {}, was not erased: {}", visit.role, failure.message()),
                self.next_step(&topic),
            ),
        }

        // The copies of a copy are those of its source.
        if visit.reason != Reason::Copy {
            self.queue_copies(&topic, &related, visit.derivation.as_ref(), &path);
        }
        self.follow(source, &path).await;
    }

    /// Returns `None` if the topic does not exist.
    async fn erase(
        &self,
        visit: &Visit,
        monitor: &mut dyn Monitor,
    ) -> Result<Option<(ErasePlan, EraseReport)>, Failure> {
        let (admin, topic) = (self.admin, TopicName::new(visit.topic.as_str()));
        let described = admin.describe_topics(std::slice::from_ref(&topic)).await?.remove(&topic);
        if matches!(described, Some(Err(it)) if it.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            return Ok(None);
        }

        let derivation = visit.derivation.clone();
        let plan = Box::pin(ErasePlan::derived(admin, &topic, self.selection, derivation, monitor))
            .await?;
        // An erasure also removes the topic's trimmed records from the bucket, with any key.
        let is_reached = visit.reason != Reason::Name && !matches!(self.selection, Selection::All);
        let has_work = visit.derivation.is_none()
            || plan.report().records > 0
            || (is_reached && plan.has_unsearched_records());
        let report = match self.options {
            _ if !has_work => plan.untouched(),
            None => Box::pin(plan.preview(admin, monitor)).await,
            Some(options) => {
                // The deleted topics of this name were not named by the user.
                let options = EraseOptions { purges_deleted: false, ..options };
                Box::pin(plan.execute(admin, options, monitor)).await?
            }
        };
        Ok(Some((plan, report)))
    }

    fn queue(&mut self, topic: &str, role: String, derivation: Derivation, path: &[String]) {
        if !path.iter().any(|it| it == topic) {
            let (topic, path) = (topic.to_owned(), path.to_vec());
            let derivation = Some(derivation);
            self.queue.push_back(Visit { topic, role, derivation, path, reason: Reason::Flow });
        }
    }

    /// Queues the topics that a copy, a cutover or a restore connects with `topic`. They have the
    /// same records, so the same `derivation` applies.
    fn queue_copies(
        &mut self,
        topic: &str,
        restored: &BTreeSet<String>,
        derivation: Option<&Derivation>,
        path: &[String],
    ) {
        for name in self.relations.deleted_partners(topic) {
            self.note_deleted(&name);
        }
        for name in &self.relations.live_partners(topic) | restored {
            if !path.contains(&name) {
                self.queue.push_back(Visit {
                    topic: name,
                    role: format!("which has the records of {topic} after a copy or a restore"),
                    derivation: derivation.cloned(),
                    path: path.to_vec(),
                    reason: Reason::Copy,
                });
            }
        }
    }

    fn note_deleted(&mut self, name: &str) {
        self.copies.found(
            format!("deleted:{name}"),
            format!("the deleted topic {name}, which is kept for undelete"),
            format!("run `keld topic delete {name} --purge`, unless a live topic has that name"),
        );
    }

    /// Queues the topics that the readers of `source` write. The records pass through views without
    /// a search, because a view is rebuilt instead.
    async fn follow(&mut self, source: Source, path: &[String]) {
        let mut sources = vec![source];
        while let Some(source) = sources.pop() {
            self.follow_pipes(&source, path);
            self.note_dropped_views(&source.topic, path);
            let share_groups = self.follow_share_groups(&source, path).await;
            if self.checked.insert(source.topic.clone()) {
                Box::pin(self.note_hidden(&source.topic, share_groups)).await;
            }

            let mut outputs = Vec::new();
            for (view, _) in self.graph.readers_of(&source.topic).filter(|it| it.0.kind == "view") {
                let written = self.graph.outputs_of(view);
                outputs.extend(written.map(|(it, how)| (view.name.clone(), it.name.clone(), how)));
            }
            for (view, topic, relation) in outputs {
                if relation == Relation::DeadLetters {
                    let rule = self.dead_letters(&source, None);
                    self.queue(&topic, format!("which SQL view {view} has set aside"), rule, path);
                } else if relation == Relation::Records && self.views.insert(view) {
                    self.queue_copies(&topic, &BTreeSet::new(), Some(&Derivation::opaque()), path);
                    sources.push(Source::opaque(&topic));
                }
            }
        }
    }

    fn dead_letters(&self, source: &Source, pipe: Option<&Pipe>) -> Derivation {
        let steps = pipe.map_or(&[][..], |pipe| &pipe.steps);
        Derivation::of_dead_letters(source, steps, self.selection, &self.live_topics)
    }

    /// Whether `route` is a source that writes `topic`. Its dead letters are records that the topic
    /// has refused.
    fn is_source_of(&self, route: &PipeRoute, topic: &str) -> bool {
        let mut writers = route
            .names(topic, false)
            .into_iter()
            .flat_map(|name| self.graph.inputs_of(("topic", name)));
        matches!(route.pipe.way, PipeDirection::In { .. })
            && writers.any(|it| it.name == route.pipe.name)
    }

    fn follow_pipes(&mut self, source: &Source, path: &[String]) {
        let topic = source.topic.as_str();
        for route in Arc::clone(&self.routes).iter() {
            let (pipe, name) = (&route.pipe, &route.pipe.name);
            let letters_role = format!("the dead letters of pipe {name}");
            let article = if route.is_former { "a former" } else { "the" };
            let role = format!("{article} target of pipe {name}");
            let mut rules = Vec::new();
            if route.consumes(topic) {
                let outputs = Derivation::of_outputs(source, pipe, self.selection);
                let mut letters = self.dead_letters(source, Some(pipe));
                // Without a rename or a `route`, the letters of a former route name this topic.
                if route.is_former
                    && route.names(topic, false).len() == 1
                    && pipe.steps.iter().all(|step| step.topic().is_none())
                {
                    letters = letters.guessed();
                }
                rules.push((outputs, letters));
            }
            rules.extend(
                route.looks_up(topic).then(|| (Derivation::opaque(), Derivation::opaque())),
            );

            if rules.is_empty() && self.is_source_of(route, topic) {
                for errors in route.dead_letter_topics() {
                    self.queue(errors, letters_role.clone(), self.dead_letters(source, None), path);
                }
            }
            if let Some(sink) = route.sink.as_ref().filter(|_| !rules.is_empty()) {
                let id = format!("sink:{name}");
                let forget = if route.is_former { forget_step(&id) } else { String::new() };
                self.copies.unsearched(
                    id,
                    format!("{role} ({sink}), outside the cluster"),
                    format!("erase the records there{forget}"),
                );
            }

            // The topics of a source depend on the event classes, which only the graph has.
            let mut targets = route.targets();
            if matches!(pipe.way, PipeDirection::In { .. }) {
                let node = self.graph.nodes.get(&format!("pipe:{name}")).into_iter();
                let written = node.flat_map(|node| self.graph.outputs_of(node));
                let written = written.filter(|(_, how)| *how != Relation::DeadLetters);
                targets.extend(written.map(|(it, _)| it.name.clone()));
            }
            for (outputs, letters) in rules {
                for target in &targets {
                    self.queue(target, role.clone(), outputs.clone(), path);
                }
                for errors in route.dead_letter_topics() {
                    self.queue(errors, letters_role.clone(), letters.clone(), path);
                }
            }
        }
    }

    /// The dropped views that have or may have read `topic`. A purge takes only the former.
    fn dropped_behind(&self, topic: &str) -> BTreeSet<&str> {
        let is_purge = matches!(self.selection, Selection::All);
        self.dropped_views.behind(topic, &self.relations, !is_purge)
    }

    fn note_dropped_views(&mut self, topic: &str, path: &[String]) {
        let mut views = self.dropped_behind(topic);
        views.retain(|view| path.iter().all(|it| it != view));
        let views = Vec::from_iter(views).join(", ");
        if !views.is_empty() {
            self.copies.unsearched(
                "dropped-views",
                format!(
                    "the dropped SQL views {views}, which may have these records and whose topics \
                     are kept for undelete"
                ),
                "run `keld topic delete NAME --purge` for each",
            );
        }
    }

    /// The dead-letter topic of each share group that reads `topic`.
    pub(super) async fn share_queues(
        &self,
        topic: &str,
    ) -> Result<BTreeMap<String, TopicName>, Failure> {
        if !self.live_topics.contains(topic) {
            return Ok(BTreeMap::new());
        }

        let mut queues = dead_letter_topics(self.admin).await?;
        if !queues.is_empty() {
            let readers =
                Box::pin(consumer_groups::list(self.admin, &TopicName::new(topic))).await?;
            queues.retain(|group, _| readers.iter().any(|it| it.group() == group));
        }
        Ok(queues)
    }

    /// Returns the number of groups that it has followed.
    async fn follow_share_groups(&mut self, source: &Source, path: &[String]) -> usize {
        let queues = self.share_queues(&source.topic).await.unwrap_or_else(|failure| {
            let cause = failure.message();
            let description = format!("the dead letters of share groups are unknown: {cause}");
            self.copies.unsearched("flow", description, READ_FLOW);
            BTreeMap::new()
        });
        for (group, letters) in &queues {
            let role = format!("the dead letters of share group {group}");
            self.queue(letters.as_str(), role, self.dead_letters(source, None), path);
        }
        queues.len()
    }

    /// Whether `route` is a former one whose topics are all gone, and have fed nothing else.
    fn is_spent(&self, route: &PipeRoute) -> bool {
        let is_gone = |topic: &str| {
            !self.live_topics.contains(topic)
                && !self.deleted_topics.contains(topic)
                && self.graph.readers_of(topic).next().is_none()
                && !self.routes.iter().any(|it| it.consumes(topic))
        };
        route.is_former
            && route.sink.is_none()
            && route.targets().iter().all(|it| is_gone(it))
            && route.dead_letter_topics().into_iter().all(is_gone)
    }

    /// Counts the places behind `topic` that this walk knows.
    pub(super) fn counts(&self, topic: &str, share_groups: usize) -> CopyCounts {
        let pipes = (self.routes.iter())
            .filter(|it| it.consumes(topic) || it.looks_up(topic) || self.is_source_of(it, topic))
            .filter(|it| !self.is_spent(it));
        let readers = self.graph.readers_of(topic).map(|it| it.0);
        let users = readers.chain(self.graph.inputs_of(("topic", topic)));
        CopyCounts {
            pipes_and_views: pipes.count() + users.filter(|it| it.kind == "view").count(),
            share_groups,
            related_topics: self.relations.count(topic, matches!(self.selection, Selection::All)),
            dropped_views: self.dropped_behind(topic).len(),
        }
    }

    /// Notes the copies of `topic` that ACLs hide, or that they may hide if no broker counts them.
    async fn note_hidden(&mut self, topic: &str, share_groups: usize) {
        let is_purge = matches!(self.selection, Selection::All);
        let request = CountCopies { topic: topic.to_owned(), is_purge };
        match hidden_copies::find(self.admin, &request, self.counts(topic, share_groups)).await {
            Ok(Some(hidden)) => {
                self.is_counted |= self.checked.len() == 1;
                return self.copies.merge(hidden);
            }
            Err(cause) if !matches!(may_miss_topics(self.admin).await, Ok(false)) => {
                let description = format!("hidden copies of {topic} are unknown: {cause}");
                self.copies.unsearched("copies", description, READ_FLOW);
            }
            Ok(None) | Err(_) => {}
        }
        self.copies.merge(self.unread.clone());
    }
}
