//! Runs a time range through a corrected pipe or stream again, and replaces its earlier output in
//! every topic, view and sink behind it (`docs/design/replay.md`).
//!
//! ```text
//! stages        finds the pipes and views that take part
//! comparison    runs the corrected transforms, and compares their output with the topics
//!   keyed_rows  finds the rows that the corrected records would get wrong
//! execution     stores the plan, and runs its steps
//!   positions   reads the cut, and waits for consumers
//!   tasks       gives a pipe its task, and waits for the result
//! ```

mod comparison;
mod execution;
mod keyed_rows;
mod positions;
mod report;
mod stages;
mod tasks;

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use keld_client::Admin;
use keld_pipes::replay::{ReplayPlan, ReplayScope, TimeRange};

use self::execution::Execution;
use self::report::{Findings, resume_hint};
pub use self::report::{Obstacle, ReplayReport, ReplayedObject};
use crate::command_error::Failure;
use crate::node_requests;
use crate::pipes::Pipes;
use crate::progress_reporter::Monitor;
use crate::time_spec::{self, TimeSpec};

/// The arguments of `keld replay`.
#[derive(Clone, Debug)]
pub struct ReplayRequest {
    /// The corrected pipe or stream.
    pub name: String,
    /// The start of the range, as the user has typed it. An unfinished replay needs none.
    pub since: Option<String>,
    /// The end of the range. Without one, it includes every record that has been processed.
    pub until: Option<String>,
    /// The IDs of the risks that the user accepts.
    pub accepted: BTreeSet<String>,
}

/// A replay that has been checked, or an unfinished one.
#[derive(Debug)]
pub struct Replay {
    plan: ReplayPlan,
    is_stored: bool,
    /// The preview.
    pub report: ReplayReport,
}

impl Replay {
    /// Plans the replay and checks it, or finds the unfinished one. Changes no record and no
    /// definition.
    pub fn preview<'a>(
        admin: &'a Admin,
        request: &'a ReplayRequest,
        monitor: &'a mut dyn Monitor,
    ) -> BoxFuture<'a, Result<Self, Failure>> {
        Box::pin(async move {
            node_requests::check_upgraded(admin).await?;
            let range = request.range(admin)?;
            if let Some(plan) = Pipes::of(admin).state().await?.replays.remove(&request.name) {
                return Self::unfinished(admin, request, range, plan);
            }

            let (Some(since), Some(range)) = (request.since.clone(), range) else {
                let name = &request.name;
                return Err(Failure::usage(format!(
                    "--since is required, because {name} has no unfinished replay"
                )));
            };
            let env = admin.client().env();
            let id = format!("{:013}-{:08x}", env.clock.wall_ms(), env.random.below(1 << 32));
            let mut plan = ReplayPlan {
                arguments: (since, request.until.clone()),
                accepted: request.accepted.clone(),
                scope: ReplayScope { id, range, ..ReplayScope::default() },
                topic_ids: Default::default(),
                stages: Vec::new(),
                definition: 0,
                steps_done: 0,
                revision: 0,
            };

            let mut findings = Findings::new(&plan.accepted);
            plan.stages =
                Box::pin(stages::find(admin, &request.name, range, &mut findings)).await?;
            if !findings.has_refusal() {
                positions::read_cut(admin, &mut plan, None).await?;
                Box::pin(comparison::check(admin, &plan, &mut findings, monitor)).await?;
            }
            let report = ReplayReport::new(admin, &request.name, &plan, findings);
            Ok(Self { plan, is_stored: false, report })
        })
    }

    fn unfinished(
        admin: &Admin,
        request: &ReplayRequest,
        range: Option<TimeRange>,
        mut plan: ReplayPlan,
    ) -> Result<Self, Failure> {
        let name = &request.name;
        let mut report = ReplayReport::new(admin, name, &plan, Findings::new(&plan.accepted));
        let is_typed_again =
            request.since.as_ref() == Some(&plan.arguments.0) && request.until == plan.arguments.1;
        if !is_typed_again && range.is_some_and(|it| it != plan.scope.range) {
            let message = format!("{name} has an unfinished replay {}", report.range);
            return Err(Failure::failed(message).with_hint(resume_hint(name)));
        }

        plan.accepted.extend(request.accepted.iter().cloned());
        report.notes.push(format!(
            "this replay has begun, and {} of its {} steps are done",
            plan.steps_done,
            execution::step_count(&plan)
        ));
        Ok(Self { plan, is_stored: true, report })
    }

    /// Runs the steps that are not done. Fails without a change if the preview has an obstacle.
    pub fn execute<'a>(
        self,
        admin: &'a Admin,
        monitor: &'a mut dyn Monitor,
    ) -> BoxFuture<'a, Result<ReplayReport, Failure>> {
        Box::pin(async move {
            let Self { plan, is_stored, mut report } = self;
            report.outcome()?;
            let execution = Execution::new(admin, &report.name, plan, is_stored);
            report.incomplete = Box::pin(execution.run(monitor)).await?;
            report.executed = true;
            Ok(report)
        })
    }

    /// Ends the unfinished replay of `name` where it is, and resumes what it has paused.
    pub fn abandon<'a>(admin: &'a Admin, name: &'a str) -> BoxFuture<'a, Result<String, Failure>> {
        Box::pin(async move {
            let Some(plan) = Pipes::of(admin).state().await?.replays.remove(name) else {
                return Ok(format!("{name} has no unfinished replay"));
            };
            let effect = match plan.steps_done {
                0 => "it had changed no record",
                _ => "its outputs can have both versions of the range, until you replay that again",
            };
            Execution::new(admin, name, plan, true).release().await?;
            Ok(format!("abandoned the replay of {name}; {effect}"))
        })
    }
}

impl ReplayRequest {
    fn range(&self, admin: &Admin) -> Result<Option<TimeRange>, Failure> {
        let now = time_spec::now(admin.client().env().clock.wall_ms());
        let parse = |text: &String| TimeSpec::parse(text, &now).map(|it| it.ms);
        let until_ms = self.until.as_ref().map(parse).transpose()?;
        let Some(since_ms) = self.since.as_ref().map(parse).transpose()? else { return Ok(None) };
        if until_ms.is_some_and(|until| until <= since_ms) {
            return Err(Failure::usage("--until must be later than --since"));
        }
        Ok(Some(TimeRange { since_ms, until_ms }))
    }
}
