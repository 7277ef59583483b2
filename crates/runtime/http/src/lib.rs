//! Shared HTTP server support: listeners on `keld_env`, URL decoding and common responses.
//!
//! Callers provide the routes and handlers. The only authentication here is the client certificate
//! check of `https://` listeners with `ssl.client.auth`.

mod body;
mod listener;
mod responses;
mod serve;
mod url;

pub use body::whole_body;
pub use responses::{OPEN_METRICS_TYPE, readiness};
pub use serve::{ListenError, Site, serve};
pub use url::{pairs, unescaped};
