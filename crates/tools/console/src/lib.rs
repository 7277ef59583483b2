//! The web console and its JSON API. It also hosts the Confluent-compatible REST proxy.
//!
//! An API call runs an operation of `keld-ops` as the requesting user. `api_routes` lists the calls
//! with their access rules, `keld_http::access` authenticates callers, `sessions` tracks logged-in
//! users, and `broker_access` connects to the brokers as the caller. `standalone` serves the same
//! pages and calls for `keld console`, with the credentials of connection profiles.
//!
//! All work runs on a dedicated thread that starts with the first request, so the console takes no
//! time from the threads that serve producers and consumers.

mod api_routes;
mod assets;
mod broker_access;
mod cli_connection_option;
mod endpoint_definition;
mod endpoints;
mod handler_dispatch;
mod http;
mod http_error;
mod oidc;
mod pagination;
mod rebalance;
mod record_streaming;
mod runtime;
mod search_pool;
mod sessions;
mod single_sign_on;
mod sql_streaming;
mod standalone;
mod users;

pub use api_routes::route_table;
pub use http::{About, Console, routes};
pub use keld_rest_proxy::route_table as rest_proxy_route_table;
pub use standalone::{
    ClusterConnection, ClusterDefinition, ConsoleUsers, StandaloneConfig, StandaloneConsole,
};
