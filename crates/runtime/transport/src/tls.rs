//! TLS around a stream: [`TlsAcceptor`] for those who connect, [`TlsConnector`] for connections that
//! this process opens. What comes out is a [`Stream`](keld_env::Stream) again.
//!
//! Certificates and keys are looked at again before a handshake, once a second at most: a renewed file
//! holds from the next connection on, and one that cannot be read leaves the old ones in place.
//! Sessions are not resumed: who shows a certificate shows it each time.

mod acceptor;
mod connector;
mod material;
mod records;
mod refused;
mod renewed;
mod stream;
mod terms;

pub use acceptor::TlsAcceptor;
pub use connector::TlsConnector;
pub use refused::{InvalidProtection, Refused};
pub use stream::TlsStream;

#[cfg(test)]
mod tests;
