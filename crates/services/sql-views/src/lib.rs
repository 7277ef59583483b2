//! Streams and materialized views: SQL queries that run continuously on `keld-streams`.
//!
//! [`create`] checks a query and stores its definition. Every [`Runner`] compiles the stored
//! definitions into topologies and runs them, sharing each one's tasks with the other runners. See
//! `docs/design/sql.md`.

mod changes;
mod compile;
mod operators;
mod output_formats;
mod runner;
mod statements;
mod status;

pub use runner::{Runner, RunnerSettings};
pub use statements::{create, drop, show_views, wait_for, warn_about_views, watch_view};
