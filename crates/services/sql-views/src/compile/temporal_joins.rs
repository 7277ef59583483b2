//! Compiles a stream's join with `as_of()`.
//!
//! The planner has turned that into a join with a topic's records and the `lead` of their time. The
//! operator only sees the version that is current, so the stream takes that `lead` as null.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{self as logical, Expr, LogicalPlan, lit};
use keld_sql_engine::table::Metadata;
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::windows::VALID_AT;
use keld_sql_engine::{Result, SqlError};
use keld_streams::Stream;

use super::Compiler;
use super::events::EventEncoder;
use super::flow::{Flow, Upstream};
use super::interval_joins::Sides;
use super::prepare::unsupported;
use super::time_roles::{TimeRole, shifted_column};
use crate::changes::{RowCodec, schema_of};
use crate::operators::join::{LEFT, RIGHT};
use crate::operators::lookup::JoinKey;
use crate::operators::stateless::Step;
use crate::operators::temporal_join::{LOOKUP, TemporalJoin, VERSION};
use crate::operators::time_order::{Event, in_time_order};

/// The row's time, the start of the version and its end, if `join` has `as_of()`.
pub(super) fn validity(join: &logical::Join) -> Option<&[Expr]> {
    join.filter.iter().flat_map(split_conjunction).find_map(|condition| match condition {
        Expr::ScalarFunction(call) if call.name() == VALID_AT => Some(&call.args[..]),
        _ => None,
    })
}

fn other_form() -> SqlError {
    unsupported("this form of a join with as_of()").with_hint(
        "a stream needs the row's _time as the time, and one = condition between a text and the \
         topic's _key. A LEFT JOIN can have no other condition between its sides",
    )
}

/// The column that `expr` is, if that has the event time.
fn time_column(expr: &Expr, schema: &DFSchema, flow: &Flow<'_>) -> Result<usize> {
    match shifted_column(expr, schema) {
        Some((column, 0)) if flow.roles[column] == TimeRole::RecordTime => Ok(column),
        _ => Err(other_form()),
    }
}

impl<'t> Compiler<'t, '_> {
    /// The result has the columns of `sides`, and meets the join's whole condition.
    pub(super) fn temporal_join(
        &mut self,
        join: &logical::Join,
        sides: Sides<'_>,
        is_outer: bool,
    ) -> Result<Flow<'t>> {
        let [(left_plan, left_key), (right_plan, right_key)] = sides;
        let (Some([time, start, _]), [(_, Expr::Column(key))], Some(condition)) =
            (validity(join), &join.on[..], &join.filter)
        else {
            return Err(other_form());
        };
        if key.name != Metadata::Key.name() || is_outer && split_conjunction(condition).len() > 1 {
            return Err(other_form());
        }

        let left = self.input(left_plan)?;
        let (right, ends) = self.versions(right_plan)?;
        let left_time = time_column(time, left_plan.schema(), &left)?;
        let right_time = time_column(start, right_plan.schema(), &right)?;

        let joined = left_plan.schema().join(right_plan.schema())?;
        let schema = schema_of(&joined);
        let left_codec = RowCodec::numbered(&left.schema, LEFT)?;
        let right_codec = RowCodec::numbered(&right.schema, RIGHT)?;
        let fields = left_codec.columns.iter().chain(&right_codec.columns);
        let codec = RowCodec::named(&schema, fields.map(|it| it.name.clone()))?;

        let delay_ms = left.delay_ms;
        let is_corrected = self.lateness_ms > 0 || left.is_updating || right.is_updating;
        let is_direct = matches!(left.upstream, Upstream::Topic(..)) && !right.is_updating;
        let lookups = EventEncoder::of_side(LOOKUP, left_key, left_time, left_codec, is_outer);
        let versions = EventEncoder::of_side(VERSION, right_key, right_time, right_codec, false);
        let sides = [lookups.attach(left), ends.merge(&versions.attach(right))];
        let (name, merged) = self.merge_sides(sides, is_direct, &codec.describe());
        let (lateness, versioned) = (self.lateness(delay_ms), TemporalJoin { is_outer });
        let rows = match is_corrected {
            true => self.replay(&merged, &name, lateness, None, versioned),
            false => {
                in_time_order(&merged, &name, lateness.grace_ms, &[]).process(&name, versioned)
            }
        };

        let mut flow = Flow::of_changes(rows, codec, schema, self.lateness_ms > 0);
        flow.delay_ms = delay_ms + 1;
        flow.roles[left_time] = TimeRole::RecordTime;
        if !is_outer {
            flow.steps.push(Arc::new(Step::Filter(self.physical(condition, &joined)?)));
        }
        Ok(flow)
    }

    /// Compiles the right side. Also returns an event without a row for each of its records, because
    /// a record that the filters drop must still end the version before it.
    fn versions(
        &mut self,
        plan: &LogicalPlan,
    ) -> Result<(Flow<'t>, Stream<'t, bytes::Bytes, Event>)> {
        let window = match plan {
            LogicalPlan::Window(window) => window,
            LogicalPlan::SubqueryAlias(alias) => return self.versions(&alias.input),
            LogicalPlan::Filter(filter) => {
                let (mut flow, ends) = self.versions(&filter.input)?;
                let condition = self.physical(&filter.predicate, filter.input.schema())?;
                flow.steps.push(Arc::new(Step::Filter(condition)));
                return Ok((flow, ends));
            }
            LogicalPlan::Projection(projection) => {
                let (mut flow, ends) = self.versions(&projection.input)?;
                self.project(&mut flow, &projection.expr, projection.input.schema())?;
                return Ok((flow, ends));
            }
            _ => return Err(other_form()),
        };
        let lead = window.window_expr.first().map(|it| it.clone().unalias_nested().data);
        let Some(Expr::WindowFunction(lead)) = lead else { return Err(other_form()) };
        let time = lead.params.order_by.first().ok_or_else(other_form)?;
        let schema = window.input.schema();

        let records = self.input(&window.input)?;
        let time = time_column(&time.expr, schema, &records)?;
        let projection = self.projection(&lead.params.partition_by, schema)?;
        let key = JoinKey { codec: RowCodec::numbered(&projection.schema, "")?, projection };
        let no_columns = RowCodec::numbered(&Arc::new(Schema::empty()), "")?;
        let ends = EventEncoder::of_side(VERSION, key, time, no_columns, false).attach(records);

        let mut flow = self.input(&window.input)?;
        let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::Column).collect();
        columns.push(lit(ScalarValue::try_from(&ColumnType::Timestamp.arrow())?));
        self.project(&mut flow, &columns, schema)?;
        Ok((flow, ends))
    }
}
