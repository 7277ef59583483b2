//! Kafka's command-line scripts, with the same flags and output.

pub mod options;
pub mod scripts;
