//! Data contract rules. Clients execute them, and the registry validates only their structure.

use crate::error::{RegistryError, RegistryErrorKind};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The rule lists of a rule set.
const LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];

/// The enum-valued fields of a rule and their allowed values.
const WORDS: [(&str, &[&str]); 2] = [
    ("kind", &["TRANSFORM", "CONDITION"]),
    ("mode", &["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"]),
];

fn refused(message: String) -> RegistryError {
    RegistryError::new(RegistryErrorKind::InvalidRules, message)
}

/// Rejects a malformed rule set.
pub(super) fn check_rules(rule_set: &Value) -> Result<(), RegistryError> {
    let sets = rule_set.as_object();
    let sets = sets.ok_or_else(|| refused("a rule set must be an object".to_owned()))?;
    for list in LISTS {
        let Some(rules) = sets.get(list).filter(|rules| !rules.is_null()) else { continue };
        let rules = rules.as_array();
        let rules = rules.ok_or_else(|| refused(format!("`{list}` must be an array of rules")))?;
        let mut names = BTreeSet::new();
        for rule in rules {
            let name = rule.get("name").and_then(Value::as_str).filter(|name| !name.is_empty());
            let name = name.ok_or_else(|| refused(format!("a rule of `{list}` has no name")))?;
            if !names.insert(name) {
                return Err(refused(format!("`{list}` has two rules called {name}")));
            }
            for (member, words) in WORDS {
                let given = rule.get(member).filter(|given| !given.is_null());
                if given
                    .is_some_and(|given| !given.as_str().is_some_and(|one| words.contains(&one)))
                {
                    let message =
                        format!("{member} of the rule {name} is none of {}", words.join(", "));
                    return Err(refused(message));
                }
            }
        }
    }
    Ok(())
}

/// Removes the named rules from a rule set. Returns `None` if it becomes empty.
pub(super) fn without_rules(
    rule_set: Option<Value>,
    names: Option<&Value>,
) -> Result<Option<Value>, RegistryError> {
    let Some(names) = names else { return Ok(rule_set) };
    let read = |names: &Value| -> Option<BTreeSet<String>> {
        names.as_array()?.iter().map(|name| Some(name.as_str()?.to_owned())).collect()
    };
    let names = read(names)
        .ok_or_else(|| refused("`rulesToRemove` must be an array of names".to_owned()))?;
    let Some(Value::Object(mut sets)) = rule_set else { return Ok(rule_set) };
    for list in LISTS {
        let Some(Value::Array(rules)) = sets.get_mut(list) else { continue };
        let is_named = |rule: &Value| {
            rule.get("name").and_then(Value::as_str).is_some_and(|name| names.contains(name))
        };
        rules.retain(|rule| !is_named(rule));
        if rules.is_empty() {
            sets.remove(list);
        }
    }
    Ok(Some(sets).filter(|sets: &Map<String, Value>| !sets.is_empty()).map(Value::Object))
}
