//! Uploads all committed records of some partitions now, and lists their objects, for
//! `keld restore --flush` and `--check`.

use super::fault_status::{FaultSlot, PartitionWork};
use super::planner_input::{ReplicaView, topic_config};
use super::shared_handles::RemoteStorage;
use keld_env::Monotonic;
use keld_replication::{Partition, PartitionError, TierState};
use keld_tiering::Policy;
use keld_types::Offset;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a partition may have an obstacle, such as a fault or an open transaction, and make no
/// progress. Without one, the wait has no limit, because every request to the store has.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The store lacks records of a partition after a flush.
#[derive(Debug, thiserror::Error)]
#[error("cannot upload all records of {partition}: {obstacle}")]
pub(crate) struct FlushError {
    partition: String,
    obstacle: Obstacle,
}

#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("this broker no longer leads it")]
    NotLeader,
    #[error(transparent)]
    Log(#[from] PartitionError),
    #[error("the topic has remote.log.copy.disable=true")]
    CopyDisabled,
    #[error("a transaction is open at offset {0}")]
    OpenTransaction(Offset),
    #[error("too few replicas are in sync to commit them")]
    Uncommitted,
    #[error("the metadata of remote segments is still loading")]
    Loading,
    #[error("{0}")]
    Fault(String),
}

struct Pending {
    replica: Arc<Partition>,
    /// The log end offset when the flush began.
    target: Option<Offset>,
    uploaded_end: Offset,
    /// When the partition last made progress or had no obstacle.
    moved_at: Monotonic,
}

/// Counts a flush for as long as it runs, also if it is cancelled.
struct Running<'a>(&'a RemoteStorage);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.flushes.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Rolls `replicas`, which this broker leads, and waits until the store has their records. One that
/// fails does not stop the others. Returns the first failure.
pub(crate) async fn upload_all(
    remote: &RemoteStorage,
    replicas: Vec<Arc<Partition>>,
) -> Result<(), FlushError> {
    remote.flushes.fetch_add(1, Ordering::Relaxed);
    let _running = Running(remote);
    replicas.iter().for_each(|replica| remote.listings.request(replica.id()));
    let clock = &remote.node_context.env.clock;
    let moved_at = clock.monotonic();
    let begin = |replica| Pending { replica, target: None, uploaded_end: Offset::ZERO, moved_at };
    let mut waiting: Vec<Pending> = replicas.into_iter().map(begin).collect();

    let mut result = Ok(());
    loop {
        for mut pending in std::mem::take(&mut waiting) {
            match pending.is_uploaded(remote).await {
                Ok(true) => {}
                Ok(false) => waiting.push(pending),
                Err(obstacle) => {
                    let partition = pending.replica.topic_partition().to_string();
                    result = result.and(Err(FlushError { partition, obstacle }));
                }
            }
        }
        if waiting.is_empty() {
            return result;
        }
        remote.wakeup.notify_one();
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
    }
}

/// Has `replicas`, which this broker leads, list their objects now. Returns a message for each
/// that has lost some, or cannot list them.
pub(crate) async fn list_all(remote: &RemoteStorage, replicas: Vec<Arc<Partition>>) -> Vec<String> {
    replicas.iter().for_each(|replica| remote.listings.request(replica.id()));
    let clock = &remote.node_context.env.clock;
    let began = clock.monotonic();

    let mut problems = Vec::new();
    let mut waiting = replicas;
    while !waiting.is_empty() {
        remote.wakeup.notify_one();
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
        let is_late = clock.monotonic() > began + STALL_TIMEOUT;
        waiting.retain(|replica| {
            let id = replica.id();
            let Some(offsets) = replica.offsets() else { return false };
            if !remote.listings.is_due(id, offsets.log_start) {
                problems.extend(lost_objects(remote, replica));
                return false;
            }
            if !is_late {
                return true;
            }

            // A long listing is waited for, because every request to the store has a time limit.
            let fault = remote.faults.of_partition(id).map(|fault| fault.message);
            let is_running = fault.is_none() && remote.listings.is_running(id);
            let name = replica.topic_partition();
            let unlisted = || format!("{name}: its objects are not listed yet");
            problems.extend((!is_running).then(|| fault.unwrap_or_else(unlisted)));
            is_running
        });
    }
    problems
}

fn lost_objects(remote: &RemoteStorage, replica: &Partition) -> Option<String> {
    remote.faults.message(FaultSlot::Partition(replica.id(), PartitionWork::Audit))
}

impl Pending {
    async fn is_uploaded(&mut self, remote: &RemoteStorage) -> Result<bool, Obstacle> {
        let node_context = &remote.node_context;
        let topic = &self.replica.topic_partition().topic;
        let may_upload =
            !topic_config(node_context, &node_context.image(), topic).tiering.copy_disabled;
        let state = self.roll(remote, may_upload).await?;
        let target = *self.target.get_or_insert(state.log_end);
        // The segment with the target is uploaded once all of it is stable.
        let last = state.segments.iter().find(|segment| segment.next_offset >= target);
        let sealed_end = last.map_or(target, |segment| segment.next_offset);
        let open_at = (state.last_stable < sealed_end).then_some(state.last_stable);
        let is_leader = state.leader_epoch.is_some();
        let is_committed = state.high_watermark >= sealed_end;

        // A listing can make uploaded records count as pending again, so it is looked at first.
        let is_listed = !remote.listings.is_due(self.replica.id(), state.log_start);
        let view = ReplicaView::new(self.replica.id(), state, Policy::default(), 0);
        let uploaded_end = view.plan(&remote.metadata, |planner| planner.usage().uploaded_end);
        let fault = remote.faults.of_partition(self.replica.id());
        let obstacle = match uploaded_end {
            _ if !is_leader => {
                // A leader that waits for the store has not seen its end yet.
                self.target = None;
                Some(fault.map_or(Obstacle::NotLeader, |it| Obstacle::Fault(it.message)))
            }
            Err(_) => Some(Obstacle::Loading),
            Ok(_) if !is_listed => fault.map(|it| Obstacle::Fault(it.message)),
            Ok(end) if end >= target => {
                let lost = lost_objects(remote, &self.replica);
                return lost.map_or(Ok(true), |message| Err(Obstacle::Fault(message)));
            }
            Ok(_) if !may_upload => return Err(Obstacle::CopyDisabled),
            Ok(_) if !is_committed => Some(Obstacle::Uncommitted),
            Ok(_) => fault
                .map(|it| Obstacle::Fault(it.message))
                .or(open_at.map(Obstacle::OpenTransaction)),
        };

        let now = node_context.env.clock.monotonic();
        let end = uploaded_end.unwrap_or(self.uploaded_end);
        let has_advanced = std::mem::replace(&mut self.uploaded_end, end) < end;
        match obstacle.filter(|_| !has_advanced) {
            Some(obstacle) if now > self.moved_at + STALL_TIMEOUT => return Err(obstacle),
            Some(_) => {}
            None => self.moved_at = now,
        }
        Ok(false)
    }

    /// Returns the replica's state. In the first call, then seals the active segment.
    async fn roll(&self, remote: &RemoteStorage, may_roll: bool) -> Result<TierState, Obstacle> {
        let replica = Arc::clone(&self.replica);
        let rolls = may_roll && self.target.is_none();
        let work = move || {
            let state = replica.tier_state()?;
            if rolls {
                replica.roll()?;
            }
            Ok::<_, PartitionError>(state)
        };
        let state = remote.node_context.env.block("flush", work).await;
        state.transpose()?.flatten().ok_or(Obstacle::NotLeader)
    }
}
