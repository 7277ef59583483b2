//! Lends a process's authenticated broker connections to a `keld-sql` child process.
//!
//! The console's callers may have no password to pass on, so the child gets no credentials. It
//! connects to a loopback port instead, and the parent relays each connection to a broker that it
//! has authenticated to as the caller. A connection starts with one line: `SECRET HOST PORT`.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use keld_env::os::OsNetwork;
use keld_env::{Address, BoxFuture, Env, Listener, Network, Stream};
use keld_transport::timer;
use ring::digest::{SHA256, digest};

/// The environment variable that holds a tunnel's `PORT:SECRET`. Unlike an argument, other users
/// cannot read it.
pub const VARIABLE: &str = "KELD_SQL_TUNNEL";

const LOOPBACK: &str = "127.0.0.1";
const FIRST_LINE_BYTES_MAX: usize = 512;
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(5);

/// A query opens one connection per broker and parallel scan.
const CONNECTIONS_MAX: usize = 512;
const RELAY_BUFFER_BYTES: usize = 64 << 10;

/// The parent's end of a tunnel.
#[derive(Debug)]
pub struct Tunnel {
    listener: Box<dyn Listener>,
    secret: String,
}

/// The child's end of a tunnel: a network that reaches brokers through the parent.
#[derive(Clone, Debug)]
pub struct TunnelNetwork {
    port: u16,
    secret: String,
}

/// The bytes that have been read from one side of a relay and not yet written to the other.
struct RelayBuffer {
    bytes: Vec<u8>,
    pending: std::ops::Range<usize>,
}

impl Tunnel {
    /// Listens on a free loopback port. `secret` must be unpredictable and contain no space.
    pub async fn open(secret: String) -> io::Result<Self> {
        let listener =
            OsNetwork.listen(Address { host: LOOPBACK.to_owned(), port: 0 }, 128).await?;
        Ok(Self { listener, secret })
    }

    /// The value of [`VARIABLE`] for the child.
    pub fn variable(&self) -> String {
        format!("{}:{}", self.listener.local_address().port(), self.secret)
    }

    /// Relays connections through the network of `brokers` until accepting one fails. Dropping the
    /// future closes all of them.
    pub async fn serve(mut self, brokers: &Env) -> io::Error {
        let mut relays = FuturesUnordered::new();
        loop {
            let accept = poll_fn(|context| self.listener.poll_accept(context));
            let accepted: io::Result<(Box<dyn Stream>, SocketAddr)> = tokio::select! {
                accepted = accept, if relays.len() < CONNECTIONS_MAX => accepted,
                // The child sees a failed relay as a closed connection, and reports that.
                Some(_ended) = relays.next() => continue,
            };
            match accepted {
                Ok((child, _)) => relays.push(relay(child, self.secret.clone(), brokers.clone())),
                Err(error) => return error,
            }
        }
    }
}

impl TunnelNetwork {
    /// Parses the value of [`VARIABLE`].
    pub fn parse(variable: &str) -> Option<Arc<dyn Network>> {
        let (port, secret) = variable.split_once(':')?;
        Some(Arc::new(Self { port: port.parse().ok()?, secret: secret.to_owned() }))
    }
}

impl Network for TunnelNetwork {
    fn listen(&self, _address: Address, _backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn connect(&self, Address { host, port }: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        let first_line = format!("{} {host} {port}\n", self.secret);
        let connecting = OsNetwork.connect(Address { host: LOOPBACK.to_owned(), port: self.port });
        Box::pin(async move {
            let mut stream = connecting.await?;
            stream.write_all(first_line.as_bytes()).await?;
            Ok(stream)
        })
    }
}

async fn relay(mut child: Box<dyn Stream>, secret: String, brokers: Env) -> io::Result<()> {
    let clock = &*brokers.clock;
    let deadline = clock.monotonic() + FIRST_LINE_TIMEOUT;
    let target = timer::until(clock, deadline, read_target(&mut *child, &secret)).await;
    let target = target.map_err(|_| io::ErrorKind::TimedOut)??;
    let mut broker = brokers.network.connect(target).await?;
    let (mut requests, mut responses) = (RelayBuffer::new(), RelayBuffer::new());
    poll_fn(|context| match requests.poll_copy(context, &mut *child, &mut *broker) {
        Poll::Pending => responses.poll_copy(context, &mut *broker, &mut *child),
        ended => ended,
    })
    .await
}

/// Reads a connection's first line, byte by byte so that the request behind it stays unread.
async fn read_target(child: &mut dyn Stream, secret: &str) -> io::Result<Address> {
    let (mut line, mut byte) = (Vec::new(), [0]);
    while line.len() < FIRST_LINE_BYTES_MAX
        && poll_fn(|context| child.poll_read(context, &mut byte)).await? == 1
        && byte != *b"\n"
    {
        line.extend(byte);
    }
    // Comparing digests does not reveal through its timing how much of the secret matched.
    let hash = |text: &str| digest(&SHA256, text.as_bytes());
    match String::from_utf8_lossy(&line).split(' ').collect::<Vec<_>>()[..] {
        [given, host, port] if hash(given).as_ref() == hash(secret).as_ref() => {
            Ok(Address { host: host.to_owned(), port: port.parse().map_err(io::Error::other)? })
        }
        _ => Err(io::ErrorKind::PermissionDenied.into()),
    }
}

impl RelayBuffer {
    fn new() -> Self {
        Self { bytes: vec![0; RELAY_BUFFER_BYTES], pending: 0..0 }
    }

    /// Copies until `from` ends.
    fn poll_copy(
        &mut self,
        context: &mut Context<'_>,
        from: &mut dyn Stream,
        to: &mut dyn Stream,
    ) -> Poll<io::Result<()>> {
        loop {
            if self.pending.is_empty() {
                self.pending = 0..ready!(from.poll_read(context, &mut self.bytes))?;
                if self.pending.is_empty() {
                    return Poll::Ready(Ok(()));
                }
            }
            let slices = [IoSlice::new(&self.bytes[self.pending.clone()])];
            match ready!(to.poll_write(context, &slices))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.pending.start += written,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_connection_with_the_secret_is_relayed() {
        let env = keld_client::runtime::tokio_env().expect("a runtime");
        let any_port = Address { host: LOOPBACK.to_owned(), port: 0 };
        let mut broker = OsNetwork.listen(any_port.clone(), 8).await.expect("a listener");
        let target = Address { port: broker.local_address().port(), ..any_port };
        let tunnel = Tunnel::open("right".to_owned()).await.expect("a tunnel");
        let variable = tunnel.variable();
        let child = async {
            for (secret, expected) in [("wrong", 0), ("right", 2)] {
                let network = TunnelNetwork::parse(&variable.replace("right", secret));
                let mut stream =
                    network.expect("valid").connect(target.clone()).await.expect("open");
                let read = poll_fn(|context| stream.poll_read(context, &mut [0; 8])).await;
                assert_eq!(read.expect("no error"), expected, "{secret}");
            }
        };
        let greet = async {
            let (mut stream, _) =
                poll_fn(|context| broker.poll_accept(context)).await.expect("open");
            stream.write_all(b"hi").await.expect("written");
        };
        tokio::select! {
            error = tunnel.serve(&env) => panic!("{error}"),
            _ = async { tokio::join!(child, greet) } => {}
        }
    }
}
