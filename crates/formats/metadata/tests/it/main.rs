//! Tests of images and snapshots, including files written by Apache Kafka 4.3.1.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod features;
mod images;
mod kafka_files;
