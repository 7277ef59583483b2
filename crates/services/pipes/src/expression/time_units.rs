//! Follows the unit of a date or a time through arithmetic, so that `.at + 1000` is still a time and
//! `.at * 1000` is the same time in a finer unit.

use std::cmp::Ordering;

use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive as _};
use keld_schemas::{Leaf, LogicalType, TimeUnit};

use super::{Operator, Scalar};

const SECOND_NS: i64 = 1_000_000_000;

/// The units in which programs count time. A count of any other is an intermediate result.
const USUAL_UNITS_NS: [i64; 7] =
    [1, 1000, 1_000_000, SECOND_NS, 60 * SECOND_NS, 3600 * SECOND_NS, 86_400 * SECOND_NS];

/// The meaning of a number that is a date or a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CountUnit {
    pub(super) of: LogicalType,
    pub(super) nanos: i64,
    kind: CountKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CountKind {
    /// A date, a time of day or a timestamp.
    Time,
    /// The difference of two times, which is stored as an ordinary number.
    Difference,
    /// A field whose type is a duration. Its multiples are ordinary numbers, because a factor can
    /// be a quantity as well as a change of the unit.
    Duration(TimeUnit),
}

impl CountUnit {
    /// The unit of a record's timestamp.
    pub(super) const OF_RECORDS: Self = Self {
        of: LogicalType::Timestamp(TimeUnit::Millis),
        nanos: 1_000_000,
        kind: CountKind::Time,
    };

    /// The result of `time(count, name)`. Seconds become microseconds, because schemas and databases
    /// have no such unit.
    pub(super) fn named(count: BigDecimal, name: &str) -> Result<Scalar, String> {
        let (unit, count) = match name {
            "s" => {
                let micros = count * BigDecimal::from(1_000_000);
                (TimeUnit::Micros, micros.with_scale_round(0, RoundingMode::HalfEven))
            }
            "ms" => (TimeUnit::Millis, count),
            "us" => (TimeUnit::Micros, count),
            "ns" => (TimeUnit::Nanos, count),
            _ => return Err("the unit of time must be 's', 'ms', 'us' or 'ns'".to_owned()),
        };
        let whole = count.to_i64().filter(|_| count.is_integer());
        let whole = whole.ok_or("time needs a whole number of at most 64 bits: use round()")?;

        let of = LogicalType::Timestamp(unit);
        Ok(Scalar::Time(whole.into(), Self { of, nanos: of.unit_ns(), kind: CountKind::Time }))
    }

    pub(super) fn of_leaf(leaf: Leaf) -> Option<Self> {
        let (count, kind) = match leaf {
            Leaf::AssignedCount(_) => return None,
            Leaf::DurationCount(unit) => {
                (Leaf::Count(LogicalType::Time(unit)), CountKind::Duration(unit))
            }
            _ => (leaf, CountKind::Time),
        };
        count.unit().map(|(of, nanos)| Self { of, nanos, kind })
    }

    pub(super) fn is_time(self) -> bool {
        self.is_usual() && self.kind == CountKind::Time
    }

    pub(super) fn is_duration(self) -> bool {
        matches!(self.kind, CountKind::Duration(_))
    }

    fn is_usual(self) -> bool {
        USUAL_UNITS_NS.contains(&self.nanos)
    }

    pub(super) fn leaf(self) -> Leaf {
        match self.kind {
            CountKind::Duration(unit) => Leaf::DurationCount(unit),
            _ => Leaf::ImpliedCount(self.of, self.nanos),
        }
    }

    /// Fails if a count of this unit cannot be added to, or compared with, one of `other`.
    pub(super) fn check_same(self, other: Self) -> Result<(), String> {
        if self.nanos == other.nanos || !self.is_usual() || !other.is_usual() {
            return Ok(());
        }
        let factor = self.nanos.max(other.nanos) / self.nanos.min(other.nanos);
        let side = if self.nanos > other.nanos { "first" } else { "second" };
        Err(format!("two times have different units: multiply the {side} by {factor}"))
    }

    /// The unit of the result of `operator`. Fails if it would add counts of different units.
    pub(super) fn of_result(
        operator: Operator,
        left: &Scalar,
        right: &Scalar,
    ) -> Result<Option<Self>, String> {
        Ok(match (operator, left.unit(), right.unit()) {
            (Operator::Add | Operator::Subtract, Some(one), Some(two)) => {
                one.check_same(two)?;
                // The operand that is most like a timestamp gives the result its type.
                let rank =
                    |it: Self| (it.kind == CountKind::Time).then_some(!it.of.is_time_of_day());
                match rank(one).cmp(&rank(two)) {
                    Ordering::Greater => Some(one),
                    Ordering::Less => Some(two),
                    Ordering::Equal if one.is_duration() => Some(one),
                    Ordering::Equal => Some(Self { kind: CountKind::Difference, ..one }),
                }
            }
            (Operator::Add | Operator::Subtract, Some(unit), None)
            | (Operator::Add, None, Some(unit)) => Some(unit),
            (_, Some(unit), _) | (_, _, Some(unit)) if unit.is_duration() => None,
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
