//! Where records go.

pub(crate) mod file;
pub(crate) mod http;
pub(crate) mod opensearch;
pub(crate) mod postgres;
pub(crate) mod table;
