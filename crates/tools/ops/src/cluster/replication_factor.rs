//! Changes a topic's replication factor. Everything is checked before the first reassignment.

use std::collections::BTreeMap;
use std::num::{NonZeroU64, NonZeroUsize};

use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_types::{BrokerId, TopicName};

use super::drain_and_rebalance::{ReassignmentPlan, ongoing_moves};
use super::drained_and_demoted::BrokerMarks;
use super::placement_plan::{self, Layout, Move, ResizeError};
use crate::command_error::Failure;
use crate::text_formatting::human_bytes;

const MIN_ISR: &str = "min.insync.replicas";

/// Plans to give every partition of `topic` `factor` replicas. After an interruption, the plan also
/// waits for the reassignments that the earlier run started.
pub async fn plan(
    admin: &Admin,
    topic: &TopicName,
    factor: NonZeroUsize,
    throttle: Option<NonZeroU64>,
) -> Result<ReassignmentPlan, Failure> {
    let factor = factor.get();
    let (snapshot, mut plan) = ReassignmentPlan::empty(admin, throttle).await?;
    if !snapshot.topics.contains_key(topic) {
        // The snapshot also omits a topic that the user may not describe.
        return Err(
            match admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic) {
                Some(Err(error)) => Failure::of_topic(topic, &error),
                _ => Failure::unknown_topic(topic),
            },
        );
    }
    let refusal = |cause: String, hint: &str| {
        Failure::failed(format!("topic {topic} cannot get replication factor {factor}: {cause}"))
            .with_hint(format!("{hint}; nothing was changed"))
    };
    let mut ongoing = ongoing_moves(&snapshot, |_| true);
    ongoing.retain(|change| change.partition.topic == *topic);
    if let Some(other) = ongoing.iter().find(|change| change.to.len() != factor) {
        let cause = format!("partition {} is being reassigned", other.partition);
        return Err(refusal(cause, "wait until `keld cluster moves` no longer lists it"));
    }
    // A user who may not read the marks can still reassign.
    let marks = BrokerMarks::read(admin).await.unwrap_or_default();
    plan.layout.eligible.retain(|id| !marks.drained.contains(id));
    let moves = placement_plan::resize(&plan.layout, topic, factor).map_err(|error| {
        let hint = match error {
            ResizeError::TooFewBrokers { .. } => "add, start or undrain a broker",
            ResizeError::Offline(_) | ResizeError::OutOfSync { .. } => {
                "`keld cluster health` shows the cause"
            }
        };
        refusal(error.to_string(), hint)
    })?;
    if let Some((broker, bytes)) = lacking_space(&plan.layout, &moves) {
        let cause = format!("broker {broker} has no room for another {}", human_bytes(bytes));
        return Err(refusal(cause, "free disk space, or add a broker"));
    }
    if moves.iter().any(|change| change.to.len() < change.from.len()) {
        let min_isr = min_isr(admin, topic).await?;
        if factor < min_isr {
            let hint =
                format!("lower it first with `keld config set topic:{topic} {MIN_ISR}={factor}`");
            return Err(refusal(format!("its {MIN_ISR} is {min_isr}"), &hint));
        }
        if factor == min_isr {
            plan.notes.push(format!(
                "the replication factor equals {MIN_ISR}: writes with acks=all fail while any replica's broker is down"
            ));
        }
    }
    plan.moves = ongoing.into_iter().chain(moves).collect();
    Ok(plan)
}

/// Finds a broker that lacks the disk space for the replicas that `moves` add to it. Returns it
/// with the total size of those replicas in bytes.
fn lacking_space(layout: &Layout, moves: &[Move]) -> Option<(BrokerId, u64)> {
    let mut incoming: BTreeMap<BrokerId, u64> = BTreeMap::new();
    for change in moves {
        change.added().for_each(|id| *incoming.entry(id).or_default() += change.bytes);
    }
    incoming
        .into_iter()
        .find(|(id, bytes)| layout.space.get(id).is_some_and(|it| *bytes > it.room()))
}

async fn min_isr(admin: &Admin, topic: &TopicName) -> Result<usize, Failure> {
    let resource = [ConfigResource::new(ConfigResourceType::Topic, topic.as_str())];
    let entry = admin.describe_config(&resource, MIN_ISR).await?.into_values().next();
    entry.and_then(|entry| entry.value?.parse().ok()).ok_or_else(|| {
        Failure::failed(format!("cannot read {MIN_ISR} of topic {topic}")).with_hint(
            "this needs the DESCRIBE_CONFIGS permission on the topic; nothing was changed",
        )
    })
}
