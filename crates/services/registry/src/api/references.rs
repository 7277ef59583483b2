//! Resolves the references of a schema to the texts of registered versions.

use super::RequestContext;
use crate::error::RegistryError;
use crate::schema_contents::{Content, Reference};
use crate::state::in_context;
use keld_schemas::Schema;
use std::collections::BTreeSet;

/// The maximum number of direct and transitive references of a schema.
const REFERENCES_MAX: usize = 1000;

/// The names and texts of a schema's transitive references, dependencies first.
pub(super) type Resolved = Vec<(String, String)>;

impl RequestContext<'_> {
    /// Resolves a schema's references to the texts of the referenced schemas. A reference to the
    /// latest version is pinned to that version's current number.
    pub(super) fn resolve(
        &self,
        references: &[Reference],
        context: &str,
        is_new: bool,
    ) -> Result<(Vec<Reference>, Resolved), RegistryError> {
        let mut resolved = Vec::new();
        let mut seen = BTreeSet::new();
        let mut kept = Vec::with_capacity(references.len());
        for reference in references {
            let version = self.resolve_one(reference, context, is_new, &mut seen, &mut resolved)?;
            kept.push(Reference { version, ..reference.clone() });
        }
        Ok((kept, resolved))
    }

    fn resolve_one(
        &self,
        reference: &Reference,
        context: &str,
        is_new: bool,
        seen: &mut BTreeSet<(String, String)>,
        resolved: &mut Resolved,
    ) -> Result<i32, RegistryError> {
        let Reference { name, subject, version } = reference;
        let unresolved = |why: &str| {
            let message = format!(
                "cannot resolve reference {name} to version {version} of subject '{subject}': {why}"
            );
            RegistryError::invalid_schema(message)
        };
        let subject = in_context(subject, context);
        let versions = self.state.versions(&subject).into_iter().flatten();
        let mut usable = versions.filter(|(_, found)| !is_new || !found.is_deleted);
        let found = match *version {
            -1 => usable.next_back(),
            wanted => usable.find(|(number, _)| **number == wanted),
        };
        let (number, found) =
            found.ok_or_else(|| unresolved("it does not exist; register it first"))?;
        if !seen.insert((name.clone(), subject.key())) {
            return Ok(*number);
        }
        if seen.len() > REFERENCES_MAX {
            return Err(unresolved(&format!(
                "the schema has more than {REFERENCES_MAX} references"
            )));
        }
        for inner in &found.content.references {
            self.resolve_one(inner, subject.context(), false, seen, resolved)?;
        }
        resolved.push((name.clone(), found.content.text.clone()));
        Ok(*number)
    }

    /// Parses a registered schema with its references.
    pub(super) fn parse_stored(
        &self,
        content: &Content,
        context: &str,
    ) -> Result<Schema, RegistryError> {
        let (_, resolved) = self.resolve(&content.references, context, false)?;
        let schema = Schema::parse_stored(content.format, &content.text, &texts(&resolved));
        schema.map_err(RegistryError::invalid_schema)
    }
}

pub(super) fn texts(resolved: &Resolved) -> Vec<keld_schemas::Reference<'_>> {
    resolved.iter().map(|(name, text)| keld_schemas::Reference { name, text }).collect()
}
