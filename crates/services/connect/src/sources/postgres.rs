//! The `postgres` source: change data capture (CDC) from a logical replication slot.
//!
//! | state | action |
//! |---|---|
//! | no position | create the slot, read all tables from its snapshot, then stream |
//! | a position, but the slot or a publication is unusable | discard the position |
//! | tables need a snapshot, or the first one was interrupted | export one from a temporary slot, stream up to its LSN, read the tables |
//! | otherwise | stream from the position |
//!
//! Records and the position are written in one transaction. The LSN is confirmed to the server afterwards.

mod checkpoint;
mod claims;
pub(crate) mod cleanup;
mod ddl_event_trigger;
mod descriptions;
mod excluded;
mod failover;
mod generated_columns;
mod key_ranges;
mod migrations;
pub(crate) mod preflight;
mod privileges;
mod publications;
mod resync_requests;
mod slot;
mod snapshot;
mod stream;
mod system_catalogs;
mod unpublished_changes;

use std::convert::Infallible;
use std::time::Duration;

use keld_client::Client;
use keld_pipes::postgres::{PgOutputDecoder, WalPosition};
use keld_pipes::source_lag::SourceLag;
use keld_pipes::{Item, Kind, Options, Setting, SettingType, commit_order, exclusions};

pub(crate) use self::checkpoint::stored_exclusions;
use self::checkpoint::{Checkpoint, SlotClaim, StoredState};
use self::generated_columns::GeneratedColumns;
use self::publications::Publications;
use self::slot::{OwnerLabel, Slot, SlotSnapshot, wal_end};
use self::snapshot::SnapshotReader;
use self::stream::StreamEnd;
use crate::config_store::PipeStore;
use crate::connector_traits::{Source, SourceContext, SourceFuture};
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection, config};
use crate::source_offsets;
use crate::worker_context::CA_CERTIFICATES;

pub(crate) const SOURCE: Source = Source { kind: &KIND, is_single_node: true, sample, run };

const KIND: Kind = Kind {
    name: "postgres",
    about: "Captures changes from PostgreSQL tables (CDC) in Debezium's format, on one node at a time.",
    settings: &[
        config::HOST,
        config::PORT,
        config::TLS,
        CA_CERTIFICATES,
        config::SSL_MODE,
        config::SSL_ROOT_CERT,
        config::SSL_CERT,
        config::SSL_KEY,
        config::SSL_PASSWORD,
        config::CHANNEL_BINDING,
        config::DATABASE,
        Setting {
            name: "user",
            default: None,
            form: SettingType::Text,
            about: "a user with the REPLICATION attribute and SELECT on the tables",
        },
        config::PASSWORD,
        Setting {
            name: "tables",
            default: Some(""),
            form: SettingType::Text,
            about: "tables to capture, comma separated, such as public.orders; if empty, all tables, which needs a superuser",
        },
        exclusions::TABLES,
        exclusions::COLUMNS,
        Setting {
            name: "prefix",
            default: Some(""),
            form: SettingType::Text,
            about: "the prefix of the topics, which are named PREFIX.SCHEMA.TABLE; if empty, the pipe's name",
        },
        Setting {
            name: "delete.placeholders",
            default: Some("false"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether a delete event has zero or an empty value, as in Debezium, instead of null for each NOT NULL column that PostgreSQL does not send",
        },
        commit_order::TRANSACTIONS,
        Setting {
            name: "generated.columns",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether inserts and updates have the values of generated columns, as snapshots do",
        },
        Setting {
            name: "partitions",
            default: Some("leaf"),
            form: SettingType::Word(&["leaf", "root"]),
            about: "whether each partition of a partitioned table has its own topic, or all have that of the table",
        },
        Setting {
            name: "slot.failover",
            default: Some("auto"),
            form: SettingType::Word(&["true", "false", "auto"]),
            about: "whether to make the replication slot a failover slot, which PostgreSQL 17 synchronizes to standbys; auto is true if the server can",
        },
        exclusions::INITIAL_SNAPSHOT,
        Setting {
            name: "snapshot.rows",
            default: Some("1000000"),
            form: SettingType::Number(0, 1_000_000_000),
            about: "how many rows a snapshot reads before it stores its progress and streams changes; a table without a key is read whole, and with 0 every table",
        },
        Setting {
            name: "snapshot.migrations",
            default: Some("true"),
            form: SettingType::Word(&["auto", "true", "false"]),
            about: "whether a table is read again after a migration that changes its rows without change events, or only named in the status; auto is true",
        },
    ],
};

/// The maximum number of records in one Kafka transaction of the `postgres` source. Nothing is read
/// from the database while the transaction commits. `BYTES_MAX` limits the bytes likewise.
const ITEMS_MAX: usize = 20_000;
const BYTES_MAX: usize = 4 << 20;

/// How long the pipe streams changes before it retries a table snapshot that was postponed or could
/// not start.
const SNAPSHOT_BACKOFF: Duration = Duration::from_secs(5);

/// The settings of the connection that manages PostgreSQL publications. The timeouts limit
/// how long it waits for a lock, and how long it holds one if the Keld cluster stalls. The lock
/// timeout exceeds the default `deadlock_timeout`, after which autovacuum releases a conflicting
/// lock.
const CONTROL_SETTINGS: [&str; 3] =
    ["lock_timeout = '1500ms'", "idle_in_transaction_session_timeout = '5s'", "jit = off"];

const WAL_LEVEL_ADVICE: &str = "run ALTER SYSTEM SET wal_level = logical; and restart PostgreSQL";

fn sample(_options: &Options, _body: &[u8], _now_ns: i64) -> Result<Vec<Item>, PipeError> {
    Err(PipeError::config(
        "the postgres source takes no sample input: test the transforms with a sink pipe on a record of its topic",
    ))
}

fn run(ctx: SourceContext) -> SourceFuture {
    Box::pin(async move {
        let Err(error) = async { Session::open(&ctx).await?.run().await }.await;
        Err(privileges::explain(&ctx, error).await)
    })
}

/// The replication slot of the source `pipe`, unless the pipe has yet to read a table's rows.
pub(crate) async fn streaming_slot(
    client: &Client,
    pipe: &str,
) -> Result<Option<String>, PipeError> {
    let stored = source_offsets::read(client, &format!("{pipe}/*/")).await;
    let StoredState { position, source } = StoredState::parse(&stored?)?;
    let is_streaming = position.is_some() && source.pending.is_empty();
    Ok(is_streaming.then(|| source.slot.unwrap_or_else(|| slot::default_name(pipe))))
}

/// A running `postgres` source.
struct Session<'a> {
    config: PgConfig,
    /// The PostgreSQL connection for catalog queries and for altering publications.
    control: PgConnection,
    checkpoint: Checkpoint<'a>,
    slot: Slot,
    publications: Publications,
    changes: PgOutputDecoder,
    generated: GeneratedColumns,
    /// Follows `__keld_pipes` for resync requests.
    requests: PipeStore,
}

impl<'a> Session<'a> {
    /// Finds the pipe's replication slot, and creates or repairs its PostgreSQL publications.
    async fn open(ctx: &'a SourceContext) -> Result<Self, PipeError> {
        let (env, options) = (&ctx.worker.env, &ctx.options);
        let config = PgConfig::new(&ctx.worker.folders, options)?;
        let mut checkpoint = Checkpoint::load(ctx).await?;
        let cluster = ctx.worker.client.metadata().cluster_id.clone();
        let owner = OwnerLabel {
            pipe: ctx.pipe.name.clone(),
            cluster: cluster
                .ok_or_else(|| PipeError::unavailable("the cluster has not reported its id"))?,
            tables: options.list("tables").map(str::to_owned).collect(),
            is_adopted: false,
            is_by_root: options.text("partitions") == "root",
            claim: ctx.fence.claim("").unwrap_or_default(),
        };
        let mut control = PgConnection::open(env, &config, false).await?;
        CONTROL_SETTINGS.into_iter().for_each(|setting| control.set_local(setting));
        // Nothing is created in a database that cannot be followed.
        if control.value("SHOW wal_level").await? != "logical" {
            return Err(PipeError::config(format!(
                "change data capture needs wal_level=logical: {WAL_LEVEL_ADVICE}"
            )));
        }
        checkpoint.confirm_exclusions(&mut control).await?;
        checkpoint.lag = SourceLag::new(wal_end(&mut control).await?);
        let mut replication = PgConnection::open(env, &config, true).await?;
        let (slot, claim) =
            Slot::resolve(&mut control, &mut replication, &mut checkpoint, &owner).await?;
        drop(replication);
        Box::pin(claims::store_claim(ctx, &mut control, &slot.name, &owner)).await?;
        let mut publications =
            Publications::open(&mut control, &mut checkpoint, &slot.name, owner).await?;
        let claim = SlotClaim { publications: publications.created(&mut control).await?, ..claim };
        if checkpoint.claim.replace(claim.clone()) != Some(claim)
            || checkpoint.has_unsaved_entries()
        {
            checkpoint.save().await?;
        }
        if let Some(warning) = checkpoint.reset_warning.take() {
            publications.note(warning);
        }
        if control.value("SHOW synchronous_standby_names").await?.contains('*') {
            publications.note(
                "synchronous_standby_names contains *, so commits may wait for this pipe: list the \
                 standbys by name"
                    .to_owned(),
            );
        }
        publications.reconcile(&mut control, &mut checkpoint).await?;
        let prefix = Some(options.text("prefix")).filter(|it| !it.is_empty());
        let changes =
            PgOutputDecoder::new(prefix.unwrap_or(&ctx.pipe.name), options.text("database"));
        let requests = PipeStore::without_statuses(&ctx.worker.client);
        let generated = GeneratedColumns::new();
        let mut session =
            Self { config, control, checkpoint, slot, publications, changes, generated, requests };
        session.enable_failover().await?;
        session.detect_migrations().await?;
        session.checkpoint.follow_exclusions().await?;
        session.detect_unpublished_changes().await?;
        session.checkpoint.note_removals(&mut session.control, &session.changes).await?;
        Ok(session)
    }

    async fn run(mut self) -> Result<Infallible, PipeError> {
        // Without a snapshot, only the changes after the creation of the slot are captured.
        let ctx = self.checkpoint.ctx;
        if ctx.options.is("snapshot.initial") || !self.checkpoint.tables.is_empty() {
            ctx.report.opened();
        }
        if self.checkpoint.position.is_none() {
            self.initial_snapshot().await?;
        }
        ctx.report.opened();

        let clock = &*self.checkpoint.ctx.worker.env.clock;
        loop {
            let split_lsn = self.checkpoint.split_lsn;
            let end = if self.checkpoint.position.is_some_and(|it| it.end < split_lsn) {
                StreamEnd::Lsn(split_lsn)
            } else if self.checkpoint.pending.is_empty() {
                StreamEnd::Never
            } else if self.pending_snapshot().await? {
                continue;
            } else {
                StreamEnd::Time(clock.monotonic() + SNAPSHOT_BACKOFF)
            };
            self.stream(end).await?;
        }
    }

    /// Creates the replication slot and writes the existing rows of all published tables to topics.
    async fn initial_snapshot(&mut self) -> Result<(), PipeError> {
        let env = &self.checkpoint.ctx.worker.env;
        self.slot.remove(env, &mut self.control).await?;
        let snapshot = match self.slot.create(self.checkpoint.ctx, &self.config).await {
            Err(error) if error.sqlstate() == "42710" => {
                // Another client has just created a slot of this name.
                self.checkpoint.claim = None;
                self.checkpoint.save().await?;
                return Err(error);
            }
            created => created?,
        };
        self.enable_failover().await?;
        if self.checkpoint.tables.is_empty() && !self.checkpoint.ctx.options.is("snapshot.initial")
        {
            return Box::pin(self.skip_snapshot(snapshot.lsn)).await;
        }

        // If the snapshot is interrupted, the slot still has the deletes of the rows written so far.
        let tables = system_catalogs::tables(&mut self.control, self.publications.scope()).await?;
        self.checkpoint.pending =
            tables.iter().filter(|it| it.is_logged).map(|it| it.oid).collect();
        self.checkpoint.position = Some(WalPosition::of_new_slot(snapshot.lsn));
        self.checkpoint.save().await?;
        let (config, changes, publications) = (&self.config, &self.changes, &self.publications);
        let reader = SnapshotReader { config, changes, publications, snapshot: &snapshot.name };
        match reader.read(&mut self.checkpoint).await {
            Ok(_) => Ok(()),
            Err(error) if self.checkpoint.snapshot_rows > 0 => Err(error),
            Err(error) => {
                // The next attempt creates a new slot. Until then this one would only retain WAL.
                drop(snapshot);
                (self.checkpoint.position, self.checkpoint.pending) = Default::default();
                self.checkpoint.save().await?;
                self.slot.remove(env, &mut self.control).await.ok();
                Err(error)
            }
        }
    }

    /// Writes the existing rows of the PostgreSQL tables that still need a snapshot to topics.
    /// Returns false if the caller should back off before it tries again.
    async fn pending_snapshot(&mut self) -> Result<bool, PipeError> {
        let exported = SlotSnapshot::temporary(self.checkpoint.ctx, &self.config).await;
        let error = exported.as_ref().err().map(|error| format!(": {error}"));
        self.checkpoint.snapshot_error = error.unwrap_or_default();
        let Ok(snapshot) = exported else { return Ok(false) };
        if !self.stream(StreamEnd::Lsn(snapshot.lsn)).await? {
            return Ok(true);
        }
        let (config, changes, publications) = (&self.config, &self.changes, &self.publications);
        let reader = SnapshotReader { config, changes, publications, snapshot: &snapshot.name };
        let is_paused = reader.read(&mut self.checkpoint).await?;
        if is_paused {
            // The stream between two parts may be too short for a tick.
            self.maintain().await?;
        }
        Ok(is_paused || self.checkpoint.pending.is_empty())
    }
}
