//! The `/config` and `/mode` endpoints, for subjects, contexts and the whole registry.

use super::compatibility::{DEFAULT_LEVEL, EffectiveConfig};
use super::{RequestContext, RequestOutcome, given};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::Key;
use crate::state::{State, scope_of};
use crate::subject::{DEFAULT_CONTEXT, Subject, context, split};
use keld_schemas::Level;
use serde_json::{Map, Value, json};

/// The mode if none is configured.
const DEFAULT_MODE: &str = "READWRITE";

const MODES: [&str; 5] = [DEFAULT_MODE, "READONLY", "READONLY_OVERRIDE", "IMPORT", "FORWARD"];

/// Validates the value of a config field.
type IsValid = fn(&Value) -> bool;

/// The config fields other than the compatibility level, with their validators.
const CONFIG_FIELDS: [(&str, IsValid); 10] = [
    ("compatibilityPolicy", |value| matches!(value.as_str(), Some("STRICT" | "LENIENT"))),
    ("compatibilityGroup", Value::is_string),
    ("normalize", Value::is_boolean),
    ("alias", Value::is_string),
    ("validateFields", Value::is_boolean),
    ("validateRules", Value::is_boolean),
    ("defaultMetadata", Value::is_object),
    ("overrideMetadata", Value::is_object),
    ("defaultRuleSet", Value::is_object),
    ("overrideRuleSet", Value::is_object),
];

impl RequestContext<'_> {
    /// Resolves the storage key of a config or mode, and the subject if it is subject-level.
    fn scope(&self, of: Option<&str>) -> Result<(String, Option<Subject>), RegistryError> {
        match of {
            None => Ok((scope_of(self.context()), None)),
            Some(name) => match split(name) {
                (Some(within), "") => Ok((scope_of(&context(within)?), None)),
                _ => {
                    let subject = Subject::parse(name, self.context)?;
                    Ok((subject.key(), Some(subject)))
                }
            },
        }
    }

    pub(super) fn config(&self, of: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let (scope, subject) = self.scope(of)?;
        let own = self.state.config(&scope);
        let level = |level: Level| json!({ "compatibilityLevel": level.name() });
        if self.flag("defaultToGlobal")
            && let Some(subject) = &subject
        {
            let mut members = own.map(shown).unwrap_or_default();
            let settings = EffectiveConfig::of(self.state, subject);
            members.insert("compatibilityLevel".to_owned(), json!(settings.level.name()));
            return Ok(RequestOutcome::read(Value::Object(members)));
        }
        match own {
            Some(own) => Ok(RequestOutcome::read(Value::Object(shown(own)))),
            None if subject.is_none() => Ok(RequestOutcome::read(level(DEFAULT_LEVEL))),
            None => {
                let message = format!("{scope} has no compatibility level of its own");
                Err(RegistryError::new(RegistryErrorKind::NoConfig, message))
            }
        }
    }

    pub(super) fn set_config(&self, of: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let (scope, subject) = self.scope(of)?;
        let body = self.body()?;
        let invalid =
            |message: String| RegistryError::new(RegistryErrorKind::InvalidCompatibility, message);
        // Fields absent from the request keep their values.
        let mut members = self.state.config(&scope).cloned().unwrap_or_default();
        if let Some(subject) = &subject {
            members.insert("subject".to_owned(), json!(subject.key()));
        }
        let named = body.get("compatibility").or_else(|| body.get("compatibilityLevel"));
        match named {
            None => {}
            Some(Value::Null) => {
                members.remove("compatibilityLevel");
            }
            Some(name) => {
                let level = name.as_str().and_then(Level::parse);
                let all = || Level::all().map(Level::name).collect::<Vec<_>>().join(", ");
                let level = level.ok_or_else(|| invalid(format!("{name} is none of {}", all())))?;
                members.insert("compatibilityLevel".to_owned(), json!(level.name()));
            }
        }
        for (name, is_valid) in CONFIG_FIELDS {
            match body.get(name) {
                None => {}
                Some(Value::Null) => {
                    members.remove(name);
                }
                Some(value) if is_valid(value) => {
                    members.insert(name.to_owned(), value.clone());
                }
                Some(value) => return Err(invalid(format!("{value} is no value of {name}"))),
            }
        }
        let record = Key::Config(scope).with(&Value::Object(members));
        Ok(RequestOutcome::write(vec![record], Value::Object(body)))
    }

    pub(super) fn delete_config(&self, of: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let (scope, _) = self.scope(of)?;
        let Some(own) = self.state.config(&scope) else {
            if of.is_none() {
                return Ok(RequestOutcome::read(
                    json!({ "compatibilityLevel": DEFAULT_LEVEL.name() }),
                ));
            }
            let message = format!("{scope} has no compatibility level of its own");
            return Err(RegistryError::new(RegistryErrorKind::NoSubject, message));
        };
        let answer = Value::Object(shown(own));
        Ok(RequestOutcome::write(self.state.tombstones(&Key::Config(scope)), answer))
    }

    /// The effective mode of a subject.
    fn mode_of(&self, subject: &Subject) -> &str {
        let scopes = State::scopes(subject);
        scopes.iter().find_map(|scope| self.state.mode(scope)).unwrap_or(DEFAULT_MODE)
    }

    /// Checks that the mode allows a registration. Returns whether it is an import with a client's
    /// ID.
    pub(super) fn may_write(&self, subject: &Subject, has_id: bool) -> Result<bool, RegistryError> {
        let mode = self.mode_of(subject);
        let refused = |why: &str| {
            let message = format!("{subject} is in mode {mode}, {why}");
            Err(RegistryError::new(RegistryErrorKind::NotPermitted, message))
        };
        match (mode, has_id) {
            ("READONLY" | "READONLY_OVERRIDE", _) => refused("in which nothing is written"),
            ("IMPORT" | "FORWARD", true) => Ok(true),
            ("IMPORT" | "FORWARD", false) => refused("in which a schema must bring its id"),
            (_, true) => refused("and only IMPORT takes ids from clients"),
            _ => Ok(false),
        }
    }

    /// Checks that the mode allows deletes, which every writable mode does.
    pub(super) fn may_delete(&self, subject: &Subject) -> Result<(), RegistryError> {
        self.may_write(subject, matches!(self.mode_of(subject), "IMPORT" | "FORWARD")).map(|_| ())
    }

    pub(super) fn mode(&self, of: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let (scope, subject) = self.scope(of)?;
        let mode = match (self.state.mode(&scope), &subject) {
            (Some(mode), _) => mode,
            (None, None) => DEFAULT_MODE,
            (None, Some(subject)) if self.flag("defaultToGlobal") => self.mode_of(subject),
            (None, Some(_)) => {
                let message = format!("{scope} has no mode of its own");
                return Err(RegistryError::new(RegistryErrorKind::NoMode, message));
            }
        };
        Ok(RequestOutcome::read(json!({ "mode": mode })))
    }

    pub(super) fn set_mode(&self, of: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let (scope, subject) = self.scope(of)?;
        let body = self.body()?;
        let mode = given(&body, "mode").and_then(Value::as_str).unwrap_or_default();
        let mode = mode.to_uppercase();
        if !MODES.contains(&mode.as_str()) {
            let message = format!("{mode:?} is none of {}", MODES.join(", "));
            return Err(RegistryError::new(RegistryErrorKind::InvalidMode, message));
        }
        let mut records = Vec::new();
        if mode == "IMPORT" && !self.flag("force") {
            let context = self.context();
            let within: Vec<Subject> = match &subject {
                Some(subject) => vec![subject.clone()],
                None => {
                    let all = self.state.subjects().map(|(name, _)| Subject::of_record(name));
                    all.filter(|subject| subject.context() == context).collect()
                }
            };
            for subject in within {
                let versions = self.state.versions(&subject);
                if versions.into_iter().flatten().any(|(_, version)| !version.is_deleted) {
                    let message = format!(
                        "{subject} has schemas, whose ids imported ones could take: delete them, or use force"
                    );
                    return Err(RegistryError::new(RegistryErrorKind::NotPermitted, message));
                }
                let deleted: Vec<i32> =
                    versions.into_iter().flat_map(|all| all.keys().copied()).collect();
                records.extend(self.forget(&subject, &deleted));
            }
        }
        let mut value = json!({ "mode": mode });
        if let (Some(subject), Value::Object(members)) = (&subject, &mut value) {
            members.insert("subject".to_owned(), json!(subject.key()));
        }
        records.push(Key::Mode(scope).with(&value));
        Ok(RequestOutcome::write(records, json!({ "mode": mode })))
    }

    pub(super) fn delete_mode(&self, of: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let (scope, subject) = self.scope(of)?;
        let own = self.state.mode(&scope);
        // A recursive delete also removes the modes of the context's subjects.
        let is_recursive = subject.is_none() && self.flag("recursive");
        let goes = |other: &&str| {
            **other == *scope
                || is_recursive && scope_of(Subject::of_record(other).context()) == scope
        };
        let all: Vec<&str> = self.state.with_mode().filter(goes).collect();
        if all.is_empty() {
            let message = format!("{scope} has no mode of its own");
            return Err(RegistryError::new(RegistryErrorKind::NoMode, message));
        }
        let records =
            all.into_iter().flat_map(|of| self.state.tombstones(&Key::Mode(of.to_owned())));
        Ok(RequestOutcome::write(records.collect(), json!({ "mode": own.unwrap_or(DEFAULT_MODE) })))
    }

    pub(super) fn delete_context(&self, context: &str) -> Result<RequestOutcome, RegistryError> {
        let is_used =
            self.state.subjects().any(|(name, _)| Subject::of_record(name).context() == context);
        if is_used || context == DEFAULT_CONTEXT {
            let message = format!("the context {context} is in use");
            return Err(RegistryError::new(RegistryErrorKind::ContextNotEmpty, message));
        }
        let records = self.state.tombstones(&Key::Context(context.to_owned()));
        Ok(RequestOutcome { records, answer: super::ResponseBody::Empty })
    }
}

/// A config in its response form.
fn shown(config: &Map<String, Value>) -> Map<String, Value> {
    let members = config.iter().filter(|(name, value)| *name != "subject" && !value.is_null());
    members.map(|(name, value)| (name.clone(), value.clone())).collect()
}
