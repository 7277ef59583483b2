//! One member: what it says of itself, and where it stands on its way to the target assignment.

use crate::assignor::Assignment;
use crate::request::RequestContext;
use bytes::Bytes;
use keld_types::{PartitionIndex, TopicId, TopicName};
use keld_wire::messages::ConsumerGroupHeartbeatRequest;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Partitions that a member holds, each with the epoch in which it got them; no topic without one.
pub(crate) type Holding = BTreeMap<TopicId, BTreeMap<PartitionIndex, i32>>;

/// A member as two records have it. Never without both.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub(crate) about: Option<About>,
    pub(crate) current: Option<Current>,
}

impl Member {
    pub(super) fn is_gone(&self) -> bool {
        self.about.is_none() && self.current.is_none()
    }

    pub(super) fn about(&self) -> Cow<'_, About> {
        self.about.as_ref().map_or_else(|| Cow::Owned(About::default()), Cow::Borrowed)
    }

    pub(super) fn current(&self) -> Cow<'_, Current> {
        self.current.as_ref().map_or_else(|| Cow::Owned(Current::default()), Cow::Borrowed)
    }
}

/// What a member says of itself. All copies: requests are slices of large buffers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct About {
    /// Static members have one.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topics: BTreeSet<TopicName>,
    /// A regular expression for more topics; empty for none.
    pub(crate) pattern: Arc<str>,
    pub(crate) assignor: Option<Arc<str>>,
    /// Of a member that speaks the classic protocol.
    pub(crate) classic: Option<ClassicMember>,
}

/// What a member of the classic protocol said when it joined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClassicMember {
    pub(crate) session_timeout_ms: i32,
    /// In its order of preference.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
}

impl ClassicMember {
    /// Each assignor that it offers once.
    pub(super) fn names(&self) -> BTreeSet<&Arc<str>> {
        self.protocols.iter().map(|(name, _)| name).collect()
    }
}

impl Default for About {
    fn default() -> Self {
        Self {
            instance_id: None,
            rack_id: None,
            client_id: Arc::from(""),
            client_host: Arc::from(""),
            rebalance_timeout_ms: -1,
            topics: BTreeSet::new(),
            pattern: Arc::from(""),
            assignor: None,
            classic: None,
        }
    }
}

impl About {
    /// What is known after a heartbeat, if that changes anything. What it does not mention stays.
    pub(super) fn told(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        context: &RequestContext,
    ) -> Option<Self> {
        let is_news = |said: Option<&str>, known: Option<&Arc<str>>| {
            said.is_some_and(|said| known.map(|known| &**known) != Some(said))
        };
        let topics = request.subscribed_topic_names.as_ref();
        let is_same = self.classic.is_none()
            && self.client_id == context.client_id
            && self.client_host == context.client_host
            && [-1, self.rebalance_timeout_ms].contains(&request.rebalance_timeout_ms)
            && !is_news(request.instance_id.as_deref(), self.instance_id.as_ref())
            && !is_news(request.rack_id.as_deref(), self.rack_id.as_ref())
            && !is_news(request.server_assignor.as_deref(), self.assignor.as_ref())
            && !is_news(request.subscribed_topic_regex.as_deref(), Some(&self.pattern))
            && topics.is_none();
        if is_same {
            return None;
        }
        let take = |said: Option<&str>, known: &Option<Arc<str>>| match said {
            Some(said) => Some(Arc::from(said)),
            None => known.clone(),
        };
        let told = Self {
            instance_id: take(request.instance_id.as_deref(), &self.instance_id),
            rack_id: take(request.rack_id.as_deref(), &self.rack_id),
            client_id: context.client_id.clone(),
            client_host: context.client_host.clone(),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                -1 => self.rebalance_timeout_ms,
                timeout_ms => timeout_ms,
            },
            topics: match topics {
                Some(topics) => topics.iter().map(|topic| TopicName::new(&**topic)).collect(),
                None => self.topics.clone(),
            },
            pattern: match request.subscribed_topic_regex.as_deref() {
                Some(pattern) => Arc::from(pattern),
                None => self.pattern.clone(),
            },
            assignor: take(request.server_assignor.as_deref(), &self.assignor),
            classic: None,
        };
        Some(told).filter(|told| told != self)
    }
}

/// Where a member stands on its way to the target.
///
/// ```text
/// Stable → UnrevokedPartitions → Stable, UnreleasedPartitions
///   ↑ ↓____________________________________↑ ↓
///   |________________________________________|
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberState {
    /// It has all of its epoch's target.
    Stable,
    /// It has to give up partitions before it can go on to the next epoch.
    UnrevokedPartitions,
    /// It waits for partitions that others have not given up yet.
    UnreleasedPartitions,
    /// A state of some newer version.
    Unknown,
}

/// A member's epoch and partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    /// The epoch before: the answer that brought the new one may have been lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// What it may read.
    pub(crate) assigned: Holding,
    /// What it has to give up.
    pub(crate) revoking: Holding,
}

impl Default for Current {
    fn default() -> Self {
        Self {
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: Holding::new(),
            revoking: Holding::new(),
        }
    }
}

impl Current {
    /// Whether there is nothing left to do for that target.
    pub(super) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// The epoch in which the member got a partition that it holds, or is to give up.
    pub(super) fn held_since(&self, topic: TopicId, partition: PartitionIndex) -> Option<i32> {
        let within = |holding: &Holding| holding.get(&topic)?.get(&partition).copied();
        within(&self.assigned).or_else(|| within(&self.revoking))
    }
}

/// Whether all of `owned` is in `holding`.
pub(super) fn is_within(owned: &Assignment, holding: &Holding) -> bool {
    owned.iter().all(|(topic, partitions)| {
        let held = holding.get(topic);
        partitions.iter().all(|partition| held.is_some_and(|held| held.contains_key(partition)))
    })
}
