//! Decides whether a view can keep its state and its rows when its inputs get wider types.
//!
//! Stored rows are JSON, which a wider type still reads, and aggregates keep their first scale. Keys
//! are compared as bytes, so their types must stay, and so must the results for the earlier records.

use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::default_table_source::source_as_provider;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, Operator};
use keld_sql_engine::definitions::View;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::{Planned, Result, TopicTable};

use super::{Compiled, Compiler, prepare};
use crate::operators::finer_numbers::ADDED_PLACES_MAX;

impl Compiler<'_, '_> {
    /// Notes the argument of the next aggregate call. Returns the places that it has gained.
    pub(super) fn add_argument(&self, argument: &ColumnType) -> u32 {
        let mut arguments = self.arguments.borrow_mut();
        let first = self.first_arguments.get(arguments.len());
        arguments.push(argument.clone());
        first.and_then(|first| added_places(first, argument)).unwrap_or(0)
    }
}

/// `None` unless state of the type `first` can hold values of the type `now`.
fn added_places(first: &ColumnType, now: &ColumnType) -> Option<u32> {
    let scale = |of: &ColumnType| match of {
        ColumnType::BigInt => Some(0),
        ColumnType::Decimal(_, scale) => Some(*scale),
        _ => None,
    };
    match scale(first).zip(scale(now)) {
        Some((first, now)) => u32::try_from(now - first).ok().filter(|it| *it <= ADDED_PLACES_MAX),
        None => (first == now).then_some(0),
    }
}

/// The arguments with which the aggregates of `view` began, if its `new` plan can continue the state
/// of the `old` one. `typed` is the old plan with the new types for the columns that have had only
/// nulls. Those were text, and a null is stored alike for every type.
pub(crate) fn continued_arguments(
    view: &View,
    [old, typed, new]: [(&Planned, &Compiled); 3],
) -> Result<Option<Vec<ColumnType>>> {
    let fixed = |planned: &Planned| -> Result<Vec<String>> {
        let plan = prepare::optimized(planned.plan.clone(), &planned.state)?;
        let mut parts = Vec::new();
        add_fixed_parts(&plan, view.is_materialized, &mut parts)?;
        Ok(parts)
    };
    let (stored, wanted) = (fixed(old.0)?, fixed(new.0)?);
    let text = DataType::Utf8.to_string();
    let keeps_parts = old.1.stages == new.1.stages
        && fixed(typed.0)? == wanted
        && stored.len() == wanted.len()
        && stored.iter().zip(&wanted).all(|(old, new)| old == new || *old == text);

    let first = match view.first_arguments.is_empty() {
        true => &old.1.arguments,
        false => &view.first_arguments,
    };
    let arguments = first.iter().zip(&typed.1.arguments).zip(&new.1.arguments);
    let continued = arguments.filter_map(|((first, typed), now)| {
        let first = if *first == ColumnType::Text { typed } else { first };
        added_places(first, now).map(|_| first.clone())
    });
    let continued: Vec<ColumnType> = continued.collect();
    let keeps_calls = continued.len() == first.len() && first.len() == new.1.arguments.len();
    Ok((keeps_parts && keeps_calls).then_some(continued))
}

/// Describes everything in `node` whose type decides the bytes or the values that are stored.
/// `is_stored` is false above the state of a stream, whose earlier rows stay in any case.
fn add_fixed_parts(node: &LogicalPlan, is_stored: bool, parts: &mut Vec<String>) -> Result<()> {
    let schema = merge_schema(&node.inputs());
    let type_of = |expr: &Expr| expr.get_type(&schema).unwrap_or(DataType::Null);
    let mut fixed: Vec<Expr> = Vec::new();
    let mut is_stateful = true;
    match node {
        LogicalPlan::Aggregate(it) => fixed.extend(it.group_expr.iter().cloned()),
        LogicalPlan::Join(it) => fixed.extend(it.on.iter().map(|(left, _)| left.clone())),
        LogicalPlan::Window(_) => {}
        _ => is_stateful = false,
    }
    // A stream loads a lookup table again at each start, and has no state for that join.
    let is_lookup = !is_stored && matches!(node, LogicalPlan::Join(_)) && reads_latest_rows(node)?;
    let is_stored = is_stored || (is_stateful && !is_lookup);

    if is_stored {
        let keeps_values =
            |name: &str| !matches!(name, "avg" | "count" | "lag" | "max" | "min" | "sum");
        node.apply_expressions(|root| {
            root.apply(|expr| {
                match expr {
                    Expr::AggregateFunction(it) if keeps_values(it.func.name()) => {
                        fixed.extend(it.params.args.iter().cloned());
                        fixed.extend(it.params.order_by.iter().map(|sort| sort.expr.clone()));
                    }
                    Expr::WindowFunction(it) => {
                        let arguments = it.params.args.iter();
                        fixed.extend(arguments.filter(|_| keeps_values(it.fun.name())).cloned());
                        fixed.extend(it.params.partition_by.iter().cloned());
                        fixed.extend(it.params.order_by.iter().map(|sort| sort.expr.clone()));
                    }
                    Expr::BinaryExpr(it)
                        if it.op == Operator::Divide && type_of(expr).is_integer() =>
                    {
                        parts.push("integer division".to_owned());
                    }
                    // The text of a number has the places of its type.
                    Expr::Cast(_)
                    | Expr::TryCast(_)
                    | Expr::ScalarFunction(_)
                    | Expr::BinaryExpr(_)
                        if type_of(expr).is_string() =>
                    {
                        expr.apply_children(|operand| {
                            fixed.push(operand.clone());
                            Ok(TreeNodeRecursion::Continue)
                        })?;
                    }
                    _ => {}
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        parts.extend(fixed.iter().map(|it| type_of(it).to_string()));
        // Stored rows name their fields by position.
        parts.extend(is_stateful.then(|| format!("{} columns", schema.fields().len())));
    }
    node.inputs().into_iter().try_for_each(|input| add_fixed_parts(input, is_stored, parts))
}

fn reads_latest_rows(join: &LogicalPlan) -> Result<bool> {
    let is_latest = |mut node: &LogicalPlan| -> Result<bool> {
        while let [input] = node.inputs()[..] {
            node = input;
        }
        let LogicalPlan::TableScan(scan) = node else { return Ok(false) };
        let provider = source_as_provider(&scan.source)?;
        Ok(provider
            .downcast_ref::<TopicTable>()
            .is_some_and(|it| it.spec().rows != RowSource::Records))
    };
    join.inputs().into_iter().try_fold(false, |found, input| Ok(found || is_latest(input)?))
}
