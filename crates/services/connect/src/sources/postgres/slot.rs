//! Names and ownership of a pipe's replication slot and publications.
//!
//! The default name, `keld_PIPE`, is ambiguous: `eu-shop` and `eu_shop` share it, and so do equally named
//! pipes of two clusters. A slot cannot carry a label, so the owner is recorded in the comment of the
//! publications, and in the pipe's own [`SlotClaim`]. A slot is used or dropped only with such a proof.

use std::convert::Infallible;
use std::time::Duration;

use keld_env::Env;
use keld_pipes::postgres::{literal, quoted};
use keld_transport::timer;
use ring::digest;
use serde::{Deserialize, Serialize};

use super::checkpoint::{Checkpoint, SlotClaim};
use crate::connector_traits::SourceContext;
use crate::pipe_error::PipeError;
use crate::postgres::{PgConfig, PgConnection};
use crate::source_offsets::to_value;

/// The maximum length of a PostgreSQL identifier in bytes. The server truncates longer ones.
const NAME_BYTES_MAX: usize = 63;

/// How long to wait for PostgreSQL to release the replication slot that a closed connection was
/// using.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const RELEASE_POLL: Duration = Duration::from_millis(50);

/// The reason for a new snapshot when the WAL no longer contains the stored position.
pub(super) const RESTORED: &str = "the database was restored to an earlier state";

/// How often the server is probed while it creates a slot.
const CREATION_POLL: Duration = Duration::from_secs(5);

/// Parses an LSN such as `16/B374D848`.
pub(super) fn parse_lsn(text: &str) -> Result<u64, PipeError> {
    let hex = |part| u64::from_str_radix(part, 16).ok();
    let lsn = text.split_once('/').and_then(|(high, low)| Some(hex(high)? << 32 | hex(low)?));
    lsn.ok_or_else(|| PipeError::unavailable(format!("PostgreSQL returned an invalid LSN: {text}")))
}

/// The LSN up to which the server can send its WAL.
pub(super) async fn wal_end(control: &mut PgConnection) -> Result<u64, PipeError> {
    let query = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
                 ELSE pg_current_wal_flush_lsn() END";
    parse_lsn(&control.value(query).await?)
}

/// Returns the preferred name for a pipe's replication slot and publication, which is used unless
/// another pipe has taken it.
pub(super) fn default_name(pipe: &str) -> String {
    let letters = pipe.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    format!("keld_{letters}").chars().take(NAME_BYTES_MAX).collect()
}

/// Returns a name of at most 53 bytes, made of the start of `name` and a hash of `seed`.
fn hashed(name: &str, seed: &str) -> String {
    let hash = digest::digest(&digest::SHA256, seed.as_bytes());
    let hash = hex::encode(&hash.as_ref()[..4]);
    format!("{name:.44}_{hash}")
}

/// The start of the names of a pipe's temporary slots.
pub(super) fn snapshot_prefix(pipe: &str) -> String {
    hashed("keld_snapshot", pipe)
}

/// Returns the name `SLOT-SUFFIX` for a database object that belongs to the same pipe as the
/// replication slot. No slot name has a hyphen, so it cannot collide with another pipe's slot name.
pub(super) fn companion_name(slot: &str, suffix: &str) -> String {
    let name = format!("{slot}-{suffix}");
    if name.len() <= NAME_BYTES_MAX { name } else { format!("{}-{suffix}", hashed(slot, slot)) }
}

/// The SQL `COMMENT` that marks a publication as managed by a pipe.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct OwnerLabel {
    #[serde(rename = "keld.pipe")]
    pub(super) pipe: String,
    #[serde(rename = "keld.cluster")]
    pub(super) cluster: String,
    /// The tables that the pipe setting `source.tables` listed when the PostgreSQL publication was
    /// created.
    pub(super) tables: Vec<String>,
    /// Whether the publication existed before the pipe managed it. An administrator may have created
    /// it, so it is not dropped with the pipe.
    #[serde(default, rename = "adopted", skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_adopted: bool,
    /// Whether the pipe had `source.partitions=root` when the publication was created.
    #[serde(default, rename = "root", skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_by_root: bool,
    /// The term of the pipe's cluster, once one has taken over.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) claim: String,
}

impl OwnerLabel {
    pub(super) fn parse(comment: &str) -> Option<Self> {
        serde_json::from_str(comment).ok()
    }

    /// Fails if this label of `slot` says that a successor has taken over the pipe of `ctx`.
    pub(super) async fn check_claim(
        &self,
        ctx: &SourceContext,
        slot: &str,
    ) -> Result<(), PipeError> {
        let claim = if self.pipe == ctx.pipe.name { &self.claim } else { "" };
        let inserts = companion_name(slot, "inserts");
        ctx.fence.check(claim, || format!("drop the publications {slot} and \"{inserts}\"")).await
    }

    /// Returns the SQL `COMMENT` statement that marks `publication` as managed by this pipe.
    pub(super) fn statement(&self, publication: &str) -> String {
        let comment = to_value(self);
        format!(
            "COMMENT ON PUBLICATION {} IS {}",
            quoted(publication),
            literal(&comment.to_string())
        )
    }
}

/// The result of `IDENTIFY_SYSTEM`.
pub(super) struct ServerIdentity {
    system: String,
    database: String,
    timeline: u32,
    wal_end: u64,
}

impl ServerIdentity {
    pub(super) async fn of(replication: &mut PgConnection) -> Result<Self, PipeError> {
        let invalid = || PipeError::unavailable("PostgreSQL did not answer IDENTIFY_SYSTEM");
        let row = replication.texts("IDENTIFY_SYSTEM").await?.pop();
        let [system, timeline, wal_end, database] = row.ok_or_else(invalid)?;
        let timeline = timeline.parse().map_err(|_error| invalid())?;
        Ok(Self { system, database, timeline, wal_end: parse_lsn(&wal_end)? })
    }

    /// Identifies the server and database as `SYSTEM/DATABASE`, the form that [`SlotClaim::server`]
    /// stores.
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.system, self.database)
    }

    /// Whether the server's WAL contains that of `timeline` up to `lsn`. After a point-in-time
    /// recovery or a failover, the server's timeline may have branched off earlier.
    async fn has_history(
        &self,
        replication: &mut PgConnection,
        timeline: u32,
        lsn: u64,
    ) -> Result<bool, PipeError> {
        if timeline >= self.timeline {
            return Ok(timeline == self.timeline && lsn <= self.wal_end);
        }
        let history = replication.texts(&format!("TIMELINE_HISTORY {}", self.timeline)).await?;
        Ok(history.iter().any(|[_, content]| branch_lsn(content, timeline) >= Some(lsn)))
    }
}

/// Returns the LSN at which `timeline` ends in a timeline history file, whose lines have a timeline,
/// an LSN and a reason.
fn branch_lsn(history: &str, timeline: u32) -> Option<u64> {
    let prefix = format!("{timeline}\t");
    let line = history.lines().find_map(|line| line.strip_prefix(&prefix))?;
    parse_lsn(line.split('\t').next()?).ok()
}

/// The replication slot of a pipe, which need not exist yet.
pub(super) struct Slot {
    pub(super) name: String,
    exists: bool,
}

impl Slot {
    /// Finds the pipe's PostgreSQL replication slot, or picks an unused name for a new one.
    /// Discards the stored WAL position if the slot cannot resume from there.
    pub(super) async fn resolve(
        control: &mut PgConnection,
        replication: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
        owner: &OwnerLabel,
    ) -> Result<(Self, SlotClaim), PipeError> {
        let identity = ServerIdentity::of(replication).await?;
        let (server, database) = (identity.name(), &identity.database);
        if let Some(old) = checkpoint.claim.take_if(|claim| claim.server != server) {
            let reason = format!("the database changed (drop slot {} in the old one)", old.name);
            checkpoint.reset(&reason).await?;
        }
        let default = default_name(&owner.pipe);
        let unique = hashed(&default, &format!("{}/{}/{database}", owner.cluster, owner.pipe));
        let claimed = checkpoint.claim.as_ref().map(|claim| claim.name.clone());
        // Earlier releases stored a position, but no claim.
        let claimed = claimed.or_else(|| checkpoint.position.map(|_| default.clone()));
        for name in [claimed.clone().unwrap_or(default), unique.clone()] {
            let is_claimed = claimed.as_ref() == Some(&name);
            let label = Self::label(control, &name).await?;
            if let Some(label) = &label {
                label.check_claim(checkpoint.ctx, &name).await?;
            }
            let is_own = label.as_ref().map(|label| {
                label.pipe == owner.pipe && (label.cluster == owner.cluster || is_claimed)
            });
            let slot = format!(
                "SELECT database IS NOT DISTINCT FROM current_database(), \
                 coalesce(to_jsonb(s) ->> 'wal_status', ''), plugin FROM pg_replication_slots s \
                 WHERE slot_name = {}",
                literal(&name)
            );
            let slot = control.texts(&slot).await?.pop();
            if is_own == Some(false) || slot.as_ref().is_some_and(|[is_here, _, _]| is_here != "t")
            {
                tracing::warn!(
                    pipe = owner.pipe,
                    owner = label.as_ref().map(|label| &*label.pipe),
                    "slot name {name} belongs to another pipe or database: using {unique}"
                );
                checkpoint.reset("the slot belongs to another pipe").await?;
                continue;
            }
            if slot.is_some() && is_own.is_none() && !is_claimed && name != unique {
                return Err(PipeError::config(format!(
                    "replication slot {name} exists, and this pipe has no record of creating it: \
                     give the pipe another name, or, if the slot is unused, run \
                     SELECT pg_drop_replication_slot('{name}')"
                )));
            }
            let timeline = checkpoint.claim.as_ref().and_then(|claim| claim.timeline);
            let timeline = timeline.unwrap_or(identity.timeline);
            let is_restored = match checkpoint.position {
                Some(position) => {
                    !identity.has_history(replication, timeline, position.end).await?
                }
                None => false,
            };
            let unusable = match &slot {
                None => Some("the replication slot is gone"),
                Some([_, status, _]) if status == "lost" => Some("the slot has lost required WAL"),
                Some([_, _, plugin]) if plugin != "pgoutput" => Some("the slot has another plugin"),
                Some(_) if is_restored => Some(RESTORED),
                Some(_) => None,
            };
            if let Some(reason) = unusable {
                checkpoint.reset(reason).await?;
            }
            let (timeline, publications) = (Some(identity.timeline), Vec::new());
            let claim = SlotClaim { name: name.clone(), server, timeline, publications };
            return Ok((Self { name, exists: slot.is_some() }, claim));
        }
        Err(PipeError::config(format!(
            "slot name {unique} belongs to another pipe: give this pipe another name"
        )))
    }

    /// Reads which pipe owns the replication slot `name`. The owner is stored in the SQL comment of
    /// either of the slot's two publications.
    pub(super) async fn label(
        control: &mut PgConnection,
        name: &str,
    ) -> Result<Option<OwnerLabel>, PipeError> {
        let comments = format!(
            "SELECT obj_description(oid, 'pg_publication') FROM pg_publication \
             WHERE pubname IN ({}, {})",
            literal(name),
            literal(&companion_name(name, "inserts"))
        );
        Ok(control.texts(&comments).await?.iter().find_map(|[comment]| OwnerLabel::parse(comment)))
    }

    /// Waits briefly until no connection uses the replication slot. If one still does, this
    /// succeeds anyway, and the next command on the slot reports the error.
    pub(super) async fn await_release(
        &self,
        env: &Env,
        control: &mut PgConnection,
    ) -> Result<(), PipeError> {
        let active = format!(
            "SELECT 1 FROM pg_replication_slots WHERE active AND slot_name = {}",
            literal(&self.name)
        );
        let deadline = env.clock.monotonic() + RELEASE_TIMEOUT;
        while !control.rows(&active).await?.is_empty() && env.clock.monotonic() < deadline {
            timer::sleep(&*env.clock, RELEASE_POLL).await;
        }
        Ok(())
    }

    /// The LSN up to which the server has recorded the pipe's confirmations.
    pub(super) async fn confirmed_lsn(&self, control: &mut PgConnection) -> Result<u64, PipeError> {
        let query = format!(
            "SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = {}",
            literal(&self.name)
        );
        match &*control.value(&query).await? {
            "" => Err(PipeError::unavailable(format!("replication slot {} is gone", self.name))),
            lsn => parse_lsn(lsn),
        }
    }

    /// Drops the pipe's PostgreSQL replication slot if it exists.
    pub(super) async fn remove(
        &mut self,
        env: &Env,
        control: &mut PgConnection,
    ) -> Result<(), PipeError> {
        if std::mem::take(&mut self.exists) {
            self.await_release(env, control).await?;
            control
                .rows(&format!("SELECT pg_drop_replication_slot({})", literal(&self.name)))
                .await?;
        }
        Ok(())
    }

    /// Creates the pipe's logical replication slot on the PostgreSQL server.
    pub(super) async fn create(
        &mut self,
        ctx: &SourceContext,
        config: &PgConfig,
    ) -> Result<SlotSnapshot, PipeError> {
        let snapshot = SlotSnapshot::export(ctx, config, &quoted(&self.name)).await?;
        self.exists = true;
        Ok(snapshot)
    }
}

/// A snapshot that PostgreSQL exported when it created a replication slot. It sees exactly the
/// transactions that committed before the LSN `lsn`.
pub(super) struct SlotSnapshot {
    pub(super) name: String,
    pub(super) lsn: u64,
    /// The replication connection that exported the snapshot. Other sessions can import the
    /// snapshot while it stays open and idle.
    _exporter: PgConnection,
}

impl SlotSnapshot {
    /// Exports a snapshot from a temporary slot, which the server drops when the connection closes.
    pub(super) async fn temporary(
        ctx: &SourceContext,
        config: &PgConfig,
    ) -> Result<Self, PipeError> {
        let random = ctx.worker.env.random.next_u64();
        let slot = format!("{}_{random:016x} TEMPORARY", snapshot_prefix(&ctx.pipe.name));
        Self::export(ctx, config, &slot).await
    }

    /// Creates the replication slot `slot` and exports its snapshot. This waits for the
    /// transactions that are open, but blocks none.
    async fn export(ctx: &SourceContext, config: &PgConfig, slot: &str) -> Result<Self, PipeError> {
        let mut exporter = PgConnection::open(&ctx.worker.env, config, true).await?;
        exporter.timeout = None;
        let create = format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput EXPORT_SNAPSHOT");
        let warning = ctx.report.status().reason;
        let created = tokio::select! {
            created = exporter.texts(&create) => created?.pop(),
            Err(error) = watch_creation(ctx, config) => return Err(error),
        };
        ctx.report.warn(&warning);
        let [_, lsn, name, _] =
            created.ok_or_else(|| PipeError::unavailable("PostgreSQL exported no snapshot"))?;
        Ok(Self { name, lsn: parse_lsn(&lsn)?, _exporter: exporter })
    }
}

/// Runs while PostgreSQL creates a replication slot. It periodically reports in the pipe's status
/// that the slot is waiting for open transactions to end. Fails if the server stops responding.
async fn watch_creation(ctx: &SourceContext, config: &PgConfig) -> Result<Infallible, PipeError> {
    let env = &ctx.worker.env;
    timer::sleep(&*env.clock, CREATION_POLL).await;
    let mut connection = PgConnection::open(env, config, false).await?;
    let oldest = "SELECT pid FROM pg_stat_activity WHERE backend_xid IS NOT NULL \
                  ORDER BY age(backend_xid) DESC LIMIT 1";
    loop {
        let pid = connection.value(oldest).await?;
        let oldest = if pid.is_empty() { pid } else { format!(", such as that of process {pid}") };
        ctx.report.warn(&format!(
            "the snapshot starts when PostgreSQL's open transactions have ended{oldest}"
        ));
        timer::sleep(&*env.clock, CREATION_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_names_for_long_pipe_names_fit_the_limit_and_stay_distinct() {
        assert_eq!(default_name("EU-shop"), "keld_eu_shop");
        assert_eq!(companion_name("keld_shop", "inserts"), "keld_shop-inserts");
        let [one, two] = ["1", "2"].map(|end| default_name(&format!("{}{end}", "a".repeat(57))));
        let [one, two] = [one, two].map(|slot| companion_name(&slot, "inserts"));
        assert!(one != two && one.len() <= NAME_BYTES_MAX, "{one} {two}");
        assert_eq!(default_name(&"a".repeat(100)).len(), NAME_BYTES_MAX);
    }

    #[test]
    fn a_history_file_gives_the_end_of_each_ancestor_timeline() {
        let history = "1\t0/3000158\tno recovery target specified\n\n12\t1/A0\tbefore 2026\n";
        let ends = [1, 2, 12].map(|timeline| branch_lsn(history, timeline));
        assert_eq!(ends, [Some(0x300_0158), None, Some(0x1_0000_00A0)]);
    }
}
