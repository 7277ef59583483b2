//! Indexes that find the rows of one key without a scan (`docs/design/lookups.md`).
//!
//! A server builds an index at the first lookup in a table. Whenever an index cannot give the result
//! of a scan, the lookup gets `None`, and scans.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use keld_client::Client;
use keld_env::Monotonic;
use keld_record::Record;
use keld_transport::timer;
use parking_lot::Mutex;

use crate::table::{RowSource, TableSpec};
use crate::{Planned, Result, Settings, StatementContext};
use index::Index;
use store::Stores;

mod contents;
mod index;
mod key_columns;
mod key_form;
mod store;
mod tail;

pub(crate) use contents::Found;
pub(crate) use key_columns::{Key, KeyColumns, equality};
pub use key_form::{KeyForm, KeySearch};

/// Each index buffers changes in memory. Further tables are scanned.
const INDEXES_MAX: usize = 32;

/// An index without a lookup for this long gives way to a new one.
const EVICTABLE_AFTER: Duration = Duration::from_secs(60);

/// An index without a lookup for this long is deleted.
const UNUSED_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How often the server fetches for an index that has no lookups, so that it notices an erasure.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(5);

/// An index that has not been shown to be valid for this long is deleted.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(60);

/// How long an abandoned index is remembered, so that not every query builds it again.
const ABANDONED_MAX: Duration = Duration::from_secs(10 * 60);

/// How long after a fetch of its own a session may share those of others.
const AUTHORIZATION_MAX: Duration = Duration::from_secs(1);

/// How much older than a compiled lookup in a view its round may be. A view is behind its inputs anyway.
const VIEW_ROUND_AGE_MAX: Duration = Duration::from_millis(10);

/// The indexes of one server.
pub struct KeyIndexes {
    stores: Arc<Stores>,
    /// The server's own connections.
    connections: Arc<StatementContext>,
    /// Each index with its [`identity`].
    indexes: Mutex<Vec<(TableSpec, Arc<Index>)>>,
    /// When a statement of this server last read the cluster by other means.
    last_read: Mutex<Monotonic>,
}

/// One user's lookups in one table.
#[derive(Clone, Debug)]
pub(crate) struct KeyReader {
    indexes: Arc<KeyIndexes>,
    table: Arc<TableSpec>,
    pub(crate) columns: KeyColumns,
    index: Weak<Index>,
    authorized_until: Option<Monotonic>,
}

impl KeyIndexes {
    /// Keeps indexes in `directory`, and follows their topics as `client` between lookups.
    pub fn new(directory: PathBuf, client: &Client) -> Arc<Self> {
        Arc::new(Self {
            stores: Arc::new(Stores::new(directory)),
            connections: StatementContext::new(client, Settings::default()),
            indexes: Mutex::default(),
            last_read: Mutex::new(Monotonic::ZERO),
        })
    }

    /// Makes later lookups see all that a statement has seen. It must be called before the statement
    /// sends a result.
    pub fn note_read(&self) {
        let mut last_read = self.last_read.lock();
        *last_read = self.connections.client().env().clock.monotonic();
    }

    /// Lets `planned` use the indexes. They have only the current rows, so a query must scan if it
    /// reads several tables at one snapshot, or at that of its transaction block.
    pub fn offer(self: &Arc<Self>, context: &StatementContext, planned: &mut Planned) {
        let mut scans = 0;
        let counted = planned.plan.apply_with_subqueries(|node| {
            scans += usize::from(matches!(node, LogicalPlan::TableScan(_)));
            Ok(TreeNodeRecursion::Continue)
        });
        if counted.is_ok() && scans == 1 && may_use_indexes(context.settings()) {
            planned.state.config_mut().set_extension(Arc::clone(self));
        }
    }

    /// The index of `table` by `columns`, unless the server has too many.
    fn open(self: &Arc<Self>, table: &Arc<TableSpec>, columns: &KeyColumns) -> Option<Arc<Index>> {
        let identity = identity(table, columns);
        let mut indexes = self.indexes.lock();
        if let Some((_, index)) = indexes.iter().find(|(known, _)| *known == identity) {
            return Some(Arc::clone(index));
        }

        let now = self.connections.client().env().clock.monotonic();
        if indexes.len() >= INDEXES_MAX {
            let usages = indexes.iter().map(|(_, index)| *index.usage.lock()).enumerate();
            let unused =
                usages.filter(|(_, it)| it.is_abandoned || it.used + EVICTABLE_AFTER < now);
            let (oldest, _) = unused.min_by_key(|(_, it)| it.used)?;
            indexes.swap_remove(oldest);
        }
        let index = Arc::new(Index::new(table, columns, &self.stores, now));
        indexes.push((identity, Arc::clone(&index)));
        tokio::spawn(Arc::clone(self).follow(Arc::downgrade(&index)));
        Some(index)
    }

    /// Keeps an index current while it has no lookups, and deletes it in the end.
    async fn follow(self: Arc<Self>, index: Weak<Index>) {
        let clock = &*self.connections.client().env().clock;
        loop {
            timer::sleep(clock, FOLLOW_INTERVAL).await;
            let Some(index) = index.upgrade() else { return };
            let usage = *index.usage.lock();
            let now = clock.monotonic();

            let unconfirmed_max = if usage.is_abandoned { ABANDONED_MAX } else { UNCONFIRMED_MAX };
            if usage.used + UNUSED_MAX < now || usage.confirmed + unconfirmed_max < now {
                self.indexes.lock().retain(|(_, it)| !Arc::ptr_eq(it, &index));
                return;
            }
            if usage.is_abandoned || usage.confirmed + FOLLOW_INTERVAL / 2 < now {
                index.find(&self.connections, None, now, &mut false).await;
            }
        }
    }
}

impl fmt::Debug for KeyIndexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyIndexes").finish_non_exhaustive()
    }
}

pub(crate) fn may_use_indexes(settings: &Settings) -> bool {
    !settings.disable_pushdown && !settings.is_repeatable
}

/// The part of `table` that decides the contents of an index by `columns`.
fn identity(table: &TableSpec, columns: &KeyColumns) -> TableSpec {
    TableSpec {
        name: String::new(),
        columns: columns.fields().iter().map(|index| table.columns[*index].clone()).collect(),
        source_kinds: Default::default(),
        reads_local_times: false,
        numeral_columns: Vec::new(),
        mixed_fields: Default::default(),
        ..table.clone()
    }
}

async fn load_schemas(
    context: &StatementContext,
    table: &TableSpec,
    records: &[Record],
) -> Result<()> {
    loop {
        let missing = context.schemas().missing_for(table, records.iter());
        if missing.is_empty() {
            return Ok(());
        }
        Box::pin(context.schemas().load(missing)).await?;
    }
}

impl KeyReader {
    pub(crate) fn new(
        indexes: Arc<KeyIndexes>,
        table: &Arc<TableSpec>,
        columns: KeyColumns,
    ) -> Self {
        let table = Arc::clone(table);
        Self { indexes, table, columns, index: Weak::new(), authorized_until: None }
    }

    /// The time up to which a compiled lookup that begins `now` must see the committed records.
    pub(crate) fn oldest_allowed(&self, now: Monotonic) -> Monotonic {
        match self.table.rows {
            RowSource::View => {
                now.saturating_sub(VIEW_ROUND_AGE_MAX).max(*self.indexes.last_read.lock())
            }
            _ => now,
        }
    }

    /// Finds `key` among all records that were committed before `since`, and loads their schemas.
    /// `context` has the user's connections.
    pub(crate) async fn find(
        &mut self,
        context: &StatementContext,
        key: &Key,
        since: Monotonic,
    ) -> Result<Option<Found>> {
        let index = self.index.upgrade().or_else(|| self.indexes.open(&self.table, &self.columns));
        let Some(index) = index else { return Ok(None) };
        self.index = Arc::downgrade(&index);

        let now = context.client().env().clock.monotonic();
        let was_authorized = self.authorized_until.take_if(|until| now < *until);
        let mut is_authorized = was_authorized.is_some();
        let Some(found) = index.find(context, Some(key), since, &mut is_authorized).await else {
            return Ok(None);
        };
        self.authorized_until = was_authorized.or(Some(now + AUTHORIZATION_MAX));
        index.usage.lock().used = now;

        for (_, record) in &found.records {
            load_schemas(context, &self.table, std::slice::from_ref(record)).await?;
        }
        Ok(Some(found))
    }
}
