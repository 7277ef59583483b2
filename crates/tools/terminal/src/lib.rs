//! Terminal input and output: streams, shared flags, tables and progress bars.

mod confirm;
pub mod connection_arguments;
pub mod consumer_output;
pub mod delivery_tracker;
pub mod escape_control_characters;
pub mod exit_status;
pub mod get_arguments;
pub mod input;
pub mod outages;
pub mod output;
pub mod progress;
pub mod share_consumer_output;
pub mod sql_arguments;
pub mod stdio;
