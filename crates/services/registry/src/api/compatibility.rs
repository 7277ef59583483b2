//! Compatibility checks of a schema against a subject's versions.

use super::{RequestContext, RequestOutcome};
use crate::content::Content;
use crate::error::RegistryError;
use crate::state::{State, Version};
use crate::subject::Subject;
use keld_schemas::{Direction, Level, Policy, Schema, check};
use serde_json::{Map, Value, json};

/// A subject's effective config: its own settings over its context's and the global ones.
pub(super) struct EffectiveConfig {
    pub(super) level: Level,
    policy: Policy,
    pub(super) normalize: bool,
    /// `compatibilityGroup`: only versions with the same value of this metadata property are
    /// compared.
    group: Option<String>,
    merged: Map<String, Value>,
}

/// The compatibility level if none is configured.
pub(super) const DEFAULT_LEVEL: Level = Level::Backward;

/// An incompatibility between a schema and one earlier version.
pub(super) struct VersionIncompatibility {
    version: i32,
    direction: Option<Direction>,
    reason: String,
}

impl EffectiveConfig {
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

    /// Whether two schemas are in the same compatibility group.
    pub(super) fn compares(&self, one: &Content, other: &Content) -> bool {
        let Some(group) = &self.group else { return true };
        let value =
            |content: &Content| content.metadata.as_ref()?.get("properties")?.get(group).cloned();
        value(one) == value(other)
    }

    /// Merges a schema's metadata or rule set with the configured default and override.
    pub(super) fn with_defaults(&self, what: &str, own: Option<Value>) -> Option<Value> {
        let configured = |prefix: &str| self.merged.get(&format!("{prefix}{what}")).cloned();
        let parts = [configured("default"), own, configured("override")];
        parts.into_iter().flatten().reduce(merge)
    }
}

/// Deep-merges `above` into `below`. Named array entries replace those of the same name.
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

/// Formats an incompatibility with its version, direction, location and reason.
pub(super) fn describe(found: &VersionIncompatibility) -> String {
    let VersionIncompatibility { version, direction, reason } = found;
    let who = match direction {
        Some(Direction::Backward) => "it does not read what was written with",
        Some(Direction::Forward) => "what is written with it is not read by",
        None => "it cannot be compared with",
    };
    format!("{who} version {version}: {reason}")
}

impl RequestContext<'_> {
    /// Checks `schema` against the `earlier` versions, given oldest first.
    pub(super) fn compare(
        &self,
        schema: &Schema,
        subject: &Subject,
        earlier: &[(i32, &Version)],
        settings: &EffectiveConfig,
    ) -> Vec<VersionIncompatibility> {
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
                    findings.push(VersionIncompatibility {
                        version: *number,
                        direction: None,
                        reason,
                    });
                    continue;
                }
            };
            let found = check(schema, &[&stored], settings.level, settings.policy);
            findings.extend(found.into_iter().map(|found| VersionIncompatibility {
                version: *number,
                direction: Some(found.direction),
                reason: found.incompatibility.to_string(),
            }));
        }
        findings
    }

    fn verdict(&self, findings: &[VersionIncompatibility]) -> RequestOutcome {
        let mut answer = json!({ "is_compatible": findings.is_empty() });
        if self.flag("verbose")
            && let Value::Object(members) = &mut answer
        {
            let messages: Vec<String> = findings.iter().map(describe).collect();
            members.insert("messages".to_owned(), json!(messages));
        }
        RequestOutcome::read(answer)
    }

    /// Checks the request's schema against the same versions as a registration would.
    pub(super) fn check_all(&self, subject: &Subject) -> Result<RequestOutcome, RegistryError> {
        let sent = self.sent()?;
        let settings = EffectiveConfig::of(self.state, subject);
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

    pub(super) fn check_one(
        &self,
        subject: &Subject,
        version: &str,
    ) -> Result<RequestOutcome, RegistryError> {
        let (subject, number, earlier) = self.find_version(subject, version)?;
        let sent = self.sent()?;
        let settings = EffectiveConfig::of(self.state, &subject);
        let (schema, _) = self.parse_sent(&sent, &subject, self.is_normalizing(&settings))?;
        Ok(self.verdict(&self.compare(&schema, &subject, &[(number, earlier)], &settings)))
    }
}

/// Describes the incompatibilities, in both directions, between two versions of a subject.
pub(crate) fn compare(
    state: &State,
    subject: &str,
    from: &str,
    to: &str,
) -> Result<Vec<String>, RegistryError> {
    let call = super::ApiRequest::default();
    let request = RequestContext { state, call: &call, context: None };
    let subject = request.subject(subject)?;
    let (_, number, earlier) = request.find_version(&subject, from)?;
    let (subject, _, later) = request.find_version(&subject, to)?;
    let schema = request.parse_stored(&later.content, subject.context())?;
    let settings = EffectiveConfig { level: Level::Full, ..EffectiveConfig::of(state, &subject) };
    let found = request.compare(&schema, &subject, &[(number, earlier)], &settings);
    Ok(found.iter().map(describe).collect())
}
