//! Runs pipes: what brings events from programs, files and machines into topics, and records out of them.
//!
//! ```text
//! role      which pipes run here, as the topic of pipes says
//!   run     one pipe, started again when it fails
//!     sources -> outlet | positions -> topics
//!     topics -> sinking -> sinks
//! ```
//!
//! What decides is in `keld_pipes`. To the cluster all of this speaks by the protocol, as any client could.
//! `interface` has what a source and a sink have to do.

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

/// What the cluster has now of what a pipe's steps look up.
pub async fn latest(client: &Client, pipe: &Pipe) -> Result<Latest, String> {
    lookups::latest(client, pipe).await
}

/// What a pipe's source would make of a sample, at a time in nanoseconds. Touches nothing.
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
