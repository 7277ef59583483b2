//! Finds the decimal places with which PostgreSQL prints a number, and the fields of an interval.
//!
//! There each value has its own places. Here a column has one scale, and some numerics are doubles.
//! There two intervals of 20 hours add up to `40:00:00`. Here a duration has only its length.
//! The depth of the plan and of its expressions bounds the recursion.

use std::collections::HashMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, merge_schema};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Operator};

use super::branch_types::is_implicit;
use super::decimals::{is_unscaled, may_be_unscaled, scale_of};
use super::intervals::{JUSTIFY_HOURS, is_interval};
use super::lists::item_type;
use super::type_of;

/// The places of a number, or of the items of a list. Of two operands, the later variant decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Places {
    Null,
    Fixed(i8),
    /// A duration that has fewer than 24 hours beside its days in PostgreSQL.
    Elapsed,
    /// An interval with the same months, days and time as in PostgreSQL.
    Fields,
    /// They differ between rows, or are not kept.
    Unknown,
    /// A floating-point number also in PostgreSQL, which prints its shortest digits.
    Shortest,
}

/// The input columns of one plan node.
pub(super) struct InputPlaces {
    schema: DFSchema,
    columns: HashMap<Column, Places>,
}

impl Places {
    pub(super) fn of_type(data_type: &DataType) -> Self {
        match item_type(data_type) {
            DataType::Null => Self::Null,
            DataType::Decimal256(_, scale) => Self::Fixed(*scale),
            DataType::Duration(_) => Self::Elapsed,
            DataType::Interval(_) => Self::Fields,
            own if own.is_floating() => Self::Shortest,
            own if may_be_unscaled(own) => Self::Unknown,
            own => scale_of(own).map_or(Self::Unknown, Self::Fixed),
        }
    }

    /// The places of a value that comes from either of two branches.
    fn either(self, other: Self) -> Self {
        match (self, other) {
            (Self::Fixed(left), Self::Fixed(right)) if left != right => Self::Unknown,
            (Self::Elapsed, Self::Fields) | (Self::Fields, Self::Elapsed) => Self::Unknown,
            _ => self.max(other),
        }
    }
}

impl InputPlaces {
    pub(super) fn new(node: &LogicalPlan) -> Self {
        let mut columns = HashMap::new();
        for input in node.inputs() {
            columns.extend(input.schema().columns().into_iter().zip(outputs(input)));
        }
        Self { schema: merge_schema(&node.inputs()), columns }
    }

    pub(super) fn of(&self, expr: &Expr) -> Places {
        let typed = Places::of_type(&type_of(expr, &self.schema));
        let places = match expr {
            Expr::Alias(it) => self.of(&it.expr),
            Expr::Negative(operand) => self.of(operand),
            Expr::Column(column) => self.columns.get(column).copied().unwrap_or(typed),
            Expr::ScalarSubquery(it) => outputs(&it.subquery).first().copied().unwrap_or(typed),
            _ if matches!(typed, Places::Elapsed | Places::Fields) => self.of_interval(expr, typed),
            Expr::Literal(ScalarValue::Float64(_), _) | Expr::Placeholder(_) => Places::Unknown,
            Expr::Cast(it) if is_implicit(it) => self.of(&it.expr),
            Expr::Cast(it) if is_unscaled(it) && typed == Places::Unknown => typed,
            Expr::Cast(it) if is_unscaled(it) => self.of(&it.expr),
            Expr::Cast(it) => {
                scale_of(item_type(it.field.data_type())).map_or(typed, Places::Fixed)
            }
            Expr::BinaryExpr(it) => match (self.of(&it.left), it.op, self.of(&it.right)) {
                (Places::Fixed(left), Operator::Multiply, Places::Fixed(right)) => {
                    Places::Fixed(left.saturating_add(right))
                }
                (left, Operator::Divide, right) => left.max(right).max(Places::Unknown),
                (left, _, right) => left.max(right),
            },
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| &**result);
                self.of_branches(results.chain(case.else_expr.as_deref()))
            }
            Expr::ScalarFunction(it) => self.of_call(it.name(), &it.args, typed),
            Expr::AggregateFunction(it) => self.of_call(it.func.name(), &it.params.args, typed),
            Expr::WindowFunction(it) => self.of_call(it.fun.name(), &it.params.args, typed),
            _ => typed,
        };
        if typed == Places::Fixed(0) && places >= Places::Unknown { typed } else { places }
    }

    /// `typed`, unless `expr` or an operand splits days and hours differently than in PostgreSQL.
    fn of_interval(&self, expr: &Expr, typed: Places) -> Places {
        let has_intervals = |it: &Expr| is_interval(item_type(&type_of(it, &self.schema)));
        let is_lossy = |name: &str| match typed {
            Places::Elapsed => matches!(name, "avg" | "sum"),
            _ => name == "avg",
        };
        let loses_fields = match expr {
            Expr::ScalarFunction(it) if it.name() == JUSTIFY_HOURS => return typed,
            Expr::AggregateFunction(it) => is_lossy(it.func.name()),
            Expr::WindowFunction(it) => is_lossy(it.fun.name()),
            Expr::BinaryExpr(it) => typed == Places::Elapsed && has_intervals(&it.right),
            _ => false,
        };

        let operands = expr.apply_children(|it| {
            let differs = has_intervals(it) && self.of(it) != typed;
            Ok(if differs { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        });
        match operands {
            Ok(TreeNodeRecursion::Continue) if !loses_fields => typed,
            _ => Places::Unknown,
        }
    }

    fn of_branches<'e>(&self, branches: impl Iterator<Item = &'e Expr>) -> Places {
        branches.map(|it| self.of(it)).fold(Places::Null, Places::either)
    }

    fn of_call(&self, name: &str, arguments: &[Expr], typed: Places) -> Places {
        let Some((first, rest)) = arguments.split_first() else { return typed };
        match name {
            "array_append" | "array_concat" | "array_prepend" | "coalesce" | "greatest"
            | "least" | "make_array" => self.of_branches(arguments.iter()),
            // The second argument is the distance.
            "lag" | "lead" => self.of_branches(arguments.iter().step_by(2)),
            "abs" | "array_agg" | "array_element" | "first_value" | "last_value" | "max"
            | "min" | "nullif" | "sum" => self.of(first),
            "avg" | "stddev" | "stddev_pop" | "var" | "var_pop" => {
                self.of(first).max(Places::Unknown)
            }
            "ceil" | "floor" | "round" | "signum" | "trunc" => match (self.of(first), rest) {
                (Places::Shortest, _) => Places::Shortest,
                (_, []) => Places::Fixed(0),
                (_, [Expr::Literal(ScalarValue::Int64(Some(places)), _)]) => {
                    i8::try_from(*places).map_or(Places::Unknown, |it| Places::Fixed(it.max(0)))
                }
                _ => Places::Unknown,
            },
            _ if !item_type(&type_of(first, &self.schema)).is_numeric() => typed,
            _ if [typed, Places::Fixed(0)].contains(&self.of(first)) => typed,
            _ => Places::Unknown,
        }
    }
}

/// The places of each column of `node`.
fn outputs(node: &LogicalPlan) -> Vec<Places> {
    let of_each = |exprs: &[Expr]| -> Vec<Places> {
        let inputs = InputPlaces::new(node);
        exprs.iter().map(|it| inputs.of(it)).collect()
    };
    match node {
        LogicalPlan::Projection(it) => of_each(&it.expr),
        LogicalPlan::Distinct(Distinct::On(it)) => of_each(&it.select_expr),
        LogicalPlan::Subquery(it) => outputs(&it.subquery),
        // DataFusion has already cast the rows to one type.
        LogicalPlan::Values(it) => vec![Places::Unknown; it.schema.fields().len()],
        LogicalPlan::Unnest(it) => {
            let sources = outputs(&it.input);
            it.dependency_indices.iter().map_while(|index| sources.get(*index).copied()).collect()
        }
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) | LogicalPlan::RecursiveQuery(_) => {
            let mut columns = vec![Places::Null; node.schema().fields().len()];
            for branch in node.inputs() {
                for (column, own) in columns.iter_mut().zip(outputs(branch)) {
                    *column = column.either(own);
                }
            }
            columns
        }
        _ => outputs_by_name(node),
    }
}

fn outputs_by_name(node: &LogicalPlan) -> Vec<Places> {
    let inputs = InputPlaces::new(node);
    let computed: Vec<&Expr> = match node {
        LogicalPlan::Aggregate(it) => {
            let keys = grouping_set_to_exprlist(&it.group_expr).unwrap_or_default();
            keys.into_iter().chain(&it.aggr_expr).collect()
        }
        LogicalPlan::Window(it) => it.window_expr.iter().collect(),
        _ => Vec::new(),
    };

    let mut columns = inputs.columns.clone();
    for expr in computed {
        let (relation, name) = expr.qualified_name();
        columns.insert(Column::new(relation, name), inputs.of(expr));
    }
    let places = node.schema().iter().map(|(relation, field)| {
        let known = columns.get(&Column::from((relation, field))).copied();
        known.unwrap_or_else(|| Places::of_type(field.data_type()))
    });
    places.collect()
}
