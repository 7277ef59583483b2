//! Decides whether a number without a unit can be written as a time in the unit of its target.
//!
//! `convert` and the sinks share this rule. It never applies to a count whose unit is known.

use std::fmt;
use std::ops::RangeInclusive;

use crate::LogicalType;

const DAY_NS: i128 = 86_400_000_000_000;

/// The years 1 to 9999, in days since the epoch.
const CALENDAR_DAYS: RangeInclusive<i128> = -719_162..=2_932_896;

/// A time of the years 1833 to 2106 falls this close to the epoch if its unit is read too fine.
const NEAR_EPOCH_DAYS: i128 = 50;

/// March 1973 in Unix seconds. A smaller count is near the epoch in every unit.
const EPOCH_COUNT_MIN: u64 = 100_000_000;

/// A number without a unit that seems to have another unit than its target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnlikelyTime {
    count: i64,
    of: LogicalType,
    unit_ns: i64,
}

impl UnlikelyTime {
    /// Fails if `count` is an unlikely time in the unit of `of`.
    #[inline]
    pub fn check(of: LogicalType, count: i64) -> Result<(), Self> {
        Self::check_in_unit(of, of.unit_ns(), count)
    }

    /// Like [`Self::check`], for a count of `unit_ns` nanoseconds, such as seconds.
    pub fn check_in_unit(of: LogicalType, unit_ns: i64, count: i64) -> Result<(), Self> {
        let nanos = i128::from(count) * i128::from(unit_ns);
        let is_unlikely = if of.is_time_of_day() {
            // PostgreSQL has 24:00:00.
            !(0..=DAY_NS).contains(&nanos)
        } else {
            nanos < CALENDAR_DAYS.start() * DAY_NS
                || nanos >= (CALENDAR_DAYS.end() + 1) * DAY_NS
                || (nanos.abs() < NEAR_EPOCH_DAYS * DAY_NS
                    && count.unsigned_abs() >= EPOCH_COUNT_MIN)
        };
        if is_unlikely { Err(Self { count, of, unit_ns }) } else { Ok(()) }
    }

    /// The next step for the user, for the field at `path`, such as `.at`.
    pub fn advice(self, path: &str) -> String {
        if self.of.is_time_of_day() {
            return format!("multiply or divide {path} with `compute`");
        }

        // The example has the first unit in which the number is likely.
        let units = [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1000), ("ns", 1)];
        let likely =
            units.iter().find(|(_, unit)| Self::check_in_unit(self.of, *unit, self.count).is_ok());
        let unit = likely.map_or("ms", |(name, _)| name);
        format!(
            "name its unit (s, ms, us or ns) with the step `compute {path} = time({path}, '{unit}')`"
        )
    }
}

impl fmt::Display for UnlikelyTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = match self.unit_ns {
            1 => "nanoseconds",
            1000 => "microseconds",
            1_000_000 => "milliseconds",
            1_000_000_000 => "seconds",
            _ => "days",
        };
        write!(f, "{} has no unit, and is an unlikely time in {unit}", self.count)
    }
}

impl std::error::Error for UnlikelyTime {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TimeUnit;

    const MICROS: LogicalType = LogicalType::Timestamp(TimeUnit::Micros);

    #[test]
    fn a_time_is_likely_only_in_its_own_unit() {
        let units = [1_000_000_000, 1_000_000, 1000, 1];
        for seconds in [-631_152_000_i64, 946_684_800, 1_777_593_600, 4_102_444_800] {
            for own in units {
                let count = seconds * (1_000_000_000 / own);
                for unit in units {
                    let checked = UnlikelyTime::check_in_unit(MICROS, unit, count);
                    assert_eq!(checked.is_ok(), unit == own, "{count} in {unit} ns");
                }
            }
        }
    }

    #[test]
    fn the_epoch_and_a_birthday_in_1970_are_likely() {
        for count in [0, 1_000_000, 150 * 86_400_000_000] {
            assert_eq!(UnlikelyTime::check(MICROS, count), Ok(()));
        }
    }

    #[test]
    fn the_advice_has_the_likely_unit() {
        let unlikely = UnlikelyTime::check(MICROS, 1_777_593_600_000).expect_err("January 1970");
        assert!(unlikely.to_string().ends_with("an unlikely time in microseconds"));
        assert!(unlikely.advice(".at").ends_with("`compute .at = time(.at, 'ms')`"));
    }
}
