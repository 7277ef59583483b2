//! The durable state of a `postgres` source, kept in the positions topic.

use std::collections::BTreeSet;

use keld_pipes::Item;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::connector_traits::SourceContext;
use crate::source_offsets::{PositionScope, Positions, to_value};

/// The key under which the source stores its [`WalPosition`] in the positions topic.
const POSITION_KEY: &str = "place";

/// The key under which the `postgres` source stores its replication slot, its server and the tables
/// that still need a snapshot. The WAL position has a separate key. Earlier Keld releases did not
/// write this one.
const SOURCE_KEY: &str = "source";

/// The position in PostgreSQL's WAL up to which changes have been written to topics.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(super) struct WalPosition {
    /// The LSN up to which changes are in topics: all PostgreSQL transactions that committed before
    /// it are fully written.
    pub(super) end: u64,
    /// The commit LSN of the PostgreSQL transaction whose changes are only partly written to
    /// topics.
    pub(super) at: u64,
    /// How many changes of the partly written PostgreSQL transaction are already in topics.
    pub(super) changes: u64,
}

/// The replication slot, server and pending snapshots of the `postgres` source, as stored under
/// [`SOURCE_KEY`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct SourceRecord {
    slot: Option<String>,
    server: Option<String>,
    split: u64,
    pending: BTreeSet<u32>,
}

/// A replication slot that the pipe has created or is about to create.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct SlotClaim {
    pub(super) name: String,
    /// The server's system identifier and the database, as `SYSTEM/DATABASE`.
    pub(super) server: String,
}

/// The durable state of the `postgres` source, and the transactional producer that stores it
/// atomically with the change records.
pub(super) struct Checkpoint<'a> {
    pub(super) ctx: &'a SourceContext,
    positions: Positions,
    /// How far the WAL has been written to topics. `None` until the initial snapshot is complete.
    pub(super) position: Option<WalPosition>,
    pub(super) claim: Option<SlotClaim>,
    /// The LSN from which the pipe's second, insert-only PostgreSQL publication is known to exist.
    /// `pgoutput` fails if it is asked for that publication while decoding a transaction that
    /// committed before the publication was created.
    pub(super) split_lsn: u64,
    /// OIDs of tables that still need a snapshot.
    pub(super) pending: BTreeSet<u32>,
    /// How many times tables have been added to `pending`, the set that needs a snapshot. A
    /// PostgreSQL snapshot is discarded if this count has changed since it was exported.
    pub(super) snapshot_requests: u64,
    /// Why the last table snapshot could not start, worded to end a warning message. Empty if it
    /// started.
    pub(super) snapshot_error: String,
}

impl<'a> Checkpoint<'a> {
    /// Fences the transactional producer of the pipe's previous instance, and reads the stored
    /// state of the `postgres` source.
    pub(super) async fn load(ctx: &'a SourceContext) -> Result<Self, String> {
        let (positions, stored) = Positions::begin(ctx, PositionScope::Cluster).await?;
        let corrupt = |error| format!("the pipe's stored position is invalid: {error}");
        let position = stored.get(POSITION_KEY).map(WalPosition::deserialize);
        let source = stored.get(SOURCE_KEY).map(SourceRecord::deserialize);
        let source = source.transpose().map_err(corrupt)?.unwrap_or_default();
        Ok(Self {
            ctx,
            positions,
            position: position.transpose().map_err(corrupt)?,
            claim: source.slot.zip(source.server).map(|(name, server)| SlotClaim { name, server }),
            split_lsn: source.split,
            pending: source.pending,
            snapshot_requests: 0,
            snapshot_error: String::new(),
        })
    }

    /// Writes records to topics without changing the stored WAL position or other source state.
    pub(super) async fn write(&mut self, items: Vec<Item>) -> Result<(), String> {
        self.positions.write(self.ctx, items, Vec::new()).await
    }

    /// Writes change records and the WAL position that follows them in one Kafka transaction.
    pub(super) async fn advance(
        &mut self,
        items: Vec<Item>,
        position: WalPosition,
    ) -> Result<(), String> {
        self.position = Some(position);
        self.positions.write(self.ctx, items, vec![self.position_entry()]).await
    }

    fn position_entry(&self) -> (String, Option<Value>) {
        (POSITION_KEY.to_owned(), self.position.as_ref().map(to_value))
    }

    /// Stores the source's WAL position, replication slot and pending table snapshots in one Kafka
    /// transaction.
    pub(super) async fn save(&mut self) -> Result<(), String> {
        let source = to_value(&SourceRecord {
            slot: self.claim.as_ref().map(|claim| claim.name.clone()),
            server: self.claim.as_ref().map(|claim| claim.server.clone()),
            split: self.split_lsn,
            pending: self.pending.clone(),
        });
        let entries = vec![self.position_entry(), (SOURCE_KEY.to_owned(), Some(source))];
        self.positions.write(self.ctx, Vec::new(), entries).await
    }

    /// Discards the stored WAL position, so that the source takes a new snapshot of all tables.
    pub(super) async fn reset(&mut self, reason: &str) -> Result<(), String> {
        (self.split_lsn, self.pending) = (0, BTreeSet::new());
        if self.position.take().is_none() {
            return Ok(());
        }
        tracing::warn!(
            pipe = self.ctx.pipe.name,
            "{reason}: taking a new snapshot of all tables; rows deleted meanwhile get no event"
        );
        self.save().await
    }

    /// Marks the tables `oids` as needing a snapshot. Does nothing before the initial snapshot,
    /// which reads all tables anyway.
    pub(super) async fn request_snapshot(&mut self, oids: Vec<u32>) -> Result<(), String> {
        if self.position.is_none() || oids.is_empty() {
            return Ok(());
        }
        self.pending.extend(oids);
        self.snapshot_requests += 1;
        self.save().await
    }
}
