//! A minimal HTTP/1.1 client for small requests.
//!
//! It opens one connection per request, follows no redirects, and limits both time and size.

use crate::tls::{InvalidSecurityConfig, TlsConnector};
use bytes::BytesMut;
use keld_config::SslOptions;
use keld_env::{Address, Env};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Maximum size of a response's status line and headers.
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Maximum bytes per read.
const READ_BYTES: usize = 16 * 1024;
/// URL scheme, whether it uses TLS, and its default port.
const SCHEMES: [(&str, bool, u16); 2] = [("https://", true, 443), ("http://", false, 80)];

/// An HTTP or HTTPS URL that requests can be sent to.
#[derive(Clone, Debug)]
pub struct Endpoint {
    env: Env,
    /// Set for `https://` URLs.
    tls: Option<Arc<TlsConnector>>,
    address: Address,
    /// The URL's authority, sent as the `Host` header.
    host: String,
    /// Path and query.
    target: String,
}

/// An HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The HTTP method, such as `GET` or `POST`.
    pub method: &'a str,
    /// Additional header lines, each terminated by CRLF.
    pub head: &'a str,
    /// The request body.
    pub body: &'a [u8],
    /// Maximum size of the response body in bytes.
    pub answer_bytes_max: usize,
    /// Timeout for the whole exchange, including connecting.
    pub timeout: Duration,
}

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Answer {
    /// The status code, such as 200.
    pub status: u16,
    /// The status line and headers.
    pub head: String,
    /// The response body.
    pub body: Vec<u8>,
}

impl Answer {
    /// Returns the value of the header `name`, ignoring case.
    pub fn field(&self, name: &str) -> Option<&str> {
        let mut fields = self.head.lines().filter_map(|line| line.split_once(':'));
        fields.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }
}

impl Endpoint {
    /// Creates an endpoint for an `https://` or `http://` URL. Blocks while reading certificates.
    pub fn new(env: &Env, url: &str, options: &SslOptions) -> Result<Self, InvalidSecurityConfig> {
        let parsed = parse(url);
        let (is_tls, address, host, target) =
            parsed.ok_or_else(|| InvalidSecurityConfig(format!("{url} is no URL")))?;
        let tls = is_tls.then(|| TlsConnector::new(env, options)).transpose()?.map(Arc::new);
        Ok(Self { env: env.clone(), tls, address, host: host.to_owned(), target })
    }

    /// Returns an endpoint for another path on the same server, reusing the TLS configuration.
    pub fn at(&self, target: &str) -> Result<Self, InvalidSecurityConfig> {
        if !target.starts_with('/') || !is_plain(target) {
            return Err(InvalidSecurityConfig(format!("{target} is no path")));
        }
        Ok(Self { target: target.to_owned(), ..self.clone() })
    }

    /// Sends `request` and awaits the response within the request's timeout.
    pub async fn ask(&self, request: Request<'_>) -> io::Result<Answer> {
        let clock = &self.env.clock;
        tokio::select! {
            biased;
            answer = self.exchange(request) => answer,
            () = clock.sleep_until(clock.monotonic() + request.timeout) => {
                Err(io::Error::new(io::ErrorKind::TimedOut, "there is no answer in time"))
            }
        }
    }

    async fn exchange(&self, request: Request<'_>) -> io::Result<Answer> {
        let mut stream = self.env.network.connect(self.address.clone()).await?;
        if let Some(tls) = &self.tls {
            stream = Box::new(tls.connect(stream, &self.address).await?);
        }
        let length = match request.body {
            [] => String::new(),
            body => format!("Content-Length: {}\r\n", body.len()),
        };
        let head = format!(
            "{} {} HTTP/1.1\r\nHost: {}\r\n{}{length}Connection: close\r\n\r\n",
            request.method, self.target, self.host, request.head
        );
        stream.write_all(&[head.as_bytes(), request.body].concat()).await?;
        let (mut received, bytes_max) = (BytesMut::new(), request.answer_bytes_max);
        loop {
            if let Some(answer) = parse_response(&received, bytes_max, false)? {
                return Ok(answer);
            }
            let read = poll_fn(|context| stream.poll_read_buf(context, &mut received, READ_BYTES));
            if read.await? == 0 {
                let cut = || invalid("the answer is cut short");
                return parse_response(&received, bytes_max, true)?.ok_or_else(cut);
            }
        }
    }
}

/// A JSON document that is fetched over HTTPS.
#[derive(Debug)]
pub struct Document {
    endpoint: Endpoint,
    bytes_max: usize,
}

impl Document {
    /// Creates a fetcher for an `https://` URL. Blocks while reading certificates.
    pub fn new(
        env: &Env,
        url: &str,
        options: &SslOptions,
        bytes_max: usize,
    ) -> Result<Self, InvalidSecurityConfig> {
        if parse(url).is_none_or(|(is_tls, ..)| !is_tls) {
            return Err(InvalidSecurityConfig(format!("{url} is no URL of a document by https")));
        }
        Ok(Self { endpoint: Endpoint::new(env, url, options)?, bytes_max })
    }

    /// Fetches the document within `timeout`. Any status but 200 is an error.
    pub async fn get(&self, timeout: Duration) -> io::Result<Vec<u8>> {
        let head = "Accept: application/json\r\n";
        let answer_bytes_max = self.bytes_max;
        let request = Request { method: "GET", head, body: &[], answer_bytes_max, timeout };
        let answer = self.endpoint.ask(request).await?;
        match answer.status {
            200 => Ok(answer.body),
            _ => Err(invalid(format!("it answers {:?}", answer.head.lines().next()))),
        }
    }
}

fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text.into())
}

/// Whether `text` contains only visible ASCII and is thus safe in a request line or header.
fn is_plain(text: &str) -> bool {
    text.chars().all(|letter| letter.is_ascii_graphic())
}

/// Splits a URL into whether it uses TLS, the address, the authority and the request target.
fn parse(url: &str) -> Option<(bool, Address, &str, String)> {
    let (rest, is_tls, usual_port) = SCHEMES
        .iter()
        .find_map(|(scheme, is_tls, port)| Some((url.strip_prefix(scheme)?, *is_tls, *port)))?;
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, target) = rest.split_at(end);
    let target = target.split('#').next().unwrap_or_default();
    if !is_plain(authority) || !is_plain(target) || authority.contains('@') {
        return None;
    }
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => authority.split_at(authority.find(':').unwrap_or(authority.len())),
    };
    let port = match port.strip_prefix(':') {
        Some(port) => port.parse().ok()?,
        None if port.is_empty() => usual_port,
        None => return None,
    };
    let slash = if target.starts_with('/') { "" } else { "/" };
    let address = Address { host: host.to_owned(), port };
    (!host.is_empty()).then(|| (is_tls, address, authority, format!("{slash}{target}")))
}

/// Parses a response, or returns `None` if it is incomplete. `is_eof` means that the server has
/// closed the connection.
fn parse_response(answer: &[u8], bytes_max: usize, is_eof: bool) -> io::Result<Option<Answer>> {
    let Some(end) = answer.windows(4).position(|four| four == b"\r\n\r\n") else {
        if answer.len() > HEAD_BYTES_MAX {
            return Err(invalid("it is no answer of HTTP"));
        }
        return Ok(None);
    };
    let (head, body) = answer.split_at(end + 4);
    let head = String::from_utf8_lossy(head).into_owned();
    let line = head.lines().next().unwrap_or_default();
    let status = line.strip_prefix("HTTP/1.").and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
    let status: u16 = status.ok_or_else(|| invalid(format!("it answers {line:?}")))?;
    let found = Answer { status, head, body: Vec::new() };
    // Allow for the overhead of chunked encoding.
    if body.len() > bytes_max.saturating_mul(2).saturating_add(HEAD_BYTES_MAX) {
        return Err(invalid(format!("it is longer than {bytes_max} bytes")));
    }
    let is_chunked =
        found.field("transfer-encoding").is_some_and(|it| it.eq_ignore_ascii_case("chunked"));
    let whole = if matches!(status, 204 | 304) {
        Some(Vec::new())
    } else if is_chunked {
        decode_chunked(body)?
    } else if let Some(length) = found.field("content-length") {
        let length: usize = length.parse().map_err(|_| invalid("its length is no number"))?;
        if length > bytes_max {
            return Err(invalid(format!("it is longer than {bytes_max} bytes")));
        }
        body.get(..length).map(<[u8]>::to_vec)
    } else {
        is_eof.then(|| body.to_vec())
    };
    match whole {
        Some(whole) if whole.len() > bytes_max => {
            Err(invalid(format!("it is longer than {bytes_max} bytes")))
        }
        whole => Ok(whole.map(|body| Answer { body, ..found })),
    }
}

/// Decodes a body in chunked transfer encoding. Returns `None` until the last chunk has arrived.
fn decode_chunked(mut body: &[u8]) -> io::Result<Option<Vec<u8>>> {
    let mut whole = Vec::new();
    loop {
        let Some(end) = body.windows(2).position(|two| two == b"\r\n") else { return Ok(None) };
        let (line, rest) = body.split_at(end);
        let digits = String::from_utf8_lossy(line);
        let digits = digits.split(';').next().unwrap_or_default().trim();
        let length =
            usize::from_str_radix(digits, 16).map_err(|_| invalid("a chunk has no length"))?;
        if length == 0 {
            return Ok(Some(whole));
        }
        let rest = rest.get(2..).unwrap_or_default();
        let next = length.checked_add(2).ok_or_else(|| invalid("a chunk is too long"))?;
        let (Some(chunk), Some(rest)) = (rest.get(..length), rest.get(next..)) else {
            return Ok(None);
        };
        whole.extend_from_slice(chunk);
        body = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_a_host_and_a_document() {
        let of = |url| {
            parse(url).map(|(is_tls, address, _, target)| (is_tls, address.to_string(), target))
        };
        let some =
            |address: &str, target: &str| Some((true, address.to_owned(), target.to_owned()));
        assert_eq!(of("https://a.invalid"), some("a.invalid:443", "/"));
        assert_eq!(of("https://a.invalid:8443/k/s?a=b#c"), some("a.invalid:8443", "/k/s?a=b"));
        assert_eq!(of("https://[::1]:1/k"), some("[::1]:1", "/k"));
        assert_eq!(of("https://a.invalid?a"), some("a.invalid:443", "/?a"));
        let plain = Some((false, "a.invalid:80".to_owned(), "/k".to_owned()));
        assert_eq!(of("http://a.invalid/k"), plain);
        for wrong in [
            "ftp://a.invalid/k",
            "https://",
            "https:///k",
            "https://a:b/k",
            "https://user@a.invalid/k",
            "https://a.invalid/k\r\nX: y",
            "https://a.invalid/k l",
        ] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn answers_are_read_in_every_form_and_cut() {
        let long = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2;x\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n";
        let plain = "HTTP/1.0 200 OK\r\n\r\nhello";
        for (answer, whole_at) in [(long, long.len()), (chunked, chunked.len() - 2), (plain, 9999)]
        {
            for length in 0..answer.len() {
                let is_whole = length >= whole_at;
                let body =
                    parse_response(&answer.as_bytes()[..length], 10, false).expect("an answer");
                assert_eq!(body.is_some(), is_whole, "{:?}", &answer[..length]);
            }
            let whole =
                parse_response(answer.as_bytes(), 10, true).expect("an answer").expect("whole");
            assert_eq!((whole.status, &whole.body[..]), (200, &b"hello"[..]));
            assert!(parse_response(answer.as_bytes(), 4, true).is_err(), "too long");
        }
        for wrong in [
            "HTTP/1.1 Found\r\n\r\n",
            "SSH-2.0\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nffffffffffffffff\r\n",
        ] {
            assert!(parse_response(wrong.as_bytes(), 10, true).is_err(), "{wrong}");
        }
    }
}
