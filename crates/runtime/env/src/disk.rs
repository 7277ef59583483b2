//! The file system abstraction: positional I/O and durability, with no Kafka semantics.
//!
//! Callers may rely on these rules, and the simulator enforces them:
//!
//! - Written bytes survive a killed process immediately, but a power loss only after
//!   [`File::sync_data`].
//! - A create, rename or remove survives a power loss only after [`Disk::sync_dir`] of its
//!   directory.
//! - After a failed `sync_data`, the state of all writes since the last successful one is unknown.
//!   Never retry it. Reads may still return those writes from the page cache, even in a later
//!   process, until [`File::evict`] drops them.

use crate::device::Device;
use crate::spawn::BoxFuture;
use bytes::Bytes;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The access mode of [`Disk::open`], and whether it creates or truncates the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenMode {
    /// Opens an existing file for reading only.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Opens a file for reading and writing, creating it if it does not exist.
    Create,
    /// Creates a file for reading and writing. Fails if it already exists.
    CreateNew,
    /// Opens a file for reading and writing, creating it if it does not exist and emptying it if it
    /// does.
    Truncate,
    /// Opens an existing file so that each write is durable when it returns, and bypasses the page
    /// cache if the file system allows it. The memory address, length and file position of a write
    /// must be multiples of [`DIRECT_BLOCK_BYTES`].
    Synchronous,
}

/// The alignment of writes to a file that was opened with [`OpenMode::Synchronous`].
pub const DIRECT_BLOCK_BYTES: usize = 4096;

/// The type of a directory entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Directory,
    /// A directory entry that is neither a regular file nor a directory. Keld ignores such entries.
    Other,
}

/// One entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirEntry {
    /// The entry's file name, without its directory. Names that are not UTF-8 are converted lossily
    /// and never opened.
    pub name: String,
    /// The entry's type.
    pub kind: FileKind,
}

/// The capacity and free space of a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// Total capacity in bytes, or 0 if the file system reports none.
    pub total_bytes: u64,
    /// Free bytes available to this process.
    pub usable_bytes: u64,
}

impl DiskSpace {
    /// Whether the file system reports its size. Some FUSE mounts and an unlimited tmpfs do not.
    pub const fn is_known(&self) -> bool {
        self.total_bytes > 0
    }

    /// Whether `bytes` more bytes fit. They are assumed to if the size is unknown.
    pub const fn fits(&self, bytes: u64) -> bool {
        !self.is_known() || self.usable_bytes >= bytes
    }
}

/// An exclusive directory lock, released on drop or when the process dies.
pub trait DirectoryLock: Send + Sync + Debug {}

/// A file system: opens files and manages directories.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// The entries of a directory, sorted by name.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// Returns the type and length of a path, or `None` if it does not exist.
    fn stat(&self, path: &Path) -> io::Result<Option<(FileKind, u64)>>;

    /// Creates a directory and its missing parents; fine when it exists.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file or directory, replacing a file at the target, atomically.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Removes a directory and all in it.
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Makes the directory's entries durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Opens the volume that contains `dir`, and those that its entries are linked to or mounted
    /// from. Fails with `Unsupported` if the system cannot sync each of them as a whole or would not
    /// report write-back errors.
    fn volume(&self, dir: &Path) -> io::Result<Arc<dyn Volume>>;

    /// The process's limit on open files.
    fn open_files_max(&self) -> usize {
        usize::MAX
    }

    /// Whether the directory of `path` refuses changes, because an earlier one has not returned.
    /// Only a [`TimeLimitedDisk`](crate::TimeLimitedDisk) can tell. Never blocks.
    fn is_frozen(&self, _path: &Path) -> bool {
        false
    }

    /// The capacity and free space of the volume that contains `dir`.
    fn space(&self, dir: &Path) -> io::Result<DiskSpace>;

    /// Takes an exclusive lock on the file `path` (Kafka's `.lock`). Fails with `WouldBlock` if any
    /// process holds it, including this one.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>>;

    /// Atomically replaces a small file: writes `path.tmp`, syncs it, renames it and syncs the
    /// directory. A crash leaves either the old or the new content.
    fn replace_file(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(".tmp");
        let temporary = PathBuf::from(temporary);
        let file = self.open(&temporary, OpenMode::Truncate)?;
        file.write_all_at(&mut [IoSlice::new(content)], 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        match path.parent() {
            Some(dir) => self.sync_dir(dir),
            None => Ok(()),
        }
    }

    /// Reads a whole small file. Fails with `InvalidData` if it is larger than `bytes_max`.
    fn read_file(&self, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let length = file.len()?;
        if length > bytes_max {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{} has {length} bytes, more than {bytes_max}", path.display()),
            ));
        }
        let mut content = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        let read = file.read_at(&mut content, 0)?;
        content.truncate(read);
        Ok(content)
    }
}

/// Whether the error is `EMFILE` or `ENFILE`: the process or system is out of file descriptors.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(EMFILE | ENFILE))
}

/// An open handle to a volume, which reports every write-back error since it was opened.
pub trait Volume: Send + Sync + Debug {
    /// Syncs all data and metadata on the volume, including other processes' writes. As with
    /// [`File::sync_data`], a failure must not be retried.
    fn sync(&self) -> io::Result<()>;

    /// The device of the directory that was opened. `None` in the simulator.
    fn device(&self) -> Option<&Arc<Device>> {
        None
    }
}

/// An open file with positional I/O, shared by readers and a single writer.
pub trait File: Send + Sync + Debug {
    /// Reads into `buffer` from `position`. The read is short only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Like [`Self::read_at`], but fails with `WouldBlock` on a page cache miss. Falls back to a
    /// blocking read if the system does not support that.
    fn read_at_now(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_at(buffer, position)
    }

    /// Whether the range is probably in the page cache, judging by its first and last page. Returns
    /// true if the system cannot tell.
    fn is_in_memory(&self, position: u64, length: usize) -> bool {
        let waits = |at: u64| {
            let error = self.read_at_now(&mut [0], at).err();
            error.is_some_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        };
        let last = position + (length as u64).saturating_sub(1);
        length == 0 || (!waits(position) && (last == position || !waits(last)))
    }

    /// Starts reading a range into the page cache, so that the reads of several files overlap.
    fn start_read(&self, _position: u64, _length: usize) {}

    /// Writes all the slices from `position` on; the file grows as needed. The slices are consumed.
    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Starts a write to a file that was opened with [`OpenMode::Synchronous`], without blocking
    /// the worker thread. The bytes are durable when the future completes.
    ///
    /// If this returns `None` or the future fails with `WouldBlock`, the system cannot do that.
    /// The caller then uses [`Self::write_all_at`] on another thread.
    fn start_write(&self, _bytes: Bytes, _position: u64) -> Option<BoxFuture<io::Result<()>>> {
        None
    }

    /// The file's length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Truncates the file to `length`, or extends it with zeros.
    fn truncate(&self, length: u64) -> io::Result<()>;

    /// Preallocates disk space for a range of the file, without changing the file's length. Does
    /// nothing if the system does not support it.
    fn reserve(&self, position: u64, length: u64) -> io::Result<()>;

    /// Starts writing the file's dirty pages, so that the syncs of several files overlap and share
    /// a commit of the file system's metadata. Makes nothing durable.
    fn start_write_back(&self) {}

    /// Syncs the file's content and length to disk.
    fn sync_data(&self) -> io::Result<()>;

    /// Asks the system to drop the file's clean pages from `position` on, so that reads return what
    /// the disk has. Writes that still await write-back are kept.
    fn evict(&self, _position: u64) {}

    /// The descriptor for `sendfile`; `None` in the simulator.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;
}
