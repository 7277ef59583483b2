//! Server tests on the simulated network: ordering, limits, malformed frames and shutdown.

#![expect(clippy::unwrap_used, reason = "a test's helper fails by panicking")]

mod cold_reads;
mod file_descriptors;
mod server;
mod slow_producers;
mod stalled_clients;
mod worker_affinity;
