//! Window definitions for aggregations and joins.
//!
//! Windows use record timestamps, in Unix milliseconds. The grace period is how long after a
//! window's end late records are still accepted. It has no default, because it depends on the data.

use crate::serdes::{BadData, Data};
use serde_json::{Value, json};
use std::time::Duration;

/// A time window, in Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Window {
    /// The window's start in Unix milliseconds, inclusive.
    pub start: i64,
    /// The window's end in Unix milliseconds: exclusive for [`Windows::Tumbling`] and
    /// [`Windows::Hopping`], inclusive for [`Windows::Sliding`] and [`Sessions`].
    pub end: i64,
}

/// A key with its window. Serialized like a Kafka Streams session key: key, end, start.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Windowed<K> {
    /// The record key.
    pub key: K,
    /// The window that the key belongs to.
    pub window: Window,
}

impl<K: Data> Data for Windowed<K> {
    fn format_name() -> String {
        format!("window of {}", K::format_name())
    }

    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        self.key.write(bytes)?;
        bytes.extend_from_slice(&self.window.end.to_be_bytes());
        bytes.extend_from_slice(&self.window.start.to_be_bytes());
        Ok(())
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        let cut = || BadData::new("the windowed key is truncated");
        let (rest, start) = bytes.split_last_chunk::<8>().ok_or_else(cut)?;
        let (key, end) = rest.split_last_chunk::<8>().ok_or_else(cut)?;
        let window = Window { start: i64::from_be_bytes(*start), end: i64::from_be_bytes(*end) };
        Ok(Self { key: K::read(key)?, window })
    }

    fn to_json(&self) -> Result<Value, BadData> {
        let Window { start, end } = self.window;
        Ok(json!({ "key": self.key.to_json()?, "start": start, "end": end }))
    }

    fn of_json(json: &Value) -> Result<Self, BadData> {
        let time = |name: &str| json[name].as_i64().ok_or_else(|| BadData::new("it has no window"));
        let window = Window { start: time("start")?, end: time("end")? };
        Ok(Self { key: K::of_json(&json["key"])?, window })
    }
}

/// The time windows of a windowed aggregation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Windows {
    /// Fixed-size windows that do not overlap. Each record is in exactly one.
    Tumbling {
        /// The length of each window.
        size: Duration,
        /// How long after a window's end late records are accepted.
        grace: Duration,
    },
    /// Fixed-size windows that start every `advance`. They overlap if `size` is larger.
    Hopping {
        /// The length of each window.
        size: Duration,
        /// The interval between window starts.
        advance: Duration,
        /// How long after a window's end late records are accepted.
        grace: Duration,
    },
    /// Sliding time windows: there is one window for each distinct set of records whose timestamps
    /// are at most `difference` apart.
    Sliding {
        /// The maximum difference between the timestamps of two records in the same sliding window.
        difference: Duration,
        /// How long after a window's end late records are accepted.
        grace: Duration,
    },
}

/// Session windows, which last as long as records of a key keep arriving.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sessions {
    /// The inactivity gap that ends a session.
    pub gap: Duration,
    /// How long late records are still accepted for a session after its inactivity gap has passed.
    pub grace: Duration,
}

/// The window of a stream-stream join: records match if their keys are equal and their timestamps
/// are close.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JoinWindows {
    /// How much earlier than a record of the join's left stream a matching record of the right
    /// stream may be.
    pub before: Duration,
    /// How much later than a record of the join's left stream a matching record of the right stream
    /// may be.
    pub after: Duration,
    /// How long after the join window late records are accepted.
    pub grace: Duration,
}

/// The size, advance interval and grace period of tumbling or hopping time windows, in
/// milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fixed {
    pub(crate) size: i64,
    pub(crate) advance: i64,
    pub(crate) grace: i64,
}

impl Fixed {
    /// Returns the windows that contain the timestamp `time`, earliest first. No window starts
    /// before the Unix epoch.
    pub(crate) fn at(self, time: i64) -> impl Iterator<Item = Window> {
        let first = (time - self.size + self.advance).max(0) / self.advance * self.advance;
        let starts = (0..).map(move |number| first.saturating_add(self.advance * number));
        let starts = starts.take_while(move |start| *start <= time);
        starts.map(move |start| Window { start, end: start.saturating_add(self.size) })
    }
}

/// Converts a duration to milliseconds.
pub(crate) fn millis(duration: Duration) -> i64 {
    // Capped at a quarter of the range, so that adding a few durations to a timestamp cannot
    // overflow.
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).min(i64::MAX / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_belongs_to_every_window_that_covers_it() {
        let starts = |size, advance, time| -> Vec<i64> {
            Fixed { size, advance, grace: 0 }.at(time).map(|window| window.start).collect()
        };
        assert_eq!(starts(10, 10, 9), [0]);
        assert_eq!(starts(10, 10, 10), [10]);
        assert_eq!(starts(10, 5, 12), [5, 10]);
        assert_eq!(starts(10, 5, 3), [0]);
        assert_eq!(starts(10, 3, 11), [3, 6, 9]);
    }

    #[test]
    fn a_windowed_key_round_trips() {
        let key = Windowed { key: "a".to_owned(), window: Window { start: 1, end: 2 } };
        let bytes = crate::serdes::encode(&key).expect("written");
        assert_eq!(bytes, b"a\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01");
        assert_eq!(Windowed::read(&bytes), Ok(key));
        assert!(Windowed::<String>::read(&bytes[2..]).is_err());
    }
}
