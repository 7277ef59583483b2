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

pub mod bodies;
mod class;
mod condition;
mod event;
mod instead;
mod item;
mod latest;
mod level;
mod line;
pub mod lines;
pub mod otlp;
mod path;
mod pipe;
pub mod postgres;
mod registered;
mod restart;
mod room;
mod search;
mod sieve;
mod state;
mod step;
pub mod syslog;
pub mod time;
pub mod upsert;

pub use class::{Class, Classes, Overload, Priority};
pub use condition::{Condition, Content, InvalidCondition, Parts, Patterns};
pub use event::Event;
pub use item::{Item, Payload};
pub use latest::Latest;
pub use level::Level;
pub use line::Line;
pub use pipe::{CLASS, Form, HIDDEN, Kind, Kinds, Options, Pipe, Setting, Way};
pub use registered::Registered;
pub use restart::Restarts;
pub use room::{Entry, Room, Sifted};
pub use search::{Glance, Search};
pub use sieve::Sieve;
pub use state::{Change, Counts, Declared, Record, Refused, State, Status, TOPIC};
pub use step::Step;
