//! StreamsGroupHeartbeat, with which members join, stay in and leave the group.

use super::member::{CurrentAssignment, Member, MemberInfo};
use super::reconcile::Reconciliation;
use super::record::{self, GroupEpoch};
use super::request_context::GroupContext;
use super::task::{HeldTasks, Task, TaskOwners, TaskSet, Tasks, by_subtopology};
use super::topic_resolution::ResolvedTopology;
use super::topology::{Topology, inputs, to_stored};
use super::{STATIC_LEAVE_EPOCH, SoftState, topic_resolution};
use crate::consumer::GroupError;
use crate::record::CoordinatorRecord;
use crate::request::RequestContext;
use keld_types::{ErrorCode, MemberId};
use keld_wire::Str;
use keld_wire::messages::create_topics_request::CreatableTopic;
use keld_wire::messages::streams_group_heartbeat_request as request;
use keld_wire::messages::streams_group_heartbeat_response as response;
use keld_wire::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The status code in a StreamsGroupHeartbeat response that tells a member that its topology is
/// outdated.
const STALE_TOPOLOGY: i8 = 0;
const SHUTDOWN_APPLICATION: i8 = 4;
const ASSIGNMENT_DELAYED: i8 = 5;
const MISSING_CLIENT_TAGS: i8 = 6;

/// First request version that supports the `MISSING_CLIENT_TAGS` status.
const TAGS_VERSION: i16 = 1;

/// The result of a streams group member's heartbeat, including the log records to append and the
/// internal topics to create.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) member: MemberId,
    pub(crate) response: StreamsGroupHeartbeatResponse,
    /// The Kafka Streams internal (repartition and changelog) topics that the broker must create.
    pub(crate) topics: Vec<CreatableTopic>,
    /// The `__consumer_offsets` records that result from the heartbeat, to be appended atomically.
    pub(crate) records: Vec<CoordinatorRecord>,
    /// The streams group's in-memory state that is not stored in the log, as updated by this
    /// heartbeat.
    pub(crate) soft_state: SoftState,
    /// Whether to start the initial rebalance delay, because the group was empty.
    pub(crate) begins_delay: bool,
    /// A change to the timer within which the member must revoke tasks:
    /// `Some(Some((epoch, timeout_ms)))` starts it, `Some(None)` cancels it, and `None` leaves it
    /// as it is.
    pub(crate) revocation: Option<Option<(i32, i32)>>,
}

/// The member that sent a heartbeat, in its state before that heartbeat.
struct HeartbeatMember<'a> {
    id: MemberId,
    info: Cow<'a, MemberInfo>,
    current: Cow<'a, CurrentAssignment>,
    /// The previous member ID, if this is a restarted static member.
    replaces: Option<&'a MemberId>,
}

impl<'a> HeartbeatMember<'a> {
    fn new(id: MemberId) -> Self {
        let (info, current) = (MemberInfo::default(), CurrentAssignment::default());
        Self { id, info: Cow::Owned(info), current: Cow::Owned(current), replaces: None }
    }

    fn known(id: MemberId, member: &'a Member) -> Self {
        Self { id, info: member.info(), current: member.current(), replaces: None }
    }
}

impl GroupContext<'_> {
    /// Handles a StreamsGroupHeartbeat that joins the group (member epoch 0) or is a regular
    /// heartbeat. The resulting log records are added after those already in `records`.
    pub(crate) fn heartbeat(
        &self,
        request: &StreamsGroupHeartbeatRequest,
        context: &RequestContext,
        mut records: Vec<CoordinatorRecord>,
    ) -> Result<Outcome, GroupError> {
        let (group, joins) = (self.group, request.member_epoch == 0);
        let owned = owned(request);
        let sender = self.sender(request, owned.as_ref(), &mut records)?;
        let id = &sender.id;
        let info = sender.info.updated_from(request, context);
        if info != *sender.info {
            records.push(record::member(self.id, id, &info));
        }
        let mut is_news = info.needs_reassignment(&sender.info);
        let (topology, is_first) = self.topology(request)?;
        if is_first {
            records.push(record::topology(self.id, &topology));
        }
        let mut soft_state = group.soft_state.clone();
        let found = self.found(&topology, is_first, &mut soft_state)?;
        if found.is_ready() {
            check_tasks(&found, owned.as_ref())?;
        }
        record_task_offsets(request, id, &mut soft_state)?;
        if request.shutdown_application && soft_state.shutdown.is_none() {
            soft_state.shutdown = Some(id.clone());
        }

        let known = group.epoch.clone().unwrap_or_default();
        let mut next = GroupEpoch {
            metadata_hash: found.hash,
            validated_topology: if found.is_ready() { topology.epoch } else { -1 },
            configs: self.assignment_configs(),
            ..known.clone()
        };
        is_news |= next != known;
        if is_news {
            next.epoch = known.epoch.saturating_add(1);
            records.push(record::group(self.id, &next));
        }

        let mut status = Vec::new();
        if info.topology_epoch < topology.epoch && !is_first {
            let detail = format!(
                "The member's topology epoch {} is behind the group's topology epoch {}.",
                info.topology_epoch, topology.epoch
            );
            status.push((STALE_TOPOLOGY, detail));
        }
        let begins_delay = group.is_empty() && self.settings.initial_delay_ms > 0;
        let before = |of: &MemberId| group.targets.get(of).cloned().unwrap_or_default();
        let known_target = || before(sender.replaces.unwrap_or(id));
        let (target_epoch, target) = if self.is_delayed || begins_delay {
            let detail = "Assignment delayed due to the configured initial rebalance delay.";
            status.push((ASSIGNMENT_DELAYED, detail.to_owned()));
            (group.assignment_epoch(), Tasks::default())
        } else if group.assignment_epoch() >= next.epoch {
            (group.assignment_epoch(), known_target())
        } else if !self.may_assign() {
            let detail = "Assignment delayed due to the configured assignment interval.";
            status.push((ASSIGNMENT_DELAYED, detail.to_owned()));
            (group.assignment_epoch(), known_target())
        } else {
            let changed = (id, &info, &*sender.current, sender.replaces);
            let mut targets = self.assign(Some(changed), &found, next.epoch, &mut records);
            (next.epoch, targets.remove(id).unwrap_or_default())
        };

        let mut revocation = None;
        let current = if sender.current.is_reconciled_to(target_epoch) {
            sender.current.clone().into_owned()
        } else {
            let members: Vec<_> =
                group.members.values().map(|it| (it.info(), it.current())).collect();
            let mut holders = TaskOwners::default();
            for (info, current) in &members {
                holders.note(&info.process_id, &current.assigned);
                holders.note(&info.process_id, &current.revoking);
            }
            let reconciliation = Reconciliation {
                current: &sender.current,
                process: &info.process_id,
                target_epoch,
                target: &target,
                owned: owned.as_ref(),
                holders: &holders,
            };
            let current = reconciliation.next()?;
            if current != *sender.current {
                records.push(record::current(self.id, id, &current));
                let revokes = current.state == super::MemberState::UnrevokedTasks;
                let limit = (current.epoch, info.rebalance_timeout_ms);
                revocation = Some(revokes.then_some(limit));
            }
            current
        };

        let is_reassigned = current.assigned != sender.current.assigned;
        if info.endpoint != sender.info.endpoint || (is_reassigned && info.endpoint.is_some()) {
            soft_state.endpoints_epoch = soft_state.endpoints_epoch.wrapping_add(1);
        }
        let endpoints =
            (soft_state.endpoints_epoch != request.endpoint_information_epoch).then(|| {
                let gone = sender.replaces;
                let others = group.members.iter().filter(|(it, _)| *it != id && Some(*it) != gone);
                let others = others.map(|(_, it)| (it.info(), it.current()));
                let own = (Cow::Borrowed(&info), Cow::Borrowed(&current));
                let all = others.chain([own]);
                all.filter_map(|(info, current)| {
                    self.endpoint_partitions(&info, &current.assigned, &topology, &found)
                })
                .collect()
            });
        if let Some(problem) = &found.problem {
            status.push((problem.code, problem.detail.clone()));
        }
        if let Some(who) = &soft_state.shutdown {
            let detail = format!(
                "Streams group member {who} encountered a fatal error and requested a shutdown for the \
                 entire application."
            );
            status.push((SHUTDOWN_APPLICATION, detail));
        }
        let is_missing = |tag: &&String| !info.tags.contains_key(tag.as_str());
        let missing: Vec<&str> =
            self.settings.tags.iter().filter(is_missing).map(String::as_str).collect();
        if context.api_version >= TAGS_VERSION && !missing.is_empty() {
            let detail = format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
                 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            );
            status.push((MISSING_CLIENT_TAGS, detail));
        }
        let is_told = joins || is_reassigned;
        let assigned = &current.assigned;
        let response = StreamsGroupHeartbeatResponse {
            member_id: Str::from(id.as_str()),
            member_epoch: current.epoch,
            heartbeat_interval_ms: self.settings.heartbeat_interval_ms,
            task_offset_interval_ms: self.settings.task_offset_interval_ms,
            acceptable_recovery_lag: self.settings.acceptable_recovery_lag,
            status: Some(
                status.into_iter().map(|(code, detail)| response_status(code, &detail)).collect(),
            ),
            active_tasks: is_told.then(|| response_tasks(assigned.active.keys())),
            standby_tasks: is_told.then(|| response_tasks(&assigned.standby)),
            warmup_tasks: is_told.then(|| response_tasks(&assigned.warmup)),
            // A new group has no record yet.
            endpoint_information_epoch: if group.is_gone() {
                0
            } else {
                soft_state.endpoints_epoch
            },
            partitions_by_user_endpoint: endpoints,
            ..StreamsGroupHeartbeatResponse::default()
        };
        let topics = found.missing.clone();
        let member = sender.id;
        Ok(Outcome { member, response, topics, records, soft_state, begins_delay, revocation })
    }

    fn assignment_configs(&self) -> BTreeMap<Arc<str>, Arc<str>> {
        let standbys = self.settings.standby_replicas.to_string();
        let mut configs =
            BTreeMap::from([(Arc::from("num.standby.replicas"), Arc::from(standbys))]);
        if !self.settings.tags.is_empty() {
            let tags = self.settings.tags.join(",");
            configs.insert(Arc::from("rack.aware.assignment.tags"), Arc::from(tags));
        }
        configs
    }

    /// Returns the group's topology, and whether this request is the first to supply it.
    fn topology(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(Arc<Topology>, bool), GroupError> {
        match (&request.topology, &self.group.topology) {
            (None, Some(known)) => Ok((Arc::clone(known), false)),
            (None, None) => {
                let message = "The topology is null and the group topology is also null.";
                Err(GroupError::new(ErrorCode::UNKNOWN_SERVER_ERROR, message))
            }
            (Some(told), None) => Ok((Arc::new(to_stored(told)?), true)),
            (Some(told), Some(known)) => {
                if known.epoch > told.epoch || **known == to_stored(told)? {
                    return Ok((Arc::clone(known), false));
                }
                let message = "Topology updates are not supported yet.";
                Err(GroupError::new(ErrorCode::INVALID_REQUEST, message))
            }
        }
    }

    /// Resolves the streams group's topology against the cluster's topics to get its partition and
    /// task counts. The result is cached until the topics change.
    fn found(
        &self,
        topology: &Topology,
        is_first: bool,
        soft_state: &mut SoftState,
    ) -> Result<Arc<ResolvedTopology>, GroupError> {
        let version = self.cluster.topics_version();
        match &soft_state.topics {
            Some((seen, found)) if *seen == version && !is_first => return Ok(Arc::clone(found)),
            Some(_) | None => {}
        }
        let found = Arc::new(topic_resolution::find(topology, self.cluster)?);
        soft_state.topics = (!is_first).then(|| (version, Arc::clone(&found)));
        Ok(found)
    }

    fn sender<'a>(
        &'a self,
        request: &StreamsGroupHeartbeatRequest,
        owned: Option<&Tasks>,
        records: &mut Vec<CoordinatorRecord>,
    ) -> Result<HeartbeatMember<'a>, GroupError> {
        let id = MemberId::new(&*request.member_id);
        let (group, epoch) = (self.group, request.member_epoch);
        let Some(instance_id) = request.instance_id.as_deref() else {
            if epoch == 0 {
                self.check_size(&id)?;
            }
            return match group.members.get(&id) {
                Some(member) => {
                    check_epoch(&member.current(), epoch, owned)?;
                    Ok(HeartbeatMember::known(id, member))
                }
                None if epoch == 0 => Ok(HeartbeatMember::new(id)),
                None => Err(self.unknown_member(&id)),
            };
        };
        if epoch != 0 {
            let member = self.known_static_member(&id, instance_id)?;
            check_epoch(&member.current(), epoch, owned)?;
            return Ok(HeartbeatMember::known(id, member));
        }
        let Some((former, member)) = group.static_member(instance_id) else {
            self.check_size(&id)?;
            let member = group.members.get(&id);
            return Ok(member.map_or_else(
                || HeartbeatMember::new(id.clone()),
                |member| HeartbeatMember::known(id.clone(), member),
            ));
        };
        let current = member.current();
        if current.epoch != STATIC_LEAVE_EPOCH {
            let message = format!(
                "Static member {id} with instance id {instance_id} cannot join the group because the \
                 instance id is owned by {former} member."
            );
            return Err(GroupError::new(ErrorCode::UNRELEASED_INSTANCE_ID, message));
        }
        let info = member.info();
        let current = CurrentAssignment { epoch: 0, previous_epoch: 0, ..current.into_owned() };
        let none = Tasks::default();
        records.extend(record::member_tombstones(self.id, former));
        records.push(record::member(self.id, &id, &info));
        records.push(record::target(self.id, &id, group.targets.get(former).unwrap_or(&none)));
        records.push(record::current(self.id, &id, &current));
        let replaces = Some(former).filter(|former| **former != id);
        Ok(HeartbeatMember { id, info, current: Cow::Owned(current), replaces })
    }

    /// Looks up a static group member by `instance_id`, and checks that its member ID is still
    /// `id`.
    fn known_static_member(&self, id: &MemberId, instance_id: &str) -> Result<&Member, GroupError> {
        let Some((known, member)) = self.group.static_member(instance_id) else {
            let message = format!("Instance id {instance_id} is unknown.");
            return Err(GroupError::new(ErrorCode::UNKNOWN_MEMBER_ID, message));
        };
        if known == id {
            return Ok(member);
        }
        let message = format!(
            "Static member {id} with instance id {instance_id} was fenced by member {known}."
        );
        Err(GroupError::new(ErrorCode::FENCED_INSTANCE_ID, message))
    }

    /// Handles a heartbeat with which a member leaves the group: permanently (epoch -1), or
    /// temporarily for a static member (epoch -2).
    pub(crate) fn leave(
        &self,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<Vec<CoordinatorRecord>, GroupError> {
        let id = MemberId::new(&*request.member_id);
        let Some(instance_id) = request.instance_id.as_deref() else {
            if !self.group.has_member(&id) {
                return Err(self.unknown_member(&id));
            }
            return Ok(self.fence(&id));
        };
        let member = self.known_static_member(&id, instance_id)?;
        if request.member_epoch != STATIC_LEAVE_EPOCH {
            return Ok(self.fence(&id));
        }
        let mut current = CurrentAssignment {
            epoch: STATIC_LEAVE_EPOCH,
            revoking: HeldTasks::default(),
            ..member.current().into_owned()
        };
        // Reset the assignment epochs, so that they are valid for whatever epoch the next process
        // has.
        current.assigned.active.values_mut().for_each(|since| *since = 0);
        Ok(vec![record::current(self.id, &id, &current)])
    }

    /// Builds the heartbeat response entry that lists a member's Kafka Streams interactive query
    /// endpoint and the partitions that it serves.
    fn endpoint_partitions(
        &self,
        info: &MemberInfo,
        assigned: &HeldTasks,
        topology: &Topology,
        found: &ResolvedTopology,
    ) -> Option<response::EndpointToPartitions> {
        let (host, port) = info.endpoint.as_ref()?;
        let partitions = |tasks: BTreeMap<&str, Vec<i32>>| {
            let read = tasks.into_iter().flat_map(|(id, tasks)| {
                let subtopology =
                    topology.subtopologies.iter().find(|it| *it.subtopology_id == *id);
                let topics = subtopology.into_iter().flat_map(inputs);
                topics.filter_map(move |name| {
                    let there = self.cluster.topic(name)?.partitions;
                    let partitions: Vec<i32> =
                        tasks.iter().copied().filter(|partition| *partition < there).collect();
                    (!partitions.is_empty()).then(|| response::TopicPartition {
                        topic: Str::from(name),
                        partitions,
                        ..response::TopicPartition::default()
                    })
                })
            });
            read.collect()
        };
        if found.subtopologies.is_empty() {
            return None;
        }
        let copies: TaskSet = &assigned.standby | &assigned.warmup;
        Some(response::EndpointToPartitions {
            user_endpoint: response::Endpoint {
                host: Str::from(&**host),
                port: *port,
                ..response::Endpoint::default()
            },
            active_partitions: partitions(by_subtopology(assigned.active.keys())),
            standby_partitions: partitions(by_subtopology(&copies)),
            ..response::EndpointToPartitions::default()
        })
    }
}

/// Checks the member epoch in a heartbeat, and fences the member if it is wrong. The member's
/// previous epoch is accepted if all tasks that it owns are assigned to it, since the response with
/// the new epoch may have been lost.
fn check_epoch(
    current: &CurrentAssignment,
    epoch: i32,
    owned: Option<&Tasks>,
) -> Result<(), GroupError> {
    let known = current.epoch;
    if epoch == 0 || epoch == known {
        return Ok(());
    }
    let is_answer_lost = epoch == current.previous_epoch
        && owned.is_some_and(|owned| owned.is_within(&current.assigned));
    if epoch < known && is_answer_lost {
        return Ok(());
    }
    let which = if epoch > known { "greater" } else { "smaller" };
    let message = format!(
        "The streams group member has a {which} member epoch ({epoch}) than the one known by the group \
         coordinator ({known}). The member must abandon all its partitions and rejoin."
    );
    Err(GroupError::new(ErrorCode::FENCED_MEMBER_EPOCH, message))
}

/// The tasks that a member reports owning, if its heartbeat lists active, standby and warm-up
/// tasks.
fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<Tasks> {
    let set = |groups: &Option<Vec<request::TaskIds>>| -> Option<TaskSet> {
        let tasks = groups.as_ref()?.iter().flat_map(|group| {
            let subtopology: Arc<str> = Arc::from(&*group.subtopology_id);
            let partitions = group.partitions.iter();
            partitions.map(move |it| Task { subtopology: Arc::clone(&subtopology), partition: *it })
        });
        Some(tasks.collect())
    };
    Some(Tasks {
        active: set(&request.active_tasks)?,
        standby: set(&request.standby_tasks)?,
        warmup: set(&request.warmup_tasks)?,
    })
}

/// Rejects a heartbeat that reports owning tasks that are not in the group's topology.
fn check_tasks(found: &ResolvedTopology, owned: Option<&Tasks>) -> Result<(), GroupError> {
    let refuse = |message| Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
    for task in owned.into_iter().flat_map(Tasks::all) {
        let (id, partition) = (&task.subtopology, task.partition);
        let Some(subtopology) = found.subtopologies.get(id) else {
            return refuse(format!("Subtopology {id} does not exist in the topology."));
        };
        if !(0..subtopology.tasks).contains(&partition) {
            return refuse(format!(
                "Task {partition} for subtopology {id} is invalid. Number of tasks for this \
                 subtopology: {}",
                subtopology.tasks
            ));
        }
    }
    Ok(())
}

fn record_task_offsets(
    request: &StreamsGroupHeartbeatRequest,
    id: &MemberId,
    soft_state: &mut SoftState,
) -> Result<(), GroupError> {
    let read = |told: &[request::TaskOffset]| {
        let mut offsets = BTreeMap::new();
        for it in told {
            let subtopology = Arc::from(&*it.subtopology_id);
            let task = Task { subtopology, partition: it.partition };
            if offsets.insert(task, it.offset).is_some() {
                let message = format!(
                    "Task offsets contain a duplicate entry for subtopology {} and partition {}.",
                    it.subtopology_id, it.partition
                );
                return Err(GroupError::new(ErrorCode::INVALID_REQUEST, message));
            }
        }
        Ok(offsets)
    };
    if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
        return Ok(());
    }
    let mut progress =
        soft_state.progress.get(id).map(|known| (**known).clone()).unwrap_or_default();
    if let Some(told) = &request.task_offsets {
        progress.offsets = read(told)?;
    }
    if let Some(told) = &request.task_end_offsets {
        progress.ends = read(told)?;
    }
    soft_state.progress.insert(id.clone(), Arc::new(progress));
    Ok(())
}

fn response_status(status_code: i8, detail: &str) -> response::Status {
    let status_detail = Str::from(detail);
    response::Status { status_code, status_detail, ..response::Status::default() }
}

fn response_tasks<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> Vec<response::TaskIds> {
    let groups = by_subtopology(tasks).into_iter();
    let groups = groups.map(|(subtopology, partitions)| response::TaskIds {
        subtopology_id: Str::from(subtopology),
        partitions,
        ..response::TaskIds::default()
    });
    groups.collect()
}
