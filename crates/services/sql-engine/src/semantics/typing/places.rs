//! The decimal places with which PostgreSQL prints a number, and the fields of an interval.
//!
//! There each value has its own places. Here a column has one scale, and some numerics are doubles.
//! There two intervals of 20 hours add up to `40:00:00`. Here a duration has only its length.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::Expr;

use super::Typed;
use crate::semantics::decimals::{may_be_unscaled, scale_of};
use crate::semantics::intervals::{JUSTIFY_HOURS, is_interval};
use crate::semantics::lists::item_type;

/// The places of a number, or of the items of a list. Of two operands, the later variant decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::semantics) enum Places {
    Null,
    Fixed(i8),
    /// A duration that has fewer than 24 hours beside its days in PostgreSQL.
    Elapsed,
    /// An interval with the same months, days and time as in PostgreSQL.
    Fields,
    /// They differ between rows, or are not kept.
    Unknown,
    /// A floating-point number also in PostgreSQL, which prints its shortest digits.
    Shortest,
}

impl Places {
    pub(in crate::semantics) fn of_type(data_type: &DataType) -> Self {
        match item_type(data_type) {
            DataType::Null => Self::Null,
            DataType::Decimal256(_, scale) => Self::Fixed(*scale),
            DataType::Duration(_) => Self::Elapsed,
            DataType::Interval(_) => Self::Fields,
            own if own.is_floating() => Self::Shortest,
            own if may_be_unscaled(own) => Self::Unknown,
            own => scale_of(own).map_or(Self::Unknown, Self::Fixed),
        }
    }

    /// The places of a value that comes from either of two branches.
    pub(super) fn either(self, other: Self) -> Self {
        match (self, other) {
            (Self::Fixed(left), Self::Fixed(right)) if left != right => Self::Unknown,
            (Self::Elapsed, Self::Fields) | (Self::Fields, Self::Elapsed) => Self::Unknown,
            _ => self.max(other),
        }
    }

    /// The places of `typed`, for which its operands suggest these.
    pub(super) fn within(self, typed: &Typed<'_>) -> Self {
        let is_copy = matches!(
            typed.source,
            Expr::Alias(_) | Expr::Negative(_) | Expr::Column(_) | Expr::ScalarSubquery(_)
        );
        match Self::of_type(&typed.own.arrow) {
            plain @ (Self::Elapsed | Self::Fields) if !is_copy => plain.of_interval(typed),
            Self::Fixed(0) if self >= Self::Unknown => Self::Fixed(0),
            _ => self,
        }
    }

    /// These, unless `typed` or an operand splits days and hours differently than in PostgreSQL.
    fn of_interval(self, typed: &Typed<'_>) -> Self {
        let has_intervals = |it: &Typed<'_>| is_interval(item_type(&it.own.arrow));
        let loses_fields = match (typed.call(), typed.source) {
            (Some((JUSTIFY_HOURS, _)), _) => return self,
            (Some((name, _)), _) => name == "avg" || name == "sum" && self == Self::Elapsed,
            (None, Expr::BinaryExpr(_)) => {
                self == Self::Elapsed && typed.operands.last().is_some_and(has_intervals)
            }
            _ => false,
        };
        let differs = typed.operands.iter().any(|it| has_intervals(it) && it.own.places != self);
        if loses_fields || differs { Self::Unknown } else { self }
    }
}
