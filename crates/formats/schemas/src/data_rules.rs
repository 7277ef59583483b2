//! Finds the rules of a registered schema that change values, which only client serializers execute.

use serde_json::Value;

/// A rule that encrypts or transforms a value when it is written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the schema has the {executor} rule `{name}`, which Keld does not execute, so the values would \
     be stored without it: write them with a serializer that executes rules, or disable the rule"
)]
pub struct UnexecutedRule {
    name: String,
    executor: String,
}

impl UnexecutedRule {
    /// Fails if `record`, a schema as the registry returns it, has such a rule.
    pub fn check(record: &Value) -> Result<(), Self> {
        let lists = ["domainRules", "encodingRules"].map(|list| record["ruleSet"][list].as_array());
        // A rule without a kind is a transform, and one without a mode also applies to writes.
        let found = lists.into_iter().flatten().flatten().find(|rule| {
            rule["kind"] != "CONDITION" && rule["mode"] != "READ" && rule["disabled"] != true
        });

        found.map_or(Ok(()), |rule| {
            let text = |field: &str| rule[field].as_str().unwrap_or_default().to_owned();
            Err(Self { name: text("name"), executor: text("type") })
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_rule_that_changes_written_values_is_refused() {
        for (list, rule, is_refused) in [
            ("domainRules", json!({ "type": "ENCRYPT" }), true),
            ("domainRules", json!({ "kind": "TRANSFORM", "mode": "WRITE" }), true),
            ("encodingRules", json!({ "kind": "TRANSFORM", "mode": "WRITEREAD" }), true),
            ("domainRules", json!({ "kind": "CONDITION" }), false),
            ("domainRules", json!({ "mode": "READ" }), false),
            ("domainRules", json!({ "disabled": true }), false),
            ("migrationRules", json!({ "mode": "UPGRADE" }), false),
        ] {
            let record = json!({ "ruleSet": { list: [rule] } });
            assert_eq!(UnexecutedRule::check(&record).is_err(), is_refused, "{record}");
        }
        assert_eq!(UnexecutedRule::check(&json!({ "schema": "\"int\"" })), Ok(()));
    }
}
