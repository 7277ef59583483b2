//! The broker's network layer: listeners, connections, framing, response ordering and limits.
//!
//! A [`Server`] reads request frames, passes each to a [`RequestHandler`] on the thread that read
//! it, and writes the responses in request order. It inspects only the API key, which determines
//! whether requests can be pipelined and whether the connection can migrate to another worker.

mod client_identity;
mod connection;
mod connection_counts;
mod connection_rate;
mod file_descriptors;
mod frame;
mod handler;
mod handshake;
mod idle_connections;
mod limits;
mod memory_pool;
mod send_queue;
mod server;
mod shutdown;
mod stats;
mod worker_affinity;

pub use client_identity::{ClaimedAddress, ClientSoftware, Session};
pub use frame::{Frame, Part};
pub use handler::{HandlerResponse, LATE, Outcome, RequestHandler};
pub use handshake::{ConnectionHandshake, PendingConnection};
pub use limits::{Limits, ListenerLimits};
pub use memory_pool::Account;
pub use server::{BoundListener, ListenerSpec, Server};
pub use stats::ServerStats;
