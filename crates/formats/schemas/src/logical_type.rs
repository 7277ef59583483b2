//! The meaning of values that a format carries as plain numbers and bytes: times with their unit,
//! and decimals. Avro's logical types and the type names of Kafka Connect and Debezium map to it.

use serde_json::Value;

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

/// The meaning of a number or a sequence of bytes.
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
    /// The bytes of an unscaled integer, with its scale.
    Decimal(i64),
    /// Debezium's record with the fields `scale` and `value`.
    VariableScaleDecimal,
    /// Binary data.
    Bytes,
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

    /// The nanoseconds in one unit of a date, a time or a timestamp.
    pub fn unit_ns(self) -> Option<i128> {
        match self {
            Self::Date => Some(86_400_000_000_000),
            Self::Time(unit) | Self::Timestamp(unit) | Self::LocalTimestamp(unit) => match unit {
                TimeUnit::Millis => Some(1_000_000),
                TimeUnit::Micros => Some(1000),
                TimeUnit::Nanos => Some(1),
            },
            _ => None,
        }
    }

    /// The type that a schema of Kafka Connect's `JsonConverter` names.
    pub fn of_connect(schema: &Value) -> Option<Self> {
        match schema["name"].as_str()? {
            "org.apache.kafka.connect.data.Decimal" => {
                schema["parameters"]["scale"].as_str()?.parse().ok().map(Self::Decimal)
            }
            name => Self::of_connect_name(name),
        }
    }

    /// The type of a name such as `io.debezium.time.MicroTime`, which Avro has in `connect.name`.
    pub fn of_connect_name(name: &str) -> Option<Self> {
        let packages = ["org.apache.kafka.connect.data.", "io.debezium.time.", "io.debezium.data."];
        Self::of_unqualified_name(packages.into_iter().find_map(|it| name.strip_prefix(it))?)
    }

    /// Like [`Self::of_connect_name`], for the name without its package.
    pub fn of_unqualified_name(name: &str) -> Option<Self> {
        Some(match name {
            "Date" => Self::Date,
            "Time" => Self::Time(TimeUnit::Millis),
            "MicroTime" => Self::Time(TimeUnit::Micros),
            "NanoTime" => Self::Time(TimeUnit::Nanos),
            "Timestamp" => Self::LocalTimestamp(TimeUnit::Millis),
            "MicroTimestamp" => Self::LocalTimestamp(TimeUnit::Micros),
            "NanoTimestamp" => Self::LocalTimestamp(TimeUnit::Nanos),
            "VariableScaleDecimal" => Self::VariableScaleDecimal,
            _ => return None,
        })
    }
}
