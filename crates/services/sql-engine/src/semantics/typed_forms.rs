//! Plans the forms whose result type depends on the type of an operand.
//!
//! DataFusion shows the operands' types only to the planners of operators. So [`mark`] writes each
//! such form as an operator that no statement can spell, and [`Planner`] replaces it.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, cast, lit};
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, CastKind, ExactNumberInfo, Value};

use super::calls::{self, call, take};
use super::decimals::{self, AVERAGED_SCALE, scale_of};
use super::local_times;
use super::quotients::RelationWidths;
use super::{
    branch_types, constant_text, epochs, intervals, json_objects, lists, mode, sort_aliases,
    text_casts, type_of,
};
use crate::types::{LOCAL_TIME, PRECISION_MAX, UNSCALED_PLACES, UTC};
use crate::{ErrorKind, time_zone};

const AGE: &str = "age";
const AT_ZONE: &str = "at time zone";
const AVERAGED: &str = "averaged";
const CASE: &str = "case";
const EPOCH: &str = "epoch";
const INSTANT_OF_DATE: &str = "instant of date";
const JSON: &str = "json";
const MODE: &str = "mode";
const NUMERIC: &str = "numeric";
const TEXT_OF_NESTED: &str = "text of nested";
const TO_JSON: &str = "to json";

#[derive(Debug)]
pub(super) struct Planner {
    /// The type of a timestamp in the session's time zone.
    pub(super) timestamp: DataType,
    pub(super) has_postgres_types: bool,
    pub(super) widths: Arc<RelationWidths>,
}

/// Must be the last change of the syntax, because the result cannot be printed and parsed again.
pub(crate) fn mark(statement: &mut ast::Statement, has_postgres_types: bool) {
    if has_postgres_types {
        text_casts::keep_literal_places(statement);
        sort_aliases::mark(statement);
    }

    let ControlFlow::<Infallible>::Continue(()) = ast::visit_expressions_mut(statement, |expr| {
        lists::sign_subscripts(expr);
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
            mark_postgres_type(expr);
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

fn mark_postgres_type(expr: &mut ast::Expr) {
    use BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
    use ast::DataType::{Decimal, Numeric};

    // A parameter would get the few digits of the literal beside it.
    let is_parameter = |it: &ast::Expr| matches!(it, ast::Expr::Value(it) if matches!(it.value, Value::Placeholder(_)));
    let marked = match expr {
        ast::Expr::BinaryOp {
            left,
            op: op @ (Plus | Minus | Multiply | Divide | Modulo),
            right,
        } if !is_parameter(left) && !is_parameter(right) => {
            decimals::make_literal_exact(left);
            decimals::make_literal_exact(right);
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
            decimals::make_literal_exact(operand);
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
        ast::Expr::Extract { field, expr: time, .. } => with_fraction(&field.to_string(), time),
        _ => calls::parts(expr).and_then(|(name, mut arguments)| {
            match (name.as_str(), &mut arguments[..]) {
                ("avg" | "median", [value]) => **value = unary(AVERAGED, value),
                ("date_trunc", [_, time]) => **time = unary(INSTANT_OF_DATE, time),
                ("date_part", [field, time]) => return with_fraction(&field.to_string(), time),
                _ => {}
            }
            None
        }),
    };
    if let Some(marked) = marked {
        *expr = marked;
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
fn with_fraction(field: &str, time: &mut ast::Expr) -> Option<ast::Expr> {
    let unit = match field.trim_matches('\'').to_lowercase().trim_end_matches('s') {
        "second" => "1e6",
        "millisecond" => "1e3",
        _ => return None,
    };
    let micros = call("date_part", [calls::text("microsecond"), take(time)]);
    Some(operation(
        micros,
        BinaryOperator::Divide,
        ast::Expr::value(Value::Number(unit.to_owned(), false)),
    ))
}

impl Planner {
    fn plan_form(
        &self,
        form: &str,
        left: &Expr,
        right: &Expr,
        schema: &DFSchema,
    ) -> Result<Option<Expr>> {
        let (own, left, right) = (type_of(left, schema), left.clone(), right.clone());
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
            (AVERAGED, DataType::Decimal128(_, ..AVERAGED_SCALE)) => {
                cast(left, decimal(AVERAGED_SCALE))
            }
            (CASE, _) => branch_types::widen_case(&left, schema, |_| true)
                .unwrap_or_else(|| local_times::widen_case(left, schema)),
            (EPOCH, _) => epochs::exact(left, &own),
            (intervals::JUSTIFY_HOURS, _) => intervals::justify_hours(left),
            (INSTANT_OF_DATE, DataType::Date32) => cast(left, self.timestamp.clone()),
            // The catalog lists these columns as `text`, and clients receive them as JSON.
            (TEXT_OF_NESTED, _) if is_sent_as_json(&own) => json_objects::to_json(left, &own),
            (AVERAGED | INSTANT_OF_DATE | TEXT_OF_NESTED, _) => left,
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
        if self.has_postgres_types {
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
        if self.has_postgres_types && matches!(expr.op, Custom(_) | Divide | Multiply) {
            expr.left = branch_types::widen_subqueries(expr.left)?;
            expr.right = branch_types::widen_subqueries(expr.right)?;
            if expr.op == Divide {
                self.widths.keep_fraction(&mut expr, schema);
            }
        }

        let planned = match &expr.op {
            Custom(form) => self.plan_form(form, &expr.left, &expr.right, schema)?,
            BinaryOperator::Plus | BinaryOperator::Minus => self.date_sum(&expr, schema),
            _ if self.has_postgres_types => decimals::wide_operation(&expr, schema),
            _ => None,
        };
        Ok(planned.map_or(PlannerResult::Original(expr), PlannerResult::Planned))
    }
}
