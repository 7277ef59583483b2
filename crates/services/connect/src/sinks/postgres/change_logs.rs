//! Recognizes a change log after a failed write: a table without a primary key whose source has one.
//!
//! A write can fail before the sink has looked at its table, so the database decides.

use keld_pipes::postgres::literal;
use keld_types::TopicName;

use super::copy_state::CopyState;
use super::{PostgresSink, find_table};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

impl PostgresSink {
    /// Whether the table of `topic` is a change log, or the user may yet create it as one.
    pub(super) async fn detect_change_log(&mut self, topic: &TopicName) -> Result<bool, PipeError> {
        // The sink's transaction may still be open, so this connection must only read.
        let mut connection = PgConnection::open(&self.env, &self.config, false).await?;
        let source = self.source(topic).await?;
        let (name, exists) =
            find_table(&mut connection, (&self.pipe, &self.table), topic.as_str(), source.as_ref())
                .await?;
        if !exists {
            return Ok(!self.creates_tables);
        }
        if !connection.primary_key(&name).await?.is_empty() {
            return Ok(false);
        }

        // The source's description comes last, because the records may predate its key.
        if let Some(has_key) = self.source_keys.get(topic) {
            return Ok(*has_key);
        }
        let query = format!(
            "SELECT refused FROM keld_offsets WHERE pipe = {} AND topic = {} AND part = -1",
            literal(&self.pipe),
            literal(topic.as_str())
        );
        let row = connection.texts::<1>(&query).await?.pop();
        let state = row.and_then(|[text]| serde_json::from_str::<CopyState>(&text).ok());
        let has_key_now = source.is_none_or(|it| it.columns.iter().any(|column| column.is_key));
        Ok(state.and_then(|it| it.has_source_key()).unwrap_or(has_key_now))
    }
}
