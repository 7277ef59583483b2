//! Runs the steps of a replay, and stores its plan after each (`docs/design/replay.md#steps`).
//!
//! Every step can be repeated, so a command that is killed continues at the stored one.

use std::collections::BTreeMap;

use keld_client::{Admin, GroupOffset, OffsetSpec};
use keld_connect::LetterOrigin;
use keld_connect::replay::TimeOrderedScan;
use keld_pipes::Change;
use keld_pipes::replay::{ReplayPlan, ReplayStage, ReplayTask, StageRole};
use keld_record::Header;
use keld_types::{GroupId, Offset, TopicName};
use serde_json::{Value, json};

use super::positions::{self, await_processed, await_stopped};
use super::report::{Findings, pipe_failure, resume_command, resume_hint};
use super::{comparison, tasks};
use crate::command_error::{Failure, Outcome};
use crate::gaps::Gaps;
use crate::pipes::Pipes;
use crate::progress_reporter::Monitor;
use crate::sql_definitions::{change_view, read_views};
use crate::text_formatting::plural;
use crate::topics::erase::{ReplacedRecords, await_rebuilt};

/// One step. A number is the index of a stage.
#[derive(Clone, Debug)]
enum Step {
    /// Pauses the first stage, the sinks and the views, reads the cut, and checks the records
    /// again.
    Hold,
    /// Has the first stage, a pipe, process the range again.
    Rewrite,
    /// Moves the offsets of the first stage, a stream, back.
    Rewind,
    /// Waits until a stage has processed the corrected records.
    Await(usize),
    /// Has a sink take back the old records.
    Retract(usize),
    Erase(String),
    EraseLetters(usize),
    Rebuild(usize),
}

/// A plan that one command works on.
pub(super) struct Execution<'a> {
    admin: &'a Admin,
    name: &'a str,
    plan: ReplayPlan,
    is_stored: bool,
}

/// The steps depend only on the stages, so they are the same after an interruption.
fn steps(plan: &ReplayPlan) -> Vec<Step> {
    let mut steps = vec![Step::Hold];
    let stages = || plan.stages.iter().enumerate();
    for (index, stage) in stages() {
        match (index, stage.role) {
            (0, StageRole::Stream) => steps.extend([Step::Rewind, Step::Await(0)]),
            (0, _) => steps.push(Step::Rewrite),
            (_, StageRole::Copier | StageRole::Stream) => steps.push(Step::Await(index)),
            (_, StageRole::Sink) => steps.push(Step::Retract(index)),
            (_, StageRole::View) => {}
        }
    }

    // The sinks have needed the old records, and the views must not see them.
    for (index, stage) in stages() {
        steps.extend(stage.outputs.iter().cloned().map(Step::Erase));
        steps.extend(stage.dead_letters.as_ref().map(|_| Step::EraseLetters(index)));
    }
    steps.extend(stages().filter(|it| it.1.role == StageRole::View).map(|it| Step::Rebuild(it.0)));
    let sinks = stages().skip(1).filter(|it| it.1.role == StageRole::Sink);
    steps.extend(sinks.map(|it| Step::Await(it.0)));
    steps
}

pub(super) fn step_count(plan: &ReplayPlan) -> usize {
    steps(plan).len()
}

impl<'a> Execution<'a> {
    pub(super) fn new(admin: &'a Admin, name: &'a str, plan: ReplayPlan, is_stored: bool) -> Self {
        Self { admin, name, plan, is_stored }
    }

    /// Returns the corrected records that sinks have rejected.
    pub(super) async fn run(mut self, monitor: &mut dyn Monitor) -> Result<Gaps, Failure> {
        // The user may have resumed a pipe that has not got its task, and so moved it past the cut.
        let state = Pipes::of(self.admin).state().await?;
        if self.plan.steps_done == 1
            && self.plan.stages.first().is_some_and(ReplayStage::is_pipe)
            && tasks::request_of(&state, self.name, &self.plan.scope.id).is_none()
        {
            self.plan.steps_done = 0;
        }
        // This also stops another command that works on the plan, at its next step.
        self.store().await?;

        let steps = steps(&self.plan);
        while let Some(step) = steps.get(self.plan.steps_done) {
            let number = self.plan.steps_done + 1;
            monitor.note(&format!("step {number} of {}: {}", steps.len(), self.describe(step)));
            match Box::pin(self.run_step(step, monitor)).await {
                Ok(()) => self.plan.steps_done = number,
                Err(failure) if matches!(step, Step::Hold) => {
                    self.release().await?;
                    return Err(failure);
                }
                Err(failure) => {
                    let message =
                        format!("the replay has stopped in step {number}: {}", failure.message());
                    return Err(Failure::failed(message).with_hint(resume_hint(self.name)));
                }
            }
            self.store().await?;
        }

        let mut gaps = self.rejections().await?;
        if self.definition().await? != self.plan.definition {
            gaps.add(
                format!("{} has changed since the replay began, so the range may have the output of its earlier definition", self.name),
                "replay the range again".to_owned(),
            );
        }
        self.replace_stored(None).await?;
        Ok(gaps)
    }

    /// A checksum of the first stage's current definition. The plan stores it, so it must be the
    /// same in every build.
    async fn definition(&self) -> Result<u64, Failure> {
        let definition = if self.plan.stages[0].is_pipe() {
            let state = Pipes::of(self.admin).state().await?;
            json!(state.pipes.get(self.name).map(|it| &it.settings))
        } else {
            json!(read_views(self.admin).await?.get(self.name).map(|it| &it["revision"]))
        };
        Ok(crc_fast::crc32_iso_hdlc(definition.to_string().as_bytes()).into())
    }

    /// Ends the tasks, resumes the stages and removes the plan.
    pub(super) async fn release(&mut self) -> Outcome {
        self.store().await?;
        let state = Pipes::of(self.admin).state().await?;
        for stage in &self.plan.stages {
            let request = tasks::request_of(&state, &stage.name, &self.plan.scope.id);
            if let Some(request) =
                request.filter(|it| it.is_pending && state.pipes.contains_key(&stage.name))
            {
                tasks::cancel(self.admin, &stage.name, request.clone()).await?;
            }
            if request.is_some() {
                tasks::forget_progress(self.admin, stage).await?;
            }
        }
        for stage in &self.held_stages() {
            if !stage.is_pipe() || state.pipes.contains_key(&stage.name) {
                self.set_paused(stage, false).await?;
            }
        }
        self.replace_stored(None).await
    }

    async fn store(&mut self) -> Outcome {
        let revision = self.plan.revision + 1;
        self.replace_stored(Some(ReplayPlan { revision, ..self.plan.clone() })).await?;
        self.plan.revision = revision;
        self.is_stored = true;
        Ok(())
    }

    async fn replace_stored(&self, plan: Option<ReplayPlan>) -> Outcome {
        let former = self.is_stored.then(|| (self.plan.scope.id.clone(), self.plan.revision));
        let change =
            Change::Replay { name: self.name.to_owned(), former, plan: plan.map(Box::new) };
        if Pipes::of(self.admin).change(change).await? {
            return Ok(());
        }
        Err(Failure::failed(format!("another command has taken over the replay of {}", self.name))
            .with_hint(resume_hint(self.name)))
    }

    fn describe(&self, step: &Step) -> String {
        let label = |index: &usize| self.plan.stages[*index].label();
        match step {
            Step::Hold => format!("pausing {}, and checking the records again", label(&0)),
            Step::Rewrite => format!("{} processes the range again", label(&0)),
            Step::Rewind => format!("moving the offsets of {} back", label(&0)),
            Step::Await(index) => format!("{} writes the corrected records", label(index)),
            Step::Retract(index) => format!("{} deletes its old rows", label(index)),
            Step::Erase(topic) => format!("erasing the old records of {topic}"),
            Step::EraseLetters(index) => {
                format!("erasing the old dead letters of {}", label(index))
            }
            Step::Rebuild(index) => format!("rebuilding {}", label(index)),
        }
    }

    async fn run_step(&mut self, step: &Step, monitor: &mut dyn Monitor) -> Outcome {
        if let Step::Hold = step {
            return Box::pin(self.hold(monitor)).await;
        }
        self.check_topic_ids().await?;

        let Self { admin, plan: ReplayPlan { scope, stages, .. }, .. } = &*self;
        let replaced = |topic: &String, letters_of| ReplacedRecords {
            scope: scope.clone(),
            topic: TopicName::new(topic.as_str()),
            letters_of,
        };
        match step {
            Step::Hold => Ok(()),
            Step::Rewrite => {
                tasks::run(admin, &stages[0], scope, ReplayTask::Rewrite, monitor).await
            }
            Step::Rewind => self.rewind(&stages[0]).await,
            // The output of a stage that was deleted since cannot be corrected any more.
            Step::Await(index) | Step::Retract(index) | Step::Rebuild(index)
                if stages[*index].outputs.is_empty() && !self.exists(&stages[*index]).await? =>
            {
                monitor.note(&format!("note: {} no longer exists", stages[*index].label()));
                Ok(())
            }
            Step::Await(index) => {
                if *index == 0 {
                    self.set_paused(&stages[0], false).await?;
                }
                await_processed(admin, &stages[*index], scope.range, monitor).await
            }
            Step::Retract(index) => {
                tasks::run(admin, &stages[*index], scope, ReplayTask::Retract, monitor).await
            }
            Step::Erase(topic) if !scope.offsets.contains_key(topic) => Ok(()),
            Step::Erase(topic) => replaced(topic, None).erase(admin, monitor).await,
            Step::EraseLetters(index) => {
                let ReplayStage { name, dead_letters, .. } = &stages[*index];
                match dead_letters.as_ref().filter(|it| scope.offsets.contains_key(*it)) {
                    Some(topic) => replaced(topic, Some(name.clone())).erase(admin, monitor).await,
                    None => Ok(()),
                }
            }
            Step::Rebuild(index) => {
                // In one write, so that the view never counts both versions of a record.
                let name = &stages[*index].name;
                if self.is_paused_view(name).await? {
                    let rebuild = |view: &mut Value| {
                        view["paused_by"] = Value::Null;
                        view["rebuild"] = format!("{} was replayed", self.name).into();
                    };
                    change_view(admin, name, rebuild).await?;
                }
                await_rebuilt(admin, name).await
            }
        }
    }

    /// The stages that must not see a corrected record before their own step.
    fn held_stages(&self) -> Vec<ReplayStage> {
        let stages = self.plan.stages.iter().enumerate();
        stages
            .filter(|(index, it)| *index == 0 || it.outputs.is_empty())
            .map(|(_, it)| it.clone())
            .collect()
    }

    async fn hold(&mut self, monitor: &mut dyn Monitor) -> Outcome {
        let (admin, range) = (self.admin, self.plan.scope.range);
        let root = self.plan.stages[0].clone();
        let mut consumers = self.plan.stages.clone();
        consumers.retain(|it| it.role != StageRole::View);

        // An interrupted attempt can have paused some.
        for stage in &self.held_stages() {
            self.set_paused(stage, false).await?;
        }
        // The backlog goes first, to keep the pause short.
        for stage in &consumers {
            await_processed(admin, stage, range, monitor).await?;
        }

        // Each pause follows a write of the plan, which fails if another command has taken over.
        self.store().await?;
        self.set_paused(&root, true).await?;
        loop {
            await_stopped(admin, &root).await?;
            let committed = positions::committed(admin, &root).await?;
            for stage in &consumers[1..] {
                await_processed(admin, stage, range, monitor).await?;
            }
            positions::read_cut(admin, &mut self.plan, Some(&committed)).await?;

            // A node that was starting the pipe may have seen its pause late.
            await_stopped(admin, &root).await?;
            if positions::committed(admin, &root).await? == committed {
                break;
            }
        }

        self.plan.definition = self.definition().await?;
        let mut findings = Findings::new(&self.plan.accepted);
        Box::pin(comparison::check(admin, &self.plan, &mut findings, monitor)).await?;
        findings.outcome(self.name)?;

        self.store().await?;
        for stage in &self.held_stages()[1..] {
            self.set_paused(stage, true).await?;
        }
        for stage in &self.held_stages()[1..] {
            await_stopped(admin, stage).await?;
        }
        Ok(())
    }

    async fn exists(&self, stage: &ReplayStage) -> Result<bool, Failure> {
        Ok(match stage.is_pipe() {
            true => Pipes::of(self.admin).state().await?.pipes.contains_key(&stage.name),
            false => read_views(self.admin).await?.contains_key(&stage.name),
        })
    }

    async fn is_paused_view(&self, name: &str) -> Result<bool, Failure> {
        let views = read_views(self.admin).await?;
        Ok(views.get(name).is_some_and(|it| it["paused_by"] == resume_command(self.name)))
    }

    async fn set_paused(&self, stage: &ReplayStage, is_paused: bool) -> Outcome {
        let name = stage.name.clone();
        if stage.is_pipe() {
            let change = if is_paused { Change::Pause(name) } else { Change::Resume(name) };
            return Pipes::of(self.admin).change(change).await.map(drop);
        }

        if self.is_paused_view(&name).await? != is_paused {
            let command = Value::from(is_paused.then(|| resume_command(self.name)));
            change_view(self.admin, &name, |view| view["paused_by"] = command).await?;
        }
        Ok(())
    }

    async fn rewind(&self, stream: &ReplayStage) -> Outcome {
        if !self.is_paused_view(&stream.name).await? {
            return Err(Failure::failed(format!("{} is no longer paused", stream.label())));
        }

        let mut offsets = positions::committed(self.admin, stream).await?;
        for (at, offset) in &mut offsets {
            let ranges = self.plan.scope.offsets.get(at.topic.as_str());
            if let Some(range) =
                ranges.and_then(|it| it.get(&at.partition.get())).filter(|it| !it.is_empty())
            {
                *offset = GroupOffset::new(Offset::new(range.start), offset.metadata.as_str());
            }
        }
        if !offsets.is_empty() {
            let group = GroupId::new(stream.group.as_str());
            for altered in self.admin.alter_group_offsets(&group, &offsets).await?.into_values() {
                altered?;
            }
        }
        Ok(())
    }

    async fn check_topic_ids(&self) -> Outcome {
        for (topic, id) in &self.plan.topic_ids {
            if positions::describe(self.admin, topic).await?.is_none_or(|it| it.0 != *id) {
                return Err(Failure::failed(format!(
                    "topic {topic} was deleted or renamed since it began"
                )));
            }
        }
        Ok(())
    }

    /// Counts the corrected records that each sink's destination has rejected.
    async fn rejections(&self) -> Result<Gaps, Failure> {
        let mut gaps = Gaps::default();
        let scope = &self.plan.scope;
        for stage in &self.plan.stages {
            let (StageRole::Sink, Some(topic)) = (stage.role, &stage.dead_letters) else {
                continue;
            };
            let Some((_, partitions)) = positions::describe(self.admin, topic).await? else {
                continue;
            };
            let ends = positions::offsets(self.admin, &partitions, OffsetSpec::Latest).await?;
            let cut = |index| scope.offsets.get(topic)?.get(&index).map(|it| it.end);
            let new = ends.into_iter().map(|(index, end)| (index, cut(index).unwrap_or(-1)..end));
            let ranges = BTreeMap::from([(topic.clone(), new.collect())]);

            let mut count = 0_u64;
            let mut scan =
                TimeOrderedScan::open(self.admin.client(), &ranges).await.map_err(pipe_failure)?;
            while let Some(record) = scan.next().await.map_err(pipe_failure)? {
                let headers =
                    record.item.headers.into_iter().map(|(key, value)| Header { key, value });
                let headers: Vec<Header> = headers.collect();
                count += u64::from(LetterOrigin::of_headers(&headers).is_some_and(|it| {
                    it.pipe == stage.name
                        && it.is_rejected_by_sink
                        && it.timestamp_ms.is_some_and(|ms| scope.range.contains(ms))
                }));
            }
            if count > 0 {
                gaps.add(
                    format!(
                        "the destination of pipe {} has rejected {}, whose old rows may remain",
                        stage.name,
                        plural(count, "corrected record")
                    ),
                    format!("correct the cause, and run `keld topic redrive {topic} --execute`"),
                );
            }
        }
        Ok(gaps)
    }
}
