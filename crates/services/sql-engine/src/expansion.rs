//! Refuses statements that DataFusion would expand exponentially. Planning cannot be interrupted,
//! so a timeout would not stop them.

use std::collections::HashSet;
use std::ops::ControlFlow;

use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{self as logical, LogicalPlan};
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Statement, Visit as _, Visitor,
};

use crate::{ErrorKind, Result};

/// The most levels of operands that the planner copies, as `x` in `x BETWEEN a AND b`.
const COPIED_LEVELS_MAX: usize = 8;

/// The most nodes of an expression after its columns are replaced by their definitions.
const INLINED_NODES_MAX: usize = 50_000;

#[derive(Default)]
struct CopiedOperands {
    /// The addresses of the operands.
    operands: HashSet<*const Expr>,
    levels: usize,
}

pub(crate) fn check_syntax(statement: &Statement) -> Result<()> {
    if statement.visit(&mut CopiedOperands::default()).is_continue() {
        return Ok(());
    }
    Err(ErrorKind::Limit
        .error(format!(
            "coalesce, BETWEEN, IN, ANY, ALL, CASE conditions and scalar subqueries are nested more than \
             {COPIED_LEVELS_MAX} levels deep"
        ))
        .with_hint("pass several arguments to one coalesce, or name parts of the query with WITH"))
}

impl Visitor for CopiedOperands {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let mut mark = |operand: &Expr| self.operands.extend([std::ptr::from_ref(operand)]);
        match expr {
            Expr::Between { expr, .. }
            | Expr::InList { expr, .. }
            | Expr::InSubquery { expr, .. } => mark(expr),
            // These copy their operands up to five times, so the comparison also counts as a level.
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => {
                [expr, left, right].into_iter().for_each(mark);
            }
            Expr::Subquery(_) => mark(expr),
            Expr::Case { operand, conditions, .. } => {
                operand
                    .as_deref()
                    .into_iter()
                    .chain(conditions.iter().map(|it| &it.condition))
                    .for_each(mark);
            }
            Expr::Function(call) => {
                let name = call.name.0.last().and_then(|part| part.as_ident());
                let name = name.map(|name| name.value.to_lowercase());
                if let (
                    Some("coalesce" | "nvl" | "nvl2" | "ifnull"),
                    FunctionArguments::List(list),
                ) = (name.as_deref(), &call.args)
                {
                    for argument in list.args.iter().rev().skip(1) {
                        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(operand)) = argument {
                            mark(operand);
                        }
                    }
                }
            }
            _ => {}
        }
        self.levels += usize::from(self.operands.contains(&std::ptr::from_ref(expr)));
        if self.levels > COPIED_LEVELS_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.levels -= usize::from(self.operands.contains(&std::ptr::from_ref(expr)));
        ControlFlow::Continue(())
    }
}

/// Pushing a condition through `SELECT a + a AS a` doubles it.
pub(crate) fn check_plan(plan: &LogicalPlan) -> Result<()> {
    inlined_sizes(plan).map(drop)
}

/// The size of each column's expression in terms of table columns. Where a node rearranges its
/// columns, each counts as the largest one.
fn inlined_sizes(plan: &LogicalPlan) -> Result<Vec<usize>> {
    plan.apply_subqueries(|subquery| {
        if let LogicalPlan::Subquery(subquery) = subquery {
            check_plan(&subquery.subquery)?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let inputs = plan.inputs().into_iter().map(inlined_sizes).collect::<Result<Vec<_>>>()?.concat();
    let count = plan.schema().fields().len();
    let LogicalPlan::Projection(projection) = plan else {
        let largest = inputs.iter().copied().max().unwrap_or(1);
        return Ok(if inputs.len() == count { inputs } else { vec![largest; count] });
    };
    let size = |expr: &logical::Expr| {
        let mut size = 0;
        expr.apply(|node| {
            let column = node
                .try_as_col()
                .and_then(|it| projection.input.schema().maybe_index_of_column(it));
            size += column.and_then(|index| inputs.get(index)).unwrap_or(&1);
            Ok(TreeNodeRecursion::Continue)
        })?;
        if size > INLINED_NODES_MAX {
            return Err(ErrorKind::Limit
                .error(format!("a column expands to more than {INLINED_NODES_MAX} operations"))
                .with_hint("store an intermediate result in a view"));
        }
        Ok(size)
    };
    projection.expr.iter().map(size).collect()
}
