//! Loads file ranges into the page cache on blocking threads, with limited concurrency.
//!
//! A worker that finds a range uncached ([`File::is_in_memory`]) has it loaded here and serves
//! other tasks meanwhile. The bytes are discarded, and the caller then reads them from the page
//! cache.

use crate::disk::File;
use crate::spawn::{BoxFuture, Spawn};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;

/// The maximum number of concurrent disk reads that load file ranges into the page cache, per
/// process. A disk gains little from more, and other blocking work needs threads too.
const READS_MAX: usize = 4;
/// Bytes per read system call.
const CHUNK_BYTES: usize = 256 * 1024;

/// Loads uncached file ranges into the page cache, off the worker threads.
#[derive(Debug)]
pub struct ColdReads {
    spawn: Arc<dyn Spawn>,
    permits: Arc<Semaphore>,
}

impl ColdReads {
    /// Creates a page cache loader, which runs its disk reads on the blocking thread pool of
    /// `spawn`.
    pub fn new(spawn: Arc<dyn Spawn>) -> Arc<Self> {
        Arc::new(Self { spawn, permits: Arc::new(Semaphore::new(READS_MAX)) })
    }

    /// Loads a range into the page cache. The part beyond the end of the file is ignored.
    pub fn warm(
        self: &Arc<Self>,
        file: Arc<dyn File>,
        position: u64,
        length: usize,
    ) -> BoxFuture<io::Result<()>> {
        let this = Arc::clone(self);
        Box::pin(async move {
            // The semaphore is never closed. If it were, the read would simply run without a
            // permit.
            let permit = Arc::clone(&this.permits).acquire_owned().await.ok();
            let result = Arc::new(Mutex::new(Ok(())));
            let slot = Arc::clone(&result);
            let read = move || {
                let read = read_through(file.as_ref(), position, length);
                *slot.lock().unwrap_or_else(PoisonError::into_inner) = read;
                drop(permit);
            };
            this.spawn.blocking("cold read", Box::new(read)).await;
            let mut result = result.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *result, Ok(()))
        })
    }

    /// Starts loading a range of `file` into the page cache in the background. Does nothing if the
    /// maximum number of such loads is already running.
    pub fn prefetch(&self, file: Arc<dyn File>, position: u64, length: usize) {
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else { return };
        let read = move || {
            if !file.is_in_memory(position, length) {
                // The request that needs this range will report any error.
                read_through(file.as_ref(), position, length).ok();
            }
            drop(permit);
        };
        // The work runs whether or not its completion is waited for.
        drop(self.spawn.blocking("prefetch", Box::new(read)));
    }
}

fn read_through(file: &dyn File, position: u64, length: usize) -> io::Result<()> {
    let mut chunk = vec![0; length.min(CHUNK_BYTES)];
    let mut done = 0;
    while done < length {
        let wanted = chunk.len().min(length - done);
        let read = file.read_at(&mut chunk[..wanted], position + done as u64)?;
        if read == 0 {
            break;
        }
        done += read;
    }
    Ok(())
}
