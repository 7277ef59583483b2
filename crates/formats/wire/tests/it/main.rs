//! Protocol tests: round trips, agreement with two other implementations, and malformed input.
//!
//! Test values are built from the schemas by code that is independent of the generator, so a
//! generator bug shows up as a difference.

mod allocation;
mod every;
mod frames;
mod generated_defaults;
mod hostile;
mod kafka_java;
mod kafka_protocol_crate;
mod memory_amplification;
mod named_fields;
mod recode;
mod round_trip;
#[path = "../../../../../xtask/src/schema.rs"]
mod schema;
mod schemas;
mod seeded;
mod shapes;
mod value;
