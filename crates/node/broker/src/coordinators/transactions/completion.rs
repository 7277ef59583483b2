//! Completes prepared transactions: writes their markers, then the completion record.
//!
//! Each shard is polled for pending markers while this node serves it. After it is unloaded, the
//! next leader takes over.

use super::commit_notes::{CommitNotes, needs_note};
use super::markers::Markers;
use crate::common::node_context::NodeContext;
use crate::controller_client::ProducerIds;
use crate::coordinators::coordinator_runtime::{Shard, Shards};
use keld_coordinator::{
    EndedTransaction, PendingMarkers, TransactionReply, TransactionShard, TransactionVersion,
};
use keld_metadata::Feature;
use keld_replication::TransactionMarker;
use keld_types::{ErrorCode, PartitionIndex};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// Backoff between attempts to write the record that marks a transaction as complete in
/// `__transaction_state`.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// The background task that completes committing and aborting transactions: it writes their
/// markers, then records them as complete in `__transaction_state`.
#[derive(Debug)]
pub(super) struct CompletionTask {
    pub(super) node_context: Arc<NodeContext>,
    pub(super) shards: Arc<Shards<TransactionShard>>,
    pub(super) producer_ids: Arc<ProducerIds>,
    pub(super) markers: Arc<Markers>,
    pub(super) notes: Arc<CommitNotes>,
    /// Notified when a transaction completes.
    pub(super) ended: Arc<Notify>,
}

impl CompletionTask {
    /// Starts one task per loaded shard of the transaction coordinator, which completes that
    /// shard's transactions. Runs until the node stops.
    pub(super) async fn run(self: Arc<Self>) {
        let mut served: BTreeMap<PartitionIndex, Weak<Shard<TransactionShard>>> = BTreeMap::new();
        loop {
            for shard in self.shards.all() {
                let this_one = Arc::downgrade(&shard);
                let known = served.get(&shard.index());
                if shard.is_loading() || known.is_some_and(|known| known.ptr_eq(&this_one)) {
                    continue;
                }
                served.insert(shard.index(), this_one);
                let task = Arc::clone(&self).serve(shard);
                self.node_context.env.spawn.spawn("transactions of a shard", Box::pin(task));
            }
            tokio::select! {
                biased;
                () = self.node_context.stopped() => return,
                () = self.shards.common.loaded.notified() => {}
            }
        }
    }

    async fn serve(self: Arc<Self>, shard: Arc<Shard<TransactionShard>>) {
        let common = &self.shards.common;
        // The level may have changed while the shard was loading.
        let level = self.node_context.image().features.level(Feature::TRANSACTION_VERSION);
        shard.touch(common, |machine, _| machine.set_level(level)).ok();
        loop {
            let asked = shard.ask(common, |machine, token, _| machine.fetch_pending_markers(token));
            // Any other reply means that this node lost the shard.
            let TransactionReply::PendingMarkers(errands) = asked.reply().await else { return };
            let PendingMarkers { ended, needs_producer_id } = errands;
            let spawn = &self.node_context.env.spawn;
            if needs_producer_id {
                let task = Arc::clone(&self).supply_producer_id(Arc::clone(&shard));
                spawn.spawn("producer id of a timeout", Box::pin(task));
            }
            for transaction in ended {
                let task = Arc::clone(&self).end(Arc::clone(&shard), transaction);
                spawn.spawn("end of a transaction", Box::pin(task));
            }
        }
    }

    /// Allocates a new producer id for a transaction coordinator shard that needs one. On failure
    /// the shard asks again at its next periodic check.
    async fn supply_producer_id(self: Arc<Self>, shard: Arc<Shard<TransactionShard>>) {
        if let Ok(id) = self.producer_ids.next().await {
            let common = &self.shards.common;
            let asked =
                shard.ask(common, |machine, token, now| machine.take_producer_id(id, token, now));
            asked.reply().await;
        }
    }

    async fn end(self: Arc<Self>, shard: Arc<Shard<TransactionShard>>, it: EndedTransaction) {
        let marker = TransactionMarker {
            producer_id: it.producer.id,
            producer_epoch: it.producer.epoch,
            committed: it.committed,
            coordinator_epoch: shard.leader_epoch().get(),
            has_own_epoch: it.version == TransactionVersion::V2,
        };
        let is_served = || shard.look(|_| ()).is_ok();
        let mut announcement = None;
        if it.committed && needs_note(&self.node_context.image(), &it.partitions) {
            if !Box::pin(self.notes.store(marker, &it.partitions, is_served)).await {
                return;
            }
            announcement = Some(self.notes.announce(&it.transactional_id, shard.leader_epoch()));
        }
        if !self.markers.write(marker, it.partitions, is_served).await {
            return;
        }
        drop(announcement);

        let clock = &self.node_context.env.clock;
        loop {
            let asked = shard.ask(&self.shards.common, |machine, token, now| {
                machine.markers_written(&it.transactional_id, it.producer, token, now)
            });
            // Waiting requests may retry now. Their replies are ordered after this record.
            self.ended.notify_waiters();
            match asked.reply().await {
                // An append also fails with this code while the leadership lease is lost. If the
                // lease returns in the same epoch, no other task would complete the transaction.
                TransactionReply::Error(ErrorCode::NOT_COORDINATOR) if !is_served() => return,
                TransactionReply::Error(error) => {
                    let transactional_id = &it.transactional_id;
                    tracing::debug!(
                        %transactional_id, ?error, "cannot write the end of a transaction; retrying"
                    );
                }
                _written => return,
            }
            tokio::select! {
                biased;
                () = self.node_context.stopped() => return,
                () = clock.sleep_until(clock.monotonic() + RETRY_BACKOFF) => {}
            }
        }
    }
}
