//! The audit log: who did what, to what, from where, and whether he might.
//!
//! Whoever has something to tell goes on at once: events wait in memory, up to a bound, for those who
//! write them down ([`AuditLog::next`]). What finds no room there is counted, and the log itself says
//! how much it lacks. Where nobody wants the log there is no [`AuditLog`], and nothing is looked at.

mod changes;
mod event;
mod log;
mod trail;
mod watched;

pub(crate) use changes::is_change;
pub(crate) use event::Caller;
pub use log::AuditLog;
pub use trail::{AuditBatch, AuditPlace};
pub(crate) use watched::{Account, Watched};
