//! The REST proxy, compatible with Confluent's v2 API (records, consumers) and v3 API (clusters,
//! topics, configs, ACLs, groups, records), plus server-sent events.
//!
//! The embedding server finds the [`Route`] of a request, authenticates the [`Caller`], and passes
//! both to [`RestProxy::handle`]. The proxy acts as an ordinary Kafka client of that caller, so
//! the brokers enforce its ACLs.

mod dry_run;
mod embedded_format;
mod error;
mod json;
mod openapi;
mod password_revocation;
mod produce_throttles;
mod producer;
mod producer_pool;
mod proxy;
mod request;
mod routes;
mod schemas;
mod server_sent_events;
mod topic_lookup;
mod v2;
mod v3;

pub use error::RestError;
pub use openapi::openapi;
pub use password_revocation::is_revoked;
pub use produce_throttles::{ProduceThrottles, QuotaExceeded};
pub use proxy::{Caller, RestProxy};
pub use routes::{OPENAPI_PATH, Route, is_path, route_table};
