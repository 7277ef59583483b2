//! Compiles the join of two streams, whose condition must bound the distance between their times.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::common::DFSchema;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{self as logical, BinaryExpr, Expr, LogicalPlan, Operator, lit};
use keld_sql_engine::Result;

use super::Compiler;
use super::flow::{Flow, Upstream};
use super::join_sides::keyed;
use super::prepare::unsupported;
use super::time_roles::{TimeRole, shifted_column};
use crate::changes::{RowCodec, schema_of};
use crate::operators::interval_join::IntervalJoin;
use crate::operators::join::{LEFT, RIGHT};
use crate::operators::lookup::JoinKey;
use crate::operators::stateless::Step;

/// The inputs of a join with their keys. The left one is the outer side of an outer join.
pub(super) type Sides<'p> = [(&'p LogicalPlan, JoinKey); 2];

/// For pairs of columns, the most milliseconds by which the first can exceed the second.
fn upper_bounds(join: &logical::Join, schema: &DFSchema) -> BTreeMap<(usize, usize), i64> {
    let mut at_most: Vec<(&Expr, &Expr)> =
        join.on.iter().flat_map(|(left, right)| [(left, right), (right, left)]).collect();
    for condition in join.filter.iter().flat_map(split_conjunction) {
        match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Lt | Operator::LtEq, right }) => {
                at_most.push((&**left, &**right));
            }
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Gt | Operator::GtEq, right }) => {
                at_most.push((&**right, &**left));
            }
            Expr::Between(it) if !it.negated => {
                at_most.extend([(&*it.low, &*it.expr), (&*it.expr, &*it.high)]);
            }
            _ => {}
        }
    }

    let mut bounds = BTreeMap::new();
    for (low, high) in at_most {
        if let (Some(low), Some(high)) = (shifted_column(low, schema), shifted_column(high, schema))
        {
            let bound = bounds.entry((low.0, high.0)).or_insert(i64::MAX);
            *bound = (high.1 - low.1).min(*bound);
        }
    }
    bounds
}

/// How far the time in a column of `flow` can be behind the watermark, beyond the grace period.
fn delay_ms(flow: &Flow<'_>, column: usize) -> Option<i64> {
    match flow.roles.get(column)? {
        TimeRole::RecordTime => Some(flow.delay_ms),
        TimeRole::WindowStart(size_ms) => Some(flow.delay_ms + size_ms),
        _ => None,
    }
}

impl<'t> Compiler<'t, '_> {
    /// The result has the columns of `sides` in that order, and meets the join's whole condition.
    pub(super) fn interval_join(
        &mut self,
        join: &logical::Join,
        sides: Sides<'_>,
        is_outer: bool,
    ) -> Result<Flow<'t>> {
        let [(left_plan, left_key), (right_plan, right_key)] = sides;
        let left = self.input(left_plan)?;
        let right = self.input(right_plan)?;
        let joined = left_plan.schema().join(right_plan.schema())?;
        let columns = left.schema.fields().len();

        let bounds = upper_bounds(join, &joined);
        let found = bounds.iter().find_map(|((one, other), ahead_ms)| {
            let behind_ms = bounds.get(&(*other, *one))?;
            let right_time = other.checked_sub(columns)?;
            let delay_ms = delay_ms(&left, *one)?.max(delay_ms(&right, right_time)?);
            Some((*one, right_time, delay_ms, (*ahead_ms).max(*behind_ms).max(0)))
        });
        let (left_time, right_time, delay_ms, distance_ms) = found.ok_or_else(|| {
            unsupported("this join in a stream").with_hint(
                "a stream joins a topic with latest(topic) or with a materialized view, or with a \
                 topic within an interval, as in b._time BETWEEN a._time AND a._time + INTERVAL \
                 '1 hour'. A materialized view can join two topics on any condition",
            )
        })?;

        let schema = schema_of(&joined);
        let left_codec = RowCodec::numbered(&left.schema, LEFT)?;
        let right_codec = RowCodec::numbered(&right.schema, RIGHT)?;
        let fields = left_codec.columns.iter().chain(&right_codec.columns);
        let codec = RowCodec::named(&schema, fields.map(|it| it.name.clone()))?;
        let layout = format!(
            "{} | {} on {} within {distance_ms}",
            left_codec.describe(),
            right_codec.describe(),
            left_key.codec.describe()
        );
        let name = self.add_stage("interval", &layout);
        self.has_windows = true;

        // One task reads two topics in timestamp order, which keeps the state small. But a topic
        // that is merged with a result of its own records would wait for its own watermark.
        let is_direct = [&left, &right].iter().all(|it| matches!(it.upstream, Upstream::Topic(..)));
        let is_updating = left.is_updating || right.is_updating || is_outer && self.lateness_ms > 0;
        let left = keyed(left, (left_key, left_codec), LEFT, is_outer, Some(left_time));
        let right = keyed(right, (right_key, right_codec), RIGHT, false, Some(right_time));
        let both = match is_direct {
            true => left.merge(&right).repartition(&name),
            false => left.repartition_with(&right, &name),
        };

        let condition = self.physical(join.filter.as_ref().unwrap_or(&lit(true)), &joined)?;
        let outer = is_outer.then(|| (Arc::clone(&condition), codec.clone()));
        let lateness = self.lateness(delay_ms);
        let rows = both.process_with_stores(&name, |stores| {
            IntervalJoin::new(stores, &name, distance_ms, lateness, outer)
        });

        let mut flow = Flow::of_changes(rows, codec, schema, is_updating);
        flow.delay_ms = delay_ms + distance_ms + 1;
        self.hold_ms += flow.delay_ms;
        flow.roles[left_time] = TimeRole::RecordTime;
        if !is_outer {
            flow.roles[columns + right_time] = TimeRole::RecordTime;
            flow.steps.push(Arc::new(Step::Filter(condition)));
        }
        Ok(flow)
    }
}
