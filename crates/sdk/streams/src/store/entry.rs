//! What a store keeps by a key, and by which time that is found and grows old.

use super::keys::{Raw, session_of, window_of};

/// A value and its time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) time: i64,
    pub(crate) value: Raw,
}

/// By which time entries are found and grow old.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The entry's own; if `kept` is set, those that have not changed for so long are dropped.
    Keys { kept: Option<i64> },
    /// The start in the key; those that began so long ago are dropped.
    Windows { retention: i64 },
    /// The end in the key; those that ended so long ago are dropped.
    Sessions { retention: i64 },
    /// The entry's own; it is never dropped.
    Buffer,
}

impl Kind {
    /// How long entries are kept.
    pub(crate) fn retention(self) -> Option<i64> {
        match self {
            Self::Keys { kept } => kept,
            Self::Windows { retention } | Self::Sessions { retention } => Some(retention),
            Self::Buffer => None,
        }
    }

    /// The time by which an entry is found; none where nobody asks for it.
    pub(super) fn time_of(self, key: &[u8], entry: i64) -> Option<i64> {
        match self {
            Self::Keys { kept } => kept.map(|_| entry),
            Self::Windows { .. } => window_of(key).map(|(_, start)| start),
            Self::Sessions { .. } => session_of(key).map(|(_, _, end)| end),
            Self::Buffer => Some(entry),
        }
    }
}

/// A store as its step needs it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Shape {
    pub(crate) kind: Kind,
    /// Whether it is asked for keys in their order, not just for single ones.
    pub(super) is_sorted: bool,
    /// Whether it is asked for all entries of a time. Such a store stays in memory as a whole.
    pub(super) is_timed: bool,
}

impl Shape {
    /// Of single keys.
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
