//! Finds the transaction boundaries up to which a materialized view may process its inputs
//! (`docs/design/commit-boundaries.md`).
//!
//! A *clock* is a sequence of units: that of a source, or that of a view which mixes several. The
//! inputs with one clock are read up to the same boundary.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use datafusion::common::runtime::SpawnedTask;
use keld_client::{ErrorCode, GroupId, TopicName, TopicPartition};
use keld_sql_engine::definitions::{Definitions, View};
use keld_sql_engine::table::{RowSource, TableSpec};
use keld_sql_engine::{Result, StatementContext};
use keld_streams::{Boundaries, Frontier, OutputProgress, Topology, UnitLimit};
use keld_transport::timer;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use super::Runner;
use super::source_units::{Freshness, SourceTopic};
use crate::statements::{add_with_inputs, consumed_inputs, output_progress};

/// A pipe can report a table before it has stored its position, so a check is repeated this late.
const RECHECK_DELAY: Duration = Duration::from_secs(5);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Clock {
    /// With the pipe's name.
    Source(String),
    /// With the view's application ID.
    View(String),
}

/// The sources and the materialized views that a view reads, directly or through such views.
struct Lineage<'d> {
    definitions: &'d Definitions,
    /// Each comes after those that it reads.
    views: Vec<(&'d str, &'d View)>,
    sources: BTreeMap<String, SourceTopic>,
    /// By topic.
    clocks: BTreeMap<String, Clock>,
}

struct FrontierFinder {
    runner: Arc<Runner>,
    view: View,
    /// The worker's run and the applications of the views before it, for which `floors` hold.
    epoch: (u64, Vec<String>),
    floors: BTreeMap<Clock, Floor>,
}

/// Keeps a view from going back on one clock.
struct Floor {
    /// The view may have processed records of all earlier units.
    open: i64,
    /// The first boundary that was found. The inputs' earlier ones may be those of other queries.
    first: Option<i64>,
}

/// Whether `view` commits at boundaries. One that has done so always does, because it may hold rows.
pub(super) async fn has_boundaries(runner: &Runner, view: &View) -> Result<bool> {
    Ok(view.is_materialized
        && (has_clock(runner, view).await?
            || output_progress(&runner.monitoring, view).await?.is_some()))
}

/// Returns when `view`, which runs without boundaries, has got an input with them.
pub(super) async fn await_boundaries(runner: &Runner, view: &View) {
    if !view.is_materialized {
        return std::future::pending().await;
    }

    let mut definitions = runner.definitions.subscribe();
    let mut sources = runner.sources.subscribe();
    loop {
        for delay in [Duration::ZERO, RECHECK_DELAY] {
            timer::sleep(&*runner.client.env().clock, delay).await;
            if has_clock(runner, view).await.unwrap_or(false) {
                return;
            }
        }
        // The runner owns the senders.
        tokio::select! {
            _ = definitions.changed() => {}
            _ = sources.changed() => {}
        }
    }
}

/// Makes the `topology` of `view` commit at boundaries.
pub(super) fn install(runner: &Arc<Runner>, view: &View, topology: &Topology) {
    let finder = Arc::new(Mutex::new(FrontierFinder {
        runner: Arc::clone(runner),
        view: view.clone(),
        epoch: (0, Vec::new()),
        floors: BTreeMap::new(),
    }));
    let runtime = Handle::current();

    topology.commit_at_boundaries(move |run| {
        let finder = Arc::clone(&finder);
        let _runtime = runtime.enter();
        let task = SpawnedTask::spawn(async move {
            let found = finder.lock().await.find(run).await;
            found.inspect_err(|error| {
                tracing::warn!(%error, "a view waits: cannot look up the progress of its inputs");
            })
        });
        async move { task.join().await.ok()?.ok()? }
    });
}

async fn has_clock(runner: &Runner, view: &View) -> Result<bool> {
    let definitions = Arc::clone(&runner.definitions.borrow());
    Ok(Lineage::read(runner, &definitions, view, Freshness::Stable).await?.clock(view).is_some())
}

fn may_be_captured(table: &TableSpec) -> bool {
    table.rows == RowSource::Latest || table.columns.iter().any(|column| column.name == "after")
}

/// The boundaries that all of `inputs` have, if each has any. `first` can exceed `open`.
fn common(inputs: impl Iterator<Item = Option<Boundaries>>) -> Option<Boundaries> {
    let both = |one: Boundaries, other: Boundaries| Boundaries {
        first: one.first.max(other.first),
        open: one.open.min(other.open),
    };
    inputs.reduce(|one, other| Some(both(one?, other?)))?
}

impl<'d> Lineage<'d> {
    async fn read(
        runner: &Runner,
        definitions: &'d Definitions,
        view: &'d View,
        freshness: Freshness,
    ) -> Result<Self> {
        let is_incremental = |it: &View| it.is_materialized && it.refresh_ms.is_none();
        let others =
            definitions.iter().filter(|(_, it)| !it.view.as_ref().is_some_and(is_incremental));
        let mut seen: BTreeSet<&str> = others.map(|(name, _)| name.as_str()).collect();
        let mut views = Vec::new();
        for topic in consumed_inputs(view) {
            add_with_inputs(definitions, topic, &mut seen, &mut views);
        }

        let mut captured = BTreeSet::new();
        for reader in views.iter().map(|(_, it)| *it).chain([view]) {
            let tables = reader.tables.values().filter(|table| may_be_captured(table));
            captured.extend(tables.map(|table| table.topic.as_str()));
        }
        let sources = runner.source_units.read(&runner.monitoring, &captured, freshness).await?;

        let mut lineage = Self { definitions, views, sources, clocks: BTreeMap::new() };
        for (topic, source) in &lineage.sources {
            lineage.clocks.insert(topic.clone(), Clock::Source(source.pipe.clone()));
        }
        for (name, view) in &lineage.views {
            if let Some(clock) = lineage.clock(view) {
                lineage.clocks.insert((*name).to_owned(), clock);
            }
        }
        Ok(lineage)
    }

    /// The clock by which `view` numbers its output, if it commits at boundaries.
    fn clock(&self, view: &View) -> Option<Clock> {
        // A refresh is one transaction, which ends at the last stable offset.
        let is_scheduled = |topic: &str| {
            let writer = self.definitions.get(topic).and_then(|it| it.view.as_ref());
            writer.is_some_and(|it| it.refresh_ms.is_some())
        };
        let inputs = consumed_inputs(view);
        let clocks: BTreeSet<Option<&Clock>> =
            inputs.iter().map(|it| self.clocks.get(*it)).collect();

        match Vec::from_iter(clocks)[..] {
            [] | [None] if !inputs.iter().copied().any(is_scheduled) => None,
            // Rows that expire change the view between two units.
            [Some(only)] if view.keep_ms.is_none() => Some(only.clone()),
            _ => Some(Clock::View(view.application.clone())),
        }
    }

    fn has_own_clock(&self, view: &View) -> bool {
        self.clock(view).is_none_or(|it| it == Clock::View(view.application.clone()))
    }

    /// The open unit of a source's clock.
    fn newest(&self, clock: &Clock) -> Option<i64> {
        let Clock::Source(pipe) = clock else { return None };
        self.sources.values().find(|source| source.pipe == *pipe).map(|source| source.open)
    }

    /// The boundaries of each topic that has any now.
    async fn boundaries(&self, context: &StatementContext) -> Result<BTreeMap<&str, Boundaries>> {
        let mut found = BTreeMap::new();
        for (topic, source) in &self.sources {
            found.extend(source.boundaries.map(|it| (topic.as_str(), it)));
        }

        for &(name, view) in &self.views {
            let is_replacing = view.replacement.as_ref().is_some_and(|it| it.is_publishing);
            if is_replacing || !self.clocks.contains_key(name) {
                continue;
            }
            let inputs = common(consumed_inputs(view).into_iter().map(|it| found.get(it).copied()));
            let inputs = inputs.filter(|it| it.first <= it.open && !self.has_own_clock(view));
            found.extend(view_boundaries(context, view, inputs).await?.map(|it| (name, it)));
        }
        Ok(found)
    }
}

/// The boundaries of the topic of `view`. `inputs` are those of its inputs, if it has their clock.
///
/// A view commits nothing for units without records in its inputs. So once it has read them to
/// their ends, it has reached their boundaries, even if it sleeps.
async fn view_boundaries(
    context: &StatementContext,
    view: &View,
    inputs: Option<Boundaries>,
) -> Result<Option<Boundaries>> {
    let group = GroupId::new(view.application.as_str());
    let mut offsets = match context.admin().list_group_offsets(&group, None).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => return Ok(None),
        listed => listed?,
    };
    let topics = consumed_inputs(view);
    offsets.retain(|partition, _| topics.contains(partition.topic.as_str()));

    let first = offsets.values().next().and_then(|it| it.as_ref().ok());
    let progress = first.and_then(|it| OutputProgress::parse(&it.metadata));
    let Some(OutputProgress { boundaries: Some(own), is_held }) = progress else { return Ok(None) };
    let Some(inputs) = inputs.filter(|it| it.open > own.open && !is_held) else {
        return Ok(Some(own));
    };

    let mut partitions = Vec::new();
    for topic in topics {
        let Some(described) = context.describe(topic).await? else { return Ok(Some(own)) };
        let indexes = described.partitions.iter().map(|it| it.index);
        partitions.extend(indexes.map(|it| TopicPartition::new(described.name.clone(), it)));
    }
    let is_read = |(partition, end): (TopicPartition, i64)| matches!(offsets.get(&partition), Some(Ok(it)) if it.offset.get() >= end);
    let has_caught_up = context.high_watermarks(partitions).await?.into_iter().all(is_read);
    Ok(Some(if has_caught_up { own.extended_to(inputs) } else { own }))
}

impl FrontierFinder {
    async fn find(&mut self, run: u64) -> Result<Option<Frontier>> {
        let Self { runner, view, epoch, floors } = self;
        let definitions = Arc::clone(&runner.definitions.borrow());
        let lineage = Lineage::read(runner, &definitions, view, Freshness::AfterCommits).await?;
        let boundaries = lineage.boundaries(&runner.monitoring).await?;

        let now = (run, lineage.views.iter().map(|(_, it)| it.application.clone()).collect());
        if std::mem::replace(epoch, now) != *epoch {
            floors.clear();
        }
        let mut topics: BTreeMap<&Clock, Vec<&str>> = BTreeMap::new();
        for topic in consumed_inputs(view) {
            if let Some(clock) = lineage.clocks.get(topic) {
                topics.entry(clock).or_default().push(topic);
            }
        }

        let mut frontier = Frontier::default();
        for (clock, topics) in topics {
            let newest = lineage.newest(clock);
            let floor = Floor { open: newest.unwrap_or(0), first: None };
            let floor = floors.entry(clock.clone()).or_insert(floor);
            let newest = newest.unwrap_or(i64::MAX);
            let found = common(topics.iter().map(|it| boundaries.get(it).copied()));
            let Some(found) = found.and_then(|it| floor.raise(it, newest)) else { return Ok(None) };

            let limit = UnitLimit { open: found.open, newest };
            frontier.limits.extend(topics.into_iter().map(|it| (TopicName::new(it), limit)));
            frontier.shared = (!lineage.has_own_clock(view)).then_some(found);
        }
        Ok(Some(frontier))
    }
}

impl Floor {
    /// Returns those of `found` at which the view may stop, unless it has to wait. `newest` is
    /// below the floor if the source was restored from a backup.
    fn raise(&mut self, found: Boundaries, newest: i64) -> Option<Boundaries> {
        if found.open < found.first.max(self.open.min(newest)) {
            return None;
        }
        let first = self.first.unwrap_or(i64::MAX).min(found.open);
        *self = Self { open: found.open, first: Some(first) };
        Some(Boundaries { first: first.max(found.first), open: found.open })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_waits_until_its_inputs_share_a_boundary_that_it_has_not_passed() {
        let mut floor = Floor { open: 20, first: None };
        let mut raise = |inputs: [(i64, i64); 2], newest| {
            let inputs = inputs.into_iter().map(|(first, open)| Some(Boundaries { first, open }));
            floor.raise(common(inputs)?, newest).map(|it| (it.first, it.open))
        };

        assert_eq!(raise([(0, 25), (0, 19)], 25), None, "an earlier run may have read unit 19");
        assert_eq!(raise([(0, 25), (0, 22)], 25), Some((22, 22)));
        assert_eq!(raise([(0, 30), (0, 27)], 30), Some((22, 27)));
        assert_eq!(raise([(40, 40), (0, 35)], 40), None, "one input has merged units 30 to 39");
        assert_eq!(raise([(40, 42), (0, 41)], 42), Some((40, 41)));
        assert_eq!(raise([(0, 5), (0, 5)], 5), Some((5, 5)), "the source was restored");
    }
}
