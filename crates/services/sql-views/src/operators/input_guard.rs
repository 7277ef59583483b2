//! Stops a view before it processes records that it would get wrong.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use keld_definitions::sql::APPLICATION_PREFIX;
use keld_sql_engine::table::TableSpec;
use keld_sql_engine::{ErrorKind, Result, SqlError};
use keld_streams::{ErrorResponse, InputRecord, Topology};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::look_ahead::LaterRecords;

/// The end offset of each partition, by topic.
pub(crate) type InputOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

/// Waits for the views that a stream joins. Returns the ends that its inputs had before that.
pub(crate) type AwaitLookups =
    Box<dyn Fn() -> BoxFuture<'static, Result<InputOffsets>> + Send + Sync>;

/// Why the operators cannot continue.
#[derive(Clone, Debug)]
pub(crate) enum Interruption {
    /// A new start can continue.
    Restart(String),
    /// A column that the view reads has changed at its source.
    ColumnChanged { cause: String, is_declared: bool },
    /// The record at `position` cannot be processed, or else a row that the view has computed.
    BadRecord { position: Option<String>, reason: String },
    /// An input has lost records that the next row may depend on, for this cause.
    LostRecords(String),
    /// The next row would be wrong. The text has the cause and the next step.
    Failed(String),
    /// A record needs the wider types of this table.
    Widened { cause: String, table: Arc<TableSpec> },
}

/// The link between a view's sources and its runner.
#[derive(Default)]
pub(crate) struct InputGuard {
    pub(super) interruption: watch::Sender<Option<Interruption>>,
    /// With the offsets below which no record has to wait again.
    pub(super) lookups: OnceLock<(AwaitLookups, Mutex<InputOffsets>)>,
}

/// The checks that one source has passed since the view started.
#[derive(Default)]
pub(crate) struct PassedChecks {
    pub(super) format: AtomicBool,
    /// The newest snapshots whose stored types, and whose rows, have been compared.
    pub(super) types: AtomicI64,
    pub(super) fields: AtomicI64,
    pub(super) later: Mutex<Option<LaterRecords>>,
}

impl InputGuard {
    pub(crate) fn await_lookups(&self, wait: AwaitLookups, covered: InputOffsets) {
        self.lookups.get_or_init(|| (wait, Mutex::new(covered)));
    }

    pub(crate) async fn interrupted(&self) -> Interruption {
        let mut changes = self.interruption.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            if let Some(interruption) = current {
                return interruption;
            }
            // `self` holds the sender, so the channel cannot close.
            changes.changed().await.ok();
        }
    }

    /// Makes the first failure of a record interrupt the view, instead of becoming a dead letter.
    pub(crate) fn stop_at_bad_records(self: &Arc<Self>, topology: &Topology) {
        let guard = Arc::clone(self);
        topology.on_error(move |reason, record| {
            let input = record.filter(|it| !it.topic.starts_with(APPLICATION_PREFIX));
            let position = input.map(|InputRecord { topic, partition, offset, .. }| {
                position(topic, partition, offset)
            });
            guard.interrupt(Interruption::BadRecord { position, reason: reason.to_owned() });
            ErrorResponse::Stop
        });
    }

    /// The first interruption counts, because later ones can be its effects.
    pub(super) fn interrupt(&self, interruption: Interruption) -> SqlError {
        self.interruption.send_modify(|first| *first = first.take().or(Some(interruption)));
        stopping()
    }
}

pub(super) fn position(topic: &str, partition: i32, offset: i64) -> String {
    format!("topic {topic}, partition {partition}, offset {offset}")
}

/// An error that aborts the transaction, and blames no record.
pub(super) fn stopping() -> SqlError {
    ErrorKind::Cluster.error("the view is stopping")
}
