//! Requests a snapshot of each table whose rows a migration has changed without change events.
//!
//! The WAL does not describe DDL, so the source compares the system catalogs with the state that it
//! stored at its previous check.

use std::collections::BTreeMap;

use keld_pipes::postgres::{ColumnShape, Migration, TableShape, Type, literal};

use super::Session;
use crate::postgres::PgConnection;

impl Session<'_> {
    /// Stores the current shapes of the pipe's tables, together with the requests for snapshots.
    pub(super) async fn detect_migrations(&mut self) -> Result<(), String> {
        let mut current = shapes(&mut self.control, self.publications.scope()).await?;
        let checkpoint = &mut self.checkpoint;
        current.retain(|name, shape| checkpoint.shapes.get(name) != Some(shape));
        if current.is_empty() {
            return Ok(());
        }

        let names: BTreeMap<u32, String> =
            checkpoint.shapes.iter().map(|(name, shape)| (shape.oid, name.clone())).collect();
        let mut migrations = Vec::new();
        for (name, shape) in &current {
            let old_name = names.get(&shape.oid).filter(|old| *old != name);
            let migration = match checkpoint.shapes.get(name) {
                Some(old) => shape.migration_since(old),
                None => old_name.map(|_| Migration::Replaced),
            };
            migrations.extend(migration.map(|migration| (name, shape.oid, migration)));

            // The old name's topic misses changes from now on, even if the table gets it back.
            if let Some(old_name) = old_name.filter(|old| !current.contains_key(*old)) {
                let unused = TableShape { oid: 0, file: 0, columns: Vec::new() };
                checkpoint.store_shape(old_name.clone(), unused);
            }
        }

        // Without a position, the first snapshot of all tables is still to come.
        migrations.retain(|_| checkpoint.position.is_some());
        let rereads = match checkpoint.ctx.options.text("snapshot.migrations") {
            "auto" => checkpoint.rereads_by_default,
            setting => setting == "true",
        };
        for (name, oid, migration) in migrations {
            if rereads {
                tracing::info!(
                    pipe = checkpoint.ctx.pipe.name,
                    "reading {name} again: {migration}"
                );
                checkpoint.request_migration_snapshot(oid);
            } else {
                self.publications.note(format!(
                    "copies of {name} may differ from it, because {migration}: with \
                     source.snapshot.migrations=true, the pipe reads such a table again"
                ));
            }
        }
        for (name, shape) in current {
            checkpoint.store_shape(name, shape);
        }
        checkpoint.save().await
    }
}

/// The shapes of the logged tables of a publication, by their quoted names.
async fn shapes(
    control: &mut PgConnection,
    publication: &str,
) -> Result<BTreeMap<String, TableShape>, String> {
    let query = format!(
        "SELECT format('%I.%I', n.nspname, c.relname), c.oid, c.relfilenode, a.attnum, a.attname, \
         a.atttypid, a.atttypmod, a.xmin, a.atthasmissing, EXISTS (\
             SELECT FROM pg_index i WHERE i.indrelid = c.oid \
             AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) \
             AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
         WHERE c.oid IN (SELECT relid FROM pg_get_publication_tables({})) \
         AND c.relkind IN ('r', 'p') AND c.relpersistence = 'p' ORDER BY a.attnum",
        literal(publication)
    );

    let mut shapes = BTreeMap::new();
    for row in control.texts(&query).await? {
        let [table, oid, file, number, name, id, modifier, version, has_default, is_key] = row;
        let shape = shapes.entry(table).or_insert_with(|| TableShape {
            oid: oid.parse().unwrap_or_default(),
            file: file.parse().unwrap_or_default(),
            columns: Vec::new(),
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
        });
    }
    Ok(shapes)
}
