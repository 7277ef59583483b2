//! A worker's group membership and task assignment, with the classic or the streams protocol.

use super::{Worker, WorkerError};
use crate::application::ApplicationError;
use crate::application::instance_state::Process;
use crate::application::settings::GroupProtocol;
use crate::application::topic_layout::TaskId;
use keld_client::{
    Admin, Assignor, Client, ClientError, Consumer, ConsumerConfig, ConsumerRecord, GroupMetadata,
    GroupOffset, OffsetReset, RebalanceEvent, StreamsMember, StreamsMemberConfig, StreamsTasks,
    TaskIds, parse_addresses,
};
use keld_types::{ErrorCode, GroupId, IsolationLevel, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The size limit of a worker's fetch response, in bytes. One response is processed while the next
/// fetch is in flight, so memory use is twice this limit. Larger fetches do not improve throughput.
const FETCH_BYTES_MAX: i32 = 2 << 20;
const PARTITION_FETCH_BYTES_MAX: i32 = 256 << 10;

/// How long a worker may take to give up a revoked stream task, which includes committing its
/// transaction and writing its state to disk.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug)]
pub(super) enum Membership {
    /// The worker thread uses the classic group protocol. Its consumer handles the group
    /// membership, so this variant needs no state.
    Classic,
    Streams(StreamsMember),
}

fn instance_id(process: &Process, thread: usize) -> Option<String> {
    process.settings.instance.as_ref().map(|name| format!("{name}-{thread}"))
}

/// Removes this thread's static member from a classic group that has not assigned all partitions.
/// It would get its old assignment back without a rebalance, so added partitions would stay unread.
pub(super) async fn remove_outdated_self(
    process: &Process,
    client: &Client,
    thread: usize,
) -> Result<(), ClientError> {
    let instance_id = instance_id(process, thread);
    if instance_id.is_none() || process.settings.protocol != GroupProtocol::Classic {
        return Ok(());
    }

    let admin = Admin::new(client.clone());
    let group = GroupId::new(&*process.settings.application);
    let described = admin.describe_groups(std::slice::from_ref(&group)).await?.remove(&group);
    let members = match described {
        Some(Ok(description)) => description.members,
        Some(Err(error)) if error.code != ErrorCode::GROUP_ID_NOT_FOUND => {
            return Err(ClientError::Api { what: format!("describing group {group}"), error });
        }
        Some(Err(_)) | None => return Ok(()),
    };

    let assigned: BTreeSet<&TopicPartition> =
        members.iter().flat_map(|member| &member.assignment).collect();
    let is_complete = process.layout.subtopologies.iter().all(|reader| {
        let mut inputs = (0..reader.partitions).flat_map(|number| reader.inputs(number));
        inputs.all(|(_, partition)| assigned.contains(&partition))
    });
    let own = members.iter().find(|member| member.instance_id == instance_id);
    let Some(own) = own.filter(|_| !is_complete) else { return Ok(()) };

    let leaving = [(own.member_id.clone(), instance_id)];
    let reason = Some("the group has unassigned partitions");
    // If the member has expired in the meantime, the group rebalances anyway.
    admin.remove_group_members(&group, &leaving, reason).await.map(drop)
}

/// Creates a worker thread's consumer and its membership in the application's group.
pub(super) fn take(
    process: &Process,
    client: &Client,
    thread: usize,
) -> Result<(Consumer, Membership), ClientError> {
    let (settings, layout) = (&process.settings, &process.layout);
    let group = GroupId::new(&*settings.application);
    let instance_id = instance_id(process, thread);
    let config = ConsumerConfig {
        group: Some(group.clone()),
        instance_id: instance_id.clone(),
        assignors: vec![match layout.plan.boundaries {
            Some(_) => Assignor::Failover,
            None => Assignor::Colocated,
        }],
        kin: Some(layout.fingerprint()),
        auto_commit: false,
        offset_reset: OffsetReset::Earliest,
        isolation: IsolationLevel::ReadCommitted,
        session_timeout: settings.session_timeout,
        heartbeat_interval: (settings.session_timeout / 3).min(Duration::from_secs(3)),
        poll_records_max: 2_000,
        fetch_bytes_max: FETCH_BYTES_MAX,
        partition_fetch_bytes_max: PARTITION_FETCH_BYTES_MAX,
        create_topics: false,
        ..ConsumerConfig::default()
    };
    let mut consumer = Consumer::new(client, config)?.continuing_after_data_loss();
    if settings.fail_on_data_loss {
        consumer.fail_on_data_loss();
    }
    if settings.protocol == GroupProtocol::Classic {
        let topics = layout.subtopologies.iter().flat_map(|place| &place.topics);
        consumer.subscribe(topics.map(|(_, name, _)| name.clone()))?;
        return Ok((consumer, Membership::Classic));
    }
    consumer.assign([])?;
    let endpoint = process.endpoint.get().and_then(|at| parse_addresses(at).ok()?.pop());
    let config = StreamsMemberConfig {
        group,
        process_id: process.id.clone(),
        instance_id,
        endpoint,
        rebalance_timeout: REBALANCE_TIMEOUT,
        topology: layout.for_broker(),
    };
    Ok((consumer, Membership::Streams(StreamsMember::join(client, config))))
}

fn tasks(ids: &TaskIds) -> BTreeSet<TaskId> {
    let tasks = ids.iter().filter_map(|(id, partitions)| Some((id.parse().ok()?, partitions)));
    tasks
        .flat_map(|(place, partitions): (usize, &Vec<i32>)| {
            partitions.iter().map(move |partition| TaskId { place, partition: *partition })
        })
        .collect()
}

/// Converts an error from the streams group coordinator into the `WorkerError` that says how the
/// worker recovers.
fn refused(error: ClientError, reset_advice: &str) -> WorkerError {
    match error.code() {
        Some(ErrorCode::INVALID_REQUEST | ErrorCode::STREAMS_INVALID_TOPOLOGY) => {
            WorkerError::Fatal(ApplicationError::Topics(format!(
                "a different topology uses this application ID ({error}): choose another ID. To \
                 start over with this one, {reset_advice}, and only then delete the group"
            )))
        }
        Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH) => {
            WorkerError::Restart(error.to_string())
        }
        _ => error.into(),
    }
}

/// Whether `group` has committed an offset beyond one of a member's `positions`.
async fn is_overtaken(
    client: &Client,
    group: GroupId,
    positions: &BTreeMap<TopicPartition, GroupOffset>,
) -> Result<bool, ClientError> {
    let config = ConsumerConfig {
        group: Some(group.clone()),
        auto_commit: false,
        create_topics: false,
        ..ConsumerConfig::default()
    };
    let partitions: Vec<TopicPartition> = positions.keys().cloned().collect();
    let Some(first) = partitions.first() else { return Ok(false) };

    // A purge can be faster than the transaction's marker. A consumer's lookup waits for that, for
    // all of its partitions.
    let mut consumer = Consumer::new(client, config)?.continuing_after_data_loss();
    consumer.assign(partitions.iter().cloned())?;
    consumer.position(first).await?;

    let admin = Admin::new(client.clone());
    let committed = admin.list_group_offsets(&group, Some(&partitions[..])).await?;
    Ok(positions.iter().any(|(partition, position)| {
        matches!(committed.get(partition), Some(Ok(it)) if it.offset > position.offset)
    }))
}

impl Worker {
    /// The group metadata for transactional offset commits.
    pub(super) fn place(&self) -> Result<GroupMetadata, WorkerError> {
        let place = match &self.membership {
            Membership::Classic => self.consumer.group_metadata(),
            Membership::Streams(member) => member.metadata(),
        };
        place.map_err(|error| WorkerError::Retry(error.to_string()))
    }

    /// Decides how to recover from a failed poll. A member that has not noticed its eviction can
    /// fetch records that the next owner has processed and purged, which is no loss.
    pub(super) async fn poll_failure(&mut self, error: ClientError) -> WorkerError {
        if error.code() != Some(ErrorCode::OFFSET_OUT_OF_RANGE) {
            return error.into();
        }

        let group = GroupId::new(&*self.process.settings.application);
        let positions = self.consumer.next_offsets();
        match is_overtaken(&self.client, group, &positions).await {
            Ok(true) => WorkerError::Restart(format!("another member has taken over ({error})")),
            Err(lookup) if lookup.is_retriable() => lookup.into(),
            Ok(false) | Err(_) => with_data_loss_advice(error).into(),
        }
    }

    /// Applies the worker's new assignment of stream tasks, if its group has made one.
    pub(super) async fn apply_assignment(
        &mut self,
        records: &[ConsumerRecord],
    ) -> Result<(), WorkerError> {
        let target = match &self.membership {
            Membership::Classic => {
                let events = self.consumer.take_events();
                if !events.is_empty() {
                    self.reassign(&events, records).await?;
                    self.note_tasks();
                }
                return Ok(());
            }
            Membership::Streams(member) => member.take_target(),
        };
        match target {
            None => Ok(()),
            Some(Err(error)) => Err(refused(error, &self.process.layout.reset_advice)),
            Some(Ok(target)) => {
                self.take_tasks(&target).await?;
                self.note_tasks();
                if let Membership::Streams(member) = &self.membership {
                    member.report(target);
                }
                Ok(())
            }
        }
    }

    fn note_tasks(&mut self) {
        self.process.set_tasks(self.thread, self.tasks.keys().copied());
        self.note_work();
    }

    /// Applies a streams protocol assignment: revokes old tasks and starts new active and standby
    /// tasks.
    async fn take_tasks(&mut self, target: &StreamsTasks) -> Result<(), WorkerError> {
        let active = tasks(&target.active);
        let standbys = &tasks(&target.standby) | &tasks(&target.warmup);
        // The broker assigns tasks for added partitions, which the layout lacks.
        let layout = &self.process.layout;
        let known = self.client.refresh_topics(layout.outside(), false).await?;
        layout.check_growth(&known).map_err(WorkerError::Fatal)?;

        if self.tasks.keys().any(|task| !active.contains(task)) {
            // The tasks are not reassigned until this member reports their revocation.
            self.commit().await.map_err(WorkerError::into_restart)?;
            self.save(|task| !active.contains(&task)).await?;
        }
        self.tasks.retain(|task, _| active.contains(task));
        self.standbys.retain(|task, _| standbys.contains(task) || active.contains(task));
        let process = Arc::clone(&self.process);
        let place = |task: &TaskId| process.layout.subtopologies.get(task.place);
        let partitions = active.iter().flat_map(|task| {
            let inputs = place(task).into_iter().flat_map(|place| place.inputs(task.partition));
            inputs.map(|(_, partition)| partition)
        });
        self.consumer.assign(partitions)?;
        for task in active {
            if let Some(place) = place(&task).filter(|_| !self.tasks.contains_key(&task)) {
                self.begin_task(task, place.inputs(task.partition).collect(), &[]).await?;
            }
        }
        for task in standbys {
            let keeps = place(&task).is_some_and(|place| !place.part.stores.is_empty());
            if keeps && !self.standbys.contains_key(&task) {
                self.start_standby(task);
            }
        }
        Ok(())
    }

    /// Applies the consumer's rebalance events (classic protocol).
    async fn reassign(
        &mut self,
        events: &[RebalanceEvent],
        records: &[ConsumerRecord],
    ) -> Result<(), WorkerError> {
        let is_lost = events.iter().any(|event| matches!(event, RebalanceEvent::Lost(_)));
        if is_lost {
            return Err(WorkerError::Restart("this member was removed from the group".to_owned()));
        }
        let partitions = |of: fn(&RebalanceEvent) -> Option<&Vec<TopicPartition>>| {
            events.iter().filter_map(of).flatten().collect::<BTreeSet<_>>()
        };
        let mut revoked = partitions(|event| match event {
            RebalanceEvent::Revoked(partitions) => Some(partitions),
            _ => None,
        });
        let added = partitions(|event| match event {
            RebalanceEvent::Assigned(partitions) => Some(partitions),
            _ => None,
        });
        if self.stepper.is_some() && !revoked.is_empty() {
            self.abandon_tasks().await?;
            revoked.clear();
        }
        if !revoked.is_disjoint(&added) {
            // Another member may have owned it in between, so the uncommitted work on it is
            // invalid.
            return Err(WorkerError::Restart(
                "a partition was revoked and assigned again".to_owned(),
            ));
        }
        let assigned: BTreeSet<TopicPartition> = self.consumer.assignment().into_iter().collect();
        if !revoked.is_empty() {
            // The partitions are not reassigned until this member rejoins.
            self.commit().await.map_err(WorkerError::into_restart)?;
            let tasks = self.tasks.iter();
            let given_up = tasks.filter(|(_, work)| !work.is_within(&assigned));
            let given_up: BTreeSet<TaskId> = given_up.map(|(task, _)| *task).collect();
            self.save(|task| given_up.contains(&task)).await?;
        }
        self.tasks.retain(|_, work| work.is_within(&assigned));
        let process = Arc::clone(&self.process);
        for (place, part) in process.layout.subtopologies.iter().enumerate() {
            for partition in 0..part.partitions {
                let task = TaskId { place, partition };
                if self.tasks.contains_key(&task) {
                    continue;
                }
                let inputs: Vec<_> = part.inputs(partition).collect();
                if inputs.iter().all(|(_, partition)| assigned.contains(partition)) {
                    self.begin_task(task, inputs, records).await?;
                    continue;
                }
                // Another member still owns some of the task's partitions.
                for (_, partition) in inputs.iter().filter(|(_, it)| assigned.contains(it)) {
                    if let Some(first) = records.iter().find(|it| it.partition == *partition) {
                        self.consumer.seek(partition, first.offset)?;
                    }
                    self.consumer.pause(std::slice::from_ref(partition))?;
                }
            }
        }
        Ok(())
    }
}

/// Adds the next step to the error of a fetch whose records are gone.
fn with_data_loss_advice(mut failure: ClientError) -> ClientError {
    if let ClientError::Api { error, .. } = &mut failure {
        let cause =
            error.message.as_deref().unwrap_or("records were deleted before they were read");
        error.message = Some(format!(
            "{cause}: to continue without them, reset the group's offsets with `keld group reset`, \
             or set `fail_on_data_loss(false)`"
        ));
    }
    failure
}
