//! Stream processing as a library: records of topics become other records, and tables of them.
//!
//! A [`Topology`] says what is read, what is done with it, and where it goes. [`TestDriver`] tries it out
//! in memory; an [`Application`] runs it on a cluster of Keld or Apache Kafka, in as many processes as you
//! start.
//!
//! ```text
//! Topology --checked--> Plan --one for each partition--> Task: steps, with what they keep
//! Stream, Table, ...                                       ^
//!                                              TestDriver, Application
//! ```

mod application;
mod data;
mod driver;
mod dsl;
mod flow;
mod plan;
mod state;
mod store;
mod task;
mod window;

pub use application::{
    Application, ApplicationError, GroupProtocol, QuestionError, Settings, UnreadableState, Updates,
};
pub use data::{BadData, Data, Field, Json, Registered};
pub use driver::{TestDriver, TestTopic};
pub use dsl::{
    Cogrouped, CogroupedSessions, CogroupedWindows, Context, GlobalTable, Grouped, GroupedSessions,
    GroupedTable, GroupedWindows, ProcessError, Processor, Stream, Table, Topology, TopologyError,
};
pub use flow::Record;
pub use plan::Every;
pub use state::Counts;
pub use window::{JoinWindows, Sessions, Window, Windowed, Windows};
