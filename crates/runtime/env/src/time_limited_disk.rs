//! Limits how long a write to a log directory can block its caller (`docs/design/replication.md`).
//!
//! A frozen file system blocks every modifying system call, and nothing interrupts the call. So a
//! helper thread makes it, and the caller gives up at a timeout. Until the abandoned call returns,
//! the directory counts as frozen and refuses every change, as a full disk would.
//!
//! | operation | while the directory works | when it is refused |
//! |---|---|---|
//! | write | runs on a helper; an abandoned one is cut off the file again | `StorageFull` |
//! | create, rename, remove, reserve | runs after a helper's probe has returned | `StorageFull` |
//! | truncate | the same | `TimedOut`, unless the file has that length |
//! | read, sync, synchronous write | runs directly, because no partition lock depends on it | |
//! | write without blocking | is not offered, because its submission would block | |

mod deadline;

use crate::disk::{DirEntry, DirectoryLock, Disk, DiskSpace, File, FileKind, OpenMode, Volume};
use deadline::Deadline;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The name of a file that never exists. Renaming it changes nothing, but waits for a thaw.
const PROBE_NAME: &str = ".keld-probe";
/// The value of `LimitedFile::refused_at` after a successful write.
const NO_POSITION: u64 = u64::MAX;

/// A disk on which changes to some directories fail instead of blocking.
#[derive(Debug)]
pub struct TimeLimitedDisk {
    disk: Arc<dyn Disk>,
    dirs: OnceLock<Vec<Arc<LimitedDir>>>,
}

#[derive(Debug)]
struct LimitedDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    deadline: Deadline,
}

#[derive(Debug)]
struct LimitedFile {
    file: Arc<dyn File>,
    mode: OpenMode,
    dir: Arc<LimitedDir>,
    /// The position of the last write, if that failed.
    refused_at: AtomicU64,
}

impl TimeLimitedDisk {
    /// Wraps `disk`, without any limit yet.
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, dirs: OnceLock::new() }
    }

    /// Applies `timeout` to the directories `dirs` and the files that are opened in them from now
    /// on. Only the first call has an effect.
    pub fn limit(&self, dirs: Vec<PathBuf>, timeout: Duration) {
        let limited = |path| {
            let disk = Arc::clone(&self.disk);
            Arc::new(LimitedDir { disk, path, deadline: Deadline::new(timeout) })
        };
        self.dirs.get_or_init(|| dirs.into_iter().map(limited).collect());
    }

    fn dir_of(&self, path: &Path) -> Option<&Arc<LimitedDir>> {
        self.dirs.get()?.iter().find(|dir| path.starts_with(&dir.path))
    }

    fn probe(&self, path: &Path) -> io::Result<()> {
        self.dir_of(path).map_or(Ok(()), |dir| dir.probe())
    }
}

impl LimitedDir {
    /// Fails unless the file system accepts a change in time.
    fn probe(&self) -> io::Result<()> {
        let disk = Arc::clone(&self.disk);
        let path = self.path.join(PROBE_NAME);
        let probed = self.deadline.run(move || disk.rename(&path, &path).is_ok(), |_| {});
        probed.map(drop).ok_or_else(|| self.refusal(io::ErrorKind::StorageFull))
    }

    fn refusal(&self, kind: io::ErrorKind) -> io::Error {
        let dir = self.path.display();
        io::Error::new(kind, format!("a write to {dir} has not returned in time"))
    }
}

impl Disk for TimeLimitedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let Some(dir) = self.dir_of(path) else { return self.disk.open(path, mode) };
        match mode {
            OpenMode::Read => return self.disk.open(path, mode),
            OpenMode::Write | OpenMode::Synchronous => {}
            OpenMode::Create | OpenMode::CreateNew | OpenMode::Truncate => dir.probe()?,
        }

        let file = self.disk.open(path, mode)?;
        let refused_at = AtomicU64::new(NO_POSITION);
        Ok(Arc::new(LimitedFile { file, mode, dir: Arc::clone(dir), refused_at }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<(FileKind, u64)>> {
        self.disk.stat(path)
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.probe(dir)?;
        self.disk.create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.probe(from)?;
        self.disk.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.probe(path)?;
        self.disk.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.probe(dir)?;
        self.disk.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn volume(&self, dir: &Path) -> io::Result<Arc<dyn Volume>> {
        self.disk.volume(dir)
    }

    fn open_files_max(&self) -> usize {
        self.disk.open_files_max()
    }

    fn is_frozen(&self, path: &Path) -> bool {
        self.dir_of(path).is_some_and(|dir| dir.deadline.is_overdue())
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        self.disk.space(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>> {
        self.disk.lock(path)
    }
}

impl File for LimitedFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buffer, position)
    }

    fn read_at_now(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at_now(buffer, position)
    }

    fn is_in_memory(&self, position: u64, length: usize) -> bool {
        self.file.is_in_memory(position, length)
    }

    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        if self.mode == OpenMode::Synchronous {
            return self.file.write_all_at(slices, position);
        }

        // The helper may outlive the caller's buffers.
        let mut bytes = Vec::with_capacity(slices.iter().map(|slice| slice.len()).sum());
        for slice in slices.iter() {
            bytes.extend_from_slice(slice);
        }
        let length = self.file.len()?;
        let is_growing = position + bytes.len() as u64 > length;

        let written = Arc::clone(&self.file);
        let write = move || written.write_all_at(&mut [IoSlice::new(&bytes)], position);
        let undone = Arc::clone(&self.file);
        let undo = move |_| {
            if is_growing {
                // A disk that fails here also fails the next write.
                undone.truncate(length).ok();
            }
        };

        let result = self.dir.deadline.run(write, undo);
        let refused_at = if result.is_none() { position } else { NO_POSITION };
        self.refused_at.store(refused_at, Ordering::Relaxed);
        result.unwrap_or_else(|| Err(self.dir.refusal(io::ErrorKind::StorageFull)))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        if self.dir.probe().is_ok() {
            return self.file.truncate(length);
        }
        if self.refused_at.load(Ordering::Relaxed) == length || self.file.len()? == length {
            return Ok(());
        }
        // Callers cannot continue after a failed truncation, so this must not look like a full disk.
        Err(self.dir.refusal(io::ErrorKind::TimedOut))
    }

    fn reserve(&self, position: u64, length: u64) -> io::Result<()> {
        self.dir.probe()?;
        self.file.reserve(position, length)
    }

    fn start_read(&self, position: u64, length: usize) {
        self.file.start_read(position, length);
    }

    fn start_write_back(&self) {
        self.file.start_write_back();
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn evict(&self, position: u64) {
        self.file.evict(position);
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.file.descriptor()
    }
}
