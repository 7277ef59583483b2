//! Cluster operations that the command line and the console share, with typed reports.

pub mod acl_mistakes;
pub mod acls;
pub mod apply;
pub mod backup;
pub mod backup_format;
mod certificate_expiry;
pub mod cluster;
mod config_units;
pub mod configs;
pub mod dashboards;
mod decoded_batches;
pub mod delay_diagnosis;
mod denials;
mod diagnostics;
pub mod embedded_schema_registry;
pub mod flow;
mod group_backlog;
pub mod groups;
pub mod hanging_transactions;
pub mod json_record;
pub mod kafka_error_messages;
pub mod kcat_format;
pub mod links;
pub mod load_generator;
mod node_requests;
mod node_settings;
pub mod open_transactions;
pub mod partial_results;
mod partition_readers;
pub mod partitioners;
pub mod pipes;
mod polling;
mod position_resolution;
pub mod records;
pub mod remote_waits;
pub mod replay;
pub mod replication_throttle;
pub mod restore;
pub mod roles;
pub mod schema_serde;
pub mod search;
pub mod security_audit;
pub mod severity;
mod share_starts;
pub mod shared_reports;
pub mod slow_requests;
pub mod sql_child;
mod sql_definitions;
mod standing_throttles;
pub mod start_positions;
pub mod storage_tasks;
pub mod subjects;
mod tiering_status;
pub mod time_spec;
mod topic_visibility;
pub mod topics;
pub mod transactions;
pub mod users;

use keld_command::jaas_config;
pub use keld_command::{
    command_error, gaps, http_schema_registry, input_files, librdkafka_properties,
    progress_reporter, shared_arguments, shutdown_signal, sql_process, sql_tunnel, text_formatting,
};
