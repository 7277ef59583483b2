//! The `/config` endpoints, and the config that applies to a subject.
//!
//! Each field comes from the first scope that sets it: the subject, its context, the global context.

use super::data_contract::Contract;
use super::requests::{ConfigBody, Object};
use super::rules::check_rules;
use super::{RequestContext, RequestOutcome, to_json};
use crate::error::{RegistryError, RegistryErrorKind};
use crate::record::Key;
use crate::schema_contents::Content;
use crate::state::{State, Version};
use crate::subject::{Subject, context, split};
use keld_schemas::{Level, Policy};
use serde_json::Value;

/// The compatibility level if none is configured.
const DEFAULT_LEVEL: Level = Level::Backward;

/// The name of the JSON field that holds the compatibility level in stored configs and in responses
/// to `GET` and `DELETE`.
const LEVEL: &str = "compatibilityLevel";

/// The settings that apply to a subject.
pub(super) struct EffectiveConfig {
    pub(super) level: Level,
    pub(super) policy: Policy,
    pub(super) normalize: bool,
    pub(super) validates_fields: bool,
    pub(super) validates_new_schemas: bool,
    /// The config `compatibilityGroup`, which names a metadata property. Compatibility is checked
    /// only between schema versions that have the same value of that property.
    group: Option<String>,
    defaults: Contract,
    overrides: Contract,
}

impl EffectiveConfig {
    pub(super) fn of(state: &State, subject: &Subject) -> Self {
        Self::from_fields(&merged(state, subject))
    }

    /// Returns the config that applies in `IMPORT` mode, in which a schema is stored unchanged,
    /// without checks or defaults.
    pub(super) fn for_import() -> Self {
        Self {
            level: Level::None,
            validates_new_schemas: false,
            ..Self::from_fields(&Object::new())
        }
    }

    /// Builds the effective config from the JSON fields of a stored config. Fields of the wrong
    /// type count as absent, because other Schema Registry implementations may have written them.
    fn from_fields(fields: &Object) -> Self {
        let text = |name: &str| fields.get(name).and_then(Value::as_str);
        let flag = |name: &str| fields.get(name).and_then(Value::as_bool);
        let contract = |metadata: &str, rules: &str| Contract {
            metadata: fields.get(metadata).cloned(),
            rule_set: fields.get(rules).cloned(),
        };
        let is_lenient = text("compatibilityPolicy") == Some("LENIENT");
        Self {
            level: text(LEVEL).and_then(Level::parse).unwrap_or(DEFAULT_LEVEL),
            policy: if is_lenient { Policy::Lenient } else { Policy::Strict },
            normalize: flag("normalize").unwrap_or(false),
            validates_fields: flag("validateFields").unwrap_or(false),
            validates_new_schemas: flag("validateNewSchemas").unwrap_or(true),
            group: text("compatibilityGroup").map(str::to_owned),
            defaults: contract("defaultMetadata", "defaultRuleSet"),
            overrides: contract("overrideMetadata", "overrideRuleSet"),
        }
    }

    /// Keeps only the schema versions in the same compatibility group as `content`. The config
    /// `compatibilityGroup` names the metadata property whose value defines the group.
    pub(super) fn group_of<'a>(
        &self,
        content: &Content,
        mut versions: Vec<(i32, &'a Version)>,
    ) -> Vec<(i32, &'a Version)> {
        if let Some(group) = &self.group {
            let value = |content: &Content| {
                content.metadata.as_ref()?.get("properties")?.get(group).cloned()
            };
            versions.retain(|(_, version)| value(&version.content) == value(content));
        }
        versions
    }

    /// Merges a schema's own metadata and rules, `own`, with the defaults and overrides in this
    /// config.
    pub(super) fn with_defaults(&self, own: Contract) -> Contract {
        self.defaults.clone().merged(own).merged(self.overrides.clone())
    }
}

impl RequestContext<'_> {
    /// Returns the subject that a config or mode request for `name` applies to. A whole schema
    /// context is represented as a subject with an empty name.
    pub(super) fn scope(&self, name: Option<&str>) -> Result<Subject, RegistryError> {
        match name.map(|name| (name, split(name))) {
            None => Ok(Subject::of_context(self.context())),
            Some((_, (Some(within), ""))) => Ok(Subject::of_context(&context(within)?)),
            Some((name, _)) => Subject::parse(name, self.context),
        }
    }

    pub(super) fn config(&self, name: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let scope = self.scope(name)?;
        let is_inherited = self.flag("defaultToGlobal");
        let mut fields = match self.state.config(&scope.key()).filter(|_| !is_inherited) {
            Some(own) => public_fields(own),
            None if is_inherited || scope.is_context() => merged(self.state, &scope),
            None => {
                let message = format!(
                    "Subject '{scope}' does not have subject-level compatibility configured"
                );
                return Err(RegistryError::new(RegistryErrorKind::NoConfig, message));
            }
        };
        if is_inherited || scope.is_context() {
            fields.insert(
                LEVEL.to_owned(),
                EffectiveConfig::of(self.state, &scope).level.name().into(),
            );
        }
        Ok(RequestOutcome::read(fields))
    }

    pub(super) fn set_config(&self, name: Option<&str>) -> Result<RequestOutcome, RegistryError> {
        let scope = self.scope(name)?;
        let invalid =
            |message| RegistryError::new(RegistryErrorKind::InvalidCompatibility, message);
        let mut body: ConfigBody = self.body(RegistryErrorKind::InvalidCompatibility)?;
        let is_stored_name = body.compatibility.is_none() && body.compatibility_level.is_some();
        body.compatibility_level = body.compatibility.take().or(body.compatibility_level);
        if let Some(Some(name)) = &mut body.compatibility_level {
            let all = || Level::all().map(Level::name).collect::<Vec<_>>().join(", ");
            let level = Level::parse(name).ok_or_else(|| {
                invalid(format!("Invalid compatibility level {name}: use one of {}", all()))
            })?;
            level.name().clone_into(name);
        }
        if matches!(body.validate_formats, Some(Some(_))) && !scope.key().is_empty() {
            return Err(invalid(
                "validateFormats applies to the whole registry, because subjects share schemas: set it with PUT /config".to_owned(),
            ));
        }
        if body.alias_for_deks.is_some() {
            return Err(invalid(
                "aliasForDeks is not supported, because there is no key registry".to_owned(),
            ));
        }
        [&body.default_rule_set, &body.override_rule_set]
            .into_iter()
            .flatten()
            .flatten()
            .try_for_each(check_rules)?;
        self.check_writable(&scope)?;
        let mut fields = self.state.config(&scope.key()).cloned().unwrap_or_default();
        if !scope.is_context() {
            fields.insert("subject".to_owned(), scope.key().into());
        }
        if let Value::Object(changes) = to_json(&body) {
            fields.extend(changes);
        }
        fields.retain(|_, value| !value.is_null());
        // The response has the form of the request.
        let response = public_fields(&fields).into_iter().map(|(name, value)| {
            (
                if name == LEVEL && !is_stored_name { "compatibility".to_owned() } else { name },
                value,
            )
        });
        let response: Object = response.collect();
        Ok(RequestOutcome::write(vec![Key::Config(scope.key()).with(&fields.into())], response))
    }

    pub(super) fn delete_config(
        &self,
        name: Option<&str>,
    ) -> Result<RequestOutcome, RegistryError> {
        let scope = self.scope(name)?;
        let Some(own) = self.state.config(&scope.key()) else {
            if name.is_none() || scope.key().is_empty() {
                return self.config(name);
            }
            let message = format!("Subject '{scope}' not found. It has no config of its own.");
            return Err(RegistryError::new(RegistryErrorKind::NoSubject, message));
        };
        self.check_writable(&scope)?;
        Ok(RequestOutcome::write(
            self.state.tombstones(&Key::Config(scope.key())),
            public_fields(own),
        ))
    }
}

/// Merges the config fields of `subject`, its context and the global context. The more specific
/// scope wins.
fn merged(state: &State, subject: &Subject) -> Object {
    let scopes = State::scopes(subject);
    scopes.iter().rev().filter_map(|scope| state.config(scope)).flat_map(public_fields).collect()
}

/// Returns the fields of a stored config that API responses include: all but `subject` and nulls.
fn public_fields(config: &Object) -> Object {
    let fields = config.iter().filter(|(name, value)| *name != "subject" && !value.is_null());
    fields.map(|(name, value)| (name.clone(), value.clone())).collect()
}
