//! Reports that several operations share.

use serde::Serialize;

use crate::command_error::{Failure, Outcome};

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

/// The report of an operation on several objects that may fail for only some of them.
#[derive(Debug)]
#[must_use]
pub struct Partial<T> {
    /// The report on the objects for which the operation succeeded.
    pub report: T,
    /// The last error, if there was any.
    pub outcome: Outcome,
}

impl<T> Partial<T> {
    /// The report if nothing failed.
    pub fn into_result(self) -> Result<T, Failure> {
        self.outcome.map(|()| self.report)
    }
}
