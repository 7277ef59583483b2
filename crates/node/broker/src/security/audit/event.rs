//! Types shared by audit events.

use keld_types::Principal;
use keld_wire::ApiKey;
use serde_json::Value;
use std::net::IpAddr;

/// One audit event as JSON. Null fields are omitted.
pub(crate) type Event = Value;

/// The principal, host and API of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) principal: &'a Principal,
    pub(crate) host: IpAddr,
    pub(crate) api: ApiKey,
}
