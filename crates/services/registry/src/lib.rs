//! The Schema Registry: stores schemas in the `_schemas` topic and enforces compatibility.
//!
//! `api` and `state` do no I/O: a request and the state produce a response, or records to append. A
//! decision is valid only while no other writer has appended, so `service` appends conditionally at
//! the offset up to which the state was read. It talks to the brokers as an ordinary client. `http`
//! serves the REST API, and `validation` validates records against their schemas.

mod api;
mod client;
mod error;
mod http;
mod id_reservation;
mod record;
mod schema_contents;
mod service;
mod state;
mod subject;
mod validation;

pub use api::{ApiRequest, RequestOutcome, ResponseBody, ServerInfo, handle};
pub use client::RegistryClient;
pub use error::{RegistryError, RegistryErrorKind};
pub use http::{route_table, routes};
pub use id_reservation::skip_schema_ids;
pub use record::{Record, UnreadableRecord};
pub use schema_contents::{Content, Guid, Reference};
pub use service::{Registry, TOPIC};
pub use state::{Applied, State, Version};
pub use subject::{DEFAULT_CONTEXT, Subject};
pub use validation::{ValidationError, ValidationSettings};
