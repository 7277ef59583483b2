//! State and helpers that every other module of the broker may use.

pub(crate) mod broker_client;
pub(crate) mod cluster_view;
pub(crate) mod credential_stores;
pub(crate) mod dead_letter_fences;
pub(crate) mod error_codes;
pub(crate) mod expiry;
pub(crate) mod fatal_error;
pub(crate) mod log_rate_limit;
pub(crate) mod node_context;
pub(crate) mod owners;
pub(crate) mod pipe_guard;
pub(crate) mod request_memory;
pub(crate) mod retention_holds;
pub(crate) mod routed_client;
pub(crate) mod topic_metrics;
pub(crate) mod view_topics;
