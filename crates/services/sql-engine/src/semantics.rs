//! Gives PostgreSQL's result where DataFusion would give another one without an error.
//!
//! `syntax` and `typed_forms` write a statement so that it is planned with PostgreSQL's result types.
//! [`reshape`] then changes the shape of the plan, and `lowering` its expressions, by the types that
//! `typing` gives them. The rules that need the values of parameters run in DataFusion's analyzer.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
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

use crate::expansion;
use crate::time_zone::localized;
use crate::types::ColumnType;

pub(crate) mod array_literals;
pub(crate) mod branch_types;
pub(crate) mod calls;
mod conditions;
mod correlation;
mod decimals;
mod epochs;
mod filtered_aggregates;
pub(crate) mod guards;
mod integers;
mod interval_fields;
mod interval_text;
pub(crate) mod intervals;
pub(crate) mod json;
mod json_extraction;
pub(crate) mod json_objects;
mod json_order;
pub(crate) mod kernel;
mod lateral;
mod lists;
mod literals;
pub(crate) mod local_times;
pub(crate) mod lowering;
mod mode;
mod ordered_inputs;
mod percentiles;
mod rounding;
mod row_comparisons;
mod set_operations;
mod similar_to;
mod sort_aliases;
mod subqueries;
mod sum;
pub(crate) mod syntax;
pub(crate) mod time_formats;
mod timestamps;
pub(crate) mod typed_forms;
pub(crate) mod typing;
pub(crate) mod value_texts;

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
    /// Like `V6`, and literals and the `avg` of integers are decimals, `->` returns JSON text, source
    /// types have their own operators everywhere, and conditions guard a division.
    V7,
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
    let functions = json::functions().into_iter().chain(lists::functions());
    let mut functions: Vec<_> = functions.chain([percentiles::function()]).map(Arc::new).collect();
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
        let relations = Arc::default();
        state.register_expr_planner(Arc::new(typed_forms::Planner {
            timestamp: timestamp.clone(),
            semantics,
            relations: Arc::clone(&relations),
        }))?;
        let planner = branch_types::Planner::new(semantics, relations);
        state.register_relation_planner(Arc::new(planner))?;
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
            correct_expressions(node, CORRECTIONS)?.transform_data(subqueries::correct)
        });
        Ok(corrected?.data)
    }
}

/// Applies the rewrites of a plan's shape, in this order. `is_view` is set for an incremental view.
pub(crate) fn reshape(plan: LogicalPlan, rules: Semantics, is_view: bool) -> Result<LogicalPlan> {
    use Semantics::{V2, V4, V5, V6, V7};
    type Rewrite<'r> = &'r dyn Fn(LogicalPlan) -> Result<LogicalPlan>;
    let rewrites: [(bool, Rewrite<'_>); 9] = [
        (true, &sort_aliases::restore),
        (true, &lateral::unnest_left_side),
        // The later rewrites copy expressions and subqueries.
        (true, &|plan| Ok(expansion::check_plan(&plan).map(|()| plan)?)),
        (rules >= V4, &correlation::join_outer_values),
        (rules >= V5, &|plan| branch_types::widen(plan, rules)),
        (rules >= V2, &set_operations::count_duplicates),
        (rules >= V6, &row_comparisons::expand),
        (rules >= V7, &ordered_inputs::keep_order),
        (rules >= V7 && is_view, &ordered_inputs::drop_sorts),
    ];
    let mut wanted = rewrites.into_iter().filter(|(applies, _)| *applies);
    wanted.try_fold(plan, |plan, (_, rewrite)| rewrite(plan))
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
