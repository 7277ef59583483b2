//! Node diagnostics beyond the Kafka protocol: the queries, a compact 24-hour metric history, the
//! slowest requests of the last hour and OTLP encoding. See `docs/design/diagnostics.md`.
//!
//! The crate is sans-IO. The broker samples the data and serves the queries, and `keld why`
//! interprets the results.

mod history;
pub mod otlp;
mod query;
mod slow;

pub use history::{Day, Days, MINUTE_MS, Merge};
pub use query::{Question, Subject};
pub use slow::{Request, SLOW_MIN, Slowest, Spent, TOPICS_MAX};
