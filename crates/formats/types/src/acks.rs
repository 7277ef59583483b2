//! The producer's `acks` setting.

/// The `acks` of a Produce request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequiredAcks {
    /// `acks=0`: the broker sends no response.
    None,
    /// `acks=1`: the broker responds once the leader has appended the records.
    Leader,
    /// `acks=all` (−1): the broker responds once every in-sync replica has the records.
    AllInSync,
}

impl RequiredAcks {
    /// Converts the `acks` field of a Produce request. Returns `None` for anything but −1, 0 and 1.
    pub const fn from_i16(acks: i16) -> Option<Self> {
        match acks {
            0 => Some(Self::None),
            1 => Some(Self::Leader),
            -1 => Some(Self::AllInSync),
            _ => None,
        }
    }

    /// The value in a Produce request.
    pub const fn as_i16(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Leader => 1,
            Self::AllInSync => -1,
        }
    }
}
