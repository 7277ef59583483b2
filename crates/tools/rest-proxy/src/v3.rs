//! The v3 API: cluster administration and producing.

pub(crate) mod acls;
pub(crate) mod cluster;
pub(crate) mod configs;
mod data;
pub(crate) mod groups;
pub(crate) mod lags;
pub(crate) mod partitions;
pub(crate) mod produce;
mod resource;
pub(crate) mod topics;
