//! The `mysql` source: change data capture (CDC) from the binlog of MySQL or MariaDB.
//!
//! | state | action |
//! |---|---|
//! | no position | start at the server's current GTIDs; every table needs a snapshot |
//! | tables need a snapshot | for each: begin a consistent read, stream up to its position, read it |
//! | the binlog does not continue the position | start at the current GTIDs, and read all tables again |
//! | a foreign key may have changed a table | count its rows, and read it again unless that rules it out |
//! | otherwise | stream from the position |
//!
//! Records and the position are written in one transaction. Nothing is stored in the database.

mod cascades;
mod catalog;
mod checkpoint;
mod connection;
mod expected_values;
mod handshake;
mod key_ranges;
mod packets;
pub(crate) mod preflight;
mod snapshot;
mod status;
mod stream;
mod table_key;
pub(crate) mod table_reader;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::mysql::{
    BinlogCapture, BinlogError, Cascade, GtidSet, MySqlEnvelope, UnsupportedTable,
};
use keld_pipes::source_lag::SourceLag;
use keld_pipes::{Item, Kind, Options, Setting, SettingType, commit_order, exclusions};
use keld_transport::timer;

use self::catalog::{Catalog, TableScope, is_shadow};
use self::checkpoint::Checkpoint;
pub(crate) use self::connection::MySqlConnection;
pub(crate) use self::packets::MySqlError;
use self::snapshot::SNAPSHOT_BACKOFF;
use self::stream::PausedBinlog;
use crate::config_store::PipeStore;
use crate::connector_traits::{Source, SourceContext, SourceFuture};
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, config};

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: true, sample, run };

const KIND: Kind = Kind {
    name: "mysql",
    about: "Captures changes from MySQL or MariaDB tables (CDC) in Debezium's format, on one node at a time.",
    settings: &[
        Setting { about: "the host name or address of the server", ..config::HOST },
        Setting { default: Some("3306"), about: "the port of the server", ..config::PORT },
        Setting {
            name: "sslmode",
            default: Some(""),
            form: SettingType::Word(&["disable", "prefer", "require", "verify-ca", "verify-full"]),
            about: "whether to use TLS; if unset, verify-full, and prefer to a loopback address; prefer and require accept any certificate unless sslrootcert is set",
        },
        Setting {
            about: "a file of trusted CA certificates; if empty, verify-full uses the system's CAs",
            ..config::SSL_ROOT_CERT
        },
        config::SSL_CERT,
        config::SSL_KEY,
        config::SSL_PASSWORD,
        config::DATABASE,
        Setting {
            name: "user",
            default: None,
            form: SettingType::Text,
            about: "a user with REPLICATION SLAVE, REPLICATION CLIENT, SELECT and LOCK TABLES",
        },
        config::PASSWORD,
        Setting {
            name: "tables",
            default: Some(""),
            form: SettingType::Text,
            about: "tables to capture, comma separated; if empty, all tables of the database, including later ones",
        },
        exclusions::TABLES,
        exclusions::COLUMNS,
        Setting {
            name: "prefix",
            default: Some(""),
            form: SettingType::Text,
            about: "the prefix of the topics, which are named PREFIX.DATABASE.TABLE; if empty, the pipe's name",
        },
        commit_order::TRANSACTIONS,
        exclusions::INITIAL_SNAPSHOT,
        Setting {
            name: "snapshot.cascades",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether a table with a key is read again after a foreign key has changed it without row events, or only named in the status",
        },
        Setting {
            name: "snapshot.rows",
            default: Some("1000000"),
            form: SettingType::Number(0, 1_000_000_000),
            about: "how many rows of each table a snapshot reads before it stores its progress and streams changes; a table without a key is read whole, and with 0 every table",
        },
        Setting {
            name: "server.id",
            default: Some("0"),
            form: SettingType::Number(0, 4_294_967_295),
            about: "the pipe's ID among the server's replicas; if 0, a random one",
        },
    ],
};

/// The size of the records in one Kafka transaction. Nothing is read while it commits.
const BYTES_MAX: usize = 4 << 20;

/// The interval between checks of the server's settings and tables, unless DDL causes one earlier.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The server's error for a binlog that it cannot send.
const BINLOG_UNREADABLE: u64 = 1236;

fn sample(_options: &Options, _body: &[u8], _now_ns: i64) -> Result<Vec<Item>, PipeError> {
    Err(PipeError::config(
        "the mysql source takes no sample input: test the transforms with a sink pipe on a record of its topic",
    ))
}

fn run(ctx: SourceContext) -> SourceFuture {
    Box::pin(async move {
        let mut session = Box::pin(Session::open(&ctx)).await?;
        Box::pin(session.run()).await.map_err(PipeError::from)
    })
}

/// A running `mysql` source.
struct Session<'a> {
    /// The connection settings, which are those of the `postgres` source.
    config: PgConfig,
    scope: TableScope,
    /// The connection for catalog queries.
    control: MySqlConnection,
    lag: SourceLag<GtidSet>,
    server_id: u64,
    replica_id: u32,
    checkpoint: Checkpoint<'a>,
    /// Follows `__keld_pipes` for resync requests.
    requests: PipeStore,
    binlog: Option<PausedBinlog>,
    /// The transactions that the catalog reflects, until the stream has reached them.
    catalog_position: Option<GtidSet>,
    /// The tables that are left out as temporary copies of a migration tool.
    shadows: Vec<String>,
    cascades_at: Monotonic,
    refresh_at: Monotonic,
    snapshot_at: Monotonic,
    snapshot_backoff: Duration,
    /// Why the last snapshot of a table failed, by table.
    snapshot_errors: BTreeMap<String, String>,
    server_warnings: Vec<String>,
    /// Why the position was discarded since the pipe started, if it was.
    reset_warning: Option<String>,
}

impl<'a> Session<'a> {
    async fn open(ctx: &'a SourceContext) -> Result<Self, MySqlError> {
        let env = &ctx.worker.env;
        let config = PgConfig::new(&ctx.worker.folders, &ctx.options)?;
        let mut control = MySqlConnection::open(env, &config).await?;
        let scope = TableScope::read(&mut control, &ctx.options).await?;
        let server_id = control.server_id().await?;
        let replica_id = match ctx.options.number("server.id") {
            // Administrators choose small IDs.
            0 => (env.random.next_u64() >> 32) | (1 << 31),
            chosen => chosen,
        };

        let prefix = Some(ctx.options.text("prefix")).filter(|it| !it.is_empty());
        let envelope = MySqlEnvelope {
            flavor: control.flavor,
            prefix: prefix.unwrap_or(&ctx.pipe.name).to_owned(),
            database: scope.database.clone(),
        };
        let capture = BinlogCapture::new(envelope, server_id, control.charsets().await?);
        let executed = control.executed().await?;
        let lag = SourceLag::new(executed.clone());
        let checkpoint = Checkpoint::load(ctx, capture, executed).await?;
        Ok(Self {
            config,
            scope,
            control,
            lag,
            server_id,
            replica_id: u32::try_from(replica_id).unwrap_or(u32::MAX),
            checkpoint,
            requests: PipeStore::without_statuses(&ctx.worker.client),
            binlog: None,
            catalog_position: None,
            shadows: Vec::new(),
            cascades_at: env.clock.monotonic(),
            refresh_at: env.clock.monotonic(),
            snapshot_at: env.clock.monotonic(),
            snapshot_backoff: SNAPSHOT_BACKOFF,
            snapshot_errors: BTreeMap::new(),
            server_warnings: Vec::new(),
            reset_warning: None,
        })
    }

    fn now(&self) -> Monotonic {
        self.checkpoint.ctx.worker.env.clock.monotonic()
    }

    /// Requests a snapshot of each table that an earlier run has captured differently.
    fn follow_scope(&mut self) {
        let scope = &mut self.scope;
        let tables = &mut self.checkpoint.capture.tables;
        if scope.ignores_case
            && !tables.ignores_case
            && scope.database != scope.database.to_lowercase()
        {
            tables.request_all("an earlier release has dropped its changes");
        }
        tables.ignores_case = scope.ignores_case;
        if !tables.unseen_triggers.is_empty() {
            tables.request_all("a trigger may have changed it without row events");
        }

        scope.exclusions.inherit(&tables.exclusions);
        let earlier = std::mem::replace(&mut tables.exclusions, scope.exclusions.clone());
        for table in tables.topics.clone().into_keys() {
            if scope.exclusions.differs_from(&earlier, &scope.qualified(&table)) {
                tables.request_snapshot(&table, "its exclusions were changed");
            }
        }
    }

    async fn run(&mut self) -> Result<Infallible, MySqlError> {
        self.follow_scope();
        Box::pin(self.refresh()).await?;
        if self.checkpoint.is_new() && !self.checkpoint.ctx.options.is("snapshot.initial") {
            Box::pin(self.skip_snapshots()).await?;
        }
        self.checkpoint.ctx.report.opened();

        loop {
            let reason = match Box::pin(self.snapshot_and_stream()).await {
                Ok(()) => continue,
                Err(MySqlError::Binlog(BinlogError::Gap(reason))) => reason.to_owned(),
                // The same error ends a connection whose `server.id` another replica has taken.
                Err(MySqlError::Server { code: BINLOG_UNREADABLE, message })
                    if !message.contains("same server") =>
                {
                    if self.checkpoint.capture.position.skip_last() {
                        continue;
                    }
                    tracing::warn!(pipe = self.checkpoint.ctx.pipe.name, "{message}");
                    "the server no longer has the binlog at the pipe's position".to_owned()
                }
                Err(error) => return Err(error),
            };
            self.start_over(&reason).await?;
        }
    }

    async fn snapshot_and_stream(&mut self) -> Result<(), MySqlError> {
        self.refresh().await?;
        Box::pin(self.snapshot()).await?;
        Box::pin(self.stream(None)).await
    }

    /// Discards the position, so that every table gets a new snapshot.
    async fn start_over(&mut self, reason: &str) -> Result<(), MySqlError> {
        let ctx = self.checkpoint.ctx;
        let warning = format!("{reason}, so all tables are read again; some changes have no event");
        if self.reset_warning.replace(warning).is_some() {
            timer::sleep(&*ctx.worker.env.clock, SNAPSHOT_BACKOFF).await;
        }

        let executed = self.control.executed().await?;
        self.checkpoint.capture.reset(executed, reason);
        self.checkpoint.capture.is_catalog_stale = true;
        if !self.scope.exclusions.is_empty() {
            let columns = self.scope.columns(&mut self.control).await?;
            self.checkpoint.capture.tables.exclusions.doubt(&columns);
        }
        self.checkpoint.save().await
    }

    /// Opens another connection, which a load balancer must not take to another server.
    async fn connect(&mut self) -> Result<MySqlConnection, MySqlError> {
        let env = &self.checkpoint.ctx.worker.env;
        let mut connection = MySqlConnection::open(env, &self.config).await?;
        if connection.server_id().await? != self.server_id {
            return Err(MySqlError::Connection(
                "the address now leads to another server".to_owned(),
            ));
        }
        Ok(connection)
    }

    /// Waits until `information_schema` shows the DDL that the stream has read.
    async fn await_ddl(&mut self) -> Result<(), MySqlError> {
        match self.checkpoint.capture.unconfirmed_ddl.take() {
            Some(transactions) => self.control.await_commit(&transactions).await,
            None => Ok(()),
        }
    }

    /// Reads the wanted tables, or `only` one, with the exclusions as the binlog has renamed them.
    async fn read_catalog(&mut self, only: Option<&str>) -> Result<Catalog, MySqlError> {
        let exclusions = &mut self.checkpoint.capture.tables.exclusions;
        if exclusions.needs_confirmation() {
            let columns = self.scope.columns(&mut self.control).await?;
            exclusions
                .confirm(&columns)
                .map_err(|error| MySqlError::Settings(error.to_string()))?;
        }
        self.scope.exclusions.clone_from(exclusions);
        self.scope.catalog(&mut self.control, only).await
    }

    /// Requests a snapshot of all tables if the server has replicated changes without logging them.
    /// Fails while it does so.
    async fn follow_unlogged_replication(&mut self) -> Result<(), MySqlError> {
        let replication = preflight::unlogged_replication(&mut self.control).await?;
        let tables = &mut self.checkpoint.capture.tables;
        let earlier =
            std::mem::replace(&mut tables.unlogged_replication, replication.applied.clone());
        let has_moved = earlier.is_some() && earlier != replication.applied;
        if has_moved || replication.problem.is_some() {
            tables.request_all("the server has replicated changes without logging them");
            self.checkpoint.save().await?;
        }
        replication.problem.map_or(Ok(()), |problem| Err(MySqlError::Settings(problem)))
    }

    /// Reads the server's settings and tables again, if that is due.
    async fn refresh(&mut self) -> Result<(), MySqlError> {
        let now = self.now();
        if !std::mem::take(&mut self.checkpoint.capture.is_catalog_stale) && now < self.refresh_at {
            return Ok(());
        }
        self.refresh_at = now + REFRESH_INTERVAL;
        let problems = preflight::settings(&mut self.control, &self.scope).await?;
        if !problems.errors.is_empty() {
            return Err(MySqlError::Settings(problems.errors.join(" ")));
        }
        self.server_warnings = problems.warnings;
        self.follow_unlogged_replication().await?;

        self.await_ddl().await?;
        let mut catalog = self.read_catalog(None).await?;
        self.read_dependencies().await?;
        self.catalog_position = Some(self.control.executed().await?);

        let capture = &mut self.checkpoint.capture;
        for (table, columns) in &mut catalog {
            let keys = capture.foreign_keys.as_ref();
            if let Some(parent) =
                keys.and_then(|it| it.hidden_ancestor(&self.scope.database, table))
            {
                *columns = Err(UnsupportedTable::HiddenParent(parent));
            }
        }
        let exists = |table: &str| {
            catalog.contains_key(table)
                || capture.tables.topics.contains_key(table)
                || !self.scope.wants(table)
        };
        let new = catalog
            .keys()
            .filter(|it| self.scope.listed.is_empty() && !capture.tables.topics.contains_key(*it));
        self.shadows = new.filter(|table| is_shadow(table, exists)).cloned().collect();
        catalog.retain(|table, _| !self.shadows.contains(table));

        let is_ignored = |table: &&String| {
            !self.scope.wants(table) || catalog.get(table.as_str()).is_some_and(Result::is_err)
        };
        capture.ignored = capture.tables.topics.keys().filter(is_ignored).cloned().collect();
        for table in &capture.ignored {
            capture.tables.request_snapshot(table, "it was not captured for a time");
        }
        let is_gone =
            |table: &String, _: &mut Cascade| !catalog.get(table).is_some_and(Result::is_ok);
        let gone: Vec<_> = capture.tables.cascades.extract_if(.., is_gone).collect();
        for (table, _) in gone {
            capture.tables.request_snapshot(&table, "it was not captured for a time");
        }
        capture.catalog = catalog;
        Ok(())
    }
}
