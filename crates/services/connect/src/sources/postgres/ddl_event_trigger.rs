//! The PostgreSQL event trigger that updates a pipe's publication of updates and deletes inside the
//! application's own DDL transactions. PostgreSQL rejects `UPDATE` and `DELETE` on a table in that
//! publication that has no replica identity.
//!
//! The trigger removes a table from the publication when the table loses its replica identity, so
//! the next `UPDATE` works even in the same transaction, and even while the pipe is stopped. It
//! adds a table that gains an identity while it is empty, so that no change of a new table is
//! missed. Tables with rows need a snapshot, and are left to the pipe.
//!
//! The trigger never fails a statement: it turns its own errors into warnings. Only a superuser can
//! create it.

use keld_pipes::postgres::{literal, quoted};

use super::slot::companion_name;
use super::system_catalogs::has_identity;
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// The DDL command tags on which the pipe's event trigger fires: commands that can create a table,
/// or drop a key directly or with `CASCADE`.
const TAGS: &str = "'CREATE TABLE', 'ALTER TABLE', 'ALTER TYPE', 'DROP INDEX', 'DROP TYPE', \
                    'DROP DOMAIN', 'DROP COLLATION', 'DROP FUNCTION', 'DROP ROUTINE', \
                    'DROP EXTENSION', 'DROP SCHEMA', 'DROP OWNED', 'DROP TABLE', \
                    'DROP OPERATOR CLASS', 'DROP OPERATOR FAMILY'";

/// Creates the pipe's PostgreSQL event trigger unless it exists, enabled or not. The inner error
/// says why it cannot be created.
pub(super) async fn install(
    control: &mut PgConnection,
    full: &str,
    inserts: &str,
) -> Result<Result<(), PipeError>, PipeError> {
    let name = companion_name(full, "guard");
    let state = format!(
        "SELECT EXISTS (SELECT FROM pg_event_trigger WHERE evtname = {}), \
         current_setting('is_superuser')",
        literal(&name)
    );
    match control.texts(&state).await?.pop() {
        Some([exists, _]) if exists == "t" => return Ok(Ok(())),
        Some([_, is_superuser]) if is_superuser == "on" => {}
        _ => return Ok(Err(PipeError::denied("the pipe's user is not a superuser"))),
    }
    let has_identity = has_identity(full);
    let (name, publication) = (quoted(&name), quoted(full));
    let (full, inserts) = (literal(full), literal(inserts));
    // The function runs as a superuser, so it must not live in a schema that another role has prepared.
    let create = format!(
        "CREATE SCHEMA IF NOT EXISTS {name};
DO $$ BEGIN
  IF NOT (SELECT r.rolsuper FROM pg_namespace n JOIN pg_roles r ON r.oid = n.nspowner
          WHERE n.oid = '{name}'::regnamespace) THEN
    RAISE 'schema {name} does not belong to a superuser';
  END IF;
END $$;
CREATE OR REPLACE FUNCTION {name}.sync_publication() RETURNS event_trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
DECLARE
  full_id oid := (SELECT oid FROM pg_publication WHERE pubname = {full});
  target regclass;
BEGIN
  IF full_id IS NULL OR NOT EXISTS (SELECT FROM pg_publication WHERE pubname = {inserts}) THEN
    RETURN;
  END IF;
  IF tg_tag <> 'CREATE TABLE' THEN
    FOR target IN SELECT c.oid FROM pg_publication_rel r JOIN pg_class c ON c.oid = r.prrelid
      WHERE r.prpubid = full_id AND NOT {has_identity}
    LOOP
      EXECUTE format('ALTER PUBLICATION {publication} DROP TABLE ONLY %s', target);
    END LOOP;
  END IF;
  FOR target IN SELECT c.oid FROM pg_class c
    WHERE c.oid IN (SELECT objid FROM pg_event_trigger_ddl_commands() WHERE classid = 'pg_class'::regclass)
    AND c.relkind = 'r' AND c.relpersistence = 'p' AND {has_identity}
    AND NOT EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = full_id AND r.prrelid = c.oid)
    AND EXISTS (SELECT FROM pg_publication p WHERE p.pubname = {inserts} AND (p.puballtables OR EXISTS (
      SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid
      AND (r.prrelid = c.oid OR r.prrelid IN (SELECT pg_partition_ancestors(c.oid))))))
  LOOP
    IF pg_relation_size(target) = 0 THEN
      EXECUTE format('ALTER PUBLICATION {publication} ADD TABLE ONLY %s', target);
    END IF;
  END LOOP;
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'publication {publication} was not updated: %', SQLERRM;
END $$;
CREATE EVENT TRIGGER {name} ON ddl_command_end WHEN TAG IN ({TAGS})
EXECUTE PROCEDURE {name}.sync_publication();
ALTER EVENT TRIGGER {name} ENABLE ALWAYS"
    );
    control.attempt(&create).await
}
