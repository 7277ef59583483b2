//! A keep-alive HTTP connection with one request in flight.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, ensure};

/// How long the benchmark's HTTP client waits for a response.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The initial size of a connection's read buffer in bytes. It grows to fit larger responses.
const BUFFER: usize = 16 << 10;

/// A blocking HTTP/1.1 connection.
#[derive(Debug)]
pub(crate) struct Connection {
    stream: TcpStream,
    buffer: Vec<u8>,
}

/// A completely received HTTP response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HttpResponse<'a> {
    pub(crate) status: u16,
    pub(crate) body: &'a [u8],
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> anyhow::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(Self { stream, buffer: vec![0; BUFFER] })
    }

    /// Sends a request that [`get`] or [`post`] made.
    pub(crate) fn send(&mut self, request: &[u8]) -> anyhow::Result<()> {
        Ok(self.stream.write_all(request)?)
    }

    /// Waits for the response to the last request.
    pub(crate) fn answer(&mut self) -> anyhow::Result<HttpResponse<'_>> {
        let mut filled = 0;
        let head = loop {
            if filled == self.buffer.len() {
                self.buffer.resize(2 * filled, 0);
            }
            let count = self.stream.read(&mut self.buffer[filled..])?;
            ensure!(count > 0, "the connection closed before the response was complete");
            filled += count;
            match Head::of(&self.buffer[..filled])? {
                Some(head) if head.end <= filled => break head,
                _ => {}
            }
        };
        Ok(HttpResponse { status: head.status, body: &self.buffer[head.body_at..head.end] })
    }
}

/// Builds a GET request. `head` holds additional CRLF-terminated header lines.
pub(crate) fn get(path: &str, head: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{head}\r\n").into_bytes()
}

/// Builds a POST request with a JSON body.
pub(crate) fn post(path: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
         content-length: {length}\r\n\r\n{body}"
    )
    .into_bytes()
}

/// The parsed status line and headers of an HTTP response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Head {
    status: u16,
    body_at: usize,
    end: usize,
}

impl Head {
    /// Parses the header of an HTTP response. Returns `None` if `bytes` does not hold the complete
    /// header yet.
    fn of(bytes: &[u8]) -> anyhow::Result<Option<Self>> {
        let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") else {
            return Ok(None);
        };
        let mut lines = std::str::from_utf8(&bytes[..end])?.split("\r\n");
        let first = lines.next().unwrap_or_default();
        let status = first.split(' ').nth(1).with_context(|| format!("no status in {first:?}"))?;
        let length = lines
            .filter_map(|line| line.split_once(':'))
            .find(|(name, _)| name.eq_ignore_ascii_case("content-length"))
            .map_or("0", |(_, value)| value.trim());
        let (body_at, length) = (end + 4, length.parse::<usize>()?);
        Ok(Some(Self { status: status.parse()?, body_at, end: body_at + length }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_head_is_parsed_only_when_complete() {
        let answer = b"HTTP/1.1 404 Not Found\r\nContent-Length: 3\r\n\r\nabc";
        assert_eq!(Head::of(&answer[..20]).unwrap(), None);
        let head = Head::of(answer).unwrap().unwrap();
        assert_eq!((head.status, &answer[head.body_at..head.end]), (404, &b"abc"[..]));
        assert!(Head::of(b"nonsense\r\n\r\n").is_err());
    }

    #[test]
    fn post_request_sets_content_length() {
        let request = String::from_utf8(post("/a", "{}")).unwrap();
        assert!(request.starts_with("POST /a HTTP/1.1\r\n"), "{request}");
        assert!(request.ends_with("content-length: 2\r\n\r\n{}"), "{request}");
    }
}
