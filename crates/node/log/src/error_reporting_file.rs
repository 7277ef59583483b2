//! A file wrapper that reports read errors to the file's log directory.
//!
//! Code outside the log reads segments to send a response or to fill the page cache. That code gets
//! the error, and the directory also goes offline as if the log itself had done the read.

use crate::directory_state::DirectoryState;
use crate::file_names::SegmentFile;
use keld_env::File;
use keld_types::Offset;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A file whose read errors take its log directory offline.
#[derive(Debug)]
pub(crate) struct ErrorReportingFile {
    pub(crate) file: Arc<dyn File>,
    pub(crate) shared: Arc<DirectoryState>,
    pub(crate) location: FileLocation,
}

/// Identifies a log file for error messages. For a segment, the full path is built only when an
/// error occurs.
#[derive(Debug)]
pub(crate) enum FileLocation {
    /// A file identified by its full path.
    File(PathBuf),
    /// A segment, identified by partition directory and base offset.
    Segment(Arc<Path>, Offset),
}

impl FileLocation {
    fn path(&self) -> PathBuf {
        match self {
            Self::File(path) => path.clone(),
            Self::Segment(dir, base) => SegmentFile::Log.path(dir, *base),
        }
    }
}

impl ErrorReportingFile {
    fn report<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.map_err(|error| {
            let kind = error.kind();
            if matches!(kind, io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
                return error;
            }
            let failure = self.shared.failure("read", &self.location.path(), error);
            io::Error::new(kind, failure.to_string())
        })
    }
}

impl File for ErrorReportingFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.report(self.file.read_at(buffer, position))
    }

    fn read_at_now(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.report(self.file.read_at_now(buffer, position))
    }

    fn is_in_memory(&self, position: u64, length: usize) -> bool {
        self.file.is_in_memory(position, length)
    }

    fn write_all_at(&self, slices: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        self.file.write_all_at(slices, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.file.truncate(length)
    }

    fn reserve(&self, position: u64, length: u64) -> io::Result<()> {
        self.file.reserve(position, length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.file.descriptor()
    }
}
