//! Refuses what a view cannot run, and optimizes the rest with a fixed list of rules.

use std::sync::Arc;

use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Volatility};
use datafusion::optimizer::Optimizer;
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimize_projections::OptimizeProjections;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::replace_distinct_aggregate::ReplaceDistinctWithAggregate;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use keld_sql_engine::{ErrorKind, Result, SqlError};

/// The error for an operator that views lack.
pub(super) fn unsupported(what: &str) -> SqlError {
    ErrorKind::Unsupported.error(format!("a view cannot use {what}")).with_hint(
        "views support filters, projections, unnest, UNION ALL, joins on =, grouped \
         aggregates, row_number(), lag, TUMBLE, HOP and SESSION",
    )
}

/// Returns the plan to compile. DataFusion's default rules change between versions and depend on
/// statistics, and so would the layout of the state.
pub(super) fn optimized(plan: LogicalPlan, state: &SessionState) -> Result<LogicalPlan> {
    plan.apply(|node| {
        check_operator(node)?;
        node.apply_expressions(|root| {
            root.apply(|expr| Ok(check_expression(expr).map(|()| TreeNodeRecursion::Continue)?))
        })
    })?;
    let analyzed = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    let optimizer = Optimizer::with_rules(vec![
        Arc::new(SimplifyExpressions::new()),
        Arc::new(ReplaceDistinctWithAggregate::new()),
        Arc::new(ExtractEquijoinPredicate::new()),
        Arc::new(EliminateCrossJoin::new()),
        Arc::new(PushDownFilter::new()),
        Arc::new(OptimizeProjections::new()),
    ]);
    Ok(optimizer.optimize(analyzed, state, |_, _| {})?)
}

/// The stateful operators of an optimized plan, and the computed columns and tables below them.
/// Filters are left out, because they only decide which rows reach the state.
pub(super) fn state_expressions(node: &LogicalPlan, is_below_state: bool) -> Vec<String> {
    let is_stateful =
        matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Join(_) | LogicalPlan::Window(_));
    let mut found = match node {
        _ if is_stateful => vec![node.display().to_string()],
        LogicalPlan::Projection(projection) if is_below_state => {
            let computed = projection.expr.iter().filter(|expr| !matches!(expr, Expr::Column(_)));
            computed.map(ToString::to_string).collect()
        }
        LogicalPlan::TableScan(scan) if is_below_state => vec![scan.table_name.to_string()],
        _ => Vec::new(),
    };
    for input in node.inputs() {
        found.extend(state_expressions(input, is_below_state || is_stateful));
    }
    found
}

fn check_operator(node: &LogicalPlan) -> Result<()> {
    Err(unsupported(match node {
        LogicalPlan::Sort(_) => "ORDER BY",
        LogicalPlan::Limit(_) => "LIMIT",
        LogicalPlan::Distinct(Distinct::On(_)) => "DISTINCT ON",
        LogicalPlan::RecursiveQuery(_) => "WITH RECURSIVE",
        LogicalPlan::Values(_) => "VALUES",
        LogicalPlan::EmptyRelation(_) => "a SELECT without a topic",
        LogicalPlan::Subquery(_) => "a LATERAL subquery",
        LogicalPlan::Explain(_) | LogicalPlan::Analyze(_) => "EXPLAIN",
        _ => return Ok(()),
    }))
}

fn check_expression(expr: &Expr) -> Result<()> {
    Err(match expr {
        Expr::Exists(_)
        | Expr::InSubquery(_)
        | Expr::ScalarSubquery(_)
        | Expr::SetComparison(_) => unsupported("a subquery in an expression"),
        Expr::GroupingSet(_) => unsupported("GROUPING SETS, ROLLUP or CUBE"),
        Expr::Placeholder(_) => unsupported("a parameter"),
        Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => {
            unsupported(&format!("{}(), whose result changes between calls", call.name()))
                .with_hint("use _time for the time of a record")
        }
        _ => return Ok(()),
    })
}
