//! Makes the pipe's slot a failover slot, which PostgreSQL 17 synchronizes to its standbys.

use keld_pipes::postgres::{literal, quoted};

use super::Session;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// The reason why the server cannot have failover slots, if it cannot.
pub(super) async fn obstacle(connection: &mut PgConnection) -> Result<Option<String>, PipeError> {
    let query = "SELECT current_setting('server_version_num')::int < 170000 OR pg_is_in_recovery()";
    let reason = "source.slot.failover=true needs a primary server of PostgreSQL 17 or later";
    Ok((connection.value(query).await? == "t").then(|| reason.to_owned()))
}

impl Session<'_> {
    /// Applies `source.slot.failover` to the slot, if it exists.
    pub(super) async fn enable_failover(&mut self) -> Result<(), PipeError> {
        let ctx = self.checkpoint.ctx;
        let is_required = ctx.options.is("slot.failover");
        if ctx.options.text("slot.failover") == "false" {
            return Ok(());
        }
        if let Some(reason) = obstacle(&mut self.control).await? {
            return if is_required { Err(PipeError::config(reason)) } else { Ok(()) };
        }
        let standbys = "SELECT current_setting('synchronized_standby_slots')";
        let physical = "SELECT 1 FROM pg_replication_slots WHERE slot_type = 'physical'";
        let expects_standby = is_required || !self.control.rows(physical).await?.is_empty();
        if expects_standby && self.control.value(standbys).await?.is_empty() {
            self.publications.note(
                "synchronized_standby_slots is empty, so the pipe can get ahead of a standby, and \
                 then needs a new snapshot after a failover"
                    .to_owned(),
            );
        }

        let name = &self.slot.name;
        let query = format!(
            "SELECT failover FROM pg_replication_slots WHERE slot_name = {}",
            literal(name)
        );
        if self.control.value(&query).await? == "f" {
            self.slot.await_release(&ctx.worker.env, &mut self.control).await?;
            let alter = format!("ALTER_REPLICATION_SLOT {} (FAILOVER true)", quoted(name));
            let mut replication = PgConnection::open(&ctx.worker.env, &self.config, true).await?;
            replication.rows(&alter).await?;
        }
        Ok(())
    }
}
