//! What the audit log is told.

use keld_types::Principal;
use keld_wire::ApiKey;
use serde_json::Value;
use std::net::IpAddr;

/// What one event says; members that are null are left out.
pub(crate) type Event = Value;

/// Who asks for something, and how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) principal: &'a Principal,
    pub(crate) host: IpAddr,
    pub(crate) api: ApiKey,
}
