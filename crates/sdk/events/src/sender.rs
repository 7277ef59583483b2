//! The sender thread, which posts batches and retries until the pipe responds.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::queue::Queue;

/// The connect, read and write timeout. A pipe responds within half of it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The initial and the maximum retry backoff.
const BACKOFF_RANGE: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(5)];

/// The address and path of a pipe's HTTP endpoint.
#[derive(Debug)]
pub(crate) struct PipeEndpoint {
    authority: String,
    path: String,
}

impl PipeEndpoint {
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let rest = url.strip_prefix("http://").ok_or_else(|| {
            format!("{url}: write http://host:port of a pipe, which may run on this machine")
        })?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |letter: char| letter.is_ascii_graphic();
        if authority.is_empty() || !rest.chars().all(is_plain) {
            return Err(format!("{url} is no URL"));
        }
        let port = if authority.rsplit(']').next().is_some_and(|end| end.contains(':')) {
            ""
        } else {
            ":80"
        };
        Ok(Self { authority: format!("{authority}{port}"), path: format!("/{path}") })
    }

    /// Posts `body` and returns the HTTP status.
    fn post(&self, body: &str) -> io::Result<u16> {
        let mut error = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
        for address in self.authority.to_socket_addrs()? {
            let mut stream = match TcpStream::connect_timeout(&address, REQUEST_TIMEOUT) {
                Ok(stream) => stream,
                Err(refused) => {
                    error = refused;
                    continue;
                }
            };
            stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
            stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
            let head = format!(
                "POST {} HTTP/1.1\r\nHost: {}\r\nContent-Type: application/x-ndjson\r\n\
                 Content-Length: {}\r\nConnection: close\r\n\r\n",
                self.path,
                self.authority,
                body.len()
            );
            stream.write_all(&[head.as_bytes(), body.as_bytes()].concat())?;
            let mut line = String::new();
            BufReader::new(stream).read_line(&mut line)?;
            let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
            return status.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, line));
        }
        Err(error)
    }
}

/// Starts the sender thread, which runs until the process exits.
#[allow(clippy::disallowed_methods, reason = "programs of others have no `env`")]
pub(crate) fn start(endpoint: PipeEndpoint, queue: Arc<Queue>) -> io::Result<()> {
    let run = move || {
        loop {
            let (mut lines, count, lost) = queue.take();
            if lost > 0 {
                let json_event = json!({ "level": "warn", "logger": "keld_events", "msg": "events were lost", "lost": lost });
                lines.push_str(&json_event.to_string());
            }
            let [mut pause, longest] = BACKOFF_RANGE;
            let refused = loop {
                match endpoint.post(&lines) {
                    Ok(200..300) => break 0,
                    // A retry cannot fix these errors.
                    Ok(400 | 413 | 422) => break count,
                    _ => {
                        std::thread::sleep(pause);
                        pause = longest.min(pause * 2);
                    }
                }
            };
            queue.done(if refused == 0 { lost } else { 0 }, refused);
        }
    };
    std::thread::Builder::new().name("keld-events".to_owned()).spawn(run).map(drop)
}
