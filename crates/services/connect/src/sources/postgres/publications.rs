//! The two publications of a pipe, which never make the application's `UPDATE` or `DELETE` fail.
//!
//! PostgreSQL rejects both statements on a table that has no replica identity and is in a publication of
//! updates or deletes. So the pipe reads from two publications:
//!
//! | publication | publishes | tables |
//! |---|---|---|
//! | `SLOT-inserts` | `INSERT`, `TRUNCATE` | `source.tables`, or all tables |
//! | `SLOT` | everything | those of them that have a replica identity, each partition by itself |
//!
//! A publication named `SLOT` that an administrator has customized is read as it is, and never altered.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_pipes::postgres::{TableShape, literal, quoted};
use keld_transport::timer;

use super::checkpoint::Checkpoint;
use super::ddl_event_trigger;
use super::slot::{OwnerLabel, companion_name, parse_lsn};
use super::system_catalogs::{self, Publication, PublishedTable};
use crate::pipe_error::PipeError;
use crate::postgres::{INSUFFICIENT_PRIVILEGE, PgConnection};

/// The polling interval while waiting for older PostgreSQL transactions to end. The source waits
/// for them when it splits the single publication that an earlier Keld release created into two.
const TRANSACTION_POLL: Duration = Duration::from_millis(200);

/// The maximum number of table names that one warning message lists.
const NAMED_TABLES_MAX: usize = 20;

/// The publications that a pipe reads from.
pub(super) struct Publications {
    full: String,
    /// The name of the publication that publishes only inserts and truncates. `None` if the pipe
    /// does not manage its publications.
    inserts: Option<String>,
    owner: OwnerLabel,
    /// Warnings that the pipe's status shows until the pipe restarts.
    notes: Vec<String>,
}

/// Returns the SQL clause `FOR TABLE` with `names`, or an empty string if there are none.
fn for_tables(names: impl Iterator<Item = String>) -> String {
    let names = names.collect::<Vec<_>>().join(", ");
    if names.is_empty() { names } else { format!("FOR TABLE {names}") }
}

/// Appends a warning that lists the tables `names` between the texts `before` and `after`. Does
/// nothing if `names` is empty.
fn warn_of<T: AsRef<str>>(warnings: &mut Vec<String>, before: &str, names: &[T], after: &str) {
    let shown: Vec<&str> = names.iter().take(NAMED_TABLES_MAX).map(T::as_ref).collect();
    let more = match names.len() - shown.len() {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    if !shown.is_empty() {
        warnings.push(format!("{before} {}{more}{after}", shown.join(", ")));
    }
}

/// Whether a statement failed only because concurrent DDL has added or dropped the table.
fn is_race(error: &PipeError) -> bool {
    matches!(error.sqlstate(), "42710" | "42704" | "42P01")
}

impl Publications {
    /// Creates the PostgreSQL publications for the pipe's replication slot, or reuses them if they
    /// exist.
    pub(super) async fn open(
        control: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
        slot: &str,
        owner: OwnerLabel,
    ) -> Result<Self, PipeError> {
        let inserts = companion_name(slot, "inserts");
        let mut this = Self { full: slot.to_owned(), inserts: None, owner, notes: Vec::new() };
        let full = system_catalogs::publication(control, slot).await?;
        let has_inserts = system_catalogs::publication(control, &inserts).await?.is_some();
        let is_standby = control.value("SELECT pg_is_in_recovery()").await? == "t";
        let is_labelled = |it: &Publication| OwnerLabel::parse(&it.comment).is_some();
        match full {
            Some(full) if is_labelled(&full) && has_inserts => {}
            Some(full) if !is_labelled(&full) => {
                if is_standby || !full.is_plain || !full.comment.is_empty() {
                    if this.owner.is_by_root {
                        this.notes.push(format!(
                            "source.partitions=root has no effect on publication {slot}, which the \
                             pipe does not manage: use its option publish_via_partition_root"
                        ));
                    }
                    return Ok(this);
                }
                match this.split(control, checkpoint, &inserts, &full).await {
                    Ok(()) => {}
                    Err(error) if error.sqlstate() == INSUFFICIENT_PRIVILEGE => {
                        this.notes.push(format!("cannot manage publication {slot}: {error}"));
                        return Ok(this);
                    }
                    Err(error) => return Err(error),
                }
            }
            full => {
                // `pgoutput` cannot decode WAL from a time at which one of its publications was missing.
                checkpoint.reset("a publication of the pipe was dropped").await?;
                let mut create = create_inserts(&inserts, &this.configured_scope(), &this.owner);
                if full.is_none() {
                    let label = this.owner.statement(slot);
                    create = format!("CREATE PUBLICATION {}; {label}; {create}", quoted(slot));
                }
                control.rows(&create).await?;
            }
        }
        this.inserts = Some(inserts.clone());
        let is_wanted = checkpoint.ctx.options.is("generated.columns");
        let keep_generated =
            publish_generated_columns(control, [slot, &inserts], is_wanted).await?;
        if let Err(reason) = ddl_event_trigger::install(control, slot, &inserts).await? {
            tracing::info!(
                pipe = this.owner.pipe,
                reason = reason.to_string(),
                "no event trigger is installed: a table that loses its replica identity rejects \
                 UPDATE and DELETE until the running pipe notices"
            );
        }
        let current = system_catalogs::publication(control, &inserts).await?;
        let label = current.and_then(|it| OwnerLabel::parse(&it.comment));
        if label.is_none_or(|label| {
            label.tables != this.owner.tables || label.is_by_root != this.owner.is_by_root
        }) {
            let create = create_inserts(&inserts, &this.configured_scope(), &this.owner);
            let create = format!("{create}; {keep_generated}");
            change_scope(control, checkpoint, &inserts, &create).await??;
        }
        Ok(this)
    }

    fn configured_names(&self) -> Vec<String> {
        self.owner.tables.iter().map(|name| quoted(name)).collect()
    }

    fn configured_scope(&self) -> String {
        match self.owner.tables.is_empty() {
            true => "FOR ALL TABLES".to_owned(),
            false => for_tables(self.configured_names().into_iter()),
        }
    }

    /// Splits the single PostgreSQL publication that an earlier Keld release created into an
    /// insert-only publication and one for all operations. No row change is lost meanwhile.
    async fn split(
        &self,
        control: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
        inserts: &str,
        old: &Publication,
    ) -> Result<(), PipeError> {
        let mut label = OwnerLabel { is_by_root: false, ..self.owner.clone() };
        let scope = if old.is_for_all_tables {
            label.tables.clear();
            "FOR ALL TABLES".to_owned()
        } else {
            let members = system_catalogs::members(control, &self.full).await?;
            for_tables(members.into_iter().map(|name| format!("ONLY {name}")))
        };
        control.rows(&create_inserts(inserts, &scope, &label)).await?;
        if checkpoint.position.is_some() {
            // Transactions that are open now may have changes from before the new publication. The old
            // one must stay complete until they have ended.
            let xid = control.value("SELECT txid_current()").await?;
            let ended = format!("SELECT txid_snapshot_xmin(txid_current_snapshot()) > {xid}");
            let ctx = checkpoint.ctx;
            while control.value(&ended).await? != "t" {
                ctx.report.opened();
                ctx.report.warn(&format!(
                    "waiting for transactions older than {xid} to end before updating publication {}",
                    self.full
                ));
                timer::sleep(&*ctx.worker.env.clock, TRANSACTION_POLL).await;
            }
            checkpoint.split_lsn =
                parse_lsn(&control.value("SELECT pg_current_wal_insert_lsn()").await?)?;
            checkpoint.save().await?;
        }
        let tables = system_catalogs::tables(control, inserts).await?;
        let safe = tables.iter().filter(|table| table.has_identity && table.is_logged);
        let replace = format!(
            "DROP PUBLICATION {name}; CREATE PUBLICATION {name} {}; {}",
            for_tables(safe.map(|table| format!("ONLY {}", table.name))),
            OwnerLabel { is_adopted: true, ..self.owner.clone() }.statement(&self.full),
            name = quoted(&self.full),
        );
        control.rows(&replace).await.map(drop)
    }

    /// Returns the names of the publications that the pipe itself created.
    pub(super) async fn created(
        &self,
        control: &mut PgConnection,
    ) -> Result<Vec<String>, PipeError> {
        let Some(inserts) = self.inserts.clone() else { return Ok(Vec::new()) };
        let full = system_catalogs::publication(control, &self.full).await?;
        let label = full.and_then(|it| OwnerLabel::parse(&it.comment)).filter(|it| !it.is_adopted);
        Ok(label.map(|_| self.full.clone()).into_iter().chain([inserts]).collect())
    }

    pub(super) fn is_managed(&self) -> bool {
        self.inserts.is_some()
    }

    /// Returns the name of the PostgreSQL publication that lists every table that the pipe
    /// captures.
    pub(super) fn scope(&self) -> &str {
        self.inserts.as_ref().unwrap_or(&self.full)
    }

    /// Returns the value of the `pgoutput` option `publication_names` as an SQL literal. With
    /// `is_before_split` it omits the insert-only publication, which may not have existed yet.
    pub(super) fn names(&self, is_before_split: bool) -> String {
        let inserts = self.inserts.iter().filter(|_| !is_before_split);
        let names: Vec<String> = inserts.chain([&self.full]).map(|name| quoted(name)).collect();
        literal(&names.join(","))
    }

    /// Adds a warning that the pipe's status shows until the pipe restarts.
    pub(super) fn note(&mut self, warning: String) {
        if !self.notes.contains(&warning) {
            self.notes.push(warning);
        }
    }

    /// Updates the pipe's PostgreSQL publications to match the database's current tables, and warns
    /// about changes that the pipe does not capture.
    pub(super) async fn reconcile(
        &self,
        control: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
    ) -> Result<(), PipeError> {
        let mut warnings = Vec::new();
        let tables = match &self.inserts {
            Some(inserts) => self.update(control, checkpoint, inserts, &mut warnings).await?,
            None => self.inspect(control, &mut warnings).await?,
        };
        let names = |is_named: &dyn Fn(&PublishedTable) -> bool| -> Vec<String> {
            tables.iter().filter(|table| is_named(table)).map(|it| it.name.clone()).collect()
        };
        checkpoint.published = tables.iter().map(|it| it.root).collect();
        self.note_unlogged(control, checkpoint, &tables).await?;
        if !checkpoint.ctx.options.is("generated.columns") {
            let generated = system_catalogs::generated_columns(control, self.scope()).await?;
            let advice =
                " (generated): set source.generated.columns=true, or compute them in the copy";
            warn_of(&mut warnings, "changes have no values for", &generated, advice);
        }
        warnings.extend(checkpoint.defects());
        let pending = names(&|table| checkpoint.pending.contains(&table.root));
        warn_of(&mut warnings, "a snapshot is pending for", &pending, &checkpoint.snapshot_error);
        warnings.extend(checkpoint.stall_warning.clone());
        warnings.extend(checkpoint.unused_exclusions());
        warnings.extend(self.notes.iter().cloned());
        let warning = warnings.join("; ");
        if checkpoint.ctx.report.warn(&warning) && !warning.is_empty() {
            tracing::warn!(pipe = self.owner.pipe, "{warning}");
        }
        Ok(())
    }

    /// Notes which of the wanted tables, or their partitions among `tables`, have no changes in the WAL.
    async fn note_unlogged(
        &self,
        control: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
        tables: &[PublishedTable],
    ) -> Result<(), PipeError> {
        let mut names = Vec::new();
        if self.owner.tables.is_empty() && self.is_managed() {
            names = system_catalogs::unlogged(control).await?;
        }
        for name in &names {
            // Without its OID, the table counts as replaced once it is logged again.
            if let Some(shape) = checkpoint.shapes.get(name).filter(|shape| shape.oid != 0) {
                checkpoint.store_shape(name.clone(), TableShape { oid: 0, ..shape.clone() });
            }
        }

        for part in tables.iter().filter(|it| !it.is_logged && !checkpoint.excludes(&it.name)) {
            let root = checkpoint.shapes.iter().find(|(_, shape)| shape.oid == part.root);
            names.push(root.map_or(&part.name, |(name, _)| name).clone());
        }
        names.retain(|name| !checkpoint.excludes(name));
        checkpoint.unpublished.unlogged = names;
        Ok(())
    }

    /// Returns the tables of a PostgreSQL publication that the pipe does not manage, and adds any
    /// problems with that publication to `warnings`.
    async fn inspect(
        &self,
        control: &mut PgConnection,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<PublishedTable>, PipeError> {
        let name = &self.full;
        let tables = system_catalogs::tables(control, name).await?;
        let omitted = system_catalogs::publication(control, name).await?.map(|it| it.omitted);
        let omitted = omitted.unwrap_or_default();
        if !omitted.is_empty() {
            warnings.push(format!("publication {name} does not publish {omitted}"));
        }
        if !omitted.contains("UPDATE, DELETE") {
            let keyless = tables.iter().filter(|table| !table.has_identity);
            let keyless: Vec<&str> = keyless.map(|table| &*table.name).collect();
            let advice = format!(
                " (no replica identity): add a primary key, set REPLICA IDENTITY FULL, or ask the \
                 owner of publication {name} to remove the table"
            );
            warn_of(warnings, "PostgreSQL rejects UPDATE and DELETE on", &keyless, &advice);
        }
        let missing = system_catalogs::unpublished(control, name, &self.configured_names()).await?;
        let advice = format!(": ask the owner of publication {name} to add the table");
        warn_of(warnings, "no changes are captured for", &missing, &advice);
        Ok(tables)
    }

    /// Adds tables to the pipe's PostgreSQL publications and removes tables from them. Each table
    /// gets its own transaction, so that few locks are held at a time.
    async fn update(
        &self,
        control: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
        inserts: &str,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<PublishedTable>, PipeError> {
        // A named table may have been dropped and created again.
        for name in system_catalogs::unpublished(control, inserts, &self.configured_names()).await?
        {
            let exists = format!("SELECT to_regclass({}) IS NOT NULL", literal(&name));
            let add = format!("ALTER PUBLICATION {} ADD TABLE {name}", quoted(inserts));
            let added = match control.value(&exists).await? == "t" {
                true => change_scope(control, checkpoint, inserts, &add).await?,
                false => Err(PipeError::config("the table does not exist")),
            };
            if let Err(error) = added {
                warnings.push(format!("no changes are captured for {name}: {error}"));
            }
        }
        // In this order, a table that the event trigger adds in between does not look out of scope.
        let members = system_catalogs::tables(control, &self.full).await?;
        let tables = system_catalogs::leaves(control, inserts).await?;
        let in_scope: BTreeSet<u32> =
            tables.iter().filter(|it| it.has_identity).map(|it| it.oid).collect();
        for member in members.iter().filter(|it| !in_scope.contains(&it.oid)) {
            let name = &member.name;
            let remove = format!("ALTER PUBLICATION {} DROP TABLE ONLY {name}", quoted(&self.full));
            match control.attempt(&remove).await? {
                Ok(()) => tracing::warn!(
                    pipe = self.owner.pipe,
                    "removed {name} from publication {}: it has no replica identity, or is not in \
                     source.tables",
                    self.full
                ),
                Err(error) if is_race(&error) => {}
                Err(error) => warnings
                    .push(format!("cannot remove {name} from publication {}: {error}", self.full)),
            }
        }
        let members: BTreeSet<u32> = members.iter().map(|table| table.oid).collect();
        let excluded = checkpoint.shapes.iter().filter(|(name, _)| checkpoint.excludes(name));
        let excluded: BTreeSet<u32> = excluded.map(|(_, shape)| shape.oid).collect();
        let mut unpublished = BTreeMap::<u32, Vec<u32>>::new();
        let mut foreign = Vec::new();
        for table in tables.iter().filter(|it| it.is_logged && !excluded.contains(&it.root)) {
            if checkpoint.excludes(&table.name)
                || table.has_identity && members.contains(&table.oid)
            {
                continue;
            }
            if table.has_identity && table.is_owned {
                match self.add(control, checkpoint, table).await? {
                    Err(error) if !is_race(&error) => {
                        warnings
                            .push(format!("cannot publish the updates of {}: {error}", table.name));
                    }
                    _ => continue,
                }
            } else if table.has_identity {
                foreign.push(&table.name);
            }
            unpublished.entry(table.root).or_default().push(table.oid);
        }
        checkpoint.unpublished.parts = unpublished;
        let advice = ": make the pipe's user a member of the owning role";
        warn_of(warnings, "cannot publish the updates of", &foreign, advice);
        Ok(tables)
    }

    /// Adds a table to the pipe's PostgreSQL publication that includes updates and deletes, and
    /// requests a snapshot of the table's rows.
    async fn add(
        &self,
        control: &mut PgConnection,
        checkpoint: &mut Checkpoint<'_>,
        table: &PublishedTable,
    ) -> Result<Result<(), PipeError>, PipeError> {
        let PublishedTable { oid, root, name, .. } = table;
        let add = format!("BEGIN; ALTER PUBLICATION {} ADD TABLE ONLY {name}", quoted(&self.full));
        let added = control.attempt(&add).await?;
        // The table is locked now, so its key cannot be dropped between this check and the commit.
        let is_safe = format!(
            "SELECT {} AND c.oid = {oid} FROM pg_class c WHERE c.oid = to_regclass({})",
            system_catalogs::has_identity(&self.full),
            literal(name)
        );
        if added.is_err() || control.value(&is_safe).await? != "t" {
            control.rows("ROLLBACK").await?;
            return Ok(added);
        }
        checkpoint.request_snapshot(vec![*root]).await?;
        control.rows("COMMIT").await?;
        if checkpoint.position.is_some() {
            tracing::warn!(
                pipe = self.owner.pipe,
                "capturing UPDATE and DELETE for {name} from now on: a snapshot follows"
            );
        }
        Ok(Ok(()))
    }
}

/// Returns the SQL that creates or replaces the pipe's insert-only PostgreSQL publication. If it
/// runs in one transaction, the replication stream misses no change.
fn create_inserts(name: &str, scope: &str, label: &OwnerLabel) -> String {
    // `pgoutput` names a change after the highest ancestor that any publication of the stream has.
    let by_root = if label.is_by_root { ", publish_via_partition_root = true" } else { "" };
    format!(
        "DROP PUBLICATION IF EXISTS {quoted}; \
         CREATE PUBLICATION {quoted} {scope} WITH (publish = 'insert, truncate'{by_root}); {}",
        label.statement(name),
        quoted = quoted(name)
    )
}

/// On PostgreSQL 18 or later, makes both publications include stored generated columns, if that
/// `is_wanted` or one of them does: `pgoutput` needs the same columns in both. Returns the statements
/// that do so, or none.
async fn publish_generated_columns(
    control: &mut PgConnection,
    names: [&str; 2],
    is_wanted: bool,
) -> Result<String, PipeError> {
    let query = format!(
        "SELECT string_agg(to_jsonb(p) ->> 'pubgencols', '') FROM pg_publication p \
         WHERE pubname IN ({})",
        names.map(literal).join(", ")
    );
    // Each has `s` for stored or `n` for none. Earlier servers lack the option.
    let current = control.value(&query).await?;
    if current.is_empty() || !is_wanted && !current.contains('s') {
        return Ok(String::new());
    }

    let set = "SET (publish_generated_columns = stored)";
    let statements =
        names.map(|name| format!("ALTER PUBLICATION {} {set}", quoted(name))).join("; ");
    if current != "ss" {
        control.rows(&statements).await?;
        // The trigger of an earlier release ignores the option. The caller installs the current one.
        let trigger = quoted(&companion_name(names[0], "guard"));
        control.attempt(&format!("DROP EVENT TRIGGER IF EXISTS {trigger}")).await?.ok();
    }
    Ok(statements)
}

/// Runs `statements`, which alter the pipe's insert-only PostgreSQL publication, and requests a
/// snapshot of each table that they add to it.
async fn change_scope(
    control: &mut PgConnection,
    checkpoint: &mut Checkpoint<'_>,
    inserts: &str,
    statements: &str,
) -> Result<Result<(), PipeError>, PipeError> {
    let before: BTreeSet<u32> =
        system_catalogs::tables(control, inserts).await?.iter().map(|table| table.oid).collect();
    if let Err(error) = control.attempt(&format!("BEGIN; {statements}")).await? {
        control.rows("ROLLBACK").await?;
        return Ok(Err(error));
    }
    let after = system_catalogs::tables(control, inserts).await?;
    let new = after.iter().map(|table| table.oid).filter(|oid| !before.contains(oid));
    checkpoint.request_snapshot(new.collect()).await?;
    control.rows("COMMIT").await?;
    Ok(Ok(()))
}
