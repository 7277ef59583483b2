//! Protocol tests: round trips, agreement with two other implementations, and malformed input.
//!
//! Test values are built from the schemas by code that is independent of the generator, so a
//! generator bug shows up as a difference.

mod allocation;
mod every;
mod frames;
mod generated_defaults;
mod kafka_java;
mod kafka_protocol_crate;
mod malformed_input;
mod memory_amplification;
#[path = "../../../../../xtask/src/message_schema_format.rs"]
mod message_schema_format;
mod named_fields;
mod random_values;
mod records_to_json;
mod round_trip;
mod schemas;
mod seeded_random;
mod type_erased_message;
