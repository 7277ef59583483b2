//! Random request sequences from two producers with the same transactional ID, sent to both Kafka
//! and Keld.

use super::{History, STEPS, TOPICS};
use crate::differential::comparison_runner::Side;
use crate::differential::transactions::{
    add, add_offsets, describe, end, introduce, keep_producer, producer,
};
use keld_types::ErrorCode;
use keld_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
};
use keld_wire::{Request, Response};

/// A closure that builds a request for Kafka or Keld, using the IDs and epochs that this broker
/// generated.
type Build<'a> = Box<dyn Fn(&Side) -> Request + 'a>;

/// Waits until neither Kafka nor Keld has a transaction commit or abort in progress.
fn settle(history: &mut History<'_>) {
    let id = history.name.clone();
    for side in history.pair.sides() {
        side.until(
            &id,
            0,
            |_| describe(&[&id]),
            |_, response| match response {
                Response::DescribeTransactions(found) => {
                    found.transaction_states.iter().all(|one| {
                        one.error_code != ErrorCode::CONCURRENT_TRANSACTIONS
                            && !one.transaction_state.as_str().starts_with("Prepare")
                    })
                }
                _ => false,
            },
        );
    }
}

pub(super) fn tell(history: &mut History<'_>) {
    let before = history.pair.differences();
    let id = history.name.clone();
    history.pair.ask_then(&format!("{id} begins"), 4, |_| introduce(&id), keep_producer);
    for step in 0..STEPS {
        if history.pair.differences() > before {
            return;
        }
        // Epochs that are too old and too new.
        let by = history.one(&[0, 0, 0, 0, 0, -1, 1]);
        let is_newer = history.dice.one_in(2);
        let committed = history.dice.one_in(2);
        let partition = i32::try_from(history.dice.below(4)).unwrap_or_default();
        let (what, version, build): (_, _, Build<'_>) = match history.dice.below(12) {
            0 => ("begins anew", 4, Box::new(|_| introduce(&id).into())),
            1 | 2 => {
                let own = |side: &Side| InitProducerIdRequest {
                    producer_id: producer(side).0,
                    producer_epoch: producer(side).1,
                    ..introduce(&id)
                };
                ("begins as itself", 5, Box::new(move |side| own(side).into()))
            }
            3..=5 => {
                let own = |side: &Side| AddPartitionsToTxnRequest {
                    v3_and_below_producer_epoch: producer(side).1 + by,
                    ..add(side, &id, TOPICS[0].0, &[partition])
                };
                ("adds a partition", 3, Box::new(move |side| own(side).into()))
            }
            6 | 7 => {
                let own = |side: &Side| AddOffsetsToTxnRequest {
                    producer_epoch: producer(side).1 + by,
                    ..add_offsets(side, &id, "spending")
                };
                ("adds offsets", 3, Box::new(move |side| own(side).into()))
            }
            8..=10 => {
                let own = |side: &Side| EndTxnRequest {
                    producer_epoch: producer(side).1 + by,
                    ..end(side, &id, committed)
                };
                let version = if is_newer { 5 } else { 4 };
                ("ends", version, Box::new(move |side| own(side).into()))
            }
            _ => ("is described", 0, Box::new(|_| describe(&[&id]).into())),
        };
        let name = format!("{id} {step} {what}");
        // Keld responds once the pending operation completes. Kafka makes the client retry.
        let busy = |response: &Response| {
            matches!(response, Response::InitProducerId(found)
                if found.error_code == ErrorCode::CONCURRENT_TRANSACTIONS)
        };
        history.pair.ask_patiently(&name, version, |side| build(side), busy, keep_producer);
        settle(history);
    }
}
