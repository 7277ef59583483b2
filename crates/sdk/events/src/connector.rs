//! Connects to a name by the rules of `docs/design/network-faults.md`, without an async runtime.
//!
//! Look-ups run on their own thread, and only the first one is waited for. The last good addresses
//! are kept while the resolver fails, and the one that worked is tried first.

use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::thread::{self, JoinHandle};
use std::time::Duration;

type Addresses = io::Result<Vec<SocketAddr>>;

/// The first timeout for each of several addresses, so that a silent one delays the others briefly.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct Connector {
    name: String,
    resolve: fn(&str) -> Addresses,
    addresses: Vec<SocketAddr>,
    last_used: Option<SocketAddr>,
    lookup: Option<JoinHandle<Addresses>>,
}

impl Connector {
    /// `name` is `host:port`.
    pub(crate) fn new(name: String) -> Self {
        Self {
            name,
            resolve: |name| Ok(name.to_socket_addrs()?.collect()),
            addresses: Vec::new(),
            last_used: None,
            lookup: None,
        }
    }

    pub(crate) fn connect(&mut self, timeout: Duration) -> io::Result<TcpStream> {
        self.refresh()?;
        self.addresses.sort_by_key(|address| Some(*address) != self.last_used);

        let brief = (self.addresses.len() > 1).then_some(timeout.min(NEXT_ADDRESS_DELAY));
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
        for timeout in brief.into_iter().chain([timeout]) {
            for address in &self.addresses {
                match TcpStream::connect_timeout(address, timeout) {
                    Ok(stream) => {
                        self.last_used = Some(*address);
                        return Ok(stream);
                    }
                    Err(error) => failure = error,
                }
            }
        }
        Err(failure)
    }

    /// Takes the result of the last look-up if it has ended, and starts the next.
    #[allow(clippy::disallowed_methods, reason = "applications have no `Env`")]
    fn refresh(&mut self) -> io::Result<()> {
        if self.addresses.is_empty() || self.name.parse::<SocketAddr>().is_ok() {
            self.addresses = (self.resolve)(&self.name)?;
            return Ok(());
        }

        let ended = self.lookup.take_if(|lookup| lookup.is_finished());
        if let Some(Ok(Ok(addresses))) = ended.map(JoinHandle::join) {
            self.addresses = addresses;
        }
        if self.lookup.is_none() {
            let name = self.name.clone();
            let resolve = self.resolve;
            let builder = thread::Builder::new().name("keld-events-dns".to_owned());
            self.lookup = builder.spawn(move || resolve(&name)).ok();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn known_addresses_outlast_a_resolver_that_hangs() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let mut connector = Connector::new(format!("port-{}", address.port()));
        // Nothing can listen on port 0.
        connector.resolve = |name| {
            let port: u16 = name.trim_start_matches("port-").parse().unwrap();
            Ok([0, port].map(|port| SocketAddr::from(([127, 0, 0, 1], port))).to_vec())
        };

        for _ in 0..3 {
            let stream = connector.connect(Duration::from_secs(60)).unwrap();
            assert_eq!(stream.peer_addr().unwrap(), address);
            connector.resolve = |_| loop {
                thread::park();
            };
        }
        assert_eq!(connector.addresses[0], address);
    }
}
