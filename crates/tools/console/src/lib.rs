//! The web console and its JSON API. It also hosts the Confluent-compatible REST proxy.
//!
//! An API call runs an operation of `keld-ops` as the requesting user. `endpoints` lists the calls,
//! `broker_access` selects the listener, `sessions` tracks logged-in users, and `csrf` rejects
//! cross-site requests. `records` streams records, and `users` manages passwords and quotas.
//!
//! All work runs on a dedicated thread that starts with the first request, so the console takes no
//! time from the threads that serve producers and consumers.

mod assets;
mod broker_access;
mod csrf;
mod endpoint;
mod endpoints;
mod http;
mod http_error;
mod pagination;
mod rebalance;
mod record_streaming;
mod runtime;
mod search_pool;
mod sessions;
mod users;

pub use http::{About, Console, routes};
