//! A `sum` of integers that fails if the total does not fit a `BIGINT`.
//!
//! It runs DataFusion's sum of decimals, so the order of the rows cannot cause an overflow.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, BooleanArray};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Field, FieldRef, Int64Type};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions_aggregate::sum::Sum;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, GroupsAccumulator, ReversedUDAF,
    Signature, WindowFunctionDefinition,
};

use super::integers::out_of_range;
use super::type_of;

const WIDE: DataType = DataType::Decimal128(38, 0);

#[derive(PartialEq, Eq, Hash, Debug)]
struct CheckedSum(Sum);

/// An accumulator of decimals whose input and result are `BIGINT`.
#[derive(Debug)]
struct Widened<A>(A);

pub(super) fn correct(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let is_wanted = |name: &str, arguments: &[Expr]| {
        name == "sum" && arguments.iter().all(|it| type_of(it, schema).is_signed_integer())
    };
    let function = || Arc::new(AggregateUDF::from(CheckedSum(Sum::new())));
    Ok(match expr {
        Expr::AggregateFunction(call) if is_wanted(call.func.name(), &call.params.args) => {
            let mut call = call.clone();
            call.func = function();
            Some(Expr::AggregateFunction(call))
        }
        // DataFusion has no `sum(DISTINCT …) OVER` of decimals.
        Expr::WindowFunction(call)
            if !call.params.distinct && is_wanted(call.fun.name(), &call.params.args) =>
        {
            let mut call = call.clone();
            call.fun = WindowFunctionDefinition::AggregateUDF(function());
            Some(Expr::WindowFunction(call))
        }
        _ => None,
    })
}

fn wide_field() -> FieldRef {
    Arc::new(Field::new("sum", WIDE, true))
}

fn wide_call(call: AccumulatorArgs<'_>) -> AccumulatorArgs<'_> {
    AccumulatorArgs { return_field: wide_field(), ..call }
}

fn widen(values: &[ArrayRef]) -> [ArrayRef; 1] {
    let wide = values[0].as_primitive::<Int64Type>().unary::<_, Decimal128Type>(i128::from);
    [Arc::new(wide.with_data_type(WIDE))]
}

fn narrow(totals: &ArrayRef) -> Result<ArrayRef> {
    let narrow = totals.as_primitive::<Decimal128Type>().try_unary::<_, Int64Type, _>(|total| {
        i64::try_from(total).map_err(|_| out_of_range(&format!("the sum is {total}")))
    });
    Ok(Arc::new(narrow?))
}

impl AggregateUDFImpl for CheckedSum {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, _arguments: &[DataType]) -> Result<DataType> {
        Ok(DataType::Int64)
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(StateFieldsArgs { return_field: wide_field(), ..call })
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Widened(self.0.accumulator(wide_call(call))?)))
    }

    fn create_sliding_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Widened(self.0.create_sliding_accumulator(wide_call(call))?)))
    }

    fn groups_accumulator_supported(&self, call: AccumulatorArgs<'_>) -> bool {
        self.0.groups_accumulator_supported(call)
    }

    fn create_groups_accumulator(
        &self,
        call: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Widened(self.0.create_groups_accumulator(wide_call(call))?)))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        self.0.reverse_expr()
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.0.order_sensitivity()
    }
}

impl Accumulator for Widened<Box<dyn Accumulator>> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(&widen(values))
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.retract_batch(&widen(values))
    }

    fn supports_retract_batch(&self) -> bool {
        self.0.supports_retract_batch()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::try_from_array(&narrow(&self.0.evaluate()?.to_array()?)?, 0)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}

impl GroupsAccumulator for Widened<Box<dyn GroupsAccumulator>> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.0.update_batch(&widen(values), groups, filter, group_count)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        self.0.convert_to_state(&widen(values), filter)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        narrow(&self.0.evaluate(emit_to)?)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.0.state(emit_to)
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        groups: &[usize],
        group_count: usize,
    ) -> Result<()> {
        self.0.merge_batch(states, groups, group_count)
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
