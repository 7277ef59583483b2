//! The preview and the result of a replay.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::Admin;
use keld_connect::PipeError;
use keld_pipes::replay::{ReplayPlan, StageRole};
use serde::Serialize;

use crate::command_error::{Failure, Outcome};
use crate::gaps::Gaps;
use crate::text_formatting::shell_quote;
use crate::time_spec;

/// The actions of a replay, or the reasons why it is refused.
#[derive(Clone, Debug, Serialize)]
pub struct ReplayReport {
    /// The corrected pipe or stream.
    pub name: String,
    /// The time range, as text.
    pub range: String,
    /// Whether the replay has run to its end.
    pub executed: bool,
    /// The objects that it affects, each after those that feed it.
    pub objects: Vec<ReplayedObject>,
    /// Some of the records that differ: the topic, `-` for an old or `+` for a new one, and the
    /// value.
    pub samples: Vec<String>,
    /// The reasons why it must not run.
    pub obstacles: Vec<Obstacle>,
    /// The accepted risks, and the state of an unfinished replay.
    pub notes: Vec<String>,
    /// The corrected records that a destination has rejected.
    #[serde(skip_serializing_if = "Gaps::is_empty")]
    pub incomplete: Gaps,
}

/// One object of the flow graph. A count that is `None` is unknown, or does not apply.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ReplayedObject {
    /// Its kind and name.
    pub object: String,
    /// The action of the replay on this object.
    pub action: &'static str,
    /// The records that a topic has in the range now, or that a corrected pipe reads again.
    pub records: Option<u64>,
    /// The records that get another key or value.
    pub changed: Option<u64>,
    /// The records that the topic lacks now.
    pub added: Option<u64>,
    /// The records that no corrected one replaces.
    pub removed: Option<u64>,
}

/// A reason why the result of a replay would be wrong, or may be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Obstacle {
    /// The value for `--accept`, if only the user can judge the risk.
    pub id: Option<String>,
    /// The reason.
    pub reason: String,
    /// The user's next step.
    pub next: String,
}

/// The results of the checks so far.
#[derive(Debug)]
pub(super) struct Findings {
    accepted: BTreeSet<String>,
    obstacles: Vec<Obstacle>,
    notes: Vec<String>,
    /// The counts, by the kind and name of their object.
    pub(super) counts: BTreeMap<String, ReplayedObject>,
    /// The readers that are no stages, each with what it gets.
    pub(super) bystanders: BTreeMap<String, &'static str>,
    pub(super) samples: Vec<String>,
}

impl Findings {
    pub(super) fn new(accepted: &BTreeSet<String>) -> Self {
        Self {
            accepted: accepted.clone(),
            obstacles: Vec::new(),
            notes: Vec::new(),
            counts: BTreeMap::new(),
            bystanders: BTreeMap::new(),
            samples: Vec::new(),
        }
    }

    /// Notes that the result would be wrong.
    pub(super) fn refuse(&mut self, reason: impl Into<String>, next: impl Into<String>) {
        self.add(Obstacle { id: None, reason: reason.into(), next: next.into() });
    }

    /// Notes a risk, which stops the replay unless the user has accepted `id`.
    pub(super) fn warn(&mut self, id: String, reason: String) {
        if self.accepted.contains(&id) {
            let note = format!("accepted {id}: {reason}");
            self.notes.extend((!self.notes.contains(&note)).then_some(note));
        } else {
            let next = format!("if that is acceptable, add --accept {}", shell_quote(&id));
            self.add(Obstacle { id: Some(id), reason, next });
        }
    }

    fn add(&mut self, obstacle: Obstacle) {
        self.obstacles.extend((!self.obstacles.contains(&obstacle)).then_some(obstacle));
    }

    /// Whether there is an obstacle that the user cannot accept.
    pub(super) fn has_refusal(&self) -> bool {
        self.obstacles.iter().any(|it| it.id.is_none())
    }

    pub(super) fn outcome(&self, name: &str) -> Outcome {
        refusal(name, &self.obstacles)
    }
}

impl ReplayReport {
    pub(super) fn new(admin: &Admin, name: &str, plan: &ReplayPlan, findings: Findings) -> Self {
        let Findings { obstacles, notes, mut counts, bystanders, samples, .. } = findings;
        let mut objects: Vec<ReplayedObject> = Vec::new();
        let mut add = |object: String, action| {
            if objects.iter().all(|it| it.object != object) {
                let counts = counts.remove(&object).unwrap_or_default();
                objects.push(ReplayedObject { object, action, ..counts });
            }
        };
        for (index, stage) in plan.stages.iter().enumerate() {
            let action = match stage.role {
                StageRole::Sink if index == 0 => "process again, replace rows",
                _ if index == 0 => "process again",
                StageRole::Copier | StageRole::Stream => "pass the corrected records on",
                StageRole::Sink => "replace rows",
                StageRole::View => "rebuild",
            };
            add(stage.label(), action);
            stage.outputs.iter().for_each(|it| add(format!("topic {it}"), "replace records"));
        }
        bystanders.into_iter().for_each(|(object, action)| add(object, action));

        let now = time_spec::now(admin.client().env().clock.wall_ms());
        let range = plan.scope.range;
        let until =
            range.until_ms.map_or_else(|| "now".to_owned(), |it| time_spec::shown(it, &now));
        Self {
            name: name.to_owned(),
            range: format!("from {} until {until}", time_spec::shown(range.since_ms, &now)),
            executed: false,
            objects,
            samples,
            obstacles,
            notes,
            incomplete: Gaps::default(),
        }
    }

    /// Fails if the replay has an obstacle, or has left rows uncorrected.
    pub fn outcome(&self) -> Outcome {
        refusal(&self.name, &self.obstacles)?;
        self.incomplete.outcome()
    }
}

fn refusal(name: &str, obstacles: &[Obstacle]) -> Outcome {
    if obstacles.is_empty() {
        return Ok(());
    }
    let reasons: Vec<&str> = obstacles.iter().map(|it| it.reason.as_str()).collect();
    let mut steps: Vec<&str> = obstacles.iter().map(|it| it.next.as_str()).collect();
    let mut seen = BTreeSet::new();
    steps.retain(|it| seen.insert(*it));
    let message =
        format!("cannot replay {name}, so nothing was changed:\n  {}", reasons.join("\n  "));
    Err(Failure::failed(message).with_hint(steps.join("\nhint: ")))
}

/// The command that continues the replay of `name`.
pub(super) fn resume_command(name: &str) -> String {
    format!("keld replay {} --execute", shell_quote(name))
}

pub(super) fn resume_hint(name: &str) -> String {
    format!("`{}` continues it; --abandon instead of --execute ends it", resume_command(name))
}

pub(super) fn pipe_failure(error: PipeError) -> Failure {
    Failure::failed(error.to_string())
}
