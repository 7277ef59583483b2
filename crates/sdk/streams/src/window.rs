//! Stretches of time that records are put together by.
//!
//! Times are those of records, in milliseconds since 1970. Grace is how long after a window's end late
//! records still count; there is no default, since only you know how late yours come.

use crate::data::{BadData, Data};
use serde_json::{Value, json};
use std::time::Duration;

/// A stretch of time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Window {
    /// Its first millisecond.
    pub start: i64,
    /// Its end: the first millisecond behind it for [`Windows::Tumbling`] and [`Windows::Hopping`], its
    /// last for [`Windows::Sliding`] and [`Sessions`].
    pub end: i64,
}

/// A key within a window. Its bytes are the key's, the window's end and its start, as Kafka writes
/// sessions.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Windowed<K> {
    /// The key.
    pub key: K,
    /// The window.
    pub window: Window,
}

impl<K: Data> Data for Windowed<K> {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        self.key.write(bytes)?;
        bytes.extend_from_slice(&self.window.end.to_be_bytes());
        bytes.extend_from_slice(&self.window.start.to_be_bytes());
        Ok(())
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        let cut = || BadData::new("it is too short for a key and its window");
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

/// How time is divided for a group's records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Windows {
    /// One after the other: each record is in one.
    Tumbling {
        /// How long each is.
        size: Duration,
        /// How late records may come.
        grace: Duration,
    },
    /// A new one begins each `advance`, so they overlap where `size` is longer.
    Hopping {
        /// How long each is.
        size: Duration,
        /// From the start of one to the start of the next.
        advance: Duration,
        /// How late records may come.
        grace: Duration,
    },
    /// One for each set of records that are at most `difference` apart.
    Sliding {
        /// The most that lies between two records of a window.
        difference: Duration,
        /// How late records may come.
        grace: Duration,
    },
}

/// Windows that last for as long as records of a key keep coming.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sessions {
    /// The silence that ends one.
    pub gap: Duration,
    /// How late records may come.
    pub grace: Duration,
}

/// Which records of two streams belong together: those of one key whose times are close.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JoinWindows {
    /// How much earlier than the left record the right one may be.
    pub before: Duration,
    /// How much later than the left record the right one may be.
    pub after: Duration,
    /// How late records may come.
    pub grace: Duration,
}

/// Windows of one length that begin at fixed times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fixed {
    pub(crate) size: i64,
    pub(crate) advance: i64,
    pub(crate) grace: i64,
}

impl Fixed {
    /// The windows that a time is in, earliest first. None begins before 1970.
    pub(crate) fn at(self, time: i64) -> impl Iterator<Item = Window> {
        let first = (time - self.size + self.advance).max(0) / self.advance * self.advance;
        let starts = (0..).map(move |number| first.saturating_add(self.advance * number));
        let starts = starts.take_while(move |start| *start <= time);
        starts.map(move |start| Window { start, end: start.saturating_add(self.size) })
    }
}

/// As the times of records are counted.
pub(crate) fn millis(duration: Duration) -> i64 {
    // A quarter of the range, so that sums of a time and a few of these stay within it.
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).min(i64::MAX / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_as_many_windows_as_overlap() {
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
    fn a_windowed_key_is_read_as_it_was_written() {
        let key = Windowed { key: "a".to_owned(), window: Window { start: 1, end: 2 } };
        let bytes = crate::data::encode(&key).expect("written");
        assert_eq!(bytes, b"a\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x01");
        assert_eq!(Windowed::read(&bytes), Ok(key));
        assert!(Windowed::<String>::read(&bytes[2..]).is_err());
    }
}
