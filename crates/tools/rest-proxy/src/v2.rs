//! The v2 API: topic metadata, producing, and consumer instances.

pub(crate) mod consumers;
pub(crate) mod fetch;
mod instance;
pub(crate) mod metadata;
pub(crate) mod produce;
