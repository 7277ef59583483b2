//! Integration tests of the schema formats.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod canonical;
mod compatibility_cases;
mod data;
mod json_schema;
mod malformed_schemas;
mod properties;
mod protobuf;
mod tags;
