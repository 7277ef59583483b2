//! What happens in Rust programs, for Keld: a layer for `tracing` that sends events to a pipe with
//! `source=http`.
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
//! A program never waits for its events: they are sent by a thread of their own, again until they are
//! answered. While Keld is away they are kept in memory, up to a bound; half of the room is for warnings
//! and errors alone. What finds none is counted, and told as soon as there is somebody to tell.

mod layer;
mod queue;
mod sender;

use std::sync::Arc;
use std::time::Duration;

pub use layer::EventLayer;
use queue::Queue;
use sender::Place;

/// Events on their way.
#[derive(Clone, Debug)]
pub struct Events {
    queue: Arc<Queue>,
    service: Arc<str>,
}

impl Events {
    /// Sends the events of a service to a pipe; the error says what is wrong with the URL.
    pub fn to(url: &str, service: &str) -> Result<Self, String> {
        let place = Place::parse(url)?;
        let queue = Arc::new(Queue::default());
        sender::start(place, Arc::clone(&queue)).map_err(|error| error.to_string())?;
        Ok(Self { queue, service: service.into() })
    }

    /// The layer for a subscriber.
    pub fn layer(&self) -> EventLayer {
        EventLayer::new(Arc::clone(&self.queue), Arc::clone(&self.service))
    }

    /// How many events found no room, or were refused.
    pub fn lost(&self) -> u64 {
        self.queue.lost()
    }

    /// Waits until all events are answered, so long at most. Whether they are.
    pub fn close(&self, patience: Duration) -> bool {
        self.queue.drained(patience)
    }
}
