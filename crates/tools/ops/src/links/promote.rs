//! Makes mirror topics writable: by promotion, which waits until nothing is missing, or by failover.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::Admin;
use keld_connect::link_takeover::{Completeness, Imported};
use keld_env::Monotonic;
use keld_links::{
    Blocker, LinkStatus, MIRRORED_PIPE_POSITIONS, MIRRORED_PIPES, Promotion, seconds,
};
use keld_node_requests::AppliedCut;
use keld_types::{Backoff, TopicName};
use serde::Serialize;

use super::pause_resume_delete::end_mirrors;
use super::read_link_state::{self, Mirrors};
use super::{cut, pipes, schema_ids};
use crate::command_error::Failure;
use crate::polling::FIRST_INTERVAL;
use crate::text_formatting::shell_quote;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The least time between two progress messages.
const MESSAGE_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// The time after which an unchanged progress message is repeated.
const MESSAGE_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The maximum number of reasons that one progress message lists for why mirror topics cannot be
/// promoted yet. Further reasons are only counted.
const BLOCKERS_MAX: usize = 5;

/// How long a failover waits for the source to confirm its end offsets, which brokers ask for every second.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(1500);

const INCONSISTENT: &str = "a transaction can be committed in part, pipes can repeat records, and views are rebuilt or stop";

/// Selects the mirror topics of a cluster link that a promotion or failover makes writable.
#[derive(Clone, Debug)]
pub struct MirrorSelection {
    /// The name of the cluster link whose mirror topics are selected.
    pub link: String,
    /// The mirror topics to make writable. An empty list selects all mirror topics of the cluster
    /// link.
    pub topics: Vec<TopicName>,
    /// Whether to report what would happen and change nothing.
    pub dry_run: bool,
}

/// The options that only a promotion has.
#[derive(Clone, Copy, Debug, Default)]
pub struct PromoteOptions {
    /// How long to wait for the mirrors to become complete. `None` waits without a limit.
    pub timeout: Option<Duration>,
    /// Whether to promote in spite of the losses that the link reports.
    pub accepts_loss: bool,
}

/// A former mirror topic that became writable, and the source data that it may lack.
#[derive(Clone, Debug, Serialize)]
pub struct PromotedTopic {
    topic: String,
    missing_records: Option<i64>,
    missing_s: Option<f64>,
}

/// The result of making mirror topics writable, by promotion or failover.
#[derive(Clone, Debug)]
pub struct Promoted {
    /// The former mirror topics that became writable.
    pub topics: Vec<PromotedTopic>,
    /// Warnings about the cluster link, and about source data that the promoted topics may lack.
    pub warnings: Vec<String>,
}

impl Promoted {
    /// Adds what the cut has dropped to the loss of each topic.
    fn add_cut(&mut self, cut: AppliedCut) {
        for topic in &mut self.topics {
            let Some(dropped) = cut.dropped.get(&topic.topic) else { continue };
            topic.missing_records = topic.missing_records.map(|it| it + dropped);
            topic.missing_s = topic.missing_s.map(|it| it.max(seconds(cut.age)));
        }

        let dropped: i64 = cut.dropped.values().sum();
        self.warnings.push(format!(
            "the cut is {:.1} s old, and drops the last {dropped} mirrored offsets of topics with transactions",
            cut.age.as_secs_f64()
        ));
        self.warnings.extend(cut.defects.iter().map(|it| format!("warning: {it}: {INCONSISTENT}")));
    }
}

/// Checks that the topics named in `target` are `mirrors` of its cluster link, and returns them.
fn named_mirrors(target: &MirrorSelection, mirrors: &Mirrors) -> Result<BTreeSet<String>, Failure> {
    let link = &target.link;
    let named = &target.topics;
    let hint = read_link_state::describe_hint(link);
    if let Some(other) = named.iter().find(|name| mirrors.get(*name) != Some(link)) {
        return Err(
            Failure::failed(format!("{other} is not a mirror of link {link}")).with_hint(hint)
        );
    }
    if !mirrors.values().any(|of| of == link) {
        return Err(Failure::failed(format!("link {link} has no mirrors")).with_hint(hint));
    }
    Ok(named.iter().map(ToString::to_string).collect())
}

/// Returns the link's status, in which only end offsets that the source has confirmed since this call
/// count. An older confirmation outlasts a network cut by seconds.
pub(super) async fn fresh_status(
    admin: &Admin,
    link: &str,
    mirrors: &Mirrors,
) -> Result<LinkStatus, Failure> {
    let clock = &admin.client().env().clock;
    let began = clock.monotonic();
    let mut backoff = Backoff::new(FIRST_INTERVAL, POLL_INTERVAL);
    loop {
        let asked = clock.monotonic();
        let mut status = read_link_state::status(admin, link, mirrors).await?;
        let mut is_fresh = true;
        for partition in status.mirrors.values_mut().flat_map(BTreeMap::values_mut) {
            is_fresh &= partition.confirmation_age.take_if(|age| began + *age > asked).is_none();
        }
        if is_fresh || clock.monotonic() >= began + CONFIRMATION_TIMEOUT {
            return Ok(status);
        }
        clock.sleep_until(asked + backoff.next_delay()).await;
    }
}

/// Makes mirror topics writable at once, even if they still lack records from the source cluster.
pub async fn failover(admin: &Admin, target: &MirrorSelection) -> Result<Promoted, Failure> {
    let options = read_link_state::link(admin, &target.link).await?;
    let mirrors = read_link_state::mirrors(admin).await?;
    let is_repeated = !target.dry_run
        && Box::pin(schema_ids::was_failed_over(admin, &target.topics, &options, &mirrors)).await?;
    let is_selected = |name| target.topics.is_empty() || target.topics.contains(name);
    if is_repeated && !mirrors.iter().any(|(name, of)| *of == target.link && is_selected(name)) {
        let warning = Box::pin(schema_ids::skip(admin)).await;
        let done = "the topics were already failed over; skipped the next schema IDs".to_owned();
        return Ok(Promoted { topics: Vec::new(), warnings: vec![warning.unwrap_or(done)] });
    }

    let named = named_mirrors(target, &mirrors)?;
    let status = Box::pin(fresh_status(admin, &target.link, &mirrors)).await?;
    let mut topics = Promotion::new(named).topics(&status);
    let has_pipes = read_link_state::mirrors_pipes(&options);
    let has_cuts = target.topics.is_empty() && has_pipes;
    let cut = match has_cuts {
        true => Box::pin(cut::apply(admin, &target.link, target.dry_run)).await?,
        false => None,
    };

    let is_consistent = cut.as_ref().is_some_and(|it| it.defects.is_empty());
    let completeness = if is_consistent { Completeness::Cut } else { Completeness::Unknown };
    let mut notes = Vec::new();
    let mut imported = Imported::default();
    if has_pipes && !target.dry_run {
        let result = match Box::pin(pipes::store_origins(admin, &topics, completeness)).await {
            Ok(mirrored) => {
                let source = (mirrored, status.cluster_id.as_str());
                Box::pin(pipes::import(admin, source, &topics, completeness)).await
            }
            // Without their origins, the views could never continue.
            Err(failure) if cut.is_some() => {
                return Err(failure.with_hint(format!(
                    "correct that and run `keld link failover {}` again, or name the topics to go on \
                     without pipes and views",
                    shell_quote(&target.link)
                )));
            }
            Err(failure) => Err(failure),
        };
        match result {
            Ok(pipes) => imported = pipes,
            // Pipes must not hold up the failover. Their mirrors stay, for another attempt.
            Err(failure) => {
                topics.retain(|topic| topic != MIRRORED_PIPES && topic != MIRRORED_PIPE_POSITIONS);
                notes.push(format!(
                    "warning: {}; run the failover again to create the pipes, whose sinks may then \
                     write records twice",
                    failure.message()
                ));
            }
        }
    }

    let mut promoted = make_writable(admin, target, &topics, &status).await?;
    if is_repeated || (!target.dry_run && topics.contains(keld_registry::TOPIC)) {
        promoted.warnings.extend(Box::pin(schema_ids::skip(admin)).await);
    }
    // The pipes may register schemas, so they start after the skip.
    notes.extend(Box::pin(imported.finish(admin.client(), is_consistent)).await);

    match cut {
        Some(cut) => promoted.add_cut(cut),
        None if has_cuts => {
            let problem = status.cut.as_ref().map_or("", |it| &it.problem);
            let cause = if problem.is_empty() { String::new() } else { format!(" ({problem})") };
            promoted.warnings.push(format!("warning: the link has no cut{cause}: {INCONSISTENT}"));
        }
        None => {}
    }
    promoted.warnings.extend(notes);
    let lags = topics.iter().map(|topic| (topic, status.topic_lag(topic)));
    let mut unknown = lags.filter(|(_, lag)| lag.records.is_none());
    if is_consistent {
        let lag = unknown.next().map(|_| status.lag());
        promoted.warnings.extend(lag.map(|lag| format!("warning: the topics may lack {lag}")));
    } else {
        let warning = |(topic, lag)| format!("warning: topic {topic} may lack {lag}");
        promoted.warnings.extend(unknown.map(warning));
    }
    if target.topics.is_empty() {
        for (topic, problem) in status.missing_mirrors() {
            let reason = &problem.message;
            promoted.warnings.push(format!("warning: topic {topic} has no mirror: {reason}"));
        }
    }
    let losses = status.mirror_losses().filter(|loss| loss.affects(|topic| topics.contains(topic)));
    promoted.warnings.extend(losses.map(|loss| format!("warning: {}", loss.message)));
    let aborted = status.partitions().filter(|it| !is_consistent && topics.contains(&it.topic));
    promoted.warnings.extend(aborted.filter_map(|it| {
        Some(format!(
            "warning: {}-{}: the transactions that are open from offset {} are aborted, and may be \
             committed in other partitions",
            it.topic, it.index, it.open_transaction?
        ))
    }));
    for (group, problem) in status.group_problems.iter().filter(|_| !is_consistent) {
        promoted
            .warnings
            .push(format!("warning: the offsets of group {group} are not synced: {problem}"));
    }
    Ok(promoted)
}

/// Makes mirror topics writable without data loss: first waits until the source cluster confirms
/// that they lack nothing.
///
/// `progress` receives a line for each thing that the promotion waits for. If the timeout elapses,
/// `interrupted` completes first or a loss is not accepted, this fails and changes nothing.
pub async fn promote(
    admin: &Admin,
    target: &MirrorSelection,
    PromoteOptions { timeout, accepts_loss }: PromoteOptions,
    interrupted: impl Future<Output = ()>,
    mut progress: impl FnMut(String),
) -> Result<Promoted, Failure> {
    let wait = async {
        let has_pipes = read_link_state::has_pipes(admin, &target.link).await?;
        let mirrors = read_link_state::mirrors(admin).await?;
        let mut promotion = Promotion::new(named_mirrors(target, &mirrors)?);
        let status = if target.dry_run {
            let report = read_link_state::report(admin, &target.link, &mirrors).await?;
            let status = report.into_upgraded()?;
            for line in summary(&promotion.current_blockers(&status)) {
                progress(format!("would wait for {line}"));
            }
            status
        } else {
            let deadline = timeout.map(|it| admin.client().env().clock.monotonic() + it);
            let waiting = Waiting { admin, link: &target.link, mirrors: &mirrors, deadline };
            waiting.until_complete(&mut promotion, &mut progress).await?
        };
        Ok::<_, Failure>((promotion, status, has_pipes))
    };
    let (promotion, status, has_pipes) = tokio::select! {
        biased;
        () = interrupted => return Err(Failure::failed("interrupted; nothing was changed")),
        complete = wait => complete?,
    };

    let topics = promotion.topics(&status);
    let losses: Vec<&str> =
        promotion.losses(&status).iter().map(|it| it.message.as_str()).collect();
    if !losses.is_empty() && !accepts_loss && !target.dry_run {
        let message = format!("the promotion would lose data:\n  {}", losses.join("\n  "));
        return Err(Failure::failed(message).with_hint(
            "nothing was changed; correct this, or run `keld link promote` with --accept-loss",
        ));
    }
    let verdict = if accepts_loss { "accepted loss" } else { "needs --accept-loss" };
    let mut notes: Vec<String> =
        losses.iter().map(|it| format!("warning: {verdict}: {it}")).collect();

    // Only the promotion of the whole link confirms every topic that the positions refer to.
    let is_whole = target.topics.is_empty();
    let completeness = if is_whole { Completeness::Complete } else { Completeness::Unknown };
    let mut imported = Imported::default();
    if has_pipes && !target.dry_run {
        let mirrored = Box::pin(pipes::store_origins(admin, &topics, completeness)).await?;
        let source = (mirrored, status.cluster_id.as_str());
        imported = Box::pin(pipes::import(admin, source, &topics, completeness)).await?;
    }
    let mut promoted = make_writable(admin, target, &topics, &status).await?;

    let has_cut = status.cut.is_some_and(|it| it.age.is_some());
    notes.extend(Box::pin(imported.finish(admin.client(), is_whole && has_cut)).await);
    promoted.warnings.extend(notes);
    Ok(promoted)
}

struct Waiting<'a> {
    admin: &'a Admin,
    link: &'a str,
    mirrors: &'a Mirrors,
    deadline: Option<Monotonic>,
}

impl Waiting<'_> {
    /// Polls a cluster link's status until its mirror topics are complete and can be promoted.
    /// While waiting, reports what blocks the promotion. Returns the final status.
    async fn until_complete(
        &self,
        promotion: &mut Promotion,
        progress: &mut impl FnMut(String),
    ) -> Result<LinkStatus, Failure> {
        let clock = &self.admin.client().env().clock;
        let mut reported: Option<(Monotonic, Vec<String>)> = None;
        loop {
            let asked = clock.monotonic();
            let report = read_link_state::report(self.admin, self.link, self.mirrors).await?;
            let status = report.into_upgraded()?;
            let now = clock.monotonic();
            let lines = summary(&promotion.observe(&status, asked, now));
            if lines.is_empty() {
                return Ok(status);
            }
            if self.deadline.is_some_and(|deadline| now >= deadline) {
                let message = format!("timed out waiting for {}", lines.join("; "));
                return Err(Failure::failed(message).with_hint(format!(
                    "nothing was changed; `keld link failover {}` does not wait, and may lose records",
                    shell_quote(self.link)
                )));
            }
            let is_due = reported.as_ref().is_none_or(|(at, before)| {
                now >= *at
                    + if *before == lines { MESSAGE_INTERVAL_MAX } else { MESSAGE_INTERVAL_MIN }
            });
            if is_due {
                // After a change, only the new lines are reported.
                let before = reported.as_ref().map(|(_, old)| old).filter(|old| **old != lines);
                let new = lines.iter().filter(|line| before.is_none_or(|old| !old.contains(line)));
                new.for_each(|line| progress(format!("waiting for {line}")));
                reported = Some((now, lines));
            }
            clock.sleep_until(asked + POLL_INTERVAL).await;
        }
    }
}

fn summary(blockers: &[Blocker]) -> Vec<String> {
    let mut lines: Vec<String> =
        blockers.iter().take(BLOCKERS_MAX).map(Blocker::to_string).collect();
    if blockers.len() > BLOCKERS_MAX {
        lines.push(format!("{} more; see `keld link describe`", blockers.len() - BLOCKERS_MAX));
    }
    lines
}

/// Makes the mirror `topics` writable by removing their mirroring configs. Reports the source data
/// that each may lack, according to the cluster link's `status`.
async fn make_writable(
    admin: &Admin,
    target: &MirrorSelection,
    topics: &BTreeSet<String>,
    status: &LinkStatus,
) -> Result<Promoted, Failure> {
    if !target.dry_run {
        end_mirrors(admin, Vec::from_iter(topics.iter().map(String::as_str))).await?;
    }
    let topics = topics.iter().map(|name| {
        let lag = status.topic_lag(name);
        PromotedTopic {
            topic: name.clone(),
            missing_records: lag.records,
            missing_s: lag.seconds(),
        }
    });
    let warning = (!status.problem.is_empty()).then(|| format!("warning: {}", status.problem));
    Ok(Promoted { topics: topics.collect(), warnings: Vec::from_iter(warning) })
}
