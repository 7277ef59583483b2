//! What both ends of Kafka's protocol do with a stream of bytes.
//!
//! [`Receive`] cuts frames out of what was read, for whoever listens and for whoever asks.
//! [`Connection`] is a connection that this process opened: requests out, answers in, versions agreed.
//! [`Peer`] is another node, with a connection when one is needed.
//!
//! [`https`] asks others over HTTP, for small documents and with what they are to take.
//!
//! [`protected`] has every connection that is opened go through TLS and a login; [`tls`] is for both
//! sides.
//!
//! Nothing here decides whether a request is repeated or who is asked next.

mod connection;
pub mod https;
mod login;
mod peer;
mod protected;
mod receive;
mod task;
pub mod timer;
pub mod tls;

pub use keld_wire::FrameError;

pub use connection::{CallError, Connection, ConnectionSettings};
pub use peer::{Peer, PeerError};
pub use protected::{protected, protected_later};
pub use receive::Receive;
