//! The conversions to text of `postgres_types`: values get PostgreSQL's form, and a number whose
//! trailing zeros are unknown is refused, like an interval whose split into days and hours is unknown.

use std::cell::OnceCell;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::{Cast, Expr, LogicalPlan, Operator, TryCast, cast};
use datafusion::sql::sqlparser::ast;

use super::branch_types::is_implicit;
use super::decimals::make_literal_exact;
use super::intervals::is_interval;
use super::lists::{item_type, map_items, with_item_type};
use super::places::{InputPlaces, Places};
use super::value_texts::{is_time, print};
use super::{calls, correct_expressions, epochs, json_objects, kernel, type_of};
use crate::ErrorKind;
use crate::types::PRECISION_MAX;

/// Corrects the conversions of one plan node.
struct Printer {
    node: LogicalPlan,
    /// Computed on first use, because that visits the whole plan below the node.
    inputs: OnceCell<InputPlaces>,
}

/// Makes each printed literal such as `1.50` a decimal, before planning drops its zeros.
pub(super) fn keep_literal_places(statement: &mut ast::Statement) {
    use ast::DataType::{Char, Text, Varchar};

    // Beside other operands, `||` may append the literal to a list of doubles.
    let is_text = |it: &ast::Expr| matches!(it, ast::Expr::Value(it) if matches!(it.value, ast::Value::SingleQuotedString(_)));
    let ControlFlow::<Infallible>::Continue(()) = ast::visit_expressions_mut(statement, |expr| {
        match expr {
            ast::Expr::Cast { expr: operand, data_type: Char(_) | Text | Varchar(_), .. } => {
                make_branches_exact(operand);
            }
            ast::Expr::BinaryOp { left, op: ast::BinaryOperator::StringConcat, right } => {
                let last = match &**left {
                    ast::Expr::BinaryOp { right: last, .. } => &**last,
                    other => other,
                };
                if is_text(last) || is_text(right) {
                    make_branches_exact(left);
                    make_branches_exact(right);
                }
            }
            other => {
                let (name, arguments) = calls::parts(other).unwrap_or_default();
                match name.as_str() {
                    "concat" | "concat_ws" => arguments.into_iter().for_each(make_branches_exact),
                    "to_json" | "to_jsonb" => arguments.into_iter().for_each(make_literal_exact),
                    _ => {}
                }
            }
        }
        ControlFlow::Continue(())
    });
}

fn make_branches_exact(value: &mut ast::Expr) {
    make_literal_exact(value);
    let has_branches = matches!(value, ast::Expr::Nested(_) | ast::Expr::Case { .. })
        || calls::parts(value).is_some_and(|(name, _)| name == "coalesce");
    if has_branches {
        json_objects::alternatives(value).into_iter().for_each(make_branches_exact);
    }
}

/// Must run before other rules add their own casts to text.
pub(super) fn apply(plan: LogicalPlan) -> Result<LogicalPlan> {
    let corrected = plan.transform_up_with_subqueries(|node| {
        let printer = Printer { node: node.clone(), inputs: OnceCell::new() };
        let correct = |expr: &Expr, schema: &DFSchema| printer.correct(expr, schema);
        correct_expressions(node, &[correct])
    });
    Ok(corrected?.data)
}

impl Printer {
    fn correct(&self, expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
        let interval = match epochs::extracted(expr) {
            Some((field, time)) => {
                matches!(field.trim_end_matches('s'), "day" | "hour").then_some(time)
            }
            None => json_objects::encoded_value(expr),
        };
        if let Some(interval) = interval
            && is_interval(item_type(&type_of(interval, schema)))
            && self.places(interval) == Places::Unknown
        {
            return Err(unknown_days().into());
        }

        if json_objects::returns_json(expr) {
            // Other zeros do not change a JSON number, so unknown places are no error here.
            let value =
                json_objects::encoded_value(expr).filter(|it| type_of(it, schema).is_numeric());
            let text = value.and_then(|it| self.printable(it, schema).filter(|text| text != it));
            return Ok(text.map(json_objects::embedded));
        }

        let keeps_lists = match expr {
            Expr::Cast(Cast { field, .. }) | Expr::TryCast(TryCast { field, .. })
                if item_type(field.data_type()).is_string() =>
            {
                field.data_type().is_nested()
            }
            Expr::BinaryExpr(it) if it.op == Operator::StringConcat => false,
            Expr::ScalarFunction(call) if matches!(call.name(), "concat" | "concat_ws") => false,
            Expr::ScalarFunction(call) if call.name() == "array_to_string" => true,
            _ => return Ok(None),
        };

        let printed = expr.clone().map_children(|operand| {
            let own = type_of(&operand, schema);
            let mut text = match item_type(&own) {
                item if item.is_numeric() => {
                    self.printable(&operand, schema).ok_or_else(unknown_places)?
                }
                item if is_interval(item) => {
                    self.printable(&operand, schema).ok_or_else(unknown_days)?
                }
                item if is_time(item) => item_texts(operand, &own),
                // A cast spells a boolean out.
                DataType::Boolean if matches!(expr, Expr::ScalarFunction(_)) => {
                    item_texts(operand, &own)
                }
                _ => operand,
            };
            if matches!(own, DataType::List(_)) && !keeps_lists {
                text = kernel::call("list_text", |it| print(&it[0]), vec![text], DataType::Utf8);
            }
            Ok(Transformed::yes(text))
        })?;
        Ok((printed.data != *expr).then_some(printed.data))
    }

    fn places(&self, value: &Expr) -> Places {
        self.inputs.get_or_init(|| InputPlaces::new(&self.node)).of(value)
    }

    /// An expression that Arrow prints as PostgreSQL prints `value`, unless its places are unknown.
    fn printable(&self, value: &Expr, schema: &DFSchema) -> Option<Expr> {
        self.with_places(value, self.places(value), schema)
    }

    fn with_places(&self, value: &Expr, places: Places, schema: &DFSchema) -> Option<Expr> {
        let own = type_of(value, schema);
        let cast_items =
            |it: &Expr, wanted: DataType| cast(it.clone(), with_item_type(&own, wanted));
        // Each branch keeps its own places, unless one of them is a floating-point number.
        let branch = |it: &Expr| -> Option<Expr> {
            let places = if places == Places::Shortest { places } else { self.places(it) };
            Some(cast_items(&self.with_places(it, places, schema)?, DataType::Utf8))
        };

        Some(match (value, places) {
            (_, Places::Null) => value.clone(),
            (_, Places::Elapsed | Places::Fields) => item_texts(value.clone(), &own),
            (_, Places::Fixed(_)) if places == Places::of_type(&own) => value.clone(),
            (_, Places::Fixed(scale)) => {
                cast_items(value, DataType::Decimal128(PRECISION_MAX, scale))
            }
            (Expr::Cast(it), _) if is_implicit(it) => self.with_places(&it.expr, places, schema)?,
            (Expr::ScalarFunction(call), _) if call.name() == "coalesce" => {
                call.func.call(call.args.iter().map(branch).collect::<Option<_>>()?)
            }
            (Expr::Case(case), _) => {
                let mut printed = case.clone();
                let results = printed.when_then_expr.iter_mut().map(|(_, result)| result);
                for result in results.chain(&mut printed.else_expr) {
                    **result = branch(result)?;
                }
                Expr::Case(printed)
            }
            (_, Places::Unknown) => return None,
            _ if item_type(&own).is_floating() => item_texts(value.clone(), &own),
            // DataFusion has rounded a double to the type of a decimal beside it.
            _ if self.places(value) == Places::Shortest => return None,
            _ => item_texts(cast_items(value, DataType::Float64), &own),
        })
    }
}

/// The text of `value`, or the texts of its items if it is a list.
fn item_texts(value: Expr, own: &DataType) -> Expr {
    let result = with_item_type(own, DataType::Utf8);
    kernel::call("item_texts", |it| map_items(&it[0], print), vec![value], result)
}

fn unknown_days() -> crate::SqlError {
    let error = ErrorKind::Unsupported.error(
        "cannot split an interval into days and hours, because only its length is kept: it may be \
         an average, or be computed from differences of timestamps",
    );
    error.with_hint("count 24 hours as a day, as in justify_hours(sum(shipped - placed))::text")
}

fn unknown_places() -> crate::SqlError {
    let error = ErrorKind::Unsupported.error(
        "cannot convert a number to text, because its decimal places are not kept: it may be a \
         quotient, a numeric without a scale, or a mix of different scales",
    );
    error.with_hint("choose the places, as in amount::numeric(38, 2)::text")
}
