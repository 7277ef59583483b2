//! What may follow the versions of a subject, and how it is told.

use super::{Asked, Plan};
use crate::content::Content;
use crate::refusal::Refusal;
use crate::state::{State, Version};
use crate::subject::Subject;
use keld_schemas::{Direction, Level, Policy, Schema, check};
use serde_json::{Map, Value, json};

/// What holds for a subject: its own configuration over those of its context and of all.
pub(super) struct Settings {
    pub(super) level: Level,
    policy: Policy,
    pub(super) normalize: bool,
    /// A property of the metadata: only versions that agree in it are compared.
    group: Option<String>,
    merged: Map<String, Value>,
}

/// The level where nobody says.
pub(super) const DEFAULT_LEVEL: Level = Level::Backward;

/// Why a schema may not follow a version.
pub(super) struct Found {
    version: i32,
    direction: Option<Direction>,
    reason: String,
}

impl Settings {
    pub(super) fn of(state: &State, subject: &Subject) -> Self {
        let mut merged = Map::new();
        for scope in State::scopes(subject).iter().rev() {
            let own = state.config(scope).into_iter().flatten();
            let own = own.filter(|(_, value)| !value.is_null());
            merged.extend(own.map(|(name, value)| (name.clone(), value.clone())));
        }
        let text = |name: &str| merged.get(name).and_then(Value::as_str);
        let level = text("compatibilityLevel").and_then(Level::parse).unwrap_or(DEFAULT_LEVEL);
        let is_lenient = text("compatibilityPolicy") == Some("LENIENT");
        Self {
            level,
            policy: if is_lenient { Policy::Lenient } else { Policy::Strict },
            normalize: merged.get("normalize").and_then(Value::as_bool).unwrap_or_default(),
            group: text("compatibilityGroup").map(str::to_owned),
            merged,
        }
    }

    /// Whether two contents belong to the same group.
    pub(super) fn compares(&self, one: &Content, other: &Content) -> bool {
        let Some(group) = &self.group else { return true };
        let value =
            |content: &Content| content.metadata.as_ref()?.get("properties")?.get(group).cloned();
        value(one) == value(other)
    }

    /// What a schema brings, over the defaults and under what the configuration insists on.
    pub(super) fn with_defaults(&self, what: &str, own: Option<Value>) -> Option<Value> {
        let configured = |prefix: &str| self.merged.get(&format!("{prefix}{what}")).cloned();
        let parts = [configured("default"), own, configured("override")];
        parts.into_iter().flatten().reduce(merge)
    }
}

/// Members of objects are joined, entries of arrays that have a name replace those of the same name.
pub(super) fn merge(below: Value, above: Value) -> Value {
    match (below, above) {
        (Value::Object(mut below), Value::Object(above)) => {
            for (name, value) in above {
                let merged = match below.remove(&name) {
                    Some(earlier) => merge(earlier, value),
                    None => value,
                };
                below.insert(name, merged);
            }
            Value::Object(below)
        }
        (Value::Array(mut below), Value::Array(above)) => {
            let is_replaced = |one: &Value| match one.get("name") {
                Some(name) => above.iter().any(|other| other.get("name") == Some(name)),
                None => above.contains(one),
            };
            below.retain(|one| !is_replaced(one));
            below.extend(above);
            Value::Array(below)
        }
        (_, above) => above,
    }
}

/// For people: the version, who cannot read whom, where and why.
pub(super) fn describe(found: &Found) -> String {
    let Found { version, direction, reason } = found;
    let who = match direction {
        Some(Direction::Backward) => "it does not read what was written with",
        Some(Direction::Forward) => "what is written with it is not read by",
        None => "it cannot be compared with",
    };
    format!("{who} version {version}: {reason}")
}

impl Asked<'_> {
    /// Why a schema may not follow some versions, oldest first.
    pub(super) fn compare(
        &self,
        schema: &Schema,
        subject: &Subject,
        earlier: &[(i32, &Version)],
        settings: &Settings,
    ) -> Vec<Found> {
        if settings.level == Level::None {
            return Vec::new();
        }
        let first =
            if settings.level.is_transitive() { 0 } else { earlier.len().saturating_sub(1) };
        let mut findings = Vec::new();
        for (number, version) in earlier.iter().skip(first).rev() {
            let stored = match self.parse_stored(&version.content, subject.context()) {
                Ok(stored) => stored,
                Err(refusal) => {
                    let reason = refusal.message;
                    findings.push(Found { version: *number, direction: None, reason });
                    continue;
                }
            };
            let found = check(schema, &[&stored], settings.level, settings.policy);
            findings.extend(found.into_iter().map(|found| Found {
                version: *number,
                direction: Some(found.direction),
                reason: found.incompatibility.to_string(),
            }));
        }
        findings
    }

    fn verdict(&self, findings: &[Found]) -> Plan {
        let mut answer = json!({ "is_compatible": findings.is_empty() });
        if self.is_asked("verbose")
            && let Value::Object(members) = &mut answer
        {
            let messages: Vec<String> = findings.iter().map(describe).collect();
            members.insert("messages".to_owned(), json!(messages));
        }
        Plan::read(answer)
    }

    /// Against all versions that a registration would be held against.
    pub(super) fn check_all(&self, subject: &Subject) -> Result<Plan, Refusal> {
        let sent = self.sent()?;
        let settings = Settings::of(self.state, subject);
        let (schema, content) = self.parse_sent(&sent, subject, self.is_normalizing(&settings))?;
        let versions = self.state.versions(subject).into_iter().flatten();
        let earlier: Vec<(i32, &Version)> = versions
            .filter(|(_, version)| {
                !version.is_deleted && settings.compares(&content, &version.content)
            })
            .map(|(number, version)| (*number, version))
            .collect();
        Ok(self.verdict(&self.compare(&schema, subject, &earlier, &settings)))
    }

    pub(super) fn check_one(&self, subject: &Subject, version: &str) -> Result<Plan, Refusal> {
        let (subject, number, earlier) = self.find_version(subject, version)?;
        let sent = self.sent()?;
        let settings = Settings::of(self.state, &subject);
        let (schema, _) = self.parse_sent(&sent, &subject, self.is_normalizing(&settings))?;
        Ok(self.verdict(&self.compare(&schema, &subject, &[(number, earlier)], &settings)))
    }
}

/// What keeps two versions of a subject from reading each other's data, for people.
pub(crate) fn compare(
    state: &State,
    subject: &str,
    from: &str,
    to: &str,
) -> Result<Vec<String>, Refusal> {
    let call = super::Call::default();
    let asked = Asked { state, call: &call, context: None };
    let subject = asked.subject(subject)?;
    let (_, number, earlier) = asked.find_version(&subject, from)?;
    let (subject, _, later) = asked.find_version(&subject, to)?;
    let schema = asked.parse_stored(&later.content, subject.context())?;
    let settings = Settings { level: Level::Full, ..Settings::of(state, &subject) };
    let found = asked.compare(&schema, &subject, &[(number, earlier)], &settings);
    Ok(found.iter().map(describe).collect())
}
