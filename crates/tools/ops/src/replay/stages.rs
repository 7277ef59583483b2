//! Walks the flow graph from the corrected pipe or stream, and orders the stages on the way.

mod checks;

use std::collections::{BTreeMap, BTreeSet};

use keld_client::Admin;
use keld_connect::KINDS;
use keld_definitions::PIPE_ID_PREFIX;
use keld_pipes::replay::{ReplayStage, RowIdentity, StageRole, TimeRange};
use keld_pipes::{Pipe, PipeDirection, PipeRoute, State, Transform};
use serde_json::Value;

use super::report::Findings;
use super::tasks;
use crate::command_error::{Failure, Outcome};
use crate::flow::{self, FlowGraph};
use crate::pipes::{Pipes, live_state};
use crate::sql_definitions::{inputs, read_views};
use crate::topic_visibility::may_miss_topics;
use crate::topics::pipe_routes;

/// The sinks that can take back what they have written.
const REPLACING_SINKS: [&str; 3] = ["postgres", "table", "opensearch"];

/// The definitions of a cluster, and the results of checking them.
struct Walk<'a> {
    admin: &'a Admin,
    range: TimeRange,
    graph: FlowGraph,
    state: State,
    /// With their patterns replaced by the topics that they match.
    pipes: BTreeMap<String, Pipe>,
    routes: Vec<PipeRoute>,
    views: BTreeMap<String, Value>,
    topics: BTreeSet<String>,
    findings: &'a mut Findings,
}

/// The stages of a replay of `name`, each after those that feed it.
pub(super) async fn find(
    admin: &Admin,
    name: &str,
    range: TimeRange,
    findings: &mut Findings,
) -> Result<Vec<ReplayStage>, Failure> {
    let mut walk = Box::pin(Walk::new(admin, range, findings)).await?;
    let mut stages = vec![walk.root(name)?];
    let mut next = 0;
    while let Some(stage) = stages.get(next) {
        for topic in stage.outputs.clone() {
            walk.add_readers(&topic, &mut stages);
        }
        next += 1;
    }

    let mut stages = walk.in_order(stages);
    for (index, stage) in stages.iter().enumerate() {
        Box::pin(walk.check(stage, index == 0, &stages)).await?;
    }
    if !walk.findings.has_refusal() {
        Box::pin(walk.inspect_sinks(&mut stages)).await?;
    }
    Ok(stages)
}

/// The topics that a view consumes, and those in which it looks rows up.
fn view_inputs(view: &Value) -> (Vec<String>, Vec<String>) {
    let is_consumed =
        |input: &&Value| view["is_materialized"] == true || input["rows"] == "records";
    let topics = |inputs: Vec<&Value>| {
        inputs.iter().filter_map(|it| it["topic"].as_str()).map(str::to_owned).collect()
    };
    let (consumed, looked_up) = inputs(view).into_iter().partition(is_consumed);
    (topics(consumed), topics(looked_up))
}

impl<'a> Walk<'a> {
    async fn new(
        admin: &'a Admin,
        range: TimeRange,
        findings: &'a mut Findings,
    ) -> Result<Self, Failure> {
        let graph = flow::read(admin, None).await?;
        let mut gaps = flow::dependencies(admin).await?.notes;
        gaps.extend(may_miss_topics(admin).await?.then(|| "ACLs may hide topics".to_owned()));
        if let Some(gap) = gaps.first() {
            return Err(Failure::failed(format!("a replay must know every reader, but {gap}"))
                .with_hint(
                    "run the command as an administrator, with the release of the brokers",
                ));
        }

        let state = live_state(&Pipes::of(admin), admin).await?;
        let topics: BTreeSet<String> =
            admin.list_topics(true).await?.iter().map(|it| it.name.to_string()).collect();
        let pipes = state.pipes.iter().filter_map(|(name, it)| it.parse(name, KINDS).ok());
        let pipes =
            pipes.map(|it| (it.name.clone(), it.with_topics(topics.iter().map(String::as_str))));
        let pipes = pipes.collect();
        Ok(Self {
            admin,
            range,
            graph,
            pipes,
            routes: Box::pin(pipe_routes::read(admin)).await?,
            views: read_views(admin).await?,
            state,
            topics,
            findings,
        })
    }

    fn root(&self, name: &str) -> Result<ReplayStage, Failure> {
        let refusal = |reason: String, next: &str| Err(Failure::failed(reason).with_hint(next));
        match (self.pipes.get(name), self.views.get(name)) {
            (Some(_), Some(_)) => refusal(
                format!("both a pipe and a SQL view are named {name}"),
                "give one of them another name",
            ),
            (None, None) => {
                refusal(format!("found no pipe or stream {name}"), "`keld flow` lists them")
            }
            (Some(Pipe { way: PipeDirection::In { .. }, .. }), _) => refusal(
                format!("pipe {name} is a source, so no topic has its input"),
                "move its transforms to a topic-to-topic pipe, whose later bugs can be replayed",
            ),
            (Some(pipe), _) => {
                Ok(self.pipe_stage(pipe, pipe.consumed_topics().map(str::to_owned).collect()))
            }
            (_, Some(view)) if view["is_materialized"] == true => refusal(
                format!("{name} is a materialized view, which needs no replay"),
                "CREATE OR REPLACE computes all its rows again with the corrected query",
            ),
            (_, Some(view)) => Ok(view_stage(name, view, view_inputs(view).0)),
        }
    }

    fn pipe_stage(&self, pipe: &Pipe, inputs: Vec<String>) -> ReplayStage {
        let mut outputs = pipe.event_topics(&self.state.classes);
        // The bug may have been a `route`. With another `to`, the pipe has started over.
        if let Some(target) = pipe.target_topic() {
            let own = self.routes.iter().filter(|it| it.pipe.name == pipe.name);
            for route in own.filter(|it| it.targets().contains(target)) {
                let routed = route.pipe.steps.iter().filter_map(Transform::topic);
                let names = routed.flat_map(|it| route.names(it, true));
                outputs.extend(names.filter(|it| self.topics.contains(*it)).map(str::to_owned));
            }
        }
        ReplayStage {
            name: pipe.name.clone(),
            role: if outputs.is_empty() { StageRole::Sink } else { StageRole::Copier },
            group: format!("{PIPE_ID_PREFIX}{}", pipe.name),
            inputs,
            outputs,
            dead_letters: Some(pipe.errors.clone()),
            identities: BTreeMap::new(),
        }
    }

    /// Adds the pipes and views that consume `topic` to `stages`.
    fn add_readers(&self, topic: &str, stages: &mut Vec<ReplayStage>) {
        let input = || vec![topic.to_owned()];
        let pipes = self.pipes.values().filter(|pipe| pipe.consumes(topic));
        let views =
            self.views.iter().filter(|(_, it)| view_inputs(it).0.iter().any(|it| it == topic));
        let pipes = pipes.map(|pipe| self.pipe_stage(pipe, input()));
        for reader in pipes.chain(views.map(|(name, view)| view_stage(name, view, input()))) {
            match stages.iter_mut().find(|it| it.label() == reader.label()) {
                Some(known) if known.inputs.iter().any(|it| it == topic) => {}
                Some(known) => known.inputs.push(topic.to_owned()),
                None => stages.push(reader),
            }
        }
    }

    fn in_order(&mut self, mut pending: Vec<ReplayStage>) -> Vec<ReplayStage> {
        let mut ordered = Vec::new();
        loop {
            let is_ready = |stage: &ReplayStage| {
                pending
                    .iter()
                    .all(|it| stage.inputs.iter().all(|topic| !it.outputs.contains(topic)))
            };
            match pending.iter().position(is_ready) {
                Some(index) => ordered.push(pending.remove(index)),
                None => break,
            }
        }
        if let Some(stage) = pending.first() {
            let reason = format!("the output of {} comes back to its input", stage.label());
            self.findings.refuse(reason, "remove the loop");
        }
        ordered
    }

    /// Asks the sinks how they find their rows. One that cannot delete them is no stage.
    async fn inspect_sinks(&mut self, stages: &mut Vec<ReplayStage>) -> Outcome {
        let can_replace = |it: &ReplayStage| {
            it.role == StageRole::Sink
                && self
                    .pipes
                    .get(&it.name)
                    .is_some_and(|it| REPLACING_SINKS.contains(&it.kind().name))
        };
        let sinks = stages.iter_mut().filter(|it| can_replace(it)).collect();
        tasks::inspect(self.admin, sinks).await?;

        for index in (0..stages.len()).rev() {
            let ReplayStage { name, role, inputs, identities, .. } = &stages[index];
            let is_stuck =
                |it: &&String| identities.get(*it).is_none_or(|it| *it == RowIdentity::Unremovable);
            let Some(topic) = inputs.iter().find(is_stuck).filter(|_| *role == StageRole::Sink)
            else {
                continue;
            };

            let reason = format!("pipe {name} cannot take back what it has written for {topic}");
            if index == 0 || !inputs.iter().all(|it| is_stuck(&it)) {
                self.findings.refuse(
                    reason,
                    "a sink needs a table with a primary key, an Iceberg table or an index",
                );
            } else {
                self.findings.warn(
                    format!("sink:{name}"),
                    format!("{reason}, and would write the corrected records too"),
                );
                self.findings
                    .bystanders
                    .insert(format!("pipe {name}"), "writes the corrected records too");
                stages.remove(index);
            }
        }
        Ok(())
    }
}

fn view_stage(name: &str, view: &Value, inputs: Vec<String>) -> ReplayStage {
    let is_stream = view["is_materialized"] != true;
    ReplayStage {
        name: name.to_owned(),
        role: if is_stream { StageRole::Stream } else { StageRole::View },
        group: view["application"].as_str().unwrap_or_default().to_owned(),
        inputs,
        outputs: BTreeSet::from_iter(is_stream.then(|| name.to_owned())),
        dead_letters: None,
        identities: BTreeMap::new(),
    }
}
