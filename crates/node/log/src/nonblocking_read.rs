//! Non-blocking reads that fail on a page cache miss.
//!
//! Lookups on a worker thread read files through [`NonBlockingFile`]. On a cache miss they fail with
//! [`LogError::Cold`](crate::LogError::Cold), which carries the byte range. The caller reads that
//! range on a blocking thread and retries.

use keld_env::File;
use std::fmt;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

/// After a page cache miss, the file range to load is widened to multiples of this many bytes,
/// because index lookups go on to read nearby bytes.
const BLOCK_BYTES: u64 = 64 << 10;

/// A byte range of a file that is not in the page cache.
#[derive(Clone, Debug)]
pub struct CacheMiss {
    /// The file whose bytes are not in the page cache.
    pub file: Arc<dyn File>,
    /// The byte position in the file at which the uncached range starts.
    pub position: u64,
    /// Length of the range in bytes.
    pub length: usize,
}

impl fmt::Display for CacheMiss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes at {} are not in memory", self.length, self.position)
    }
}

impl std::error::Error for CacheMiss {}

impl CacheMiss {
    /// Returns the uncached file range that an error from [`NonBlockingFile`] carries, or `None`
    /// for any other error.
    pub(crate) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// A file wrapper whose reads fail with a [`CacheMiss`] instead of blocking on the disk.
#[derive(Debug)]
pub(crate) struct NonBlockingFile(pub(crate) Arc<dyn File>);

impl File for NonBlockingFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at_now(buffer, position).map_err(|error| {
            if error.kind() != io::ErrorKind::WouldBlock {
                return error;
            }
            let start = position / BLOCK_BYTES * BLOCK_BYTES;
            let end = (position + buffer.len() as u64).next_multiple_of(BLOCK_BYTES);
            let length = usize::try_from(end - start).unwrap_or(usize::MAX);
            let spot = CacheMiss { file: Arc::clone(&self.0), position: start, length };
            io::Error::new(io::ErrorKind::WouldBlock, spot)
        })
    }

    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.0.write_all_at(slices, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.truncate(length)
    }

    fn reserve(&self, position: u64, length: u64) -> io::Result<()> {
        self.0.reserve(position, length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.0.descriptor()
    }
}
