//! The v3 API: cluster administration and producing.

pub(crate) mod acls;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod groups;
mod key_value_serialization;
pub(crate) mod lags;
mod partial_response;
pub(crate) mod partitions;
pub(crate) mod produce;
mod response_envelope;
pub(crate) mod topics;
