//! Data contract rules. Clients execute them, and the registry validates only their structure.

use crate::error::{RegistryError, RegistryErrorKind};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;

/// The fields of a data contract's rule set that each hold a list of rules.
const LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];

/// The maximum length of a rule name, in characters.
const NAME_LENGTH_MAX: usize = 256;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object")]
struct RuleSet {
    migration_rules: Option<Vec<Rule>>,
    domain_rules: Option<Vec<Rule>>,
    encoding_rules: Option<Vec<Rule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "a rule object")]
struct Rule {
    name: String,
    #[serde(rename = "kind")]
    _kind: Option<RuleKind>,
    mode: Option<RuleMode>,
    #[serde(rename = "type")]
    _executor: String,
    #[serde(rename = "tags")]
    _tags: Option<Vec<String>>,
    on_success: Option<String>,
    on_failure: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleKind {
    Transform,
    Condition,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleMode {
    Upgrade,
    Downgrade,
    UpDown,
    Write,
    Read,
    #[default]
    WriteRead,
}

impl Rule {
    fn problem(&self, is_migration: bool) -> Option<String> {
        let mode = self.mode.unwrap_or_default();
        let is_name = self.name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && self.name.chars().all(|next| next.is_alphanumeric() || matches!(next, '_' | '-'))
            && self.name.chars().count() <= NAME_LENGTH_MAX;
        let has_two_actions = [&self.on_success, &self.on_failure]
            .into_iter()
            .flatten()
            .any(|action| action.contains(','));
        if !is_name {
            Some(format!(
                "needs a name of up to {NAME_LENGTH_MAX} letters, digits, _ and -, starting with a letter or _"
            ))
        } else if is_migration
            != matches!(mode, RuleMode::Upgrade | RuleMode::Downgrade | RuleMode::UpDown)
        {
            let modes = if is_migration {
                "UPGRADE, DOWNGRADE or UPDOWN"
            } else {
                "WRITE, READ or WRITEREAD"
            };
            Some(format!("needs the mode {modes} in this list"))
        } else if has_two_actions && !matches!(mode, RuleMode::UpDown | RuleMode::WriteRead) {
            Some("can have two actions only in the mode WRITEREAD or UPDOWN".to_owned())
        } else {
            None
        }
    }
}

pub(super) fn invalid_rules(reason: impl std::fmt::Display) -> RegistryError {
    RegistryError::new(RegistryErrorKind::InvalidRules, format!("Invalid rule set: {reason}"))
}

/// Rejects a rule set that clients could not execute.
pub(super) fn check_rules(rule_set: &Value) -> Result<(), RegistryError> {
    if !rule_set.is_object() {
        return Err(invalid_rules("expected an object"));
    }
    let RuleSet { migration_rules, domain_rules, encoding_rules } =
        RuleSet::deserialize(rule_set).map_err(invalid_rules)?;
    let mut names = BTreeSet::new();
    for (rules, is_migration) in
        [(migration_rules, true), (domain_rules, false), (encoding_rules, false)]
    {
        for rule in rules.into_iter().flatten() {
            let is_duplicate = !names.insert(rule.name.clone());
            let problem = if is_duplicate {
                Some("is defined twice".to_owned())
            } else {
                rule.problem(is_migration)
            };
            if let Some(problem) = problem {
                return Err(invalid_rules(format!("rule '{}' {problem}", rule.name)));
            }
        }
    }
    Ok(())
}

/// Removes the named rules from a rule set. Returns `None` if it becomes empty.
pub(super) fn without_rules(rule_set: Value, names: &[String]) -> Option<Value> {
    let Value::Object(mut lists) = rule_set else { return Some(rule_set) };
    for list in LISTS {
        let Some(Value::Array(rules)) = lists.get_mut(list) else { continue };
        rules.retain(|rule| !names.iter().any(|name| rule["name"] == *name));
        if rules.is_empty() {
            lists.remove(list);
        }
    }
    (!lists.is_empty()).then_some(Value::Object(lists))
}

/// Whether the rule set has a rule of the executor type `kind`, such as `CEL`.
pub(super) fn has_rule_type(rule_set: &Value, kind: &str) -> bool {
    LISTS
        .iter()
        .filter_map(|list| rule_set[list].as_array())
        .flatten()
        .any(|rule| rule["type"] == kind)
}
