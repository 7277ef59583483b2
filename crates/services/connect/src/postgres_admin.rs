//! Works on the database of a `postgres` pipe for `keld pipe create` and `keld pipe delete`.
//!
//! These functions connect from the calling process and may read any file that the pipe's settings
//! name, so servers must not call them for their users.

use std::time::Duration;

use keld_client::Client;
use keld_env::Env;
use keld_pipes::{Options, Pipe, PipeDirection};
use keld_transport::timer;

use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection};
use crate::sinks;
use crate::sources::mysql;
use crate::sources::postgres::cleanup::OwnedObjects;
use crate::sources::postgres::preflight;
pub use crate::sources::postgres::preflight::DatabaseProblems;

/// The time limit for checking a database. A firewall may drop this machine's packets silently.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit for reading a pipe's stored state, which another pipe's transaction can delay.
const STATE_TIMEOUT: Duration = Duration::from_secs(15);

/// The reason why a pipe's database could not be checked or cleaned up.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PostgresAdminError {
    /// The pipe's connection settings contradict each other.
    #[error("{0}")]
    InvalidSettings(PipeError),
    /// The pipe's stored state cannot be read from the cluster.
    #[error("cannot read the pipe's stored position: {0}")]
    Cluster(PipeError),
    /// The database cannot be reached from this machine, or rejected a request.
    #[error("{0}")]
    Database(PipeError),
}

/// A pipe that has a `postgres` source or sink, or a `mysql` source.
#[derive(Clone, Debug)]
pub struct PostgresPipe {
    name: String,
    options: Options,
    /// The topics of a sink, or `None` for a source.
    from: Option<Vec<String>>,
    is_mysql: bool,
}

impl PostgresPipe {
    /// Wraps a pipe that connects to a database. Returns `None` for any other pipe.
    pub fn of(pipe: &Pipe) -> Option<Self> {
        let is_mysql = pipe.kind().name == "mysql";
        let (options, from) = match &pipe.way {
            _ if pipe.kind().name != "postgres" && !is_mysql => return None,
            PipeDirection::In { options, .. } => (options, None),
            PipeDirection::Out { options, .. } => {
                (options, Some(pipe.consumed_topics().map(str::to_owned).collect()))
            }
        };
        Some(Self { name: pipe.name.clone(), options: options.clone(), from, is_mysql })
    }

    /// The host name or address of the database server.
    pub fn host(&self) -> &str {
        self.options.text("host")
    }

    /// Checks that the connection settings agree with each other. Does no I/O.
    pub fn validate(&self) -> Result<(), PostgresAdminError> {
        PgConfig::parse(&self.options).map(drop).map_err(PostgresAdminError::InvalidSettings)
    }

    fn config(&self) -> Result<PgConfig, PostgresAdminError> {
        PgConfig::for_command(&self.options).map_err(PostgresAdminError::InvalidSettings)
    }

    /// Checks the database's configuration and the user's privileges, and changes nothing.
    pub async fn check(&self, env: &Env) -> Result<DatabaseProblems, PostgresAdminError> {
        let config = self.config()?;
        let check = self.check_with(env, &config);
        let deadline = env.clock.monotonic() + CHECK_TIMEOUT;
        let checked = timer::until(&*env.clock, deadline, Box::pin(check)).await;
        checked
            .unwrap_or_else(|_| Err(no_response(CHECK_TIMEOUT)))
            .map_err(PostgresAdminError::Database)
    }

    pub(crate) async fn check_with(
        &self,
        env: &Env,
        config: &PgConfig,
    ) -> Result<DatabaseProblems, PipeError> {
        if self.is_mysql {
            return Ok(Box::pin(mysql::preflight::check(env, config, &self.options)).await?);
        }
        let Some(topics) = &self.from else {
            return preflight::check(env, config, &self.name, &self.options).await;
        };
        let warnings = sinks::postgres::check(env, config, &self.options, topics).await?;
        Ok(DatabaseProblems { warnings, ..DatabaseProblems::default() })
    }

    /// Returns the source's replication slot, or `None` if the pipe is a sink or never got one.
    pub async fn slot(&self, client: &Client) -> Result<Option<PipeSlot>, PostgresAdminError> {
        if self.from.is_some() || self.is_mysql {
            return Ok(None);
        }
        let clock = &*client.env().clock;
        let load = OwnedObjects::load(client, &self.name);
        let loaded = timer::until(clock, clock.monotonic() + STATE_TIMEOUT, load).await;
        let objects = loaded.unwrap_or_else(|_| Err(no_response(STATE_TIMEOUT)));
        let objects = objects.map_err(PostgresAdminError::Cluster)?;
        Ok(objects.map(|objects| PipeSlot { pipe: self.clone(), objects }))
    }
}

fn no_response(timeout: Duration) -> PipeError {
    PipeError::unavailable(format!("no response within {} s", timeout.as_secs()))
}

/// The replication slot of a `postgres` source, with the publications that the source created.
#[derive(Clone, Debug)]
pub struct PipeSlot {
    pipe: PostgresPipe,
    objects: OwnedObjects,
}

impl PipeSlot {
    /// The name of the replication slot.
    pub fn name(&self) -> &str {
        &self.objects.slot
    }

    /// The slot's database, as `DATABASE on HOST:PORT`.
    pub fn location(&self) -> String {
        let options = &self.pipe.options;
        format!("{} on {}:{}", options.text("database"), self.pipe.host(), options.text("port"))
    }

    /// The SQL statements that drop the slot and the pipe's own publications.
    pub fn drop_statements(&self) -> Vec<String> {
        self.objects.statements()
    }

    /// Connects to the database, and checks that its slot belongs to the pipe.
    pub async fn connect(&self, env: &Env) -> Result<SlotConnection<'_>, PostgresAdminError> {
        let connection = self.objects.connect(env, &self.pipe.config()?).await;
        let connection = connection.map_err(PostgresAdminError::Database)?;
        Ok(SlotConnection { objects: &self.objects, connection })
    }
}

/// A connection to the database that holds a [`PipeSlot`].
pub struct SlotConnection<'a> {
    objects: &'a OwnedObjects,
    connection: PgConnection,
}

impl SlotConnection<'_> {
    /// Drops the slot and the pipe's own publications. Call it after deleting the pipe. Returns the
    /// name of the publication that is kept because the pipe did not create it, if there is one.
    pub async fn drop_slot(mut self, env: &Env) -> Result<Option<String>, PostgresAdminError> {
        self.objects.drop_all(env, &mut self.connection).await.map_err(PostgresAdminError::Database)
    }
}
