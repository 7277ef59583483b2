//! Checks whether a cluster can be rolled back to an older release, and says what to undo first.
//!
//! A resource that cannot be read is an obstacle too.

mod additions;
mod aiven;

use keld_client::{Admin, ConfigEntry, ConfigResource, ConfigResourceType};
use keld_config::edition::UserSettings;
use keld_config::{is_state_option, links_of};
use keld_connect::KINDS;
use keld_types::ErasureOption;
use serde::Serialize;
use serde_json::Value;

pub use self::additions::Release;
use crate::cluster::health::{self, Level};
use crate::command_error::{Failure, Outcome};
use crate::node_settings::{self, NodeSettings};
use crate::pipes::Pipes;
use crate::sql_definitions;

const PROXY_VARIABLE: &str = "KELD_HTTPS_PROXY";

/// Something to undo before a rollback.
#[derive(Debug, Serialize)]
pub struct Obstacle {
    /// The resource, such as `pipe shop`.
    pub resource: String,
    /// The setting or state that the older release cannot handle.
    pub what: String,
    /// The suggested fix.
    #[serde(rename = "do")]
    pub remedy: String,
}

/// The result of a rollback check.
#[derive(Debug, Serialize)]
pub struct RollbackReport {
    /// Whether there is no obstacle.
    pub ready: bool,
    /// The settings and states to undo.
    pub obstacles: Vec<Obstacle>,
    /// The checks that the operator must do, because no client can.
    pub unchecked: Vec<String>,
}

struct Checker<'a> {
    admin: &'a Admin,
    target: Release,
    obstacles: Vec<Obstacle>,
    unchecked: Vec<String>,
}

/// Checks the cluster for a rollback to `target`. Changes nothing.
pub async fn check(admin: &Admin, target: Release) -> Result<RollbackReport, Failure> {
    // An unreachable cluster is one error, not an obstacle for each part.
    admin.describe_cluster(false).await?;

    let mut checker = Checker { admin, target, obstacles: Vec::new(), unchecked: Vec::new() };
    let outcomes = [
        ("cluster", Box::pin(checker.health()).await),
        ("nodes", checker.nodes().await),
        ("links", checker.links().await),
        ("topics", checker.topics().await),
        ("pipes", checker.pipes().await),
        ("views", checker.views().await),
    ];
    for (resource, outcome) in outcomes {
        if let Err(failure) = outcome {
            checker.add_unknown(resource, failure.message());
        }
    }

    let Checker { obstacles, unchecked, .. } = checker;
    Ok(RollbackReport { ready: obstacles.is_empty(), obstacles, unchecked })
}

impl Checker<'_> {
    /// An older controller can elect a shorter log, and an older broker ignores a repair.
    async fn health(&mut self) -> Outcome {
        let report = health::check(self.admin, 0).await?;
        if report.partial {
            self.add_unknown("topics", "the ACLs hide some");
        }
        for finding in report.findings {
            if finding.level != Level::Note && finding.area.decides_health() {
                self.add("cluster", finding.what, &finding.remedy);
            }
        }
        Ok(())
    }

    async fn nodes(&mut self) -> Outcome {
        // No request shows a node's environment.
        if let Some(remedy) = self.target.remedy("environment", (PROXY_VARIABLE, "set")) {
            self.unchecked.push(format!("if a node has {PROXY_VARIABLE}, {remedy}"));
        }

        for (id, settings) in node_settings::read(self.admin).await? {
            let resource = format!("node {id}");
            match settings {
                NodeSettings::Known(settings) => {
                    for (name, value) in settings.iter().filter(|(_, value)| !value.is_empty()) {
                        self.setting(&resource, "node", (name, value));
                    }
                    for state in aiven::states(&settings) {
                        self.state(&resource, "node state", state);
                    }
                }
                NodeSettings::Controller => self.unchecked.push(format!(
                    "{resource} is a dedicated controller: run `keld edition expand` on its file"
                )),
                NodeSettings::Unknown(failure) => self.add_unknown(&resource, failure.message()),
            }
        }
        Ok(())
    }

    async fn links(&mut self) -> Outcome {
        for (link, options) in links_of(&node_settings::of_broker(self.admin, "").await?) {
            for (name, value) in &options {
                self.setting(&format!("link {link}"), "link", (name, value));
            }
        }
        Ok(())
    }

    async fn topics(&mut self) -> Outcome {
        let mut topics = Vec::new();
        for topic in self.admin.list_topics(true).await? {
            topics.push(ConfigResource::new(ConfigResourceType::Topic, topic.name.as_str()));
        }

        for (topic, entries) in self.admin.describe_configs(&topics, false, false).await? {
            let resource = format!("topic {}", topic.name);
            let entries = entries.map_err(|error| Failure::of_topic(&topic.name, &error))?;
            let own = entries.iter().filter(|entry| is_set_on_topic(entry));
            let own: Vec<(&str, &str)> =
                own.map(|it| (it.name.as_str(), it.value.as_deref().unwrap_or_default())).collect();
            own.iter().for_each(|setting| self.setting(&resource, "topic", *setting));

            let erasures = ErasureOption::lists(own.iter().map(|(name, _)| *name));
            if erasures.values().any(|is_confirmed| !is_confirmed) {
                self.state(&resource, "topic state", ("erasure", "unfinished"));
            }
            let trimmed = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1")];
            if topic.name.ends_with("-changelog") && trimmed.iter().all(|it| own.contains(it)) {
                self.state(&resource, "topic state", ("window changelog", "unlimited"));
            }
        }
        Ok(())
    }

    async fn pipes(&mut self) -> Outcome {
        for (pipe, definition) in Pipes::of(self.admin).state().await?.pipes {
            let resource = format!("pipe {pipe}");
            let given = UserSettings::of_pipe(&definition.settings)
                .map_err(|error| Failure::failed(format!("{resource}: {error}")))?;
            // With the edition's settings, one run also lists what `keld edition expand` will write.
            let settings = given.completed();
            for (name, value) in &settings {
                self.setting(&resource, &given.scope, (name, &KINDS.redact(name, value)));
            }

            if settings.get("from").is_some_and(|from| from.contains('*')) {
                self.state(&resource, "pipe state", ("from", "a pattern"));
            }
            let has_steps = settings.keys().any(|name| name.starts_with("step."));
            if has_steps && self.target.has_older_transforms() {
                self.unchecked.push(format!(
                    "{resource} has transforms: try them with `keld pipe test` of the older release"
                ));
            }
        }
        Ok(())
    }

    async fn views(&mut self) -> Outcome {
        for (name, json) in sql_definitions::read(self.admin).await? {
            let resource = format!("view {name}");
            // Every release skips a definition that is not JSON.
            let definition: Value = serde_json::from_slice(&json).unwrap_or_default();
            let layout = definition["view"]["layout"].as_str().and_then(|it| it.split(';').next());
            let view = &definition["view"];
            if ["owners", "rebuild", "paused_by"].iter().any(|field| !view[*field].is_null())
                || sql_definitions::inputs(view)
                    .iter()
                    .any(|it| it["offset_shift"].as_i64() > Some(0))
            {
                self.state(&resource, "view", ("definition", "rewritten"));
            }
            if let Some(version) = layout {
                self.state(&resource, "view", ("layout", version));
            } else if definition["topic"] == "" {
                self.state(&resource, "view", ("kind", "plain"));
            }
        }
        Ok(())
    }

    fn setting(&mut self, resource: &str, scope: &str, (name, value): (&str, &str)) {
        if let Some(remedy) = self.target.remedy(scope, (name, value)) {
            self.add(resource, format!("{name}={value}"), remedy);
        }
    }

    fn state(&mut self, resource: &str, scope: &str, (name, value): (&str, &str)) {
        if let Some(remedy) = self.target.remedy(scope, (name, value)) {
            self.add(resource, format!("its {name} is {value}"), remedy);
        }
    }

    fn add_unknown(&mut self, resource: &str, cause: &str) {
        let remedy = "check again as an administrator, while all nodes run";
        self.add(resource, format!("cannot be checked: {cause}"), remedy);
    }

    fn add(&mut self, resource: &str, what: String, remedy: &str) {
        self.obstacles.push(Obstacle { resource: resource.into(), what, remedy: remedy.into() });
    }
}

/// With `keld.topic.state.hide.enable`, a broker describes state such as a write fence as a default.
fn is_set_on_topic(entry: &ConfigEntry) -> bool {
    let has_value = entry.value.as_deref().is_some_and(|value| !value.is_empty());
    entry.is_topic_override() || (has_value && is_state_option(&entry.name))
}
