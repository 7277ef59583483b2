//! The commit protocol of Iceberg tables that have no catalog service.
//!
//! The current version is the highest `metadata/vN.metadata.json` in a listing. Neither the version hint
//! nor a cached table can decide that: both may be older than versions that have expired since.
//!
//! Creating the file of version N + 1 exclusively does not prove a commit either, because an earlier file
//! of that name may have expired. A commit counts only once the current version contains its snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_object_store::ObjectStore;
use keld_tables::{Commit, Table};
use keld_types::TopicName;

/// Loads and commits the Iceberg tables below one storage location, one table per topic.
pub(super) struct Catalog {
    storage: Arc<dyn ObjectStore>,
    /// The most recently read version of each Iceberg table, with the bytes of its metadata file.
    /// The table's manifests need not be read again while that file is unchanged.
    cache: BTreeMap<TopicName, (Vec<u8>, Arc<Table>)>,
}

/// The result of one attempt to commit to an Iceberg table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CommitOutcome {
    /// The commit succeeded: the Iceberg table's current version contains the new snapshot.
    Committed,
    /// Another writer committed to the Iceberg table first. No table version refers to the new data
    /// files.
    Conflict,
    /// The result of the Iceberg commit is unknown. Its snapshot is not in the table's current
    /// version, but may have been committed and expired since. Its data files must not be deleted.
    Unknown,
}

fn key(topic: &TopicName, path: &str) -> String {
    format!("{topic}/{path}")
}

impl Catalog {
    pub(super) fn new(storage: Arc<dyn ObjectStore>) -> Self {
        Self { storage, cache: BTreeMap::new() }
    }

    /// Reads a file of a table, if it exists.
    pub(super) async fn get(
        &self,
        topic: &TopicName,
        path: &str,
    ) -> Result<Option<Vec<u8>>, String> {
        Ok(self.storage.get(&key(topic, path), None).await?.map(Into::into))
    }

    pub(super) async fn put(
        &self,
        topic: &TopicName,
        path: &str,
        bytes: Vec<u8>,
    ) -> Result<(), String> {
        Ok(self.storage.put(&key(topic, path), bytes.into()).await?)
    }

    /// Deletes files of a table. Failures are only logged, since an orphan file does no harm.
    pub(super) async fn delete(&self, topic: &TopicName, paths: Vec<String>) {
        for path in paths {
            if let Err(error) = self.storage.delete(&key(topic, &path)).await {
                tracing::debug!(%error, "cannot delete a table file");
            }
        }
    }

    /// Returns the version of the topic's Iceberg table that was read last, which may be stale.
    pub(super) fn cached(&self, topic: &TopicName) -> Option<Arc<Table>> {
        self.cache.get(topic).map(|(_, table)| Arc::clone(table))
    }

    pub(super) fn evict(&mut self, topic: &TopicName) {
        self.cache.remove(topic);
    }

    async fn require(&self, topic: &TopicName, path: &str) -> Result<Vec<u8>, String> {
        let missing = || format!("{} is missing", self.storage.location(&key(topic, path)));
        self.get(topic, path).await?.ok_or_else(missing)
    }

    /// Returns the highest metadata version of the topic's Iceberg table in storage, or 0 if the
    /// table has no commits.
    async fn latest_version(&self, topic: &TopicName) -> Result<u64, String> {
        let files = self.storage.list(&key(topic, "metadata"), "v").await?;
        let versions = files.iter().map(|file| &file.name).filter_map(|name| {
            let stem = name.strip_prefix('v')?;
            let (number, suffix) = stem.split_once('.')?;
            let is_metadata = ["metadata.json", "gz.metadata.json", "metadata.json.gz"];
            is_metadata.contains(&suffix).then_some((number.parse::<u64>().ok()?, suffix, name))
        });
        match versions.max() {
            None => Ok(0),
            Some((version, "metadata.json", _)) => Ok(version),
            Some((.., name)) => Err(format!(
                "{}/{name} is compressed, which is not supported: commit to the table with \
                 write.metadata.compression-codec=none",
                self.storage.location(&key(topic, "metadata"))
            )),
        }
    }

    async fn hint(&self, topic: &TopicName) -> Result<Option<u64>, String> {
        let hint = self.get(topic, Table::HINT).await?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&hint).trim().parse().ok())
    }

    /// Loads the current version of the topic's Iceberg table.
    pub(super) async fn current(&mut self, topic: &TopicName) -> Result<Arc<Table>, String> {
        let mut version = self.latest_version(topic).await?;
        loop {
            let reason = match self.load(topic, version).await {
                Ok(table) => return Ok(table),
                Err(reason) => reason,
            };
            // Files of a version may expire while it is read, but only after a later commit.
            let latest = self.latest_version(topic).await?;
            if latest <= version {
                return Err(reason);
            }
            version = latest;
        }
    }

    async fn load(&mut self, topic: &TopicName, version: u64) -> Result<Arc<Table>, String> {
        let location = self.storage.location(topic.as_str());
        if version == 0 {
            self.evict(topic);
            return match self.hint(topic).await? {
                None | Some(0) => Ok(Arc::new(Table::new(&location))),
                Some(hint) => Err(format!(
                    "{location}/{} is missing: restore it, or delete the table to start a new one",
                    Table::path_of(hint)
                )),
            };
        }
        let bytes = self.require(topic, &Table::path_of(version)).await?;
        if let Some((cached, table)) = self.cache.get(topic)
            && table.version() == version
            && *cached == bytes
        {
            return Ok(Arc::clone(table));
        }
        let mut table = Table::read(&location, version, &bytes)?;
        if let Some(list) = table.list_path()?.map(str::to_owned) {
            for path in table.load_manifest_list(&self.require(topic, &list).await?)? {
                table.load_manifest(&path, &self.require(topic, &path).await?)?;
            }
        }
        let table = Arc::new(table);
        self.cache.insert(topic.clone(), (bytes, Arc::clone(&table)));
        Ok(table)
    }

    /// Writes the Iceberg table's current version number to its version hint file. Some query
    /// engines trust that file alone, and a writer may have been killed before updating it, or have
    /// overwritten a newer hint.
    pub(super) async fn update_hint(&self, topic: &TopicName) -> Result<(), String> {
        let mut hint = self.hint(topic).await?;
        loop {
            let latest = self.latest_version(topic).await?;
            if latest == 0 || hint == Some(latest) {
                return Ok(());
            }
            self.put(topic, Table::HINT, latest.to_string().into_bytes()).await?;
            hint = Some(latest);
        }
    }

    /// Writes the Iceberg manifest files of `commit`, and tries to publish the commit as the
    /// table's next version.
    pub(super) async fn commit(
        &mut self,
        topic: &TopicName,
        mut commit: Commit,
    ) -> Result<CommitOutcome, String> {
        let mut manifests = Vec::new();
        for (path, bytes) in std::mem::take(&mut commit.files) {
            self.put(topic, &path, bytes).await?;
            manifests.push(path);
        }
        let outcome = if self.latest_version(topic).await? + 1 == commit.table.version() {
            self.publish(topic, commit).await?
        } else {
            CommitOutcome::Conflict
        };
        if outcome == CommitOutcome::Conflict {
            self.delete(topic, manifests).await;
        }
        Ok(outcome)
    }

    /// Creates the metadata file of the Iceberg table's next version, and checks whether the commit
    /// took effect. The check is correct even if the process pauses for any time between two
    /// storage operations.
    async fn publish(
        &mut self,
        topic: &TopicName,
        commit: Commit,
    ) -> Result<CommitOutcome, String> {
        let Commit { metadata: (path, bytes), expired, table, .. } = commit;
        if !self.storage.put_if_absent(&key(topic, &path), bytes.clone().into()).await? {
            // The HTTP client, a proxy or NFS may repeat the request, which then conflicts with its own first attempt.
            match self.get(topic, &path).await? {
                Some(stored) if stored == bytes => {}
                Some(_) => return Ok(CommitOutcome::Conflict),
                None => return Ok(CommitOutcome::Unknown),
            }
        }
        let table = Arc::new(table);
        self.cache.insert(topic.clone(), (bytes, Arc::clone(&table)));
        let current = self.current(topic).await.inspect_err(|_| self.evict(topic))?;
        if !current.includes(&table) {
            if current.version() > table.version() {
                // A reader with a stale hint must not find this dead end.
                self.delete(topic, vec![path]).await;
            }
            return Ok(CommitOutcome::Unknown);
        }
        self.update_hint(topic).await?;
        self.delete(topic, expired).await;
        Ok(CommitOutcome::Committed)
    }
}

#[cfg(test)]
mod tests;
