//! Runs pipes, Keld's built-in source and sink connectors.
//!
//! ```text
//! worker         starts and stops pipes as configured in __keld_pipes
//!   supervisor   runs one pipe and restarts it after a failure
//!     sources -> source_writer | positions -> topics
//!     topics -> sink_runner -> sinks
//! ```
//!
//! The I/O-free logic is in `keld_pipes`. This crate reaches the cluster only as an ordinary Kafka
//! client. `interface` defines what sources and sinks implement.

mod decoding;
mod grpc;
mod interface;
mod job;
mod kinds;
mod leash;
mod letters;
mod lookups;
mod outlet;
mod place;
mod positions;
mod postgres;
mod report;
mod rest;
mod role;
mod run;
mod sinking;
mod sinks;
mod sources;
mod store;
mod topics;
mod turns;
mod web;

pub use kinds::KINDS;
pub use place::{Folders, Place};
pub use rest::{About, routes};
pub use role::{Running, start, start_own};
pub use store::Store;

use keld_client::Client;
use keld_pipes::{Item, Latest, Pipe, Way};

/// Loads the current lookup data for a pipe's `enrich` and `convert` transforms.
pub async fn latest(client: &Client, pipe: &Pipe) -> Result<Latest, String> {
    lookups::latest(client, pipe).await
}

/// The items that a pipe would read from sample input at time `now_ns`. Does no I/O.
pub fn sample(pipe: &Pipe, bytes: &[u8], now_ns: i64) -> Result<Vec<Item>, String> {
    match &pipe.way {
        Way::In { kind, options, .. } => match kinds::source(kind) {
            Some(source) => (source.sample)(options, bytes, now_ns),
            None => Err(format!("there is no source {}", kind.name)),
        },
        Way::Out { from, .. } => {
            let topic = from.first().cloned().unwrap_or_default();
            let values = keld_pipes::bodies::values(bytes)?;
            let now_ms = now_ns.div_euclid(1_000_000);
            Ok(values
                .into_iter()
                .map(|value| Item { topic: topic.clone(), ..Item::new(value, now_ms) })
                .collect())
        }
    }
}
