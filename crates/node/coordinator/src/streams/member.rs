//! A streams group member: its metadata and its reconciliation state.

use super::task::HeldTasks;
use crate::request::RequestContext;
use keld_wire::messages::StreamsGroupHeartbeatRequest;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A streams group member: its metadata and its current assignment, which are stored in separate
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

/// A streams group member's metadata. The fields are copied out of requests, so that they do not
/// keep large network read buffers alive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MemberInfo {
    /// `group.instance.id`, set for static members.
    pub(crate) instance_id: Option<Arc<str>>,
    pub(crate) rack_id: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) topology_epoch: i32,
    /// The ID of the Kafka Streams process in which this member runs as a thread.
    pub(crate) process_id: Arc<str>,
    /// The host and port at which the member serves Kafka Streams interactive queries.
    pub(crate) endpoint: Option<(Arc<str>, u16)>,
    pub(crate) tags: BTreeMap<Arc<str>, Arc<str>>,
}

impl Default for MemberInfo {
    fn default() -> Self {
        Self {
            instance_id: None,
            rack_id: None,
            client_id: Arc::from(""),
            client_host: Arc::from(""),
            rebalance_timeout_ms: -1,
            topology_epoch: -1,
            process_id: Arc::from(""),
            endpoint: None,
            tags: BTreeMap::new(),
        }
    }
}

impl MemberInfo {
    /// Returns the member's metadata as updated by a heartbeat request. Fields that the request
    /// omits keep their values, except that a join always replaces the interactive query endpoint.
    pub(super) fn updated_from(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        context: &RequestContext,
    ) -> Self {
        let take = |said: Option<&str>, known: &Option<Arc<str>>| match said {
            Some(said) if known.as_deref() != Some(said) => Some(Arc::from(said)),
            Some(_) | None => known.clone(),
        };
        let endpoint = request.user_endpoint.as_ref().map(|it| (Arc::from(&*it.host), it.port));
        let joins = request.member_epoch == 0;
        Self {
            instance_id: take(request.instance_id.as_deref(), &self.instance_id),
            rack_id: take(request.rack_id.as_deref(), &self.rack_id),
            client_id: context.client_id.clone(),
            client_host: context.client_host.clone(),
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                -1 => self.rebalance_timeout_ms,
                timeout_ms => timeout_ms,
            },
            topology_epoch: request.topology.as_ref().map_or(self.topology_epoch, |it| it.epoch),
            process_id: match request.process_id.as_deref() {
                Some(process) if *process != *self.process_id => Arc::from(process),
                Some(_) | None => self.process_id.clone(),
            },
            endpoint: if joins { endpoint } else { endpoint.or_else(|| self.endpoint.clone()) },
            tags: match &request.client_tags {
                Some(tags) => {
                    tags.iter().map(|tag| (Arc::from(&*tag.key), Arc::from(&*tag.value))).collect()
                }
                None => self.tags.clone(),
            },
        }
    }

    /// Whether the change of a member's metadata from `before` to `self` requires a new assignment.
    /// A static member that rejoins with unchanged metadata needs none.
    pub(super) fn needs_reassignment(&self, before: &Self) -> bool {
        if self.instance_id.is_none() {
            return self != before;
        }
        self.topology_epoch != before.topology_epoch
            || self.rack_id != before.rack_id
            || self.tags != before.tags
            || self.process_id != before.process_id
    }
}

/// A member's progress in reconciling toward its target assignment.
///
/// ```text
/// Stable → UnrevokedTasks → Stable, UnreleasedTasks
///   ↑ ↓_______________________________↑ ↓
///   |___________________________________|
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberState {
    /// The group member owns all tasks that the target assignment for its epoch gives it.
    Stable,
    /// The member must revoke tasks before it can advance to the next epoch.
    UnrevokedTasks,
    /// The group member waits for tasks of its target assignment that other members have not
    /// revoked yet.
    UnreleasedTasks,
    /// A member state that this version does not know, because a newer version wrote it.
    Unknown,
}

/// A member's epoch and current tasks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    /// The member's previous epoch, which is still accepted in case the response with the new epoch
    /// was lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// The tasks assigned to the member.
    pub(crate) assigned: HeldTasks,
    /// The tasks that the member must revoke.
    pub(crate) revoking: HeldTasks,
}

impl Default for CurrentAssignment {
    fn default() -> Self {
        Self {
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: HeldTasks::default(),
            revoking: HeldTasks::default(),
        }
    }
}

impl CurrentAssignment {
    /// Whether the member has reached `target_epoch` and owns exactly the tasks of its target
    /// assignment.
    pub(super) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}
