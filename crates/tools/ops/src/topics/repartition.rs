//! Copies a topic to one with another partition count, keeping each key's order and translating the
//! groups' offsets (`docs/design/rename.md`).
//!
//! Each record goes to the partition of its key. A second run needs no stored progress: it compares
//! the records that the copy already has, and appends the rest.

mod copier;
mod cutover;
mod key_placement;
mod positions;
mod target_partition;

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_links::Lineage;
use keld_types::{ErrorCode, TopicName};

use self::copier::Copier;
use self::key_placement::KeyPlacement;
use self::positions::Translation;
use self::target_partition::not_a_copy;
use super::copy::{self, Committed, ConfigChanges, SourceTopic};
use super::exclusive::{self, Erasures};
use super::fence_reason::{FenceReason, lasting_fence};
use super::group_positions::{self, in_use, is_share_group};
use super::{consumer_groups, write_fence};
use crate::backup::unreplicated_records::await_replication;
use crate::command_error::{Failure, Outcome};
use crate::denials::{self, Denials};
use crate::partitioners::Partitioner;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::shared_reports::Done;
use crate::start_positions::bounds;
use crate::text_formatting::{grouped_plural, plural};

/// A request to copy a topic to one with another partition count.
#[derive(Clone, Debug)]
pub struct RepartitionRequest {
    /// The topic to copy.
    pub from: TopicName,
    /// The new topic, or the one that an interrupted run left.
    pub to: TopicName,
    /// The partition count of the new topic.
    pub partitions: i32,
    /// The producers' partitioner. `None` detects it from the stored keys.
    pub partitioner: Option<Partitioner>,
    /// Whether groups may consume records again if their offsets cannot be translated exactly.
    pub allow_repeats: bool,
    /// Whether to follow a source that is in use, and to leave it read-only.
    pub cutover: bool,
    /// The source's name after a cutover, if the copy is to get the source's name.
    pub retire_as: Option<TopicName>,
    /// Whether to fail instead of warning if denials, pipes or links cannot follow the records.
    pub is_strict: bool,
}

/// Copies a topic. Without a cutover, it must have no active clients, and is never changed.
pub async fn repartition(
    admin: &Admin,
    request: &RepartitionRequest,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let RepartitionRequest { from, to, .. } = request;
    let work = Box::pin(run(admin, request, monitor));
    if !request.cutover {
        return work.await;
    }
    exclusive::run(admin, [from, to], &format!("topic copy {from} {to} --cutover"), work).await
}

async fn run(
    admin: &Admin,
    request: &RepartitionRequest,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let RepartitionRequest { from, to, retire_as, .. } = request;
    if from == to || retire_as.as_ref() == Some(to) {
        return Err(Failure::usage("the copy needs another name than its source"));
    }
    let Some(retired) = retire_as else {
        return Box::pin(copy_records(admin, request, monitor)).await.map(Done::new);
    };

    let mut done = format!("renamed {from} to {retired}, and {to} to {from}");
    if cutover::is_retired(admin, (from, to), retired).await? {
        // An earlier cutover to another count can have used the same names.
        let count = bounds(admin, from).await?.len();
        if count > 0 && i32::try_from(count) != Ok(request.partitions) {
            return Err(Failure::failed(format!("topic {retired} already exists"))
                .with_hint("choose another name for --retire-as"));
        }
        if count > 0 {
            done = format!("an earlier run has already {done}");
        }
    } else {
        let copied = Box::pin(copy_records(admin, request, monitor)).await?;
        done = format!("{copied}; {done}");
    }
    let exchanged = Box::pin(cutover::exchange_names(admin, (from, to), retired, monitor)).await;
    exchanged.map_err(|failure| unfinished("the names are not exchanged yet", failure))?;
    Ok(Done::new(done))
}

fn unfinished(state: &str, failure: Failure) -> Failure {
    match failure.with_context(state) {
        failure @ Failure::Failed { hint: None, .. } => {
            failure.with_hint("run the same command again to continue")
        }
        other => other,
    }
}

/// Returns the sentence that reports the finished copy. All checks of a source at rest come before
/// the first change.
async fn copy_records(
    admin: &Admin,
    request: &RepartitionRequest,
    monitor: &mut dyn Monitor,
) -> Result<String, Failure> {
    let RepartitionRequest { from, to, partitions, .. } = request;
    let source = SourceTopic::describe_as(admin, from, request.cutover).await?;
    refuse_stateful_groups(admin, from).await?;
    let erasures = Erasures::of(admin, from).await?;
    let mut committed = Committed::new();
    if request.cutover {
        cutover::check_possible(admin, from, request.retire_as.as_ref()).await?;
        if request.retire_as.is_none() {
            Box::pin(cutover::check_references(admin, from, request.is_strict, monitor)).await?;
        }
        group_positions::refuse_running_elsewhere(admin, from).await?;
    } else {
        committed = group_positions::committed(admin, from).await?;
    }
    if let Some(warning) = consumer_groups::hidden_groups_warning(admin, from).await? {
        monitor.note(&format!("warning: {warning}"));
    }
    let existing = existing_ends(admin, request, monitor).await?;
    let placement = check_keys(admin, &source, request.partitioner, monitor).await?;

    let ends = existing.clone().unwrap_or_else(|| (0..*partitions).map(|it| (it, 0)).collect());
    let mut copier = Copier::new(admin, &source, &placement, to, &ends)?;
    let has_merges = !positions::is_split(source.ranges.len(), *partitions);
    if existing.is_some() || (has_merges && !committed.is_empty()) {
        let mut dry_run = Copier::new(admin, &source, &placement, to, &ends)?;
        dry_run.advance(&source.ends(), monitor).await?;
        translate(admin, request, &mut dry_run, &committed).await?;
    }

    let (mut topic, deferred) = source.definition(to);
    topic.partitions = Some(*partitions);
    match existing {
        Some(_) => monitor.note(&format!("note: topic {to} exists, so the copy continues in it")),
        None => copy::create(admin, topic, Lineage::of_copy(source.id)).await?,
    }
    let filled = async {
        // With `--retire-as`, the copy ends up under the source's name.
        let is_replacement = request.cutover && request.retire_as.is_none();
        let kind = if is_replacement { Denials::All } else { Denials::Reading };
        source.deny_copy(admin, to, kind, request.is_strict, monitor).await?;
        if let Some(retired) = &request.retire_as {
            Box::pin(denials::follow(admin, from, retired, Denials::All)).await?;
        }
        copy::schemas::copy(admin, (from, to), &source.configs, monitor).await?;
        copier.start_writing().await?;
        copier.advance(&source.ends(), monitor).await?;
        match request.cutover {
            true => {
                Box::pin(cut_over(admin, request, &mut copier, &erasures, deferred, monitor)).await
            }
            false => complete(admin, request, &mut copier, &committed, &erasures, deferred).await,
        }
    };
    let filled = Box::pin(filled).await;
    let translation =
        filled.map_err(|failure| unfinished(&format!("the copy {to} is incomplete"), failure))?;

    for repeats in &translation.repeats {
        monitor.note(&format!("warning: {repeats}"));
    }
    if request.cutover && request.retire_as.is_none() {
        monitor.note(&format!("note: {from} is read-only now; start its clients with {to}"));
    }
    Ok(format!(
        "copied {} from {from} to {to}, with {} and the offsets of {}",
        grouped_plural(copier.positions.records(), "record"),
        plural(partitions, "partition"),
        plural(translation.offsets.len(), "group")
    ))
}

/// Follows the source, fences it and copies the rest. After a failure, the fence is as before.
async fn cut_over(
    admin: &Admin,
    request: &RepartitionRequest,
    copier: &mut Copier<'_>,
    erasures: &Erasures,
    deferred: ConfigChanges,
    monitor: &mut dyn Monitor,
) -> Result<Translation, Failure> {
    let from = &request.from;
    cutover::follow(admin, from, copier, request.retire_as.is_some(), monitor).await?;
    // The slow and the fallible steps come before the fence.
    erasures.check_unchanged(admin, from, &request.to).await?;
    refuse_stateful_groups(admin, from).await?;
    let committed = group_positions::committed(admin, from).await?;
    translate(admin, request, copier, &committed).await?;

    let before = lasting_fence(write_fence::reason(admin, from).await?);
    let fenced = async {
        let reason = FenceReason::cutover(&request.to, request.retire_as.as_ref().map(|_| from));
        let ends = write_fence::drain(admin, from, &reason).await?;
        copier.advance(&ends, monitor).await?;
        // Schemas that producers registered during the copy.
        let configs = SourceTopic::describe(admin, from).await?.configs;
        copy::schemas::copy(admin, (from, &request.to), &configs, monitor).await?;
        complete(admin, request, copier, &committed, erasures, deferred).await
    };
    match fenced.await {
        Ok(translation) => Ok(translation),
        Err(failure) => Err(write_fence::restore(admin, from, before.as_deref(), failure).await),
    }
}

/// Checks that the copy has everything, and gives it the last configs and the groups' offsets.
async fn complete(
    admin: &Admin,
    request: &RepartitionRequest,
    copier: &mut Copier<'_>,
    committed: &Committed,
    erasures: &Erasures,
    deferred: ConfigChanges,
) -> Result<Translation, Failure> {
    let from = &request.from;
    erasures.check_unchanged(admin, from, &request.to).await?;
    let busy = |client: &str| {
        Failure::failed(format!("{client} {from}"))
            .with_hint("stop its clients, then run the same command again")
    };
    if SourceTopic::describe(admin, from).await?.ends() != copier.next {
        return Err(busy("a producer is writing to"));
    }
    if group_positions::committed(admin, from).await? != *committed {
        return Err(busy("a group is consuming"));
    }

    let translation = translate(admin, request, copier, committed).await?;
    copy::alter(admin, &request.to, deferred).await?;

    // A group that has consumed further in the copy stays there.
    let mut forward = translation.offsets.clone();
    for (group, offsets) in &mut forward {
        let current = admin.list_group_offsets(group, None).await?;
        offsets.retain(|partition, new| {
            !matches!(current.get(partition), Some(Ok(old)) if old.offset >= new.offset)
        });
    }
    forward.retain(|_, offsets| !offsets.is_empty());
    group_positions::commit(admin, &forward).await?;
    Ok(translation)
}

/// Translates `committed`. Fails if a group would repeat records that the user has not accepted.
async fn translate(
    admin: &Admin,
    request: &RepartitionRequest,
    copier: &mut Copier<'_>,
    committed: &Committed,
) -> Result<Translation, Failure> {
    let translation = copier.positions.translate(admin, committed, &request.to).await?;
    if translation.repeats.is_empty() || request.allow_repeats {
        return Ok(translation);
    }
    Err(Failure::failed(format!(
        "the new partitions would mix read and unread records: {}",
        translation.repeats.join(", and ")
    ))
    .with_hint(format!(
        "let the groups catch up, or add --allow-repeats; or choose a multiple of {}, and delete {} \
         if it was created",
        plural(copier.next.len(), "partition"),
        request.to
    )))
}

async fn check_keys(
    admin: &Admin,
    source: &SourceTopic,
    named: Option<Partitioner>,
    monitor: &mut dyn Monitor,
) -> Result<KeyPlacement, Failure> {
    let mut placement = KeyPlacement::new(source, named);
    let total: u64 = source.ranges.values().map(|range| range.end.abs_diff(range.start)).sum();
    let mut done = 0;
    monitor.start_phase();

    for (partition, range) in &source.ranges {
        let mut at = range.start;
        while at < range.end {
            let (batches, next) = copier::read(admin, partition, at, range.end).await?;
            for record in batches.iter().flat_map(|batch| &batch.records) {
                placement.check(partition, record)?;
            }
            done += next.abs_diff(at);
            at = next;
            monitor.progress(PhaseProgress { label: "checking keys", done, total, bytes: None });
        }
    }
    Ok(placement)
}

/// Share groups and stream processors keep state by partition number.
async fn refuse_stateful_groups(admin: &Admin, topic: &TopicName) -> Outcome {
    let readers = consumer_groups::find(admin, topic).await?;
    let topics = admin.list_topics(false).await?;
    for reader in &readers {
        let group = &reader.group.group;
        if is_share_group(reader) {
            return Err(in_use(group, topic));
        }
        let prefix = format!("{group}-");
        let mut names = topics.iter().map(|it| it.name.as_str());
        if let Some(changelog) =
            names.find(|it| it.starts_with(&prefix) && it.ends_with("-changelog"))
        {
            return Err(Failure::failed(format!(
                "group {group} is a stream processor whose state in {changelog} depends on the \
                 partition count"
            ))
            .with_hint("reset that application and delete its group, then try again"));
        }
    }
    Ok(())
}

/// The end offsets of the new topic, if it exists.
async fn existing_ends(
    admin: &Admin,
    request: &RepartitionRequest,
    monitor: &mut dyn Monitor,
) -> Result<Option<BTreeMap<i32, i64>>, Failure> {
    let to = &request.to;
    let count = match admin.describe_topics(std::slice::from_ref(to)).await?.remove(to) {
        Some(Ok(topic)) => topic.partitions.len(),
        Some(Err(error)) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            return Err(Failure::of_topic(to, &error));
        }
        _ => return Ok(None),
    };
    if i32::try_from(count) != Ok(request.partitions) {
        return Err(not_a_copy(to, &format!("it has {}", plural(count, "partition"))));
    }

    await_replication(admin, to, monitor).await?;
    let bounds = bounds(admin, to).await?;
    if bounds.len() < count {
        return Err(Failure::failed(format!("a partition of {to} is unavailable"))
            .with_hint("`keld cluster health` shows the cause"));
    }
    if bounds.values().any(|(start, _)| *start > 0) {
        return Err(not_a_copy(to, "its oldest records are deleted"));
    }
    Ok(Some(bounds.into_iter().map(|(index, (_, end))| (index, end)).collect()))
}
