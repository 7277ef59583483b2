//! The v2 API: topic metadata, producing, and consumer instances.

mod consumer_instance;
pub(crate) mod consumers;
pub(crate) mod fetch;
pub(crate) mod metadata;
pub(crate) mod produce;
