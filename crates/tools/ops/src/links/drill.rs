//! Says what a failover would lose and what would not start, and changes nothing
//! (`docs/design/failover.md#drill`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, ClientError};
use keld_connect::link_takeover::MirroredPipes;
use keld_connect::{KINDS, PipeAuthorizer, WorkerContext, drill_pipes};
use keld_definitions::sql::{Resources, STANDBY_TOPIC, TOPIC as SQL_TOPIC, is_status_live};
use keld_links::{LinkState, LinkStatus, MIRRORED_PIPES, NameFilter, seconds};
use keld_node_requests::{DrillPipes, DrilledPipes};
use keld_pipes::PIPE_ID_PREFIX;
use serde::{Deserialize, Serialize};

use super::describe::is_stalled;
use super::promote::fresh_status;
use super::{cut, read_link_state};
use crate::command_error::{Failure, Outcome};
use crate::sql_definitions;

/// Longer than a broker needs for a hundred pipes whose other systems do not respond.
const BROKER_TIMEOUT: Duration = Duration::from_secs(60);

/// The readiness of a standby.
#[derive(Clone, Debug, Serialize)]
pub struct Drill {
    /// Whether nothing has the state `failed`.
    pub ready: bool,
    /// The data loss of a failover, as text.
    pub loss: String,
    missing_records: Option<i64>,
    missing_s: Option<f64>,
    cut_age_s: Option<f64>,
    /// The link, its pipes and views, and the topics and groups with a problem.
    pub checks: Vec<DrillCheck>,
}

/// The readiness of one object.
#[derive(Clone, Debug, Serialize)]
pub struct DrillCheck {
    kind: &'static str,
    name: String,
    state: Readiness,
    what: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum Readiness {
    Ready,
    /// It is paused at the source, and stays so.
    Paused,
    /// It would start, with a problem that it has now.
    Warning,
    /// It would not start, or that is unknown.
    Failed,
}

/// A SQL server's attempt to prepare a view, under the key `<application>/<server>`.
#[derive(Deserialize)]
struct StandbyReport {
    written_ms: i64,
    error: Option<String>,
    is_waiting: bool,
}

/// The topics and groups that a link carries under their own names.
struct Coverage<'a> {
    topics: NameFilter,
    groups: NameFilter,
    status: &'a LinkStatus,
}

impl Drill {
    /// Fails unless the standby is ready.
    pub fn outcome(&self) -> Outcome {
        let failed = self.checks.iter().filter(|it| it.state == Readiness::Failed);
        let names: Vec<_> = failed.map(|it| format!("{} {}", it.kind, it.name)).collect();
        let Some(first) = names.first() else { return Ok(()) };
        let more =
            if names.len() > 1 { format!(" and {} more", names.len() - 1) } else { "".into() };
        Err(Failure::failed(format!("the standby is not ready: see {first}{more}"))
            .with_hint("correct that, and run the drill again"))
    }
}

impl DrillCheck {
    /// A check that has failed if there is a `problem`.
    fn new(kind: &'static str, name: &str, problem: Option<String>) -> Self {
        let state = if problem.is_some() { Readiness::Failed } else { Readiness::Ready };
        Self { kind, name: name.to_owned(), state, what: problem.unwrap_or_default() }
    }

    fn or_warning(self, warning: Option<String>) -> Self {
        match warning.filter(|it| self.state == Readiness::Ready && !it.is_empty()) {
            Some(what) => Self { state: Readiness::Warning, what, ..self },
            None => self,
        }
    }
}

impl Coverage<'_> {
    /// Why a pipe or a view with these topics and this group could not continue.
    fn problem<'b>(
        &self,
        topics: impl IntoIterator<Item = &'b str>,
        group: Option<&str>,
    ) -> Option<String> {
        let of_topic = |topic: &str| match self.status.missing_mirrors().find(|it| it.0 == topic) {
            Some(_) => Some(format!("topic {topic} has no mirror")),
            None => (!self.topics.has(topic)).then(|| format!("the link leaves out topic {topic}")),
        };
        let group = group.filter(|it| !self.groups.has(it));
        let of_group = || group.map(|it| format!("the link leaves out group {it}"));
        topics.into_iter().find_map(of_topic).or_else(of_group)
    }
}

/// Checks whether a failover of `link` would work now.
pub async fn drill(admin: &Admin, link: &str) -> Result<Drill, Failure> {
    let options = read_link_state::link(admin, link).await?;
    let mirrors = read_link_state::mirrors(admin).await?;
    let status = Box::pin(fresh_status(admin, link, &mirrors)).await?;
    let has_pipes = read_link_state::mirrors_pipes(&options);
    let cut = if has_pipes { Box::pin(cut::apply(admin, link, true)).await? } else { None };

    let mut lag = status.lag();
    let mut problem = status
        .silent_brokers
        .first_key_value()
        .map(|(id, reason)| format!("broker {id} sent no report: {reason}"));
    let cut_problem = status.cut.as_ref().map(|it| it.problem.clone()).unwrap_or_default();
    match &cut {
        Some(cut) => {
            let dropped: i64 = cut.dropped.values().sum();
            lag.records = lag.records.map(|it| it + dropped);
            lag.records_min += dropped;
            lag.time = lag.time.map(|it| it.max(cut.age));
            problem = problem.or_else(|| cut.defects.first().cloned());
        }
        None if has_pipes => {
            let cause = Some(cut_problem.as_str()).filter(|it| !it.is_empty());
            let cause = cause.unwrap_or("it has not caught up yet");
            problem.get_or_insert(format!("there is no cut: {cause}"));
        }
        None if status.mirrors.is_empty() => drop(problem.get_or_insert("no mirrors".to_owned())),
        None => {}
    }
    let only_topics = "without --pipes, no pipe or view would continue";
    let own = DrillCheck::new("link", link, problem)
        .or_warning(Some(status.problem.clone()))
        .or_warning(Some(cut_problem))
        .or_warning(status.mirror_losses().next().map(|loss| loss.message.clone()))
        .or_warning((!has_pipes).then(|| only_topics.to_owned()));

    let mut checks = vec![own];
    for (topic, problem) in status.topic_problems.iter().filter(|(_, it)| it.kind.is_failure()) {
        checks.push(DrillCheck::new("topic", topic, Some(problem.message.clone())));
    }
    // While the source is away, its last cut is all that a standby can have.
    if status.state == LinkState::Active && status.problem.is_empty() {
        let stalled = status.partitions().filter(|it| is_stalled(it));
        let stalled: BTreeMap<_, _> = stalled.map(|it| (&it.topic, &it.problem)).collect();
        let unnamed = stalled.into_iter().filter(|it| !status.topic_problems.contains_key(it.0));
        checks.extend(unnamed.map(|it| DrillCheck::new("topic", it.0, Some(it.1.clone()))));
    }
    for (group, problem) in &status.group_problems {
        checks.push(DrillCheck::new("group", group, None).or_warning(Some(problem.to_string())));
    }
    if has_pipes {
        let [topics, groups] = ["topics", "groups"].map(|it| read_link_state::filter(&options, it));
        let coverage = Coverage { topics, groups, status: &status };
        checks.extend(Box::pin(check_pipes(admin, &coverage)).await?);
        checks.extend(Box::pin(check_views(admin, &coverage)).await);
    }
    Ok(Drill {
        ready: checks.iter().all(|it| it.state != Readiness::Failed),
        loss: lag.to_string(),
        missing_records: lag.records,
        missing_s: lag.seconds(),
        cut_age_s: cut.map(|it| seconds(it.age)),
        checks,
    })
}

/// A broker's response to [`DrillPipes`].
pub async fn drill_on_node(
    worker: &WorkerContext,
    authorizer: &Arc<dyn PipeAuthorizer>,
    source: &str,
) -> DrilledPipes {
    let drilled = Box::pin(drill_pipes(worker, authorizer, (MIRRORED_PIPES, source))).await;
    drilled.map_err(|error| format!("cannot read the link's pipes: {error}"))
}

async fn check_pipes(admin: &Admin, coverage: &Coverage<'_>) -> Result<Vec<DrillCheck>, Failure> {
    let unreadable = |error| Failure::failed(format!("cannot read the link's pipes: {error}"));
    let pipes = MirroredPipes::read(admin.client(), MIRRORED_PIPES).await.map_err(unreadable)?;
    let mut conflicts = pipes.conflicts().await.map_err(unreadable)?;
    let state = pipes.state();

    let request = DrillPipes { source: coverage.status.cluster_id.clone() };
    let mut checks = Vec::new();
    let mut tried = BTreeSet::new();
    let mut problems = BTreeMap::new();
    for (id, response) in read_link_state::query_brokers(admin, &request, BROKER_TIMEOUT).await? {
        match response.map_err(|it| it.to_string()).and_then(|it| it.unwrap_or(Ok([].into()))) {
            Ok(found) => {
                for (name, problem) in found {
                    if let Some(problem) = problem {
                        problems.entry(name.clone()).or_insert(format!("on node {id}: {problem}"));
                    }
                    tried.insert(name);
                }
            }
            Err(reason) => checks.push(DrillCheck::new("broker", &id.to_string(), Some(reason))),
        }
    }

    checks.extend(conflicts.classes.map(|it| DrillCheck::new("classes", "all", Some(it))));
    for (name, definition) in &state.pipes {
        let left_out = definition.parse(name, KINDS).ok().and_then(|pipe| {
            let outputs = pipe.output_topics(&state.classes);
            let inputs = pipe.consumed_topics().chain(pipe.lookup_topics());
            let group = format!("{PIPE_ID_PREFIX}{name}");
            let group = pipe.consumed_topics().next().map(|_| group.as_str());
            coverage.problem(inputs.chain(outputs.iter().map(String::as_str)), group)
        });
        let stranded = (!definition.is_paused && !tried.contains(name)).then(|| {
            "no broker here would run it: check its `nodes`, and keld.pipes.enable".to_owned()
        });
        let problem = conflicts.pipes.remove(name).or(left_out).or(stranded);
        let mut check = DrillCheck::new("pipe", name, problem.or_else(|| problems.remove(name)));
        if definition.is_paused && check.state == Readiness::Ready {
            check.state = Readiness::Paused;
        }
        checks.push(check);
    }
    Ok(checks)
}

/// The reports of the SQL servers that run in this cluster.
async fn standby_reports(admin: &Admin) -> Result<BTreeMap<String, StandbyReport>, ClientError> {
    let now_ms = admin.client().env().clock.wall_ms();
    let stored = sql_definitions::read_topic(admin, STANDBY_TOPIC).await?;
    let reports = stored.into_iter().filter_map(|(key, json)| {
        let report: StandbyReport = serde_json::from_slice(&json).ok()?;
        is_status_live(report.written_ms, now_ms).then_some((key, report))
    });
    Ok(reports.collect())
}

async fn check_views(admin: &Admin, coverage: &Coverage<'_>) -> Vec<DrillCheck> {
    if let Some(problem) = coverage.problem([SQL_TOPIC], None) {
        let check = DrillCheck::new("views", "all", None);
        return vec![check.or_warning(Some(format!("{problem}, so no view would continue")))];
    }
    let definitions = match sql_definitions::read(admin).await {
        Ok(definitions) if definitions.is_empty() => return Vec::new(),
        Ok(definitions) => definitions,
        Err(error) => return vec![DrillCheck::new("views", "all", Some(error.to_string()))],
    };

    let reports = match standby_reports(admin).await {
        Ok(reports) => reports,
        Err(error) => return vec![DrillCheck::new("views", "all", Some(error.to_string()))],
    };

    let mut checks = Vec::new();
    for (name, json) in definitions {
        // Tables and plain views have no state.
        let Ok(Resources { topic, view: Some(view), .. }) = serde_json::from_slice(&json) else {
            continue;
        };
        let changelog = format!("{}-__manifest-changelog", view.application);
        let inputs = view.tables.values().map(|input| input.topic.as_str());
        let problem =
            coverage.problem(inputs.chain([&*topic, &changelog]), Some(&view.application));

        let prefix = format!("{}/", view.application);
        let own = || reports.iter().filter(|it| it.0.starts_with(&prefix)).map(|it| it.1);
        let is_paused = view.paused_by.is_some();
        let untried = (own().count() == 0 && !is_paused).then(|| {
            "no SQL server has tried it yet: run `keld sql --serve` in this cluster".to_owned()
        });
        let problem = problem.or(untried).or_else(|| own().find_map(|it| it.error.clone()));
        let copying = own().any(|it| it.is_waiting).then(|| "its state is being copied".to_owned());
        let mut check = DrillCheck::new("view", &name, problem).or_warning(copying);
        if is_paused && check.state == Readiness::Ready {
            check.state = Readiness::Paused;
        }
        checks.extend((!view.is_dropped).then_some(check));
    }
    checks
}
