//! File storage for Iceberg tables: a local directory or S3.
//!
//! Besides reads and writes, commits need exclusive creation and consistent listings.

use std::io::{self, ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use keld_env::{Disk, Env, OpenMode};
use keld_pipes::Options;

use super::s3::S3;
use crate::worker_context::WorkerContext;

/// The maximum size of a file that is read.
const BYTES_MAX: u64 = 2 << 30;

/// The storage below `sink.location`. All paths are relative to that location.
pub(super) enum TableStorage {
    Directory { env: Env, root: PathBuf },
    S3(Box<S3>),
}

impl TableStorage {
    /// Opens the storage that `sink.location` names.
    pub(super) async fn new(place: &WorkerContext, options: &Options) -> Result<Self, String> {
        let location = options.text("location").trim_end_matches('/');
        if location.starts_with("s3://") {
            let store = S3::new(place, location, options).await?;
            return Ok(Self::S3(Box::new(store)));
        }
        let root = PathBuf::from(location);
        if !root.is_absolute() || location.contains("://") {
            let text = "write a folder from / on, or s3://BUCKET/PREFIX";
            return Err(format!("sink.location={location}: {text}"));
        }
        place.folders.check(&root)?;
        Ok(Self::Directory { env: place.env.clone(), root })
    }

    /// The absolute location of `path`, as query engines address it.
    pub(super) fn location(&self, path: &str) -> String {
        match self {
            Self::Directory { root, .. } => format!("{}/{path}", root.display()),
            Self::S3(store) => store.location(path),
        }
    }

    /// Runs a disk operation on the blocking thread pool.
    async fn work<T: Send + 'static>(
        env: &Env,
        path: PathBuf,
        work: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let disk = env.disk.clone();
        let work =
            move || work(&*disk, &path).map_err(|error| format!("{}: {error}", path.display()));
        let done = env.block("files of a table", work).await;
        done.unwrap_or_else(|| Err("files of a table: it has failed".to_owned()))
    }

    /// Reads a file, or returns `None` if it does not exist.
    pub(super) async fn get(&self, path: String) -> Result<Option<Vec<u8>>, String> {
        let (env, root) = match self {
            Self::Directory { env, root } => (env, root),
            Self::S3(store) => return store.get(&path).await,
        };
        let read = |disk: &dyn Disk, path: &Path| match disk.read_file(path, BYTES_MAX) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        };
        Self::work(env, root.join(path), read).await
    }

    /// The names of the files in `directory` that start with `prefix`. The directory need not exist.
    pub(super) async fn list(
        &self,
        directory: String,
        prefix: &str,
    ) -> Result<Vec<String>, String> {
        let (env, root) = match self {
            Self::Directory { env, root } => (env, root),
            Self::S3(store) => return store.list(&directory, prefix).await,
        };
        let list = |disk: &dyn Disk, path: &Path| match disk.list(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries,
        };
        let entries = Self::work(env, root.join(directory), list).await?;
        Ok(entries.into_iter().map(|it| it.name).filter(|name| name.starts_with(prefix)).collect())
    }

    /// Creates or replaces a file atomically.
    pub(super) async fn put(&self, path: String, bytes: Vec<u8>) -> Result<(), String> {
        self.write(path, bytes, false).await.map(drop)
    }

    /// Creates a file atomically. Returns false if it already exists.
    pub(super) async fn put_new(&self, path: String, bytes: Vec<u8>) -> Result<bool, String> {
        self.write(path, bytes, true).await
    }

    async fn write(&self, path: String, bytes: Vec<u8>, is_new: bool) -> Result<bool, String> {
        let (env, root) = match self {
            Self::Directory { env, root } => (env, root),
            Self::S3(store) => return store.put(&path, &bytes, is_new).await,
        };
        let token = env.random.next_u64();
        let write = move |disk: &dyn Disk, path: &Path| {
            let folder = path.parent().unwrap_or(path);
            disk.create_dir_all(folder)?;
            let temporary = folder.join(format!(".{token:016x}.tmp"));
            let file = disk.open(&temporary, OpenMode::Create)?;
            let done = file
                .write_all_at(&mut [IoSlice::new(&bytes)], 0)
                .and_then(|()| file.sync_data())
                .and_then(|()| match is_new {
                    // Unlike a rename, a hard link fails if the target exists.
                    true => std::fs::hard_link(&temporary, path),
                    false => disk.rename(&temporary, path),
                });
            if is_new || done.is_err() {
                disk.remove_file(&temporary).ok();
            }
            match done {
                Err(error) if is_new && error.kind() == ErrorKind::AlreadyExists => Ok(false),
                done => done.and_then(|()| disk.sync_dir(folder)).map(|()| true),
            }
        };
        Self::work(env, root.join(path), write).await
    }

    /// Deletes a file if it exists.
    pub(super) async fn delete(&self, path: String) -> Result<(), String> {
        let (env, root) = match self {
            Self::Directory { env, root } => (env, root),
            Self::S3(store) => return store.delete(&path).await,
        };
        let delete = |disk: &dyn Disk, path: &Path| match disk.remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        };
        Self::work(env, root.join(path), delete).await
    }
}
