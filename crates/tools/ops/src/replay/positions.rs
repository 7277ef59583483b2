//! Reads the cut and the records of a replay, and waits for its stages to reach offsets.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::{Admin, GroupOffset, OffsetSpec};
use keld_connect::replay::{ScannedRecord, TimeOrderedScan, committed_offsets};
use keld_pipes::replay::{PartitionRanges, ReplayPlan, ReplayStage, TimeRange};
use keld_types::{ErrorCode, GroupId, IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use keld_wire::Str;
use keld_wire::messages::OffsetFetchRequest;

use super::report::pipe_failure;
use crate::cluster::health::views::visible_views;
use crate::command_error::{Failure, Outcome};
use crate::groups::described;
use crate::pipes::{Pipes, live_state, overall_state};
use crate::polling::Polling;
use crate::progress_reporter::{Monitor, PhaseProgress};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a stage may be failed or without a node. A failed pipe restarts within a minute.
const STALL_TIMEOUT: Duration = Duration::from_secs(70);

/// The only OffsetFetch version that has `require_stable` and the single-group layout.
const OFFSET_FETCH_VERSION: i16 = 7;

pub(super) type Committed = BTreeMap<TopicPartition, GroupOffset>;

/// Paces a wait for a stage, and ends it if the stage does not run.
pub(super) struct StageWait<'a> {
    admin: &'a Admin,
    stage: &'a ReplayStage,
    polling: Polling<'a>,
}

impl<'a> StageWait<'a> {
    pub(super) fn new(admin: &'a Admin, stage: &'a ReplayStage) -> Self {
        Self { admin, stage, polling: Polling::growing(admin, POLL_INTERVAL).within(STALL_TIMEOUT) }
    }

    /// Sleeps for one interval.
    pub(super) async fn wait(&mut self) -> Outcome {
        let Self { admin, stage, .. } = *self;
        let problem = if stage.is_pipe() {
            let state = live_state(&Pipes::of(admin), admin).await?;
            let (word, problem) = overall_state(&state, &stage.name);
            // A pipe that retries is running for a moment each time, and then fails again.
            (word != "running").then(|| format!("it is {word}: {problem}"))
        } else {
            let view = visible_views(admin).await?.unwrap_or_default().remove(&stage.name);
            let is_running = view.as_ref().is_some_and(|(view, _)| view.has_working_server);
            let problem = view.and_then(|(_, problem)| problem);
            (!is_running)
                .then(|| problem.map_or_else(|| "it has no server".to_owned(), |it| it.what))
        };

        let has_time = self.polling.wait().await;
        match problem {
            Some(problem) if !has_time => Err(Failure::failed(format!(
                "{} does not continue: {}",
                stage.label(),
                problem.trim_end_matches([':', ' '])
            ))),
            None if !has_time => {
                *self = Self::new(admin, stage);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Reads some offsets of topics, and shows its progress.
pub(super) struct MonitoredScan<'a> {
    scan: TimeOrderedScan,
    monitor: &'a mut dyn Monitor,
}

impl<'a> MonitoredScan<'a> {
    pub(super) async fn open(
        admin: &Admin,
        ranges: &BTreeMap<String, PartitionRanges>,
        monitor: &'a mut dyn Monitor,
    ) -> Result<Self, Failure> {
        monitor.start_phase();
        let scan =
            Box::pin(TimeOrderedScan::open(admin.client(), ranges)).await.map_err(pipe_failure)?;
        Ok(Self { scan, monitor })
    }

    pub(super) async fn next(&mut self) -> Result<Option<ScannedRecord>, Failure> {
        let (done, total) = self.scan.progress();
        self.monitor.progress(PhaseProgress { label: "checking", done, total, bytes: None });
        self.scan.next().await.map_err(pipe_failure)
    }
}

/// The ID and the partitions of `topic`, unless it does not exist.
pub(super) async fn describe(
    admin: &Admin,
    topic: &str,
) -> Result<Option<(String, Vec<TopicPartition>)>, Failure> {
    let name = TopicName::new(topic);
    match admin.describe_topics(std::slice::from_ref(&name)).await?.remove(&name) {
        Some(Ok(it)) => {
            let partitions =
                it.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.index));
            Ok(Some((it.id.to_string(), partitions.collect())))
        }
        Some(Err(error)) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Err(Failure::of_topic(topic, &error))
        }
        _ => Ok(None),
    }
}

/// One offset of each of `partitions`, by its index. Fails if one is unknown.
pub(super) async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let mut offsets = BTreeMap::new();
    if partitions.is_empty() {
        return Ok(offsets);
    }
    let wanted = partitions.iter().map(|it| (it.clone(), spec)).collect();
    for (partition, listed) in admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await? {
        let listed = listed.map_err(|error| Failure::from(error).with_context(&partition))?;
        offsets.insert(partition.partition.get(), listed.offset.get());
    }
    Ok(offsets)
}

/// The offsets of `partitions` from the first record in `range` to their ends.
async fn ranges_since(
    admin: &Admin,
    partitions: &[TopicPartition],
    range: TimeRange,
) -> Result<PartitionRanges, Failure> {
    // The ends come first, so that no record falls between the two requests.
    let ends = offsets(admin, partitions, OffsetSpec::Latest).await?;
    let starts = offsets(admin, partitions, OffsetSpec::Timestamp(range.since_ms.max(0))).await?;
    let start = |index: i32| starts.get(&index).copied().filter(|it| *it >= 0);
    Ok(ends
        .into_iter()
        .map(|(index, end)| (index, start(index).map_or(end, |it| it.min(end))..end))
        .collect())
}

pub(super) fn partition(topic: &str, index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index))
}

/// Sets the offsets and the topic IDs of `plan`. The inputs of the first stage end at its
/// `committed` offsets, or else where they end now.
pub(super) async fn read_cut(
    admin: &Admin,
    plan: &mut ReplayPlan,
    committed: Option<&Committed>,
) -> Outcome {
    plan.scope.offsets.clear();
    plan.topic_ids.clear();
    // A stage's input is read after its output, so that it has the origin of every record there.
    for (index, stage) in plan.stages.iter().enumerate().rev() {
        let inputs = if index == 0 { &stage.inputs[..] } else { &[] };
        for topic in stage.outputs.iter().chain(&stage.dead_letters).chain(inputs) {
            let Some((id, partitions)) = describe(admin, topic).await? else { continue };
            let mut ranges = ranges_since(admin, &partitions, plan.scope.range).await?;
            if let Some(committed) =
                committed.filter(|_| index == 0 && stage.inputs.contains(topic))
            {
                for (index, range) in &mut ranges {
                    let next =
                        committed.get(&partition(topic, *index)).map_or(0, |it| it.offset.get());
                    range.end = next.clamp(range.start, range.end);
                }
            }
            plan.topic_ids.insert(topic.clone(), id);
            plan.scope.offsets.insert(topic.clone(), ranges);
        }
    }
    Ok(())
}

pub(super) async fn committed(admin: &Admin, stage: &ReplayStage) -> Result<Committed, Failure> {
    committed_offsets(admin.client(), &stage.group, &stage.inputs).await.map_err(pipe_failure)
}

/// Waits until `stage` has committed every record of `range` that its inputs have now.
pub(super) async fn await_processed(
    admin: &Admin,
    stage: &ReplayStage,
    range: TimeRange,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let reached = committed(admin, stage).await?;
    let mut unread = BTreeMap::new();
    for topic in &stage.inputs {
        let Some((_, partitions)) = describe(admin, topic).await? else { continue };
        let mut ranges = ranges_since(admin, &partitions, range).await?;
        for (index, range) in &mut ranges {
            let next = reached.get(&partition(topic, *index));
            range.start = range.start.max(next.map_or(0, |it| it.offset.get()));
        }
        unread.insert(topic.clone(), ranges);
    }

    // The ends themselves may never be committed, because they can follow transaction markers.
    let mut lasts = BTreeMap::new();
    let mut scan = TimeOrderedScan::open(admin.client(), &unread).await.map_err(pipe_failure)?;
    while let Some(record) = scan.next().await.map_err(pipe_failure)? {
        let item = record.item;
        if range.contains(item.timestamp_ms) {
            lasts.insert(partition(&item.topic, item.partition), item.offset);
        }
    }

    let label = format!("waiting for {}", stage.label());
    let mut wait = StageWait::new(admin, stage);
    let mut total = 0;
    monitor.start_phase();
    loop {
        let reached = committed(admin, stage).await?;
        let left = |(at, last): (&TopicPartition, &i64)| {
            u64::try_from(last + 1 - reached.get(at).map_or(0, |it| it.offset.get())).unwrap_or(0)
        };
        let left: u64 = lasts.iter().map(left).sum();
        if left == 0 {
            return Ok(());
        }
        total = left.max(total);
        monitor.progress(PhaseProgress { label: &label, done: total - left, total, bytes: None });
        wait.wait().await?;
    }
}

/// Waits until the paused `stage` has left its group, and no transaction can change its offsets.
pub(super) async fn await_stopped(admin: &Admin, stage: &ReplayStage) -> Outcome {
    let group = GroupId::new(stage.group.as_str());
    let polling = Polling::growing(admin, POLL_INTERVAL).within(STALL_TIMEOUT);
    loop {
        let description = match described(admin, &group).await? {
            Err(error) if error.code == ErrorCode::GROUP_ID_NOT_FOUND => return Ok(()),
            description => description?,
        };
        if description.members.is_empty() {
            let request = OffsetFetchRequest {
                group_id: Str::from(group.as_str()),
                topics: None,
                require_stable: true,
                ..OffsetFetchRequest::default()
            };
            let (client, coordinator) = (admin.client(), description.coordinator);
            let timeout = client.config().request_timeout;
            let response =
                client.call_broker(coordinator, request, OFFSET_FETCH_VERSION, timeout).await?;
            let codes =
                response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
            if codes.chain([response.error_code]).all(|code| code == ErrorCode::NONE) {
                return Ok(());
            }
        }
        if !polling.wait().await {
            return Err(Failure::failed(format!(
                "{} is paused, but group {group} still has a member or an open transaction",
                stage.label()
            )));
        }
    }
}
