//! The join of two streams whose times are at most a fixed distance apart.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use datafusion::physical_expr::PhysicalExpr;
use keld_sql_engine::Result;
use keld_streams::{Context, EventStore, ProcessError, Processor, Record, StoredEvent, Stores};

use super::join::{LEFT, merge};
use super::lateness::Lateness;
use super::stateless;
use crate::changes::{Change, Changes, Origin, RowCodec, json_array};

/// The condition of an outer join, with the codec of its input.
pub(crate) type OuterCondition = (Arc<dyn PhysicalExpr>, RowCodec);

/// Joins each row with the stored rows of the other side, as it arrives. Rows are keyed by the join
/// key and have their event time as the timestamp. The first byte of a change's ID is its side.
///
/// The state has `join key, NUL, timestamp, number` → row, with a timer, for the left rows of an
/// outer join that have no match yet. After its timer, such a row is a result until a late row matches.
pub(crate) struct IntervalJoin {
    /// The largest distance between the times of two rows that match.
    distance_ms: i64,
    lateness: Lateness,
    /// An inner join passes on every pair within the distance, and a later filter applies its
    /// condition to whole batches.
    outer: Option<OuterCondition>,
    left: EventStore<Bytes, Change>,
    right: EventStore<Bytes, Change>,
}

/// A stored row of the other side that matches, and the joined row.
type Match = (StoredEvent<Change>, Bytes);

/// The bytes of a state key after the join key.
const SUFFIX_BYTES: usize = 13;

fn unmatched_key(key: &[u8], timestamp: i64, number: u32) -> Bytes {
    [key, b"\0", &timestamp.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

impl IntervalJoin {
    pub(crate) fn new(
        stores: &Stores<'_>,
        name: &str,
        distance_ms: i64,
        lateness: Lateness,
        outer: Option<OuterCondition>,
    ) -> Self {
        // A right row decides whether the left rows within its distance have other matches.
        let reach_ms = if outer.is_some() { 2 * distance_ms } else { distance_ms };
        let rows =
            |side, reach_ms| stores.events(&format!("{name}-{side}"), lateness.retention(reach_ms));
        let (left, right) = (rows("left", distance_ms), rows("right", reach_ms));
        Self { distance_ms, lateness, outer, left, right }
    }

    /// The rows in `side` that match `row`.
    fn partners(
        &self,
        side: &EventStore<Bytes, Change>,
        Record { key, value: row, timestamp }: Record<'_, Bytes, Change>,
        context: &mut Context<'_, Self>,
    ) -> Result<Vec<Match>, ProcessError> {
        let (from, to) = (timestamp - self.distance_ms, timestamp + self.distance_ms);
        let others = side.between(context, key, from, to)?;
        let joined: Vec<Bytes> = others.iter().map(|it| merge(&row.row, &it.value.row)).collect();
        let Some(outer) = self.outer.as_ref().filter(|_| !joined.is_empty()) else {
            return Ok(others.into_iter().zip(joined).collect());
        };
        let matches =
            Self::matches(outer, &joined).map_err(|error| ProcessError::new(error.message))?;

        let pairs = others.into_iter().zip(joined).enumerate();
        let pairs = pairs.filter(|(index, _)| matches.binary_search(index).is_ok());
        Ok(pairs.map(|(_, pair)| pair).collect())
    }

    /// Whether the timer of a left row with `timestamp` has passed.
    fn is_closed(&self, timestamp: i64, context: &Context<'_, Self>) -> bool {
        self.lateness.is_closed(timestamp + self.distance_ms, context.watermark())
    }

    /// Adds a `left` row to those without a match, or takes it back, by its weight.
    fn change_unmatched(
        &self,
        left: Record<'_, Bytes, Change>,
        number: u32,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let entry = unmatched_key(left.key, left.timestamp, number);
        if self.is_closed(left.timestamp, context) {
            Self::forward_unmatched(left, context)
        } else if left.value.weight > 0 {
            context.set_event_timer(&entry, left.timestamp)?;
            context.put(&entry, left.value)
        } else {
            context.remove(&entry)
        }
    }

    fn forward_unmatched(
        Record { key, value: left, timestamp }: Record<'_, Bytes, Change>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let value = Change { id: json_array(&[&left.id, b"null", key]), ..left.clone() };
        context.forward(Record { key: &(), value: &value, timestamp })
    }

    /// Follows a right row with `weight` that has begun or ceased to match `left`.
    fn change_match(
        &self,
        (key, left): (&Bytes, &StoredEvent<Change>),
        weight: i8,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let value = Change { weight: -weight, ..left.value.clone() };
        let record = Record { key, value: &value, timestamp: left.timestamp };
        // Removing a pending row twice does no harm, so an ordinary match reads no others.
        let is_ordinary = weight > 0 && !self.is_closed(left.timestamp, context);
        if is_ordinary
            || self.partners(&self.right, record, context)?.len() == usize::from(weight > 0)
        {
            self.change_unmatched(record, left.number, context)?;
        }
        Ok(())
    }

    /// The positions of the joined rows that are results.
    fn matches((condition, codec): &OuterCondition, joined: &[Bytes]) -> Result<Vec<usize>> {
        let origin = |input| Origin { input, weight: 1, id: Bytes::new(), key: None };
        let changes = Changes {
            rows: codec.decode(joined.iter().map(|row| &row[..]))?,
            origins: (0..joined.len()).map(origin).collect(),
        };
        Ok(stateless::filter(condition, changes)?.origins.iter().map(|it| it.input).collect())
    }
}

impl Processor for IntervalJoin {
    type Key = Bytes;
    type Value = Change;
    type StateKey = Bytes;
    type StateValue = Change;
    type OutKey = ();
    type OutValue = Change;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, Change>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        if self.lateness.is_expired(timestamp, context.watermark()) {
            context.drop_late();
            return Ok(());
        }

        let is_left = value.id.starts_with(LEFT.as_bytes());
        let own = Change { id: value.id.slice(value.id.len().min(1)..), ..value.clone() };
        let record = Record { key, value: &own, timestamp };
        let (own_side, other_side) =
            if is_left { (&self.left, &self.right) } else { (&self.right, &self.left) };
        let matches = self.partners(other_side, record, context)?;

        let number = if own.weight > 0 {
            own_side.add(context, key, &own)?
        } else {
            let stored = own_side.between(context, key, timestamp, timestamp)?;
            let Some(stored) = stored.iter().find(|it| it.value.id == own.id) else {
                return Ok(());
            };
            own_side.remove(context, key, stored)?;
            stored.number
        };
        if self.outer.is_some() && is_left && matches.is_empty() {
            self.change_unmatched(record, number, context)?;
        }

        for (other, row) in matches {
            if self.outer.is_some() && !is_left {
                self.change_match((key, &other), own.weight, context)?;
            }
            // With the join key in the ID, a row that moves to another key and task gets a new ID.
            let (left, right) = if is_left { (&own, &other.value) } else { (&other.value, &own) };
            let id = json_array(&[&left.id, &right.id, key]);
            context.forward(Record {
                key: &(),
                value: &Change { weight: own.weight, id, row },
                timestamp: timestamp.max(other.timestamp),
            })?;
        }
        Ok(())
    }

    fn event_timer_delay(&self) -> Option<Duration> {
        Some(Duration::from_millis((self.distance_ms + self.lateness.grace_ms).unsigned_abs()))
    }

    fn on_event_timer(
        &self,
        entry: &Bytes,
        timestamp: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let Some(value) = context.get(entry)? else { return Ok(()) };
        context.remove(entry)?;
        let key = entry.slice(..entry.len().saturating_sub(SUFFIX_BYTES));
        Self::forward_unmatched(Record { key: &key, value: &value, timestamp }, context)
    }
}
