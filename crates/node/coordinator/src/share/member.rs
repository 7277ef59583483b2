//! One member: what it says of itself, and what it reads.

use crate::assignor::Assignment;
use crate::request::RequestContext;
use keld_types::TopicName;
use keld_wire::messages::ShareGroupHeartbeatRequest;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A member as two records have it. Never without both.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub(super) about: Option<About>,
    pub(super) current: Option<Current>,
}

impl Member {
    pub(super) fn is_gone(&self) -> bool {
        self.about.is_none() && self.current.is_none()
    }
}

/// What a member says of itself. All copies: requests are slices of large buffers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct About {
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    pub(super) topics: BTreeSet<TopicName>,
}

impl Default for About {
    fn default() -> Self {
        let nothing: Arc<str> = Arc::from("");
        let client_host = Arc::clone(&nothing);
        Self { rack_id: None, client_id: nothing, client_host, topics: BTreeSet::new() }
    }
}

impl About {
    /// What is known after a heartbeat, if that changes anything. What it does not mention stays.
    pub(super) fn told(
        &self,
        request: &ShareGroupHeartbeatRequest,
        context: &RequestContext,
    ) -> Option<Self> {
        let told = Self {
            rack_id: request.rack_id.as_deref().map(Arc::from).or_else(|| self.rack_id.clone()),
            client_id: context.client_id.clone(),
            client_host: context.client_host.clone(),
            topics: match &request.subscribed_topic_names {
                Some(topics) => topics.iter().map(|topic| TopicName::new(&**topic)).collect(),
                None => self.topics.clone(),
            },
        };
        Some(told).filter(|told| told != self)
    }
}

/// A member's epoch and partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Current {
    pub(super) epoch: i32,
    /// The epoch before: the answer that brought the new one may have been lost.
    pub(super) previous_epoch: i32,
    pub(super) assigned: Assignment,
}

impl Default for Current {
    fn default() -> Self {
        Self { epoch: 0, previous_epoch: -1, assigned: Assignment::new() }
    }
}
