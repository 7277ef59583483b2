//! Checks the definitions of a replay's stages and the configs of their topics.

use std::time::Duration;

use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_pipes::Transform;
use keld_pipes::replay::{ReplayStage, StageRole};
use keld_types::TopicName;

use super::{REPLACING_SINKS, Walk, view_inputs};
use crate::cluster::health::views::visible_views;
use crate::command_error::{Failure, Outcome};
use crate::flow::Relation;
use crate::pipes::overall_state;
use crate::polling::Polling;
use crate::replay::positions::POLL_INTERVAL;
use crate::replay::report::resume_hint;
use crate::topics::check_idle;
use crate::topics::erase::{erasure_status, rebuild_effect};

/// How long a view that has just been started or rebuilt may be without a server's report.
const VIEW_START_TIMEOUT: Duration = Duration::from_secs(15);

const ORDINARY_REBUILD: &str =
    "correct it with CREATE OR REPLACE and ALTER STREAM … REBUILD instead";

async fn is_running(admin: &Admin, view: &str) -> Result<bool, Failure> {
    let polling = Polling::growing(admin, POLL_INTERVAL).within(VIEW_START_TIMEOUT);
    loop {
        let views = visible_views(admin).await?.unwrap_or_default();
        let is_running = views.get(view).is_some_and(|it| it.0.has_working_server);
        if is_running || !polling.wait().await {
            return Ok(is_running);
        }
    }
}

impl Walk<'_> {
    /// Checks one of `stages`. The first one `is_root`.
    pub(super) async fn check(
        &mut self,
        stage: &ReplayStage,
        is_root: bool,
        stages: &[ReplayStage],
    ) -> Outcome {
        let label = stage.label();
        for (name, plan) in &self.state.replays {
            let is_shared = |it: &ReplayStage| {
                it.label() == label || stage.inputs.iter().any(|topic| it.outputs.contains(topic))
            };
            if plan.stages.iter().any(is_shared) {
                let reason = format!("the unfinished replay of {name} concerns {label}");
                self.findings.refuse(reason, resume_hint(name));
            }
        }

        let (consumed, looked_up) = match stage.is_pipe() {
            true => self.check_pipe(stage),
            false => self.check_view(stage, is_root).await?,
        };
        if let Some(other) = consumed.iter().find(|it| !stage.inputs.contains(it))
            && !stage.outputs.is_empty()
        {
            self.findings.refuse(
                format!(
                    "{label} also reads {other}, and its output does not show which input a \
                     record is from"
                ),
                "give each input a pipe or a stream of its own, with its own output",
            );
        }
        for table in looked_up {
            let writes = |it: &ReplayStage| {
                it.outputs.contains(&table) || it.role == StageRole::View && it.name == table
            };
            if stages.iter().any(writes) {
                let reason = format!("{label} looks rows up in {table}, which this replay changes");
                self.findings.refuse(reason, "correct that table in another way first");
            } else {
                let reason = format!(
                    "{label} would use the rows that {table} has now, not those it had then"
                );
                self.findings.warn(format!("lookup:{}", stage.name), reason);
            }
        }

        for topic in &stage.outputs {
            self.check_writers(stage, topic, stages);
            self.check_bystanders(topic, stages, "reads the corrected records as new ones");
        }
        if stage.role == StageRole::View {
            self.check_bystanders(&stage.name, stages, "reads the corrected rows as updates");
        }
        if let Some(topic) = &stage.dead_letters
            && let Some((reader, _)) =
                self.graph.readers_of(topic).find(|it| ["pipe", "view"].contains(&it.0.kind))
        {
            let reason = format!(
                "{} {} keeps the old dead letters of {topic}, and gets the new ones too",
                reader.kind, reader.name
            );
            self.findings.warn(format!("letters:{topic}"), reason);
        }
        for topic in stage.outputs.iter().chain(&stage.dead_letters) {
            if self.topics.contains(topic) {
                self.check_erasable(topic, stage.outputs.contains(topic)).await?;
            }
        }
        Ok(())
    }

    /// Returns the topics that the pipe consumes, and those in which it looks values up.
    fn check_pipe(&mut self, stage: &ReplayStage) -> (Vec<String>, Vec<String>) {
        let (name, Some(pipe)) = (&stage.name, self.pipes.get(&stage.name)) else {
            return Default::default();
        };
        let (state, problem) = overall_state(&self.state, name);
        let takes_part =
            stage.role == StageRole::Copier || REPLACING_SINKS.contains(&pipe.kind().name);
        if takes_part && ["paused", "failed"].contains(&state) {
            let reason = format!("pipe {name} is {state}: {problem}");
            self.findings
                .refuse(reason.trim_end_matches([':', ' ']), "every pipe of a replay must run");
        }

        let own = self.routes.iter().filter(|it| it.pipe.name == *name);
        let has_step =
            |test: fn(&Transform) -> bool| own.clone().any(|it| it.pipe.steps.iter().any(test));
        if stage.role == StageRole::Copier && has_step(Transform::is_parse) {
            self.findings.refuse(
                format!(
                    "pipe {name} has or had a `parse` step, which changes timestamps, so a \
                     time range does not identify its output"
                ),
                "write to a new topic instead, for which the pipe starts over",
            );
        }
        let is_fixed = |setting| {
            let place = pipe.options().text(setting);
            !place.is_empty() && !place.contains("{topic}")
        };
        let is_routed = pipe.kind().name == "opensearch" && has_step(|it| it.topic().is_some());
        let is_merged = pipe.consumed_topics().count() > 1
            && (is_fixed("table") && pipe.kind().name == "postgres"
                || is_fixed("index") && pipe.options().text("id") == "key");
        if is_routed || is_merged {
            self.findings.refuse(
                format!(
                    "pipe {name} does not keep the rows of each input topic in one place of \
                     their own"
                ),
                "give each topic its own table or index, without `route`",
            );
        }

        let lookups = pipe.lookup_topics().filter(|_| takes_part).map(str::to_owned).collect();
        (pipe.consumed_topics().map(str::to_owned).collect(), lookups)
    }

    /// Like [`Self::check_pipe`].
    async fn check_view(
        &mut self,
        stage: &ReplayStage,
        is_root: bool,
    ) -> Result<(Vec<String>, Vec<String>), Failure> {
        let (label, Some(view)) = (stage.label(), self.views.get(&stage.name)) else {
            return Ok(Default::default());
        };
        let is_busy = ["rebuild", "replacement", "paused_by"].iter().any(|it| !view[*it].is_null());
        if is_busy || !is_running(self.admin, &stage.name).await? {
            self.findings.refuse(
                format!("{label} is not running"),
                "`keld sql 'show views'` shows its state",
            );
        }
        if stage.role == StageRole::View {
            if let Some(effect) = rebuild_effect(self.admin, view).await? {
                self.findings.warn(
                    format!("view:{}", stage.name),
                    format!("{label} must be rebuilt, but {effect}"),
                );
            }
            return Ok(Default::default());
        }

        let has_state = view["repartition_topics"].as_array().is_none_or(|it| !it.is_empty());
        if has_state || !view["corrections"].is_null() || !view["time_field"].is_null() {
            let reason = format!(
                "{label} has state or an event time of its own, so it would take the \
                 corrected records for late ones"
            );
            self.findings.refuse(
                reason,
                if is_root { ORDINARY_REBUILD } else { "drop it, and create it again afterwards" },
            );
        }
        let query = view["query"].as_str().unwrap_or_default().to_lowercase();
        if query.split(|it: char| !it.is_alphanumeric() && it != '_').any(|word| word == "_time") {
            let reason = format!(
                "{label} names _time, and a time range does not identify its output if it \
                 changes that"
            );
            self.findings.warn(format!("time:{}", stage.name), reason);
        }
        if is_root && self.range.until_ms.is_some() {
            let reason = format!(
                "{label} is replayed by moving its offsets back, so it cannot stop at --until"
            );
            self.findings.refuse(reason, "omit --until");
        }
        Ok(view_inputs(view))
    }

    /// The old output is found by its timestamps alone, so `topic` must have no other records.
    fn check_writers(&mut self, stage: &ReplayStage, topic: &str, stages: &[ReplayStage]) {
        for writer in self.graph.inputs_of(("topic", topic)) {
            let is_own = |it: &ReplayStage| {
                it.name == writer.name
                    && it.is_pipe() == (writer.kind == "pipe")
                    && it.outputs.contains(topic)
            };
            if !stages.iter().any(is_own) {
                self.findings.refuse(
                    format!(
                        "{} {} also writes {topic}, and its records would be erased",
                        writer.kind, writer.name
                    ),
                    "give each writer a topic of its own",
                );
            }
        }

        let former = self.routes.iter().filter(|it| it.is_former && it.targets().contains(topic));
        for route in former {
            let is_replayed = |input: &str| {
                let own = stages.iter().filter(|it| it.outputs.contains(topic));
                own.flat_map(|it| &it.inputs)
                    .any(|it| route.names(input, true).contains(it.as_str()))
            };
            if let Some(input) = route.pipe.consumed_topics().find(|it| !is_replayed(it)) {
                let reason = format!(
                    "pipe {} has earlier copied {input} to {topic}, and {} would not write \
                     those records of the range again",
                    route.pipe.name,
                    stage.label()
                );
                self.findings.warn(format!("writer:{topic}"), reason);
            }
        }
    }

    /// Notes the readers of `topic` that are no stages, and for which a replay does `action`.
    fn check_bystanders(&mut self, topic: &str, stages: &[ReplayStage], action: &'static str) {
        for (reader, relation) in self.graph.readers_of(topic) {
            let is_pipe = reader.kind == "pipe";
            let is_stage = |it: &ReplayStage| it.name == reader.name && it.is_pipe() == is_pipe;
            if reader.kind != "group" && stages.iter().any(is_stage) {
                continue;
            }

            let object = format!("{} {}", reader.kind, reader.name);
            let is_stream = reader.kind == "view"
                && self.views.get(&reader.name).is_some_and(|it| it["is_materialized"] != true);
            if relation == Relation::Lookup || is_stream {
                let reason = format!(
                    "{object} has looked rows up in {topic}, and its output keeps the old values"
                );
                self.findings.warn(format!("lookup:{}", reader.name), reason);
            } else {
                self.findings.bystanders.insert(object, action);
            }
        }
    }

    async fn check_erasable(&mut self, topic: &str, gets_old_records: bool) -> Outcome {
        check_idle(self.admin, &[TopicName::new(topic)]).await?;
        if erasure_status(self.admin, topic).await?.has_bucket {
            let reason = "an erasure also removes the earlier backup copies of its topic from the \
                 bucket, and the records below the log start";
            self.findings.warn("backups".to_owned(), reason.to_owned());
        }
        if !gets_old_records {
            return Ok(());
        }

        let resource = ConfigResource::new(ConfigResourceType::Topic, topic);
        let age_ms = self.admin.client().env().clock.wall_ms().saturating_sub(self.range.since_ms);
        for entries in self.admin.describe_configs(&[resource], false, false).await?.into_values() {
            for entry in entries? {
                let value = entry.value.unwrap_or_default();
                let is_obstacle = match entry.name.as_str() {
                    "message.timestamp.type" => value == "LogAppendTime",
                    "message.timestamp.before.max.ms" => {
                        value.parse().is_ok_and(|ms: i64| ms < age_ms)
                    }
                    _ => false,
                };
                if is_obstacle {
                    self.findings.refuse(
                        format!(
                            "{topic} has {}={value}, so it does not keep the timestamps of \
                             its input",
                            entry.name
                        ),
                        "a replay needs topics that take their input's timestamps",
                    );
                }
            }
        }
        Ok(())
    }
}
