//! The actions of a bulk request.

use serde_json::{Value, json};

/// A change of one document.
#[derive(Clone, Debug)]
pub(super) struct Action {
    /// The index of its record in the batch.
    pub(super) position: usize,
    pub(super) document: DocumentName,
    pub(super) operation: Operation,
    /// Whether the document is the row of a key.
    pub(super) is_row: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct DocumentName {
    pub(super) index: String,
    pub(super) id: String,
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    /// Replaces the document. It gets `version`, or else the next one.
    Index {
        source: Value,
        version: Option<i64>,
    },
    /// Adds the document unless it exists.
    Create(Value),
    Delete,
    /// Deletes the document unless it has changed since it had these numbers.
    DeleteUnchanged {
        sequence: i64,
        primary_term: i64,
    },
}

impl Action {
    /// Its newline-delimited JSON.
    pub(super) fn lines(&self) -> String {
        let mut target = json!({ "_index": self.document.index, "_id": self.document.id });
        let (verb, source) = match &self.operation {
            Operation::Index { source, version } => {
                if let Some(version) = version {
                    target["version"] = (*version).into();
                    target["version_type"] = "external_gte".into();
                }
                ("index", Some(source))
            }
            Operation::Create(source) => ("create", Some(source)),
            Operation::Delete => ("delete", None),
            Operation::DeleteUnchanged { sequence, primary_term } => {
                target["if_seq_no"] = (*sequence).into();
                target["if_primary_term"] = (*primary_term).into();
                ("delete", None)
            }
        };
        match source {
            Some(source) => format!("{{\"{verb}\":{target}}}\n{source}\n"),
            None => format!("{{\"{verb}\":{target}}}\n"),
        }
    }
}
