//! Shared fixtures for the scenario tests and the randomized tests.

mod dead_letters;
mod key_order_delay;
mod model_based;
mod scenario;

use crate::acquire::{Batch, BatchPayload};
use crate::settings::DeliverySettings;
use crate::state_write::{StateBatch, Write};
use keld_types::Offset;
use std::collections::BTreeMap;
use std::time::Duration;

/// Kafka's default delivery settings for a share group.
const RULES: DeliverySettings = DeliverySettings {
    lock: Duration::from_secs(30),
    deliveries_max: 5,
    locks_max: 2_000,
    retry_pause: Duration::ZERO,
    has_dead_letters: false,
};

fn batch(first: i64, last: i64, holds: BatchPayload) -> Batch {
    Batch { first: Offset::new(first), last: Offset::new(last), holds }
}

/// A model of the share coordinator's persisted state for one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Store {
    start: Option<Offset>,
    records: BTreeMap<Offset, (i8, i16)>,
}

impl Store {
    fn take(&mut self, write: &Write) {
        self.start = Some(write.start);
        self.records = self.records.split_off(&write.start);
        for batch in &write.batches {
            for offset in batch.first.get()..=batch.last.get() {
                self.records.insert(Offset::new(offset), (batch.state, batch.deliveries));
            }
        }
    }

    fn batches(&self) -> Vec<StateBatch> {
        let one = |(offset, (state, deliveries)): (&Offset, &(i8, i16))| StateBatch {
            first: *offset,
            last: *offset,
            state: *state,
            deliveries: *deliveries,
        };
        self.records.iter().map(one).collect()
    }
}
