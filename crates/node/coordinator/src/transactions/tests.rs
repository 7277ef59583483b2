//! Transaction coordinator tests that drive a shard as the broker does, on an in-memory log.
//!
//! [`scenario`] runs `scenarios/*.txt`. [`replay`] generates random histories, compares the live
//! state with a replay of the log, and checks producer fencing.

mod harness;
mod replay;
mod scenario;
