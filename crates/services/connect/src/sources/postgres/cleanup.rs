//! Drops the replication slot and the publications that a `postgres` source leaves in its database.

use std::time::Duration;

use keld_client::{Admin, Client, ClientError};
use keld_env::{Env, Monotonic};
use keld_pipes::PIPE_ID_PREFIX;
use keld_pipes::postgres::{identifier, literal};
use keld_transport::timer;
use keld_types::GroupId;

use super::checkpoint::StoredState;
use super::slot::{
    OwnerLabel, ServerIdentity, Slot, companion_name, default_name, snapshot_prefix,
};
use super::system_catalogs;
use crate::config_store::PipeStore;
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection};
use crate::{source_offsets, term_fence};

/// How long to wait for a node to stop the deleted pipe and release its slot.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_POLL: Duration = Duration::from_millis(100);

/// The SQLSTATE of an attempt to drop a slot that a connection is using.
const OBJECT_IN_USE: &str = "55006";

/// The replication slot and publications that a `postgres` source has recorded as its own.
#[derive(Clone, Debug)]
pub(crate) struct OwnedObjects {
    client: Client,
    pipe: String,
    pub(crate) slot: String,
    /// The server and database of the slot. Earlier releases did not store them.
    server: Option<String>,
    /// The publications that the pipe created. An administrator's publication is not among them.
    publications: Vec<String>,
}

impl OwnedObjects {
    /// Reads the stored state of the source `pipe`. Returns `None` if it never chose a slot.
    pub(crate) async fn load(client: &Client, pipe: &str) -> Result<Option<Self>, PipeError> {
        let stored = match source_offsets::read(client, &format!("{pipe}/*/")).await {
            Err(ClientError::Topic { .. }) => return Ok(None),
            stored => stored?,
        };
        let StoredState { position, source } = StoredState::parse(&stored)?;
        let slot = source.slot.or_else(|| position.map(|_| default_name(pipe)));
        let (pipe, server, publications) = (pipe.to_owned(), source.server, source.publications);
        Ok(slot.map(|slot| Self { client: client.clone(), pipe, slot, server, publications }))
    }

    /// Returns the SQL statements with which an administrator drops the source's replication slot,
    /// publications and event trigger.
    pub(crate) fn statements(&self) -> Vec<String> {
        let mut statements = vec![self.drop_slot()];
        statements.extend(self.publications.iter().map(|name| drop_publication(name)));
        statements.extend((!self.publications.is_empty()).then(|| self.drop_guard()));
        statements
    }

    fn drop_slot(&self) -> String {
        format!("SELECT pg_drop_replication_slot({})", literal(&self.slot))
    }

    fn drop_guard(&self) -> String {
        format!(
            "DROP SCHEMA IF EXISTS {} CASCADE",
            identifier(&companion_name(&self.slot, "guard"))
        )
    }

    /// Connects to the database, and checks that the slot there is this pipe's.
    pub(crate) async fn connect(
        &self,
        env: &Env,
        config: &PgConfig,
    ) -> Result<PgConnection, PipeError> {
        let mut connection = PgConnection::open(env, config, false).await?;
        if let Some(server) = &self.server {
            let mut replication = PgConnection::open(env, config, true).await?;
            if ServerIdentity::of(&mut replication).await?.name() != *server {
                return Err(PipeError::config("the pipe created its slot in another database"));
            }
        }
        match Slot::label(&mut connection, &self.slot).await? {
            Some(label) if label.pipe != self.pipe => Err(PipeError::config(format!(
                "slot {} now belongs to pipe {}",
                self.slot, label.pipe
            ))),
            Some(label) if self.is_taken_over(&label).await? => Err(PipeError::config(format!(
                "slot {} now belongs to the cluster that has taken over the pipe",
                self.slot
            ))),
            _ => Ok(connection),
        }
    }

    async fn is_taken_over(&self, label: &OwnerLabel) -> Result<bool, PipeError> {
        let Some(found) = term_fence::parse(&label.claim) else { return Ok(false) };
        let mut store = PipeStore::without_statuses(&self.client);
        Box::pin(store.catch_up(Duration::ZERO)).await?;
        let cluster = self.client.metadata().cluster_id.clone().unwrap_or_default();
        Ok(store.state().term.is_replaced_by(&cluster, &found))
    }

    /// Waits until no node runs the deleted pipe, which would create its objects again. It releases
    /// the slot earlier, for example for a snapshot. A user who may not see its group does not wait.
    async fn await_stop(&self, env: &Env, deadline: Monotonic) {
        let group = [GroupId::new(format!("{PIPE_ID_PREFIX}{}", self.pipe))];
        let admin = Admin::new(self.client.clone());
        while let Ok(described) = Box::pin(admin.describe_groups(&group)).await
            && described.values().flatten().any(|it| !it.members.is_empty())
            && env.clock.monotonic() < deadline
        {
            timer::sleep(&*env.clock, STOP_POLL).await;
        }
    }

    /// Waits until the deleted pipe has stopped, then drops its replication slot and its other
    /// PostgreSQL objects. A publication that the pipe did not create is kept, and its name is
    /// returned.
    pub(crate) async fn drop_all(
        &self,
        env: &Env,
        connection: &mut PgConnection,
    ) -> Result<Option<String>, PipeError> {
        let drop_slot = format!(
            "{} FROM pg_replication_slots WHERE slot_name = {} AND database = current_database()",
            self.drop_slot(),
            literal(&self.slot)
        );
        let deadline = env.clock.monotonic() + STOP_TIMEOUT;
        self.await_stop(env, deadline).await;
        while let Err(error) = connection.attempt(&drop_slot).await? {
            if error.sqlstate() != OBJECT_IN_USE || env.clock.monotonic() >= deadline {
                return Err(error);
            }
            timer::sleep(&*env.clock, STOP_POLL).await;
        }

        // The server drops a temporary slot only once it notices that the connection has closed.
        let temporary = format!(
            "SELECT 1 FROM pg_replication_slots WHERE strpos(slot_name::text, {}) = 1 \
             AND database = current_database()",
            literal(&snapshot_prefix(&self.pipe))
        );
        while !connection.rows(&temporary).await?.is_empty() && env.clock.monotonic() < deadline {
            timer::sleep(&*env.clock, STOP_POLL).await;
        }

        let (mut kept, mut is_managed) = (None, false);
        // The comments decide, because an administrator may have replaced a publication meanwhile.
        for name in [self.slot.clone(), companion_name(&self.slot, "inserts")] {
            let Some(publication) = system_catalogs::publication(connection, &name).await? else {
                continue;
            };
            let label = OwnerLabel::parse(&publication.comment).filter(|it| it.pipe == self.pipe);
            is_managed |= label.is_some();
            match label {
                Some(label) if !label.is_adopted => {
                    drop(connection.rows(&drop_publication(&name)).await?)
                }
                _ => kept = Some(name),
            }
        }
        if is_managed {
            connection.rows(&self.drop_guard()).await?;
        }
        Ok(kept)
    }
}

fn drop_publication(name: &str) -> String {
    format!("DROP PUBLICATION IF EXISTS {}", identifier(name))
}
