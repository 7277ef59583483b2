//! Producer ids, handed out from blocks that the controller gives this node.
//!
//! Invariant: an id is handed out once. What is left of a block when the node stops is lost; the
//! controller never gives a block twice.

use super::client::ControllerClient;
use keld_controller::{Command, MIRRORS_PRODUCER_IDS, ProducerIdBlock, Reply};
use keld_types::{ErrorCode, ProducerId};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;

/// Hands them out.
#[derive(Debug)]
pub(crate) struct ProducerIds {
    controller: Arc<ControllerClient>,
    block: Block,
    /// One asks the controller; the others wait for what it gets.
    refill: Semaphore,
}

/// The rest of the present block: the next id, and the first one behind the block.
#[derive(Debug, Default)]
struct Block {
    rest: Mutex<(i64, i64)>,
}

impl ProducerIds {
    pub(crate) fn new(controller: Arc<ControllerClient>) -> Self {
        Self { controller, block: Block::default(), refill: Semaphore::new(1) }
    }

    /// A producer id that nobody has. When the controller gives none the client is to ask again:
    /// COORDINATOR_LOAD_IN_PROGRESS, as in Kafka.
    pub(crate) async fn next(&self) -> Result<ProducerId, ErrorCode> {
        let ids = self.controller.facts.image_now().next_producer_id;
        if ids >= MIRRORS_PRODUCER_IDS {
            // What is left of a block from before may be the id of a producer in a mirrored log.
            self.block.drop_below(MIRRORS_PRODUCER_IDS);
        }
        if let Some(id) = self.block.take() {
            return Ok(id);
        }
        let busy = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
        let _turn = self.refill.acquire().await.map_err(|_| busy)?;
        if let Some(id) = self.block.take() {
            return Ok(id);
        }
        let command = Command::AllocateProducerIds(self.controller.broker_ref());
        match self.controller.decide(command).await {
            Reply::ProducerIds(block) => self.block.put(block),
            reply => tracing::warn!(?reply, "no producer ids from the controller"),
        }
        self.block.take().ok_or(busy)
    }
}

impl Block {
    fn take(&self) -> Option<ProducerId> {
        let mut rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        let (next, end) = *rest;
        (next < end).then(|| {
            rest.0 = next + 1;
            ProducerId::new(next)
        })
    }

    /// Gives up ids that are too low.
    fn drop_below(&self, first: i64) {
        let mut rest = self.rest.lock().unwrap_or_else(PoisonError::into_inner);
        if rest.0 < first {
            *rest = (0, 0);
        }
    }

    fn put(&self, block: ProducerIdBlock) {
        let first = block.first.get();
        let end = first.saturating_add(i64::from(block.count));
        *self.rest.lock().unwrap_or_else(PoisonError::into_inner) = (first, end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_handed_out_once_from_first_to_last() {
        let ids = Block::default();
        assert_eq!(ids.take(), None);
        ids.put(ProducerIdBlock { first: ProducerId::new(5000), count: 2 });
        assert_eq!(ids.take(), Some(ProducerId::new(5000)));
        assert_eq!(ids.take(), Some(ProducerId::new(5001)));
        assert_eq!(ids.take(), None);
    }
}
