//! The column types that Keld's sources store beside their position, because their change events
//! have none. The sources, the sinks and SQL must agree on the unit and the scale that a type implies.

use serde::Deserialize;

use crate::{LogicalType, TimeUnit};

const DATE: u32 = 1082;
const TIME: u32 = 1083;
const TIMESTAMP: u32 = 1114;
const NUMERIC: u32 = 1700;

/// The type of a captured column. The `mysql` source also stores PostgreSQL's types.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
pub struct SourceColumnType {
    /// The type's OID.
    pub id: u32,
    /// The type modifier, or −1 if unspecified.
    pub modifier: i32,
}

impl SourceColumnType {
    /// The meaning of the number that events have for a `date`, a `time` or a `timestamp`.
    pub fn temporal_type(self) -> Option<LogicalType> {
        match self.id {
            DATE => Some(LogicalType::Date),
            TIME => Some(LogicalType::Time(self.time_unit())),
            TIMESTAMP => Some(LogicalType::LocalTimestamp(self.time_unit())),
            _ => None,
        }
    }

    /// The unit of a `time` or a `timestamp`, whose modifier is its number of fractional digits.
    pub fn time_unit(self) -> TimeUnit {
        if (0..=3).contains(&self.modifier) { TimeUnit::Millis } else { TimeUnit::Micros }
    }

    /// Whether this is a `numeric` without a precision.
    pub fn is_unconstrained_numeric(self) -> bool {
        self.id == NUMERIC && self.modifier < 4
    }

    /// The precision and the scale of a `numeric(P,S)`. Returns `None` for a negative scale, for
    /// an unconstrained `numeric` and for other types.
    pub fn precision_and_scale(self) -> Option<(i64, i64)> {
        // The modifier is 4 more than the precision and the scale, which has the low 11 bits.
        let bits = i64::from(self.modifier) - 4;
        let (precision, scale) = (bits >> 16, bits & 0x7ff);
        (self.id == NUMERIC && bits >= 0 && scale < 0x400).then_some((precision, scale))
    }
}
