//! The state of a record in a share group.
//!
//! ```text
//! Available ──acquired──▶ Acquired ──said what became of it──▶ Settling ──written──▶ Acknowledged
//!     ▲                      │  ▲                                 │ │                 Archived
//!     │                      │  └────────────not written──────────┘ │                 Available
//!     └──lock ended, left────┘                                      └──────────────▶ Dying ──▶ Archived
//! ```

use keld_types::MemberId;
use std::time::Duration;

/// When a record may be had that waits for another one of its key.
pub(crate) const LATER: Duration = Duration::MAX;

/// How a record's state is written down, by Kafka's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DeliveryState {
    /// 0
    Available,
    /// 2
    Acknowledged,
    /// 3: its dead letter is to be written.
    Archiving,
    /// 4
    Archived,
}

impl DeliveryState {
    /// The number.
    pub const fn id(self) -> i8 {
        match self {
            Self::Available => 0,
            Self::Acknowledged => 2,
            Self::Archiving => 3,
            Self::Archived => 4,
        }
    }

    /// The state of a number. Who had an acquired record (1) has lost it by the time this is read.
    pub const fn from_id(id: i8) -> Option<Self> {
        match id {
            0 | 1 => Some(Self::Available),
            2 => Some(Self::Acknowledged),
            3 => Some(Self::Archiving),
            4 => Some(Self::Archived),
            _unknown => None,
        }
    }

    pub(crate) const fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Why a record is given up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// A member rejected it.
    Rejected,
    /// It was delivered as often as may be.
    DeliveredTooOften,
}

/// Who has a record, and for how long.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Lock {
    pub(crate) member: MemberId,
    pub(crate) until: Duration,
}

/// What a record becomes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    Available,
    Acknowledged,
    Archived,
    Dying(Cause),
}

impl Outcome {
    pub(crate) const fn delivery_state(self) -> DeliveryState {
        match self {
            Self::Available => DeliveryState::Available,
            Self::Acknowledged => DeliveryState::Acknowledged,
            Self::Archived => DeliveryState::Archived,
            Self::Dying(_) => DeliveryState::Archiving,
        }
    }
}

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// A member may get it, from a time on.
    Available {
        from: Duration,
    },
    /// A member has it.
    Acquired(Lock),
    /// The member said what became of it, and that is being written.
    Settling {
        lock: Lock,
        outcome: Outcome,
        write: u64,
    },
    /// It is given up, and its dead letter is to be written.
    Dying(Cause),
    Acknowledged,
    Archived,
}

/// A record, or many beside each other that are alike.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    /// How often it was delivered.
    pub(crate) deliveries: i16,
    pub(crate) state: State,
}

impl Record {
    /// One that nobody has had.
    pub(crate) const FRESH: Self =
        Self { deliveries: 0, state: State::Available { from: Duration::ZERO } };
    /// A place in the log without a record for members.
    pub(crate) const NOTHING: Self = Self { deliveries: 0, state: State::Archived };

    /// Something may still become of it.
    pub(crate) const fn is_outstanding(&self) -> bool {
        !matches!(self.state, State::Acknowledged | State::Archived)
    }

    /// A member has it, or has just said what became of it.
    pub(crate) const fn is_with_member(&self) -> bool {
        matches!(self.state, State::Acquired(_) | State::Settling { .. })
    }

    /// Its state as it stands written once this write is.
    pub(crate) const fn written_state(&self) -> DeliveryState {
        match &self.state {
            State::Available { .. } | State::Acquired(_) => DeliveryState::Available,
            State::Settling { outcome, .. } => outcome.delivery_state(),
            State::Dying(_) => DeliveryState::Archiving,
            State::Acknowledged => DeliveryState::Acknowledged,
            State::Archived => DeliveryState::Archived,
        }
    }

    /// Takes an outcome.
    pub(crate) fn become_(&mut self, outcome: Outcome, available_from: Duration) {
        self.state = match outcome {
            Outcome::Available => State::Available { from: available_from },
            Outcome::Acknowledged => State::Acknowledged,
            Outcome::Archived => State::Archived,
            Outcome::Dying(cause) => State::Dying(cause),
        };
    }
}
