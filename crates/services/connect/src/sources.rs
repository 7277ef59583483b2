//! The built-in sources, which write events from external systems to topics.

pub(crate) mod file;
pub(crate) mod generate;
pub(crate) mod http;
mod missing_rows;
pub(crate) mod mysql;
pub(crate) mod otlp;
pub(crate) mod postgres;
mod stopped_tables;
pub(crate) mod syslog;
