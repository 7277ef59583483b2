//! The web console, its JSON API, and the Confluent-compatible REST proxy (`rest`).
//!
//! A console API call runs a `keld` command in this process as the requesting user. `calls` maps
//! endpoints to commands, `broker_access` selects the listener, `sessions` tracks logged-in users,
//! and `csrf` rejects cross-site requests. `records` and `users` implement what has no single
//! command: record streams, passwords and quotas.
//!
//! All work runs on a dedicated thread that starts with the first request, so the console takes no
//! time from the threads that serve producers and consumers.

mod access;
mod aside;
mod assets;
mod calls;
mod door;
mod http;
mod jobs;
mod people;
mod records;
mod rest;
mod rows;
mod trouble;
mod users;
mod works;

pub use http::{About, Console, routes};
