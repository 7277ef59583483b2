//! Tests that the real and simulated environments behave alike, and that injected faults work.

#![expect(clippy::unwrap_used, reason = "a test's helper fails by panicking")]

mod disk;
mod network;
mod spawn;
