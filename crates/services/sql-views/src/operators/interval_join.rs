//! The join of two streams whose times are at most a fixed distance apart.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::physical_expr::PhysicalExpr;
use keld_sql_engine::Result;
use keld_streams::{Context, Json, ProcessError, Processor, Record};
use serde::{Deserialize, Serialize};

use super::join::{LEFT, RIGHT, merge};
use super::stateless;
use super::time_order::{Event, Ordered, state_key};
use crate::changes::{Change, Changes, Origin, RowCodec, json_array};

/// The group of an outer join's left rows whose key is null, and so matches nothing.
pub(crate) const NULL_KEY: &[u8] = b"null";

/// Joins rows that arrive in time order. One timer expires after `distance_ms`.
///
/// The state has `join key, NUL, side, position` → row, for the rows that can still find a match.
pub(crate) struct IntervalJoin {
    /// The largest distance between the times of two rows that match.
    pub(crate) distance_ms: i64,
    /// The condition of an outer join, with the codec of its input. An inner join passes on every
    /// pair within the distance, and a later filter applies its condition to whole batches.
    pub(crate) outer: Option<(Arc<dyn PhysicalExpr>, RowCodec)>,
}

/// A stored row.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Candidate {
    event: Event,
    is_matched: bool,
}

impl Json for Candidate {}

impl IntervalJoin {
    /// Removes the rows of `side` up to the timestamp `until`, and returns the others.
    fn expire(
        &self,
        key: &[u8],
        side: &str,
        until: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<Vec<(Bytes, Candidate)>, ProcessError> {
        let mut kept = context.with_prefix(&state_key(key, side))?;
        let count = kept.partition_point(|(_, it)| it.event.timestamp() <= until);

        for (entry, Candidate { event, is_matched }) in kept.drain(..count) {
            context.remove(&entry)?;
            if self.outer.is_some() && side == LEFT && !is_matched {
                let value = event.extended(0, &[]);
                context.forward(Record {
                    key: &(),
                    value: &value,
                    timestamp: event.timestamp(),
                })?;
            }
        }
        Ok(kept)
    }

    /// The positions of the joined rows that are results.
    fn matches(&self, joined: &[Bytes]) -> Result<Vec<usize>> {
        let Some((condition, codec)) = self.outer.as_ref().filter(|_| !joined.is_empty()) else {
            return Ok((0..joined.len()).collect());
        };
        let origin = |input| Origin { input, weight: 1, id: Bytes::new(), key: None };
        let changes = Changes {
            rows: codec.decode(joined.iter().map(|row| &row[..]))?,
            origins: (0..joined.len()).map(origin).collect(),
        };
        Ok(stateless::filter(condition, changes)?.origins.iter().map(|it| it.input).collect())
    }

    fn join(
        &self,
        key: &[u8],
        event: &Event,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let timestamp = event.timestamp();
        if key == NULL_KEY {
            return context.forward(Record { key: &(), value: &event.extended(0, &[]), timestamp });
        }

        let is_left = event.order == LEFT;
        let other_side = if is_left { RIGHT } else { LEFT };
        let others = self.expire(key, other_side, timestamp - self.distance_ms - 1, context)?;

        let joined =
            others.iter().map(|(_, it)| merge(event.row.as_bytes(), it.event.row.as_bytes()));
        let joined: Vec<Bytes> = joined.collect();
        let matches = match self.matches(&joined) {
            Ok(matches) => matches,
            // An error here would lose the other rows that this watermark releases. The next
            // operator cannot decode this row, and counts it as a bad record.
            Err(error) => {
                tracing::warn!(%error, "the condition of a join failed");
                let value = Change { weight: 1, id: Bytes::new(), row: error.message.into() };
                return context.forward(Record { key: &(), value: &value, timestamp });
            }
        };

        for index in &matches {
            let (entry, other) = &others[*index];
            if self.outer.is_some() && !is_left && !other.is_matched {
                context.put(entry, &Candidate { is_matched: true, ..other.clone() })?;
            }
            let id = json_array(&[event.id.as_bytes(), other.event.id.as_bytes()]);
            let value = Change { weight: 1, id, row: joined[*index].clone() };
            context.forward(Record { key: &(), value: &value, timestamp })?;
        }

        let entry = state_key(key, &format!("{}{}", event.order, event.position()));
        context.put(&entry, &Candidate { event: event.clone(), is_matched: !matches.is_empty() })
    }
}

impl Processor for IntervalJoin {
    type Key = Bytes;
    type Value = Ordered;
    type StateKey = Bytes;
    type StateValue = Candidate;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, Ordered>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        match value {
            Ordered::Row(event) => self.join(key, event, context),
            Ordered::Timer(_) => {
                self.expire(key, LEFT, timestamp, context)?;
                self.expire(key, RIGHT, timestamp, context).map(drop)
            }
        }
    }
}
