//! Compiles the window functions that a stream computes in event time order.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction};
use datafusion::logical_expr::{
    Expr, Window, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
};
use keld_sql_engine::Result;
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::windows::{SESSION_END, SESSION_START};

use super::Compiler;
use super::corrections::by_group;
use super::events::{EventEncoder, EventOrder};
use super::flow::Flow;
use super::prepare::unsupported;
use super::time_roles::{TimeRole, shifted_column};
use crate::changes::{RowCodec, schema_of};
use crate::operators::aggregate::{ArgumentOrder, CallInput};
use crate::operators::running::{Frame, Running, RunningCall, RunningCalls};
use crate::operators::session_rows::SessionRows;
use crate::operators::sessions::{SessionBounds, Sessions};
use crate::operators::time_order::in_time_order;

/// The most rows that a function looks back, because a group's history is one state entry.
const ROWS_BACK_MAX: usize = 100;

fn integer(value: &ScalarValue) -> Option<i64> {
    match value.cast_to(&DataType::Int64) {
        Ok(ScalarValue::Int64(number)) => number,
        _ => None,
    }
}

fn rows_back(value: &ScalarValue) -> Option<usize> {
    usize::try_from(integer(value)?).ok().filter(|rows| *rows <= ROWS_BACK_MAX)
}

fn frame(call: &WindowFunction) -> Option<Frame> {
    let frame = &call.params.window_frame;
    let (WindowFrameBound::Preceding(start), WindowFrameBound::CurrentRow) =
        (&frame.start_bound, &frame.end_bound)
    else {
        return None;
    };
    match (frame.units, start.is_null()) {
        (WindowFrameUnits::Rows, true) => Some(Frame::ThroughRow),
        (WindowFrameUnits::Rows, false) => rows_back(start).map(Frame::Preceding),
        (_, true) => Some(Frame::ThroughPeers),
        (_, false) => None,
    }
}

/// The gap in milliseconds, if `call` is a bound of a session of its `ORDER BY` time.
fn session_gap(call: &WindowFunction) -> Option<i64> {
    let ([time, gap], [order]) = (&call.params.args[..], &call.params.order_by[..]) else {
        return None;
    };
    let is_session = [SESSION_START, SESSION_END].contains(&call.fun.name())
        && time.column_refs() == order.expr.column_refs();
    integer(gap.as_literal()?).filter(|gap_ms| is_session && *gap_ms > 0)
}

/// The gap in milliseconds, if all `calls` are bounds of sessions with that gap.
pub(super) fn common_session_gap(calls: &[WindowFunction]) -> Option<i64> {
    session_gap(calls.first()?).filter(|gap| calls.iter().all(|it| session_gap(it) == Some(*gap)))
}

pub(super) fn window_calls(window: &Window) -> Result<Vec<WindowFunction>> {
    let call = |expr: &Expr| match expr.clone().unalias_nested().data {
        Expr::WindowFunction(call) => Ok(*call),
        other => Err(unsupported(&other.to_string())),
    };
    window.window_expr.iter().map(call).collect()
}

/// The column of `input` that orders `calls`. Fails unless that is the event time, and all calls
/// have the same `OVER` clause.
pub(super) fn event_time(
    window: &Window,
    calls: &[WindowFunction],
    input: &Flow<'_>,
) -> Result<usize> {
    let (partition, order) = (&calls[0].params.partition_by, &calls[0].params.order_by);
    let time = order.first().filter(|it| it.asc);
    let time = time.and_then(|it| shifted_column(&it.expr, window.input.schema()));
    let Some((time, 0)) = time.filter(|(column, _)| input.roles[*column] == TimeRole::RecordTime)
    else {
        return Err(unsupported("OVER in a stream, unless it is ordered by the event time")
            .with_hint(
                "start ORDER BY with _time or the column of the option time, or use row_number() in \
                 a materialized view",
            ));
    };

    if calls.iter().any(|it| it.params.partition_by != *partition || it.params.order_by != *order) {
        return Err(unsupported("different OVER clauses in one SELECT")
            .with_hint("compute one of them in a subquery"));
    }
    Ok(time)
}

impl<'t> Compiler<'t, '_> {
    pub(super) fn window(&mut self, window: &Window) -> Result<Flow<'t>> {
        let calls = window_calls(window)?;
        let is_top = |call: &WindowFunction| {
            call.fun.name() == "row_number"
                && (self.is_materialized || call.params.order_by.is_empty())
        };
        let Some(first) = calls.iter().find(|call| !is_top(call)) else {
            return self.row_number(window);
        };
        if self.is_materialized {
            let name = first.fun.name();
            return Err(unsupported(&format!(
                "the window function {name}() OVER in a materialized view"
            ))
            .with_hint("a stream supports SESSION, lag and running aggregates"));
        }

        self.row_limit = None;
        self.in_event_time(window, &calls)
    }

    fn in_event_time(&mut self, window: &Window, calls: &[WindowFunction]) -> Result<Flow<'t>> {
        let input = self.input(&window.input)?;
        let input_schema = window.input.schema();
        let time = event_time(window, calls, &input)?;
        let (partition, order) = (&calls[0].params.partition_by, &calls[0].params.order_by);

        let schema = schema_of(&window.schema);
        let codec = RowCodec::numbered(&schema, "")?;
        let columns = input.schema.fields().len();
        let gap_ms = common_session_gap(calls);
        let mut running = Vec::new();
        let mut arguments = Vec::new();
        for (call, result) in
            calls.iter().zip(&codec.columns[columns..]).filter(|_| gap_ms.is_none())
        {
            let (call, argument) = self.running_call(call, input_schema, &result.column_type)?;
            running.push(call);
            arguments.push(argument);
        }

        let keys = self.projection(partition, input_schema)?;
        let key_codec = RowCodec::numbered(&keys.schema, "")?;
        let layout = format!("{} by {}", codec.describe(), key_codec.describe());
        let encoder = EventEncoder {
            groups: Box::new(move |rows: &RecordBatch| {
                Ok(key_codec.encode_keys(&keys.evaluate(rows)?)?.into_iter().map(Some).collect())
            }),
            time,
            order: EventOrder::Key(self.sort_key(&order[1..], input_schema)?),
            arguments,
            codec: RowCodec::numbered(&input.schema, "")?,
        };
        let name = self.add_stage(if gap_ms.is_some() { "sessions" } else { "over" }, &layout);
        let lateness = self.lateness(input.delay_ms);
        let is_corrected = self.lateness_ms > 0 || input.is_updating;
        let delay_ms = input.delay_ms + 1;
        let events = encoder.attach(input).repartition(&name);
        self.has_windows = true;
        self.hold_ms += gap_ms.unwrap_or(0);

        let mut roles = vec![TimeRole::None; codec.columns.len()];
        let rows = if let Some(gap_ms) = gap_ms {
            let is_end: Vec<bool> = calls.iter().map(|it| it.fun.name() == SESSION_END).collect();
            for (role, _) in roles[columns..].iter_mut().zip(&is_end).filter(|(_, is_end)| **is_end)
            {
                *role = TimeRole::RecordTime;
            }
            let bounds = SessionBounds { gap_ms, is_end, columns };
            if is_corrected {
                let closed = format!("{name}-closed");
                self.topology.forget_behind_watermark(&closed, lateness.retention(0));
                by_group(&events).process_with_stores(&name, |stores| SessionRows {
                    bounds,
                    lateness,
                    closed: stores.key_value(&closed),
                })
            } else {
                let ordered = in_time_order(&events, &name, lateness.grace_ms, &[gap_ms]);
                ordered.process_with_stores(&name, |stores| Sessions {
                    bounds,
                    last_times: stores.key_value(&format!("{name}-last")),
                })
            }
        } else {
            roles[time] = TimeRole::RecordTime;
            let keep_ms = self.keep_ms;
            self.uses_keep = true;
            if keep_ms.is_none() && !partition.is_empty() {
                self.notices.push(
                    "OVER remembers every value of PARTITION BY, so its state grows without a bound. \
                     Set the option keep"
                        .to_owned(),
                );
            }
            let calls = RunningCalls { calls: running, columns, keep_ms };
            if is_corrected {
                self.replay(&events, &name, lateness, keep_ms, calls)
            } else {
                let timers: Vec<i64> = std::iter::once(0).chain(keep_ms).collect();
                let ordered = in_time_order(&events, &name, lateness.grace_ms, &timers);
                ordered.process_with_stores(&name, |stores| Running {
                    calls,
                    groups: stores.key_value(&format!("{name}-groups")),
                })
            }
        };
        Ok(Flow { roles, delay_ms, ..Flow::of_changes(rows, codec, schema, self.lateness_ms > 0) })
    }

    fn running_call(
        &self,
        call: &WindowFunction,
        schema: &DFSchema,
        result: &ColumnType,
    ) -> Result<(RunningCall, Option<CallInput>)> {
        let name = call.fun.name();
        let params = &call.params;
        let unknown = || {
            unsupported(&format!("this form of the window function {name}() OVER")).with_hint(format!(
                "a stream supports row_number(), lag without a default, and count, sum, avg, min, \
                 max, stddev and variance up to the current row, from the first row or from up to \
                 {ROWS_BACK_MAX} rows before"
            ))
        };
        if params.distinct || params.filter.is_some() || params.null_treatment.is_some() {
            return Err(unknown());
        }

        match (&call.fun, name, &params.args[..]) {
            (_, "row_number", []) => Ok((RunningCall::RowNumber, None)),
            (_, "lag", [value, offset @ ..]) => {
                let rows = match offset {
                    [] => Some(1),
                    [rows] => rows.as_literal().and_then(rows_back),
                    _ => None,
                };
                let argument = self.projection(std::slice::from_ref(value), schema)?;
                let order = ArgumentOrder {
                    key: self.sort_key(&[], schema)?,
                    codec: RowCodec::numbered(&argument.schema, "")?,
                    ignores_nulls: true,
                };
                let input =
                    CallInput { filter: None, argument, order: Some(order), added_places: 0 };
                Ok((RunningCall::Lag(rows.ok_or_else(unknown)?), Some(input)))
            }
            (WindowFunctionDefinition::AggregateUDF(function), _, arguments) => {
                let function = std::sync::Arc::clone(function);
                let aggregate = AggregateFunction::new_udf(
                    function,
                    arguments.to_vec(),
                    false,
                    None,
                    Vec::new(),
                    None,
                );
                let (aggregate, input) =
                    self.call(&Expr::AggregateFunction(aggregate), schema, result, false)?;
                Ok((
                    RunningCall::Aggregate(aggregate, frame(call).ok_or_else(unknown)?),
                    Some(input),
                ))
            }
            _ => Err(unknown()),
        }
    }
}
