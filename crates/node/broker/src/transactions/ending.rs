//! What transactions need once their end is certain: markers, then the word that all are written.
//!
//! Each shard is asked for such errands as long as it serves here; one that is given up is asked no
//! more, and its errands are the next leader's.

use super::markers::Markers;
use crate::controller::ProducerIds;
use crate::coordination::{Shard, Shards};
use crate::facts::Facts;
use keld_coordinator::{
    EndedTransaction, Errands, TransactionReply, TransactionShard, TransactionVersion,
};
use keld_metadata::Feature;
use keld_replication::TransactionMarker;
use keld_types::{ErrorCode, PartitionIndex};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// Between two tries to write that a transaction is complete, while its log refuses that.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Runs them.
#[derive(Debug)]
pub(super) struct Ending {
    pub(super) facts: Arc<Facts>,
    pub(super) shards: Arc<Shards<TransactionShard>>,
    pub(super) producer_ids: Arc<ProducerIds>,
    pub(super) markers: Arc<Markers>,
    /// Told of each transaction that has ended.
    pub(super) ended: Arc<Notify>,
}

impl Ending {
    /// Serves every shard that is loaded, until the node stops.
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
                self.facts.env.spawn.spawn("transactions of a shard", Box::pin(task));
            }
            tokio::select! {
                biased;
                () = self.facts.stopped() => return,
                () = self.shards.common.loaded.notified() => {}
            }
        }
    }

    async fn serve(self: Arc<Self>, shard: Arc<Shard<TransactionShard>>) {
        let common = &self.shards.common;
        // It may have changed while the shard was loaded.
        let level = self.facts.image().features.level(Feature::TRANSACTION_VERSION);
        shard.touch(common, |machine, _| machine.set_level(level)).ok();
        loop {
            let asked = shard.ask(common, |machine, token, _| machine.fetch_errands(token));
            // Anything else: the shard is no longer this node's.
            let TransactionReply::Errands(errands) = asked.reply().await else { return };
            let Errands { ended, needs_producer_id } = errands;
            let spawn = &self.facts.env.spawn;
            if needs_producer_id {
                let task = Arc::clone(&self).bring_producer_id(Arc::clone(&shard));
                spawn.spawn("producer id of a timeout", Box::pin(task));
            }
            for transaction in ended {
                let task = Arc::clone(&self).end(Arc::clone(&shard), transaction);
                spawn.spawn("end of a transaction", Box::pin(task));
            }
        }
    }

    /// When there is none the shard asks again at its next look.
    async fn bring_producer_id(self: Arc<Self>, shard: Arc<Shard<TransactionShard>>) {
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
        if !self.markers.write(marker, it.partitions, is_served).await {
            return;
        }
        let clock = &self.facts.env.clock;
        loop {
            let asked = shard.ask(&self.shards.common, |machine, token, now| {
                machine.markers_written(&it.transactional_id, it.producer, token, now)
            });
            // What waits for this may go on: it is answered behind it.
            self.ended.notify_waiters();
            match asked.reply().await {
                TransactionReply::Error(ErrorCode::NOT_COORDINATOR) => return,
                TransactionReply::Error(error) => {
                    let transactional_id = &it.transactional_id;
                    tracing::debug!(%transactional_id, ?error, "end of a transaction not written yet");
                }
                _written => return,
            }
            tokio::select! {
                biased;
                () = self.facts.stopped() => return,
                () = clock.sleep_until(clock.monotonic() + RETRY_PAUSE) => {}
            }
        }
    }
}
