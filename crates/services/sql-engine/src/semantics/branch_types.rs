//! Gives a numeric `CASE`, `UNION`, `lag` or `lead` the decimal places that it has when it runs.
//!
//! Until its analyzer has run, DataFusion reports the type of the first branch. The rules that go by
//! types would then take `CASE WHEN … THEN 0 ELSE price END` for an integer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::binary::type_union_coercion;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::type_coercion::other::get_coerce_type_for_case_expression;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, Projection, Union};
use datafusion::sql::sqlparser::ast::TableFactor;

use super::decimals::nearest_double;
use super::lowering::{self, Rules};
use super::typed_forms::Relations;
use super::{Semantics, correct_expressions, sort_aliases, type_of};

/// The field name that distinguishes the casts of this module from those of the query.
const IMPLICIT: &str = "implicit cast";

/// Widens each relation in `FROM` before the expressions on its columns are planned. It serves one
/// statement.
#[derive(Debug)]
pub(super) struct Planner {
    /// Set while DataFusion offers this planner the relation that it has just handed back.
    is_delegating: AtomicBool,
    semantics: Semantics,
    relations: Arc<Relations>,
}

impl Planner {
    pub(super) fn new(semantics: Semantics, relations: Arc<Relations>) -> Self {
        Self { is_delegating: AtomicBool::new(false), semantics, relations }
    }
}

impl RelationPlanner for Planner {
    fn plan_relation(
        &self,
        relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        if self.is_delegating.swap(false, Ordering::Relaxed) {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        }

        self.is_delegating.store(true, Ordering::Relaxed);
        let plan = widen(sort_aliases::restore(context.plan(relation)?)?, self.semantics)?;
        let (_, types) = lowering::walk(plan.clone(), &Rules::for_typing(self.semantics), None)?;

        // Columns with one qualified name get the narrower width, and lowering refuses the quotients
        // for which that is wrong.
        let mut known = self.relations.lock();
        for (column, own) in plan.schema().columns().into_iter().zip(types) {
            known.entry(column).and_modify(|it| it.width = own.width.min(it.width)).or_insert(own);
        }
        Ok(RelationPlanning::Planned(Box::new(PlannedRelation::new(plan, None))))
    }
}

/// Widens every `CASE` and `UNION` in `plan`. A result that may depend on a parameter is left for a
/// later call, because the parameter's value can have a wider type.
pub(crate) fn widen(plan: LogicalPlan, semantics: Semantics) -> Result<LogicalPlan> {
    let mut has_changed = false;
    let mut has_open_columns = false;
    let widened = plan.transform_up_with_subqueries(|node| {
        let has_final_type = |result: &Expr| {
            result.as_literal().is_some() || !(has_open_columns || has_parameter(result))
        };
        let case = |expr: &Expr, schema: &DFSchema| {
            Ok(widen_case(expr, schema, semantics, has_final_type)
                .or_else(|| widen_shift(expr, schema)))
        };
        let node = match node {
            LogicalPlan::Union(union) => {
                let union = match semantics >= Semantics::V7 {
                    true => prefer_doubles(union)?,
                    false => Transformed::no(union),
                };
                union
                    .transform_data(|it| widen_union(it, semantics))?
                    .update_data(LogicalPlan::Union)
            }
            other => correct_expressions(other, &[case])?,
        };

        let only_selects_rows = matches!(
            node.data,
            LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Limit(_)
        );
        has_open_columns |= !only_selects_rows && node.data.expressions().iter().any(has_parameter);
        has_changed |= node.transformed;
        if has_changed { node.data.recompute_schema().map(Transformed::yes) } else { Ok(node) }
    });
    Ok(widened?.data)
}

/// Applies [`widen`] to the scalar subqueries in `operand`.
pub(super) fn widen_subqueries(operand: Expr, semantics: Semantics) -> Result<Expr> {
    let widened = operand.transform_up(|expr| {
        let Expr::ScalarSubquery(mut scalar) = expr else { return Ok(Transformed::no(expr)) };
        scalar.subquery = Arc::new(widen(Arc::unwrap_or_clone(scalar.subquery), semantics)?);
        Ok(Transformed::yes(Expr::ScalarSubquery(scalar)))
    });
    Ok(widened?.data)
}

/// Adds the casts that the analyzer would add to a `CASE`, as far as other rules need them: to the
/// first result, and to the doubles that become decimals.
pub(super) fn widen_case(
    expr: &Expr,
    schema: &DFSchema,
    semantics: Semantics,
    may_cast: impl Fn(&Expr) -> bool,
) -> Option<Expr> {
    let Expr::Case(case) = expr else { return None };
    let types: Vec<DataType> =
        case.when_then_expr.iter().map(|(_, result)| type_of(result, schema)).collect();
    let otherwise = case.else_expr.as_deref().map(|result| type_of(result, schema));
    let common = get_coerce_type_for_case_expression(&types, otherwise.as_ref())?;
    let first = types.iter().position(|it| !it.is_null())?;
    if types[first].is_floating() {
        return None;
    }

    let mut widened = case.clone();
    let results = widened.when_then_expr.iter_mut().map(|(_, result)| result);
    let results = results.chain(&mut widened.else_expr).zip(types.iter().chain(&otherwise));
    for (index, (result, own)) in results.enumerate() {
        let is_needed = index == first && is_narrow(own, &common, semantics)
            || own.is_floating() && common.is_decimal();
        if is_needed && may_cast(result) {
            let field = Arc::new(Field::new(IMPLICIT, common.clone(), true));
            **result = Expr::Cast(Cast::new_from_field(result.clone(), field));
        }
    }
    (widened != *case).then_some(Expr::Case(widened))
}

/// Widens the value of `lag` or `lead` if its type would cut off the default, as in `lag(n, 1, 0.5)`.
fn widen_shift(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    let Expr::WindowFunction(call) = expr else { return None };
    let ("lag" | "lead", [value, _, default]) = (call.fun.name(), &call.params.args[..]) else {
        return None;
    };
    let own = type_of(value, schema);
    let common = type_union_coercion(&own, &type_of(default, schema))?;
    let constant = if let Expr::Cast(it) = default { &*it.expr } else { default };
    let fits = constant.as_literal().is_some_and(|exact| {
        let stored = exact.cast_to(&own).and_then(|it| it.cast_to(&exact.data_type()));
        stored.is_ok_and(|it| it == *exact)
    });
    if fits || !lacks_places(&own, &common) {
        return None;
    }

    let field = Arc::new(Field::new(IMPLICIT, common, true));
    let mut widened = call.clone();
    widened.params.args[0] = Expr::Cast(Cast::new_from_field(Box::new(value.clone()), field));
    Some(Expr::WindowFunction(widened))
}

/// Whether this module has added `cast`.
pub(super) fn is_implicit(cast: &Cast) -> bool {
    cast.field.name() == IMPLICIT
}

/// Makes a column of decimals and doubles one of doubles. DataFusion would do the reverse.
fn prefer_doubles(mut union: Union) -> Result<Transformed<Union>> {
    let has = |index: usize, test: fn(&DataType) -> bool| {
        union
            .inputs
            .iter()
            .any(|it| it.schema().fields().get(index).is_some_and(|it| test(it.data_type())))
    };
    let is_mixed = |index| has(index, DataType::is_floating) && has(index, DataType::is_decimal);
    let mixed: Vec<bool> = (0..union.schema.fields().len()).map(is_mixed).collect();
    if !mixed.contains(&true) {
        return Ok(Transformed::no(union));
    }

    for input in &mut union.inputs {
        let columns = input.schema().iter().zip(&mixed).map(|((qualifier, field), is_mixed)| {
            let column = Expr::from((qualifier, field));
            match *is_mixed && field.data_type().is_decimal() {
                true => nearest_double(column).alias_qualified(qualifier.cloned(), field.name()),
                false => column,
            }
        });
        let doubles = Projection::try_new(columns.collect(), Arc::clone(input))?;
        *input = Arc::new(LogicalPlan::Projection(doubles));
    }
    Ok(Transformed::yes(Union::try_new_with_loose_types(union.inputs)?))
}

/// Changes only the schema, to which the analyzer casts the branches.
fn widen_union(mut union: Union, semantics: Semantics) -> Result<Transformed<Union>> {
    let mut has_changed = false;
    let mut fields = Vec::new();
    for (index, (qualifier, field)) in union.schema.iter().enumerate() {
        let common = union.inputs.iter().try_fold(field.data_type().clone(), |common, input| {
            type_union_coercion(&common, input.schema().fields().get(index)?.data_type())
        });
        let mut field = Arc::clone(field);
        if let Some(common) = common.filter(|it| is_narrow(field.data_type(), it, semantics)) {
            Arc::make_mut(&mut field).set_data_type(common);
            has_changed = true;
        }
        fields.push((qualifier.cloned(), field));
    }
    if !has_changed {
        return Ok(Transformed::no(union));
    }

    union.schema = Arc::new(DFSchema::new_with_metadata(fields, union.schema.metadata().clone())?);
    Ok(Transformed::yes(union))
}

/// Other differences lose no digits, and released views have the reported type in their columns.
fn lacks_places(reported: &DataType, actual: &DataType) -> bool {
    match (reported, actual) {
        (DataType::Decimal128(_, one), DataType::Decimal128(_, other)) => one != other,
        _ => {
            (reported.is_integer() || reported.is_null())
                && (actual.is_decimal() || actual.is_floating())
        }
    }
}

/// Like [`lacks_places`], and from [`Semantics::V7`] on also if the reported decimal could overflow.
fn is_narrow(reported: &DataType, actual: &DataType, semantics: Semantics) -> bool {
    let lacks_digits = reported.is_decimal() && actual.is_decimal() && reported != actual;
    lacks_places(reported, actual) || semantics >= Semantics::V7 && lacks_digits
}

fn has_parameter(expr: &Expr) -> bool {
    expr.exists(|it| Ok(matches!(it, Expr::Placeholder(_)))).unwrap_or(true)
}
