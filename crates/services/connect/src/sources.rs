//! Where events come from.

pub(crate) mod file;
pub(crate) mod generate;
pub(crate) mod http;
pub(crate) mod otlp;
pub(crate) mod postgres;
pub(crate) mod syslog;
