//! Runs pipes, Keld's built-in source and sink connectors.
//!
//! ```text
//! worker         starts and stops pipes as configured in __keld_pipes
//!   supervisor   runs one pipe and restarts it after a failure
//!     sources -> source_writer | positions -> topics
//!     topics -> sink_runner -> sinks
//!     topics -> topic_copier -> topics
//!
//! database_copy  keeps a database's tables equal to those that a CDC source captures
//!   topics -> ordered (in commit order) | sink_runner -> sinks
//!   input_monitor | admin -> snapshot request -> sources
//! ```
//!
//! The I/O-free logic is in `keld_pipes`. This crate reaches the cluster only as an ordinary Kafka
//! client. `connector_traits` defines what sources and sinks implement.

mod class_configs;
mod class_replicas;
mod config_store;
mod connector_traits;
mod connector_types;
pub mod database_copy;
mod dead_letters;
mod declared_types;
mod drill;
mod fair_queue;
mod file_placement;
mod grpc;
mod guarded_network;
mod http_server;
mod input_gaps;
mod input_guard;
mod input_tables;
mod kept_tls;
mod leader_election;
pub mod link_takeover;
mod lookup_table_loader;
mod ordered_sink;
mod output_topics;
mod partition_scan;
mod pipe_context;
mod pipe_error;
pub mod pipe_offsets;
mod pipe_owner_acls;
mod pipe_progress;
mod pipe_transactions;
mod position_reader;
mod postgres;
pub mod postgres_admin;
mod preview;
mod record_types;
mod redrive;
pub mod replay;
mod rest;
mod schema_decoding;
mod secret_sources;
mod sink_positions;
mod sink_progress;
mod sink_runner;
mod sinks;
mod source_offsets;
mod source_writer;
mod sources;
mod status;
mod step_runner;
mod stored_pipe_access;
mod stored_units;
mod supervisor;
mod task_scope;
mod term_fence;
mod time_slice;
mod topic_copier;
mod topic_defects;
mod topic_origins;
mod topic_patterns;
mod topic_sink;
mod worker;
mod worker_context;

pub use config_store::{PipeStore, StoreError};
pub use connector_types::KINDS;
pub use dead_letters::{LetterOrigin, has_original};
pub use drill::drill_pipes;
pub use input_gaps::record_lost_tombstones;
pub use pipe_error::{ErrorReason, PipeError};
pub use pipe_owner_acls::{PipeAuthorizer, owner_may_read};
pub use preview::{PreviewError, decode_sample, latest, sample, sample_layouts, sample_odd_row};
pub use record_types::RecordTypes;
pub use rest::{ConnectServerInfo, SecretError, keep_secrets, route_table, routes};
pub use secret_sources::SecretSources;
pub use sinks::iceberg::rename_column::{
    ColumnRename, RenameError, RenamedColumn, rename_table_column,
};
pub use stored_pipe_access::StoredPipeAccess;
pub use worker::{PipeWorker, start, start_standalone};
pub use worker_context::{AllowedDirectories, DirectoryGuard, FileOwner, WorkerContext};
