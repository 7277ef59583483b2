//! The built-in sinks, which write records from topics to external systems.

pub(crate) mod file;
pub(crate) mod http;
pub(crate) mod iceberg;
pub(crate) mod objects;
pub(crate) mod opensearch;
pub(crate) mod postgres;
mod schema_hints;
