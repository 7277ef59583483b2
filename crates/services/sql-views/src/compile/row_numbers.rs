//! Compiles `row_number()`, which needs a condition that limits its result.

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable as _, Filter, LogicalPlan, Operator, SortExpr, Window, cast,
};
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::BatchOutput;

use super::Compiler;
use super::flow::Flow;
use super::prepare::unsupported;
use super::time_roles::TimeRole;
use crate::changes::{Change, Origin, RowCodec, schema_of};
use crate::operators::aggregate::STATE_KEY_BYTES_MAX;
use crate::operators::sort_key::SortKey;
use crate::operators::top_rows::{FirstArrival, TopRow, TopRows, first_of_each_group};

/// The highest row number, because one change can renumber that many rows.
const LIMIT_MAX: usize = 1000;

/// The highest number that `filter` lets the `row_number()` directly below it have.
pub(super) fn limit(filter: &Filter) -> Option<usize> {
    let bound = |condition: &Expr| {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
        let ScalarValue::Int64(Some(number)) =
            right.as_literal()?.cast_to(&DataType::Int64).ok()?
        else {
            return None;
        };
        let highest = match op {
            Operator::Eq | Operator::LtEq => number,
            // The cast above drops the fraction of another type.
            Operator::Lt if right.as_literal()?.data_type().is_integer() => {
                number.saturating_sub(1)
            }
            Operator::Lt => number,
            _ => return None,
        };
        usize::try_from(highest.max(1)).ok().filter(|_| is_row_number(left, &filter.input))
    };
    split_conjunction(&filter.predicate).into_iter().filter_map(bound).min()
}

/// Whether `expr` is the result of a window function, with only projections between.
fn is_row_number(expr: &Expr, input: &LogicalPlan) -> bool {
    let column = match expr {
        Expr::Alias(alias) => return is_row_number(&alias.expr, input),
        Expr::Cast(it) if it.field.data_type().is_numeric() => {
            return is_row_number(&it.expr, input);
        }
        Expr::Column(column) => input.schema().maybe_index_of_column(column),
        _ => None,
    };
    match (input, column) {
        (LogicalPlan::Projection(it), Some(index)) => is_row_number(&it.expr[index], &it.input),
        (LogicalPlan::Window(it), Some(index)) => index == it.input.schema().fields().len(),
        _ => false,
    }
}

impl<'t> Compiler<'t, '_> {
    pub(super) fn row_number(&mut self, window: &Window) -> Result<Flow<'t>> {
        let limit = self.row_limit.take().filter(|it| *it <= LIMIT_MAX);
        let calls: Vec<Expr> = window.window_expr.iter().map(|it| it.clone().unalias()).collect();
        let ([Expr::WindowFunction(call)], Some(limit)) = (&calls[..], limit) else {
            return Err(unsupported("row_number() without a limit, or several in one SELECT")
                .with_hint(format!(
                    "select from it in an outer query with WHERE number <= N, up to {LIMIT_MAX}"
                )));
        };
        if !self.is_materialized && limit > 1 {
            return Err(unsupported(
                "row_number() without ORDER BY and with a limit above 1 in a stream",
            )
            .with_hint("order it by _time, or use CREATE MATERIALIZED VIEW"));
        }

        let input = self.input(&window.input)?;
        let is_updating = input.is_updating;
        let delay_ms = input.delay_ms;
        let mut roles = input.roles.clone();
        let schema = schema_of(&window.schema);
        let codec = RowCodec::numbered(&schema, "")?;
        let row_codec = RowCodec::numbered(&input.schema, "")?;
        let field = row_codec.columns.len().to_string();
        let keys = self.projection(&call.params.partition_by, window.input.schema())?;
        let key_codec = RowCodec::numbered(&keys.schema, "")?;
        let order = self.sort_key(&call.params.order_by, window.input.schema())?;
        let drops_outranked = self.is_materialized && !is_updating;
        let is_single = drops_outranked && limit == 1;
        let layout = format!("{} by {} limit {limit}", row_codec.describe(), key_codec.describe());
        let name = self.add_stage(if is_single { "first" } else { "top" }, &layout);

        let keyed = input.finish(self.is_materialized, move |changes, timestamps| {
            let groups = key_codec.encode_keys(&keys.evaluate(&changes.rows)?)?;
            let mut ids = order.of(&changes.rows)?;
            for ((origin, key), id) in changes.origins.iter().zip(&groups).zip(&mut ids) {
                // With its length first, the ID of a partition's earlier record wins a tie.
                id.extend((origin.id.len() as u64).to_be_bytes());
                id.extend_from_slice(&origin.id);
                if key.len() + id.len() > STATE_KEY_BYTES_MAX {
                    return Err(ErrorKind::Limit.error(format!(
                        "the values of PARTITION BY and ORDER BY can have at most \
                         {STATE_KEY_BYTES_MAX} bytes"
                    )));
                }
            }

            let positions = match drops_outranked {
                true => first_of_each_group(&groups, &ids, limit),
                false => (0..ids.len()).collect(),
            };
            let rows = row_codec.encode_at(&changes.rows, &positions)?;
            let outputs = positions.into_iter().zip(rows).map(|(position, row)| {
                let Origin { input, weight, .. } = changes.origins[position];
                let value = Change { weight, id: std::mem::take(&mut ids[position]).into(), row };
                BatchOutput {
                    input,
                    key: groups[position].clone(),
                    value,
                    timestamp: timestamps[input],
                }
            });
            Ok(outputs.collect())
        });
        let keyed = keyed.repartition(&name);

        if self.is_materialized {
            let rows = match is_single {
                true => keyed.process(&name, TopRow { field }),
                false => keyed.process(&name, TopRows { limit, is_updating, field }),
            };
            return Ok(Flow::of_changes(rows, codec, schema, true));
        }
        self.notices.push(
            "row_number() remembers every value of PARTITION BY, so its state grows without a bound"
                .to_owned(),
        );
        roles.push(TimeRole::None);
        let rows = match is_updating {
            true => keyed.process(&name, TopRows { limit, is_updating, field }),
            false => keyed.process(&name, FirstArrival { field }),
        };
        Ok(Flow { roles, delay_ms, ..Flow::of_changes(rows, codec, schema, is_updating) })
    }

    pub(super) fn sort_key(&self, order: &[SortExpr], schema: &DFSchema) -> Result<SortKey> {
        let value = |sort: &SortExpr| {
            let data_type = sort.expr.get_type(schema)?;
            match ColumnType::of_arrow(&data_type) {
                None | Some(ColumnType::Bytes | ColumnType::List(_) | ColumnType::Struct(_)) => {
                    Err(unsupported(&format!("ORDER BY of the type {data_type}")))
                }
                Some(stored) => Ok(cast(sort.expr.clone(), stored.arrow())),
            }
        };
        let values = order.iter().map(value).collect::<Result<Vec<_>>>()?;

        let options =
            |it: &SortExpr| SortOptions { descending: !it.asc, nulls_first: it.nulls_first };
        Ok(SortKey {
            values: self.projection(&values, schema)?,
            options: order.iter().map(options).collect(),
        })
    }
}
