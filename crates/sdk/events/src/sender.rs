//! The background thread that posts batches of events to the HTTP endpoint of a Keld pipe (a
//! built-in connector), and retries until the endpoint responds.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use crate::connector::Connector;
use crate::queue::Queue;

/// The initial and the maximum backoff before a failed HTTP request with log events is retried.
const BACKOFF_RANGE: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(5)];

/// The address and path of the HTTP endpoint of the Keld pipe (a built-in connector) that receives
/// the events.
#[derive(Debug)]
pub(crate) struct PipeEndpoint {
    authority: String,
    connector: Connector,
    path: String,
    /// The timeout for connecting to the HTTP endpoint, and for each read and write.
    timeout: Duration,
}

impl PipeEndpoint {
    pub(crate) fn parse(url: &str, timeout: Duration) -> Result<Self, String> {
        let invalid = |reason: &str| format!("invalid pipe URL `{url}`: {reason}");
        let rest = url.strip_prefix("http://").ok_or_else(|| {
            invalid("it must start with http://; TLS is not supported, so run the pipe locally")
        })?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        if authority.is_empty() || !rest.chars().all(|letter| letter.is_ascii_graphic()) {
            return Err(invalid("expected http://host[:port][/path]"));
        }
        // An IPv6 address has colons inside its brackets.
        let after_host = authority.rsplit(']').next().unwrap_or_default();
        let authority = match after_host.rsplit_once(':') {
            Some((_, port)) if port.parse::<u16>().is_err() => return Err(invalid("invalid port")),
            Some(_) => authority.to_owned(),
            None => format!("{authority}:80"),
        };
        let connector = Connector::new(authority.clone());
        Ok(Self { authority, connector, path: format!("/{path}"), timeout })
    }

    /// Posts `body` and returns the HTTP status.
    fn post(&mut self, body: &str) -> io::Result<u16> {
        let mut stream = self.connector.connect(self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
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
        status.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, line))
    }
}

/// Starts the sender thread, which runs until the process exits.
#[allow(clippy::disallowed_methods, reason = "applications have no `Env`")]
pub(crate) fn start(mut endpoint: PipeEndpoint, queue: Arc<Queue>) -> io::Result<()> {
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
