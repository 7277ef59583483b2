//! One member: what it says of itself, and where it stands on its way to the target assignment.

use super::task::HeldTasks;
use crate::request::RequestContext;
use keld_wire::messages::StreamsGroupHeartbeatRequest;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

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
    pub(crate) topology_epoch: i32,
    /// Which process it is a thread of.
    pub(crate) process_id: Arc<str>,
    /// Where the application answers queries.
    pub(crate) endpoint: Option<(Arc<str>, u16)>,
    pub(crate) tags: BTreeMap<Arc<str>, Arc<str>>,
}

impl Default for About {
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

impl About {
    /// What is known after a heartbeat. What it does not mention stays; but who joins says all of where
    /// queries are answered.
    pub(super) fn told(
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

    /// Whether tasks have to be assigned anew for the difference. A static member that came back as it
    /// was needs no new assignment.
    pub(super) fn matters(&self, before: &Self) -> bool {
        if self.instance_id.is_none() {
            return self != before;
        }
        self.topology_epoch != before.topology_epoch
            || self.rack_id != before.rack_id
            || self.tags != before.tags
            || self.process_id != before.process_id
    }
}

/// Where a member stands on its way to the target.
///
/// ```text
/// Stable → UnrevokedTasks → Stable, UnreleasedTasks
///   ↑ ↓_______________________________↑ ↓
///   |___________________________________|
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberState {
    /// It has all of its epoch's target.
    Stable,
    /// It has to give up tasks before it can go on to the next epoch.
    UnrevokedTasks,
    /// It waits for tasks that others have not given up yet.
    UnreleasedTasks,
    /// A state of some newer version.
    Unknown,
}

/// A member's epoch and tasks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Current {
    pub(crate) epoch: i32,
    /// The epoch before: the answer that brought the new one may have been lost.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    /// What it works on.
    pub(crate) assigned: HeldTasks,
    /// What it has to give up.
    pub(crate) revoking: HeldTasks,
}

impl Default for Current {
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

impl Current {
    /// Whether there is nothing left to do for that target.
    pub(super) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }
}
