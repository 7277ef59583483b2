//! Decisions of the controller: one cluster a test, commands in, answers and records out.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod acls;
mod brokers;
mod cluster;
mod configs;
mod delegation_tokens;
mod features;
mod quotas;
mod scenario;
mod topics;
