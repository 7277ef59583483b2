//! Integer arithmetic that fails on overflow, and casts to integers that round.

use std::sync::Arc;

use datafusion::arrow::array::AsArray as _;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::{DataFusionError, Result};
use datafusion::functions::math::expr_fn::round;
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{
    BinaryExpr, Cast, ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, TryCast, Volatility, cast, create_udf, lit, try_cast,
};
use datafusion::physical_expr_common::datum;
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::type_of;
use crate::ErrorKind;

/// Makes the difference of unsigned values, such as two ranks, a signed one.
#[derive(Debug)]
pub(super) struct Planner;

/// A chain such as `a * b + c`, which is evaluated from left to right. Planning nested calls would
/// take cubic time.
#[derive(PartialEq, Eq, Hash, Debug)]
struct Checked {
    name: String,
    operators: Vec<Operator>,
    signature: Signature,
}

impl ExprPlanner for Planner {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_unsigned = |operand| type_of(operand, schema).is_unsigned_integer();
        if expr.op == BinaryOperator::Minus && is_unsigned(&expr.right) && is_unsigned(&expr.left) {
            expr.left = cast(expr.left, DataType::Int64);
            expr.right = cast(expr.right, DataType::Int64);
        }
        Ok(PlannerResult::Original(expr))
    }
}

pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    use Operator::{Divide, Minus, Modulo, Multiply, Plus};
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Plus | Minus | Multiply), right }) => {
            checked(left, *op, right, schema)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Divide | Modulo), right }) => {
            as_chain(left).and_then(|_| checked(left, *op, right, schema))
        }
        Expr::Negative(operand) => match type_of(operand, schema) {
            signed if signed.is_signed_integer() => {
                checked(&lit(ScalarValue::new_zero(&signed)?), Minus, operand, schema)
            }
            _ => None,
        },
        Expr::Cast(Cast { expr: operand, field }) if field.data_type().is_integer() => {
            rounded(operand, schema).map(|it| cast(it, field.data_type().clone()))
        }
        Expr::TryCast(TryCast { expr: operand, field }) if field.data_type().is_integer() => {
            rounded(operand, schema).map(|it| try_cast(it, field.data_type().clone()))
        }
        _ => None,
    })
}

fn checked(left: &Expr, operator: Operator, right: &Expr, schema: &DFSchema) -> Option<Expr> {
    let right_type = Some(type_of(right, schema)).filter(DataType::is_integer)?;
    let left_type = Some(type_of(left, schema)).filter(DataType::is_integer)?;
    let result = BinaryTypeCoercer::new(&left_type, &operator, &right_type).get_result_type();
    let result = result.ok().filter(DataType::is_integer)?;
    let (mut operators, mut operands) = match as_chain(left).filter(|_| left_type == result) {
        Some((chain, operands)) => (chain.operators.clone(), operands.to_vec()),
        None => (Vec::new(), vec![left.clone()]),
    };
    operators.push(operator);
    operands.push(right.clone());
    let name =
        format!("checked[{}]", operators.iter().map(Operator::to_string).collect::<String>());

    // A `CASE` or a `UNION` still reports the type of its first branch, which may be too narrow.
    let types = match result {
        DataType::Int8 => vec![result, DataType::Int16, DataType::Int32, DataType::Int64],
        DataType::Int16 => vec![result, DataType::Int32, DataType::Int64],
        DataType::Int32 => vec![result, DataType::Int64],
        _ => vec![result],
    };
    let signature = Signature::uniform(operands.len(), types, Volatility::Immutable);
    Some(ScalarUDF::from(Checked { name, operators, signature }).call(operands))
}

fn as_chain(expr: &Expr) -> Option<(&Checked, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else { return None };
    Some((call.func.inner().downcast_ref()?, &call.args))
}

/// PostgreSQL rounds half of a float to even, and half of a decimal away from zero. It reads a
/// literal such as `2.5` as a decimal.
pub(super) fn rounded(operand: &Expr, schema: &DFSchema) -> Option<Expr> {
    let data_type = type_of(operand, schema);
    if data_type.is_decimal() || (data_type.is_floating() && operand.as_literal().is_some()) {
        return Some(round(vec![operand.clone()]));
    }
    let to_even = |arguments: &[ColumnarValue]| {
        let floats = arguments[0].to_array(1)?;
        let even =
            floats.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even);
        Ok(ColumnarValue::Array(Arc::new(even)))
    };
    let float = DataType::Float64;
    data_type.is_floating().then(|| {
        create_udf(
            "round_to_even",
            vec![float.clone()],
            float,
            Volatility::Immutable,
            Arc::new(to_even),
        )
        .call(vec![operand.clone()])
    })
}

pub(super) fn out_of_range(what: &str) -> DataFusionError {
    let error = ErrorKind::Data.error(format!("integer out of range: {what}"));
    error.with_hint("cast an operand to DECIMAL(38, 0) or DOUBLE").into()
}

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(arguments[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut steps = self.operators.iter().zip(&call.args[1..]);
        let result = steps.try_fold(call.args[0].clone(), |left, (operator, right)| {
            let kernel = match operator {
                Operator::Plus => numeric::add,
                Operator::Minus => numeric::sub,
                Operator::Multiply => numeric::mul,
                Operator::Divide => numeric::div,
                _ => numeric::rem,
            };
            datum::apply(&left, right, kernel)
        });
        result.map_err(|error| match &error {
            DataFusionError::ArrowError(cause, _)
                if let ArrowError::ArithmeticOverflow(text) = &**cause =>
            {
                out_of_range(text.trim_start_matches("Overflow happened on: "))
            }
            _ => error,
        })
    }
}
