//! Reports that several operations share.

use serde::Serialize;

/// The report of a change that has nothing to return but a confirmation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Done {
    /// One sentence that says what changed.
    pub done: String,
}

impl Done {
    /// Creates the report from its sentence.
    pub fn new(text: impl Into<String>) -> Self {
        Self { done: text.into() }
    }
}
