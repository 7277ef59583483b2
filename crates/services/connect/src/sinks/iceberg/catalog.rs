//! Loads one table and commits changes to it, through a REST catalog or in its own directory.

use std::sync::Arc;

use keld_tables::{
    Commit, CommitContext, CommitError, ManifestScope, Mode, Table, TableChange, relative_path,
};

use super::directory_commit;
use super::rest_catalog::RestTable;
use super::settings::Settings;
use super::storage::{CommitOutcome, TableStore};
use crate::pipe_error::PipeError;

/// The maximum number of attempts for a commit that conflicts with other writers.
pub(super) const ATTEMPTS_MAX: u32 = 100;

/// One Iceberg table, and the means of committing to it: a REST catalog or the table's own
/// directory.
pub(super) struct Catalog {
    pub(super) settings: Arc<Settings>,
    pub(super) store: TableStore,
    rest: Option<RestTable>,
    /// The version that was loaded last. Its manifests need not be read again.
    cached: Option<Arc<Table>>,
    staged: Option<StagedChanges>,
}

/// Changes whose data files are stored, but which readers do not see yet.
struct StagedChanges {
    /// Their sum, based on the version from before the first.
    change: TableChange,
    /// The table as it would be with them. Its manifests exist only in memory.
    table: Arc<Table>,
}

impl Catalog {
    /// Opens a topic's table. If `creates` is set, a table that the REST catalog lacks is added.
    pub(super) async fn open(
        settings: &Arc<Settings>,
        topic: &str,
        creates: bool,
    ) -> Result<Self, PipeError> {
        let (catalog, table) = Self::connect(settings, topic, creates).await?;
        catalog.catch_up(table, topic).await
    }

    /// Opens a topic's table without committing anything to the catalog.
    pub(super) async fn open_to_read(
        settings: &Arc<Settings>,
        topic: &str,
    ) -> Result<Self, PipeError> {
        Ok(Self::connect(settings, topic, false).await?.0)
    }

    /// Loads a topic's table, unless the REST catalog has none yet.
    pub(super) async fn probe(settings: &Arc<Settings>, topic: &str) -> Result<(), PipeError> {
        if let Some(catalog) = &settings.catalog
            && RestTable::new(catalog, topic).find(&catalog.names, topic).await?.is_none()
        {
            return Ok(());
        }
        let mut catalog = Self::open_to_read(settings, topic).await?;
        catalog.current_with(ManifestScope::Recent).await.map(drop)
    }

    /// Opens the table's store. Also returns the REST catalog's version of the table.
    async fn connect(
        settings: &Arc<Settings>,
        topic: &str,
        creates: bool,
    ) -> Result<(Self, Option<Table>), PipeError> {
        let storage = &settings.storage;
        let new = |store, rest| Self {
            settings: Arc::clone(settings),
            store,
            rest,
            cached: None,
            staged: None,
        };
        let Some(catalog) = &settings.catalog else {
            let store = storage.open(&storage.location_of(topic).unwrap_or_default()).await?;
            return Ok((new(store, None), None));
        };

        let mut rest = RestTable::new(catalog, topic);
        let table = if creates {
            rest.load_or_create(settings, &catalog.names, topic).await?
        } else if let Some(table) = rest.find(&catalog.names, topic).await? {
            table
        } else {
            rest.current().await?
        };
        let store = storage.open_with(table.location(), rest.credentials.clone()).await?;
        Ok((new(store, Some(rest)), Some(table)))
    }

    /// Gives the REST catalog the versions that the pipe has committed without it. A location that
    /// the catalog chose has none, and its store may not allow listings.
    async fn catch_up(mut self, table: Option<Table>, topic: &str) -> Result<Self, PipeError> {
        let own = self.settings.storage.location_of(topic).unwrap_or_default();
        if let Some((rest, table)) = self.rest.as_mut().zip(table)
            && !own.is_empty()
            && relative_path(&own, &format!("{}/.", table.location())) == Some(".")
        {
            rest.catch_up(&table, &self.store, &self.settings.offset_prefix).await?;
        }
        Ok(self)
    }

    pub(super) fn evict(&mut self) {
        self.cached = None;
    }

    /// Returns the cached version of the Iceberg table, which may be stale. If none is cached,
    /// loads the current version.
    pub(super) async fn recent(&mut self) -> Result<Arc<Table>, PipeError> {
        if let Some(table) = self.staged.as_ref().map(|it| &it.table).or(self.cached.as_ref()) {
            return Ok(Arc::clone(table));
        }
        self.update_hint().await?;
        self.current().await
    }

    /// The current metadata, without manifests.
    pub(super) async fn metadata(&mut self) -> Result<Table, PipeError> {
        let Some(rest) = &mut self.rest else {
            return directory_commit::current(&self.store).await;
        };
        let table = rest.current().await?;
        // Each commit begins here, so the catalog renews its credentials before they expire.
        if rest.credentials != self.store.credentials {
            let storage = &self.settings.storage;
            self.store = storage.open_with(&self.store.location, rest.credentials.clone()).await?;
        }
        Ok(table)
    }

    /// Loads the current version of the Iceberg table, with all manifests in upsert mode and only
    /// the newest ones in append mode.
    pub(super) async fn current(&mut self) -> Result<Arc<Table>, PipeError> {
        self.current_with(self.scope()).await
    }

    fn scope(&self) -> ManifestScope {
        match self.settings.rules.mode {
            Mode::Append => ManifestScope::Recent,
            Mode::Upsert => ManifestScope::All,
        }
    }

    pub(super) async fn current_with(
        &mut self,
        scope: ManifestScope,
    ) -> Result<Arc<Table>, PipeError> {
        let mut table = self.metadata().await?;
        if let Some(staged) = &self.staged {
            return Ok(Arc::clone(&staged.table));
        }
        loop {
            let list = table.list_path().map(str::to_owned);
            let reason = match self.load(table, scope).await {
                Ok(table) => return Ok(table),
                Err(reason) => reason,
            };
            // Files of a version may expire while it is read, but only after a later commit.
            table = self.metadata().await?;
            if table.list_path() == list.as_deref() {
                return Err(reason);
            }
        }
    }

    async fn load(
        &mut self,
        mut table: Table,
        scope: ManifestScope,
    ) -> Result<Arc<Table>, PipeError> {
        // Each commit replaces a version that was loaded, and a claim is a new version.
        let (name, found) = self.settings.term_property(&table);
        let release = || format!("remove the property {name} of {}", table.location());
        self.settings.fence.check(found, release).await?;

        let earlier = self.cached.as_deref();
        if !earlier.is_some_and(|earlier| table.reuse_manifest_list(earlier))
            && let Some(path) = table.list_path()
        {
            let list = self.store.get(path).await?;
            table.load_manifest_list(&list)?;
        }
        if let Some(path) = table.rollback_list() {
            let list = self.store.get(path).await?;
            table.follow_rollback(&list)?;
        }
        for path in table.select_manifests(scope, earlier) {
            let bytes = self.store.get(&path).await?;
            let load = move || table.load_manifest(&path, bytes).map(|()| table);
            table = self.settings.compute(load).await??;
        }
        Ok(Arc::clone(self.cached.insert(Arc::new(table))))
    }

    /// Updates the version hint files, by which query engines find the current version of a table
    /// without a catalog.
    pub(super) async fn update_hint(&self) -> Result<(), PipeError> {
        match self.rest {
            Some(_) => Ok(()),
            None => directory_commit::update_hint(&self.store).await,
        }
    }

    pub(super) fn context(&self) -> CommitContext {
        let Settings { env, history_ms, .. } = &*self.settings;
        let random = u128::from_be_bytes(env.random.bytes16());
        CommitContext { now_ms: env.clock.wall_ms(), random, history_ms: *history_ms }
    }

    /// Makes [`Self::commit`] only stage changes, until [`Self::commit_staged`].
    pub(super) async fn begin_staging(&mut self) -> Result<(), PipeError> {
        if self.staged.is_none() {
            let table = self.current_with(ManifestScope::All).await?;
            self.staged = Some(StagedChanges { change: TableChange::new(&table)?, table });
        }
        Ok(())
    }

    /// Commits the staged changes as one snapshot.
    pub(super) async fn commit_staged(&mut self) -> Result<(), PipeError> {
        let Some(StagedChanges { change, .. }) = self.staged.take() else { return Ok(()) };
        let is_empty = change.properties.is_empty() && change.added.is_empty();
        if is_empty || self.commit(change).await? {
            return Ok(());
        }
        Err(PipeError::unavailable(format!(
            "another writer changed {} during a large transaction: writing that transaction again",
            self.store.location
        )))
    }

    async fn stage(&mut self, change: TableChange) -> Result<(), PipeError> {
        let context = self.context();
        let apply = move || (change.base.next(&change, context), change);
        let (commit, change) = self.settings.compute(apply).await?;
        let table = match commit {
            Ok(commit) => commit.table,
            Err(error @ CommitError::Conflict) => return Err(PipeError::unavailable(error)),
            Err(error @ CommitError::Failed(_)) => return Err(PipeError::data(error)),
        };

        if let Some(staged) = &mut self.staged {
            staged.table = Arc::new(table);
            let unused = staged.change.absorb(change);
            self.store.discard(&unused).await;
        }
        Ok(())
    }

    /// Commits a change, and retries on conflicts. Returns false if a concurrent commit made the
    /// change outdated. Its files are then deleted, unless a version may refer to them.
    pub(super) async fn commit(&mut self, change: TableChange) -> Result<bool, PipeError> {
        if self.staged.is_some() {
            return self.stage(change).await.map(|()| true);
        }
        let change = Arc::new(change);
        let (mut table, mut result) = (Arc::clone(&change.base), Ok(false));
        for _ in 0..ATTEMPTS_MAX {
            let (base, shared, context) = (Arc::clone(&table), Arc::clone(&change), self.context());
            let outcome = match self.settings.compute(move || base.next(&shared, context)).await? {
                Ok(commit) => self.publish(&table, commit).await?,
                Err(CommitError::Conflict) => break,
                Err(CommitError::Failed(error)) => CommitOutcome::Rejected(error.into()),
            };
            match outcome {
                CommitOutcome::Committed(current) => {
                    if self.load(*current, self.scope()).await.is_err() {
                        // The next load reports the error if it lasts.
                        self.evict();
                    }
                    return Ok(true);
                }
                CommitOutcome::Unknown => return Ok(false),
                CommitOutcome::Conflict => table = self.current().await?,
                CommitOutcome::Rejected(reason) => {
                    result = Err(reason);
                    break;
                }
            }
        }
        self.store.discard(&change.added).await;
        result
    }

    /// Writes the manifest files of `commit`, and makes one attempt to commit it as the Iceberg
    /// table version that follows `base`.
    pub(super) async fn publish(
        &mut self,
        base: &Table,
        commit: Commit,
    ) -> Result<CommitOutcome, PipeError> {
        let Commit { files, expired, table } = commit;
        let mut manifests = Vec::new();
        for (path, bytes) in files {
            self.store.put(&path, bytes).await?;
            manifests.push(path);
        }
        let outcome = match &mut self.rest {
            Some(rest) => rest.commit(base, &table).await?,
            None => directory_commit::commit(&self.store, &table).await?,
        };
        match &outcome {
            CommitOutcome::Committed(_) => {
                self.cached = Some(Arc::new(table));
                self.delete_expired(expired).await?;
            }
            CommitOutcome::Conflict | CommitOutcome::Rejected(_) => {
                self.store.delete(manifests).await
            }
            CommitOutcome::Unknown => {}
        }
        Ok(outcome)
    }

    async fn delete_expired(&self, expired: Vec<String>) -> Result<(), PipeError> {
        if !expired.is_empty()
            && self.rest.is_none()
            && directory_commit::has_catalog_commits(&self.store).await?
        {
            tracing::warn!(
                table = self.store.location,
                "keeping expired files, because a catalog also commits to the table: set sink.catalog.uri"
            );
            return Ok(());
        }
        self.store.delete(expired).await;
        Ok(())
    }
}
