//! Requests from this node to the active controller, whether local or remote.

mod client;
mod forwarding;
mod internal_topic_replicas;
mod internal_topics;
mod producer_ids;
pub(crate) mod settings;

pub(crate) use client::ControllerClient;
pub(crate) use forwarding::is_forwarded;
pub(crate) use internal_topic_replicas::replicate_internal_topics;
pub use internal_topic_replicas::{AUDIT_REPLICAS, AUDIT_TOPIC};
pub(crate) use internal_topics::{
    DLQ_ENABLE_CONFIG, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, TopicCreator,
};
pub(crate) use producer_ids::ProducerIds;
