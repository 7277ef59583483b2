//! Protocol tests: round trips, agreement with two other implementations, and malformed input.
//!
//! Test values are built from the schemas by code that is independent of the generator, so a
//! generator bug shows up as a difference.

mod allocation;
mod every;
mod frames;
mod generated_defaults;
mod malformed_input;
mod kafka_java;
mod kafka_protocol_crate;
mod memory_amplification;
mod named_fields;
mod type_erased_message;
mod round_trip;
#[path = "../../../../../xtask/src/message_schema_format.rs"]
mod message_schema_format;
mod schemas;
mod seeded_random;
mod records_to_json;
mod random_values;
