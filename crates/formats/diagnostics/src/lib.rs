//! What nodes tell of themselves beside Kafka's protocol (`docs/design/diagnostics.md`): how they are asked,
//! a day of figures, minute by minute, in little memory, and the slowest requests of an hour.
//!
//! Sans-IO: the broker looks and answers (`crates/node/broker/src/figures.rs`), the command line asks and
//! concludes (`crates/tools/cli/src/verbs/why.rs`).

mod day;
pub mod otlp;
mod question;
mod slow;

pub use day::{Day, Days, MINUTE_MS, Merge};
pub use question::{Question, Subject};
pub use slow::{Request, SLOW_MIN, Slowest, Spent, TOPICS_MAX};
