//! Gives each expression PostgreSQL's type, from the types of its operands.
//!
//! The depth of the plan and of its expressions bounds the recursion.

use std::collections::HashMap;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison};
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator, Subquery, binary_expr};

use super::branch_types::is_implicit;
use super::decimals::{NEAREST_DOUBLE, is_unscaled, scale_of};
use super::lists::item_type;
use super::lowering::{self, Rules};
use super::rounding::Origin;
use super::{Semantics, json_objects, type_of};
use crate::{IntegerWidth as Width, SourceKind};
pub(super) use places::Places;

pub(super) mod columns;
mod places;

/// An Arrow type, and the facts about PostgreSQL's type that it does not show.
#[derive(Clone, Debug)]
pub(crate) struct PgType {
    pub(crate) arrow: DataType,
    /// The source type of the value, or of the items of a list.
    pub(crate) kind: Option<SourceKind>,
    pub(crate) width: Width,
    pub(super) places: Places,
    /// Whether this number is computed from one that PostgreSQL also rounds, such as a quotient.
    pub(super) is_rounded: bool,
    /// For a column of doubles, the decimals that it was computed from.
    pub(super) origin: Option<Origin>,
}

/// An expression as it was planned, with its type.
pub(super) struct Typed<'e> {
    pub(super) source: &'e Expr,
    pub(super) own: PgType,
    pub(super) operands: Vec<Self>,
    /// The lowered subquery of `source`, with the types of its columns.
    pub(super) subquery: Option<(Subquery, Vec<PgType>)>,
}

/// The columns that the expressions of one plan node can name.
pub(super) struct Scope<'a> {
    pub(super) rules: &'a Rules<'a>,
    pub(super) schema: &'a DFSchema,
    pub(super) columns: &'a HashMap<Column, PgType>,
    /// The scope of the query around a subquery.
    pub(super) outer: Option<&'a Self>,
}

impl PgType {
    pub(super) fn of(arrow: DataType) -> Self {
        let width = match item_type(&arrow) {
            DataType::Null | DataType::Int8 | DataType::Int16 | DataType::Int32 => Width::Integer,
            _ => Width::BigInt,
        };
        let places = Places::of_type(&arrow);
        Self { arrow, kind: None, width, places, is_rounded: false, origin: None }
    }

    /// The source type, unless this is a list.
    pub(super) fn scalar_kind(&self) -> Option<SourceKind> {
        self.kind.filter(|_| !self.arrow.is_nested())
    }

    pub(super) fn is_json(&self) -> bool {
        matches!(self.scalar_kind(), Some(SourceKind::Json | SourceKind::JsonText))
    }

    /// Whether this is the result of `->` before [`Semantics::V7`].
    pub(crate) fn is_union(&self) -> bool {
        matches!(self.arrow, DataType::Union(..))
    }

    /// The type of a value that comes from any of `branches`, without a source type.
    fn either<'t>(branches: impl Iterator<Item = &'t Self>) -> Self {
        branches.fold(Self::of(DataType::Null), |all, one| Self {
            width: all.width.max(one.width),
            places: all.places.either(one.places),
            is_rounded: all.is_rounded || one.is_rounded,
            ..all
        })
    }
}

impl Typed<'_> {
    /// The same operator on the results of `lower`.
    pub(super) fn rebuild(&self, mut lower: impl FnMut(&Self) -> Result<Expr>) -> Result<Expr> {
        // Copying each level of a long chain would take quadratic time.
        if let (Expr::BinaryExpr(it), [left, right]) = (self.source, &self.operands[..]) {
            return Ok(binary_expr(lower(left)?, it.op, lower(right)?));
        }

        let mut operands = self.operands.iter();
        let replace = |own| operands.next().map_or(Ok(own), &mut lower).map(Transformed::yes);
        let mut rebuilt = self.source.clone().map_children(replace)?.data;
        if let Expr::ScalarSubquery(subquery)
        | Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. })
        | Expr::SetComparison(SetComparison { subquery, .. }) = &mut rebuilt
            && let Some((lowered, _)) = &self.subquery
        {
            subquery.clone_from(lowered);
        }
        Ok(rebuilt)
    }

    /// The name and the arguments of a scalar, aggregate or window function.
    pub(super) fn call(&self) -> Option<(&str, &[Self])> {
        let (name, arguments) = match self.source {
            Expr::ScalarFunction(it) => (it.name(), &it.args),
            Expr::AggregateFunction(it) => (it.func.name(), &it.params.args),
            Expr::WindowFunction(it) => (it.fun.name(), &it.params.args),
            _ => return None,
        };
        Some((name, self.operands.get(..arguments.len())?))
    }

    /// Whether `operand` is a result of this `CASE`.
    pub(super) fn has_result(&self, operand: &Self) -> bool {
        let Expr::Case(case) = self.source else { return false };
        let results = case.when_then_expr.iter().map(|(_, result)| result);
        results.chain(&case.else_expr).any(|it| std::ptr::eq(&**it, operand.source))
    }
}

impl Scope<'_> {
    pub(super) fn typed<'e>(&self, source: &'e Expr) -> Result<Typed<'e>> {
        let mut operands = Vec::new();
        source.apply_children(|operand| {
            operands.push(self.typed(operand)?);
            Ok(TreeNodeRecursion::Continue)
        })?;
        let subquery = match source {
            Expr::ScalarSubquery(subquery)
            | Expr::Exists(Exists { subquery, .. })
            | Expr::InSubquery(InSubquery { subquery, .. })
            | Expr::SetComparison(SetComparison { subquery, .. }) => {
                let (plan, types) =
                    lowering::walk((*subquery.subquery).clone(), self.rules, Some(self))?;
                Some((subquery.with_plan(plan.into()), types))
            }
            _ => None,
        };

        let arrow = match (source, &operands[..]) {
            (Expr::BinaryExpr(it), [left, right]) => {
                let coercer = BinaryTypeCoercer::new(&left.own.arrow, &it.op, &right.own.arrow);
                coercer.get_result_type().unwrap_or(DataType::Null)
            }
            _ => type_of(source, self.schema),
        };
        let mut typed = Typed { source, own: PgType::of(arrow), operands, subquery };
        let derived = self.derive(&typed);
        typed.own =
            PgType { places: derived.places.within(&typed), arrow: typed.own.arrow, ..derived };
        Ok(typed)
    }

    pub(super) fn column(&self, column: &Column) -> Option<&PgType> {
        self.columns.get(column).or_else(|| {
            self.columns.get(&Column::from(self.schema.qualified_field_from_column(column).ok()?))
        })
    }

    pub(super) fn outer_column(&self, column: &Column) -> Option<&PgType> {
        std::iter::successors(Some(self), |it| it.outer).find_map(|it| it.column(column))
    }

    /// The type of an expression whose `own` has only its Arrow type so far.
    fn derive(&self, typed: &Typed<'_>) -> PgType {
        let is_rounded = typed.operands.iter().any(|it| it.own.is_rounded);
        let plain = PgType { is_rounded, ..typed.own.clone() };
        let known = |found: Option<&PgType>| match found {
            Some(found) => found.clone(),
            None => PgType { width: Width::IntegerOrBigInt, ..typed.own.clone() },
        };
        match (typed.source, &typed.operands[..]) {
            (Expr::Column(column), _) => known(self.column(column)),
            (Expr::OuterReferenceColumn(_, column), _) => {
                known(self.outer.unwrap_or(self).outer_column(column))
            }
            (Expr::ScalarSubquery(_), _) => {
                known(typed.subquery.as_ref().and_then(|(_, types)| types.first()))
            }
            (Expr::Alias(_), [operand]) => operand.own.clone(),
            (Expr::Negative(_), [Typed { own, .. }]) => {
                let kind = own.kind.filter(|_| self.rules.semantics >= Semantics::V7);
                PgType { kind, ..own.clone() }
            }
            (Expr::Literal(ScalarValue::Float64(_), _) | Expr::Placeholder(_), _) => {
                PgType { places: Places::Unknown, ..plain }
            }
            (Expr::Literal(ScalarValue::Int64(Some(value)), _), _)
                if i32::try_from(*value).is_ok() =>
            {
                PgType { width: Width::Integer, ..plain }
            }
            (Expr::Cast(cast), [operand]) => {
                let kind = json_objects::returns_json(typed.source).then_some(SourceKind::JsonText);
                PgType { kind, ..of_cast(cast, &operand.own, plain) }
            }
            (Expr::BinaryExpr(it), [left, right]) => {
                self.of_operator(it, [&left.own, &right.own], plain)
            }
            (Expr::Case(_), operands) => {
                self.of_branches(operands.iter().filter(|it| typed.has_result(it)))
            }
            (source, _) if json_objects::returns_json(source) => {
                PgType { kind: Some(SourceKind::JsonText), ..plain }
            }
            _ => match typed.call() {
                Some((name, arguments)) => self.of_call(name, arguments, plain),
                None => plain,
            },
        }
    }

    fn of_operator(&self, expr: &BinaryExpr, [left, right]: [&PgType; 2], plain: PgType) -> PgType {
        let places = match (left.places, expr.op, right.places) {
            (Places::Fixed(left), Operator::Multiply, Places::Fixed(right)) => {
                Places::Fixed(left.saturating_add(right))
            }
            (left, Operator::Divide, right) => left.max(right).max(Places::Unknown),
            (left, _, right) => left.max(right),
        };
        let width = match expr.op {
            Operator::Minus if right.arrow == DataType::Date32 => Width::Integer,
            _ => left.width.max(right.width),
        };
        let is_real = self.rules.semantics >= Semantics::V7
            && plain.arrow.is_floating()
            && [left.kind, right.kind] == [Some(SourceKind::Real); 2];
        let kind = is_real.then_some(SourceKind::Real);
        let is_quotient = expr.op == Operator::Divide && plain.arrow.is_decimal();
        PgType { kind, width, places, is_rounded: plain.is_rounded || is_quotient, ..plain }
    }

    /// The source type is that of the first branch that is no constant.
    fn of_branches<'t>(&self, branches: impl Iterator<Item = &'t Typed<'t>> + Clone) -> PgType {
        let first = branches.clone().enumerate().find(|(_, it)| it.source.as_literal().is_none());
        let kind = first.and_then(|(index, it)| self.kind_of_branch(index, &it.own));
        PgType { kind, ..PgType::either(branches.map(|it| &it.own)) }
    }

    /// Before [`Semantics::V7`], only JSON keeps its source type after another branch.
    fn kind_of_branch(&self, index: usize, branch: &PgType) -> Option<SourceKind> {
        let kind = branch.kind?;
        if index == 0 || self.rules.semantics >= Semantics::V7 {
            Some(kind)
        } else {
            kind.as_json()
        }
    }

    fn of_call<'t>(&self, name: &str, arguments: &'t [Typed<'t>], plain: PgType) -> PgType {
        let Some((Typed { own: first, .. }, rest)) = arguments.split_first() else { return plain };
        let is_v7 = self.rules.semantics >= Semantics::V7;
        let any = || self.of_branches(arguments.iter());
        let widths = || arguments.iter().map(|it| it.own.width);
        let widest = widths().max().unwrap_or(first.width);
        let list_of = |item: PgType| {
            let json = item.kind.and_then(SourceKind::as_json).and(Some(SourceKind::JsonList));
            PgType { kind: json.or(item.kind.filter(|_| is_v7)), ..item }
        };

        let keeps_places = !item_type(&first.arrow).is_numeric()
            || [plain.places, Places::Fixed(0)].contains(&first.places);
        let places = if keeps_places { plain.places } else { Places::Unknown };
        let computed = PgType { places, ..plain.clone() };
        match (name, rest) {
            ("coalesce" | "greatest" | "least", _) if is_v7 => any(),
            ("coalesce" | "greatest" | "least", _) => PgType { kind: first.kind, ..any() },
            // The second argument is the distance.
            ("lag" | "lead", _) => {
                let value = self.of_branches(arguments.iter().step_by(2));
                PgType { kind: first.kind, width: widest, ..value }
            }
            ("first_value" | "last_value" | "max" | "min" | "nth_value", _) => first.clone(),
            ("nullif", _) => PgType { width: widest, ..first.clone() },
            ("abs", _) => PgType { kind: first.kind.filter(|_| is_v7), ..first.clone() },
            ("make_array", _) => list_of(any()),
            ("array_agg", _) => list_of(first.clone()),
            ("array_append" | "array_concat" | "array_prepend", _) => {
                PgType { places: any().places, ..plain }
            }
            ("array_element", _) => {
                PgType { kind: first.kind.map(SourceKind::item), ..first.clone() }
            }
            ("jsonb_array_elements_list", _) => {
                PgType { kind: Some(SourceKind::JsonList), ..plain }
            }
            ("generate_series", _) => PgType { width: widest, ..computed },
            ("get_field", _) => PgType { width: first.width, ..computed },
            // The fields of a struct share one width, which is unknown if theirs differ.
            ("named_struct" | "struct", _) if is_v7 && widest >= Width::BigIntOrNumeric => {
                let mut integers = arguments.iter().filter(|it| it.own.arrow.is_integer());
                let is_numeric = integers.all(|it| it.own.width == Width::Numeric);
                PgType { width: if is_numeric { widest } else { Width::BigIntOrNumeric }, ..plain }
            }
            ("sum", _) => {
                let width = match first.width {
                    Width::Integer => Width::BigInt,
                    Width::IntegerOrBigInt => Width::BigIntOrNumeric,
                    _ => Width::Numeric,
                };
                PgType { width, places: first.places, ..plain }
            }
            ("date_part", _) => PgType { width: Width::Numeric, ..computed },
            ("array_length" | "cardinality" | "jsonb_array_length", _) => {
                PgType { width: Width::Integer, ..computed }
            }
            ("avg" | "stddev" | "stddev_pop" | "var" | "var_pop", _) => {
                PgType { places: first.places.max(Places::Unknown), is_rounded: true, ..plain }
            }
            ("ceil" | "floor" | "round" | "signum" | "trunc", _) => {
                let places = match (first.places, rest.first().map(|it| it.source)) {
                    (Places::Shortest, _) => Places::Shortest,
                    (_, None) => Places::Fixed(0),
                    (_, Some(Expr::Literal(ScalarValue::Int64(Some(places)), _))) => {
                        i8::try_from(*places).map_or(Places::Unknown, |it| Places::Fixed(it.max(0)))
                    }
                    _ => Places::Unknown,
                };
                PgType { places, is_rounded: false, ..plain }
            }
            (NEAREST_DOUBLE, _) => plain,
            _ => computed,
        }
    }
}

fn of_cast(cast: &Cast, operand: &PgType, plain: PgType) -> PgType {
    if is_implicit(cast) || is_unscaled(cast) {
        let is_unknown = is_unscaled(cast) && plain.places == Places::Unknown;
        let places = if is_unknown { Places::Unknown } else { operand.places };
        let is_rounded = operand.is_rounded || operand.arrow.is_floating();
        return PgType { places, is_rounded, ..plain };
    }

    match scale_of(item_type(&plain.arrow)) {
        Some(scale) => PgType { places: Places::Fixed(scale), is_rounded: false, ..plain },
        None if matches!(plain.arrow, DataType::Struct(_)) => {
            PgType { width: operand.width, ..plain }
        }
        None => plain,
    }
}
