//! Evaluates an aggregate's argument only for the rows that its `FILTER` keeps. With `GROUP BY`,
//! DataFusion evaluates it for all rows, so `sum(1 / n) FILTER (WHERE n <> 0)` would fail.

use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, when};

pub(super) fn correct(expr: &Expr, _: &DFSchema) -> Result<Option<Expr>> {
    let mut guarded = match expr {
        Expr::AggregateFunction(call) if call.params.filter.is_some() => expr.clone(),
        Expr::WindowFunction(call) if call.params.filter.is_some() => expr.clone(),
        _ => return Ok(None),
    };
    let (arguments, condition) = match &mut guarded {
        // An `ORDER BY` may have to repeat the argument exactly.
        Expr::AggregateFunction(it) if it.params.order_by.is_empty() => {
            (&mut it.params.args, it.params.filter.as_deref())
        }
        Expr::WindowFunction(it) => (&mut it.params.args, it.params.filter.as_deref()),
        _ => return Ok(None),
    };
    let Some(condition) = condition.filter(|it| !it.is_volatile()) else { return Ok(None) };

    for argument in
        arguments.iter_mut().filter(|it| it.any_column_refs() && it.try_as_col().is_none())
    {
        *argument = when(condition.clone(), argument.clone()).end()?;
    }
    Ok(Some(guarded))
}
