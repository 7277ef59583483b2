//! The background scrub: rereads every local segment once per `keld.scrub.interval.ms`, at
//! `keld.scrub.bytes.per.second`. Health reports what it finds, and `peer_repair` repairs it.
//!
//! Progress is not stored. A pass starts at a random partition, so that a node that restarts often
//! still reaches all of them.

use crate::common::node_context::NodeContext;
use crate::data_plane::replicas::partitions::PartitionTable;
use keld_log::{ScrubStep, SegmentScrub};
use keld_replication::Partition;
use keld_types::Offset;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// The longest time from the node's start to its first pass.
const FIRST_DELAY_MAX: Duration = Duration::from_secs(600);
/// How often an idle scrubber looks at its settings.
const TICK: Duration = Duration::from_secs(5);
/// The most bytes that one step reads, so that a sync never queues behind much of it.
const STEP_BYTES: u64 = 256 << 10;
/// The least bytes that a step counts as, because opening a small segment also costs a disk read.
const STEP_COST_MIN: u64 = 16 << 10;

/// Scrubs the node's partitions at each interval until the node stops.
pub(crate) async fn run(node_context: Arc<NodeContext>, partitions: Arc<PartitionTable>) {
    let clock = &node_context.env.clock;
    let mut began = clock.monotonic();
    let mut delay_max = FIRST_DELAY_MAX;
    while node_context.sleep_unless_stopped(TICK).await {
        let interval_ms = node_context.config().log.scrub_interval_ms;
        let delay = Duration::from_millis(interval_ms.unsigned_abs()).min(delay_max);
        if rate(&node_context).is_none() || clock.monotonic() - began < delay {
            continue;
        }
        began = clock.monotonic();
        delay_max = Duration::MAX;

        if let Some(bytes) = pass(&node_context, &partitions).await {
            let took = clock.monotonic() - began;
            tracing::info!(bytes, ?took, "scrubbed all segments");
        }
    }
}

/// The allowed bytes per second, or `None` if the scrub is disabled.
fn rate(node_context: &NodeContext) -> Option<u64> {
    u64::try_from(node_context.config().log.scrub_bytes_per_second).ok().filter(|rate| *rate > 0)
}

/// Returns the bytes read, or `None` if the node stops or the scrub is disabled meanwhile.
async fn pass(node_context: &NodeContext, partitions: &PartitionTable) -> Option<u64> {
    let mut partitions = partitions.partitions();
    let first = node_context.env.random.next_u64().checked_rem(partitions.len() as u64);
    partitions.rotate_left(first.unwrap_or(0) as usize);

    let mut bytes = 0;
    for partition in partitions {
        // A pass does not chase appends, which may be faster than the scrub.
        let end = partition.offsets().map_or(Offset::ZERO, |offsets| offsets.log_end);
        let mut from = Offset::ZERO;
        while from < end {
            let held = Arc::clone(&partition);
            let start = move || held.with_log(|log| log.start_scrub(from)).flatten();
            let Some(scrub) = node_context.env.block("scrub", start).await? else { break };
            from = scrub.end_offset();
            bytes += scrub_segment(node_context, &partition, scrub).await?;
        }
    }
    Some(bytes)
}

async fn scrub_segment(
    node_context: &NodeContext,
    partition: &Arc<Partition>,
    mut scrub: SegmentScrub,
) -> Option<u64> {
    loop {
        let rate = rate(node_context)?;
        let before = scrub.position();
        let held = Arc::clone(partition);
        let work = move || (step(&held, &mut scrub, STEP_BYTES.min(rate)), scrub);
        let flow;
        (flow, scrub) = node_context.env.block("scrub", work).await?;

        let cost = (scrub.position() - before).max(STEP_COST_MIN);
        let pause = Duration::from_secs_f64(cost as f64 / rate as f64);
        node_context.sleep_unless_stopped(pause).await.then_some(())?;
        if flow.is_break() {
            return Some(scrub.position());
        }
    }
}

/// Verifies the next `bytes` of a segment, and tells whether more remain. Blocks.
fn step(partition: &Partition, scrub: &mut SegmentScrub, bytes: u64) -> ControlFlow<()> {
    match scrub.step(bytes) {
        ScrubStep::Continue => return ControlFlow::Continue(()),
        ScrubStep::Done => {}
        ScrubStep::Suspect => match partition.with_log(|log| log.confirm_corruption(scrub)) {
            Some(Ok(())) => return ControlFlow::Continue(()),
            Some(Err(error)) => {
                let partition = partition.topic_partition();
                tracing::warn!(%partition, %error, "cannot scrub a segment");
            }
            None => {}
        },
        ScrubStep::Unreadable(error) => {
            partition.with_log(|log| log.note_unreadable(scrub, &error));
        }
    }
    ControlFlow::Break(())
}
