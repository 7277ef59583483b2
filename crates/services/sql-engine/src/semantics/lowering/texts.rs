//! The entries that convert values to text, in PostgreSQL's form.
//!
//! A number whose trailing zeros are unknown is refused, like an interval whose split into days and
//! hours is unknown.

use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::functions::expr_fn::{encode, rtrim};
use datafusion::logical_expr::{Expr, Operator, binary_expr, cast, lit};

use super::{Lowering, is_count, times};
use crate::semantics::branch_types::is_implicit;
use crate::semantics::intervals::is_interval;
use crate::semantics::lists::{item_type, map_items, with_item_type};
use crate::semantics::typing::{PgType, Places, Typed};
use crate::semantics::value_texts::{is_time, print};
use crate::semantics::{Semantics, epochs, json_extraction, json_objects, kernel, type_of};
use crate::types::PRECISION_MAX;
use crate::{ErrorKind, SourceKind};

/// The functions before which PostgreSQL removes the padding of a `char(n)`, to a visible effect.
const UNPADDING: &str = "character_length ends_with initcap left lower lpad ltrim md5 \
    regexp_replace replace reverse right rpad split_part substr upper";

/// Whether the scalar function `name` converts its arguments to text.
pub(super) fn takes_text(name: &str) -> bool {
    matches!(name, "array_to_string" | "concat" | "concat_ws")
        || UNPADDING.split(' ').any(|it| it == name)
}

impl Lowering<'_> {
    /// A cast to text, `||`, or a function that [takes text](takes_text).
    pub(super) fn conversion_to_text(self, typed: &Typed<'_>) -> Result<Expr> {
        let is_json = |it: &Typed<'_>| it.own.is_json() || it.own.is_union();
        let is_cast = matches!(typed.source, Expr::Cast(_) | Expr::TryCast(_));
        let name = typed.call().map(|(name, _)| name);
        if name.is_none() && !is_cast && typed.operands.iter().all(is_json) {
            let error = ErrorKind::Unsupported.error("|| cannot merge JSON values");
            let hint = "use jsonb_build_object, or cast both operands to text";
            return Err(error.with_hint(hint).into());
        }

        let keeps_lists = name == Some("array_to_string") || is_cast && typed.own.arrow.is_nested();
        let is_v7 = self.since(Semantics::V7);
        typed.rebuild(|operand| match (name, operand.own.scalar_kind()) {
            (Some("array_to_string" | "concat" | "concat_ws"), _) => {
                self.printed(operand, keeps_lists, true)
            }
            (Some(_), _) | (None, Some(SourceKind::Padded(_))) => self.text_argument(operand),
            (None, Some(SourceKind::JsonText)) if !is_cast => self.text_argument(operand),
            (None, Some(SourceKind::Bytes)) if is_v7 && is_cast => {
                let digits = encode(self.operand(operand)?, lit("hex"));
                Ok(binary_expr(lit("\\x"), Operator::StringConcat, digits))
            }
            _ if json_objects::returns_json(typed.source) => self.operand(operand),
            _ => self.printed(operand, keeps_lists, false),
        })
    }

    /// An operand that must be text. PostgreSQL would refuse the result of `->` there.
    pub(super) fn text_argument(self, operand: &Typed<'_>) -> Result<Expr> {
        let value = self.operand(operand)?;
        Ok(match operand.own.scalar_kind() {
            Some(SourceKind::Padded(_)) if self.since(Semantics::V6) => rtrim(vec![value]),
            _ if self.since(Semantics::V7) && json_extraction::is_extracted(&value) => {
                json_extraction::unquoted(value)
            }
            _ => value,
        })
    }

    /// `to_json`. Other zeros do not change a JSON number, so unknown places are no error here.
    pub(super) fn encoded(self, typed: &Typed<'_>, value: &Typed<'_>) -> Result<Expr> {
        let PgType { arrow, kind, places, .. } = &value.own;
        if kind.and_then(SourceKind::as_json).is_some() {
            return Ok(json_objects::embedded(self.operand(value)?));
        }
        if !self.since(Semantics::V6) {
            return self.rebuilt(typed);
        }
        if is_interval(item_type(arrow)) && *places == Places::Unknown {
            return Err(unknown_days().into());
        }

        let is_plain = matches!(places, Places::Fixed(_)) && *places == Places::of_type(arrow);
        if arrow.is_numeric()
            && !is_plain
            && *places != Places::Null
            && let Some(text) = self.with_places(value, *places)?
        {
            return Ok(json_objects::embedded(text));
        }
        typed.rebuild(|it| Ok(self.source_time(it)?.0))
    }

    /// Lowers `operand` to a value that Arrow prints as PostgreSQL does. Only a cast and `||` spell a
    /// boolean out.
    fn printed(self, operand: &Typed<'_>, keeps_lists: bool, is_argument: bool) -> Result<Expr> {
        let own = &operand.own.arrow;
        let printable = || self.with_places(operand, operand.own.places);
        let text = match item_type(own) {
            _ if self.since(Semantics::V7) && is_count(&operand.own) => {
                let (time, own) = self.source_time(operand)?;
                item_texts(time, &own)
            }
            item if item.is_numeric() => printable()?.ok_or_else(unknown_places)?,
            item if is_interval(item) => printable()?.ok_or_else(unknown_days)?,
            item if is_time(item) || is_argument && *item == DataType::Boolean => {
                item_texts(self.operand(operand)?, own)
            }
            _ => self.operand(operand)?,
        };
        Ok(match own {
            DataType::List(_) if !keeps_lists => {
                kernel::call("list_text", |it| print(&it[0]), vec![text], DataType::Utf8)
            }
            _ => text,
        })
    }

    /// Lowers `operand`, to a time if it is the count of a source's time. Also returns its type.
    fn source_time(self, operand: &Typed<'_>) -> Result<(Expr, DataType)> {
        let mut value = self.operand(operand)?;
        if let Some(kind) = operand.own.scalar_kind().filter(|it| it.is_count())
            && self.since(Semantics::V7)
        {
            value = times::time_value(value, kind);
        }
        let own = type_of(&value, self.scope.schema);
        Ok((value, own))
    }

    /// Like [`Self::printed`] for a number or an interval. Returns `None` if `places` are unknown.
    fn with_places(self, value: &Typed<'_>, places: Places) -> Result<Option<Expr>> {
        let own = &value.own.arrow;
        let cast_items = |it: Expr, wanted: DataType| cast(it, with_item_type(own, wanted));
        let is_coalesce = matches!(value.call(), Some(("coalesce", _)));
        Ok(Some(match (value.source, places) {
            (_, Places::Null) => self.operand(value)?,
            (_, Places::Elapsed | Places::Fields) => item_texts(self.operand(value)?, own),
            (_, Places::Fixed(_)) if places == Places::of_type(own) => self.operand(value)?,
            (_, Places::Fixed(scale)) => {
                let decimal = DataType::Decimal128(PRECISION_MAX, scale);
                self.with_digits(cast_items(self.operand(value)?, decimal))?
            }
            (Expr::Cast(it), _) if is_implicit(it) => {
                return self.with_places(&value.operands[0], places);
            }
            // Each branch keeps its own places, unless one of them is a floating-point number.
            (source, _) if is_coalesce || matches!(source, Expr::Case(_)) => {
                let mut is_known = true;
                let printed = value.rebuild(|it| {
                    if !is_coalesce && !value.has_result(it) {
                        return self.operand(it);
                    }
                    let places = if places == Places::Shortest { places } else { it.own.places };
                    let text = self.with_places(it, places)?;
                    is_known &= text.is_some();
                    Ok(cast_items(text.unwrap_or_default(), DataType::Utf8))
                })?;
                return is_known.then(|| self.comparison(value, printed)).transpose();
            }
            (_, Places::Unknown) => return Ok(None),
            _ if item_type(own).is_floating() => item_texts(self.operand(value)?, own),
            // DataFusion has rounded a double to the type of a decimal beside it.
            _ if value.own.places == Places::Shortest => return Ok(None),
            _ => item_texts(cast_items(self.operand(value)?, DataType::Float64), own),
        }))
    }
}

/// Refuses the `day` and the `hour` of an interval that has only its length.
pub(super) fn check_extracted_field(call: &Expr, time: &PgType) -> Result<()> {
    let field = epochs::extracted(call).map(|(field, _)| field).unwrap_or_default();
    let is_split = matches!(field.trim_end_matches('s'), "day" | "hour");
    if is_split && is_interval(item_type(&time.arrow)) && time.places == Places::Unknown {
        return Err(unknown_days().into());
    }
    Ok(())
}

/// DataFusion would read the bytes as UTF-8.
pub(super) fn byte_length(bytes: Expr) -> Expr {
    kernel::call("byte_length", |it| Ok(length(&it[0])?), vec![bytes], DataType::Int32)
}

/// The text of `value`, or the texts of its items if it is a list.
pub(super) fn item_texts(value: Expr, own: &DataType) -> Expr {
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
