//! Listeners, connections, frames, ordered answers and limits.
//!
//! A [`Server`] reads frames, hands each to a [`RequestHandler`] on the thread that read it, and
//! writes the answers in the order of the requests. It knows nothing of what is in a frame but the
//! API key, which decides what may be in flight together, and who may move to another worker.

mod connection;
mod counts;
mod descriptors;
mod frame;
mod gate;
mod handler;
mod limits;
mod memory;
mod output;
mod pace;
mod phase;
mod quiet;
mod server;
mod session;
mod stats;
mod visit;

pub use frame::{Frame, Part};
pub use gate::{Arrival, Gate};
pub use handler::{Answer, LATE, Outcome, RequestHandler};
pub use limits::{Limits, ListenerLimits};
pub use memory::Account;
pub use server::{Bound, ListenerSpec, Server};
pub use session::{ClientSoftware, Session};
pub use stats::ServerStats;
