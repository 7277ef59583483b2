//! Runs pipes, Keld's built-in source and sink connectors.
//!
//! ```text
//! worker         starts and stops pipes as configured in __keld_pipes
//!   supervisor   runs one pipe and restarts it after a failure
//!     sources -> source_writer | positions -> topics
//!     topics -> sink_runner -> sinks
//!     topics -> topic_copier -> topics
//! ```
//!
//! The I/O-free logic is in `keld_pipes`. This crate reaches the cluster only as an ordinary Kafka
//! client. `connector_traits` defines what sources and sinks implement.

mod config_store;
mod connector_traits;
mod connector_types;
mod dead_letters;
mod fair_queue;
mod grpc;
mod http_server;
mod lookup_table_loader;
mod output_topics;
mod owner_permissions;
mod pipe_context;
mod pipe_transactions;
mod postgres;
pub mod postgres_admin;
mod rest;
mod schema_decoding;
mod sink_positions;
mod sink_runner;
mod sinks;
mod source_offsets;
mod source_writer;
mod sources;
mod status;
mod supervisor;
mod task_scope;
mod topic_copier;
mod worker;
mod worker_context;

pub use config_store::{PipeStore, StoreError};
pub use connector_types::KINDS;
pub use owner_permissions::PipeAuthorizer;
pub use rest::{ConnectServerInfo, SecretError, keep_secrets, route_table, routes};
pub use sinks::iceberg::rename_column::{
    ColumnRename, RenameError, RenamedColumn, rename_table_column,
};
pub use worker::{PipeWorker, start, start_standalone};
pub use worker_context::{AllowedDirectories, WorkerContext};

use keld_client::Client;
use keld_pipes::{Item, LookupTables, Pipe, PipeDirection};

/// Loads the current lookup data for a pipe's `enrich` and `convert` transforms.
pub async fn latest(client: &Client, pipe: &Pipe) -> Result<LookupTables, String> {
    lookup_table_loader::latest(client, pipe).await
}

/// Parses `bytes` as sample input for the pipe's source, and returns the records that the source
/// would read at time `now_ns`. Does no I/O.
pub fn sample(pipe: &Pipe, bytes: &[u8], now_ns: i64) -> Result<Vec<Item>, String> {
    match &pipe.way {
        PipeDirection::In { kind, options, .. } => match connector_types::source(kind) {
            Some(source) => (source.sample)(options, bytes, now_ns),
            None => Err(format!("unknown source {}", kind.name)),
        },
        PipeDirection::Out { from, .. } => {
            let topic = from.first().cloned().unwrap_or_default();
            let values = keld_pipes::http_bodies::values(bytes)?;
            let now_ms = now_ns.div_euclid(1_000_000);
            Ok(values
                .into_iter()
                .map(|value| Item { topic: topic.clone(), ..Item::new(value, now_ms) })
                .collect())
        }
    }
}
