//! The path of a request: dispatch decodes it, authorization filters it, and a handler in `apis`
//! responds.

pub(crate) mod apis;
pub(crate) mod authorization;
pub(crate) mod dispatch;
mod expansion;
