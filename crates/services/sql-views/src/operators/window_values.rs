//! Counts the rows with each value in a stream's window whose input can take rows back.

use bytes::Bytes;
use keld_streams::{Context, ProcessError, Processor, Record};

use super::accumulator::{Function, Value};
use super::aggregate::{Calls, GroupState, STATE_KEY_BYTES_MAX, value_entry, values_prefix};

/// Like [`WindowDistinct`](super::aggregate::WindowDistinct), but the state has the number of rows
/// for each `group key, NUL, call, NUL, value`.
pub(crate) struct WindowValues(pub(crate) Calls);

fn has_extreme(function: Function) -> bool {
    matches!(function, Function::Min | Function::Max | Function::First | Function::Last)
}

impl Processor for WindowValues {
    type Key = Bytes;
    type Value = GroupState;
    type StateKey = Bytes;
    type StateValue = i64;
    type OutKey = Bytes;
    type OutValue = GroupState;

    fn is_sorted(&self) -> bool {
        self.0.0.iter().any(|call| has_extreme(call.function))
    }

    fn process(
        &self,
        record: Record<'_, Bytes, GroupState>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let mut change = record.value.clone();
        for (index, (accumulator, call)) in change.calls.iter_mut().zip(&*self.0.0).enumerate() {
            let prefix = values_prefix(record.key, index);
            let mut has_lost_value = false;
            for (value, weight) in std::mem::take(&mut accumulator.values) {
                let entry = value_entry(&prefix, &value)?;
                if entry.len() > STATE_KEY_BYTES_MAX {
                    accumulator.values.insert(value, weight);
                    continue;
                }

                let before = context.get(&entry)?.unwrap_or(0);
                match before + weight {
                    ..=0 => context.remove(&entry)?,
                    rows => context.put(&entry, &rows)?,
                }
                let presence = i64::from(before + weight > 0) - i64::from(before > 0);
                if presence != 0 {
                    accumulator.count(call, &value, presence);
                    has_lost_value |= presence < 0;
                }
            }

            if has_lost_value && has_extreme(call.function) {
                accumulator.replaces_extreme = true;
                for (entry, _) in context.with_prefix(&prefix)? {
                    let value = serde_json::from_slice::<Value>(&entry[prefix.len()..]);
                    accumulator.offer(call, &value.map_err(ProcessError::new)?);
                }
            }
        }
        context.forward(Record { key: record.key, value: &change, timestamp: record.timestamp })
    }
}
