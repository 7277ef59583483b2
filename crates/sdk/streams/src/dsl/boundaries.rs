//! Prepares a topology that commits only between its source's transactions.

use super::Topology;
use crate::boundary::{BoundaryPlan, Frontier};
use crate::store::{Kind, StoreOptions};
use bytes::Bytes;
use futures_util::FutureExt as _;

const HELD_STORE: &str = "held";

impl Topology {
    /// Makes each commit of the output a result of whole transactions of the inputs' writers. Call
    /// it last. One thread then runs all tasks, and the group's other members stand by.
    ///
    /// `find` returns how far the inputs are complete, or `None` if they have no common boundary
    /// now. Its argument changes when the application may have read further than the last result,
    /// as after a failover.
    ///
    /// The topology must have one output, in which a tombstone precedes each new value of an
    /// existing key, and no watermarks or cycles. It needs the classic group protocol.
    #[doc(hidden)]
    pub fn commit_at_boundaries<F>(&self, find: impl Fn(u64) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Option<Frontier>> + Send + 'static,
    {
        // Beside another store, it does not make an input depend on its partition count.
        let node = self.plan().stores.last().map(|store| store.node);
        let shape = StoreOptions::new(Kind::Keys { kept: None }).sorted();
        let held = node.map(|node| self.store::<Bytes, Bytes>(HELD_STORE, shape, node));

        let find = Box::new(move |run| find(run).boxed());
        self.plan().boundaries = Some(BoundaryPlan { find, held });
    }
}
