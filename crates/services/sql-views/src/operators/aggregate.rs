//! Grouped aggregation. Each batch is aggregated before it is repartitioned by group.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::TimestampMicrosecondType;
use datafusion::common::HashMap;
use datafusion::physical_expr::PhysicalExpr;
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::{
    BadData, BatchInput, BatchOutput, Context, Data as _, Json, ProcessError, Processor, Record,
};
use serde::{Deserialize, Serialize};

use super::accumulator::{self, Accumulator, Call, SharedValues, Value};
use super::sort_key::SortKey;
use super::stateless::{self, Projection};
use crate::changes::{Change, Changes, Origin, RowCodec, distinct_rows};

/// The JSON fields of an aggregation's rows start with this letter.
pub(crate) const FIELD_PREFIX: &str = "a";

/// The longest key of a state entry, a little below the limit of the files on disk.
pub(crate) const STATE_KEY_BYTES_MAX: usize = 65_000;

/// The most bytes of distinct values in one change of a group. JSON can make them six times longer,
/// which still fits a record.
const PARTIAL_BYTES_MAX: usize = 4 << 20;

/// The state of one group, or a change of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct GroupState {
    rows: i64,
    pub(super) calls: Vec<Accumulator>,
}

impl Json for GroupState {}

impl GroupState {
    pub(crate) fn to_bytes(&self) -> Bytes {
        serde_json::to_vec(self).expect("its maps are stored as lists").into()
    }
}

/// The input of one call: its `FILTER` condition, and its argument.
pub(crate) struct CallInput {
    pub(crate) filter: Option<Arc<dyn PhysicalExpr>>,
    pub(crate) argument: Projection,
    pub(crate) order: Option<ArgumentOrder>,
    pub(crate) added_places: u32,
}

/// Makes an argument of any type an [ordered](Value::ordered) value.
pub(crate) struct ArgumentOrder {
    pub(crate) key: SortKey,
    pub(crate) codec: RowCodec,
    pub(crate) ignores_nulls: bool,
}

/// The half of an aggregation that comes before the repartition topic.
pub(crate) struct PartialAggregate {
    pub(crate) keys: Projection,
    pub(crate) key_codec: RowCodec,
    pub(crate) inputs: Vec<CallInput>,
    pub(crate) calls: Calls,
    /// The key that is a bound of the window, and its distance from the start in milliseconds. The
    /// window's start becomes the timestamp of each output.
    pub(crate) window: Option<(usize, i64)>,
}

/// The aggregate calls of a query. As a processor, it keeps groups whose rows can change.
///
/// The state has `group key` → [`GroupState`], and `group key, NUL, call, NUL, value` → number of
/// rows, or the bits of [`SharedValues`], for the calls that keep their values. So an update costs
/// the same in a group of any size, unless it takes back the last row with the extreme value, or a
/// call reads all values.
#[derive(Clone)]
pub(crate) struct Calls(pub(crate) Arc<[Call]>);

impl CallInput {
    /// The argument of each row, or `None` if the call ignores the row.
    pub(crate) fn values(&self, rows: &RecordBatch) -> Result<Vec<Option<Value>>> {
        let argument = self.argument.evaluate(rows)?;
        let Some(order) = &self.order else {
            let values = accumulator::values(argument.column(0))?;
            return Ok(match self.added_places {
                0 => values,
                added => values.into_iter().map(|it| Some(it?.split(added))).collect(),
            });
        };

        let arrays = order.codec.encode_keys(&argument)?;
        let values = order.key.of(rows)?.into_iter().zip(arrays).map(|(key, array)| {
            let json = &array[1..array.len() - 1];
            (!order.ignores_nulls || json != b"null").then(|| Value::ordered(&key, json))
        });
        Ok(values.collect())
    }
}

impl PartialAggregate {
    /// Returns one change of state for each group in `changes`.
    pub(crate) fn apply(
        &self,
        changes: &Changes,
        timestamps: &[i64],
    ) -> Result<Vec<BatchOutput<Bytes, GroupState>>> {
        let key_values = self.key_codec.stored(&self.keys.evaluate(&changes.rows)?)?;
        let (first_rows, positions) = distinct_rows(&key_values)?;
        let keys = self.key_codec.encode_keys_at(&key_values, &first_rows)?;
        let output = |(row, key): (usize, Bytes)| {
            let input = changes.origins[row].input;
            let timestamp = self.window.map_or(timestamps[input], |(column, distance_ms)| {
                let bounds = key_values.column(column).as_primitive::<TimestampMicrosecondType>();
                bounds.value(row) / 1000 - distance_ms
            });
            BatchOutput { input, key, value: self.calls.empty(), timestamp }
        };
        let mut outputs: Vec<_> = first_rows.into_iter().zip(keys).map(output).collect();

        // Each origin's `input` becomes the position of its group in `outputs`.
        let mut origins = Vec::with_capacity(changes.origins.len());
        for (input, &Origin { weight, .. }) in positions.into_iter().zip(&changes.origins) {
            outputs[input].value.rows += i64::from(weight);
            origins.push(Origin { input, weight, id: Bytes::new(), key: None });
        }

        let all = Changes { rows: changes.rows.clone(), origins };
        // Calls often have the same `FILTER`, which is applied once.
        let mut filtered: Vec<(&dyn PhysicalExpr, Changes)> = Vec::new();
        for (index, (input, call)) in self.inputs.iter().zip(&*self.calls.0).enumerate() {
            let Changes { rows, origins } = match &input.filter {
                None => &all,
                Some(condition) => {
                    let known = filtered.iter().position(|(it, _)| **it == **condition);
                    if known.is_none() {
                        filtered.push((&**condition, stateless::filter(condition, all.clone())?));
                    }
                    &filtered[known.unwrap_or(filtered.len() - 1)].1
                }
            };
            if origins.is_empty() {
                continue;
            }
            for (value, origin) in input.values(rows)?.into_iter().zip(origins) {
                if let Some(value) = value {
                    outputs[origin.input].value.calls[index].add(call, value, origin.weight.into());
                }
            }
        }

        let is_one_record = changes.origins.windows(2).all(|it| it[0].input == it[1].input);
        for output in &outputs {
            self.check_size(&output.key, &output.value, is_one_record)?;
        }
        Ok(outputs)
    }

    /// Rejects a change that could not be sent or stored. The batch is then halved, until it fits or
    /// one record is left, so no other record of the group is lost.
    fn check_size(&self, key: &[u8], change: &GroupState, is_one_record: bool) -> Result<()> {
        let texts = change.calls.iter().flat_map(|call| call.values.keys()).filter_map(|value| {
            if let Value::Text(text) = value { Some(text.as_str()) } else { None }
        });

        if !is_one_record && texts.clone().map(str::len).sum::<usize>() > PARTIAL_BYTES_MAX {
            return Err(ErrorKind::Limit.error("the distinct values of one batch are too large"));
        }

        // A window keeps such a value in the entry of its group instead.
        let is_too_long = |text: &str| {
            key.len() + 6 * text.len() > STATE_KEY_BYTES_MAX
                && key.len() + serde_json::Value::from(text).to_string().len() > STATE_KEY_BYTES_MAX
        };
        if key.len() > STATE_KEY_BYTES_MAX
            || self.window.is_none() && texts.clone().any(is_too_long)
        {
            return Err(ErrorKind::Limit.error(format!(
                "a group's key and a distinct value can have at most {STATE_KEY_BYTES_MAX} bytes"
            )));
        }
        Ok(())
    }
}

/// Counts each distinct value of a stream's window once, before the window's own state gets the
/// change. That state is one record, so it could not hold them.
///
/// The state has an empty entry for each `group key, NUL, call, NUL, value`.
pub(crate) struct WindowDistinct(pub(crate) Calls);

impl Processor for WindowDistinct {
    type Key = Bytes;
    type Value = GroupState;
    type StateKey = Bytes;
    type StateValue = ();
    type OutKey = Bytes;
    type OutValue = GroupState;

    fn process(
        &self,
        record: Record<'_, Bytes, GroupState>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let mut change = record.value.clone();
        for (index, (accumulator, call)) in change.calls.iter_mut().zip(&*self.0.0).enumerate() {
            let prefix = values_prefix(record.key, index);
            for (value, weight) in std::mem::take(&mut accumulator.values) {
                let entry = value_entry(&prefix, &value)?;
                if entry.len() > STATE_KEY_BYTES_MAX {
                    accumulator.values.insert(value, weight);
                } else if context.get(&entry)?.is_none() {
                    context.put(&entry, &())?;
                    accumulator.count(call, &value, 1);
                }
            }
        }
        context.forward(Record { key: record.key, value: &change, timestamp: record.timestamp })
    }
}

/// The start of the state keys of one call's values in one group.
pub(super) fn values_prefix(key: &[u8], call: usize) -> Vec<u8> {
    [key, format!("\0{call}\0").as_bytes()].concat()
}

pub(super) fn value_entry(prefix: &[u8], value: &Value) -> Result<Bytes, ProcessError> {
    let mut entry = Vec::with_capacity(prefix.len() + 32);
    entry.extend_from_slice(prefix);
    serde_json::to_writer(&mut entry, value).map_err(ProcessError::new)?;
    Ok(entry.into())
}

impl Calls {
    pub(crate) fn empty(&self) -> GroupState {
        GroupState { rows: 0, calls: vec![Accumulator::default(); self.0.len()] }
    }

    pub(crate) fn merge(&self, state: &mut GroupState, change: &GroupState) {
        state.rows += change.rows;
        for ((own, other), call) in state.calls.iter_mut().zip(&change.calls).zip(&*self.0) {
            own.merge(call, other);
        }
    }

    /// Merges the serialized changes of each group, so that a batch updates its state and row once.
    pub(crate) fn combine(
        &self,
        changes: &[BatchInput<Bytes, Bytes>],
    ) -> Result<Vec<BatchOutput<Bytes, GroupState>>, BadData> {
        let mut positions: HashMap<&[u8], usize> = HashMap::with_capacity(changes.len());
        let mut outputs: Vec<BatchOutput<Bytes, GroupState>> = Vec::new();
        for (input, BatchInput { key, value, timestamp, .. }) in changes.iter().enumerate() {
            let (value, timestamp) = (GroupState::read(value)?, *timestamp);
            let position = *positions.entry(&key[..]).or_insert(outputs.len());
            match outputs.get_mut(position) {
                Some(output) => {
                    self.merge(&mut output.value, &value);
                    (output.input, output.timestamp) = (input, timestamp);
                }
                None => outputs.push(BatchOutput { input, key: key.clone(), value, timestamp }),
            }
        }
        Ok(outputs)
    }

    /// The result of a closed window, including the distinct values that its own state holds.
    pub(crate) fn close(&self, key: &Bytes, mut state: GroupState) -> Change {
        for (accumulator, call) in state.calls.iter_mut().zip(&*self.0) {
            let values = std::mem::take(&mut accumulator.values);
            for (value, _) in values.iter().filter(|(_, rows)| **rows > 0) {
                accumulator.count(call, value, 1);
            }
        }
        Change { weight: 1, id: key.clone(), row: self.row(key, &state) }
    }

    /// The changes of a closed window's row between two states.
    pub(crate) fn correct(&self, key: &Bytes, states: [&Option<GroupState>; 2]) -> Vec<Change> {
        let [before, after] = states.map(|state| {
            state.as_ref().filter(|it| it.rows > 0).map(|it| self.close(key, it.clone()))
        });
        if before == after {
            return Vec::new();
        }
        before.map(|it| Change { weight: -1, ..it }).into_iter().chain(after).collect()
    }

    /// The row of a group: its keys, then its results.
    pub(crate) fn row(&self, key: &[u8], state: &GroupState) -> Bytes {
        let keys: Vec<&serde_json::value::RawValue> =
            serde_json::from_slice(key).unwrap_or_default();
        let results =
            state.calls.iter().zip(&*self.0).map(|(accumulator, call)| accumulator.result(call));
        let values = keys.iter().map(|key| Cow::Borrowed(key.get())).chain(results.map(Cow::Owned));

        let mut row = String::with_capacity(key.len() + 16 * (keys.len() + self.0.len()));
        row.push('{');
        for (at, value) in values.enumerate() {
            row.push_str(if at == 0 { "" } else { "," });
            write!(row, "\"{FIELD_PREFIX}{at}\":").expect("a string accepts every write");
            row.push_str(&value);
        }
        row.push('}');
        row.into()
    }

    /// Moves the values of one call from the group's state into their own entries.
    fn store_values(
        call: &Call,
        prefix: &[u8],
        accumulator: &mut Accumulator,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let mut lost_extreme = false;
        for (value, weight) in std::mem::take(&mut accumulator.values) {
            let entry = value_entry(prefix, &value)?;
            let before = context.get(&entry)?.map_or(0, |state| state.rows);
            if let Some(SharedValues { bit, .. }) = call.shared_values {
                if before & bit == 0 {
                    context.put(&entry, &GroupState { rows: before | bit, calls: Vec::new() })?;
                    accumulator.count(call, &value, 1);
                }
                continue;
            }
            // Only the presence of such a value matters, so a repetition needs no changelog record.
            if before > 0 && !call.is_updating && !call.reads_all_values() {
                continue;
            }
            match before + weight {
                0 => context.remove(&entry)?,
                rows => context.put(&entry, &GroupState { rows, calls: Vec::new() })?,
            }
            let presence = i64::from(before + weight > 0) - i64::from(before > 0);
            if presence != 0 {
                accumulator.count(call, &value, presence);
                lost_extreme |= presence < 0 && accumulator.extreme.as_ref() == Some(&value);
            }
        }
        if !lost_extreme && !call.reads_all_values() {
            return Ok(());
        }

        let mut values = BTreeMap::new();
        for (entry, state) in context.with_prefix(prefix)? {
            let value: Value =
                serde_json::from_slice(&entry[prefix.len()..]).map_err(ProcessError::new)?;
            values.insert(value, state.rows);
        }
        if lost_extreme {
            accumulator.extreme = None;
            values.keys().for_each(|value| accumulator.offer(call, value));
        } else {
            accumulator.summarize(call, &values);
        }
        Ok(())
    }
}

/// The key of an aggregation without `GROUP BY`, which has a row even if its input has none.
pub(crate) const GLOBAL_KEY: &[u8] = b"[]";

impl Processor for Calls {
    type Key = Bytes;
    type Value = GroupState;
    type StateKey = Bytes;
    type StateValue = GroupState;
    type OutKey = ();
    type OutValue = Change;

    fn is_sorted(&self) -> bool {
        self.0.iter().any(|call| call.reads_all_values() || call.is_updating && call.keeps_values)
    }

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, GroupState>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let row = |state: &GroupState| {
            (state.rows > 0 || key == GLOBAL_KEY).then(|| self.row(key, state))
        };
        let mut state = context.get(key)?.unwrap_or_else(|| self.empty());
        let before = row(&state);
        self.merge(&mut state, value);
        for (index, (accumulator, call)) in state.calls.iter_mut().zip(&*self.0).enumerate() {
            if !accumulator.values.is_empty() {
                let index = call.shared_values.map_or(index, |shared| shared.first_call);
                Self::store_values(call, &values_prefix(key, index), accumulator, context)?;
            }
        }
        if state.rows == 0 {
            context.remove(key)?
        } else {
            context.put(key, &state)?
        }
        let after = row(&state);
        if before == after {
            return Ok(());
        }
        for (weight, row) in [(-1, before), (1, after)] {
            if let Some(row) = row {
                context.forward(Record {
                    key: &(),
                    value: &Change { weight, id: key.clone(), row },
                    timestamp,
                })?;
            }
        }
        Ok(())
    }
}
