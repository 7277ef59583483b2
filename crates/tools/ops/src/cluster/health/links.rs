//! The health check of cluster links.

use std::time::Duration;

use keld_client::Admin;
use keld_links::{LinkState, LinkStatus};

use super::finding::Finding;
use crate::links::{LinkReport, first_problem, statuses};
use crate::severity::Severity;
use crate::text_formatting::{human_seconds, shell_arguments};

/// The mirroring lag at which the health check reports a cluster link. The alert `KeldMirrorBehind`
/// uses the same threshold.
const BEHIND_MIN: Duration = Duration::from_secs(300);

/// A failover drops the transactions after the cut.
const CUT_AGE_MAX: Duration = Duration::from_secs(60);

/// Reports at most one finding for each link.
pub(super) async fn check(admin: &Admin) -> Vec<Finding> {
    match statuses(admin).await {
        Ok(links) => {
            links.into_iter().filter_map(|(name, report)| diagnose_report(&name, report)).collect()
        }
        Err(error) => vec![Finding::skipped(
            format!("cannot check the cluster links: {}", error.message()),
            "run `keld link list` as a user with the DESCRIBE_CONFIGS permission on the cluster",
        )],
    }
}

/// A problem that the upgraded brokers report comes before the note about the other brokers.
fn diagnose_report(name: &str, report: LinkReport) -> Option<Finding> {
    let LinkReport { mut status, outdated, is_state_unknown, unknown_partitions } = report;
    for (topic, partitions) in &mut status.mirrors {
        partitions.retain(|index, _| !unknown_partitions.contains(&(topic.clone(), *index)));
    }
    if !is_state_unknown && let Some(finding) = diagnose(name, &status) {
        return Some(finding);
    }

    let broker = outdated.first()?;
    Some(Finding::outdated(format!(
        "the state of link {name} is unknown on broker {broker}, which runs an earlier release of Keld"
    )))
}

fn diagnose(name: &str, status: &LinkStatus) -> Option<Finding> {
    let arguments = shell_arguments(name, &[]);
    let describe = format!("`keld link describe {arguments}` shows each topic");
    let reason =
        if status.problem.is_empty() { String::new() } else { format!(": {}", status.problem) };
    let (level, what, remedy) = match status.state {
        // The source of a link that was failed over is expected to be down.
        LinkState::Failed | LinkState::Connecting
            if status.mirrors.is_empty() && !status.failovers.is_empty() =>
        {
            let what = "has no mirrors left, and its source does not respond".to_owned();
            (
                Severity::Note,
                what,
                format!("if it is no longer needed: `keld link delete {arguments}`"),
            )
        }
        LinkState::Failed => (Severity::Critical, format!("is failing{reason}"), describe),
        LinkState::Connecting => {
            (Severity::Note, format!("is connecting to its source{reason}"), describe)
        }
        LinkState::Paused => {
            let what = "is paused: its mirrors get no new records".to_owned();
            (Severity::Note, what, format!("`keld link resume {arguments}`"))
        }
        LinkState::Active => match (first_problem(status), status.lag().time) {
            (Some(problem), _) => {
                let has_failed = status.topic_problems.values().any(|it| it.kind.is_failure());
                let level = if has_failed { Severity::Critical } else { Severity::Warning };
                (level, format!("has a problem with {problem}"), describe)
            }
            (None, Some(lag)) if lag >= BEHIND_MIN => {
                let lag = human_seconds(i64::try_from(lag.as_secs()).unwrap_or(i64::MAX));
                (Severity::Warning, format!("is {lag} behind its source"), describe)
            }
            (None, _)
                if let Some(cut) = status.cut.as_ref().filter(|it| it.age > Some(CUT_AGE_MAX)) =>
            {
                (Severity::Warning, format!("has a cut that is {cut}"), describe)
            }
            (None, _) if let Some(cut) = status.cut.as_ref().filter(|it| it.age.is_none()) => {
                let what =
                    format!("has no cut, so a failover could tear transactions: {}", cut.problem);
                (Severity::Note, what, describe)
            }
            (None, None) if !status.mirrors.is_empty() => {
                (Severity::Note, "has not measured its lag yet".to_owned(), describe)
            }
            (None, _) => return None,
        },
    };
    Some(Finding::new(level, format!("link {name} {what}"), remedy))
}
