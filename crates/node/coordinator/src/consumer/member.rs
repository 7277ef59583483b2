//! A consumer group member: its metadata and its reconciliation state.

use crate::assignor::Assignment;
use crate::request::RequestContext;
use bytes::Bytes;
use keld_types::{PartitionIndex, TopicId, TopicName};
use keld_wire::messages::ConsumerGroupHeartbeatRequest;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A member's partitions, each with the epoch in which it was assigned. No topic has an empty map.
pub(crate) type OwnedPartitions = BTreeMap<TopicId, BTreeMap<PartitionIndex, i32>>;

/// A consumer group member: its metadata and its current assignment, which are stored in separate
/// log records. At least one of the two is set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub(crate) info: Option<MemberInfo>,
    pub(crate) current: Option<CurrentAssignment>,
}

impl Member {
    pub(super) fn is_gone(&self) -> bool {
        self.info.is_none() && self.current.is_none()
    }

    pub(super) fn info(&self) -> Cow<'_, MemberInfo> {
        self.info.as_ref().map_or_else(|| Cow::Owned(MemberInfo::default()), Cow::Borrowed)
    }

    pub(super) fn current(&self) -> Cow<'_, CurrentAssignment> {
        self.current
            .as_ref()
            .map_or_else(|| Cow::Owned(CurrentAssignment::default()), Cow::Borrowed)
    }
}

/// A consumer group member's metadata and subscription. The fields are copied out of requests, so
/// that they do not keep large network read buffers alive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberInfo {
    /// `group.instance.id`, set for static members.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topics: BTreeSet<TopicName>,
    /// The regex with which the member subscribes to topics, or an empty string if it has none.
    pub(crate) pattern: Arc<str>,
    pub(crate) assignor: Option<Arc<str>>,
    /// The member's JoinGroup metadata if it uses the classic protocol, or else `None`.
    pub(crate) classic: Option<ClassicMember>,
}

/// The JoinGroup metadata of a classic-protocol member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClassicMember {
    pub(crate) session_timeout_ms: i32,
    /// The names and metadata of the protocols (assignors) that the classic-protocol member
    /// supports, in its order of preference.
    pub(crate) protocols: Vec<(Arc<str>, Bytes)>,
}

impl ClassicMember {
    /// The distinct names of the assignors that the member supports.
    pub(super) fn names(&self) -> BTreeSet<&Arc<str>> {
        self.protocols.iter().map(|(name, _)| name).collect()
    }
}

impl Default for MemberInfo {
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

impl MemberInfo {
    /// Returns the member's metadata as updated by a heartbeat request, or `None` if nothing
    /// changed. Fields that the request omits keep their values.
    pub(super) fn updated_from(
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
        let updated = Self {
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
        Some(updated).filter(|updated| updated != self)
    }
}

/// A member's progress in reconciling toward its target assignment.
///
/// ```text
/// Stable → UnrevokedPartitions → Stable, UnreleasedPartitions
///   ↑ ↓____________________________________↑ ↓
///   |________________________________________|
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberState {
    /// The group member owns all partitions that the target assignment for its epoch gives it.
    Stable,
    /// The member must revoke partitions before it can advance to the next epoch.
    UnrevokedPartitions,
    /// The group member waits for partitions of its target assignment that other members have not
    /// revoked yet.
    UnreleasedPartitions,
    /// A member state that this version does not know, because a newer version wrote it.
    Unknown,
}

/// A member's epoch and current assignment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    /// The member's previous epoch, which is still accepted in case the response with the new epoch
    /// was lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// The partitions that the member may consume.
    pub(crate) assigned: OwnedPartitions,
    /// The partitions that the member must revoke.
    pub(crate) revoking: OwnedPartitions,
}

impl Default for CurrentAssignment {
    fn default() -> Self {
        Self {
            epoch: 0,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: OwnedPartitions::new(),
            revoking: OwnedPartitions::new(),
        }
    }
}

impl CurrentAssignment {
    /// Whether the member has reached `target_epoch` and owns exactly the partitions of its target
    /// assignment.
    pub(super) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// Returns the member epoch in which `partition` was assigned to this member, if the member
    /// owns it or is revoking it.
    pub(super) fn held_since(&self, topic: TopicId, partition: PartitionIndex) -> Option<i32> {
        let within = |holding: &OwnedPartitions| holding.get(&topic)?.get(&partition).copied();
        within(&self.assigned).or_else(|| within(&self.revoking))
    }
}

/// Whether every partition in `owned` is also in `holding`.
pub(super) fn is_within(owned: &Assignment, holding: &OwnedPartitions) -> bool {
    owned.iter().all(|(topic, partitions)| {
        let held = holding.get(topic);
        partitions.iter().all(|partition| held.is_some_and(|held| held.contains_key(partition)))
    })
}
