//! Types a plan from its leaves up, and replaces each expression with one that has PostgreSQL's
//! result.
//!
//! [`Lowering::lower`] is the table of the replacements. An entry sees the expression as it was
//! planned, keeps its Arrow type, and returns DataFusion's expressions, which no entry visits again.

use std::collections::HashMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, cast};

use super::lists::item_type;
use super::rounding::Rounding;
use super::typing::columns::Root;
use super::typing::{PgType, Scope, Typed};
use super::{Semantics, epochs, intervals, json_extraction, lists, local_times};
use crate::{Progress, SourceKind};
pub(super) use arithmetic::checked_operands;
use comparisons::Position;

mod arithmetic;
mod comparisons;
mod functions;
mod keyed_nodes;
mod keys;
mod texts;
mod times;

/// The inputs of the table that are the same for a whole statement.
pub(super) struct Rules<'a> {
    pub(super) semantics: Semantics,
    /// `None` if the plan is only typed.
    progress: Option<&'a Progress>,
    /// The divisors for which [`Semantics::V6`] allows a zero.
    unchecked_divisors: Vec<Expr>,
}

/// The place of an expression in its plan.
#[derive(Clone, Copy)]
struct Lowering<'a> {
    scope: &'a Scope<'a>,
    position: Position,
    /// Whether the expression is the condition of a join.
    joins_rows: bool,
    /// Whether an operator above it chooses the decimal places.
    is_rounded: bool,
}

impl Rules<'_> {
    pub(super) fn for_typing(semantics: Semantics) -> Self {
        Self { semantics, progress: None, unchecked_divisors: Vec::new() }
    }
}

/// Returns the lowered `plan`, and the types of its columns.
pub(crate) fn lower(
    plan: LogicalPlan,
    semantics: Semantics,
    progress: &Progress,
) -> Result<(LogicalPlan, Vec<PgType>)> {
    let unchecked_divisors = match semantics {
        Semantics::V6 => arithmetic::guarded_divisors(&plan)?,
        _ => Vec::new(),
    };
    walk(plan, &Rules { semantics, progress: Some(progress), unchecked_divisors }, None)
}

/// Like [`lower`], for a plan that may name the columns of an `outer` query.
pub(super) fn walk(
    node: LogicalPlan,
    rules: &Rules<'_>,
    outer: Option<&Scope<'_>>,
) -> Result<(LogicalPlan, Vec<PgType>)> {
    let (recursive_name, is_join) = match &node {
        LogicalPlan::RecursiveQuery(it) => (Some(it.name.clone()), false),
        other => (None, matches!(other, LogicalPlan::Join(_))),
    };
    let schema = merge_schema(&node.inputs());
    let mut columns: HashMap<Column, PgType> = HashMap::new();
    let mut inputs: Vec<Vec<PgType>> = Vec::new();
    let node = node.map_children(|input| {
        // A lateral subquery and a recursive term can name the columns of the input before them.
        let earlier = Scope { rules, schema: &DFSchema::empty(), columns: &columns, outer };
        let sees_earlier = recursive_name.is_some() || is_join && is_lateral(&input);
        let (input, types) = walk(input, rules, if sees_earlier { Some(&earlier) } else { outer })?;

        let names = input.schema().columns().into_iter().map(|it| match &recursive_name {
            Some(name) => Column::new(Some(name.as_str()), it.name),
            None => it,
        });
        columns.extend(names.zip(types.iter().cloned()));
        inputs.push(types);
        Ok(Transformed::yes(input))
    })?;

    let scope = Scope { rules, schema: &schema, columns: &columns, outer };
    let (node, roots) = lower_expressions(node.data, &scope)?;
    let outputs = scope.outputs(&node, &inputs, &roots);
    if rules.progress.is_none() {
        return Ok((node, outputs));
    }

    if rules.semantics >= Semantics::V6 {
        local_times::check_union(&node)?;
    }
    Ok((keyed_nodes::lower(node, rules, &roots, &outputs)?, outputs))
}

fn is_lateral(input: &LogicalPlan) -> bool {
    match input {
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        other => matches!(other, LogicalPlan::Subquery(_)),
    }
}

fn lower_expressions(node: LogicalPlan, scope: &Scope<'_>) -> Result<(LogicalPlan, Vec<Root>)> {
    let (position, joins_rows) = match &node {
        LogicalPlan::Filter(it) => (Position::Conjunct, matches!(*it.input, LogicalPlan::Join(_))),
        LogicalPlan::Join(_) => (Position::Conjunct, true),
        _ => (Position::Value, false),
    };
    let lowering = Lowering { scope, position, joins_rows, is_rounded: false };
    let names = NamePreserver::new(&node);

    let mut roots = Vec::new();
    let mut lower_root = |root: Expr| {
        let typed = scope.typed(&root)?;
        let (relation, name) = root.qualified_name();
        let is_double = typed.own.arrow.is_floating();
        let origin = is_double.then(|| Rounding(scope).origin(&root)).flatten();
        roots.push(Root {
            name: Column::new(relation, name),
            own: PgType { origin, ..typed.own.clone() },
            is_constant: root.as_literal().is_some(),
        });
        if scope.rules.progress.is_none() {
            return Ok(Transformed::no(root));
        }
        Ok(Transformed::yes(names.save(&root).restore(lowering.lower(&typed)?)))
    };
    let node = node.map_expressions(|root| match root {
        Expr::GroupingSet(_) => root.map_children(&mut lower_root),
        _ => lower_root(root),
    })?;
    Ok((node.data, roots))
}

impl Lowering<'_> {
    /// The table. Its first entry that matches the operator and the operands' types applies.
    fn lower(self, typed: &Typed<'_>) -> Result<Expr> {
        use Operator::{And, Divide, Minus, Multiply, Or, Plus, StringConcat};
        use Semantics::{V5, V6, V7};
        use SourceKind::{Caseless, JsonText, Real};

        let has = |kind| typed.operands.iter().any(|it| it.own.scalar_kind() == Some(kind));
        let operator = match typed.source {
            Expr::BinaryExpr(BinaryExpr { op, .. }) => Some(*op),
            _ => None,
        };
        match (typed.source, operator, &typed.operands[..]) {
            (Expr::Alias(_), ..) => typed.rebuild(|it| self.lower(it)),
            (_, Some(And | Or), _) if self.since(V7) => self.connective(typed),
            _ if comparisons::is_comparison(typed.source) => {
                self.comparison(typed, self.rebuilt(typed)?)
            }
            (Expr::InSubquery(_) | Expr::SetComparison(_), _, [operand]) => {
                self.membership(typed, operand)
            }
            (Expr::AggregateFunction(_) | Expr::WindowFunction(_), ..) => self.aggregate(typed),
            _ if !self.since(V5) => self.rebuilt(typed),

            (_, Some(StringConcat), _) if self.since(V6) => self.conversion_to_text(typed),
            (_, Some(Minus), [_, time]) if self.since(V7) && is_count(&time.own) => {
                Err(keys::needs_time("subtract", time.source))
            }
            (_, Some(Plus | Minus | Multiply | Divide), _) if self.since(V7) && has(Real) => {
                self.real_arithmetic(typed)
            }
            (_, Some(Divide), _) if self.since(V6) => self.quotient(typed),
            (_, Some(Plus | Minus), _) if typed.own.arrow.is_temporal() => {
                self.time_operation(self.rebuilt(typed)?)
            }
            (Expr::Like(_) | Expr::BinaryExpr(_), _, [text, _])
                if self.since(V7) && text.own.kind == Some(Caseless) =>
            {
                Ok(functions::ignoring_case(self.rebuilt(typed)?))
            }
            (Expr::Like(_), ..) if self.since(V7) && has(JsonText) => {
                typed.rebuild(|it| self.text_argument(it))
            }

            (Expr::Cast(_) | Expr::TryCast(_), _, [operand]) => {
                if item_type(&typed.own.arrow).is_string() && self.since(V6) {
                    self.conversion_to_text(typed)
                } else {
                    self.cast(typed, operand)
                }
            }
            (Expr::ScalarFunction(call), _, arguments) => self.call(typed, call.name(), arguments),
            _ => self.rebuilt(typed),
        }
    }

    /// The entries of the scalar functions.
    fn call(self, typed: &Typed<'_>, name: &str, arguments: &[Typed<'_>]) -> Result<Expr> {
        use Semantics::{V6, V7};

        let schema = self.scope.schema;
        match (name, arguments) {
            ("to_json", [value]) => self.encoded(typed, value),
            ("json_get_json" | "json_as_text", [_, key]) if self.since(V7) => {
                Ok(json_extraction::without_array_items(self.rebuilt(typed)?, &key.own.arrow))
            }
            ("character_length", [value]) if value.own.kind == Some(SourceKind::Bytes) => {
                Ok(texts::byte_length(self.operand(value)?))
            }
            ("regexp_replace", _) if self.since(V7) => {
                functions::correct(self.conversion_to_text(typed)?, arguments)
            }
            _ if self.since(V6) && texts::takes_text(name) => self.conversion_to_text(typed),
            ("nullif" | "array_has" | "greatest" | "least", _)
                if arguments.iter().any(|it| keys::has_own_operators(&it.own)) =>
            {
                self.choice(typed, name)
            }
            ("coalesce" | "greatest" | "least", _) => {
                let expr = self.rebuilt(typed)?;
                match typed.own.arrow {
                    DataType::Timestamp(..) | DataType::Interval(_) => self.time_operation(expr),
                    _ => self.with_digits(expr),
                }
            }
            ("round" | "trunc" | "floor" | "ceil", _) => {
                self.with_digits(Self { is_rounded: true, ..self }.rebuilt(typed)?)
            }
            ("ln" | "log" | "log2" | "log10" | "sqrt", _) if self.since(V7) => {
                typed.rebuild(|it| Ok(arithmetic::in_domain(name, self.operand(it)?, &it.own)))
            }
            ("array_element", _) if self.since(V6) => {
                Ok(lists::without_negative_subscript(self.rebuilt(typed)?))
            }
            ("date_part", [_, time]) => {
                if self.since(V6) {
                    texts::check_extracted_field(typed.source, &time.own)?;
                }
                let expr = self.rebuilt(typed)?;
                Ok(epochs::correct(&expr, schema).unwrap_or(expr))
            }
            // The planner writes a quotient as the product with `1 / divisor`.
            (intervals::PRODUCT, _) => {
                self.time_operation(typed.rebuild(|it| match it.source {
                    Expr::BinaryExpr(_) => self.rebuilt(it),
                    _ => self.operand(it),
                })?)
            }
            _ if name.starts_with("to_timestamp") => self.time_operation(self.rebuilt(typed)?),
            _ if self.since(V7) => functions::correct(self.rebuilt(typed)?, arguments),
            _ => self.rebuilt(typed),
        }
    }

    /// The entries of the casts to other types than text.
    fn cast(self, typed: &Typed<'_>, operand: &Typed<'_>) -> Result<Expr> {
        let wanted = &typed.own.arrow;
        let is_v7 = self.since(Semantics::V7);
        let has_places = matches!(typed.source, Expr::Cast(it) if arithmetic::chooses_places(it));
        let inner = Self { is_rounded: self.is_rounded || has_places, ..self };
        let mut value = inner.operand(operand)?;

        match (operand.own.scalar_kind(), &operand.own.arrow) {
            (Some(kind), _) if keys::is_time_of(kind, wanted) => {
                value = times::time_value(value, kind);
            }
            _ if is_v7 && operand.own.is_json() => value = json_extraction::unquoted(value),
            (Some(SourceKind::Real), _) if is_v7 && *wanted == DataType::Float64 => {
                value = arithmetic::as_real(value);
            }
            (_, DataType::Decimal256(..)) if is_v7 && !inner.is_rounded => {
                value = arithmetic::with_all_places(value, operand, wanted);
            }
            _ => {}
        }

        if let Some((exact, half)) = functions::rounded_timestamp(wanted).filter(|_| is_v7) {
            value = self.time_operation(cast(value, exact))? + half;
        }
        let expr = typed.rebuild(|_| Ok(std::mem::take(&mut value)))?;
        if wanted.is_numeric() { self.with_digits(expr) } else { self.time_operation(expr) }
    }

    fn since(self, version: Semantics) -> bool {
        self.scope.rules.semantics >= version
    }

    /// Lowers an operand for which null differs from false.
    fn operand(self, operand: &Typed<'_>) -> Result<Expr> {
        Self { position: Position::Value, ..self }.lower(operand)
    }

    /// The same operator on its lowered operands.
    fn rebuilt(self, typed: &Typed<'_>) -> Result<Expr> {
        typed.rebuild(|it| self.operand(it))
    }

    /// Rounds, casts or compares the doubles in `expr` by their decimal digits.
    fn with_digits(self, expr: Expr) -> Result<Expr> {
        Ok(Rounding(self.scope).correct(&expr)?.unwrap_or(expr))
    }

    /// Follows the clock changes of a zone, and keeps the fields of an interval.
    fn time_operation(self, expr: Expr) -> Result<Expr> {
        let schema = self.scope.schema;
        if self.since(Semantics::V6)
            && let Some(corrected) = local_times::correct_mixed(&expr, schema)?
                .or_else(|| intervals::keep_fields(&expr, schema))
        {
            return Ok(corrected);
        }
        Ok(local_times::correct(&expr, schema).unwrap_or(expr))
    }
}

/// Whether a value is a source's time, as a number.
fn is_count(own: &PgType) -> bool {
    own.scalar_kind().is_some_and(SourceKind::is_count)
}

/// The time that a column of a query's result stands for.
pub(crate) fn returned_time(column: Expr, own: &PgType) -> Option<Expr> {
    Some(times::time_value(column, own.scalar_kind().filter(|it| it.is_count())?))
}
