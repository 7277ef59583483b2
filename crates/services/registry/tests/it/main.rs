//! Registry tests without a network: requests in, responses and records out.

#![allow(clippy::unwrap_used, reason = "a test stops at the first surprise")]

mod harness;
mod replay;
mod scenario;
