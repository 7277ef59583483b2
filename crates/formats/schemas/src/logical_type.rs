//! The kinds of dates and times that a format carries as a count, with their units.

/// The unit of a time or a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeUnit {
    /// Milliseconds.
    Millis,
    /// Microseconds.
    Micros,
    /// Nanoseconds.
    Nanos,
}

/// The meaning of a count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogicalType {
    /// Days since the epoch.
    Date,
    /// The time since midnight.
    Time(TimeUnit),
    /// The time since the epoch, in UTC.
    Timestamp(TimeUnit),
    /// The time since the epoch, without a time zone.
    LocalTimestamp(TimeUnit),
}

/// Converts a count of `from_ns` nanoseconds to one of `to_ns`. `None` if that would round or overflow.
pub fn convert_count(count: i64, from_ns: i64, to_ns: i64) -> Option<i64> {
    let nanos = i128::from(count) * i128::from(from_ns);
    let is_exact = nanos.checked_rem(to_ns.into())? == 0;
    i64::try_from(nanos / i128::from(to_ns)).ok().filter(|_| is_exact)
}

impl TimeUnit {
    /// Converts a count of this unit to microseconds, rounding down. `None` if that overflows.
    pub fn microseconds(self, count: i64) -> Option<i64> {
        match self {
            Self::Millis => count.checked_mul(1000),
            Self::Micros => Some(count),
            Self::Nanos => Some(count.div_euclid(1000)),
        }
    }
}

impl LogicalType {
    /// Whether this counts from midnight instead of the epoch.
    pub fn is_time_of_day(self) -> bool {
        matches!(self, Self::Time(_))
    }

    /// The nanoseconds in one unit.
    pub fn unit_ns(self) -> i64 {
        match self {
            Self::Date => 86_400_000_000_000,
            Self::Time(unit) | Self::Timestamp(unit) | Self::LocalTimestamp(unit) => match unit {
                TimeUnit::Millis => 1_000_000,
                TimeUnit::Micros => 1000,
                TimeUnit::Nanos => 1,
            },
        }
    }
}
