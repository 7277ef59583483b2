//! Prometheus metrics and diagnostics queries.

pub(crate) mod diagnostics;
pub(crate) mod metrics;
