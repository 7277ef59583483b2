//! A bare connection to a broker that exchanges raw frames.
//!
//! It handles only the length prefix, so tests can also send malformed requests.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

/// The maximum size in bytes of a response frame that a test reads. A larger length indicates a
/// broker bug, and no memory is allocated for it.
const FRAME_BYTES_MAX: usize = 64 << 20;

/// A test's TCP connection to a broker, which reads and writes length-prefixed Kafka protocol
/// frames.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
}

impl Connection {
    /// Connects to `host:port`, with a 30-second read and write timeout.
    pub fn open(bootstrap: &str) -> io::Result<Self> {
        Self::over(TcpStream::connect(bootstrap)?)
    }

    /// Connects to a loopback address from the loopback address `source`, so that the broker sees a
    /// different client host.
    pub fn open_from(source: Ipv4Addr, bootstrap: &str) -> io::Result<Self> {
        use rustix::net::{AddressFamily, SocketType, bind, connect, socket};
        let broker: SocketAddr = bootstrap
            .replace("localhost", "127.0.0.1")
            .parse()
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let stream = socket(AddressFamily::INET, SocketType::STREAM, None)?;
        bind(&stream, &SocketAddr::from((source, 0)))?;
        connect(&stream, &broker)?;
        Self::over(stream.into())
    }

    fn over(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.set_write_timeout(Some(Duration::from_secs(30)))?;
        Ok(Self { stream })
    }

    /// Sends bytes without a length prefix.
    pub fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Sends one frame: the length, then the body.
    pub fn send(&mut self, body: &[u8]) -> io::Result<()> {
        let length = i32::try_from(body.len())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "frame above 2 GiB"))?;
        let mut frame = length.to_be_bytes().to_vec();
        frame.extend_from_slice(body);
        self.stream.write_all(&frame)
    }

    /// Reads one frame. Fails with `UnexpectedEof` if the broker closed the connection.
    pub fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut prefix = [0_u8; 4];
        self.stream.read_exact(&mut prefix)?;
        let length = usize::try_from(i32::from_be_bytes(prefix))
            .ok()
            .filter(|length| *length <= FRAME_BYTES_MAX)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "impossible frame length"))?;
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body)?;
        Ok(body)
    }

    /// Sends one frame and reads the response.
    pub fn exchange(&mut self, body: &[u8]) -> io::Result<Vec<u8>> {
        self.send(body)?;
        self.receive()
    }

    /// Shuts down the write half of the connection.
    pub fn finish(&mut self) -> io::Result<()> {
        self.stream.shutdown(Shutdown::Write)
    }

    /// Sets the read timeout.
    pub fn read_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.stream.set_read_timeout(Some(timeout))
    }

    /// Encodes an ApiVersions v0 request, the first request a client sends.
    pub fn api_versions_request(correlation_id: i32) -> Vec<u8> {
        let mut body = vec![0, 18, 0, 0];
        body.extend_from_slice(&correlation_id.to_be_bytes());
        body.extend_from_slice(&(-1_i16).to_be_bytes());
        body
    }

    /// Checks that an ApiVersions request succeeds on this connection.
    pub fn answers(&mut self) -> io::Result<()> {
        let answer = self.exchange(&Self::api_versions_request(77))?;
        match answer.get(..6) {
            Some([0, 0, 0, 77, 0, 0]) => Ok(()),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("not an ApiVersions response: {:?}", answer.get(..16).unwrap_or(&answer)),
            )),
        }
    }
}
