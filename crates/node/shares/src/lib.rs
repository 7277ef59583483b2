//! One partition as one share group reads it: which records members have, how often each was
//! delivered, what became of it, and what of that is to be written down.
//!
//! A [`SharePartition`] is told what stands in the log, what members ask and say, the time, and what
//! became of its writes. It answers with the records that a member gets and with the state to write
//! ([`Write`]); an acknowledgement counts when that is written, and its answer waits until then.
//! It knows no log, no coordinator and no clock: `crates/node/broker/src/shares` joins it to them.

mod acknowledge;
mod acquire;
mod each;
mod partition;
mod record;
mod rules;
mod turns;
mod window;
mod write;
mod writes;

#[cfg(test)]
mod tests;

pub use acknowledge::{AcknowledgeType, Acknowledged, Refused};
pub use acquire::{Acquired, Batch, Holds, Wanted};
pub use each::Single;
pub use partition::{Departure, InvalidState, SharePartition};
pub use record::{Cause, DeliveryState};
pub use rules::Rules;
pub use writes::{DeadLetter, StateBatch, Ticket, Write};
