//! Direct writes that a worker thread submits and completes without blocking, through Linux AIO.
//!
//! AIO was as fast as io_uring here, and the default seccomp profiles of container runtimes allow
//! it. Each write in flight has a context of its own, so a completion needs no dispatch. A worker
//! keeps its contexts, because destroying one takes milliseconds.

#![expect(unsafe_code, reason = "no library in the tree makes the AIO system calls")]

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use bytes::Bytes;
use rustix::event::{EventfdFlags, eventfd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::spawn::BoxFuture;

/// The `statfs` types of ext4 and XFS. Other file systems may write or sync inside `io_submit`.
const ASYNCHRONOUS_FILE_SYSTEMS: [u32; 2] = [0xEF53, 0x5846_5342];

const IOCB_CMD_PWRITE: u16 = 1;
/// Asks the kernel to signal an eventfd on completion.
const IOCB_FLAG_RESFD: u32 = 1;
/// Asks the kernel to fail with `EAGAIN` instead of waiting for a lock or allocating blocks.
const RWF_NOWAIT: u32 = 8;

thread_local! {
    static IDLE_CONTEXTS: RefCell<Vec<AioContext>> = const { RefCell::new(Vec::new()) };
}

/// `struct iocb` of `linux/aio_abi.h`, on a little-endian machine.
#[repr(C)]
#[derive(Default)]
struct Request {
    data: u64,
    key: u32,
    write_flags: u32,
    opcode: u16,
    priority: i16,
    descriptor: u32,
    address: u64,
    length: u64,
    position: u64,
    reserved: u64,
    flags: u32,
    eventfd: u32,
}

/// `struct io_event` of `linux/aio_abi.h`.
#[repr(C)]
#[derive(Default)]
struct Completion {
    data: u64,
    request: u64,
    result: i64,
    reserved: i64,
}

/// An AIO context for one write at a time, registered with this worker's reactor.
struct AioContext {
    id: libc::c_ulong,
    completed: AsyncFd<OwnedFd>,
    /// The buffer of the write in flight.
    bytes: Option<Bytes>,
}

/// Whether a direct write to `file` returns from `io_submit` before it reaches the disk.
pub(super) fn is_supported(file: &File) -> bool {
    let is_asynchronous =
        |found: rustix::fs::StatFs| ASYNCHRONOUS_FILE_SYSTEMS.contains(&(found.f_type as u32));
    cfg!(target_endian = "little") && rustix::fs::fstatfs(file).is_ok_and(is_asynchronous)
}

/// Starts a write on this worker thread. Returns `None` if the system refuses it, for any reason.
pub(super) fn submit(
    file: &File,
    bytes: Bytes,
    position: u64,
) -> Option<BoxFuture<io::Result<()>>> {
    let mut context = IDLE_CONTEXTS.with_borrow_mut(Vec::pop).or_else(AioContext::new)?;
    let length = bytes.len();
    if !context.submit(file, bytes, position) {
        IDLE_CONTEXTS.with_borrow_mut(|idle| idle.push(context));
        return None;
    }

    Some(Box::pin(async move {
        let result = context.wait().await?;
        IDLE_CONTEXTS.with_borrow_mut(|idle| idle.push(context));
        outcome(result, length)
    }))
}

/// Converts the result of a write of `length` bytes, which is a byte count or a negated `errno`.
fn outcome(result: i64, length: usize) -> io::Result<()> {
    if usize::try_from(result) == Ok(length) {
        return Ok(());
    }
    match i32::try_from(-result).unwrap_or(libc::EIO) {
        // A blocking write continues a short one, and adapts to the disk's sector size.
        ..=0 | libc::EINVAL | libc::EOPNOTSUPP => Err(io::ErrorKind::WouldBlock.into()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

impl AioContext {
    fn new() -> Option<Self> {
        let descriptor = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).ok()?;
        // SAFETY: the `AsyncFd` owns the descriptor, so it stays open and unchanged.
        let completed = unsafe { AsyncFd::register_with_interest(descriptor, Interest::READABLE) };
        let completed = completed.ok()?;

        let mut id: libc::c_ulong = 0;
        // SAFETY: the call only writes to `id`, which outlives it.
        let status = unsafe { libc::syscall(libc::SYS_io_setup, 1 as libc::c_long, &raw mut id) };
        (status == 0).then(|| Self { id, completed, bytes: None })
    }

    fn submit(&mut self, file: &File, bytes: Bytes, position: u64) -> bool {
        let mut request = Request {
            write_flags: RWF_NOWAIT,
            opcode: IOCB_CMD_PWRITE,
            descriptor: file.as_raw_fd().cast_unsigned(),
            address: bytes.as_ptr().expose_provenance() as u64,
            length: bytes.len() as u64,
            position,
            flags: IOCB_FLAG_RESFD,
            eventfd: self.completed.as_raw_fd().cast_unsigned(),
            ..Request::default()
        };
        let requests = [&raw mut request];

        // SAFETY: the kernel uses the request only during the call, and holds the file until the
        // write ends. It only reads the buffer, which `self.bytes` keeps alive until then.
        let submitted = unsafe {
            libc::syscall(libc::SYS_io_submit, self.id, 1 as libc::c_long, requests.as_ptr())
        };
        self.bytes = (submitted == 1).then_some(bytes);
        self.bytes.is_some()
    }

    async fn wait(&mut self) -> io::Result<i64> {
        loop {
            // Tokio's registration is edge-triggered, so the eventfd need not be read.
            self.completed.readable().await?.clear_ready();
            if let Some(result) = self.take_result()? {
                self.bytes = None;
                return Ok(result);
            }
        }
    }

    fn take_result(&self) -> io::Result<Option<i64>> {
        let mut completion = Completion::default();
        let [count_min, count_max]: [libc::c_long; 2] = [0, 1];
        let no_timeout = std::ptr::null::<libc::timespec>();

        // SAFETY: the call writes at most one completion, which outlives it. With a minimum of
        // zero it does not wait.
        let count = unsafe {
            let found = &raw mut completion;
            libc::syscall(libc::SYS_io_getevents, self.id, count_min, count_max, found, no_timeout)
        };
        match count {
            ..0 => match io::Error::last_os_error() {
                // Linux reports a pending signal only if there is no completion.
                error if error.kind() == io::ErrorKind::Interrupted => Ok(None),
                error => Err(error),
            },
            0 => Ok(None),
            1.. => Ok(Some(completion.result)),
        }
    }
}

impl Drop for AioContext {
    fn drop(&mut self) {
        if let Some(bytes) = self.bytes.take() {
            // The worker is stopping. `io_destroy` would wait for the disk, which may be hung.
            Box::leak(Box::new(bytes));
            return;
        }
        // SAFETY: the context belongs to this value, and has no write in flight.
        unsafe { libc::syscall(libc::SYS_io_destroy, self.id) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::OsRuntime;
    use crate::{DIRECT_BLOCK_BYTES, OpenMode};
    use std::sync::Arc;

    fn aligned_block(byte: u8) -> Bytes {
        let bytes = Bytes::from(vec![byte; 2 * DIRECT_BLOCK_BYTES]);
        let start = bytes.as_ptr().align_offset(DIRECT_BLOCK_BYTES);
        bytes.slice(start..start + DIRECT_BLOCK_BYTES)
    }

    #[test]
    fn a_worker_writes_without_blocking_wherever_that_is_supported() {
        // The system's temporary directory may be in memory.
        let test = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir_in(test.parent().unwrap()).unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, [0; 4 * DIRECT_BLOCK_BYTES]).unwrap();
        let runtime = OsRuntime::start(1, 1).unwrap();
        let disk = runtime.env().disk;
        let cached = disk.open(&path, OpenMode::Write).unwrap();
        cached.sync_data().unwrap();
        cached.evict(0);
        let file = disk.open(&path, OpenMode::Synchronous).unwrap();

        assert!(file.start_write(aligned_block(9), 0).is_none(), "this thread is no worker");

        let written = Arc::clone(&file);
        let writes = async move {
            assert!(cached.start_write(aligned_block(9), 0).is_none(), "not a direct write");
            for first in [0, 2] {
                let start = |block: u8| {
                    let position = u64::from(block) * DIRECT_BLOCK_BYTES as u64;
                    written.start_write(aligned_block(block + 1), position)
                };
                let (one, other) = (start(first)?, start(first + 1)?);
                other.await.unwrap();
                one.await.unwrap();
            }
            Some(())
        };
        let has_written = runtime.block_on(writes).unwrap().is_some();

        assert_eq!(has_written, is_supported(&File::open(&path).unwrap()));
        let blocks = if has_written { [1, 2, 3, 4] } else { [0; 4] };
        let expected = blocks.map(|byte| [byte; DIRECT_BLOCK_BYTES]).concat();
        assert_eq!(std::fs::read(&path).unwrap(), expected);
    }

    #[test]
    fn only_a_write_that_the_disk_did_not_fail_may_be_repeated() {
        let kind = |result: i32| outcome(result.into(), 8192).map_err(|error| error.kind());

        assert_eq!(kind(8192), Ok(()));
        for repeated in [0, 4096, -libc::EAGAIN, -libc::EINVAL, -libc::EOPNOTSUPP] {
            assert_eq!(kind(repeated), Err(io::ErrorKind::WouldBlock));
        }
        assert_eq!(kind(-libc::ENOSPC), Err(io::ErrorKind::StorageFull));
        assert_eq!(outcome((-libc::EIO).into(), 8192).unwrap_err().raw_os_error(), Some(libc::EIO));
    }
}
