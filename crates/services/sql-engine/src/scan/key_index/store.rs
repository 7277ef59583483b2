//! The files of the key indexes: one temporary LSM database, with a keyspace per index.
//!
//! Keys are keyed digests, and values are encrypted. Both secrets exist only in the [`Store`], so
//! dropping it, or the end of the process, makes every copy on disk unreadable at once.
//!
//! A stored value is a counter (8 bytes), which is the nonce, and the sealed bytes.

use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, Bytes};
use fjall::config::PartitioningPolicy;
use fjall::{Database, Keyspace, KeyspaceCreateOptions};
use parking_lot::Mutex;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SystemRandom, generate};

/// The block cache that all indexes share.
const CACHE_BYTES: u64 = 64 << 20;

/// The changes that one index buffers in memory.
const MEMTABLE_BYTES: u64 = 8 << 20;

pub(super) type Digest = [u8; 16];

/// The database of this process, which its first index creates.
pub(super) struct Stores {
    directory: PathBuf,
    database: Mutex<Option<Database>>,
}

/// The entries of one index.
pub(super) struct Store {
    database: Database,
    keyspace: Keyspace,
    hasher: RandomState,
    cipher: LessSafeKey,
    writes: u64,
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    generate::<[u8; N]>(&SystemRandom::new()).map(|it| it.expose()).map_err(cipher_error)
}

fn random_name() -> io::Result<String> {
    Ok(format!("{:x}", u64::from_be_bytes(random()?)))
}

fn cipher_error(_: ring::error::Unspecified) -> io::Error {
    io::Error::other("an entry cannot be encrypted or decrypted")
}

fn nonce(counter: [u8; 8]) -> Nonce {
    let mut bytes = [0; NONCE_LEN];
    bytes[..8].copy_from_slice(&counter);
    Nonce::assume_unique_for_key(bytes)
}

/// Deletes the databases in `directory` that no process has locked. Several servers can share it.
fn remove_abandoned(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        if File::open(path.join("lock")).is_ok_and(|lock| lock.try_lock().is_ok())
            && let Err(error) = fs::remove_dir_all(&path)
        {
            tracing::warn!(%error, path = %path.display(), "cannot remove old key indexes");
        }
    }
}

impl Stores {
    pub(super) fn new(directory: PathBuf) -> Self {
        remove_abandoned(&directory);
        Self { directory, database: Mutex::default() }
    }

    /// Creates an empty store. Blocks the thread.
    pub(super) fn create(&self) -> io::Result<Store> {
        let mut opened = self.database.lock();
        // A database that has failed once, as on a full disk, refuses all later writes.
        let database = match opened.take() {
            Some(database) if database.persist(fjall::PersistMode::Buffer).is_ok() => database,
            _ => self.open()?,
        };

        // Whole filters and block indexes of large files would push each other out of the cache.
        let partitioned = || PartitioningPolicy::new([false, true]);
        let options = || {
            KeyspaceCreateOptions::default()
                .manual_journal_persist(true)
                .max_memtable_size(MEMTABLE_BYTES)
                .filter_block_partitioning_policy(partitioned())
                .index_block_partitioning_policy(partitioned())
        };
        let keyspace = database.keyspace(&random_name()?, options).map_err(io::Error::other)?;
        let secret = UnboundKey::new(&AES_256_GCM, &random::<32>()?).map_err(cipher_error)?;
        Ok(Store {
            database: opened.insert(database).clone(),
            keyspace,
            hasher: RandomState::new(),
            cipher: LessSafeKey::new(secret),
            writes: 0,
        })
    }

    fn open(&self) -> io::Result<Database> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let builder = Database::builder(self.directory.join(random_name()?));
        // Only a worker seals a full memtable, so it would grow while a single one compacts.
        let builder = builder.cache_size(CACHE_BYTES).worker_threads(2);
        builder.temporary(true).open().map_err(io::Error::other)
    }
}

impl Store {
    /// The key under which `value` is stored. No producer can make two of them equal.
    pub(super) fn digest(&self, value: impl Hash) -> Digest {
        let [high, low] = [0_u8, 1].map(|half| u128::from(self.hasher.hash_one((half, &value))));
        (high << 64 | low).to_be_bytes()
    }

    /// The value of `key`, which is empty if there is none.
    pub(super) fn get(&self, key: &Digest) -> io::Result<Bytes> {
        let Some(stored) = self.keyspace.get(key).map_err(io::Error::other)? else {
            return Ok(Bytes::new());
        };

        let mut stored = &stored[..];
        let counter = stored.try_get_u64()?.to_be_bytes();
        let mut value = stored.to_vec();
        let opened = self.cipher.open_in_place(nonce(counter), Aad::from(key), &mut value);
        let length = opened.map_err(cipher_error)?.len();
        value.truncate(length);
        Ok(value.into())
    }

    /// Replaces the value of `key`. An empty one removes it.
    pub(super) fn put(&mut self, key: &Digest, mut value: Vec<u8>) -> io::Result<()> {
        if value.is_empty() {
            return self.keyspace.remove(&key[..]).map_err(io::Error::other);
        }

        self.writes += 1;
        let counter = self.writes.to_be_bytes();
        let sealed =
            self.cipher.seal_in_place_append_tag(nonce(counter), Aad::from(key), &mut value);
        sealed.map_err(cipher_error)?;
        self.keyspace.insert(&key[..], [&counter[..], &value].concat()).map_err(io::Error::other)
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if let Err(error) = self.database.delete_keyspace(self.keyspace.clone()) {
            tracing::warn!(%error, "cannot delete the files of a key index");
        }
    }
}
