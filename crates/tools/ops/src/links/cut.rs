//! Ends the mirrors of a link at its cut, before a failover (`docs/design/failover.md`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::Admin;
use keld_node_requests::{AppliedCut, ApplyCut, CutStep};
use keld_transport::timer;

use super::read_link_state;
use crate::command_error::Failure;
use crate::text_formatting::shell_quote;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Longer than the cluster needs to replace a leader, or to drop a follower from the ISR.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The combined result of all brokers. Returns `None` if the link has no cut.
pub(super) async fn apply(
    admin: &Admin,
    link: &str,
    dry_run: bool,
) -> Result<Option<AppliedCut>, Failure> {
    let mut total = AppliedCut::default();
    let steps =
        if dry_run { &[CutStep::Preview][..] } else { &[CutStep::Truncate, CutStep::MoveGroups] };
    for step in steps {
        if !run_step(admin, ApplyCut { link: link.to_owned(), step: *step }, &mut total).await? {
            return Ok(None);
        }
    }
    total.defects.sort();
    total.defects.dedup();
    Ok(Some(total))
}

/// Repeats `request` until each partition is finished in one round. Returns `false` without a cut.
async fn run_step(
    admin: &Admin,
    request: ApplyCut,
    total: &mut AppliedCut,
) -> Result<bool, Failure> {
    let clock = &*admin.client().env().clock;
    let deadline = clock.monotonic() + STEP_TIMEOUT;
    loop {
        let mut unfinished: Option<BTreeSet<String>> = None;
        let mut problems = BTreeMap::new();
        let mut lacks_cut = false;
        for (broker, response) in
            read_link_state::query_brokers(admin, &request, REQUEST_TIMEOUT).await?
        {
            match response {
                Ok(Some(Ok(Some(applied)))) => {
                    total.age = applied.age.max(total.age);
                    total.defects.extend(applied.defects);
                    for (topic, offsets) in applied.dropped {
                        *total.dropped.entry(topic).or_default() += offsets;
                    }
                    let others = unfinished.get_or_insert_with(|| applied.unfinished.clone());
                    others.retain(|it| applied.unfinished.contains(it));
                }
                Ok(Some(Ok(None)) | None) => lacks_cut = true,
                Ok(Some(Err(reason))) => drop(problems.insert(broker, reason)),
                Err(silence) => {
                    lacks_cut |= silence.is_outdated;
                    problems.insert(broker, silence.to_string());
                }
            }
        }

        let problem = problems.first_key_value().map(|(id, why)| format!("broker {id}: {why}"));
        let reason = match unfinished.as_ref().map(BTreeSet::first) {
            None if lacks_cut => return Ok(false),
            Some(None) => return Ok(true),
            Some(Some(_)) if request.step == CutStep::Preview => return Ok(true),
            Some(Some(partition)) => problem.unwrap_or_else(|| {
                format!("{partition} has no leader, or a replica does not follow it")
            }),
            None => problem.unwrap_or_else(|| "no broker responds".to_owned()),
        };
        if clock.monotonic() >= deadline {
            // The other partitions may be truncated, so their groups must move all the same.
            if unfinished.is_some() || request.step == CutStep::MoveGroups {
                total.defects.push(reason);
                return Ok(true);
            }
            let again = format!("run `keld link failover {}` again", shell_quote(&request.link));
            return Err(Failure::failed(format!("cannot end the mirrors at the cut: {reason}"))
                .with_hint(again));
        }
        timer::sleep(clock, POLL_INTERVAL).await;
    }
}
