//! Reads the times of day and the intervals of a source, which its events have as counts or text.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::logical_expr::{Expr, cast, lit};

use crate::SourceKind;
use crate::semantics::interval_text;
use crate::semantics::intervals::INTERVAL;

/// The time of day or the interval that a column of `kind` encodes.
pub(super) fn time_value(column: Expr, kind: SourceKind) -> Expr {
    match kind {
        SourceKind::Interval => interval_text::parsed(column),
        SourceKind::Time(unit_ns) => {
            cast(column * lit(unit_ns), DataType::Time64(TimeUnit::Nanosecond))
        }
        SourceKind::Duration => {
            cast(cast(column, DataType::Duration(TimeUnit::Microsecond)), INTERVAL)
        }
        _ => column,
    }
}
