//! The expressions of the `compute` transform, and their evaluation.
//!
//! Arithmetic is decimal, so `0.1 + 0.2` is `0.3` and long integers keep their digits. A string
//! that spells a number counts as one, because CSV cells and PostgreSQL decimals are strings. As in
//! SQL, an operation on a missing field or `null` gives `null`.

pub(crate) mod inputs;
mod parser;
#[cfg(test)]
mod tests;
mod time_units;

use std::cmp::Ordering;
use std::num::NonZeroU64;

use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive as _, Zero as _};
use keld_filter::{Condition, JsonPath, PathPattern};
use keld_schemas::decimal::{self, DIGITS_MAX};
use keld_schemas::unchanged_toast::UNCHANGED;
use keld_schemas::{Leaf, Node, Readable, TimeValue, TypeTree};
use serde_json::Value;

pub(crate) use self::parser::parse_assignment;
use self::time_units::CountUnit;
use crate::error::RecordError;
use crate::pipe_record::{Item, Payload, lossless_text, within_row};

/// The significant digits of a quotient that is not exact, as in IEEE 754's decimal128.
const QUOTIENT_DIGITS: NonZeroU64 = NonZeroU64::new(34).expect("not zero");

/// The maximum size of a computed string in bytes.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// The maximum size in bytes of the strings that one transform computes for the items of arrays.
const ALL_TEXT_BYTES_MAX: usize = 16 << 20;

/// A parsed `.FIELD = EXPRESSION`. If the field has `[]`, it is set in each item of that array.
#[derive(Clone, Debug)]
pub(crate) struct Assignment {
    field: PathPattern,
    expression: Expression,
}

/// The array items that `[]` stands for, and the result for them with its type.
type Computed = (Vec<usize>, (Value, TypeTree));

/// The record on which an expression is evaluated.
#[derive(Clone, Copy)]
struct Scope<'a> {
    item: &'a Item,
    /// The array items that `[]` stands for.
    indexes: &'a [usize],
}

/// A parsed expression.
#[derive(Clone, Debug)]
pub(crate) enum Expression {
    Literal(Scalar),
    Field(PathPattern),
    KeyField(JsonPath),
    Header(String),
    /// A comparison in the syntax of `filter`: `in`, `~`, or one with any item of an array.
    Holds(Condition),
    /// Like `Holds`, for a condition whose operand `value` is the result of an expression.
    HoldsFor(Box<Expression>, Condition),
    Key,
    Topic,
    Partition,
    Offset,
    Timestamp,
    Not(Box<Expression>),
    /// A first operand followed by operators of equal precedence, as in `a + b - c`, applied from
    /// left to right. It is a flat list, so that a long sum does not deepen the recursion.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Call(Function, Vec<Expression>),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Function {
    Abs,
    Ceil,
    Coalesce,
    Concat,
    Floor,
    If,
    Length,
    Lower,
    Max,
    Min,
    Number,
    Round,
    Text,
    Time,
    Trim,
    Upper,
}

/// The value of an expression. Objects and arrays are excluded, so that a series of transforms
/// cannot copy a value into itself and double its size each time.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Scalar {
    Null,
    Bool(bool),
    Number(BigDecimal),
    /// A date or a time, as a count of its unit.
    Time(BigDecimal, CountUnit),
    Text(String),
}

/// Converts a decimal to a JSON number without an exponent.
pub(crate) fn json_number(number: &BigDecimal) -> Value {
    let (digits, scale) = number.as_bigint_and_scale();
    if let (Some(whole), 0) = (digits.to_i64(), scale) {
        return whole.into();
    }

    // A zero with a positive exponent would be written as `000`.
    let text = number.with_scale(number.fractional_digit_count().max(0)).to_plain_string();
    Value::Number(text.parse().expect("plain decimal text is a JSON number"))
}

fn bounded(number: BigDecimal) -> Result<BigDecimal, String> {
    Some(number).filter(decimal::is_bounded).ok_or_else(too_long)
}

fn too_long() -> String {
    format!("a number has more than {DIGITS_MAX} digits")
}

impl Scalar {
    /// The value of a field. A binary decimal is a number.
    fn of_field(node: Option<Node<'_>>) -> Result<Self, String> {
        if let Some(digits) = node.and_then(Node::decimal) {
            return Self::Text(digits).number().map(Self::Number);
        }

        let unit = node.and_then(|it| it.types.leaf()).and_then(CountUnit::of_leaf);
        Ok(match node.map(|it| it.value) {
            None | Some(Value::Null) => Self::Null,
            Some(Value::Bool(value)) => Self::Bool(*value),
            Some(Value::String(text)) => Self::Text(text.clone()),
            Some(Value::Number(number)) => {
                Self::counted(unit, decimal::parse(number.as_str()).ok_or_else(too_long)?)
            }
            Some(Value::Array(_) | Value::Object(_)) => {
                return Err("an operand is an object or an array: name one of its fields".into());
            }
        })
    }

    fn counted(unit: Option<CountUnit>, number: BigDecimal) -> Self {
        match unit {
            Some(unit) => Self::Time(number, unit),
            None => Self::Number(number),
        }
    }

    fn unit(&self) -> Option<CountUnit> {
        if let Self::Time(_, unit) = self { Some(*unit) } else { None }
    }

    /// The value of a time, or of text in ISO 8601, in nanoseconds.
    fn nanos(&self) -> Option<BigDecimal> {
        match self {
            Self::Time(count, unit) if unit.is_time() => Some(count * BigDecimal::from(unit.nanos)),
            Self::Text(text) => Some(TimeValue::parse(text)?.nanos.into()),
            _ => None,
        }
    }

    fn into_json(self) -> Value {
        match self {
            Self::Null => Value::Null,
            Self::Bool(value) => value.into(),
            Self::Number(number) | Self::Time(number, _) => json_number(&number),
            Self::Text(text) => text.into(),
        }
    }

    /// The value as text. `null` is empty.
    fn text(&self) -> String {
        match self {
            Self::Null => String::new(),
            Self::Bool(value) => value.to_string(),
            Self::Number(number) | Self::Time(number, _) => json_number(number).to_string(),
            Self::Text(text) => text.clone(),
        }
    }

    fn number(&self) -> Result<BigDecimal, String> {
        let number = match self {
            Self::Number(number) | Self::Time(number, _) => Some(number.clone()),
            Self::Text(text) => decimal::parse(text),
            Self::Null | Self::Bool(_) => None,
        };
        number.ok_or_else(|| format!("`{:.40}` is not a number", self.text()))
    }

    /// The value as a condition. `null` is false.
    fn is_true(&self) -> Result<bool, String> {
        match self {
            Self::Null => Ok(false),
            Self::Bool(value) => Ok(*value),
            other => Err(format!("`{:.40}` is not true or false", other.text())),
        }
    }

    /// Compares two values as filter conditions do: numerically if both are numbers, otherwise as
    /// text. With `is_equality`, two strings are always compared as text, so that `007` differs
    /// from `7`. Returns `None` if the values are not comparable.
    fn compare(&self, other: &Self, is_equality: bool) -> Option<Ordering> {
        if self.unit().or(other.unit()).is_some()
            && let Some((one, two)) = self.nanos().zip(other.nanos())
        {
            return Some(one.cmp(&two));
        }

        match (self, other, self.number(), other.number()) {
            (Self::Null, Self::Null, ..) => is_equality.then_some(Ordering::Equal),
            (Self::Null, ..) | (_, Self::Null, ..) => None,
            (Self::Text(one), Self::Text(two), ..) if is_equality => Some(one.cmp(two)),
            (.., Ok(one), Ok(two)) => Some(one.cmp(&two)),
            (Self::Number(_) | Self::Time(..), ..) | (_, Self::Number(_) | Self::Time(..), ..) => {
                None
            }
            _ => {
                let own = Value::from(self.text());
                let other = other.text();
                Node::untyped(&own)
                    .compare(&other)
                    .or(own.as_str().map(|it| it.cmp(other.as_str())))
            }
        }
    }

    /// Fails if this is a count that cannot be compared with `other` without guessing.
    fn check_comparison(&self, other: &Self, is_equality: bool) -> Result<(), String> {
        let is_time_of_day = |value: &Self| match value {
            Self::Time(_, unit) if unit.is_time() => Some(unit.of.is_time_of_day()),
            Self::Text(text) if value.number().is_err() => {
                Some(TimeValue::parse(text)?.of.is_time_of_day())
            }
            _ => None,
        };
        if !matches!(self, Self::Number(_) | Self::Time(..)) {
            return Ok(());
        }

        // Two times compare by their value, and lengths of time by their count.
        if let Some((one, two)) = self.unit().zip(other.unit())
            && (one.is_duration() || two.is_duration())
        {
            one.check_same(two)?;
        }

        match (is_time_of_day(self), is_time_of_day(other), other) {
            (.., Self::Text(text))
                if self.unit().is_some_and(CountUnit::is_duration)
                    && text.starts_with(char::is_numeric)
                    && other.number().is_err() =>
            {
                Err(format!("a duration is compared with `{text:.40}`: write a count of its unit"))
            }
            (None, Some(_), Self::Text(text)) => Err(format!(
                "a number whose time unit is unknown is compared with {text}: write a number"
            )),
            (Some(one), Some(two), _) if one != two => {
                Err("a time of day is compared with a date: compare values of one kind".to_owned())
            }
            (Some(_), None, Self::Text(text))
                if !is_equality && !text.is_empty() && other.number().is_err() =>
            {
                Err(format!("a date or time is compared with `{text:.40}`: write it in ISO 8601"))
            }
            _ => Ok(()),
        }
    }
}

const OUTSIDE_DAY: &str = "`compute` has moved a time of day past midnight, so it stays a count: \
    use if() to add or subtract a day";

impl Assignment {
    /// Sets the field. All items are computed from the record as it was before.
    pub(crate) fn apply(&self, item: &mut Item) -> Result<(), RecordError> {
        item.json()?;
        if item.lacks_row_for(self.field.leading_segments()) {
            return Ok(());
        }

        for (indexes, result) in self.evaluate(item).map_err(RecordError::Compute)? {
            let target = self.field.leading_segments();
            let is_other_field = match &self.expression {
                Expression::Field(from) => {
                    within_row(from.leading_segments()) != within_row(target)
                }
                _ => matches!(result.1.leaf(), Some(Leaf::Count(_) | Leaf::ImpliedCount(..))),
            };
            if is_other_field && !self.field.has_wildcard() {
                item.note_replaced(target, &result.1);
            }
            let time = Node { value: &result.0, types: &result.1 }.time();
            if time.is_some_and(|it| it.of.is_time_of_day() && it.text().is_none()) {
                item.warning = item.warning.or(Some(OUTSIDE_DAY));
            }
            self.field.put(&mut item.node_mut()?, &indexes, result).map_err(RecordError::Path)?;
        }
        Ok(())
    }

    fn evaluate(&self, item: &Item) -> Result<Vec<Computed>, String> {
        let mut results = Vec::new();
        let mut text_bytes = 0;
        for indexes in self.field.items(item.node().value) {
            let result = self.result(Scope { item, indexes: &indexes })?;
            if let (Value::String(text), true) = (&result.0, self.field.has_wildcard()) {
                text_bytes += text.len();
            }
            if text_bytes > ALL_TEXT_BYTES_MAX {
                return Err(format!("the results exceed {ALL_TEXT_BYTES_MAX} bytes"));
            }
            results.push((indexes, result));
        }
        Ok(results)
    }

    fn result(&self, scope: Scope<'_>) -> Result<(Value, TypeTree), String> {
        // A copy of a binary decimal keeps its bytes, which `convert` takes at any length.
        if let Expression::Field(path) = &self.expression
            && let Some(copied) = scope.field(path).filter(|it| it.value.is_string())
        {
            return Ok((copied.value.clone(), copied.types.clone()));
        }

        let result = self.expression.evaluate(scope)?;
        let all = &scope.item.types;
        let unit = result.unit().filter(|unit| unit.is_time() || unit.is_duration());
        if unit.is_none() && !all.has_leaves() {
            return Ok((result.into_json(), all.ordinary()));
        }

        // A field that its schema declares as a time stays one.
        let declared = match scope.field(&self.field).and_then(|it| it.types.leaf()) {
            Some(Leaf::Count(of) | Leaf::AssignedCount(of)) => Some(of),
            _ => None,
        };
        let leaf = match (self.expression.origin(&result, scope), unit) {
            (Some(leaf), _) => Some(leaf),
            (None, Some(unit)) => {
                Some(declared.and(unit.leaf().time_type()).map_or(unit.leaf(), Leaf::Count))
            }
            (None, None) => declared
                .filter(|_| matches!(result, Scalar::Number(_) | Scalar::Null))
                .map(Leaf::AssignedCount),
        };
        Ok((result.into_json(), leaf.map_or_else(|| all.ordinary(), TypeTree::Leaf)))
    }
}

impl<'a> Scope<'a> {
    fn field(self, path: &PathPattern) -> Option<Node<'a>> {
        path.get(self.item.node(), self.indexes)
    }
}

impl Expression {
    /// The arguments of which this function returns one unchanged.
    fn choices(&self) -> &[Self] {
        match self {
            Self::Call(Function::Coalesce | Function::Min | Function::Max, all) => all,
            Self::Call(Function::If, all) => all.get(1..).unwrap_or_default(),
            _ => &[],
        }
    }

    /// The logical type of the field whose JSON this expression has returned as `result`.
    fn origin(&self, result: &Scalar, scope: Scope<'_>) -> Option<Leaf> {
        let chosen = match self {
            Self::Field(path) => {
                let field = scope.field(path)?;
                return field.types.leaf().filter(|_| *field.value == result.clone().into_json());
            }
            Self::Call(Function::Time, _) => {
                return result.unit()?.leaf().time_type().map(Leaf::Count);
            }
            Self::Call(Function::If, all) => {
                let holds = all.first()?.evaluate(scope).ok()?.is_true().ok()?;
                all.get(if holds { 1 } else { 2 })
            }
            _ => self.choices().iter().find(|it| it.evaluate(scope).as_ref() == Ok(result)),
        };
        chosen?.origin(result, scope)
    }

    /// Like [`Self::evaluate`], but a time or bytes from a field become the text that `typed` writes.
    fn evaluate_as_text(&self, scope: Scope<'_>) -> Result<Scalar, String> {
        let readable = |node: Node<'_>| match node.to_readable(Readable::All) {
            Value::String(text) if node.value != UNCHANGED => Some(Scalar::Text(text)),
            _ => None,
        };
        if let Self::Field(path) = self {
            let field = scope.field(path);
            let text = field.filter(|it| it.types.leaf().is_some()).and_then(readable);
            return text.map_or_else(|| Scalar::of_field(field), Ok);
        }

        let result = self.evaluate(scope)?;
        if result.unit().is_none() && scope.item.types.is_uniform() {
            return Ok(result);
        }
        let text = self.origin(&result, scope).and_then(|leaf| {
            readable(Node { value: &result.clone().into_json(), types: &TypeTree::Leaf(leaf) })
        });
        Ok(text.unwrap_or(result))
    }

    fn evaluate(&self, scope: Scope<'_>) -> Result<Scalar, String> {
        let item = scope.item;
        let holds = |item: &Item, condition| {
            item.is(condition).map(Scalar::Bool).map_err(|it| it.to_string())
        };
        let text = |bytes: Option<&[u8]>| {
            bytes.map_or(Scalar::Null, |bytes| Scalar::Text(lossless_text(bytes).into_owned()))
        };
        Ok(match self {
            Self::Literal(value) => value.clone(),
            Self::Field(path) => Scalar::of_field(scope.field(path))?,
            Self::KeyField(path) => {
                let key = item.key.as_deref().unwrap_or_default();
                let key: Value = serde_json::from_slice(key).unwrap_or_default();
                let wrapped = TypeTree::of_wrapper(&key);
                let types = wrapped.as_ref().unwrap_or(&item.key_types);
                Scalar::of_field(path.node(Node { value: &key, types }))?
            }
            Self::Header(name) => text(item.header(name.as_bytes())),
            Self::Holds(condition) => holds(item, condition)?,
            Self::HoldsFor(operand, condition) => {
                let value = match operand.evaluate(scope)? {
                    Scalar::Null => Payload::Nothing,
                    scalar => Payload::Bytes(scalar.text().into()),
                };
                holds(&Item { value, ..Item::default() }, condition)?
            }
            Self::Key if item.key_types.leaf().is_some_and(Leaf::is_binary_decimal) => {
                Self::KeyField(Vec::new().into()).evaluate(scope)?
            }
            Self::Key => text(item.key.as_deref()),
            Self::Topic => Scalar::Text(item.topic.clone()),
            Self::Partition => Scalar::Number(item.partition.into()),
            Self::Offset => Scalar::Number(item.offset.into()),
            Self::Timestamp => Scalar::Time(item.timestamp_ms.into(), CountUnit::OF_RECORDS),
            Self::Not(inner) => Scalar::Bool(!inner.evaluate(scope)?.is_true()?),
            Self::Chain(first, rest) => {
                if let (Self::Field(path), [(operator, Self::Literal(Scalar::Text(literal)))]) =
                    (&**first, &rest[..])
                    && operator.is_comparison()
                    && let Some(order) = scope.field(path).and_then(|it| it.compare(literal))
                {
                    let order = Scalar::Number((order as i8).into());
                    return operator.apply(&order, || Ok(Scalar::Number(BigDecimal::zero())));
                }

                let mut value = first.evaluate(scope)?;
                for (operator, operand) in rest {
                    value = operator.apply(&value, || operand.evaluate(scope))?;
                }
                value
            }
            Self::Call(function, arguments) => function.call(arguments, scope)?,
        })
    }
}

impl Operator {
    fn is_comparison(self) -> bool {
        let is_order =
            matches!(self, Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual);
        is_order || matches!(self, Self::Equal | Self::NotEqual)
    }

    /// Applies this binary operator. `right` is evaluated only if needed, so that `and` can guard
    /// against a division by zero.
    fn apply(
        self,
        left: &Scalar,
        right: impl FnOnce() -> Result<Scalar, String>,
    ) -> Result<Scalar, String> {
        let order = |right: Scalar| {
            let is_equality = matches!(self, Self::Equal | Self::NotEqual);
            left.check_comparison(&right, is_equality)?;
            right.check_comparison(left, is_equality).map(|()| left.compare(&right, is_equality))
        };
        Ok(Scalar::Bool(match self {
            Self::Or => left.is_true()? || right()?.is_true()?,
            Self::And => left.is_true()? && right()?.is_true()?,
            Self::Equal => order(right()?)?.is_some_and(Ordering::is_eq),
            Self::NotEqual => !order(right()?)?.is_some_and(Ordering::is_eq),
            Self::Less => order(right()?)?.is_some_and(Ordering::is_lt),
            Self::LessOrEqual => order(right()?)?.is_some_and(Ordering::is_le),
            Self::Greater => order(right()?)?.is_some_and(Ordering::is_gt),
            Self::GreaterOrEqual => order(right()?)?.is_some_and(Ordering::is_ge),
            _ => return self.calculate(left, &right()?),
        }))
    }

    fn calculate(self, left: &Scalar, right: &Scalar) -> Result<Scalar, String> {
        if *left == Scalar::Null || *right == Scalar::Null {
            return Ok(Scalar::Null);
        }
        let unit = CountUnit::of_result(self, left, right)?;
        let (left, right) = (left.number()?, right.number()?);
        let scales = [&left, &right].map(|it| it.fractional_digit_count().max(0));
        // The library drops the scale of a zero or a one, and `0.00` should not become `0`.
        let result = match self {
            Self::Add => (left + right).with_scale(scales[0].max(scales[1])),
            Self::Subtract => (left - right).with_scale(scales[0].max(scales[1])),
            Self::Multiply => (left * right).with_scale(scales[0] + scales[1]),
            _ if right.is_zero() => return Err("division by zero".to_owned()),
            Self::Remainder => left % right,
            _ => match &left / &right {
                quotient if &quotient * &right == left => quotient,
                quotient => quotient.with_precision_round(QUOTIENT_DIGITS, RoundingMode::HalfEven),
            },
        };
        Ok(Scalar::counted(unit, bounded(result)?))
    }
}

impl Function {
    /// Evaluates this function with `arguments` in `scope`. The parser has already
    /// checked the number of arguments.
    fn call(self, arguments: &[Expression], scope: Scope<'_>) -> Result<Scalar, String> {
        let argument = |at: usize| arguments.get(at).map(|it| it.evaluate(scope)).transpose();
        let takes_text = matches!(
            self,
            Self::Concat | Self::Length | Self::Lower | Self::Text | Self::Trim | Self::Upper
        );
        let mut values = arguments
            .iter()
            .map(|it| if takes_text { it.evaluate_as_text(scope) } else { it.evaluate(scope) });
        let first = values.next().transpose()?.unwrap_or(Scalar::Null);
        let rounded = |places: i64, mode| {
            bounded(first.number()?.with_scale_round(places, mode))
                .map(|it| Scalar::counted(first.unit(), it))
        };
        match self {
            Self::If => Ok(argument(if first.is_true()? { 1 } else { 2 })?.unwrap_or(Scalar::Null)),
            Self::Coalesce if first == Scalar::Null => {
                values.find(|it| *it != Ok(Scalar::Null)).unwrap_or(Ok(Scalar::Null))
            }
            Self::Coalesce => Ok(first),
            Self::Concat => {
                let mut text = first.text();
                for value in values {
                    text.push_str(&value?.text());
                    if text.len() > TEXT_BYTES_MAX {
                        return Err(format!("the result exceeds {TEXT_BYTES_MAX} bytes"));
                    }
                }
                if text.contains(UNCHANGED) {
                    return Err("the event lacks an unchanged large value: set REPLICA IDENTITY FULL on its table".to_owned());
                }
                Ok(Scalar::Text(text))
            }
            Self::Min | Self::Max => {
                let all = [Ok(first)].into_iter().chain(values);
                let wanted = if self == Self::Min { Ordering::Less } else { Ordering::Greater };
                all.filter(|it| *it != Ok(Scalar::Null)).try_fold(Scalar::Null, |best, next| {
                    let next = next.and_then(|it| Ok(Scalar::counted(it.unit(), it.number()?)))?;
                    best.check_comparison(&next, false)?;
                    // Of equal numbers, `min` returns the first and `max` the last.
                    let order = next.compare(&best, false).map(|it| it.then(Ordering::Greater));
                    Ok(if order.is_none_or(|it| it == wanted) { next } else { best })
                })
            }
            _ if first == Scalar::Null => Ok(Scalar::Null),
            // The result for an unchanged large value is unchanged too.
            _ if matches!(&first, Scalar::Text(text) if text == UNCHANGED) => Ok(first),
            Self::Abs => Ok(Scalar::Number(first.number()?.abs())),
            Self::Ceil => rounded(0, RoundingMode::Ceiling),
            Self::Floor => rounded(0, RoundingMode::Floor),
            Self::Round => {
                let places = argument(1)?.map(|it| it.number()).transpose()?.unwrap_or_default();
                let places = places.to_i8().filter(|_| places.is_integer());
                let places = places.ok_or("round needs a whole number of places up to 127")?;
                rounded(places.into(), RoundingMode::HalfUp)
            }
            Self::Number => first.number().map(Scalar::Number),
            // A value that has its own unit keeps it.
            Self::Time
                if first.nanos().is_some()
                    && (first.unit().is_some() || first.number().is_err()) =>
            {
                Ok(first)
            }
            Self::Time => CountUnit::named(
                first.number()?,
                &argument(1)?.map(|it| it.text()).unwrap_or_default(),
            ),
            Self::Text => Ok(Scalar::Text(first.text())),
            Self::Length => Ok(Scalar::Number((first.text().chars().count() as u64).into())),
            Self::Lower => Ok(Scalar::Text(first.text().to_lowercase())),
            Self::Upper => Ok(Scalar::Text(first.text().to_uppercase())),
            Self::Trim => Ok(Scalar::Text(first.text().trim().to_owned())),
        }
    }
}
