//! Tests that run this crate's decisions together with those of other sans-IO crates.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod failover;
