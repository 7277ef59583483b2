//! Integration tests of the schema formats.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod canonical;
mod data;
mod hostile;
mod json_schema;
mod pairs;
mod properties;
mod protobuf;
mod tags;
