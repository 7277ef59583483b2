//! A `tracing` layer that sends an application's events to Keld.
//!
//! Events go to a pipe (a built-in connector) with `source=http`.
//!
//! ```no_run
//! use tracing_subscriber::prelude::*;
//!
//! let events = keld_events::Events::to("http://127.0.0.1:8088", "shop").expect("an address");
//! tracing_subscriber::registry().with(events.layer()).init();
//! tracing::error!(sku = 5, "no stock");
//! events.close(std::time::Duration::from_secs(5));
//! ```
//!
//! Logging never waits for the network. A background thread sends the events and retries until the
//! pipe responds. Up to 16 MiB of events are buffered in memory, of which half is reserved for
//! warnings and errors. Events that do not fit are dropped, and their count is sent with the next
//! batch.

mod layer;
mod queue;
mod sender;

use std::sync::Arc;
use std::time::Duration;

pub use layer::EventLayer;
use queue::Queue;
use sender::PipeEndpoint;

/// A handle to the event buffer and its sender thread.
#[derive(Clone, Debug)]
pub struct Events {
    queue: Arc<Queue>,
    service: Arc<str>,
}

impl Events {
    /// Starts a thread that sends events to the pipe at `url`, labelled with `service`.
    ///
    /// Fails if `url` is not of the form `http://host[:port][/path]` or the thread cannot start.
    pub fn to(url: &str, service: &str) -> Result<Self, String> {
        let endpoint = PipeEndpoint::parse(url)?;
        let queue = Arc::new(Queue::default());
        sender::start(endpoint, Arc::clone(&queue)).map_err(|error| error.to_string())?;
        Ok(Self { queue, service: service.into() })
    }

    /// Returns a layer to add to a `tracing` subscriber.
    pub fn layer(&self) -> EventLayer {
        EventLayer::new(Arc::clone(&self.queue), Arc::clone(&self.service))
    }

    /// Returns the number of events dropped because the buffer was full or the pipe rejected them.
    pub fn lost(&self) -> u64 {
        self.queue.lost()
    }

    /// Waits up to `timeout` until the pipe has responded to all buffered events. Returns `false`
    /// on timeout.
    pub fn close(&self, timeout: Duration) -> bool {
        self.queue.drained(timeout)
    }
}
