//! The validating builder of [`Events`].

use crate::Events;
use crate::queue::Queue;
use crate::sender::{self, PipeEndpoint};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

/// The minimum size of the buffer for unsent events, in bytes. A smaller buffer would drop ordinary
/// events even while the receiving HTTP endpoint is healthy.
const BUFFER_BYTES_MIN: usize = 64 << 10;

/// Configures [`Events`]. Created by [`Events::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct EventsBuilder {
    url: String,
    service: String,
    buffer_bytes: usize,
    request_timeout: Duration,
}

/// Why [`EventsBuilder::build`] failed.
#[derive(Debug)]
#[non_exhaustive]
pub enum BuildError {
    /// The URL or another setting is invalid. The message names it.
    InvalidSetting(String),
    /// The operating system could not start the sender thread.
    Thread(io::Error),
}

impl fmt::Display for BuildError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidSetting(message) => f.write_str(message),
            Self::Thread(error) => write!(f, "cannot start the event sender thread: {error}"),
        }
    }
}

impl std::error::Error for BuildError {}

impl Events {
    /// Starts configuring the delivery of events to a Keld pipe (a built-in connector) at `url`,
    /// which has the form `http://host[:port][/path]`. Every event is labelled with `service`.
    pub fn builder(url: &str, service: &str) -> EventsBuilder {
        EventsBuilder {
            url: url.to_owned(),
            service: service.to_owned(),
            buffer_bytes: 16 << 20,
            // A pipe responds within half of it.
            request_timeout: Duration::from_secs(60),
        }
    }
}

impl EventsBuilder {
    /// The memory for events that wait to be sent, in bytes. Half of it is reserved for warnings
    /// and errors. At least 64 KiB. Default: 16 MiB.
    pub fn buffer_bytes(mut self, bytes: usize) -> Self {
        self.buffer_bytes = bytes;
        self
    }

    /// The connect, write and read timeout of a request. A batch that times out is sent again, so a
    /// short timeout can duplicate events. Default: 60 s.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Validates the settings and starts the sender thread.
    pub fn build(self) -> Result<Events, BuildError> {
        let invalid = |message: String| Err(BuildError::InvalidSetting(message));
        if self.buffer_bytes < BUFFER_BYTES_MIN {
            return invalid(format!("`buffer_bytes` must be at least {BUFFER_BYTES_MIN}"));
        }
        if self.request_timeout.is_zero() {
            return invalid("`request_timeout` must be positive".to_owned());
        }
        let endpoint = PipeEndpoint::parse(&self.url, self.request_timeout)
            .map_err(BuildError::InvalidSetting)?;
        let queue = Arc::new(Queue::new(self.buffer_bytes));
        sender::start(endpoint, Arc::clone(&queue)).map_err(BuildError::Thread)?;
        Ok(Events { queue, service: self.service.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_invalid_setting() {
        let to = |url| Events::builder(url, "shop");
        for (builder, expected) in [
            (to("https://127.0.0.1:1"), "must start with http://"),
            (to("http://127.0.0.1:99999"), "invalid port"),
            (to("http:///path"), "expected http://host[:port][/path]"),
            (to("http://127.0.0.1:1").buffer_bytes(1), "`buffer_bytes`"),
            (to("http://127.0.0.1:1").request_timeout(Duration::ZERO), "`request_timeout`"),
        ] {
            let error = builder.build().expect_err(expected);
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
