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

pub use backoff::Restarts;
pub use batch_filter::Sieve;
pub use class::{Class, Classes, Overload, Priority};
pub use condition::{Condition, Content, InvalidCondition, Patterns, RecordView};
pub use event::Event;
pub use item::{Item, Payload};
pub use level::Level;
pub use log_line::Line;
pub use lookup_tables::Latest;
pub use memory_budget::{Admission, MemoryBudget, SamplingDecision};
pub use pipe::{CLASS, Form, HIDDEN, Kind, Kinds, Options, Pipe, Setting, Way};
pub use registered_schema::RegisteredSchema;
pub use search::{BatchScan, Search};
pub use state::{Change, Counts, Declared, Record, Refused, State, Status, TOPIC};
pub use transform::Step;
