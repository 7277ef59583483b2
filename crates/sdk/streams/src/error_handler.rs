//! The handler that decides what happens to a record that fails.

use keld_record::Header;
use std::fmt;
use std::sync::Arc;

/// The topic record that a task is processing, before deserialization.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct InputRecord<'r> {
    /// The topic, which is an internal one behind a repartition.
    pub topic: &'r str,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The serialized key.
    pub key: Option<&'r [u8]>,
    /// The serialized value.
    pub value: Option<&'r [u8]>,
    /// The headers.
    pub headers: &'r [Header],
}

/// The result of the handler that [`Topology::on_error`](crate::Topology::on_error) sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ErrorResponse {
    /// Writes the record to the dead-letter topic and continues. This is the default.
    DeadLetter,
    /// Logs the error and continues.
    Skip,
    /// Stops the application without committing, so that the next start reads the record again.
    Stop,
}

type Handle = dyn Fn(&str, Option<InputRecord<'_>>) -> ErrorResponse + Send + Sync;

/// A topology's error handler, if it has one.
#[derive(Clone, Default)]
pub(crate) struct ErrorHandler(pub(crate) Option<Arc<Handle>>);

impl ErrorHandler {
    pub(crate) fn respond(&self, reason: &str, record: Option<InputRecord<'_>>) -> ErrorResponse {
        self.0.as_ref().map_or(ErrorResponse::DeadLetter, |handle| handle(reason, record))
    }
}

impl fmt::Debug for ErrorHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ErrorHandler").finish_non_exhaustive()
    }
}
