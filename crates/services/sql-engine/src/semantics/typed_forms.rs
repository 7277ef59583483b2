//! Plans the forms whose result type depends on the type of an operand.
//!
//! DataFusion shows the operands' types only to the planners of operators. So [`mark`] writes each
//! such form as an operator that no statement can spell, and [`Planner`] replaces it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, DFSchema};
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, cast, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, CastKind, ExactNumberInfo, Value};
use parking_lot::Mutex;

use super::calls::{self, call, take};
use super::decimals::{self, AVERAGED_SCALE, scale_of};
use super::lowering::Rules;
use super::typing::{PgType, Scope};
use super::{
    Semantics, branch_types, constant_text, epochs, intervals, json_objects, lists, literals,
    local_times, mode, percentiles, sort_aliases, type_of,
};
use crate::types::{LOCAL_TIME, PRECISION_MAX, UNSCALED_PLACES, UTC};
use crate::{ErrorKind, IntegerWidth, time_zone};

const AGE: &str = "age";
const AT_ZONE: &str = "at time zone";
const AVERAGED: &str = "averaged";
const CASE: &str = "case";
const EPOCH: &str = "epoch";
const INSTANT_OF_DATE: &str = "instant of date";
const JSON: &str = "json";
const MEAN: &str = "mean";
const MODE: &str = "mode";
const NUMERIC: &str = "numeric";
const TEXT_OF_NESTED: &str = "text of nested";
const TO_JSON: &str = "to json";
const UNIFIED: &str = "unified";

/// The columns of the relations in one statement. The planner of an operator sees only a schema.
pub(super) type Relations = Mutex<HashMap<Column, PgType>>;

#[derive(Debug)]
pub(super) struct Planner {
    /// The type of a timestamp in the session's time zone.
    pub(super) timestamp: DataType,
    pub(super) semantics: Semantics,
    pub(super) relations: Arc<Relations>,
}

/// The result cannot be printed and parsed again. `is_view` is set for an incremental view.
pub(crate) fn mark(statement: &mut ast::Statement, semantics: Semantics, is_view: bool) {
    let (has_postgres_types, is_v7) = (semantics >= Semantics::V6, semantics >= Semantics::V7);
    if is_v7 {
        literals::make_all_exact(statement);
    }
    if has_postgres_types {
        literals::keep_literal_places(statement);
        sort_aliases::mark(statement);
    }

    let ControlFlow::<Infallible>::Continue(()) = ast::visit_expressions_mut(statement, |expr| {
        lists::sign_subscripts(expr);
        if !is_view {
            percentiles::collect_values(expr);
        }
        if is_v7 {
            lists::without_negative_bounds(expr);
        }
        if let ast::Expr::Cast {
            data_type: it @ (ast::DataType::JSON | ast::DataType::JSONB),
            ..
        } = expr
        {
            *it = ast::DataType::Text;
            *expr = unary(JSON, expr);
        } else if let ast::Expr::Substring { expr: operand, .. } = expr {
            **operand = unary(TEXT_OF_NESTED, operand);
        } else if let Some(marked) = added_function(expr) {
            *expr = marked;
        } else if has_postgres_types {
            mark_postgres_type(expr, is_v7);
        }
        ControlFlow::Continue(())
    });
}

fn operation(left: ast::Expr, op: BinaryOperator, right: ast::Expr) -> ast::Expr {
    ast::Expr::Nested(Box::new(ast::Expr::BinaryOp {
        left: Box::new(left),
        op,
        right: Box::new(right),
    }))
}

fn binary(form: &str, left: ast::Expr, right: ast::Expr) -> ast::Expr {
    operation(left, BinaryOperator::Custom(form.to_owned()), right)
}

fn unary(form: &str, operand: &mut ast::Expr) -> ast::Expr {
    binary(form, take(operand), ast::Expr::value(Value::Null))
}

/// The functions of PostgreSQL that DataFusion lacks.
fn added_function(expr: &mut ast::Expr) -> Option<ast::Expr> {
    if let Some((values, is_descending)) = mode::collected_values(expr) {
        return Some(binary(MODE, values, ast::Expr::value(Value::Boolean(is_descending))));
    }

    let (name, mut arguments) = calls::parts(expr)?;
    Some(match (name.as_str(), &mut arguments[..]) {
        ("age", [start]) => binary(AGE, call("current_date", []), take(start)),
        ("age", [end, start]) => binary(AGE, take(end), take(start)),
        (intervals::JUSTIFY_HOURS, [interval]) => unary(intervals::JUSTIFY_HOURS, interval),
        ("timezone", [zone, time]) => binary(AT_ZONE, take(time), take(zone)),
        ("date_trunc", [unit, time, zone]) => {
            let instant = ast::DataType::Timestamp(Some(6), ast::TimezoneInfo::Tz);
            let timestamp = Box::new(calls::cast(take(time), instant.clone()));
            let zoned = ast::Expr::AtTimeZone { timestamp, time_zone: Box::new(take(zone)) };
            calls::cast(call("date_trunc", [take(unit), zoned]), instant)
        }
        ("to_json" | "to_jsonb", [value]) => unary(TO_JSON, value),
        _ => return None,
    })
}

fn mark_postgres_type(expr: &mut ast::Expr, is_v7: bool) {
    use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
    use ast::DataType::{Decimal, Numeric};

    let marked = match expr {
        ast::Expr::BinaryOp {
            left,
            op: op @ (Plus | Minus | Multiply | Divide | Modulo),
            right,
        } if !literals::is_parameter(left) && !literals::is_parameter(right) => {
            literals::make_literal_exact(left);
            literals::make_literal_exact(right);
            if *op == Divide {
                cast_date_parts(left);
                cast_date_parts(right);
            }
            None
        }
        ast::Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr: operand,
            data_type: Numeric(ExactNumberInfo::None) | Decimal(ExactNumberInfo::None),
            ..
        } => {
            literals::make_literal_exact(operand);
            Some(unary(NUMERIC, operand))
        }
        ast::Expr::AtTimeZone { timestamp, time_zone } => {
            Some(binary(AT_ZONE, take(timestamp), take(time_zone)))
        }
        ast::Expr::Case { .. } => Some(unary(CASE, expr)),
        ast::Expr::Extract { field, expr: time, .. }
            if field.to_string().trim_matches('\'').eq_ignore_ascii_case(EPOCH) =>
        {
            Some(unary(EPOCH, time))
        }
        ast::Expr::Extract { field, expr: time, .. } => {
            with_fraction(&field.to_string(), time, is_v7)
        }
        _ if is_v7 && has_common_type(expr) => Some(unary(UNIFIED, expr)),
        _ => calls::parts(expr).and_then(|(name, mut arguments)| {
            match (name.as_str(), &mut arguments[..]) {
                ("avg", [value]) if is_v7 => **value = unary(MEAN, value),
                ("avg" | "median", [value]) => **value = unary(AVERAGED, value),
                ("date_trunc", [_, time]) => **time = unary(INSTANT_OF_DATE, time),
                ("date_part", [field, time]) => {
                    return with_fraction(&field.to_string(), time, false);
                }
                _ => {}
            }
            None
        }),
    };
    if let Some(marked) = marked {
        *expr = marked;
    }
}

/// Whether DataFusion converts the operands of `expr` to one type.
fn has_common_type(expr: &ast::Expr) -> bool {
    const NAMES: [&str; 6] = ["coalesce", "greatest", "ifnull", "least", "nullif", "nvl"];
    match expr {
        ast::Expr::Function(it) => NAMES.contains(&it.name.to_string().to_lowercase().as_str()),
        other => matches!(other, ast::Expr::Array(_)),
    }
}

/// Makes `date_part` in a quotient a double. After planning it looks like `extract`, a `numeric`.
fn cast_date_parts(operand: &mut ast::Expr) {
    use BinaryOperator::{Minus, Multiply, Plus};
    match operand {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { expr: inner, .. } => cast_date_parts(inner),
        ast::Expr::BinaryOp { left, op: Plus | Minus | Multiply, right } => {
            cast_date_parts(left);
            cast_date_parts(right);
        }
        other => {
            if calls::parts(other).is_some_and(|(name, _)| name == "date_part") {
                *other = calls::cast(take(other), ast::DataType::DoublePrecision);
            }
        }
    }
}

/// The seconds or the milliseconds of `time`, whose fraction DataFusion would drop.
fn with_fraction(field: &str, time: &mut ast::Expr, is_exact: bool) -> Option<ast::Expr> {
    let (divisor, factor) = match field.trim_matches('\'').to_lowercase().trim_end_matches('s') {
        "second" => ("1e6", "0.000001"),
        "millisecond" => ("1e3", "0.001"),
        _ => return None,
    };
    let micros = call("date_part", [calls::text("microsecond"), take(time)]);
    let divisor = ast::Expr::value(Value::Number(divisor.to_owned(), false));
    Some(match literals::decimal(factor).filter(|_| is_exact) {
        Some(factor) => operation(micros, BinaryOperator::Multiply, factor),
        None => operation(micros, BinaryOperator::Divide, divisor),
    })
}

impl Planner {
    fn plan_form(
        &self,
        form: &str,
        left: &Expr,
        right: &Expr,
        schema: &DFSchema,
    ) -> Result<Option<Expr>> {
        let (own, mut left, right) = (type_of(left, schema), left.clone(), right.clone());
        match (form, &mut left) {
            (UNIFIED, Expr::ScalarFunction(call)) => {
                decimals::prefer_doubles(call.args.iter_mut(), schema);
            }
            (CASE, Expr::Case(case)) if self.semantics >= Semantics::V7 => {
                let results = case.when_then_expr.iter_mut().map(|(_, result)| result);
                let results = results.chain(&mut case.else_expr).map(|it| &mut **it);
                decimals::prefer_doubles(results, schema);
            }
            _ => {}
        }

        let decimal = |scale| DataType::Decimal128(PRECISION_MAX, scale);
        Ok(Some(match (form, &own) {
            (AGE | AT_ZONE, _) if own.is_numeric() || type_of(&right, schema).is_numeric() => {
                let error = ErrorKind::Invalid.error(format!("{form} takes a time, not a number"));
                return Err(error
                    .with_hint("convert a count with to_timestamp or to_timestamp_millis")
                    .into());
            }
            (AGE, _) => local_times::age(left, right),
            (AT_ZONE, DataType::Timestamp(_, None)) => {
                cast(local_times::instant(left, checked_zone(right)?), self.timestamp.clone())
            }
            (AT_ZONE, _) => {
                local_times::local_time(cast(left, self.timestamp.clone()), checked_zone(right)?)
            }
            (MEAN, _) if own.is_integer() => cast(left, decimal(AVERAGED_SCALE)),
            (AVERAGED | MEAN, DataType::Decimal128(_, ..AVERAGED_SCALE)) => {
                cast(left, decimal(AVERAGED_SCALE))
            }
            (CASE, _) => branch_types::widen_case(&left, schema, self.semantics, |_| true)
                .unwrap_or_else(|| local_times::widen_case(left, schema)),
            (EPOCH, _) => epochs::exact(left, &own),
            (intervals::JUSTIFY_HOURS, _) => intervals::justify_hours(left),
            (INSTANT_OF_DATE, DataType::Date32) => cast(left, self.timestamp.clone()),
            // The catalog lists these columns as `text`, and clients receive them as JSON.
            (TEXT_OF_NESTED, _) if is_sent_as_json(&own) => json_objects::to_json(left, &own),
            (AVERAGED | INSTANT_OF_DATE | MEAN | TEXT_OF_NESTED | UNIFIED, _) => left,
            (sort_aliases::FORM, _) => sort_aliases::choose(left, right, schema),
            (JSON, _) => json_objects::mark_cast(left),
            (MODE, DataType::List(item)) => mode::most_frequent(left, right, item.data_type()),
            (NUMERIC, _) => decimals::unscaled(left, scale_of(&own).unwrap_or(UNSCALED_PLACES)),
            (TO_JSON, _) => json_objects::to_json(left, &own),
            // The operand is invalid, which DataFusion reports.
            (MODE, _) => cast(left, DataType::Null),
            _ => return Ok(None),
        }))
    }

    /// Casts the integers of `quotient` to decimals if one is a `numeric` in PostgreSQL, as the results
    /// of `extract` and of the `sum` of `bigint`s are.
    fn keep_fraction(&self, quotient: &mut RawBinaryExpr, schema: &DFSchema) -> Result<()> {
        let is_parameter = |it: &Expr| matches!(it, Expr::Placeholder(_));
        let operands = [&quotient.right, &quotient.left];
        if !operands.into_iter().all(|it| is_parameter(it) || type_of(it, schema).is_integer()) {
            return Ok(());
        }

        let columns = self.relations.lock();
        let rules = Rules::for_typing(self.semantics);
        let scope = Scope { rules: &rules, schema, columns: &columns, outer: None };
        let width = scope.typed(operands[0])?.own.width.max(scope.typed(operands[1])?.own.width);
        if width == IntegerWidth::Numeric {
            for operand in [&mut quotient.left, &mut quotient.right] {
                let scale = if is_parameter(&*operand) { UNSCALED_PLACES } else { 0 };
                *operand = decimals::unscaled(operand.clone(), scale);
            }
        }
        Ok(())
    }

    /// The sum of a date and an interval is a local time, which no clock change moves.
    fn date_sum(&self, expr: &RawBinaryExpr, schema: &DFSchema) -> Option<Expr> {
        let is_date = |operand: &Expr| type_of(operand, schema) == DataType::Date32;
        let (date, interval) = match expr.op {
            BinaryOperator::Plus if is_date(&expr.right) => (&expr.right, &expr.left),
            BinaryOperator::Plus | BinaryOperator::Minus => (&expr.left, &expr.right),
            _ => return None,
        };
        let interval_type = type_of(interval, schema);
        if !intervals::is_interval(&interval_type) || !is_date(date) {
            return None;
        }

        let midnight = cast(date.clone(), LOCAL_TIME);
        let sum = if expr.op == BinaryOperator::Plus {
            midnight + interval.clone()
        } else {
            midnight - interval.clone()
        };
        if self.semantics >= Semantics::V6 {
            return Some(sum);
        }
        let has_zone = time_zone::of_type(&self.timestamp).is_some();
        (has_zone && intervals::has_time(interval, &interval_type))
            .then(|| cast(sum, self.timestamp.clone()))
    }
}

fn is_sent_as_json(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => item.data_type().is_nested(),
        other => matches!(other, DataType::Struct(_)),
    }
}

fn checked_zone(zone: Expr) -> Result<Expr> {
    let Some(name) = constant_text(&zone) else { return Ok(zone) };
    Ok(lit(time_zone::parse(name)?.as_deref().unwrap_or(UTC)))
}

impl ExprPlanner for Planner {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Custom, Divide, Multiply};
        if self.semantics >= Semantics::V6 && matches!(expr.op, Custom(_) | Divide | Multiply) {
            expr.left = branch_types::widen_subqueries(expr.left, self.semantics)?;
            expr.right = branch_types::widen_subqueries(expr.right, self.semantics)?;
            if expr.op == Divide {
                self.keep_fraction(&mut expr, schema)?;
            }
        }

        let planned = match &expr.op {
            Custom(form) => self.plan_form(form, &expr.left, &expr.right, schema)?,
            BinaryOperator::Plus | BinaryOperator::Minus => self.date_sum(&expr, schema),
            _ if self.semantics >= Semantics::V6 => {
                decimals::wide_operation(&expr, schema, self.semantics)
            }
            _ => None,
        };
        Ok(planned.map_or(PlannerResult::Original(expr), PlannerResult::Planned))
    }
}
