//! Gives comparisons, casts and functions the result that they have for a column's source type.

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::functions::expr_fn::{decode, lower, rtrim};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator, cast, lit};

use super::{KindLookup, SourceKind, correct_nodes, interval_extremes, interval_text};
use crate::semantics::intervals::{IN_DAYS, INTERVAL, is_interval};
use crate::semantics::json::SORT_KEY;
use crate::semantics::{constant_text, correct_expressions, kernel, type_of};
use crate::table::Tables;

/// The functions before which PostgreSQL removes the padding of a `char(n)`, to a visible effect.
const UNPADDING: [&str; 16] = [
    "character_length",
    "ends_with",
    "initcap",
    "left",
    "lower",
    "lpad",
    "ltrim",
    "md5",
    "regexp_replace",
    "replace",
    "reverse",
    "right",
    "rpad",
    "split_part",
    "substr",
    "upper",
];

pub(super) fn apply(
    plan: LogicalPlan,
    tables: &Tables,
    has_postgres_types: bool,
) -> Result<LogicalPlan> {
    correct_nodes(plan, tables, |mut node, kinds| {
        let corrector = Corrector { kinds, has_postgres_types };
        if let LogicalPlan::Sort(sort) = &mut node {
            for key in &mut sort.expr {
                if corrector.kinds.of_expression(&key.expr) == Some(SourceKind::Interval) {
                    key.expr = IN_DAYS.call(vec![interval_text::parsed(key.expr.clone())]);
                }
            }
        }

        let correct = |expr: &Expr, schema: &DFSchema| corrector.correct(expr, schema);
        let node = correct_expressions(node, &[correct])?.data;
        interval_extremes::correct(node, kinds).map(Transformed::yes)
    })
}

/// The operands of `expr`, if it is a comparison.
pub(super) fn compared(expr: &Expr) -> Vec<&Expr> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    let operators = [Eq, NotEq, Lt, LtEq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom];
    match expr {
        Expr::BinaryExpr(it) if operators.contains(&it.op) => vec![&*it.left, &*it.right],
        Expr::Between(it) => vec![&*it.expr, &*it.low, &*it.high],
        Expr::InList(it) => [&*it.expr].into_iter().chain(&it.list).collect(),
        Expr::Case(it) if it.expr.is_some() => {
            let values = it.when_then_expr.iter().map(|(value, _)| value);
            it.expr.iter().chain(values).map(|operand| &**operand).collect()
        }
        _ => Vec::new(),
    }
}

/// The joins of views and correlated subqueries need their keys unchanged.
pub(super) fn may_be_join_key(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(it) if it.op == Operator::Eq)
        && compared(expr).iter().all(|it| it.any_column_refs() || it.contains_outer())
}

/// The operands that `expr` converts to `text`.
pub(super) fn read_as_text(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::BinaryExpr(it) if it.op == Operator::StringConcat => vec![&*it.left, &*it.right],
        Expr::Cast(it) if it.field.data_type().is_string() => vec![&*it.expr],
        Expr::ScalarFunction(it) if UNPADDING.contains(&it.name()) => it.args.iter().collect(),
        Expr::AggregateFunction(it) if it.func.name() == "string_agg" => {
            it.params.args.iter().collect()
        }
        _ => Vec::new(),
    }
}

struct Corrector<'a> {
    kinds: KindLookup<'a>,
    has_postgres_types: bool,
}

impl Corrector<'_> {
    fn correct(&self, expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
        let kind = |operand: &Expr| self.kinds.of_expression(operand);
        let is_padded = |operand: &Expr| matches!(kind(operand), Some(SourceKind::Padded(_)));
        match expr {
            Expr::Cast(it) if it.field.data_type().is_temporal() => {
                let time = kind(&it.expr).and_then(|kind| time_value(&it.expr, kind));
                let is_same_family = |time: &Expr| match it.field.data_type() {
                    DataType::Time32(_) | DataType::Time64(_) => {
                        !is_interval(&type_of(time, schema))
                    }
                    wanted => is_interval(wanted) && is_interval(&type_of(time, schema)),
                };
                Ok(time.filter(is_same_family).map(|time| cast(time, it.field.data_type().clone())))
            }
            Expr::ScalarFunction(call)
                if call.name() == "character_length"
                    && call.args.first().and_then(kind) == Some(SourceKind::Bytes) =>
            {
                Ok(Some(kernel::call(
                    "byte_length",
                    byte_length,
                    call.args.clone(),
                    DataType::Int32,
                )))
            }
            _ if self.has_postgres_types && read_as_text(expr).into_iter().any(is_padded) => {
                replace_operands(expr, |it| is_padded(it).then(|| rtrim(vec![it.clone()])))
            }
            _ => self.correct_comparison(expr, schema),
        }
    }

    fn correct_comparison(&self, expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
        let operands = compared(expr);
        let mut kinds = operands.iter().filter_map(|it| self.kinds.of_expression(it));
        let Some(kind) = kinds.find(|it| *it != SourceKind::JsonText) else {
            return Ok(None);
        };

        if may_be_join_key(expr) {
            return Ok(None);
        }

        let types: Vec<DataType> = operands.iter().map(|it| type_of(it, schema)).collect();
        let has_time = types.iter().any(DataType::is_temporal)
            || operands.iter().any(|it| constant_text(it).is_some_and(|text| text.contains(':')));
        let is_real = types.contains(&DataType::Float32)
            || self.has_postgres_types
                && types.iter().all(DataType::is_numeric)
                && !matches!(expr, Expr::InList(_))
                && !operands.iter().any(|it| matches!(it, Expr::Placeholder(_)));

        replace_operands(expr, |operand| {
            let is_text = type_of(operand, schema).is_string();
            match (kind, self.kinds.of_expression(operand)) {
                (SourceKind::Padded(_), _) if is_text => Some(rtrim(vec![operand.clone()])),
                (SourceKind::Interval, _) if is_text => time_value(operand, kind),
                (SourceKind::Duration, _) if is_text && has_time => {
                    Some(interval_text::parsed(operand.clone()))
                }
                (_, Some(own)) if own.is_count() && has_time => time_value(operand, own),
                (_, Some(SourceKind::Real)) if is_real => {
                    Some(cast(operand.clone(), DataType::Float32))
                }
                (SourceKind::Json, _) if types.iter().all(DataType::is_string) => {
                    Some(SORT_KEY.call(vec![operand.clone()]))
                }
                (SourceKind::Uuid, None) if is_text => canonical_uuid(operand),
                (SourceKind::Bytes, None) => hex_constant(operand),
                _ => None,
            }
        })
    }
}

/// Replaces each operand of `expr` for which `convert` has a result. A `CASE` keeps its results.
pub(super) fn replace_operands(
    expr: &Expr,
    convert: impl Fn(&Expr) -> Option<Expr>,
) -> Result<Option<Expr>> {
    let mut replaced = expr.clone();
    if let Expr::Case(case) = &mut replaced {
        let values = case.when_then_expr.iter_mut().map(|(value, _)| value);
        for operand in case.expr.iter_mut().chain(values) {
            if let Some(converted) = convert(operand) {
                **operand = converted;
            }
        }
        return Ok(Some(replaced));
    }

    let replace = |operand: Expr| Ok(Transformed::yes(convert(&operand).unwrap_or(operand)));
    Ok(Some(replaced.map_children(replace)?.data))
}

/// The time of day or the interval that a column of `kind` encodes.
fn time_value(column: &Expr, kind: SourceKind) -> Option<Expr> {
    let column = column.clone();
    match kind {
        SourceKind::Interval => Some(interval_text::parsed(column)),
        SourceKind::Time(unit_ns) => {
            Some(cast(column * lit(unit_ns), DataType::Time64(TimeUnit::Nanosecond)))
        }
        SourceKind::Duration => {
            Some(cast(cast(column, DataType::Duration(TimeUnit::Microsecond)), INTERVAL))
        }
        _ => None,
    }
}

/// The bytes of a constant such as `'\x00ff'`.
fn hex_constant(expr: &Expr) -> Option<Expr> {
    let text = if let Expr::Cast(it) = expr { &*it.expr } else { expr };
    Some(decode(lit(constant_text(text)?.strip_prefix("\\x")?), lit("hex")))
}

/// A constant or a parameter as PostgreSQL prints a `uuid`, unless it has that form already.
fn canonical_uuid(expr: &Expr) -> Option<Expr> {
    let Some(text) = constant_text(expr) else { return Some(lower(expr.clone())) };
    let mut digits = text.replace(['-', '{', '}'], "").to_ascii_lowercase();
    if digits.len() != 32 || !digits.is_ascii() {
        return None;
    }

    for position in [8, 13, 18, 23] {
        digits.insert(position, '-');
    }
    (digits != text).then(|| lit(digits))
}

fn byte_length(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(length(&arguments[0])?)
}
