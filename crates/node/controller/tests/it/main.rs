//! Controller tests. Each sends commands to its own cluster and checks the replies and records.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod acls;
mod brokers;
mod cluster;
mod conditional_append;
mod configs;
mod delegation_tokens;
mod features;
mod object_topics;
mod quotas;
mod scenario;
mod topics;
