//! ShareGroupHeartbeat, with which members join, stay in and leave the group.

use super::initialized_partitions::{ByTopic, Partitions};
use super::member::{Current, MemberMetadata};
use super::request_context::GroupContext;
use super::{ShareProtocol, record};
use crate::assignor::Assignment;
use crate::modern_group::{GroupEpoch, GroupError, GroupProtocol, HeartbeatMember};
use crate::record::CoordinatorRecord;
use crate::request::{RequestContext, STRING_LENGTH_MAX};
use keld_types::{ErrorCode, MemberId, Offset, PartitionIndex, TopicId, TopicName};
use keld_wire::Str;
use keld_wire::messages::initialize_share_group_state_request::{
    InitializeStateData, PartitionData,
};
use keld_wire::messages::{InitializeShareGroupStateRequest, ShareGroupHeartbeatRequest};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum length of a client-generated member ID: a hyphenated UUID.
const MEMBER_ID_LENGTH_MAX: usize = 36;

/// The shortest heartbeat interval of a member that waits for its partitions. It is long enough
/// for the share coordinator to commit their state, so one more heartbeat usually suffices.
const WAITING_INTERVAL_MS_MIN: i32 = 50;

/// The result of a share group member's heartbeat: its new epoch and assignment, and the log
/// records to append.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The member's new epoch.
    pub(crate) epoch: i32,
    /// The time until the member's next heartbeat.
    pub(crate) interval_ms: i32,
    /// The partitions assigned to the member, or `None` if the heartbeat response need not include
    /// them.
    pub(crate) assigned: Option<Assignment>,
    /// The `__consumer_offsets` records that result from the heartbeat, to be appended atomically.
    pub(crate) records: Vec<CoordinatorRecord>,
    /// Set if the heartbeat had nothing to update, so that later heartbeats can skip all checks
    /// until something changes. Holds the offset of the share group's latest record, and the topic
    /// metadata version.
    pub(crate) settled: Option<(Option<Offset>, i64)>,
    /// The request that initializes the state of newly subscribed partitions. It is sent to the
    /// share coordinator once the heartbeat's log records are committed.
    pub(crate) initialize: Option<InitializeShareGroupStateRequest>,
}

/// Validates a ShareGroupHeartbeat request, with the same checks and error messages as Kafka, in
/// the same order.
pub(crate) fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), GroupError> {
    let refuse = |message: &str| Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
    let is_blank = |text: &str| text.trim().is_empty();
    let id = &request.member_id;
    if id.is_empty() || id.encode_utf16().count() > MEMBER_ID_LENGTH_MAX {
        return refuse("Invalid member id in the request.");
    }
    if is_blank(id) {
        return refuse("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return refuse("GroupId can't be empty.");
    }
    if request.rack_id.as_deref().is_some_and(is_blank) {
        return refuse("RackId can't be empty.");
    }
    let names = request.subscribed_topic_names.as_deref();
    if request.member_epoch == 0 && names.is_none_or(<[_]>::is_empty) {
        return refuse("SubscribedTopicNames must be set in first request.");
    }
    if request.member_epoch < -1 {
        return refuse("MemberEpoch is invalid.");
    }
    // Record keys cannot hold longer strings.
    if request.group_id.len() > STRING_LENGTH_MAX {
        return refuse("A name is too long.");
    }
    Ok(())
}

impl GroupContext<'_> {
    /// Handles a ShareGroupHeartbeat that joins the group (member epoch 0) or is a regular
    /// heartbeat.
    pub(crate) fn heartbeat(
        &self,
        request: &ShareGroupHeartbeatRequest,
        context: &RequestContext,
    ) -> Result<Outcome, GroupError> {
        let group = self.group;
        let id = MemberId::new(&*request.member_id);
        self.check_size(&id)?;
        let HeartbeatMember { id, info: before, current, .. } =
            group.dynamic_member(self.id, id, request.member_epoch)?;
        let current = current.into_owned();
        check_epoch(&current, request.member_epoch)?;
        let updated = before.updated_from(request, context);
        let is_new = !group.has_member(&id);
        // A join, or a full request after a lost response, gets the full assignment.
        let is_full = request.member_epoch == 0 || request.subscribed_topic_names.is_some();
        let version = self.cluster.topics_version();
        let now = Some((group.last_offset(), version));
        let is_idle = !is_new && updated.is_none() && group.protocol.settled == now;
        if is_idle && current.epoch == group.assignment_epoch() {
            return Ok(Outcome {
                epoch: current.epoch,
                interval_ms: self.settings.heartbeat_interval_ms,
                assigned: is_full.then_some(current.assigned),
                records: Vec::new(),
                settled: now,
                initialize: None,
            });
        }

        let mut records = Vec::new();
        let info = updated.as_ref().unwrap_or(&before);
        if is_new || updated.is_some() {
            records.push(record::member(self.id, &id, info));
        }
        let read = self.topics_read(&id, Some(info));
        let metadata_hash = self.metadata_hash(&read);
        let mut epoch = group.group_epoch();
        let is_new_epoch = group.epoch.is_none_or(|known| known.metadata_hash != metadata_hash)
            || info.topics != before.topics
            || (group.assignment_epoch() >= epoch && self.has_unassigned());
        if is_new_epoch {
            epoch = epoch.saturating_add(1);
            records.push(record::group(self.id, GroupEpoch { epoch, metadata_hash }));
        }

        let mut target_epoch = group.assignment_epoch();
        let mut targets = BTreeMap::new();
        if epoch > target_epoch && group.may_assign(self.now, self.settings.assignment_interval_ms)
        {
            target_epoch = epoch;
            targets = self.assign(&id, info, epoch, &mut records);
        }
        let none = Assignment::new();
        let target = targets.get(&id).or_else(|| group.targets.get(&id)).unwrap_or(&none);
        let next = if current.epoch != target_epoch {
            let assigned = self.only_read(target, info);
            Current { epoch: target_epoch, previous_epoch: current.epoch, assigned }
        } else {
            Current { assigned: self.only_read(&current.assigned, info), ..current.clone() }
        };
        if next != current {
            records.push(record::current(self.id, &id, &next));
        }
        let is_reassigned = is_full || next.assigned != current.assigned;
        let initialize = self.initialize_states(&read, epoch, &mut records);
        let waits = group.state().is_some_and(|state| !state.initializing.is_empty());
        let is_pending = initialize.is_some() || waits || epoch > target_epoch;
        let is_settled = records.is_empty() && !is_pending;
        let interval_ms = if is_pending && next.assigned.is_empty() {
            self.waiting_interval_ms(target_epoch)
        } else {
            self.settings.heartbeat_interval_ms
        };
        Ok(Outcome {
            epoch: next.epoch,
            interval_ms,
            assigned: is_reassigned.then_some(next.assigned),
            records,
            settled: now.filter(|_| is_settled),
            initialize,
        })
    }

    /// The heartbeat interval of a member that has no partitions, and may get some from the
    /// assignment after that of `target_epoch`.
    ///
    /// It is the age of that assignment, so it doubles up to the configured interval if the share
    /// coordinator keeps failing. The age of the request would not: each heartbeat repeats a failed
    /// one.
    fn waiting_interval_ms(&self, target_epoch: i32) -> i32 {
        let stored = self.group.assignment.filter(|it| it.epoch == target_epoch);
        let age_ms = stored.map_or(0, |it| self.now.wall_ms.abs_diff(it.made_at_ms));
        let age_ms = i32::try_from(age_ms).unwrap_or(i32::MAX);
        age_ms.max(WAITING_INTERVAL_MS_MIN).min(self.settings.heartbeat_interval_ms)
    }

    /// Handles a member leaving the group.
    pub(crate) fn leave(
        &self,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<Vec<CoordinatorRecord>, GroupError> {
        let id = MemberId::new(&*request.member_id);
        if !self.group.has_member(&id) {
            return Err(GroupError::unknown_member(self.id, &id));
        }
        Ok(self.fence(&id))
    }

    /// Builds the records that remove a member and bump the group epoch, so that the next heartbeat
    /// reassigns its partitions.
    pub(crate) fn fence(&self, member: &MemberId) -> Vec<CoordinatorRecord> {
        if !self.group.has_member(member) {
            return Vec::new();
        }
        let metadata_hash = self.metadata_hash(&self.topics_read(member, None));
        let epoch = self.group.group_epoch().saturating_add(1);
        let mut records = Vec::from(record::BUILDERS.member_tombstones(self.id, member));
        records.push(record::group(self.id, GroupEpoch { epoch, metadata_hash }));
        records.extend(self.group.empty_assignment(self.id, std::slice::from_ref(member), epoch));
        records
    }

    /// Restricts `assigned` to the topics that the member subscribes to, because its target
    /// assignment may be based on an older subscription.
    fn only_read(&self, assigned: &Assignment, info: &MemberMetadata) -> Assignment {
        let is_read = |id: TopicId| {
            self.cluster.topic_by_id(id).is_some_and(|topic| info.topics.contains(&topic.name))
        };
        let kept = assigned.iter().filter(|(topic, _)| is_read(**topic));
        kept.map(|(topic, partitions)| (*topic, partitions.clone())).collect()
    }

    /// Builds the InitializeShareGroupState request for the group's subscribed partitions that have
    /// no state in the share coordinator yet.
    fn initialize_states(
        &self,
        read: &BTreeSet<&TopicName>,
        epoch: i32,
        records: &mut Vec<CoordinatorRecord>,
    ) -> Option<InitializeShareGroupStateRequest> {
        let news = self.without_state(read);
        if news.is_empty() {
            return None;
        }
        let known = self.group.state().cloned().unwrap_or_default();
        let mut state = known.clone();
        state.begin(&news);
        if self.group.state() != Some(&state) {
            records.push(record::state(self.id, &state));
        }
        let topics = news.into_iter().map(|(id, topic)| {
            // Partitions added to an already consumed topic start at offset 0.
            let start_offset = if known.initialized.contains_key(&id) { 0 } else { -1 };
            let partitions = topic.partitions.iter().map(|index| PartitionData {
                partition: index.get(),
                state_epoch: epoch,
                start_offset,
                ..PartitionData::default()
            });
            InitializeStateData {
                topic_id: id.uuid(),
                partitions: partitions.collect(),
                ..InitializeStateData::default()
            }
        });
        Some(InitializeShareGroupStateRequest {
            group_id: Str::from(self.id.as_str()),
            topics: topics.collect(),
            ..InitializeShareGroupStateRequest::default()
        })
    }

    fn without_state(&self, read: &BTreeSet<&TopicName>) -> ByTopic {
        let state = self.group.state();
        let mut news = ByTopic::new();
        for topic in read.iter().filter_map(|name| self.cluster.topic(name.as_str())) {
            let of = |topics: &ByTopic| topics.get(&topic.id).map(|it| it.partitions.clone());
            let initialized = state.and_then(|it| of(&it.initialized)).unwrap_or_default();
            let mut known = initialized;
            if self.asked.get(&topic.id).is_some_and(|at| !self.has_timed_out(*at)) {
                known.extend(state.and_then(|it| of(&it.initializing)).unwrap_or_default());
            }
            let all = (0..topic.partitions).map(PartitionIndex::new);
            let partitions: BTreeSet<_> = all.filter(|it| !known.contains(it)).collect();
            if !partitions.is_empty() {
                news.insert(topic.id, Partitions { name: topic.name, partitions });
            }
        }
        news
    }

    /// Whether a request to initialize share partition state, sent at `asked_at_ms`, has timed out.
    fn has_timed_out(&self, asked_at_ms: i64) -> bool {
        let passed_ms = self.now.wall_ms.saturating_sub(asked_at_ms);
        passed_ms < 0 || passed_ms >= self.config.share_initialize_retry_ms
    }
}

/// Fences a member whose epoch is neither its current nor its previous one.
fn check_epoch(current: &Current, epoch: i32) -> Result<(), GroupError> {
    let (known, previous) = (current.epoch, current.previous_epoch);
    if epoch == 0 || epoch == known || (epoch < known && epoch == previous) {
        return Ok(());
    }
    let detail = if epoch > known {
        String::new()
    } else {
        format!(", and it does not match the previous member epoch ({previous})")
    };
    Err(GroupError::fenced_epoch(ShareProtocol::NAME, epoch, known, &detail))
}
