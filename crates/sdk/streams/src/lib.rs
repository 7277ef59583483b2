//! A stream processing library: transforms, aggregates and joins topics with exactly-once
//! semantics.
//!
//! A [`Topology`] defines the sources, operators and sinks. [`TestDriver`] runs it in memory. An
//! [`Application`] runs it against Keld or Apache Kafka, across any number of processes.
//!
//! ```no_run
//! use keld_streams::{Application, Settings, Topology};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let topology = Topology::new();
//!     topology.stream::<String, String>("orders").group_by_key().count("orders").to("counts");
//!
//!     let settings = Settings::builder("shop", "localhost:9092").threads(2).build()?;
//!     let application = Application::start_async(topology, settings).await?;
//!     tokio::select! {
//!         ended = application.wait_async() => ended?,
//!         signal = tokio::signal::ctrl_c() => signal?,
//!     }
//!     Ok(application.stop_async().await?)
//! }
//! ```
//!
//! An application processes records on its own threads, so it also works without an async runtime:
//! see [`Application::start`]. The Kafka client is exported as [`client`].
//!
//! ```text
//! Topology --validated--> Plan --one per partition--> Task: operators and their state stores
//! Stream, Table, ...                                   ^
//!                                          TestDriver, Application
//! ```

mod application;
mod boundary;
mod dsl;
mod error_handler;
mod key_flow;
mod record_forwarding;
mod serdes;
mod store;
mod task;
mod task_state;
mod test_driver;
mod time_limit;
mod topic_patterns;
mod topology_graph;
mod watermark;
mod window;

pub use application::{
    Application, ApplicationError, Event, GroupProtocol, Guarantee, Host, InvalidSettings,
    QueryError, Settings, SettingsBuilder, StartPosition, UnreadableState, Updates,
};
pub use dsl::{
    BatchError, BatchInput, BatchOutput, Cogrouped, CogroupedSessions, CogroupedWindows, Context,
    EventStore, GlobalTable, Grouped, GroupedSessions, GroupedTable, GroupedWindows, KeyValueStore,
    ProcessError, Processor, StoredEvent, Stores, Stream, Table, Topology, TopologyError,
    VersionedTable, WindowStore,
};
pub use error_handler::{ErrorResponse, InputRecord};
pub use record_forwarding::Record;
pub use serdes::{BadData, Data, Field, Json, Registered};
pub use task_state::Counts;
pub use test_driver::{TestDriver, TestTopic};
pub use topology_graph::Every;
pub use window::{JoinWindows, Sessions, Window, Windowed, Windows};

pub use keld_client::{
    self as client, Address, Bytes, ClientConfig, ClientError, Compression, Header, InvalidAddress,
    TransactionError,
};
pub use keld_config::Secret;
pub use {serde, serde_json};

#[doc(hidden)]
pub use boundary::{Boundaries, Frontier, OutputProgress, UnitLimit};
#[doc(hidden)]
pub use keld_client::Edition;
