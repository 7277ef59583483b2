//! The I/O-free core of pipes, Keld's built-in connectors: event parsing, classes, transforms and
//! configuration.
//!
//! ```text
//! bytes --(bodies, lines, syslog, otlp)--> Event --> Item --(Step)--> class, topic
//! configuration --> Pipe, Classes --> records in __keld_pipes --> State
//! ```
//!
//! `keld-connect` does the I/O. `keld consume --where` and the broker's filtered fetch use the same
//! conditions as transforms.

mod backoff;
mod batch_filter;
pub mod bodies;
mod class;
mod condition;
mod did_you_mean;
mod event;
mod item;
mod json_path;
mod level;
pub mod lines;
mod log_line;
mod lookup_tables;
mod memory_budget;
pub mod otlp;
mod pipe;
pub mod postgres;
mod registered_schema;
mod search;
mod state;
pub mod syslog;
pub mod time;
mod transform;
pub mod upsert;

pub use backoff::RestartBackoff;
pub use batch_filter::BatchFilter;
pub use class::{Class, Classes, Overload, Priority};
pub use condition::{Condition, Content, InvalidCondition, RecordView, RegexOptions};
pub use event::Event;
pub use item::{Item, Payload};
pub use level::Level;
pub use log_line::Line;
pub use lookup_tables::LookupTables;
pub use memory_budget::{Admission, MemoryBudget, SamplingDecision};
pub use pipe::{CLASS, ConnectorTypes, Form, HIDDEN, Kind, Options, Pipe, PipeDirection, Setting};
pub use registered_schema::RegisteredSchema;
pub use search::{BatchScan, Search};
pub use state::{Change, Counts, PipeDefinition, Record, Refused, State, Status, TOPIC};
pub use transform::Transform;
