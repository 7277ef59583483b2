//! Gives PostgreSQL's result where DataFusion would give another one without an error.
//!
//! `syntax` runs before planning, and `typed_forms`, `quotients` and `sort_aliases` during it.
//! `lateral`, `correlation`, `row_comparisons`, `lists`, `text_casts`, `rounding`, `epochs`,
//! `local_times` and `zero_divisors` run after it.
//! The other modules run in an analyzer rule, which sees the values of
//! parameters. No rule after planning may change the type of an expression, except that
//! `branch_types` first corrects the types that DataFusion reports.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::execution::{FunctionRegistry as _, SessionState, SessionStateBuilder};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable as _, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;
use datafusion::optimizer::analyzer::resolve_grouping_function::ResolveGroupingFunction;
use datafusion::optimizer::analyzer::type_coercion::TypeCoercion;

use crate::time_zone::localized;
use crate::types::ColumnType;

pub(crate) mod array_literals;
pub(crate) mod branch_types;
pub(crate) mod calls;
mod conditions;
pub(crate) mod correlation;
mod decimals;
mod epochs;
mod filtered_aggregates;
mod integers;
mod interval_fields;
pub(crate) mod intervals;
pub(crate) mod json;
pub(crate) mod json_objects;
mod json_order;
pub(crate) mod kernel;
pub(crate) mod lateral;
mod lists;
pub(crate) mod local_times;
mod mode;
mod places;
pub(crate) mod quotients;
mod rounding;
mod row_comparisons;
mod set_operations;
mod similar_to;
pub(crate) mod sort_aliases;
mod subqueries;
mod sum;
pub(crate) mod syntax;
mod text_casts;
pub(crate) mod time_formats;
mod timestamps;
pub(crate) mod typed_forms;
pub(crate) mod value_texts;
mod zero_divisors;

/// A version of the rules by which a query is evaluated.
///
/// A view keeps the version that it was created with, because taking a row back must compute the
/// values that adding it did.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[non_exhaustive]
pub enum Semantics {
    /// DataFusion's rules.
    V1,
    /// DataFusion's rules, corrected to match PostgreSQL's.
    V2,
    /// Like `V2`, and `FLOAT` is double precision, and `'{a,b}'` is an array in a cast or a JSON path.
    V3,
    /// Like `V3`, and a column is compared with JSON by the rules of `jsonb`.
    V4,
    /// Like `V4`, and amounts are rounded by their decimal digits, local times follow clock changes, and
    /// a view's column keeps its time zone.
    #[default]
    V5,
    /// Like `V5`, with the setting `postgres_types`.
    V6,
}

/// Replaces one node of an expression, whose operands are already corrected.
type Correction = fn(&Expr, &DFSchema) -> Result<Option<Expr>>;

const CORRECTIONS: &[Correction] = &[
    array_literals::correct,
    integers::correct,
    sum::correct,
    intervals::correct,
    timestamps::correct,
    time_formats::correct,
    similar_to::correct,
    conditions::correct,
    json::correct,
    filtered_aggregates::correct,
];

/// These run first with `postgres_types`, because other rules correct their results.
const EARLY_CORRECTIONS: &[Correction] = &[row_comparisons::correct, lists::correct_subscript];

#[derive(Debug)]
struct Corrections;

/// Adds the rules of [`Semantics::V2`] and later versions to `state`.
pub(crate) fn install(mut state: SessionState) -> SessionState {
    // This optimization helps only file formats, and fails on the plans that `lateral` builds.
    state.config_mut().options_mut().optimizer.enable_leaf_expression_pushdown = false;
    // These rules match columns by name, and so can apply a condition to the wrong side of a join.
    // Conditions are already pushed down in the logical plan.
    let mut physical_rules = state.physical_optimizers().to_vec();
    physical_rules.retain(|rule| !rule.name().starts_with("FilterPushdown"));
    let mut functions: Vec<_> = json::functions().into_iter().map(Arc::new).collect();
    let mut builder = SessionStateBuilder::new_from_existing(state);
    builder.scalar_functions().get_or_insert_default().append(&mut functions);
    builder
        .with_physical_optimizer_rules(physical_rules)
        .with_analyzer_rules(vec![
            Arc::new(ResolveGroupingFunction::new()),
            Arc::new(Corrections),
            Arc::new(TypeCoercion::new()),
        ])
        .build()
}

/// Adds the planners and functions of `semantics` to the state of one statement.
pub(crate) fn add_planners(
    state: &mut SessionState,
    semantics: Semantics,
    zone: &str,
) -> Result<()> {
    let timestamp = localized(&ColumnType::Timestamp.arrow(), zone);
    if semantics >= Semantics::V5 {
        let has_postgres_types = semantics == Semantics::V6;
        let widths = Arc::new(quotients::RelationWidths::default());
        state.register_expr_planner(Arc::new(typed_forms::Planner {
            timestamp: timestamp.clone(),
            has_postgres_types,
            widths: Arc::clone(&widths),
        }))?;
        let relations = branch_types::Planner::new(has_postgres_types.then_some(widths));
        state.register_relation_planner(Arc::new(relations))?;
        state.register_udf(Arc::new(json_objects::function()))?;
    }
    if semantics >= Semantics::V2 {
        state.register_expr_planner(Arc::new(intervals::Planner { timestamp }))?;
        state.register_expr_planner(Arc::new(integers::Planner))?;
    }
    Ok(())
}

impl AnalyzerRule for Corrections {
    fn name(&self) -> &str {
        "postgresql_semantics"
    }

    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        let corrected = plan.transform_up_with_subqueries(|node| {
            correct_expressions(node, CORRECTIONS)?
                .transform_data(subqueries::correct)?
                .transform_data(set_operations::correct)
        });
        Ok(corrected?.data)
    }
}

/// Applies the rule of [`Semantics::V4`] that needs the types of columns.
pub(crate) fn compare_json_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    let is_union = |field: &FieldRef| matches!(field.data_type(), DataType::Union(..));
    let corrected = plan.transform_up_with_subqueries(|node| {
        if node.inputs().iter().any(|input| input.schema().fields().iter().any(is_union)) {
            correct_expressions(node, &[json::compare_columns])
        } else {
            Ok(Transformed::no(node))
        }
    });
    Ok(corrected?.data)
}

/// Applies the rules of [`Semantics::V5`] that follow planning.
pub(crate) fn correct_days_and_amounts(
    plan: LogicalPlan,
    semantics: Semantics,
) -> Result<LogicalPlan> {
    let mut plan = branch_types::widen(plan)?;
    if semantics == Semantics::V6 {
        plan.apply_with_subqueries(quotients::check)?;
        plan = plan
            .transform_up_with_subqueries(|node| correct_expressions(node, EARLY_CORRECTIONS))?
            .data;
        plan = text_casts::apply(plan)?;
    }

    let mut rounding = rounding::Rounding::new(semantics == Semantics::V6);
    let corrected = plan.transform_up_with_subqueries(|node| {
        if semantics == Semantics::V6 {
            local_times::check_union(&node)?;
        }
        rounding.visit(node, |rounding, node| {
            let correct = |expr: &Expr, schema: &DFSchema| -> Result<Option<Expr>> {
                if semantics == Semantics::V6
                    && let Some(corrected) = local_times::correct_mixed(expr, schema)?
                        .or_else(|| intervals::keep_fields(expr, schema))
                {
                    return Ok(Some(corrected));
                }
                Ok(rounding
                    .correct(expr, schema)?
                    .or_else(|| epochs::correct(expr, schema))
                    .or_else(|| local_times::correct(expr, schema)))
            };
            correct_expressions(node, &[correct])
        })
    });
    let plan = corrected?.data;
    if semantics == Semantics::V6 { zero_divisors::apply(plan) } else { Ok(plan) }
}

pub(crate) fn correct_expressions(
    node: LogicalPlan,
    corrections: &[impl Fn(&Expr, &DFSchema) -> Result<Option<Expr>>],
) -> Result<Transformed<LogicalPlan>> {
    let (schema, names) = (merge_schema(&node.inputs()), NamePreserver::new(&node));
    let correct_root = |root: Expr| {
        let name = names.save(&root);
        let corrected = root.transform_up(|expr| {
            corrections.iter().try_fold(Transformed::no(expr), |expr, correction| {
                Ok(correction(&expr.data, &schema)?.map_or(expr, Transformed::yes))
            })
        });
        Ok(corrected?.update_data(|root| name.restore(root)))
    };
    node.map_expressions(|root| match root {
        Expr::GroupingSet(_) => root.map_children(correct_root),
        _ => correct_root(root),
    })
}

/// The text of a string constant.
pub(crate) fn constant_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Cast(cast) if cast.field.data_type().is_string() => constant_text(&cast.expr),
        _ => expr.as_literal()?.try_as_str()?,
    }
}

/// Replaces each operand of a comparison with the result of `convert`, which also gets the types of
/// all operands. Returns `None` if `expr` is no comparison or nothing was replaced.
fn convert_compared(
    expr: &Expr,
    schema: &DFSchema,
    convert: impl Fn(&Expr, &DataType, &[DataType]) -> Option<Expr>,
) -> Result<Option<Expr>> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom,
            ..
        })
        | Expr::Between(_)
        | Expr::InList(_) => convert_operands(expr, schema, convert),
        _ => Ok(None),
    }
}

/// Like [`convert_compared`], for any expression.
fn convert_operands(
    expr: &Expr,
    schema: &DFSchema,
    convert: impl Fn(&Expr, &DataType, &[DataType]) -> Option<Expr>,
) -> Result<Option<Expr>> {
    let mut operands = Vec::new();
    expr.apply_children(|operand| {
        operands.push((operand, type_of(operand, schema)));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let mut types: Vec<DataType> = Vec::new();
    for (_, data_type) in &operands {
        if !types.contains(data_type) {
            types.push(data_type.clone());
        }
    }
    let converted = operands.iter().map(|(operand, own)| convert(operand, own, &types));
    let converted: Vec<Option<Expr>> = converted.collect();
    if converted.iter().all(Option::is_none) {
        return Ok(None);
    }
    let mut converted = converted.into_iter();
    let replace = |operand| Ok(Transformed::yes(converted.next().flatten().unwrap_or(operand)));
    Ok(Some(expr.clone().map_children(replace)?.data))
}

/// The type of `expr`, or `Null` if it has none. DataFusion's type check reports that case.
pub(crate) fn type_of(expr: &Expr, schema: &DFSchema) -> DataType {
    expr.get_type(schema).unwrap_or(DataType::Null)
}
