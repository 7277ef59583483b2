//! Keeps the compiled form of a statement that looks up a key.

use std::sync::Arc;
use std::time::Duration;

use datafusion::common::ScalarValue;
use keld_sql_engine::statement::Query;
use keld_sql_engine::{KeyIndexes, Planned, PreparedLookup, Result, Rows, StatementContext};
use parking_lot::Mutex;

/// How long a statement that was no lookup is not compiled again. Its table may have been empty.
const COMPILE_INTERVAL: Duration = Duration::from_secs(5);

/// A session's access to the server's indexes.
#[derive(Clone)]
pub(crate) struct Indexes {
    pub(crate) shared: Arc<KeyIndexes>,
    /// The user's connections for compiled lookups. They open on first use, and then stay open.
    pub(crate) connections: Arc<StatementContext>,
}

/// The compiled lookup of one prepared statement.
#[derive(Default)]
pub(crate) struct LookupCache(Mutex<State>);

#[derive(Default)]
enum State {
    /// Most statements run only once, so the first execution compiles nothing.
    #[default]
    New,
    /// The next execution from this time on is compiled, in milliseconds of the monotonic clock.
    Due(u128),
    Compiled(Box<PreparedLookup>),
}

impl LookupCache {
    /// Whether the statement is compiled for the settings of `context`.
    pub(crate) fn is_ready(&self, context: &StatementContext) -> bool {
        matches!(&*self.0.lock(), State::Compiled(lookup) if lookup.fits(context.settings()))
    }

    /// Runs a statement that [is ready](Self::is_ready). Returns `None` if it must be planned.
    pub(crate) async fn run(
        &self,
        context: &Arc<StatementContext>,
        values: &[ScalarValue],
    ) -> Result<Option<Rows>> {
        let state = std::mem::replace(&mut *self.0.lock(), State::Due(0));
        let State::Compiled(mut lookup) = state else { return Ok(None) };

        let tables = Arc::clone(lookup.tables());
        let warnings = async { Box::pin(keld_sql_views::warn_about_views(context, &tables)).await };
        let rows = context.within_timeout(lookup.run(context, values, warnings)).await;
        *self.0.lock() = State::Compiled(lookup);
        Ok(rows?.map(|rows| Rows::of_batch(context, rows)))
    }

    /// Notes an execution that was `planned`, and compiles the statement if it repeats.
    pub(crate) async fn note(
        &self,
        indexes: Option<&Indexes>,
        context: &StatementContext,
        query: &Query,
        planned: &Planned,
        values: &[ScalarValue],
    ) {
        let Some(Indexes { shared, connections }) = indexes.filter(|_| !self.is_ready(context))
        else {
            return;
        };
        let now_ms = context.client().env().clock.monotonic().as_millis();
        match &mut *self.0.lock() {
            state @ State::New => return *state = State::Due(0),
            State::Due(due_ms) if now_ms < *due_ms => return,
            _ => {}
        }

        let compiling =
            PreparedLookup::compile((shared, connections), context, query, planned, values);
        // The planned query reports any error that matters.
        *self.0.lock() = match Box::pin(context.within_timeout(compiling)).await {
            Ok(Some(lookup)) => State::Compiled(Box::new(lookup)),
            Ok(None) | Err(_) => State::Due(now_ms + COMPILE_INTERVAL.as_millis()),
        };
    }
}
