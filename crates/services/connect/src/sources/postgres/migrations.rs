//! Requests a snapshot of each table whose rows a migration has changed without change events.
//!
//! The WAL does not describe DDL, so the source compares the system catalogs with the state that it
//! stored at its previous check.

use std::collections::BTreeMap;

use keld_pipes::postgres::{ColumnShape, Migration, TableShape, Type, identifier, literal};

use super::checkpoint::{NewColumns, unquoted};
use super::{Session, system_catalogs};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

impl Session<'_> {
    /// Stores the current shapes of the pipe's tables, together with the requests for snapshots.
    pub(super) async fn detect_migrations(&mut self) -> Result<(), PipeError> {
        let mut current = shapes(&mut self.control, self.publications.scope()).await?;
        let checkpoint = &mut self.checkpoint;
        checkpoint.check_excluded_keys(&current)?;
        for (name, shape) in &mut current {
            if let Some(old) = checkpoint.shapes.get(name) {
                shape.inherit_former_columns(old);
            }
        }
        current.retain(|name, shape| checkpoint.shapes.get(name) != Some(shape));
        if !current.is_empty() || checkpoint.citext_types.is_none() {
            self.describe_citext().await?;
        }
        if current.is_empty() {
            return Ok(());
        }

        let checkpoint = &mut self.checkpoint;
        checkpoint.follow_renames(&current);

        let names: BTreeMap<u32, String> =
            checkpoint.shapes.iter().map(|(name, shape)| (shape.oid, name.clone())).collect();
        let mut migrations = Vec::new();
        for (name, shape) in &current {
            let old_name = names.get(&shape.oid).filter(|old| *old != name);
            let migration = match checkpoint.shapes.get(name) {
                Some(old) => {
                    let is_attached =
                        has_rows(&mut self.control, shape.partitions_not_in(old)).await?;
                    shape
                        .migration_since(old)
                        .or(is_attached.then_some(Migration::PartitionChanged))
                }
                None if was_partition(&checkpoint.shapes, shape.oid) => {
                    Some(Migration::PartitionChanged)
                }
                None => old_name.map(|_| Migration::Replaced),
            };
            if migration.is_none()
                && self.publications.is_managed()
                && let Some(old) = checkpoint.shapes.get(name)
            {
                let new = NewColumns::find(&mut self.control, name, (old, shape)).await?;
                checkpoint.new_columns.extend(new);
            }
            // The event trigger publishes a new table without a snapshot, which would describe it.
            if migration.is_none()
                && self.publications.is_managed()
                && checkpoint.position.is_some()
                && !checkpoint.shapes.contains_key(name)
            {
                let partitions = shape.partitions.iter().flatten().map(|(oid, _)| *oid);
                let oids: Vec<u32> = partitions.chain([shape.oid]).collect();
                if !has_rows(&mut self.control, oids).await? {
                    let old = TableShape::default();
                    let new = NewColumns::find(&mut self.control, name, (&old, shape)).await?;
                    checkpoint.new_columns.extend(new);
                }
            }
            migrations.extend(migration.map(|migration| (name, shape.oid, migration)));

            let has_new_order =
                checkpoint.shapes.get(name).is_some_and(|old| !shape.has_key_of(old));
            if has_new_order && checkpoint.cursors.contains_key(&shape.oid) {
                checkpoint.request_migration_snapshot(shape.oid);
            }

            // The old name's topic misses changes from now on, even if the table gets it back.
            if let Some(old_name) = old_name.filter(|old| !current.contains_key(*old)) {
                let mut unused =
                    TableShape { renamed_table: Some(shape.oid), ..TableShape::default() };
                if let Some(old) = checkpoint.shapes.get(old_name) {
                    unused.inherit_former_columns(old);
                }
                checkpoint.store_shape(old_name.clone(), unused);
            }
        }

        // Without a position, the first snapshot of all tables is still to come.
        migrations.retain(|(name, ..)| checkpoint.position.is_some() && !checkpoint.excludes(name));
        for (name, oid, migration) in migrations {
            self.follow_migration(name, oid, migration).await?;
        }
        for (name, shape) in current {
            self.checkpoint.store_shape(name, shape);
        }
        self.checkpoint.save().await
    }

    /// Like [`Self::follow_migration`], for a table with a stored shape.
    pub(super) async fn follow_changed_rows(
        &mut self,
        oid: u32,
        migration: Migration,
    ) -> Result<(), PipeError> {
        let shape = self.checkpoint.shapes.iter().find(|(_, shape)| shape.oid == oid);
        let name = shape.map_or_else(|| format!("table {oid}"), |(name, _)| name.clone());
        self.follow_migration(&name, oid, migration).await
    }

    /// Requests a snapshot of the table `name`, or reports it. The caller must save the checkpoint.
    async fn follow_migration(
        &mut self,
        name: &str,
        oid: u32,
        migration: Migration,
    ) -> Result<(), PipeError> {
        let checkpoint = &mut self.checkpoint;
        if checkpoint.rereads() {
            tracing::info!(pipe = checkpoint.ctx.pipe.name, "reading {name} again: {migration}");
            checkpoint.request_migration_snapshot(oid);
        } else {
            let reason = format!(
                "copies of {name} may differ from it, because {migration}: run keld pipe \
                 resync; with source.snapshot.migrations=true, the pipe does that itself"
            );
            let query = format!(
                "SELECT n.nspname, c.relname FROM pg_class c, pg_namespace n \
                 WHERE c.oid = {oid} AND n.oid = c.relnamespace"
            );
            let [schema, table] = self.control.texts::<2>(&query).await?.pop().unwrap_or_default();
            match checkpoint.topics().remove(&(schema, table)) {
                Some(topic) => checkpoint.add_defect(&topic, reason),
                None => self.publications.note(reason),
            }
        }
        Ok(())
    }

    /// Detects that the table `oid` was renamed, and renamed back, between two checks. Its changes
    /// in between go to another topic.
    pub(super) async fn detect_transient_name(&mut self, oid: u32) -> Result<(), PipeError> {
        // A snapshot that has not begun is taken after this transaction.
        let is_covered =
            self.checkpoint.pending.contains(&oid) && !self.checkpoint.cursors.contains_key(&oid);
        let Some(name) = self.name_unlike_wal(oid).filter(|_| !is_covered) else { return Ok(()) };
        self.follow_migration(&name, oid, Migration::Replaced).await?;
        self.checkpoint.save().await
    }

    /// Reads the catalog if the WAL describes the table `oid` with other names than the last check, or
    /// if an excluded column may have swapped its name with another.
    pub(super) async fn follow_logged_names(&mut self, oid: u32) -> Result<(), PipeError> {
        let is_known = self.unseen_columns(oid).is_empty() && self.name_unlike_wal(oid).is_none();
        if is_known && !self.checkpoint.has_excluded_column(oid) {
            return Ok(());
        }
        // Usually the names are only newer than the last check.
        self.detect_migrations().await?;
        self.checkpoint.note_removals(&mut self.control, &self.changes).await?;

        let Some(table) = self.changes.table(oid) else { return Ok(()) };
        let before = self.checkpoint.exclusions.clone();
        self.checkpoint.follow_logged_names(oid, table);
        if self.checkpoint.exclusions != before {
            self.checkpoint.save().await?;
        }
        Ok(())
    }

    /// The name of the captured table `oid` at the last check, if the WAL has another.
    fn name_unlike_wal(&mut self, oid: u32) -> Option<String> {
        let table = self.changes.table(oid)?;
        let logged =
            unquoted(&format!("{}.{}", identifier(&table.schema), identifier(&table.name)));
        let checkpoint = &self.checkpoint;
        let (name, _) = checkpoint.shapes.iter().find(|(_, shape)| shape.oid == oid)?;
        let is_captured = checkpoint.published.contains(&oid) && !checkpoint.excludes(name);
        (is_captured && unquoted(name) != logged).then(|| name.clone())
    }

    /// Detects a column in the WAL of the table `oid` that was added, and then renamed or dropped,
    /// between two checks. Copies have its values under a name that the catalog never showed.
    pub(super) async fn detect_transient_columns(&mut self, oid: u32) -> Result<(), PipeError> {
        let unseen = self.unseen_columns(oid);
        let stored = self.checkpoint.shapes.values_mut().find(|shape| shape.oid == oid);
        let Some(shape) = stored.filter(|_| !unseen.is_empty()) else { return Ok(()) };
        // The check then finds these columns missing, as after any other removal.
        shape.columns.extend(unseen);
        self.detect_migrations().await
    }

    /// The columns that the WAL describes for the table `oid`, and that no check has seen.
    fn unseen_columns(&mut self, oid: u32) -> Vec<ColumnShape> {
        let stored = self.checkpoint.shapes.values().find(|shape| shape.oid == oid);
        let (Some(shape), Some(table)) = (stored, self.changes.table(oid)) else {
            return Vec::new();
        };
        let unseen = table.columns.iter().filter(|column| {
            !shape.former_columns.contains(&column.name)
                && shape.columns.iter().all(|it| it.name != column.name)
        });
        unseen
            .map(|column| ColumnShape {
                number: 0,
                name: column.name.clone(),
                of: column.of,
                version: 0,
                has_default: false,
                is_key: false,
                labels: Vec::new(),
            })
            .collect()
    }
}

/// Whether the table `oid` was published as a part of one of `shapes`, and so has no snapshot.
fn was_partition(shapes: &BTreeMap<String, TableShape>, oid: u32) -> bool {
    shapes
        .values()
        .flat_map(|shape| shape.partitions.iter().flatten())
        .any(|(known, _)| *known == oid)
}

/// Whether any of the tables `oids` has storage for rows.
async fn has_rows(control: &mut PgConnection, oids: Vec<u32>) -> Result<bool, PipeError> {
    for oid in oids {
        if control.value(&format!("SELECT pg_relation_size({oid}::oid) > 0")).await? == "t" {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The shapes of the logged tables of a publication, by their quoted names.
async fn shapes(
    control: &mut PgConnection,
    publication: &str,
) -> Result<BTreeMap<String, TableShape>, PipeError> {
    let query = format!(
        "SELECT format('%I.%I', n.nspname, c.relname), c.oid, c.relfilenode, a.attnum, a.attname, \
         a.atttypid, a.atttypmod, a.xmin, a.atthasmissing, EXISTS (\
             SELECT FROM pg_index i WHERE i.indrelid = c.oid \
             AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) \
             AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END), \
         CASE WHEN a.atttypid >= 16384 THEN (\
             SELECT string_agg(e.oid::text || ':' || hashtext(e.enumlabel::text), ' ' ORDER BY e.oid) \
             FROM pg_type t JOIN pg_enum e ON e.enumtypid IN (t.oid, t.typelem, t.typbasetype) \
             WHERE t.oid = a.atttypid) END \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
         WHERE c.oid IN (SELECT relid FROM pg_get_publication_tables({})) \
         AND c.relkind IN ('r', 'p') AND c.relpersistence = 'p' ORDER BY a.attnum",
        literal(publication)
    );

    let mut shapes: BTreeMap<String, TableShape> = BTreeMap::new();
    for row in control.texts(&query).await? {
        let [table, oid, file, number, name, id, modifier, version, has_default, is_key, labels] =
            row;
        let shape = shapes.entry(table).or_insert_with(|| TableShape {
            oid: oid.parse().unwrap_or_default(),
            file: file.parse().unwrap_or_default(),
            ..TableShape::default()
        });
        shape.columns.push(ColumnShape {
            number: number.parse().unwrap_or_default(),
            name,
            of: Type {
                id: id.parse().unwrap_or_default(),
                modifier: modifier.parse().unwrap_or(-1),
            },
            version: version.parse().unwrap_or_default(),
            has_default: has_default == "t",
            is_key: is_key == "t",
            labels: labels.split_whitespace().map(str::to_owned).collect(),
        });
    }

    let partitions = format!(
        "{} SELECT format('%I.%I', n.nspname, r.relname), c.oid, c.relfilenode FROM tree \
         JOIN pg_class r ON r.oid = root AND r.relkind = 'p' JOIN pg_class c ON c.oid = member \
         JOIN pg_namespace n ON n.oid = r.relnamespace ORDER BY c.oid",
        system_catalogs::partition_tree(publication)
    );
    for [table, oid, file] in control.texts(&partitions).await? {
        if let Some(shape) = shapes.get_mut(&table) {
            let partition = (oid.parse().unwrap_or_default(), file.parse().unwrap_or_default());
            shape.partitions.get_or_insert_default().push(partition);
        }
    }
    Ok(shapes)
}
