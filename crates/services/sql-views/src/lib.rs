//! Streams and materialized views: SQL queries that run continuously on `keld-streams`.
//!
//! [`create`] checks a query and stores its definition. Every [`Runner`] compiles the stored
//! definitions into topologies and runs them, sharing each one's tasks with the other runners. See
//! `docs/design/sql.md`.

mod caveat;
mod changes;
mod claim;
mod compile;
mod complete_inputs;
mod event_fields;
mod lineage;
mod lookup_copy;
mod operators;
mod output_formats;
mod owner_acls;
mod row_fields;
mod row_producer;
mod runner;
mod source_pipes;
mod statements;
mod status;

pub use runner::{Runner, RunnerSettings};
pub use statements::{
    DropOptions, create, drop, rebuild, refresh, set_options, show_create, show_views,
    take_ownership, wait_for, warn_about_views, watch_view,
};
