//! Share coordinator tests that drive a shard as the broker does, on an in-memory log.
//!
//! [`scenario`] runs `scenarios/*.txt`. [`replay`] generates random histories and compares the live
//! state with a replay of the full and the pruned log.

mod harness;
mod replay;
mod scenario;
