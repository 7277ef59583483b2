//! The schema registry: what records mean, and which may follow them.
//!
//! `api` and `state` decide and touch nothing: a call and the state give an answer, or records to be
//! appended to `_schemas`. What a registration found is true only as long as nobody else has written,
//! so records are appended at the offset up to which the state was read, or not at all: `role` does
//! it, and speaks to the brokers as any client could. `http` is how it is reached. `judge` says whether
//! records are as their schemas have them.

mod api;
mod content;
mod http;
mod judge;
mod md5;
mod record;
mod refusal;
mod role;
mod state;
mod subject;

pub use api::{About, Answer, Call, Plan, handle};
pub use content::{Content, Guid, Reference};
pub use http::routes;
pub use judge::{Expected, Fault};
pub use record::{Record, Unreadable};
pub use refusal::{Reason, Refusal};
pub use role::Registry;
pub use state::{Applied, State, Version};
pub use subject::{DEFAULT_CONTEXT, Subject};
