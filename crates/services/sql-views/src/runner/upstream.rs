//! Passes the progress of views on to the streams that read them. A stream never repeats a lookup,
//! and must not close a window before its rows are written.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use datafusion::common::runtime::SpawnedTask;
use keld_sql_engine::definitions::{self, Definitions, View};
use keld_sql_engine::table::RowSource;
use keld_sql_engine::{ErrorKind, Result, StatementContext};
use keld_streams::Topology;
use keld_transport::timer;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use crate::operators::input_guard::{InputGuard, InputOffsets};
use crate::statements::{add_with_inputs, consumed_inputs, wait_for_inputs, wait_until_caught_up};
use crate::status::Statuses;

/// Views by name, each after the ones that it reads.
type Chain = Vec<(String, View)>;

/// The views before a stream, which have caught up.
pub(super) struct Upstream {
    context: Arc<StatementContext>,
    definitions: Definitions,
    /// The topics that the stream consumes.
    inputs: Vec<String>,
    /// The views behind its lookup tables, and the ends that its inputs had before they caught up.
    joined: Chain,
    covered: InputOffsets,
}

/// A stream's view of the one that writes its input `topic`.
struct Writer {
    topic: String,
    chain: Chain,
    statuses: Statuses,
}

impl Upstream {
    /// Waits for the views that the stream `name` reads.
    pub(super) async fn caught_up(
        context: &Arc<StatementContext>,
        name: &str,
        view: &View,
    ) -> Result<Self> {
        let inputs: Vec<String> = consumed_inputs(view).into_iter().map(str::to_owned).collect();
        let lookups: Vec<String> = view
            .tables
            .values()
            .filter(|it| it.rows != RowSource::Records)
            .map(|it| it.topic.clone())
            .collect();

        let joined = chain(context.definitions().await?, &lookups);
        let covered = match joined.is_empty() {
            true => InputOffsets::new(),
            false => settled_ends(context, &inputs, &joined).await?,
        };
        wait_for_inputs(context, name, &view.tables).await?;

        // Those views may have been rebuilt in the meantime.
        let definitions = definitions::read(context).await?.valid;
        let joined = chain(&definitions, &lookups);
        Ok(Self { context: Arc::clone(context), definitions, inputs, joined, covered })
    }

    /// Makes the watermark of each input wait for the view that writes it.
    pub(super) fn hold_watermarks(&self, topology: &Topology) {
        for topic in &self.inputs {
            let chain = chain(&self.definitions, std::slice::from_ref(topic));
            if chain.is_empty() {
                continue;
            }

            let writer = Writer { topic: topic.clone(), chain, statuses: Statuses::default() };
            let writer = Arc::new(Mutex::new(writer));
            let context = Arc::clone(&self.context);
            let runtime = Handle::current();
            topology.await_writer(topic, move || {
                let _runtime = runtime.enter();
                let task = SpawnedTask::spawn(progress(Arc::clone(&context), Arc::clone(&writer)));
                async move { task.join().await.ok().flatten() }
            });
        }
    }

    /// Makes each new record wait for the joined views. That happens within a transaction, so after
    /// `timeout` the stream restarts, and waits outside one.
    pub(super) fn hold_lookups(self, guard: &InputGuard, timeout: Duration) {
        let Self { context, inputs, joined, covered, .. } = self;
        if joined.is_empty() {
            return;
        }

        let shared = Arc::new((inputs, joined));
        guard.await_lookups(
            Box::new(move || {
                Box::pin(await_joined(Arc::clone(&context), Arc::clone(&shared), timeout))
            }),
            covered,
        );
    }
}

/// The incremental views that write `topics`, with those before them.
fn chain(definitions: &Definitions, topics: &[String]) -> Chain {
    let scheduled = definitions
        .iter()
        .filter(|(_, it)| it.view.as_ref().is_some_and(|it| it.refresh_ms.is_some()));
    let mut seen: BTreeSet<&str> = scheduled.map(|(name, _)| name.as_str()).collect();
    let mut order = Vec::new();
    for topic in topics {
        add_with_inputs(definitions, topic, &mut seen, &mut order);
    }
    order.into_iter().map(|(name, view)| (name.to_owned(), view.clone())).collect()
}

/// The ends of `inputs`. The transactions below them are then also visible to the `joined` views.
async fn settled_ends(
    context: &StatementContext,
    inputs: &[String],
    joined: &Chain,
) -> Result<InputOffsets> {
    let mut ends = InputOffsets::new();
    for topic in inputs {
        let ranges = context.offsets_now(topic).await?.ranges;
        ends.insert(
            topic.clone(),
            ranges.iter().map(|it| (it.partition.partition.get(), it.end)).collect(),
        );
    }
    for (_, view) in joined {
        for topic in consumed_inputs(view) {
            context.await_transactions(topic).await?;
        }
    }
    Ok(ends)
}

async fn await_joined(
    context: Arc<StatementContext>,
    shared: Arc<(Vec<String>, Chain)>,
    timeout: Duration,
) -> Result<InputOffsets> {
    let (inputs, joined) = &*shared;
    let wait = async {
        let ends = settled_ends(&context, inputs, joined).await?;
        await_chain(&context, joined).await.map(|()| ends)
    };
    let clock = &*context.client().env().clock;
    let waited = timer::until(clock, clock.monotonic() + timeout, wait).await;
    waited
        .unwrap_or_else(|_| Err(ErrorKind::Cluster.error("a view that the stream joins is behind")))
}

async fn await_chain(context: &StatementContext, chain: &Chain) -> Result<()> {
    for (name, view) in chain {
        wait_until_caught_up(context, name, view).await?;
    }
    Ok(())
}

/// The function of [`Topology::await_writer`].
async fn progress(context: Arc<StatementContext>, writer: Arc<Mutex<Writer>>) -> Option<i64> {
    let mut writer = writer.lock().await;
    let result = writer.progress(&context).await;
    if let Err(error) = &result {
        tracing::warn!(%error, topic = writer.topic, "windows stay open until their input has caught up");
    }

    let time = result.ok().flatten();
    if time.is_none() {
        // A view of the chain may have been replaced.
        let definitions = definitions::read(&context).await.ok()?.valid;
        writer.chain = chain(&definitions, std::slice::from_ref(&writer.topic));
    }
    time
}

impl Writer {
    async fn progress(&mut self, context: &StatementContext) -> Result<Option<i64>> {
        if self.chain.iter().any(|(_, view)| may_hold_rows(view)) {
            self.statuses.catch_up(context).await?;
        }
        // The time is taken first, so that the wait covers the results before it.
        let time = self.reached_ms(context.client().env().clock.wall_ms());
        await_chain(context, &self.chain).await?;
        Ok(time)
    }

    /// The event time before which the chain holds no result back.
    fn reached_ms(&self, now_ms: i64) -> Option<i64> {
        let mut reached: BTreeMap<&str, i64> = BTreeMap::new();
        for (name, view) in &self.chain {
            let inputs =
                consumed_inputs(view).into_iter().filter_map(|it| reached.get(it).copied());
            let mut time = inputs.min().unwrap_or(i64::MAX);
            if may_hold_rows(view) {
                let runners = self.statuses.live(&view.application, now_ms).into_iter();
                time = runners
                    .filter_map(|it| Some(it.progress_ms?.min(time).saturating_sub(it.delay_ms)))
                    .min()?;
            }
            reached.insert(name.as_str(), time);
        }
        Some(reached.get(self.topic.as_str()).copied().unwrap_or(i64::MAX))
    }
}

fn may_hold_rows(view: &View) -> bool {
    !view.is_materialized && !view.repartition_topics.is_empty()
}
