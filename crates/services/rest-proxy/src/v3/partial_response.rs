//! Marks a response from which ACLs may hide topics, which brokers omit silently.

use keld_types::TopicName;
use serde::Serialize;

use crate::error::Result;
use crate::request::Request;

/// A response about all topics of a group or a broker.
#[derive(Serialize)]
pub(super) struct Checked<T> {
    #[serde(flatten)]
    pub(super) response: T,
    /// Confluent's API has no such field, so it appears only if it is true.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) partial: bool,
}

/// Whether the user may not describe all topics.
pub(super) async fn is_partial(request: &Request) -> Result<bool> {
    let probe = [TopicName::new(TopicName::ACCESS_PROBE)];
    Ok(request.admin().topic_denial(&probe).await?.is_some())
}
