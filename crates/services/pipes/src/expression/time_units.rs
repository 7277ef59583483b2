//! Follows the unit of a date or a time through arithmetic, so that `.at + 1000` is still a time and
//! `.at * 1000` is the same time in a finer unit.

use std::cmp::Ordering;

use bigdecimal::{BigDecimal, ToPrimitive as _};
use keld_schemas::{Leaf, LogicalType, TimeUnit};

use super::{Operator, Scalar};

const SECOND_NS: i64 = 1_000_000_000;

/// The units in which programs count time. A count of any other is an intermediate result.
const USUAL_UNITS_NS: [i64; 7] =
    [1, 1000, 1_000_000, SECOND_NS, 60 * SECOND_NS, 3600 * SECOND_NS, 86_400 * SECOND_NS];

/// A subtracted number of at least 20 years, which also exceeds the result, counts from the epoch.
const EPOCH_COUNT_NS_MIN: i64 = 20 * 365 * 86_400 * SECOND_NS;

/// The meaning of a number that is a date or a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CountUnit {
    pub(super) of: LogicalType,
    pub(super) nanos: i64,
    /// Whether this is the difference of two times, which is stored as an ordinary number.
    pub(super) is_span: bool,
}

impl CountUnit {
    /// The unit of a record's timestamp.
    pub(super) const OF_RECORDS: Self =
        Self { of: LogicalType::Timestamp(TimeUnit::Millis), nanos: 1_000_000, is_span: false };

    pub(super) fn is_time(self) -> bool {
        self.is_usual() && !self.is_span
    }

    fn is_usual(self) -> bool {
        USUAL_UNITS_NS.contains(&self.nanos)
    }

    pub(super) fn leaf(self) -> Leaf {
        Leaf::ImpliedCount(self.of, self.nanos)
    }

    /// The unit of the result of `operator`. Fails if it would add counts of different units.
    pub(super) fn of_result(
        operator: Operator,
        left: &Scalar,
        right: &Scalar,
    ) -> Result<Option<Self>, String> {
        Ok(match (operator, left.unit(), right.unit()) {
            (Operator::Add | Operator::Subtract, Some(one), Some(two)) => {
                if one.nanos != two.nanos && one.is_usual() && two.is_usual() {
                    let factor = one.nanos.max(two.nanos) / one.nanos.min(two.nanos);
                    let side = if one.nanos > two.nanos { "first" } else { "second" };
                    return Err(format!(
                        "two times have different units: multiply the {side} by {factor}"
                    ));
                }
                // The operand that is most like a timestamp gives the result its type.
                let rank = |it: Self| (!it.is_span, !it.is_span && !it.of.is_time_of_day());
                match rank(one).cmp(&rank(two)) {
                    Ordering::Greater => Some(one),
                    Ordering::Less => Some(two),
                    Ordering::Equal => Some(Self { is_span: true, ..one }),
                }
            }
            (Operator::Subtract, Some(unit), None) => {
                let count = right.number()?;
                let is_long =
                    count.to_i64().is_some_and(|it| it >= EPOCH_COUNT_NS_MIN / unit.nanos);
                let is_instant = is_long && count.double() > left.number()?;
                Some(Self { is_span: unit.is_span || is_instant, ..unit })
            }
            (Operator::Add, Some(unit), None) | (Operator::Add, None, Some(unit)) => Some(unit),
            (Operator::Multiply, Some(unit), None) => unit.finer(&right.number()?),
            (Operator::Multiply, None, Some(unit)) => unit.finer(&left.number()?),
            (Operator::Divide, Some(unit), None) => {
                unit.resized(&(right.number()? * BigDecimal::from(unit.nanos)))
            }
            _ => None,
        })
    }

    fn finer(self, factor: &BigDecimal) -> Option<Self> {
        let is_positive = *factor > BigDecimal::default();
        self.resized(&is_positive.then(|| BigDecimal::from(self.nanos) / factor)?)
    }

    fn resized(self, nanos: &BigDecimal) -> Option<Self> {
        Some(Self { nanos: nanos.to_i64().filter(|it| *it > 0 && nanos.is_integer())?, ..self })
    }
}
