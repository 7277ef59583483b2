//! The rows of a lookup table in a temporary LSM database. Each start of a view loads them again.
//!
//! | key | value |
//! |---|---|
//! | `v`, digest of the record key | the key's versions, as JSON |
//! | `r`, digest of the join key, digest of the record key | the current row |
//!
//! Keys can be longer than the database allows, so it has their 128-bit digests. The hash has a
//! random key, so that no producer can make two of them equal.

use std::fs::{self, File, TryLockError};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions};
use keld_sql_engine::{ErrorKind, Result, SqlError};

use super::{Entry, Versions};

const VERSIONS: &[u8] = b"v";
const ROWS: &[u8] = b"r";

const CACHE_BYTES: u64 = 64 << 20;

/// The most tables of one view in a directory, which several servers can share.
const TABLES_MAX: u32 = 1000;

pub(super) struct DiskRows {
    keyspace: Keyspace,
    hasher: RandomState,
    /// Dropping it deletes the files, before the lock is released.
    _database: Database,
    _lock: File,
}

/// A cluster error, so that it is never blamed on a record.
fn failed(error: impl std::fmt::Display) -> SqlError {
    ErrorKind::Cluster.error(format!(
        "cannot keep a lookup table on disk: {error}; check the space in --state-dir"
    ))
}

impl DiskRows {
    pub(super) fn create(directory: &Path) -> Result<Self> {
        let (path, lock) = claim(directory).map_err(failed)?;
        // Only a worker seals a full memtable, so it would grow while a single one compacts.
        let builder = Database::builder(&path).cache_size(CACHE_BYTES).worker_threads(2);
        let database = builder.temporary(true).open().map_err(failed)?;
        let options = || KeyspaceCreateOptions::default().manual_journal_persist(true);
        let keyspace = database.keyspace("rows", options).map_err(failed)?;
        Ok(Self { keyspace, hasher: RandomState::new(), _database: database, _lock: lock })
    }

    fn digest(&self, key: &[u8]) -> Vec<u8> {
        [0_u8, 1].iter().flat_map(|half| self.hasher.hash_one((half, key)).to_be_bytes()).collect()
    }

    fn row_key(&self, join_key: &[u8], key_digest: &[u8]) -> Vec<u8> {
        [ROWS, &self.digest(join_key)[..], key_digest].concat()
    }

    pub(super) fn find(&self, join_key: &[u8], matches: &mut Vec<Bytes>) -> Result<()> {
        for found in self.keyspace.prefix(self.row_key(join_key, &[])) {
            let (_, row) = found.into_inner().map_err(failed)?;
            matches.push(Bytes::copy_from_slice(&row));
        }
        Ok(())
    }

    pub(super) fn update(
        &self,
        key: &str,
        change: impl FnOnce(&mut Versions<Entry>),
    ) -> Result<()> {
        self.update_by_digest(&self.digest(key.as_bytes()), change)
    }

    pub(super) fn update_all(&self, change: impl Fn(&mut Versions<Entry>)) -> Result<()> {
        // An update writes only a key that the scan has passed.
        for found in self.keyspace.prefix(VERSIONS) {
            let (key, _) = found.into_inner().map_err(failed)?;
            self.update_by_digest(&key[VERSIONS.len()..], &change)?;
        }
        Ok(())
    }

    fn update_by_digest(
        &self,
        digest: &[u8],
        change: impl FnOnce(&mut Versions<Entry>),
    ) -> Result<()> {
        let versions_key = [VERSIONS, digest].concat();
        let stored = self.keyspace.get(&versions_key).map_err(failed)?;
        let mut versions = stored.map_or_else(|| Ok(Versions::default()), |it| decode(&it))?;
        let old = versions.current().cloned();
        change(&mut versions);

        if let Some((join_key, _)) = &old {
            self.keyspace.remove(self.row_key(join_key, digest)).map_err(failed)?;
        }
        if let Some((join_key, row)) = versions.current() {
            self.keyspace.insert(self.row_key(join_key, digest), &row[..]).map_err(failed)?;
        }
        self.keyspace.insert(versions_key, encode(versions)?).map_err(failed)
    }
}

/// Returns a free path in `directory`, and the lock that reserves it.
fn claim(directory: &Path) -> io::Result<(PathBuf, File)> {
    fs::create_dir_all(directory)?;
    for number in 0..TABLES_MAX {
        let lock = File::create(directory.join(format!("lookup-{number}.lock")))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => continue,
            Err(TryLockError::Error(error)) => return Err(error),
        }

        // A killed server leaves its files.
        let path = directory.join(format!("lookup-{number}"));
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        return Ok((path, lock));
    }
    Err(io::Error::other(format!("{} has {TABLES_MAX} tables", directory.display())))
}

/// Join keys and rows are JSON, and so text.
fn encode(versions: Versions<Entry>) -> Result<Vec<u8>> {
    let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
    serde_json::to_vec(&versions.map(|(join_key, row)| (text(join_key), text(row)))).map_err(failed)
}

fn decode(json: &[u8]) -> Result<Versions<Entry>> {
    let versions: Versions<(String, String)> = serde_json::from_slice(json).map_err(failed)?;
    Ok(versions.map(|(join_key, row)| (Bytes::from(join_key), Bytes::from(row))))
}
