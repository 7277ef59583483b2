//! The keys by which values are ordered and matched, where their Arrow type would do it differently
//! than their source type.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::error::{DataFusionError, Result};
use datafusion::functions::expr_fn::{left, lower, rtrim};
use datafusion::logical_expr::{Expr, Operator, binary_expr, cast, lit};

use super::Rules;
use super::texts::item_texts;
use crate::semantics::decimals::nearest_double;
use crate::semantics::intervals::{IN_DAYS, INTERVAL, is_interval, length_nanos};
use crate::semantics::json::SORT_KEY;
use crate::semantics::typing::PgType;
use crate::semantics::{Semantics, interval_text, json_objects, kernel};
use crate::{ErrorKind, SourceKind};

/// The hexadecimal digits of a `u128`.
const LENGTH_DIGITS: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// The `ORDER BY` of a query.
    Sort,
    /// `min` or `max`.
    Extreme,
    /// Any other use of the order.
    Order,
    Equality,
}

/// A way to compare values.
#[derive(Clone, Copy)]
pub(super) enum Key {
    /// By the length of an interval that is stored as text.
    IntervalText,
    /// Arrow compares the months of an interval first, whatever its days are.
    Interval,
    Json,
    /// The result of `->` before [`Semantics::V7`].
    JsonUnion,
    Unpadded,
    Lowercase,
    /// A decimal beside a double.
    Double,
}

/// Whether a value is text that its source compares by other rules.
pub(super) fn has_own_operators(own: &PgType) -> bool {
    use SourceKind::{Caseless, Interval, Json, JsonText, OwnOrder, Padded};
    matches!(own.scalar_kind(), Some(Caseless | Interval | Json | JsonText | OwnOrder | Padded(_)))
}

impl Rules<'_> {
    /// The key for this `usage` of `value`, or `None` if it is its own key.
    ///
    /// Rules before [`Semantics::V7`] order most source types as text, and so are reported.
    pub(super) fn key(&self, value: &Expr, own: &PgType, usage: Usage) -> Result<Option<Key>> {
        use Semantics::{V5, V6, V7};
        use SourceKind::{Caseless, Interval, Json, JsonText, OwnOrder};
        use Usage::{Equality, Extreme, Sort};

        let (since, key, type_name) = match (own.scalar_kind(), usage) {
            (Some(Interval), Sort | Extreme) => (V5, Some(Key::IntervalText), "interval"),
            (Some(Interval), _) => (V7, Some(Key::IntervalText), "interval"),
            (Some(JsonText), Sort | Equality) => (V6, Some(Key::Json), ""),
            (Some(JsonText), _) => (V7, Some(Key::Json), ""),
            (Some(Json), _) => (V7, Some(Key::Json), "jsonb"),
            (Some(Caseless), _) => (V7, Some(Key::Lowercase), "citext"),
            (Some(OwnOrder), _) if usage != Equality => {
                (V7, None, "an enum, inet or a similar type")
            }
            _ if own.arrow == INTERVAL => (V7, Some(Key::Interval), ""),
            _ => return Ok(None),
        };
        if self.semantics >= since && key.is_some() {
            return Ok(key);
        }

        let name = name_of(value);
        if self.semantics >= since {
            let message = format!("cannot order {name}, whose source type is {type_name}");
            let hint = "state the order, as in array_position(array['low', 'high'], x), or order the \
                text: x::text";
            return Err(ErrorKind::Unsupported.error(message).with_hint(hint).into());
        }
        if let Some(progress) = self.progress.filter(|_| usage != Equality && !type_name.is_empty())
        {
            progress.defect(format!(
                "{name} is ordered as text, although its source type is {type_name}: run SET \
                 postgres_types = on, and replace a view after that"
            ));
        }
        Ok(None)
    }

    /// Replaces `value` with its key.
    pub(super) fn keyed(&self, value: Expr, own: &PgType, usage: Usage) -> Result<Expr> {
        Ok(match self.key(&value, own, usage)? {
            Some(key) => key.of(value),
            None => value,
        })
    }

    /// Replaces two values that are compared with each other with their keys.
    pub(super) fn matched(&self, pair: [(Expr, &PgType); 2], usage: Usage) -> Result<[Expr; 2]> {
        let mut found = None;
        for (value, own) in &pair {
            found = found.or(self.key(value, own, usage)?);
        }

        let types = pair.each_ref().map(|(_, own)| *own);
        let is_v7 = self.semantics >= Semantics::V7;
        let has_padding = types.iter().any(|it| matches!(it.kind, Some(SourceKind::Padded(_))))
            && types[0].kind != types[1].kind;
        // Beside a column of text, `citext` is text too.
        let is_plain = |(value, own): &(Expr, &PgType)| {
            own.kind != Some(SourceKind::Caseless) && value.any_column_refs()
        };
        let found = found.filter(|it| !matches!(it, Key::Lowercase) || !pair.iter().any(is_plain));
        let has_double = types.iter().any(|it| it.arrow.is_floating());
        Ok(pair.map(|(value, own)| {
            let key = match found {
                Some(Key::Json) if own.is_union() => Key::JsonUnion,
                Some(key) => key,
                None if is_v7 && has_padding && own.arrow.is_string() => Key::Unpadded,
                None if is_v7 && has_double && own.arrow.is_decimal() => Key::Double,
                None => return value,
            };
            key.of(value)
        }))
    }
}

impl Key {
    pub(super) fn of(self, value: Expr) -> Expr {
        match self {
            Self::IntervalText => left(self.with_value(value), lit(LENGTH_DIGITS as i64)),
            Self::Interval => IN_DAYS.call(vec![cast(value, INTERVAL)]),
            Self::Json => SORT_KEY.call(vec![json_objects::embedded(value)]),
            Self::JsonUnion => SORT_KEY.call(vec![value]),
            Self::Unpadded => rtrim(vec![value]),
            Self::Lowercase => lower(value),
            Self::Double => nearest_double(value),
        }
    }

    /// A text with the key before `value`, so that `min` and `max` of texts choose the right one.
    /// Views store these texts.
    pub(super) fn with_value(self, value: Expr) -> Expr {
        let concat = |left, right| binary_expr(left, Operator::StringConcat, right);
        match self {
            // Type coercion can still give a `CASE` or a `coalesce` another string type.
            Self::IntervalText => {
                let text = cast(value, DataType::Utf8);
                kernel::call("interval_key", interval_keys, vec![text], DataType::Utf8)
            }
            Self::Interval => Self::IntervalText.with_value(item_texts(value, &INTERVAL)),
            _ => cast(concat(concat(self.of(value.clone()), lit("\0")), value), DataType::Utf8),
        }
    }

    /// Reverses [`Self::with_value`].
    pub(super) fn value_in(self, keyed: Expr) -> Expr {
        let values = |arrays: &[ArrayRef]| -> Result<ArrayRef> {
            let values = arrays[0].as_string::<i32>().iter().map(|keyed| {
                let keyed = keyed?;
                keyed.rsplit_once('\0').map(|(_, value)| value).or(keyed.get(LENGTH_DIGITS..))
            });
            Ok(Arc::new(values.collect::<StringArray>()))
        };
        let text = kernel::call("value_of_key", values, vec![keyed], DataType::Utf8);
        if matches!(self, Self::Interval) { interval_text::parsed(text) } else { text }
    }
}

fn interval_keys(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    let key = |text: &str| -> Result<String> {
        let length = length_nanos(interval_text::parse(text)?).abs_diff(i128::MIN);
        Ok(format!("{length:0LENGTH_DIGITS$x}{text}"))
    };
    let keys = arguments[0].as_string::<i32>().iter().map(|text| text.map(key).transpose());
    Ok(Arc::new(keys.collect::<Result<StringArray>>()?))
}

/// Whether a column of `kind` encodes values of the type `wanted`.
pub(super) fn is_time_of(kind: SourceKind, wanted: &DataType) -> bool {
    match kind {
        SourceKind::Time(_) => matches!(wanted, DataType::Time32(_) | DataType::Time64(_)),
        SourceKind::Interval | SourceKind::Duration => is_interval(wanted),
        _ => false,
    }
}

/// The error for arithmetic that would return the count of a source's time.
pub(super) fn needs_time(verb: &str, value: &Expr) -> DataFusionError {
    let name = name_of(value);
    let error = ErrorKind::Unsupported.error(format!("cannot {verb} {name}, which is a time"));
    error.with_hint("cast it to time, to interval if it is MySQL's TIME, or to bigint").into()
}

/// The error for an `operation` that cannot use the key of `value`.
pub(super) fn needs_key(operation: &str, value: &Expr, own: &PgType) -> DataFusionError {
    let type_name = match own.kind {
        Some(SourceKind::Json | SourceKind::JsonText) => "JSON",
        Some(SourceKind::Padded(_)) => "char(n)",
        Some(SourceKind::Caseless) => "citext",
        _ => "interval",
    };
    let name = name_of(value);
    let message = format!("{operation} cannot compare {name}, which has the type {type_name}");
    ErrorKind::Unsupported.error(message).with_hint("cast it to text").into()
}

fn name_of(value: &Expr) -> String {
    let column = value.column_refs().into_iter().min();
    column.map_or_else(|| "a value".to_owned(), |it| it.name.clone())
}
