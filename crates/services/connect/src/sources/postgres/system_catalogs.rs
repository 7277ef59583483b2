//! Queries of PostgreSQL's system catalogs about publications and their tables.

use keld_pipes::postgres::literal;

use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;

/// An SQL condition that is true if the table in the `pg_class` row `c` has a usable replica
/// identity. Without one, `UPDATE` and `DELETE` fail while the table is published.
///
/// PostgreSQL ignores deferrable and invalid indexes as replica identities. From version 18 on it
/// also rejects an identity that contains a generated column that `publication` omits.
pub(super) fn has_identity(publication: &str) -> String {
    format!(
        "EXISTS (SELECT FROM (\
             SELECT NULL::int2[] WHERE c.relreplident = 'f' \
             UNION ALL SELECT i.indkey::int2[] FROM pg_index i \
             WHERE i.indrelid = c.oid AND i.indisvalid AND i.indislive AND i.indimmediate \
             AND (c.relreplident = 'd' AND i.indisprimary OR c.relreplident = 'i' AND i.indisreplident)\
         ) k (columns) \
         WHERE current_setting('server_version_num')::int < 180000 OR NOT EXISTS (\
             SELECT FROM pg_attribute a WHERE a.attrelid = c.oid AND {} \
             AND (k.columns IS NULL OR a.attnum = ANY (k.columns))))",
        is_unpublished_generated(publication)
    )
}

/// An SQL condition that is true if the `pg_attribute` row `a` is a generated column that
/// `publication` omits. From version 18 on, a publication can include the stored ones.
fn is_unpublished_generated(publication: &str) -> String {
    format!(
        "NOT a.attisdropped AND to_jsonb(a) ->> 'attgenerated' <> '' \
         AND to_jsonb(a) ->> 'attgenerated' IS DISTINCT FROM (\
             SELECT to_jsonb(p) ->> 'pubgencols' FROM pg_publication p WHERE p.pubname = {})",
        literal(publication)
    )
}

/// An SQL condition that is true if the generated column `a`, with the `pg_attrdef` row `d`, uses
/// only built-in functions, operators and types, whose OIDs are below 16384. Evaluating any other
/// would run a table owner's code with the privileges of the pipe's user.
pub(super) const IS_COMPUTABLE: &str = "(a.atttypid < 16384 AND d.adbin::text !~ 'ROWCOMPARE|:varattno -' \
    AND NOT EXISTS (\
        SELECT FROM regexp_matches(d.adbin::text, ':[a-z_]*(?:funcid|opno|type|typeid) ([0-9]+)', 'g') m \
        WHERE m[1]::bigint >= 16384))";

/// A table whose changes a publication covers.
#[derive(Debug)]
pub(super) struct PublishedTable {
    pub(super) oid: u32,
    /// The OID under which the changes are published: that of a partitioned table, or else `oid`.
    pub(super) root: u32,
    /// The table's name, schema-qualified and quoted for SQL.
    pub(super) name: String,
    pub(super) has_identity: bool,
    /// Whether changes of the table are written to the WAL. False for unlogged and foreign
    /// partitions.
    pub(super) is_logged: bool,
    /// Whether the pipe's database user owns the table. Only the owner may add a table to a
    /// publication.
    pub(super) is_owned: bool,
}

/// The tables of a publication, by name.
pub(super) async fn tables(
    control: &mut PgConnection,
    publication: &str,
) -> Result<Vec<PublishedTable>, PipeError> {
    let tree = format!(
        "WITH tree (root, member) AS (SELECT DISTINCT relid, relid FROM pg_get_publication_tables({}))",
        literal(publication)
    );
    tree_members(control, publication, &tree, "true").await
}

/// Like [`tables`], but with the partitions of a table that is published as their root.
pub(super) async fn leaves(
    control: &mut PgConnection,
    publication: &str,
) -> Result<Vec<PublishedTable>, PipeError> {
    tree_members(control, publication, &partition_tree(publication), "c.relkind <> 'p'").await
}

/// An SQL `WITH` clause whose `tree` pairs each published table, `root`, with each `member`: itself
/// and its partitions at any level. Unlike `pg_partition_tree`, it takes no locks.
pub(super) fn partition_tree(publication: &str) -> String {
    format!(
        "WITH RECURSIVE tree (root, member) AS (\
         SELECT relid, relid FROM pg_get_publication_tables({}) \
         UNION SELECT root, inhrelid FROM tree JOIN pg_inherits ON inhparent = member \
         JOIN pg_class p ON p.oid = member AND p.relkind = 'p')",
        literal(publication)
    )
}

/// The members `c` of `tree` that meet the SQL `condition`.
async fn tree_members(
    control: &mut PgConnection,
    publication: &str,
    tree: &str,
    condition: &str,
) -> Result<Vec<PublishedTable>, PipeError> {
    let has_identity = has_identity(publication);
    // A partition logs its own identity columns, but they are read as those of its root.
    let query = format!(
        "{tree} SELECT c.oid, root, format('%I.%I', n.nspname, c.relname), \
         {has_identity} AND (member = root OR (\
             SELECT {has_identity} FROM pg_class c, pg_class leaf WHERE c.oid = root AND leaf.oid = member \
             AND (leaf.relreplident = c.relreplident OR c.relreplident = 'd' AND leaf.relreplident = 'f'))), \
         c.relkind IN ('r', 'p') AND c.relpersistence = 'p', pg_has_role(c.relowner, 'USAGE') \
         FROM tree JOIN pg_class c ON c.oid = member JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE {condition} ORDER BY 3"
    );
    let table =
        |[oid, root, name, has_identity, is_logged, is_owned]: [String; 6]| PublishedTable {
            oid: oid.parse().unwrap_or_default(),
            root: root.parse().unwrap_or_default(),
            name,
            has_identity: has_identity == "t",
            is_logged: is_logged == "t",
            is_owned: is_owned == "t",
        };
    Ok(control.texts(&query).await?.into_iter().map(table).collect())
}

/// Whether the table `oid` is a partition that `publication` covers only through an ancestor.
pub(super) async fn is_published_by_root(
    control: &mut PgConnection,
    publication: &str,
    oid: u32,
) -> Result<bool, PipeError> {
    let query = format!(
        "SELECT c.relispartition AND to_jsonb(p) ->> 'pubviaroot' = 'true' \
         AND c.oid NOT IN (SELECT relid FROM pg_get_publication_tables({publication})) \
         FROM pg_class c, pg_publication p WHERE c.oid = {oid} AND p.pubname = {publication}",
        publication = literal(publication)
    );
    Ok(control.value(&query).await? == "t")
}

pub(super) async fn has_deferrable_key(
    control: &mut PgConnection,
    oid: u32,
) -> Result<bool, PipeError> {
    let query =
        format!("SELECT NOT indimmediate FROM pg_index WHERE indrelid = {oid} AND indisprimary");
    Ok(control.value(&query).await? == "t")
}

/// A row of `pg_publication`.
#[derive(Debug)]
pub(super) struct Publication {
    pub(super) comment: String,
    pub(super) is_for_all_tables: bool,
    /// Whether the PostgreSQL publication looks like those that earlier Keld releases created: it
    /// belongs to the pipe's database user and has no options, column lists, row filters or
    /// schemas.
    pub(super) is_plain: bool,
    /// The operations among `INSERT`, `UPDATE`, `DELETE` and `TRUNCATE` that the publication does
    /// not publish, separated by commas.
    pub(super) omitted: String,
}

pub(super) async fn publication(
    control: &mut PgConnection,
    name: &str,
) -> Result<Option<Publication>, PipeError> {
    // `to_jsonb` reads columns that older servers do not have.
    let query = format!(
        "SELECT obj_description(p.oid, 'pg_publication'), p.puballtables, \
         pg_get_userbyid(p.pubowner) = current_user \
         AND to_jsonb(p) ->> 'pubviaroot' IS DISTINCT FROM 'true' \
         AND coalesce(to_jsonb(p) ->> 'pubgencols', 'n') = 'n' \
         AND NOT EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid \
             AND coalesce(to_jsonb(r) ->> 'prattrs', to_jsonb(r) ->> 'prqual') IS NOT NULL) \
         AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.refobjid = p.oid \
             AND d.classid = to_regclass('pg_catalog.pg_publication_namespace')), \
         concat_ws(', ', CASE WHEN NOT p.pubinsert THEN 'INSERT' END, \
             CASE WHEN NOT p.pubupdate THEN 'UPDATE' END, CASE WHEN NOT p.pubdelete THEN 'DELETE' END, \
             CASE WHEN NOT p.pubtruncate THEN 'TRUNCATE' END) \
         FROM pg_publication p WHERE p.pubname = {}",
        literal(name)
    );
    Ok(control.texts(&query).await?.pop().map(|[comment, is_all, is_plain, omitted]| Publication {
        comment,
        is_for_all_tables: is_all == "t",
        is_plain: is_plain == "t" && omitted.is_empty(),
        omitted,
    }))
}

/// The tables that a publication lists by name, quoted for SQL.
pub(super) async fn members(
    control: &mut PgConnection,
    publication: &str,
) -> Result<Vec<String>, PipeError> {
    let query = format!(
        "SELECT r.prrelid::regclass FROM pg_publication_rel r \
         JOIN pg_publication p ON p.oid = r.prpubid WHERE p.pubname = {}",
        literal(publication)
    );
    Ok(control.texts(&query).await?.into_iter().map(|[name]| name).collect())
}

/// Returns those tables in `names` whose changes the PostgreSQL publication does not publish,
/// either directly or through their partitions. The names are SQL identifiers.
pub(super) async fn unpublished(
    control: &mut PgConnection,
    publication: &str,
    names: &[String],
) -> Result<Vec<String>, PipeError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let names: Vec<String> = names.iter().map(|name| literal(name)).collect();
    let query = format!(
        "SELECT name FROM unnest(ARRAY[{names}]) name WHERE NOT EXISTS (\
         SELECT FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid \
         WHERE p.pubname = {publication} AND r.prrelid = to_regclass(name)) AND NOT EXISTS (\
         SELECT FROM pg_get_publication_tables({publication}) t WHERE t.relid = to_regclass(name) \
         OR t.relid IN (SELECT h.inhrelid FROM pg_inherits h JOIN pg_class c ON c.oid = h.inhrelid \
             WHERE c.relispartition AND h.inhparent = to_regclass(name)))",
        names = names.join(", "),
        publication = literal(publication)
    );
    Ok(control.texts(&query).await?.into_iter().map(|[name]| name).collect())
}

/// The generated columns of a publication's tables that it does not publish, as `TABLE.COLUMN`.
pub(super) async fn generated_columns(
    control: &mut PgConnection,
    publication: &str,
) -> Result<Vec<String>, PipeError> {
    let query = format!(
        "SELECT format('%I.%I.%I', n.nspname, c.relname, a.attname) FROM pg_class c \
         JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid \
         WHERE c.oid IN (SELECT relid FROM pg_get_publication_tables({})) \
         AND a.attgenerated <> '' AND {} ORDER BY 1",
        literal(publication),
        is_unpublished_generated(publication)
    );
    Ok(control.texts(&query).await?.into_iter().map(|[name]| name).collect())
}

/// The columns of the table `oid` that `publication` does not list, so that snapshots omit them.
pub(super) async fn omitted_columns(
    control: &mut PgConnection,
    publication: &str,
    oid: u32,
) -> Result<Vec<String>, PipeError> {
    let query = format!(
        "SELECT a.attname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_publication_tables t \
             ON t.pubname = {} AND t.schemaname = n.nspname AND t.tablename = c.relname \
         WHERE c.oid = {oid} AND NOT nullif(to_jsonb(t) -> 'attnames', 'null') ? a.attname::text",
        literal(publication)
    );
    Ok(control.texts(&query).await?.into_iter().map(|[name]| name).collect())
}

/// All unlogged tables of the database.
pub(super) async fn unlogged(control: &mut PgConnection) -> Result<Vec<String>, PipeError> {
    let query = "SELECT format('%I.%I', n.nspname, c.relname) FROM pg_class c \
                 JOIN pg_namespace n ON n.oid = c.relnamespace \
                 WHERE c.relkind = 'r' AND c.relpersistence = 'u' ORDER BY 1";
    Ok(control.texts(query).await?.into_iter().map(|[name]| name).collect())
}
