//! Refuses an integer division of a result of `extract`, which keeps its fraction in PostgreSQL.
//!
//! `typed_forms` has already converted each `extract` that is written in the quotient itself.
//! The depth of the plan and of its expressions bounds the recursion.

use std::collections::HashSet;

use datafusion::common::Column;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use super::branch_types::is_implicit;
use super::type_of;
use crate::ErrorKind;

pub(super) fn check_quotients(node: &LogicalPlan) -> Result<TreeNodeRecursion> {
    let schema = merge_schema(&node.inputs());
    node.apply_expressions(|root| {
        root.apply(|expr| {
            if matches!(expr, Expr::BinaryExpr(it) if it.op == Operator::Divide)
                && type_of(expr, &schema).is_integer()
                && is_field(expr, &input_fields(node))
            {
                let error = ErrorKind::Unsupported
                    .error("dividing this result of extract would drop the fraction");
                return Err(error.with_hint("write x::numeric / 60, or x::int / 60").into());
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })
}

/// Whether `expr` gets its type from `extract`, or from one of the columns in `fields`.
fn is_field(expr: &Expr, fields: &HashSet<Column>) -> bool {
    let check = |it: &Expr| is_field(it, fields);
    let (name, arguments) = match expr {
        Expr::Column(column) => return fields.contains(column),
        Expr::Alias(it) => return check(&it.expr),
        Expr::Negative(operand) => return check(operand),
        Expr::Cast(it) => return is_implicit(it) && check(&it.expr),
        Expr::BinaryExpr(it) => return check(&it.left) || check(&it.right),
        Expr::Case(it) => {
            let results = it.when_then_expr.iter().map(|(_, result)| &**result);
            return results.chain(it.else_expr.as_deref()).any(check);
        }
        Expr::ScalarSubquery(it) => return !output_fields(&it.subquery).is_empty(),
        Expr::ScalarFunction(it) => (it.name(), &it.args),
        Expr::AggregateFunction(it) => (it.func.name(), &it.params.args),
        Expr::WindowFunction(it) => (it.fun.name(), &it.params.args),
        _ => return false,
    };
    match name {
        "abs" | "coalesce" | "first_value" | "greatest" | "lag" | "last_value" | "lead"
        | "least" | "max" | "min" | "nullif" | "sum" => arguments.iter().any(check),
        _ => name == "date_part",
    }
}

fn input_fields(node: &LogicalPlan) -> HashSet<Column> {
    node.inputs().into_iter().flat_map(output_fields).collect()
}

fn output_fields(node: &LogicalPlan) -> HashSet<Column> {
    let mut fields = HashSet::new();
    if matches!(node, LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_)) {
        for input in node.inputs() {
            let own = output_fields(input);
            let pairs = input.schema().columns().into_iter().zip(node.schema().columns());
            fields.extend(pairs.filter(|(inner, _)| own.contains(inner)).map(|(_, outer)| outer));
        }
        return fields;
    }

    let inputs = input_fields(node);
    for expr in node.expressions().iter().filter(|it| is_field(it, &inputs)) {
        let (relation, name) = expr.qualified_name();
        fields.insert(Column::new(relation, name));
    }
    if !matches!(node, LogicalPlan::Projection(_)) {
        fields.extend(inputs);
    }
    fields.retain(|it| node.schema().has_column(it));
    fields
}
