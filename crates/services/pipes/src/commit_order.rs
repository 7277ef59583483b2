//! Numbers a source's change events, so that a sink can restore their order across topics.
//!
//! A *unit* is one or more whole transactions of the source database, or a part of a snapshot. The
//! source stores its [`OrderCounter`] with its records, which tells sinks which units are complete.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use crate::change_event::ORDER;
use crate::change_event::{ChangeEvent, source_lsn};
use crate::json_text::write_integer;
use crate::pipe::{Setting, SettingType};
use crate::pipe_record::Item;
use crate::postgres::OLD_KEY;

/// The setting with which a CDC source numbers its records.
pub const TRANSACTIONS: Setting = Setting {
    name: "transactions",
    default: Some("true"),
    form: SettingType::Word(&["true", "false"]),
    about: "whether records get the header __keld.order, which a sink with sink.transactions=true needs",
};

/// The key under which a source stores its [`OrderCounter`] among its positions.
pub const COUNTER_KEY: &str = "order";

/// The number that a source gives its next record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OrderCounter {
    /// The first unit that is not complete.
    pub unit: i64,
    index: i64,
}

impl OrderCounter {
    /// A counter that starts after the units of any earlier source of the same topics.
    pub fn new(now_ms: i64) -> Self {
        Self { unit: now_ms.saturating_mul(1000), index: 0 }
    }

    /// Adds the header [`ORDER`] to `items`. If `boundary` is given, a transaction ends after that
    /// many of them, and so does the current unit.
    pub fn number(&mut self, items: &mut [Item], boundary: Option<usize>) {
        let (whole, open) = items.split_at_mut(boundary.unwrap_or(0).min(items.len()));
        self.append(whole);
        if boundary.is_some() && self.index > 0 {
            *self = Self { unit: self.unit + 1, index: 0 };
        }
        self.append(open);
    }

    fn append(&mut self, items: &mut [Item]) {
        let mut number = format!("{}.", self.unit).into_bytes();
        let unit_length = number.len();
        for item in items {
            number.truncate(unit_length);
            write_integer(&mut number, self.index);
            // Most events get no other header, and a vector would grow to four.
            item.headers.reserve_exact(1);
            item.headers.push((ORDER.into(), Some(Bytes::copy_from_slice(&number))));
            self.index += 1;
        }
    }
}

/// The place of a record among all records of its source.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RecordOrder {
    /// The record lacks the header [`ORDER`], so its transaction is unknown.
    Estimated {
        /// The record's timestamp.
        time_ms: i64,
        /// The position of the change in the WAL.
        lsn: Option<i64>,
        /// Whether it is the insert event of a key change, which follows the delete event.
        has_old_key: bool,
    },
    /// The record has the header [`ORDER`].
    Numbered {
        /// The record's unit.
        unit: i64,
        /// The record's index in the unit.
        index: i64,
    },
}

impl RecordOrder {
    /// Reads the order of a consumed record.
    pub fn of(item: &Item) -> Self {
        Self::numbered(item).unwrap_or_else(|| {
            let value = item.bytes().and_then(|bytes| serde_json::from_slice(&bytes).ok());
            Self::Estimated {
                time_ms: item.timestamp_ms,
                lsn: value.and_then(|value| source_lsn(&ChangeEvent::new(value).source)),
                has_old_key: item.header(OLD_KEY.as_bytes()).is_some(),
            }
        })
    }

    /// Reads the header [`ORDER`].
    pub fn numbered(item: &Item) -> Option<Self> {
        let header = std::str::from_utf8(item.header(ORDER.as_bytes())?).ok()?;
        let (unit, index) = header.split_once('.')?;
        Some(Self::Numbered { unit: unit.parse().ok()?, index: index.parse().ok()? })
    }

    /// The record's unit, if it is known.
    pub fn unit(self) -> Option<i64> {
        match self {
            Self::Estimated { .. } => None,
            Self::Numbered { unit, .. } => Some(unit),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_stays_open_until_its_transaction_ends() {
        let mut counter = OrderCounter::new(1);
        let mut orders = vec![RecordOrder::of(&Item { timestamp_ms: 5000, ..Item::default() })];
        for (count, boundary, open_unit) in
            [(3, Some(2), 1001), (2, None, 1001), (0, Some(0), 1002), (0, Some(0), 1002)]
        {
            let mut items = vec![Item::default(); count];
            counter.number(&mut items, boundary);
            orders.extend(items.iter().map(RecordOrder::of));
            assert_eq!(counter.unit, open_unit);
        }

        assert!(orders.is_sorted_by(|one, next| one < next), "{orders:?}");
        let units: Vec<i64> = orders.iter().map(|order| order.unit().unwrap_or(0)).collect();
        assert_eq!(units, [0, 1000, 1000, 1001, 1001, 1001]);
    }
}
