//! `keld link promote` and `keld link failover`: make mirror topics writable.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use keld_client::{Admin, ConfigOperation};
use keld_env::{Env, Monotonic};
use keld_links::{Blocker, LinkStatus, MIRROR_OPTIONS, Promotion};
use serde_json::json;

use super::LinkTopics;
use super::change::{Changes, alter};
use super::query::{self, Mirrors};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The least time between two progress messages.
const MESSAGE_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// The time after which an unchanged progress message is repeated.
const MESSAGE_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The blockers that one message names; the rest are counted.
const BLOCKERS_MAX: usize = 5;

#[derive(Debug, Args)]
pub(in crate::verbs) struct Promote {
    #[command(flatten)]
    target: LinkTopics,
    /// Fail without changing anything if the mirrors are not complete after this many seconds.
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u32>,
}

/// Checks that the named topics are mirrors of the link, and returns them with all mirrors.
async fn named_mirrors(
    admin: &Admin,
    target: &LinkTopics,
) -> Result<(BTreeSet<String>, Mirrors), Failure> {
    let link = &target.link;
    query::link(admin, link).await?;
    let mirrors = query::mirrors(admin).await?;
    let named = target.topics.any()?;
    let hint = format!("see `keld link describe {link}`");
    if let Some(other) = named.iter().find(|name| mirrors.get(*name) != Some(link)) {
        return Err(
            Failure::failed(format!("{other} is not a mirror of link {link}")).with_hint(hint)
        );
    }
    if !mirrors.values().any(|of| of == link) {
        return Err(Failure::failed(format!("link {link} has no mirrors")).with_hint(hint));
    }
    Ok((named.iter().map(ToString::to_string).collect(), mirrors))
}

pub(super) async fn failover(console: &mut Terminal, env: &Env, target: LinkTopics) -> Outcome {
    let admin = target.connect.admin(env)?;
    let (named, mirrors) = named_mirrors(&admin, &target).await?;
    let status = query::status(&admin, &target.link, &mirrors).await?;
    let topics = Promotion::new(named).topics(&status);
    make_writable(console, &admin, &target, &topics, &status, "Failed over").await?;
    for topic in &topics {
        let lag = status.topic_lag(topic);
        if lag.records.is_none() {
            console.error(format!("warning: topic {topic} may lack {lag}"));
        }
    }
    for (group, problem) in &status.group_problems {
        console.error(format!("warning: the offsets of group {group} are not synced: {problem}"));
    }
    Ok(())
}

pub(super) async fn promote(console: &mut Terminal, env: &Env, promote: Promote) -> Outcome {
    let Promote { target, timeout } = promote;
    let admin = target.connect.admin(env)?;
    let (named, mirrors) = named_mirrors(&admin, &target).await?;
    let mut promotion = Promotion::new(named);
    let status = if target.dry_run {
        let status = query::status(&admin, &target.link, &mirrors).await?;
        for line in summary(&promotion.current_blockers(&status)) {
            console.error(format!("would wait for {line}"));
        }
        status
    } else {
        let mut stop = Stop::on_signals(env)?;
        let deadline = timeout.map(|it| env.clock.monotonic() + Duration::from_secs(it.into()));
        let waiting = Waiting { admin: &admin, link: &target.link, mirrors: &mirrors, deadline };
        tokio::select! {
            biased;
            () = stop.wished() => return Err(Failure::failed("interrupted; nothing was changed")),
            status = waiting.until_complete(console, &mut promotion) => status?,
        }
    };
    make_writable(console, &admin, &target, &promotion.topics(&status), &status, "Promoted").await
}

struct Waiting<'a> {
    admin: &'a Admin,
    link: &'a str,
    mirrors: &'a Mirrors,
    deadline: Option<Monotonic>,
}

impl Waiting<'_> {
    /// Polls until nothing blocks the promotion, printing what does. Returns the status that proves it.
    async fn until_complete(
        &self,
        console: &mut Terminal,
        promotion: &mut Promotion,
    ) -> Result<LinkStatus, Failure> {
        let clock = &self.admin.client().env().clock;
        let mut printed: Option<(Monotonic, Vec<String>)> = None;
        loop {
            let asked = clock.monotonic();
            let status = query::status(self.admin, self.link, self.mirrors).await?;
            let now = clock.monotonic();
            let lines = summary(&promotion.observe(&status, asked, now));
            if lines.is_empty() {
                return Ok(status);
            }
            if self.deadline.is_some_and(|deadline| now >= deadline) {
                let message = format!("timed out waiting for {}", lines.join("; "));
                return Err(Failure::failed(message).with_hint(format!(
                    "nothing was changed; `keld link failover {}` does not wait, and may lose records",
                    self.link
                )));
            }
            let is_due = printed.as_ref().is_none_or(|(at, before)| {
                now >= *at
                    + if *before == lines { MESSAGE_INTERVAL_MAX } else { MESSAGE_INTERVAL_MIN }
            });
            if is_due {
                lines.iter().for_each(|line| console.error(format!("waiting for {line}")));
                printed = Some((now, lines));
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

/// Removes the mirror options from `topics`, and prints what each may lack according to `status`.
async fn make_writable(
    console: &mut Terminal,
    admin: &Admin,
    target: &LinkTopics,
    topics: &BTreeSet<String>,
    status: &LinkStatus,
    verb: &str,
) -> Outcome {
    if !target.dry_run {
        let removals = MIRROR_OPTIONS.map(|name| (name.to_owned(), ConfigOperation::Delete));
        let changes: Changes =
            topics.iter().map(|name| (query::topic_resource(name), removals.to_vec())).collect();
        alter(admin, &changes).await?;
    }
    let mut rows = Rows::new(&["topic", "missing_records", "missing_s"]);
    for name in topics {
        let lag = status.topic_lag(name);
        rows.push(vec![json!(name), json!(lag.records), json!(lag.seconds())]);
    }
    rows.print(console, target.shown.form());
    if !status.problem.is_empty() {
        console.error(format!("warning: {}", status.problem));
    }
    if target.shown.form() == Form::Table {
        console.error(match topics.len() {
            _ if target.dry_run => "Dry run: nothing was changed.".to_owned(),
            1 => format!("{verb} 1 topic. It now accepts writes."),
            count => format!("{verb} {count} topics. They now accept writes."),
        });
    }
    Ok(())
}
