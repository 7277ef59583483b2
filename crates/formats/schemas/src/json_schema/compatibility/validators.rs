//! A cache of the JSON subschemas and regular expressions that one compatibility check has compiled
//! into validators.

use crate::json::Json;
use crate::json_schema::bundle::bundle;
use crate::json_schema::ref_resolution::Node;
use crate::json_schema::validate::{CompiledSchema, portable_pattern};
use std::collections::BTreeMap;

/// A cache of compiled JSON subschemas and regular expressions, used during one compatibility
/// check. A `None` entry marks one that does not compile.
#[derive(Default)]
pub(super) struct Validators {
    by_address: BTreeMap<usize, Option<CompiledSchema>>,
    by_pattern: BTreeMap<String, Option<CompiledSchema>>,
}

impl Validators {
    /// Whether `value` is known to be valid for the subschema.
    pub(super) fn accepts(&mut self, node: Node<'_>, value: &Json) -> bool {
        self.is_valid(node, value) == Some(true)
    }

    /// Whether `value` is known to be invalid for the subschema.
    pub(super) fn rejects(&mut self, node: Node<'_>, value: &Json) -> bool {
        self.is_valid(node, value) == Some(false)
    }

    /// Whether `value` is valid for the JSON subschema `node`. Returns `None` if the subschema does
    /// not compile or the validation takes too many steps.
    fn is_valid(&mut self, node: Node<'_>, value: &Json) -> Option<bool> {
        let compile = || CompiledSchema::new(&bundle(node).ok()?).ok();
        let compiled = self.by_address.entry(node.address()).or_insert_with(compile);
        compiled.as_ref()?.accepts(value)
    }

    /// Whether the regular expression `pattern` may match the property name `name`. Returns `true`
    /// if the pattern does not compile.
    pub(super) fn matches(&mut self, pattern: &str, name: &str) -> bool {
        let compile = || CompiledSchema::of_pattern(&portable_pattern(pattern)).ok();
        let compiled = self.by_pattern.entry(pattern.to_owned()).or_insert_with(compile);
        compiled.as_ref().and_then(|compiled| compiled.accepts(&Json::from(name))) != Some(false)
    }
}
