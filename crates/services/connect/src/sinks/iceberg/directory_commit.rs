//! The commit protocol of Iceberg tables that have no catalog service.
//!
//! The current version is the highest `metadata/vN.metadata.json` in a listing. Neither the version hint
//! nor a cached table can decide that: both may be older than versions that have expired since.
//!
//! Creating the file of version N + 1 exclusively does not prove a commit either, because an earlier file
//! of that name may have expired. A commit counts only once the current version contains its snapshot.

use keld_tables::Table;

use super::storage::{CommitOutcome, TableStore};
use crate::pipe_error::PipeError;

/// The file that holds the number of the current version, for readers.
pub(super) const HINT: &str = "metadata/version-hint.text";

/// A copy of the current metadata file. It never expires, so a catalog can refer to it.
const LATEST: &str = "metadata/latest.metadata.json";

/// The highest metadata version in storage, or 0 if the table has no commits.
async fn latest_version(store: &TableStore) -> Result<u64, PipeError> {
    let files = store.objects.list("metadata", "v").await?;
    let versions = files.iter().map(|file| &file.name).filter_map(|name| {
        let stem = name.strip_prefix('v')?;
        let (number, suffix) = stem.split_once('.')?;
        let is_metadata = ["metadata.json", "gz.metadata.json", "metadata.json.gz"];
        is_metadata.contains(&suffix).then_some((number.parse::<u64>().ok()?, suffix, name))
    });
    match versions.max() {
        None => Ok(0),
        Some((version, "metadata.json", _)) => Ok(version),
        Some((.., name)) => Err(PipeError::config(format!(
            "{}/metadata/{name} is compressed, which is not supported: commit to the table with \
             write.metadata.compression-codec=none",
            store.location
        ))),
    }
}

pub(super) async fn hint(store: &TableStore) -> Result<Option<u64>, PipeError> {
    let hint = store.objects.get(HINT, None).await?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&hint).trim().parse().ok())
}

/// Reads the current metadata, unless the table has no commits.
pub(super) async fn latest(store: &TableStore) -> Result<Option<Table>, PipeError> {
    let mut version = latest_version(store).await?;
    while version > 0 {
        if let Some(bytes) = store.objects.get(&Table::path_of(version), None).await? {
            return Ok(Some(Table::read(&store.location, version, &bytes)?));
        }
        // A version may expire while it is read, but only after a later commit.
        let latest = latest_version(store).await?;
        if latest <= version {
            return Err(PipeError::data(format!(
                "{}/{} is missing",
                store.location,
                Table::path_of(version)
            )));
        }
        version = latest;
    }
    Ok(None)
}

/// Reads the current metadata, which is empty for a new table.
pub(super) async fn current(store: &TableStore) -> Result<Table, PipeError> {
    if let Some(table) = latest(store).await? {
        return Ok(table);
    }
    if has_catalog_commits(store).await? {
        return Err(PipeError::config(format!(
            "{} belongs to a catalog: set sink.catalog.uri",
            store.location
        )));
    }
    let Some(hint @ 1..) = hint(store).await? else { return Ok(Table::new(&store.location)) };
    // Another writer may have made the first commit since the listing.
    latest(store).await?.ok_or_else(|| {
        let (location, path) = (&store.location, Table::path_of(hint));
        PipeError::data(format!(
            "{location}/{path} is missing: restore it, or delete the table to start a new one"
        ))
    })
}

/// Whether a catalog has written a metadata file. Catalogs name them `NNNNN-UUID.metadata.json`.
pub(super) async fn has_catalog_commits(store: &TableStore) -> Result<bool, PipeError> {
    let files = store.objects.list("metadata", "0").await?;
    Ok(files.iter().any(|file| file.name.contains(".metadata.json")))
}

/// Deletes a `latest.metadata.json` from before `sink.latest.file=false`, which would go stale.
pub(super) async fn remove_unwanted_latest_file(store: &TableStore) -> Result<(), PipeError> {
    if !store.has_latest_file && store.objects.get(LATEST, None).await?.is_some() {
        store.objects.delete(LATEST).await?;
    }
    Ok(())
}

/// Updates `version-hint.text` and `latest.metadata.json` to the table's current version, because
/// some query engines rely on the hint alone. The hint can be stale if a writer was killed before
/// updating it, or overwrote a newer one.
pub(super) async fn update_hint(store: &TableStore) -> Result<(), PipeError> {
    let mut hint = hint(store).await?;
    loop {
        let latest = latest_version(store).await?;
        if latest == 0 || hint == Some(latest) {
            return Ok(());
        }
        if store.has_latest_file
            && let Some(metadata) = store.objects.get(&Table::path_of(latest), None).await?
        {
            store.objects.put(LATEST, metadata).await?;
        }
        store.objects.put(HINT, latest.to_string().into()).await?;
        hint = Some(latest);
    }
}

/// Commits `table` by writing the Iceberg table's next metadata file. Reports a conflict if another
/// writer has already used that version number.
pub(super) async fn commit(store: &TableStore, table: &Table) -> Result<CommitOutcome, PipeError> {
    if latest_version(store).await? + 1 != table.version() {
        return Ok(CommitOutcome::Conflict);
    }
    publish(store, table).await
}

/// Creates the metadata file of `table`, and checks whether the commit took effect. The check is
/// correct even if the process pauses for any time between two storage operations.
pub(super) async fn publish(store: &TableStore, table: &Table) -> Result<CommitOutcome, PipeError> {
    let (path, bytes) = (Table::path_of(table.version()), table.metadata());
    if !store.objects.put_if_absent(&path, bytes.clone().into()).await? {
        // The HTTP client, a proxy or NFS may repeat the request, which then conflicts with its own first attempt.
        match store.objects.get(&path, None).await? {
            Some(stored) if stored == bytes => {}
            Some(_) => return Ok(CommitOutcome::Conflict),
            None => return Ok(CommitOutcome::Unknown),
        }
    }
    let current = current(store).await?;
    if !current.includes(table) {
        if current.version() > table.version() {
            // A reader with a stale hint must not find this dead end.
            store.delete(vec![format!("{}/{path}", store.location)]).await;
        }
        return Ok(CommitOutcome::Unknown);
    }
    update_hint(store).await?;
    Ok(CommitOutcome::Committed(Box::new(current)))
}
