//! Compiles an aggregation of whole sessions, which needs only the aggregates of each open session.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, cast};
use keld_sql_engine::Result;
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::windows::SESSION_END;

use super::Compiler;
use super::flow::Flow;
use super::renames::below_renames;
use super::time_roles::TimeRole;
use super::window_functions::{common_session_gap, event_time, window_calls};
use crate::changes::{RowCodec, schema_of};
use crate::operators::aggregate::{Calls, FIELD_PREFIX, PartialAggregate};
use crate::operators::lateness::Lateness;
use crate::operators::session_aggregate::{Session, SessionAggregate};
use crate::operators::window_keys::WindowKey;

impl<'t> Compiler<'t, '_> {
    /// Returns `None` unless each group is one session, and its aggregates need no rows.
    pub(super) fn session_aggregate(&mut self, aggregate: &Aggregate) -> Result<Option<Flow<'t>>> {
        let exprs = [&aggregate.group_expr[..], &aggregate.aggr_expr].concat();
        let (LogicalPlan::Window(window), exprs) = below_renames(&aggregate.input, exprs)? else {
            return Ok(None);
        };
        let bounds = window_calls(window)?;
        let Some(gap_ms) = common_session_gap(&bounds) else { return Ok(None) };

        // Only its rows show where a session ends without one of them.
        if self.may_be_corrected(&window.input)? {
            return Ok(None);
        }

        let (groups, results) = exprs.split_at(aggregate.group_expr.len());
        let input_schema = window.input.schema();
        let partition = &bounds[0].params.partition_by;
        let key = |expr: &Expr| {
            if let Some(index) = partition.iter().position(|it| it == expr) {
                return Some(WindowKey::Group(index));
            }
            let column = window.schema.maybe_index_of_column(expr.try_as_col()?)?;
            let bound = bounds.get(column.checked_sub(input_schema.fields().len())?)?;
            Some(if bound.fun.name() == SESSION_END { WindowKey::End } else { WindowKey::Start })
        };
        let Some(keys) = groups.iter().map(key).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        let mut needed = (0..partition.len()).map(WindowKey::Group).chain([WindowKey::End]);
        let mut arguments = results.iter().flat_map(Expr::column_refs);
        if !needed.all(|it| keys.contains(&it)) || !arguments.all(|it| input_schema.has_column(it))
        {
            return Ok(None);
        }

        let schema = schema_of(&aggregate.schema);
        let codec = RowCodec::numbered(&schema, FIELD_PREFIX)?;
        let calls = results.iter().zip(&codec.columns[keys.len()..]);
        let calls = calls.map(|(expr, it)| self.call(expr, input_schema, &it.column_type, false));
        let (calls, inputs): (Vec<_>, _) = calls.collect::<Result<Vec<_>>>()?.into_iter().unzip();
        if calls.iter().any(|call| call.keeps_values) {
            return Ok(None);
        }
        let calls = Calls(calls.into());

        // Only the rows of one instant are aggregated in advance, so that each can still be late.
        let input = self.input(&window.input)?;
        let time = input_schema.qualified_field(event_time(window, &bounds, &input)?);
        let micros = cast(cast(Expr::from(time), ColumnType::Timestamp.arrow()), DataType::Int64);
        let instants = self.projection(&[&partition[..], &[micros]].concat(), input_schema)?;
        let partial = PartialAggregate {
            key_codec: RowCodec::numbered(&instants.schema, "")?,
            keys: instants,
            inputs,
            calls: calls.clone(),
            window: None,
        };

        let name = self.add_stage("sessions", &format!("aggregates {}", codec.describe()));
        let (lateness, delay_ms) = (self.lateness(input.delay_ms), input.delay_ms + 1);
        let instants = input.finish(false, move |changes, timestamps| {
            partial.apply(changes, timestamps)?.into_iter().map(Session::of_instant).collect()
        });
        self.has_windows = true;
        self.hold_ms += gap_ms + 1;

        let role = |key: &WindowKey| match key {
            WindowKey::End => TimeRole::RecordTime,
            WindowKey::Group(_) | WindowKey::Start => TimeRole::None,
        };
        let mut roles: Vec<TimeRole> = keys.iter().map(role).collect();
        roles.resize(codec.columns.len(), TimeRole::None);
        let closed = self.closed_sessions(&name, lateness);
        let rows = instants.repartition(&name).process_with_stores(&name, |stores| {
            let closed = closed.as_ref().map(|name| stores.key_value(name));
            SessionAggregate { gap_ms, lateness, closed, keys, calls }
        });
        Ok(Some(Flow {
            roles,
            delay_ms,
            ..Flow::of_changes(rows, codec, schema, closed.is_some())
        }))
    }

    /// Names the store of the closed sessions and limits its state, if late rows count.
    fn closed_sessions(&self, name: &str, lateness: Lateness) -> Option<String> {
        let store = (lateness.late_ms > 0).then(|| format!("{name}-closed"))?;
        self.topology.forget_behind_watermark(&store, lateness.retention(0));
        Some(store)
    }
}
