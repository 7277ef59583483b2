//! Compiles aggregations.

use std::time::Duration;

use bytes::Bytes;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::{AggregateFunction, NullTreatment};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, cast, lit, when};
use keld_sql_engine::Result;
use keld_sql_engine::types::ColumnType;
use keld_streams::{BatchError, Stream, Windows};

use super::Compiler;
use super::flow::Flow;
use super::local_days::{self, ZONE_STEP_MS};
use super::prepare::unsupported;
use super::time_roles::{DAY_MS_MAX, TimeRole, role_of};
use crate::changes::{Change, RowCodec, schema_of};
use crate::operators::accumulator::{Call, Function, SharedValues};
use crate::operators::aggregate::{
    ArgumentOrder, CallInput, Calls, FIELD_PREFIX, GLOBAL_KEY, GroupState, PartialAggregate,
    WindowDistinct,
};
use crate::operators::panes::Panes;
use crate::operators::stateless::Step;
use crate::operators::window_keys::split_time;
use crate::operators::window_values::WindowValues;

/// The most changes of groups that are merged before they update the state.
const COMBINED_RECORDS: usize = 8192;

impl<'t> Compiler<'t, '_> {
    pub(super) fn aggregate(&mut self, aggregate: &Aggregate) -> Result<Flow<'t>> {
        let known = self.shared_aggregates.iter().flatten().find(|(it, _)| it == aggregate);
        if let Some((_, flow)) = known {
            return Ok(flow.clone());
        }

        let flow = self.new_aggregate(aggregate)?;
        if let Some(shared) = &mut self.shared_aggregates {
            shared.push((aggregate.clone(), flow.clone()));
        }
        Ok(flow)
    }

    fn new_aggregate(&mut self, aggregate: &Aggregate) -> Result<Flow<'t>> {
        if !self.is_materialized
            && let Some(flow) = self.session_aggregate(aggregate)?
        {
            return Ok(flow);
        }

        let (mut input, input_schema) = (self.input(&aggregate.input)?, aggregate.input.schema());
        let schema = schema_of(&aggregate.schema);
        let codec = RowCodec::numbered(&schema, FIELD_PREFIX)?;
        let role = |expr| role_of(expr, input_schema, &input.roles);
        let key_roles: Vec<TimeRole> = aggregate.group_expr.iter().map(role).collect();
        let window = key_roles.iter().enumerate().find_map(|(key, role)| match *role {
            TimeRole::WindowStart(size_ms) => Some((key, 0, size_ms)),
            TimeRole::WindowEnd(size_ms) => Some((key, size_ms, size_ms)),
            _ => None,
        });
        // One instant is a window too, such as the end of a session or the start of a closed window.
        let instant = key_roles.iter().position(|role| *role == TimeRole::RecordTime);
        let window = window.or(instant.map(|key| (key, 0, 1)));
        let (delay_ms, is_corrected) = (input.delay_ms, input.is_updating);
        // A materialized view updates old windows, so they are ordinary groups there.
        let window = window.filter(|_| !self.is_materialized);
        if window.is_none() && !self.is_materialized {
            return Err(unsupported("GROUP BY or DISTINCT without a window in a stream").with_hint(
                "use CREATE MATERIALIZED VIEW, or group by window_end of TUMBLE, HOP or SESSION on \
                 _time or on the column of the option time",
            ));
        }

        let days = match window {
            Some((.., DAY_MS_MAX)) => local_days::days_of(&aggregate.input)?,
            _ => None,
        };
        let days_by_start = days.filter(|_| matches!(window, Some((_, 0, _))));
        let may_hop = input.steps.iter().any(|step| matches!(**step, Step::Unnest(..)));
        let by_pane = match window.filter(|_| self.has_panes) {
            Some((time_key, ..)) => self.by_pane(aggregate, time_key, &mut input)?,
            None => None,
        };
        let (input_schema, keys, calls) = match &by_pane {
            Some(it) => (&it.schema, &it.keys, &it.calls),
            None => (input_schema, &aggregate.group_expr, &aggregate.aggr_expr),
        };
        let results = &codec.columns[aggregate.group_expr.len()..];
        let calls = calls.iter().zip(results);
        let calls = calls
            .map(|(expr, it)| self.call(expr, input_schema, &it.column_type, input.is_updating));
        let (mut calls, inputs): (Vec<_>, Vec<_>) =
            calls.collect::<Result<Vec<_>>>()?.into_iter().unzip();
        if self.shares_distinct_values && self.is_materialized {
            share_distinct_values(&mut calls, &inputs);
        }
        let calls = Calls(calls.into());
        let keys = self.keys(keys, input_schema)?;
        let panes = by_pane.map(|it| it.panes);
        let partial = PartialAggregate {
            key_codec: RowCodec::numbered(&keys.schema, "")?,
            keys,
            inputs,
            calls: calls.clone(),
            window: window
                .filter(|_| panes.is_none())
                .map(|(key, distance_ms, _)| (key, distance_ms)),
        };

        let kind = if panes.is_some() { "panes" } else { "aggregate" };
        let name = self.add_stage(kind, &codec.describe());
        let has_time = panes.is_some();
        let partials = input.finish(false, move |changes, timestamps| {
            let mut partials = partial.apply(changes, timestamps)?;
            if let Some(days) = days_by_start {
                for output in &mut partials {
                    output.timestamp = local_days::fixed_start_ms(days, output.timestamp);
                }
            }
            match has_time {
                true => partials.into_iter().map(|it| Ok(split_time(it)?.0)).collect(),
                false => Ok(partials),
            }
        });
        let Some((time_key, _, size_ms)) = window else {
            let (id, row) = (Bytes::from_static(GLOBAL_KEY), calls.row(GLOBAL_KEY, &calls.empty()));
            let initial = aggregate.group_expr.is_empty().then_some(Change { weight: 1, id, row });
            let rows = update_groups(&partials, &name, calls);
            return Ok(Flow { initial, ..Flow::of_changes(rows, codec, schema, true) });
        };

        self.alignments_ms.push(match (&panes, days) {
            (Some(panes), _) => panes.length_ms(),
            (None, Some(_)) => ZONE_STEP_MS,
            (None, None) if may_hop => 1,
            (None, None) => size_ms,
        });
        let mut partials = match panes {
            Some(panes) => add_to_windows(&partials, &name, calls.clone(), panes),
            None => partials.repartition(&name),
        };
        // A record's timestamp is the start of its window, which is also part of its key. So a
        // window of 1 ms holds exactly one SQL window, and a longer grace keeps it open to the end.
        let grace = Duration::from_millis((size_ms - 1 + self.grace_ms + delay_ms).unsigned_abs());
        let windows = Windows::Tumbling { size: Duration::from_millis(1), grace };
        if self.splits_distinct_values && calls.0.iter().any(|call| call.keeps_values) {
            let store = format!("{name}-distinct");
            partials = match is_corrected {
                true => partials.process(&store, WindowValues(calls.clone())),
                false => partials.process(&store, WindowDistinct(calls.clone())),
            };
            self.topology
                .forget_behind_watermark(&store, self.lateness(delay_ms).retention(size_ms - 1));
        }
        let (start, add) = (calls.clone(), calls.clone());
        let lateness = Duration::from_millis(self.lateness_ms.unsigned_abs());
        let closed = partials.group_by_key().windowed(windows).update_late(lateness).aggregate(
            &name,
            move || start.empty(),
            move |_, change, state| add.merge(state, change),
        );
        let rows = closed.to_changes().flat_map(move |window, (before, after)| {
            calls.correct(&window.key, [before, after]).into_iter().map(|change| ((), change))
        });
        let rows = match days {
            Some(days) => local_days::at_day_start(&rows, days),
            None => rows,
        };
        self.has_windows = true;
        self.hold_ms += size_ms;

        let mut flow = Flow::of_changes(rows, codec, schema, self.lateness_ms > 0);
        flow.delay_ms = delay_ms + size_ms;
        for (key, role) in key_roles.into_iter().enumerate() {
            let bounds = [TimeRole::WindowStart(size_ms), TimeRole::WindowEnd(size_ms)];
            if key == time_key || bounds.contains(&role) {
                flow.roles[key] = TimeRole::RecordTime;
            }
        }
        Ok(flow)
    }

    pub(super) fn call(
        &self,
        expr: &Expr,
        schema: &DFSchema,
        result: &ColumnType,
        is_updating: bool,
    ) -> Result<(Call, CallInput)> {
        let call = match expr {
            Expr::Alias(alias) => return self.call(&alias.expr, schema, result, is_updating),
            Expr::AggregateFunction(call) => call,
            other => return Err(unsupported(&other.to_string())),
        };
        let name = call.func.name();
        let (function, mut argument) = function(call)?;
        if function == Function::Count
            && !call.params.distinct
            && !matches!(argument, Expr::Literal(..))
        {
            argument = when(argument.is_not_null(), lit(true)).end()?;
        }
        let data_type = argument.get_type(schema)?;
        let is_ordered =
            matches!(function, Function::First | Function::Last | Function::ArrayAgg { .. });
        let stored = match (ColumnType::of_arrow(&data_type), function) {
            (Some(stored), _) if is_ordered => Some(stored),
            (_, Function::Variance { .. }) => Some(ColumnType::Double),
            (decimal @ Some(ColumnType::Decimal(..)), _) if name == "median" => decimal,
            (stored, Function::Percentile(_)) => stored.filter(|it| *it == ColumnType::Double),
            (Some(ColumnType::Bytes | ColumnType::List(_) | ColumnType::Struct(_)), _) => None,
            (stored, _) => stored,
        };
        let stored = stored.ok_or_else(|| {
            unsupported(&format!("{name} of the type {data_type}"))
                .with_hint("cast the argument to double or to text")
        })?;

        let argument = self.projection(&[cast(argument, stored.arrow())], schema)?;
        let order = match is_ordered {
            true => Some(ArgumentOrder {
                key: self.sort_key(&call.params.order_by, schema)?,
                codec: RowCodec::numbered(&argument.schema, "")?,
                ignores_nulls: call.params.null_treatment == Some(NullTreatment::IgnoreNulls),
            }),
            false => None,
        };
        let added_places = self.add_argument(&stored);
        let input = CallInput {
            added_places,
            filter: call.params.filter.as_ref().map(|it| self.physical(it, schema)).transpose()?,
            argument,
            order,
        };
        let keeps_values = match function {
            Function::Min | Function::Max | Function::First | Function::Last => is_updating,
            Function::ArrayAgg { .. } | Function::Percentile(_) => true,
            _ => call.params.distinct,
        };
        let call = Call {
            function,
            keeps_values,
            is_updating,
            shared_values: None,
            argument: stored,
            result: result.clone(),
            added_places,
        };
        // The state of a stream's window is one record, which could not hold all values.
        if call.reads_all_values() && !self.is_materialized {
            return Err(unsupported(&format!("{name} in a stream"))
                .with_hint("use CREATE MATERIALIZED VIEW, which can also group by window"));
        }
        Ok((call, input))
    }
}

/// Repartitions the changes of groups, and applies them to the groups' state.
fn update_groups<'t>(
    partials: &Stream<'t, Bytes, GroupState>,
    name: &str,
    calls: Calls,
) -> Stream<'t, (), Change> {
    let combining = calls.clone();
    let combined = serialized(partials, name).flat_map_batches(COMBINED_RECORDS, move |changes| {
        combining.combine(changes).map_err(|reason| BatchError::Record(reason.to_string()))
    });
    combined.process(name, calls)
}

/// Repartitions the changes of panes by group, and turns them into changes of that group's windows.
fn add_to_windows<'t>(
    partials: &Stream<'t, Bytes, GroupState>,
    name: &str,
    calls: Calls,
    panes: Panes,
) -> Stream<'t, Bytes, GroupState> {
    let overlap = usize::try_from(panes.size_ms / panes.slide_ms).unwrap_or(usize::MAX).max(1);
    let records_max = (4 * COMBINED_RECORDS / overlap).clamp(1, COMBINED_RECORDS);
    let windows = serialized(partials, name).flat_map_batches(records_max, move |changes| {
        panes.windows(&calls, changes).map_err(|reason| BatchError::Record(reason.to_string()))
    });
    windows.mark_as_partitioned()
}

/// Repartitions changes and leaves them as bytes, which take a fraction of the memory in a batch.
fn serialized<'t>(
    partials: &Stream<'t, Bytes, GroupState>,
    name: &str,
) -> Stream<'t, Bytes, Bytes> {
    partials.map(|key, change| (key.clone(), change.to_bytes())).repartition(name)
}

/// Lets the `DISTINCT` calls with the same argument store each value once, whatever their `FILTER`.
fn share_distinct_values(calls: &mut [Call], inputs: &[CallInput]) {
    // The first call of each set, and the bit of its last one.
    let mut sets: Vec<SharedValues> = Vec::new();
    for (index, (call, input)) in calls.iter_mut().zip(inputs).enumerate() {
        if !call.keeps_values || call.is_updating || call.reads_all_values() {
            continue;
        }

        let has_room = |set: &&mut SharedValues| {
            set.bit < 1 << 62
                && inputs[set.first_call].argument.expressions == input.argument.expressions
        };
        call.shared_values = Some(match sets.iter_mut().find(has_room) {
            Some(set) => {
                set.bit <<= 1;
                *set
            }
            None => {
                sets.push(SharedValues { first_call: index, bit: 1 });
                sets[sets.len() - 1]
            }
        });
    }
}

/// The function of a call, and its argument.
fn function(call: &AggregateFunction) -> Result<(Function, Expr)> {
    let name = call.func.name();
    let order = &call.params.order_by;
    let is_distinct = call.params.distinct;
    let unknown = || {
        unsupported(&format!("this form of the aggregate function {name}")).with_hint(
            "views support count, sum, avg, min, max, bool_and, bool_or, stddev, variance, median, \
             percentile_cont, array_agg, and first_value and last_value with ORDER BY",
        )
    };

    let function = match (name, &call.params.args[..]) {
        ("count", [_]) => Function::Count,
        ("sum", [_]) => Function::Sum,
        ("avg", [_]) => Function::Avg,
        ("min" | "bool_and", [_]) => Function::Min,
        ("max" | "bool_or", [_]) => Function::Max,
        ("var" | "var_pop" | "stddev" | "stddev_pop", [_]) => Function::Variance {
            is_sample: !name.ends_with("_pop"),
            is_root: name.starts_with("stddev"),
        },
        ("first_value", [_]) if !order.is_empty() => Function::First,
        ("last_value", [_]) if !order.is_empty() => Function::Last,
        // With another order, equal values would have different keys.
        ("array_agg", [value]) if !is_distinct || order.iter().all(|it| it.expr == *value) => {
            Function::ArrayAgg { is_distinct }
        }
        ("median", [_]) if !is_distinct => Function::Percentile(0.5),
        ("percentile_cont", [_, fraction]) if !is_distinct => {
            let fraction = fraction.as_literal().and_then(|it| it.cast_to(&DataType::Float64).ok());
            let Some(ScalarValue::Float64(Some(fraction @ 0.0..=1.0))) = fraction else {
                return Err(unknown());
            };
            let is_ascending = order.iter().all(|it| it.asc);
            Function::Percentile(if is_ascending { fraction } else { 1.0 - fraction })
        }
        _ => return Err(unknown()),
    };
    Ok((function, call.params.args[0].clone()))
}
