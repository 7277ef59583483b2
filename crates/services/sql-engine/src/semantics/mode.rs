//! `mode() WITHIN GROUP (ORDER BY …)`, as a function of the group's collected values.

use std::cmp::Reverse;

use datafusion::arrow::array::{ArrayRef, AsArray as _, UInt64Array};
use datafusion::arrow::compute::{SortOptions, partition, sort_to_indices, take};
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;

use super::{calls, kernel};

/// For a call of `mode`, the aggregate of its values, and whether the largest wins a tie.
pub(super) fn collected_values(expr: &ast::Expr) -> Option<(ast::Expr, bool)> {
    let ast::Expr::Function(mode) = expr else { return None };
    let [order] = &mode.within_group[..] else { return None };
    if !format!("{}{}", mode.name, mode.args).eq_ignore_ascii_case("mode()") || mode.over.is_some()
    {
        return None;
    }

    let mut values = calls::call("array_agg", [order.expr.clone()]);
    if let ast::Expr::Function(aggregate) = &mut values {
        aggregate.filter.clone_from(&mode.filter);
    }
    Some((values, order.options.asc == Some(false)))
}

pub(super) fn most_frequent(values: Expr, is_descending: Expr, item: &DataType) -> Expr {
    kernel::call("mode", compute, vec![values, is_descending], item.clone())
}

fn compute(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let groups = arrays[0].as_list::<i32>();
    let options =
        SortOptions { descending: arrays[1].as_boolean().true_count() > 0, nulls_first: false };

    let position = |(values, start): (Option<ArrayRef>, &i32)| -> Result<Option<u64>> {
        let Some(values) = values else { return Ok(None) };
        let count = values.len() - values.logical_null_count();
        let order = sort_to_indices(&values, Some(options), Some(count))?;
        let runs = partition(&[take(&values, &order, None)?])?.ranges();
        let longest = runs.into_iter().min_by_key(|run| Reverse(run.len()));
        Ok(longest.map(|run| u64::from(start.cast_unsigned() + order.value(run.start))))
    };
    let positions = groups.iter().zip(groups.value_offsets()).map(position);
    Ok(take(groups.values(), &positions.collect::<Result<UInt64Array>>()?, None)?)
}
