//! Takes the rows of a topic back when they are older than a materialized view's option `keep`.
//! Every later operator then drops their state, as it does for any other deleted row.

use std::time::Duration;

use bytes::Bytes;
use keld_streams::{Context, Every, ProcessError, Processor, Record};

use crate::changes::Change;

/// Rows expire in slots of this fraction of `keep`, so that a timer reads only those that are due.
const SLOTS: i64 = 1000;
const SLOT_MS_MIN: i64 = 1000;

/// The longest time between two timers, and so also from a start to the first one.
const TIMER_MS_MAX: i64 = 10_000;

const SLOT_PREFIX: &[u8] = b"s";
const ROW_PREFIX: &[u8] = b"r";

/// Gets rows that are keyed by their IDs. An empty one takes back the row with that ID and timestamp.
///
/// The state has `'r', slot, ID` → row, and an entry `'s', slot` for each slot with rows. A slot is
/// the time of expiry in Unix milliseconds (8 bytes, big-endian).
pub(crate) struct Expiry {
    pub(crate) keep_ms: i64,
}

impl Expiry {
    fn slot_ms(&self) -> i64 {
        SLOT_MS_MIN.max(self.keep_ms / SLOTS)
    }
}

impl Processor for Expiry {
    type Key = Bytes;
    type Value = Bytes;
    type StateKey = Bytes;
    type StateValue = Bytes;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, Bytes>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        // A producer whose clock is ahead must not pin its rows.
        let now_ms = context.wall_clock_ms();
        let expiry_ms = timestamp.min(now_ms) + self.keep_ms;
        let slot = ((expiry_ms / self.slot_ms() + 1) * self.slot_ms()).to_be_bytes();
        let row_key = Bytes::from([ROW_PREFIX, &slot[..], &key[..]].concat());
        if value.is_empty() {
            let Some(row) = context.get(&row_key)? else { return Ok(()) };
            context.remove(&row_key)?;
            let change = Change { weight: -1, id: key.clone(), row };
            return context.forward(Record { key: &(), value: &change, timestamp });
        }
        if expiry_ms <= now_ms {
            return Ok(());
        }

        let slot_key = Bytes::from([SLOT_PREFIX, &slot[..]].concat());
        if context.get(&slot_key)?.is_none() {
            context.put(&slot_key, &Bytes::from_static(SLOT_PREFIX))?;
        }
        context.put(&row_key, value)?;

        let change = Change { weight: 1, id: key.clone(), row: value.clone() };
        context.forward(Record { key: &(), value: &change, timestamp })
    }

    fn every(&self) -> Option<Every> {
        let interval_ms = self.slot_ms().min(TIMER_MS_MAX);
        Some(Every::WallClock(Duration::from_millis(interval_ms.unsigned_abs())))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        for (slot_key, _) in context.with_prefix(SLOT_PREFIX)? {
            let slot = &slot_key[SLOT_PREFIX.len()..];
            if slot > &now.to_be_bytes()[..] {
                break;
            }

            let prefix = [ROW_PREFIX, slot].concat();
            for (key, row) in context.with_prefix(&prefix)? {
                context.remove(&key)?;
                let change = Change { weight: -1, id: key.slice(prefix.len()..), row };
                context.forward(Record { key: &(), value: &change, timestamp: now })?;
            }
            context.remove(&slot_key)?;
        }
        Ok(())
    }
}
