//! The system calls that only Linux has, each with its replacement on other Unix systems.
//!
//! `KELD_PORTABLE=1` selects the replacements on Linux too, so that the tests run them.

#![cfg_attr(
    not(target_os = "linux"),
    allow(unused_variables, reason = "only the Linux side uses some arguments")
)]

use std::fs::{self, File};
use std::io;
use std::num::NonZeroU64;
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr;
use std::process::Command;
use std::sync::LazyLock;

use bytes::Bytes;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::spawn::BoxFuture;

/// `OPEN_MAX` of macOS, which may refuse a higher limit although its hard limit is unlimited.
const PORTABLE_OPEN_FILES: u64 = 10_240;

/// Whether this process avoids the calls that only Linux has.
pub fn is_portable() -> bool {
    static IS_REQUESTED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("KELD_PORTABLE").is_some_and(|value| value == "1"));
    cfg!(not(target_os = "linux")) || *IS_REQUESTED
}

/// Turns transparent huge pages off for this process, if the system has them.
pub fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        rustix::thread::disable_transparent_huge_pages(true).ok();
    }
}

/// Irreversibly switches the calling thread to `SCHED_IDLE`, so that it runs only when the CPU is
/// otherwise idle. Other systems keep the thread's priority.
///
/// A failure is ignored. The highest `nice` value is not enough: such a thread is not preempted
/// immediately, which left producer p99 latency nearly twice as high.
#[cfg_attr(
    target_os = "linux",
    expect(unsafe_code, reason = "no library in the tree sets a thread's policy")
)]
pub fn run_when_idle() {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        // SAFETY: the parameters are integers, for which zero is valid, and outlive the call, which
        // only reads them; 0 is the calling thread.
        unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &std::mem::zeroed()) };
    }
}

/// Whether this process ignores SIGHUP, as under `nohup`.
#[expect(unsafe_code, reason = "no library in the tree reads a signal's action without setting it")]
pub fn is_hangup_ignored() -> bool {
    // SAFETY: zero is valid for every field of `sigaction`. Without a new action, the call only
    // writes the current one to `action`, which outlives it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// The address of a Unix socket in Linux's abstract namespace.
pub fn abstract_socket(name: &[u8]) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    Err(linux_only())
}

/// The name of this machine.
pub fn host_name() -> Option<String> {
    let name = if is_portable() {
        output_of("uname", &["-n"])
    } else {
        fs::read_to_string("/proc/sys/kernel/hostname").ok()
    };
    Some(name?.trim().to_owned())
}

/// The first argument of a running process, after its program.
pub fn first_argument(process_id: &str) -> Option<String> {
    if is_portable() {
        // `ps` joins the words with spaces, so this fails if the program's path has one.
        let line = output_of("ps", &["-ww", "-o", "args=", "-p", process_id])?;
        return line.split_whitespace().nth(1).map(str::to_owned);
    }
    let line = fs::read(format!("/proc/{process_id}/cmdline")).ok()?;
    String::from_utf8_lossy(&line).split('\0').nth(1).map(str::to_owned)
}

/// Raises the number of files that may be open from the soft limit to the hard one, as a JVM does.
pub(super) fn raise_open_files() {
    let limits = getrlimit(Resource::Nofile);
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, ..limits });
    if raise(limits.maximum).is_err() && limits.current.is_some_and(|it| it < PORTABLE_OPEN_FILES) {
        // If this fails too, the limit stays and cached files are closed earlier.
        raise(Some(PORTABLE_OPEN_FILES)).ok();
    }
}

/// The `open` flag that bypasses the page cache, or 0.
pub(super) fn direct_io_flag() -> i32 {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return libc::O_DIRECT;
    }
    0
}

/// Whether [`start_write`] works for `file`.
pub(super) fn can_start_write(file: &File) -> bool {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        let flags = rustix::fs::fcntl_getfl(file);
        let is_direct = flags.is_ok_and(|flags| flags.contains(rustix::fs::OFlags::DIRECT));
        return is_direct && super::async_write::is_supported(file);
    }
    false
}

/// Submits a direct write from a worker thread. `None` if the system refuses that.
pub(super) fn start_write(
    file: &File,
    bytes: Bytes,
    position: u64,
) -> Option<BoxFuture<io::Result<()>>> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return super::async_write::submit(file, bytes, position);
    }
    None
}

/// Reads only what the page cache holds, and fails with `AGAIN` if that is nothing.
pub(super) fn read_cached(file: &File, buffer: &mut [u8], position: u64) -> Result<usize, Errno> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        let mut slices = [io::IoSliceMut::new(buffer)];
        let flags = rustix::io::ReadWriteFlags::NOWAIT;
        return rustix::io::preadv2(file, &mut slices, position, flags);
    }
    Err(Errno::NOSYS)
}

/// Allocates blocks for a range without changing the file's length.
pub(super) fn preallocate(file: &File, position: u64, length: u64) -> Result<(), Errno> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        let flags = rustix::fs::FallocateFlags::KEEP_SIZE;
        return rustix::fs::fallocate(file, flags, position, length);
    }
    Err(Errno::NOSYS)
}

/// Asks the kernel to drop a range from the page cache. Without a length, it ends with the file.
pub(super) fn evict(file: &File, position: u64, length: Option<NonZeroU64>) {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        // This is only advice, and it fails on a pipe, for example.
        rustix::fs::fadvise(file, position, length, rustix::fs::Advice::DontNeed).ok();
    }
}

/// Turns the kernel's read-ahead for a descriptor on or off.
pub(crate) fn set_read_ahead(file: BorrowedFd<'_>, is_on: bool) {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        let advice = if is_on { rustix::fs::Advice::Normal } else { rustix::fs::Advice::Random };
        rustix::fs::fadvise(file, 0, None, advice).ok();
    }
}

/// Starts reading exactly this range into the page cache.
pub(crate) fn start_read(file: BorrowedFd<'_>, position: u64, length: usize) {
    #[cfg(target_os = "linux")]
    if !is_portable()
        && let Some(length) = u64::try_from(length).ok().and_then(NonZeroU64::new)
    {
        rustix::fs::fadvise(file, position, Some(length), rustix::fs::Advice::WillNeed).ok();
    }
}

/// Starts the write-back of a file's dirty pages. It does not wait, so an error is left for the next
/// sync to report.
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "rustix lacks `sync_file_range`"))]
pub(super) fn start_write_back(file: &File) {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        use std::os::fd::AsRawFd as _;
        // SAFETY: the call takes only integers, and `file` keeps the descriptor open.
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }
}

/// Whether every page of a range has been read into the page cache. Unlike a read, this starts no
/// I/O. `None` if the system cannot tell.
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "rustix lacks `mincore`"))]
pub(crate) fn is_resident(file: BorrowedFd<'_>, position: u64, length: usize) -> Option<bool> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        use std::os::fd::AsRawFd as _;
        // SAFETY: the call takes only an integer.
        let page_bytes = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok()?;
        let position = usize::try_from(position).ok()?;
        let start = libc::off_t::try_from(position - position % page_bytes).ok()?;
        let length = length.checked_add(position % page_bytes)?;
        let mut pages = vec![0_u8; length.div_ceil(page_bytes)];

        // SAFETY: the kernel chooses an unused address, and the mapping is never accessed. `pages`
        // has the one byte for each of its pages that `mincore` writes.
        let status = unsafe {
            let anywhere = std::ptr::null_mut();
            let mapping = libc::mmap(
                anywhere,
                length,
                libc::PROT_READ,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                start,
            );
            if mapping == libc::MAP_FAILED {
                return None;
            }
            let status = libc::mincore(mapping, length, pages.as_mut_ptr());
            libc::munmap(mapping, length);
            status
        };
        return (status == 0).then(|| pages.iter().all(|page| page & 1 == 1));
    }
    None
}

/// Makes everything on the file system of `dir` durable.
pub(super) fn sync_file_system(dir: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return Ok(rustix::fs::syncfs(dir)?);
    }
    Err(linux_only())
}

/// Sends a range of `file` without copying it through this process.
pub(super) fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    length: usize,
) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        let mut offset = position;
        return Ok(rustix::fs::sendfile(socket, file, Some(&mut offset), length)?);
    }
    Err(linux_only())
}

/// Selects a TCP congestion control algorithm by its name.
pub(super) fn set_congestion_control(socket: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return Ok(rustix::net::sockopt::set_tcp_congestion(socket, name)?);
    }
    Err(linux_only())
}

fn linux_only() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "supported only on Linux")
}

fn output_of(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    String::from_utf8(output.stdout).ok().filter(|_| output.status.success())
}
