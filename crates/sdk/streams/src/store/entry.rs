//! Store entries, and the store kinds that determine how entries are indexed and expired.

use super::key_layout::{Raw, session_of, window_of};

/// A serialized value and its timestamp.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) time: i64,
    pub(crate) value: Raw,
}

/// The kind of a state store: key-value, window, session or suppression buffer. It determines which
/// timestamp of an entry is used for expiry and for scans by time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A key-value store, which expires entries by their own timestamps. `kept` is an optional TTL
    /// in milliseconds.
    Keys { kept: Option<i64> },
    /// A window store, which expires entries by the window start in their keys. `retention` is in
    /// milliseconds.
    Windows { retention: i64 },
    /// A session store, which expires entries by the session end in their keys. `retention` is in
    /// milliseconds.
    Sessions { retention: i64 },
    /// The buffer of a `suppress` operator, which indexes entries by their own timestamps. Entries
    /// never expire.
    Buffer,
}

impl Kind {
    /// How long a state store of this kind retains its entries, in milliseconds. `None` if they
    /// never expire.
    pub(crate) fn retention(self) -> Option<i64> {
        match self {
            Self::Keys { kept } => kept,
            Self::Windows { retention } | Self::Sessions { retention } => Some(retention),
            Self::Buffer => None,
        }
    }

    /// Returns the timestamp of the record that wrote an entry, from which a restore derives stream
    /// time. The `time` of a suppressed update is the start of its wait, which can be in the future,
    /// so the record's timestamp is read from the value: 4 bytes of length, then 8 of timestamp.
    pub(super) fn record_time(self, time: i64, value: &[u8]) -> i64 {
        match self {
            Self::Buffer => {
                let bytes = value.get(4..).and_then(<[u8]>::first_chunk);
                bytes.map_or(-1, |bytes| i64::from_be_bytes(*bytes))
            }
            Self::Keys { .. } | Self::Windows { .. } | Self::Sessions { .. } => time,
        }
    }

    /// Returns the timestamp by which a state store indexes and expires an entry. For a window or
    /// session store, it is read from the entry's `key`. Otherwise it is `entry`, the entry's own
    /// timestamp. Returns `None` for a key-value store without a TTL.
    pub(super) fn time_of(self, key: &[u8], entry: i64) -> Option<i64> {
        match self {
            Self::Keys { kept } => kept.map(|_| entry),
            Self::Windows { .. } => window_of(key).map(|(_, start)| start),
            Self::Sessions { .. } => session_of(key).map(|(_, _, end)| end),
            Self::Buffer => Some(entry),
        }
    }
}

/// A store's kind and the access patterns that its operator needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct StoreOptions {
    pub(crate) kind: Kind,
    /// Whether the state store must keep its keys sorted, because its operator scans key ranges.
    pub(super) is_sorted: bool,
    /// Whether the state store needs an index by timestamp, because its operator scans entries by
    /// time. Such a store stays entirely in memory.
    pub(super) is_timed: bool,
}

impl StoreOptions {
    /// Creates the options of a store that needs only point lookups.
    pub(crate) fn new(kind: Kind) -> Self {
        Self { kind, is_sorted: false, is_timed: matches!(kind, Kind::Buffer) }
    }

    pub(crate) fn sorted(self) -> Self {
        Self { is_sorted: true, ..self }
    }

    pub(crate) fn timed(self, is_timed: bool) -> Self {
        Self { is_timed: self.is_timed || is_timed, ..self }
    }
}
