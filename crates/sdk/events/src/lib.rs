//! A `tracing` layer that sends an application's events to Keld.
//!
//! Events go to a pipe (a built-in connector) with `source=http`.
//!
//! ```no_run
//! use keld_events::tracing_subscriber::{prelude::*, registry};
//! use keld_events::{Events, tracing};
//!
//! let events = Events::builder("http://127.0.0.1:8088", "shop").build()?;
//! registry().with(events.layer()).init();
//! tracing::error!(sku = 5, "no stock");
//! events.close(std::time::Duration::from_secs(5));
//! # Ok::<(), keld_events::BuildError>(())
//! ```
//!
//! Logging never waits for the network. A background thread sends the events and retries until the
//! pipe responds. It works with or without an async runtime. By default, up to 16 MiB of events are
//! buffered in memory, of which half is reserved for warnings and errors. Events that do not fit
//! are dropped, and their count is sent with the next batch.

mod builder;
mod connector;
mod queue;
mod sender;
mod tracing_layer;

use std::sync::Arc;
use std::time::Duration;

pub use builder::{BuildError, EventsBuilder};
use queue::Queue;
pub use tracing_layer::EventLayer;
pub use {tracing, tracing_subscriber};

/// Sends an application's `tracing` events to Keld. This is a handle to the buffer of unsent events
/// and the thread that sends them.
#[derive(Clone, Debug)]
pub struct Events {
    queue: Arc<Queue>,
    service: Arc<str>,
}

impl Events {
    /// Starts a thread that sends events to a Keld pipe (a built-in connector) at `url`, labelled
    /// with `service`. [`builder`](Self::builder) has more settings.
    ///
    /// Fails if `url` is not of the form `http://host[:port][/path]` or the thread cannot start.
    pub fn to(url: &str, service: &str) -> Result<Self, String> {
        Self::builder(url, service).build().map_err(|error| error.to_string())
    }

    /// Returns a layer to add to a `tracing` subscriber.
    pub fn layer(&self) -> EventLayer {
        EventLayer::new(Arc::clone(&self.queue), Arc::clone(&self.service))
    }

    /// Returns the number of events that were dropped because the buffer was full or the server
    /// rejected them.
    pub fn lost(&self) -> u64 {
        self.queue.lost()
    }

    /// Waits up to `timeout` until the server has responded to all buffered events. Returns `false`
    /// on timeout.
    pub fn close(&self, timeout: Duration) -> bool {
        self.queue.drained(timeout)
    }
}
