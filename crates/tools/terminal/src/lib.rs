//! Terminal input and output: streams, tables and progress bars.

pub mod consumer_output;
pub mod delivery_tracker;
pub mod escape_control_characters;
pub mod input;
pub mod output;
pub mod progress;
pub mod share_consumer_output;
pub mod stdio;
