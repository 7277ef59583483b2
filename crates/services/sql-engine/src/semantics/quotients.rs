//! Keeps the fraction of a quotient of integers, if one of them is a `numeric` in PostgreSQL.
//!
//! That is the type of `extract`, and of the `sum` of `bigint`s.
//! The depth of the plan and of its expressions bounds the recursion.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::planner::RawBinaryExpr;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use super::decimals::unscaled;
use super::type_of;
use crate::ErrorKind;
use crate::types::UNSCALED_PLACES;

/// PostgreSQL's type of a value that is an integer here.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Width {
    Integer,
    BigInt,
    Numeric,
}

type Widths = HashMap<Column, Width>;

/// The columns of the relations in one statement. The planner of an operator sees only a schema.
#[derive(Debug, Default)]
pub(super) struct RelationWidths(Mutex<Widths>);

impl RelationWidths {
    /// Columns with one qualified name get the narrower width. [`check`] finds where that matters.
    pub(super) fn record(&self, relation: &LogicalPlan) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (column, own) in relation.schema().columns().into_iter().zip(outputs(relation)) {
            known.entry(column).and_modify(|it| *it = own.min(*it)).or_insert(own);
        }
    }

    /// Casts the operands of `quotient` to decimals, if PostgreSQL keeps its fraction.
    pub(super) fn keep_fraction(&self, quotient: &mut RawBinaryExpr, schema: &DFSchema) {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_parameter = |it: &Expr| matches!(it, Expr::Placeholder(_));
        let operands = [&quotient.right, &quotient.left];
        if operands.into_iter().all(|it| is_parameter(it) || type_of(it, schema).is_integer())
            && operands.into_iter().any(|it| width(it, &known, schema) == Width::Numeric)
        {
            for operand in [&mut quotient.left, &mut quotient.right] {
                let scale = if is_parameter(&*operand) { UNSCALED_PLACES } else { 0 };
                *operand = unscaled(operand.clone(), scale);
            }
        }
    }
}

/// Refuses a quotient whose operands had an ambiguous name or no type when it was planned.
pub(super) fn check(node: &LogicalPlan) -> Result<TreeNodeRecursion> {
    let schema = merge_schema(&node.inputs());
    node.apply_expressions(|root| {
        root.apply(|expr| {
            if matches!(expr, Expr::BinaryExpr(it) if it.op == Operator::Divide)
                && type_of(expr, &schema).is_integer()
                && width(expr, &inputs(node), &schema) == Width::Numeric
            {
                let error = ErrorKind::Unsupported
                    .error("dividing this result of extract or sum would drop the fraction");
                let hint = "write x::numeric / y to keep it, or x::bigint / y to drop it";
                return Err(error.with_hint(hint).into());
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })
}

fn of_type(data_type: &DataType) -> Width {
    match data_type {
        DataType::Null | DataType::Int8 | DataType::Int16 | DataType::Int32 => Width::Integer,
        _ => Width::BigInt,
    }
}

fn width(expr: &Expr, columns: &Widths, schema: &DFSchema) -> Width {
    let of = |it: &Expr| width(it, columns, schema);
    let of_call = |name: &str, arguments: &[Expr]| match name {
        "abs" | "coalesce" | "first_value" | "greatest" | "lag" | "last_value" | "lead"
        | "least" | "max" | "min" | "nullif" => arguments.iter().map(of).max(),
        "sum" if arguments.first().map(of) == Some(Width::Integer) => Some(Width::BigInt),
        "date_part" | "sum" => Some(Width::Numeric),
        "array_length" | "cardinality" | "jsonb_array_length" => Some(Width::Integer),
        _ => None,
    };
    let found = match expr {
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => {
            columns.get(column).copied()
        }
        Expr::Literal(ScalarValue::Int64(Some(value)), _) => {
            i32::try_from(*value).is_ok().then_some(Width::Integer)
        }
        Expr::Alias(it) => Some(of(&it.expr)),
        Expr::Negative(operand) => Some(of(operand)),
        Expr::BinaryExpr(it)
            if it.op == Operator::Minus && type_of(&it.right, schema) == DataType::Date32 =>
        {
            Some(Width::Integer)
        }
        Expr::BinaryExpr(it) => Some(of(&it.left).max(of(&it.right))),
        Expr::Case(it) => {
            let results = it.when_then_expr.iter().map(|(_, result)| &**result);
            results.chain(it.else_expr.as_deref()).map(of).max()
        }
        Expr::ScalarSubquery(it) => outputs(&it.subquery).first().copied(),
        Expr::ScalarFunction(it) => of_call(it.name(), &it.args),
        Expr::AggregateFunction(it) => of_call(it.func.name(), &it.params.args),
        Expr::WindowFunction(it) => of_call(it.fun.name(), &it.params.args),
        _ => None,
    };
    found.unwrap_or_else(|| of_type(&type_of(expr, schema)))
}

fn inputs(node: &LogicalPlan) -> Widths {
    let inputs = node.inputs().into_iter();
    inputs.flat_map(|it| it.schema().columns().into_iter().zip(outputs(it))).collect()
}

/// The width of each column of `node`.
fn outputs(node: &LogicalPlan) -> Vec<Width> {
    match node {
        LogicalPlan::Subquery(it) => outputs(&it.subquery),
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
            let mut widths = vec![Width::Integer; node.schema().fields().len()];
            for branch in node.inputs() {
                for (widest, own) in widths.iter_mut().zip(outputs(branch)) {
                    *widest = own.max(*widest);
                }
            }
            widths
        }
        _ => outputs_by_name(node),
    }
}

fn outputs_by_name(node: &LogicalPlan) -> Vec<Width> {
    let (inputs, schema) = (inputs(node), merge_schema(&node.inputs()));
    let mut columns = inputs.clone();
    // The key of a sort or a join defines no column, but a cast has the name of its operand.
    if !matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Join(_)) {
        for expr in node.expressions() {
            let (relation, name) = expr.qualified_name();
            columns.insert(Column::new(relation, name), width(&expr, &inputs, &schema));
        }
    }

    let widths = node.schema().iter().map(|(relation, field)| {
        let known = columns.get(&Column::from((relation, field))).copied();
        known.unwrap_or_else(|| of_type(field.data_type()))
    });
    widths.collect()
}
