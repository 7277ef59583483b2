//! Requests from this node to the active controller, whether local or remote.

mod client;
mod forwarding;
mod internal_topics;
mod producer_ids;

pub(crate) use client::ControllerClient;
pub(crate) use forwarding::is_forwarded;
pub(crate) use internal_topics::{
    NewTopics, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TAKES_LETTERS, TRANSACTIONS_TOPIC,
};
pub(crate) use producer_ids::ProducerIds;
