//! Rounds and compares a double that stands for a decimal by that decimal's digits.
//!
//! `price * 1.19` is a double, which can lie just below the half cent that it stands for. The scale
//! of the exact result follows from the expression, so its digits can be restored where they matter.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, Float64Array, StringArray};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int32Type};
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::functions::math::expr_fn::round;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Cast, Expr, Operator, TryCast, cast, lit, try_cast};

use super::branch_types::is_implicit;
use super::decimals::{digits_of, scale_of};
use super::lowering::checked_operands;
use super::typing::Scope;
use super::{Semantics, convert_compared, integers, kernel, type_of};

const RESTORE: &str = "restore_digits";

/// A double holds every integer below this, with room for the errors of a few operations.
const EXACT_MAX: f64 = 1e15;

/// From here on, 15 significant digits would not show half a cent.
const SHORTENED_MAX: f64 = 1e12;

/// The largest power of ten that a double holds exactly.
const POWER_MAX: i32 = 22;

/// The properties of a number that was computed only from decimals, integers and literals.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin {
    /// The scale of the exact result. A quotient has none.
    scale: Option<i32>,
    has_decimal: bool,
}

/// Corrects the expressions of one plan node, whose operands are already lowered.
pub(super) struct Rounding<'a>(pub(super) &'a Scope<'a>);

impl Origin {
    const INTEGER: Self = Self { scale: Some(0), has_decimal: false };

    fn combine(self, other: Self, operator: Operator) -> Self {
        let scale = self.scale.zip(other.scale).and_then(|(left, right)| match operator {
            Operator::Multiply => left.checked_add(right),
            Operator::Divide => None,
            _ => Some(left.max(right)),
        });
        Self { scale, has_decimal: self.has_decimal || other.has_decimal }
    }
}

impl Rounding<'_> {
    fn has_postgres_types(&self) -> bool {
        self.0.rules.semantics >= Semantics::V6
    }

    pub(super) fn origin(&self, expr: &Expr) -> Option<Origin> {
        let schema = self.0.schema;
        let widest = |operands: &mut dyn Iterator<Item = &Expr>| {
            let mut origins = operands.map(|operand| self.origin(operand));
            origins.try_fold(Origin::INTEGER, |all, one| Some(all.combine(one?, Operator::Plus)))
        };
        let of_call = |name: &str, arguments: &[Expr]| match name {
            "avg" => Some(Origin { scale: None, ..widest(&mut arguments.iter())? }),
            "abs" | "ceil" | "coalesce" | "floor" | "greatest" | "lag" | "lead" | "least"
            | "max" | "min" | "nullif" | "round" | "sum" | "trunc" | RESTORE => {
                widest(&mut arguments.iter())
            }
            _ => None,
        };

        let computed = match expr {
            Expr::Alias(alias) => return self.origin(&alias.expr),
            Expr::Cast(added) if is_implicit(added) => return self.origin(&added.expr),
            Expr::Cast(it) if checked_operands(&it.expr).is_some() => {
                let [left, right] = checked_operands(&it.expr)?;
                return Some(self.origin(left)?.combine(self.origin(right)?, Operator::Divide));
            }
            Expr::Negative(operand) => return self.origin(operand),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.is_numerical_operators() => {
                let origin = self.origin(left)?.combine(self.origin(right)?, *op);
                // A quotient of decimals or integers has the scale of its type.
                if *op != Operator::Divide || type_of(expr, schema).is_floating() {
                    return Some(origin);
                }
                None
            }
            Expr::Literal(ScalarValue::Null, _) => Some(Origin::INTEGER),
            Expr::Literal(ScalarValue::Float64(Some(value)), _) => {
                let scale = digits_of(&value.to_string()).map(|(_, scale)| scale.into());
                Some(Origin { scale, has_decimal: false })
            }
            Expr::Column(column) if type_of(expr, schema).is_floating() => {
                self.0.column(column).and_then(|it| it.origin)
            }
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| result);
                // With a parameter, its type can be that of the first result, which has too few places.
                return widest(&mut results.chain(&case.else_expr).map(|result| &**result));
            }
            Expr::ScalarFunction(call) => of_call(call.name(), &call.args),
            Expr::AggregateFunction(call) => of_call(call.func.name(), &call.params.args),
            Expr::WindowFunction(call) => of_call(call.fun.name(), &call.params.args),
            _ => None,
        };
        computed.or_else(|| {
            let own = type_of(expr, schema);
            Some(Origin { scale: Some(scale_of(&own)?.into()), has_decimal: own.is_decimal() })
        })
    }

    /// The origin of `expr`, if it is a double whose digits are restored.
    fn restorable(&self, expr: &Expr) -> Option<Origin> {
        let origin = self.origin(expr).filter(|it| it.has_decimal || self.has_postgres_types());
        origin.filter(|_| type_of(expr, self.0.schema) == DataType::Float64)
    }

    pub(super) fn correct(&self, expr: &Expr) -> Result<Option<Expr>> {
        Ok(match expr {
            Expr::ScalarFunction(call)
                if matches!(call.name(), "round" | "trunc" | "floor" | "ceil") =>
            {
                self.rounded(call)
            }
            Expr::ScalarFunction(call)
                if matches!(call.name(), "coalesce" | "greatest" | "least") =>
            {
                self.with_exact_arguments(call, &type_of(expr, self.0.schema))
            }
            // Other doubles keep all their digits, as they do in the analyzer's cast.
            Expr::Cast(added) if is_implicit(added) && self.restorable(&added.expr).is_none() => {
                None
            }
            Expr::Cast(Cast { expr: operand, field }) => {
                let wanted = field.data_type();
                self.cast_operand(operand, wanted).map(|it| cast(it, wanted.clone()))
            }
            Expr::TryCast(TryCast { expr: operand, field }) => {
                let wanted = field.data_type();
                self.cast_operand(operand, wanted).map(|it| try_cast(it, wanted.clone()))
            }
            _ => self.compared(expr)?,
        })
    }

    fn rounded(&self, call: &ScalarFunction) -> Option<Expr> {
        let (value, places) = call.args.split_first()?;
        let is_double =
            || self.has_postgres_types() && type_of(value, self.0.schema) == DataType::Float64;
        let scale = match self.restorable(value) {
            Some(origin) => origin.scale,
            None if call.name() != "round" || !is_double() => return None,
            None if places.is_empty() => return integers::rounded(value, self.0.schema),
            None => None,
        };

        if let [Expr::Literal(ScalarValue::Int64(Some(places)), _)] = places
            && let Ok(places @ 1..=POWER_MAX) = i32::try_from(*places)
        {
            let power = lit(10_f64.powi(places));
            let shifted =
                restored(value.clone() * power.clone(), scale.map(|it| (it - places).max(0)));
            return Some(call.func.call(vec![shifted]) / power);
        }
        Some(call.func.call([&[restored(value.clone(), scale)], places].concat()))
    }

    /// The analyzer would cast a double argument to a decimal `result` with its binary error.
    fn with_exact_arguments(&self, call: &ScalarFunction, result: &DataType) -> Option<Expr> {
        if !result.is_decimal() {
            return None;
        }

        let mut arguments = call.args.clone();
        for argument in &mut arguments {
            if self.restorable(argument).is_some()
                && let Some(digits) = self.cast_operand(argument, result)
            {
                *argument = cast(digits, result.clone());
            }
        }
        (arguments != call.args).then(|| call.func.call(arguments))
    }

    fn cast_operand(&self, operand: &Expr, wanted: &DataType) -> Option<Expr> {
        let places = i32::from(scale_of(wanted)?);
        if wanted.is_integer() {
            return Some(round(vec![restored(operand.clone(), self.restorable(operand)?.scale)]));
        }
        if places < 0 || type_of(operand, self.0.schema) != DataType::Float64 {
            return None;
        }

        // Arrow multiplies the double by a power of ten, which is exact only for a short literal.
        let scale = self.origin(operand).and_then(|origin| origin.scale);
        let value = match operand.as_literal() {
            Some(ScalarValue::Float64(Some(value)))
                if scale.is_some_and(|it| it <= places)
                    && value.abs() * 10_f64.powi(places) < EXACT_MAX =>
            {
                return None;
            }
            Some(_) => operand.clone(),
            None => restored(operand.clone(), scale),
        };
        Some(kernel::call("digits", print_digits, vec![value], DataType::Utf8))
    }

    /// DataFusion would compare a decimal with 15 places of a double, which include its binary error.
    fn compared(&self, expr: &Expr) -> Result<Option<Expr>> {
        let exact =
            convert_compared(expr, self.0.schema, |operand, _, all| match operand.as_literal() {
                Some(ScalarValue::Float64(Some(value))) if all.iter().any(DataType::is_decimal) => {
                    let (precision, scale) = digits_of(&value.to_string())?;
                    Some(cast(lit(value.to_string()), DataType::Decimal128(precision, scale)))
                }
                Some(_) => None,
                None => Some(restored(operand.clone(), self.restorable(operand)?.scale)),
            })?;
        let doubles = convert_compared(
            exact.as_ref().unwrap_or(expr),
            self.0.schema,
            |operand, own, all| {
                let is_mixed = own.is_decimal() && all.iter().any(DataType::is_floating);
                is_mixed.then(|| cast(cast(operand.clone(), DataType::Utf8), DataType::Float64))
            },
        )?;
        Ok(doubles.or(exact))
    }
}

/// The double that is closest to the decimal for which `value` stands.
fn restored(value: Expr, scale: Option<i32>) -> Expr {
    let compute = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
        let rows = arrays[0]
            .as_primitive::<Float64Type>()
            .iter()
            .zip(arrays[1].as_primitive::<Int32Type>());
        Ok(Arc::new(
            rows.map(|(value, scale)| Some(restore(value?, scale))).collect::<Float64Array>(),
        ))
    };
    let scale = ScalarValue::Int32(scale.filter(|it| *it <= POWER_MAX));
    kernel::call(
        RESTORE,
        compute,
        vec![cast(value, DataType::Float64), lit(scale)],
        DataType::Float64,
    )
}

/// Without a usable scale it keeps 15 significant digits, like PostgreSQL's cast to `numeric`.
fn restore(value: f64, scale: Option<i32>) -> f64 {
    match scale.map(|scale| 10_f64.powi(scale)) {
        // Adding 0 turns −0, which Arrow sorts below 0, into 0.
        Some(power) if value.abs() * power < EXACT_MAX => (value * power).round() / power + 0.0,
        _ if value.abs() < SHORTENED_MAX => format!("{value:.14e}").parse().unwrap_or(value),
        _ => value,
    }
}

fn print_digits(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    let values = datafusion::common::cast::as_float64_array(&arrays[0])?;
    Ok(Arc::new(values.iter().map(|value| Some(value?.to_string())).collect::<StringArray>()))
}
