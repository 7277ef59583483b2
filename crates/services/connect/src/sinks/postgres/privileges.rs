//! Suggests the `GRANT` statement that fixes a permission error of the sink.

use keld_pipes::postgres::quoted;
use keld_types::TopicName;

use super::PostgresSink;
use crate::pipe_error::PipeError;

impl PostgresSink {
    /// If `error` is a PostgreSQL permission error from writing the records of `topic`, adds the
    /// missing `GRANT` statement to its text.
    pub(super) fn explain(&self, topic: &TopicName, error: PipeError) -> PipeError {
        // PostgreSQL names the object of a permission error only in its message.
        let message = error.to_string();
        let table = self.table_of(topic);
        let privilege = match table.split_once('.') {
            Some((schema, _)) if message.contains("for schema") => {
                format!("USAGE ON SCHEMA {}", quoted(schema))
            }
            _ if message.contains("for sequence") => {
                let schema = table.split_once('.').map_or("public", |(schema, _)| schema);
                format!("USAGE ON ALL SEQUENCES IN SCHEMA {}", quoted(schema))
            }
            _ if message.contains("row-level security") => return error,
            _ if message.contains("keld_moved_rows") => "ALL ON keld_moved_rows".into(),
            _ if message.contains("keld_stale_rows") => "ALL ON keld_stale_rows".into(),
            _ if message.contains("keld_offsets") => {
                "SELECT, INSERT, UPDATE ON keld_offsets".into()
            }
            _ => format!("SELECT, INSERT, UPDATE, DELETE ON {}", quoted(&table)),
        };
        self.config.suggest_grant(error, &privilege)
    }
}
