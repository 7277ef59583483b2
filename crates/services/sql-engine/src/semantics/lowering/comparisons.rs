//! The entries that compare values: operators, subqueries, and the clauses of aggregate functions.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::functions::expr_fn::{decode, lower, rtrim};
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::{
    BinaryExpr, Expr, LogicalPlanBuilder, Operator, cast, lit, try_cast, when,
};

use super::keys::{self, Key, Usage};
use super::times;
use super::{Lowering, is_count};
use crate::SourceKind;
use crate::semantics::json::{self, SORT_KEY};
use crate::semantics::json_extraction;
use crate::semantics::typing::Typed;
use crate::semantics::{Semantics, constant_text, interval_text, kernel, local_times, type_of};
use crate::types::UNSCALED_DECIMAL;

/// The place of an expression in a condition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    /// The whole condition, or an operand of its `AND`.
    Conjunct,
    /// Below an `OR`, where null still has the same effect as false.
    Disjunct,
    /// An operand of an `OR` for which null differs from false.
    Alternative,
    /// Anywhere else.
    Value,
}

pub(super) fn is_comparison(expr: &Expr) -> bool {
    use Operator::{Eq, IsDistinctFrom, IsNotDistinctFrom, NotEq};
    match expr {
        Expr::BinaryExpr(it) => {
            is_order(it.op) || matches!(it.op, Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom)
        }
        Expr::Case(it) => it.expr.is_some(),
        other => matches!(other, Expr::Between(_) | Expr::InList(_)),
    }
}

fn is_order(operator: Operator) -> bool {
    matches!(operator, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
}

/// Hides a condition from DataFusion, which merges the `IN` lists of one value as if they were sets
/// of constants and the value were never null. It also makes such a list of `a = 1 OR a = 2`.
fn opaque(condition: Expr) -> Expr {
    kernel::call("condition", |it| Ok(Arc::clone(&it[0])), vec![condition], DataType::Boolean)
}

impl Lowering<'_> {
    /// `AND` and `OR`.
    pub(super) fn connective(self, typed: &Typed<'_>) -> Result<Expr> {
        use Position::{Alternative, Conjunct, Disjunct, Value};
        let Expr::BinaryExpr(BinaryExpr { op, right, .. }) = typed.source else {
            return self.rebuilt(typed);
        };
        let position = match (op, self.position) {
            (Operator::Or, Conjunct | Disjunct) => Disjunct,
            (Operator::Or, Alternative | Value) => Alternative,
            (_, Alternative) => Value,
            (_, same) => same,
        };
        let expr = typed.rebuild(|it| Self { position, ..self }.lower(it))?;

        let may_be_list =
            matches!(**right, Expr::BinaryExpr(BinaryExpr { op: Operator::Eq | Operator::Or, .. }));
        Ok(if (self.position, position, may_be_list) == (Value, Alternative, true) {
            opaque(expr)
        } else {
            expr
        })
    }

    /// `expr` is the comparison `typed` on its lowered operands. Any other one stays as it is.
    pub(super) fn comparison(self, typed: &Typed<'_>, mut expr: Expr) -> Result<Expr> {
        if !is_comparison(typed.source) {
            return Ok(expr);
        }

        let schema = self.scope.schema;
        let operands: Vec<&Typed<'_>> =
            typed.operands.iter().filter(|it| !typed.has_result(it)).collect();
        let has = |test: fn(&Typed<'_>) -> bool| operands.iter().any(|it| test(it));
        let has_union = has(|it| it.own.is_union());
        if self.since(Semantics::V4) {
            expr = json::compare_columns(&expr, schema)?.unwrap_or(expr);
        }
        if self.since(Semantics::V6) && has(|it| it.own.arrow.is_temporal()) {
            expr = local_times::correct_mixed(&expr, schema)?.unwrap_or(expr);
        }
        if self.since(Semantics::V5) && has(|it| it.own.arrow.is_numeric()) {
            expr = self.with_digits(expr)?;
        }

        // The joins of views and correlated subqueries work best with their keys unchanged.
        let may_be_join_key = matches!(typed.source, Expr::BinaryExpr(it) if it.op == Operator::Eq)
            && operands.iter().all(|it| it.source.any_column_refs() || it.source.contains_outer());
        let is_join_key = may_be_join_key && (self.joins_rows || typed.source.contains_outer());
        let is_jsonb =
            has_union || !is_join_key || has(|it| it.own.kind == Some(SourceKind::JsonText));
        let mut with_kind = operands.iter().filter_map(|it| Some((it, it.own.scalar_kind()?)));
        expr = match with_kind.find(|(_, kind)| *kind != SourceKind::JsonText) {
            _ if self.since(Semantics::V7) && has(|it| it.own.is_json()) => {
                json_comparison(typed, &operands, expr)?
            }
            _ if self.since(Semantics::V6) && has(|it| it.own.is_json()) && is_jsonb => {
                replace_compared(typed, expr, |_, value| SORT_KEY.call(vec![value]))?
            }
            Some((operand, SourceKind::OwnOrder)) => {
                let is_ordered = matches!(typed.source, Expr::Between(_))
                    || matches!(typed.source, Expr::BinaryExpr(it) if is_order(it.op));
                if is_ordered {
                    self.scope.rules.key(operand.source, &operand.own, Usage::Order)?;
                }
                expr
            }
            Some((_, kind))
                if may_be_join_key && !(self.since(Semantics::V7) && kind == SourceKind::Real) =>
            {
                match expr {
                    Expr::BinaryExpr(BinaryExpr { left, right, .. }) => {
                        let pair = [(*left, &operands[0].own), (*right, &operands[1].own)];
                        let [left, right] = self.scope.rules.matched(pair, Usage::Equality)?;
                        left.eq(right)
                    }
                    other => other,
                }
            }
            Some((_, kind)) if self.since(Semantics::V5) => {
                self.source_comparison(typed, &operands, kind, expr)?
            }
            _ => expr,
        };

        let Expr::InList(test) = typed.source else { return Ok(expr) };
        let is_safe = (self.position == Position::Conjunct
            || self.position == Position::Disjunct && !test.negated)
            && !test.list.iter().any(|it| it.any_column_refs() || it.contains_outer());
        Ok(if is_safe || !self.since(Semantics::V7) { expr } else { opaque(expr) })
    }

    /// A comparison in which an operand has the source type `kind`.
    fn source_comparison(
        self,
        typed: &Typed<'_>,
        operands: &[&Typed<'_>],
        kind: SourceKind,
        expr: Expr,
    ) -> Result<Expr> {
        let all = |test: fn(&Typed<'_>) -> bool| operands.iter().all(|it| test(it));
        let has_time = !all(|it| {
            !it.own.arrow.is_temporal()
                && constant_text(it.source).is_none_or(|text| !text.contains(':'))
        });
        let is_real = !all(|it| it.own.arrow != DataType::Float32)
            || self.since(Semantics::V6)
                && !matches!(typed.source, Expr::InList(_))
                && all(|it| {
                    it.own.arrow.is_numeric() && !matches!(it.source, Expr::Placeholder(_))
                });

        let is_caseless = self.since(Semantics::V7)
            && all(|it| it.own.kind == Some(SourceKind::Caseless) || !it.source.any_column_refs());

        replace_compared(typed, expr, |operand, value| {
            let is_text = type_of(&value, self.scope.schema).is_string();
            match (kind, operand.own.scalar_kind()) {
                (SourceKind::Padded(_), _) if is_text => rtrim(vec![value]),
                (SourceKind::Caseless, _) if is_caseless => Key::Lowercase.of(value),
                (SourceKind::Interval, _) if is_text => interval_text::parsed(value),
                (SourceKind::Duration, _) if is_text && has_time => interval_text::parsed(value),
                (_, Some(own)) if own.is_count() && has_time => times::time_value(value, own),
                (_, Some(SourceKind::Real)) if is_real => cast(value, DataType::Float32),
                (SourceKind::Json, _) if all(|it| it.own.arrow.is_string()) => {
                    SORT_KEY.call(vec![value])
                }
                (SourceKind::Uuid, None) if is_text => canonical_uuid(value),
                (SourceKind::Bytes, None) => hex_constant(&value).unwrap_or(value),
                _ => value,
            }
        })
    }

    /// `IN`, `ANY` and `ALL` with a subquery.
    pub(super) fn membership(self, typed: &Typed<'_>, operand: &Typed<'_>) -> Result<Expr> {
        let mut test = self.rebuilt(typed)?;
        let (value, subquery, usage) = match &mut test {
            Expr::SetComparison(SetComparison { expr, subquery, op, .. }) => {
                (expr, subquery, if is_order(*op) { Usage::Order } else { Usage::Equality })
            }
            Expr::InSubquery(InSubquery { expr, subquery, .. }) => {
                (expr, subquery, Usage::Equality)
            }
            _ => return Ok(test),
        };
        let (Some((_, types)), [column]) =
            (&typed.subquery, &subquery.subquery.schema().columns()[..])
        else {
            return Ok(test);
        };

        let column = Expr::Column(column.clone());
        let pair = [(std::mem::take(&mut **value), &operand.own), (column.clone(), &types[0])];
        let [value_key, key] = self.scope.rules.matched(pair, usage)?;
        **value = value_key;
        if key != column {
            let rows = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
            subquery.subquery = Arc::new(rows.project([key.alias("_key")])?.build()?);
        }
        Ok(test)
    }

    /// `greatest`, `least`, `nullif` and `= ANY(list)` of text that has its own operators.
    pub(super) fn choice(self, typed: &Typed<'_>, name: &str) -> Result<Expr> {
        let rules = self.scope.rules;
        let Expr::ScalarFunction(mut call) = self.rebuilt(typed)? else {
            return self.rebuilt(typed);
        };
        match (name, &typed.operands[..], &mut call.args[..]) {
            ("nullif" | "array_has", ..) if !self.since(Semantics::V7) => {}
            ("nullif", [first, second], [value, other]) => {
                let pair = [(value.clone(), &first.own), (other.clone(), &second.own)];
                let [left, right] = rules.matched(pair, Usage::Equality)?;
                return when(left.eq(right).is_not_true(), value.clone()).end();
            }
            ("array_has", [list, operand], [items, value]) => match operand.own.kind {
                Some(SourceKind::Padded(_)) if list.own.kind == operand.own.kind => {}
                Some(SourceKind::Padded(_)) if !items.any_column_refs() => {
                    *value = Key::Unpadded.of(std::mem::take(value));
                }
                Some(SourceKind::OwnOrder) => {}
                _ => return Err(keys::needs_key("ANY with a list", value, &operand.own)),
            },
            (_, operands, values) => {
                let found = operands.iter().find(|it| keys::has_own_operators(&it.own));
                if let Some(it) = found
                    && let Some(key) = rules.key(it.source, &it.own, Usage::Order)?
                {
                    let keyed = values.iter().map(|it| key.with_value(it.clone())).collect();
                    return Ok(key.value_in(call.func.call(keyed)));
                }
            }
        }
        Ok(Expr::ScalarFunction(call))
    }

    /// An aggregate or a window function. `keyed_nodes` handles `min` and `max`.
    pub(super) fn aggregate(self, typed: &Typed<'_>) -> Result<Expr> {
        let (order, partition, is_distinct) = match typed.source {
            Expr::AggregateFunction(it) => (&it.params.order_by, &[][..], it.params.distinct),
            Expr::WindowFunction(it) => {
                (&it.params.order_by, &it.params.partition_by[..], it.params.distinct)
            }
            _ => return self.rebuilt(typed),
        };
        let (name, arguments) = typed.call().unwrap_or_default();
        if let ("sum" | "avg", [argument]) = (name, arguments) {
            // The planner has cast the argument of `avg` to a decimal.
            let is_cast =
                matches!(argument.source, Expr::Cast(_)) && argument.own.arrow.is_decimal();
            let value = argument.operands.first().filter(|_| is_cast).unwrap_or(argument);
            if self.since(Semantics::V7) && is_count(&value.own) {
                return Err(keys::needs_time("add up", value.source));
            }
        }

        let rules = self.scope.rules;
        typed.rebuild(|operand| {
            let is_operand = |it: &Expr| std::ptr::eq(it, operand.source);
            let value = match name {
                "string_agg" => self.text_argument(operand)?,
                _ => self.operand(operand)?,
            };
            let is_distinct = is_distinct && arguments.iter().any(|it| is_operand(it.source));
            if order.iter().any(|it| is_operand(&it.expr)) {
                rules.keyed(value, &operand.own, Usage::Order)
            } else if partition.iter().any(is_operand) || is_distinct && name == "count" {
                rules.keyed(value, &operand.own, Usage::Equality)
            } else if is_distinct && rules.key(&value, &operand.own, Usage::Equality)?.is_some() {
                Err(keys::needs_key(&format!("{name}(DISTINCT …)"), &value, &operand.own))
            } else {
                Ok(value)
            }
        })
    }
}

/// Compares JSON as `jsonb`. Beside a number, a boolean or a column of text, where PostgreSQL has no
/// operator, it is converted to that type.
fn json_comparison(typed: &Typed<'_>, operands: &[&Typed<'_>], expr: Expr) -> Result<Expr> {
    let others = || operands.iter().filter(|it| !it.own.is_json());
    let scalar = others().map(|it| &it.own.arrow).find_map(|own| match own {
        _ if own.is_floating() => Some(DataType::Float64),
        _ if own.is_numeric() => Some(UNSCALED_DECIMAL.arrow()),
        _ => (*own == DataType::Boolean).then_some(DataType::Boolean),
    });
    let is_text = operands.iter().any(|it| json_extraction::is_extracted(it.source))
        && others().any(|it| it.source.any_column_refs())
        || others().any(|it| it.own.arrow.is_temporal());

    replace_compared(typed, expr, |operand, value| match &scalar {
        Some(scalar) if operand.own.is_json() => try_cast(value, scalar.clone()),
        None if is_text && operand.own.is_json() => json_extraction::unquoted(value),
        None if !is_text => Key::Json.of(cast(value, DataType::Utf8)),
        _ => value,
    })
}

/// Replaces the compared operands in `expr`, which is the lowered `typed`.
fn replace_compared(
    typed: &Typed<'_>,
    expr: Expr,
    convert: impl Fn(&Typed<'_>, Expr) -> Expr,
) -> Result<Expr> {
    let mut operands = typed.operands.iter();
    let replaced = expr.map_children(|value| {
        Ok(Transformed::yes(match operands.next().filter(|it| !typed.has_result(it)) {
            Some(operand) => convert(operand, value),
            None => value,
        }))
    });
    Ok(replaced?.data)
}

/// The bytes of a constant such as `'\x00ff'`.
fn hex_constant(expr: &Expr) -> Option<Expr> {
    let text = if let Expr::Cast(it) = expr { &*it.expr } else { expr };
    Some(decode(lit(constant_text(text)?.strip_prefix("\\x")?), lit("hex")))
}

/// A constant or a parameter as PostgreSQL prints a `uuid`.
fn canonical_uuid(expr: Expr) -> Expr {
    let Some(text) = constant_text(&expr) else { return lower(expr) };
    let mut digits = text.replace(['-', '{', '}'], "").to_ascii_lowercase();
    if digits.len() != 32 || !digits.is_ascii() {
        return expr;
    }

    for position in [8, 13, 18, 23] {
        digits.insert(position, '-');
    }
    if digits == text { expr } else { lit(digits) }
}
