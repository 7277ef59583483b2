//! Consumer isolation levels.

/// The isolation level of a Fetch or ListOffsets request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum IsolationLevel {
    /// Isolation level 0: the consumer reads up to the high watermark.
    #[default]
    ReadUncommitted,
    /// Isolation level 1: the consumer reads up to the last stable offset, and receives the list of
    /// aborted transactions.
    ReadCommitted,
}

impl IsolationLevel {
    /// Converts the `isolation_level` field of a request. Returns `None` for anything but 0 and 1.
    pub const fn from_i8(level: i8) -> Option<Self> {
        match level {
            0 => Some(Self::ReadUncommitted),
            1 => Some(Self::ReadCommitted),
            _ => None,
        }
    }
}
