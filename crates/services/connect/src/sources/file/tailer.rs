//! The loop of the `file` source: scan for files, read them, and commit records with positions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use keld_pipes::{Change, EDITION, Extraction, FileActivity, InputGap};
use keld_transport::timer;

use super::catalog::{Catalog, Now};
use super::decoder::Batch;
use super::patterns::{Glob, Patterns};
use super::record_format::RecordFormat;
use crate::config_store::PipeStore;
use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::source_offsets::{PositionScope, Positions};
use crate::status::PipeState;

/// The poll interval while no file has new data.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How many times the open files may be replaced by waiting ones for one transaction.
const PASSES_MAX: usize = 16;

/// How many lines must be unparsed before the pipe's status says so.
const UNPARSED_MIN: u64 = 10;

/// The input under which the pipe's stored gaps have an entry until the user accepts its losses.
const GAP_INPUT: &str = "files";

struct Tailer<'a> {
    ctx: &'a SourceContext,
    store: Option<PipeStore>,
    lines: u64,
    unparsed: u64,
    /// The last failure and warning that were logged.
    logged: [String; 2],
}

pub(super) async fn run(ctx: SourceContext) -> Result<Infallible, PipeError> {
    let format = Arc::new(RecordFormat::new(&ctx.options, &ctx.pipe.steps)?);
    let patterns = Patterns {
        globs: ctx.options.list("paths").map(Glob::parse).collect::<Result<_, _>>()?,
        folders: ctx.worker.folders.clone(),
        reads_all_archives: ctx.options.text("gzip") == "all",
        ratio_max: format.ratio_max,
    };
    if ctx.options.is("infer.types") && ctx.pipe.subject().is_some() {
        ctx.report.warn("source.infer.types has no effect, because a schema gives the types");
    }

    let (mut positions, stored) = Positions::begin(&ctx, PositionScope::Worker).await?;
    let is_from_end = ctx.options.text("from") == "end";
    let has_default_gzip =
        ["source.gzip", EDITION].map(|it| ctx.pipe.chosen().get(it)) == [None; 2];
    let mut tailer =
        Tailer { ctx: &ctx, store: None, lines: 0, unparsed: 0, logged: Default::default() };
    let stored = (stored, positions.stored_ms);
    let start = (is_from_end, has_default_gzip);
    let mut catalog = Box::new(Catalog::new(patterns, format, stored, start, tailer.now()));

    let mut scanned_at = Duration::ZERO;
    loop {
        // A rotation is followed up at once, unless scans are expensive.
        let interval = catalog.scan_interval() / if catalog.needs_scan { 10 } else { 1 };
        if catalog.skipped.is_some() || tailer.now().monotonic >= scanned_at + interval {
            (catalog, ()) = tailer.blocking(catalog, Catalog::scan).await?;
            scanned_at = tailer.now().monotonic;
            tailer.review_losses(&mut catalog).await;
            tailer.report(&mut catalog);
        }
        // Files that `source.from=end` skips are stored together with the mark of the first run.
        if catalog.skipped.is_some() {
            continue;
        }

        let mut batch = Batch::default();
        let mut has_read = false;
        for _ in 0..PASSES_MAX {
            (batch.now, batch.now_ns) = (tailer.now().monotonic, ctx.now_ns());
            (catalog, has_read) = tailer.blocking(catalog, Catalog::read).await?;
            catalog.emit(&mut batch);
            if batch.is_full() || !has_read || catalog.queue.is_empty() {
                break;
            }
        }

        tailer.lines += batch.lines;
        tailer.unparsed += batch.unparsed;
        if let Some(warning) = &batch.warning {
            ctx.report.warn(warning);
        }
        let changes = catalog.take_changes();
        if !batch.items.is_empty() || !changes.is_empty() {
            positions.write(&ctx, batch.items, changes).await?;
        } else if !has_read {
            timer::sleep(&*ctx.worker.env.clock, POLL_INTERVAL).await;
        }
    }
}

impl Tailer<'_> {
    fn now(&self) -> Now {
        let clock = &self.ctx.worker.env.clock;
        Now { monotonic: clock.monotonic(), wall_ms: clock.wall_ms() }
    }

    /// Runs `work` on the blocking pool.
    fn blocking<T: Send + 'static>(
        &self,
        mut catalog: Box<Catalog>,
        work: fn(&mut Catalog, Now) -> T,
    ) -> impl Future<Output = Result<(Box<Catalog>, T), PipeError>> {
        let (ctx, now) = (self.ctx, self.now());
        async move {
            let _wait = ctx.report.wait_for("the file system");
            let work = move || {
                let result = work(&mut catalog, now);
                (catalog, result)
            };
            let result = ctx.worker.env.block("read files", work).await;
            result.ok_or_else(|| PipeError::unavailable("internal error while reading files"))
        }
    }

    /// Stores a gap for new losses, and forgets the earlier ones once the user has deleted it.
    async fn review_losses(&mut self, catalog: &mut Catalog) {
        let now = self.now();
        let reported: Vec<_> = catalog.losses(now).map(|(_, it)| it.position.is_reported).collect();
        if reported.is_empty() {
            return;
        }

        let SourceContext { worker, pipe, .. } = self.ctx;
        let store = self.store.get_or_insert_with(|| PipeStore::without_statuses(&worker.client));
        // `keld pipe run` stores no gap, so it only logs a loss.
        let is_read = match store.catch_up(Duration::ZERO).await {
            Ok(_) => true,
            Err(error) => error.is_topic_denied(),
        };
        let gaps = store.state().gaps.get(&pipe.name);
        if is_read && !gaps.is_some_and(|gaps| gaps.contains_key(GAP_INPUT)) {
            catalog.settle_losses(true, now);
        }

        if reported.contains(&false) {
            let (topic, gap) = (GAP_INPUT.to_owned(), InputGap::default());
            match store.note(&Change::Gap { pipe: pipe.name.clone(), topic, gap }).await {
                Ok(()) => catalog.settle_losses(false, now),
                Err(error) => tracing::warn!(pipe = pipe.name, %error, "cannot store a gap"),
            }
        }
    }

    fn report(&mut self, catalog: &mut Catalog) {
        let SourceContext { pipe, report, .. } = self.ctx;
        if let Some(hint) =
            catalog.hint.take().filter(|_| !pipe.settings.contains_key("source.format"))
        {
            report.warn(&hint);
        }

        let failure = catalog.failure(&pipe.name, self.now());
        let is_unparsed = catalog.format.logs.extraction == Extraction::Full
            && self.unparsed >= UNPARSED_MIN
            && self.unparsed * 2 > self.lines;
        let unparsed = "most lines have neither a time nor a level: try them with `keld pipe test`, and add a `parse` step";
        let warning = catalog.warning().or(is_unparsed.then_some(unparsed)).unwrap_or_default();

        let messages = [failure.clone().unwrap_or_default(), warning.to_owned()];
        let [logged_failure, logged_warning] = std::mem::replace(&mut self.logged, messages);
        if let Some(failure) = failure.as_ref().filter(|it| **it != logged_failure) {
            tracing::error!(pipe = pipe.name, "{failure}");
        }
        if !warning.is_empty() && warning != logged_warning {
            tracing::warn!(pipe = pipe.name, "{warning}");
        }

        let in_sight = catalog.generations.values().filter(|it| it.location.is_some());
        report.differs(failure);
        report.warn_of_input(warning);
        report.follows(FileActivity {
            matched: in_sight.clone().filter(|it| it.is_named).count(),
            lag_bytes: in_sight.map(|it| it.position.unread).sum(),
            unparsed: self.unparsed,
        });
        report.is(PipeState::Running, "");
    }
}
