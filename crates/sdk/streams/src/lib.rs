//! A stream processing library: transforms, aggregates and joins topics with exactly-once
//! semantics.
//!
//! A [`Topology`] defines the sources, operators and sinks. [`TestDriver`] runs it in memory. An
//! [`Application`] runs it against Keld or Apache Kafka, across any number of processes.
//!
//! ```text
//! Topology --validated--> Plan --one per partition--> Task: operators and their state stores
//! Stream, Table, ...                                   ^
//!                                          TestDriver, Application
//! ```

mod application;
mod data;
mod driver;
mod dsl;
mod forwarding;
mod plan;
mod state;
mod store;
mod task;
mod window;

pub use application::{
    Application, ApplicationError, GroupProtocol, QueryError, Settings, UnreadableState, Updates,
};
pub use data::{BadData, Data, Field, Json, Registered};
pub use driver::{TestDriver, TestTopic};
pub use dsl::{
    Cogrouped, CogroupedSessions, CogroupedWindows, Context, GlobalTable, Grouped, GroupedSessions,
    GroupedTable, GroupedWindows, ProcessError, Processor, Stream, Table, Topology, TopologyError,
};
pub use forwarding::Record;
pub use plan::Every;
pub use state::Counts;
pub use window::{JoinWindows, Sessions, Window, Windowed, Windows};

/// The former name of [`QueryError`].
#[deprecated(note = "renamed to `QueryError`")]
pub type QuestionError = QueryError;
