//! Pre-faults memory before a run.
//!
//! In a virtual machine that returns free memory to its host, the first write to a returned page
//! costs ten times more than later ones. A broker's page cache would pay that in some runs and not
//! in others. Linux returns only whole free 2 MiB blocks and allocates from smaller pieces first.
//! So this module touches memory once and frees all but one page of each block. The freed pages
//! stay resident, and runs allocate from them.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use anyhow::Context;
use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};

use crate::clock::now;

const PAGE: u64 = 4096;

/// The order of a 2 MiB block in Linux's buddy allocator: 2⁹ pages of 4 KiB.
const BLOCK_ORDER: usize = 9;
const BLOCK: u64 = PAGE << BLOCK_ORDER;

/// The size of the file that is written to measure page cache write throughput.
const FILE_BYTES: u64 = 128 << 20;

/// The minimum page cache write throughput, in GB/s, of pre-faulted memory. A slower write shows
/// that its pages first had to be faulted in from the virtual machine's host.
const RECYCLED_GB_S: f64 = 1.0;

/// How many times the page cache write throughput is measured before a benchmark run. A result that
/// is too low, which suggests that memory is not pre-faulted, is retried up to this limit.
const ATTEMPTS: usize = 3;

/// The free memory that is resident before each run: 1 GiB for the page cache that a run fills, and
/// the rest for the programs' heaps.
const RESERVE_BYTES: u64 = 5 << 29;

/// A refill adds this much more than is missing, because runs leave some memory in use.
const SLACK_BYTES: u64 = 3 << 28;

/// Keeps pre-faulted memory resident by holding one page of each 2 MiB block. Linux returns only
/// wholly free blocks to the virtual machine's host.
#[derive(Debug, Default)]
pub(crate) struct MemoryReserve(Vec<File>);

/// The measured page cache write throughput, in GB/s.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Probe(pub(crate) f64);

impl Probe {
    /// Returns the reason to discard the benchmark run if this page cache write throughput is too
    /// low, which shows that memory was not pre-faulted. Returns `None` if it is high enough.
    pub(crate) fn void(self) -> Option<String> {
        (self.0 < RECYCLED_GB_S)
            .then(|| format!("page cache writes reached only {:.2} GB/s", self.0))
    }
}

impl MemoryReserve {
    /// Refills the reserve, then measures the page cache write throughput with a file in `folder`.
    pub(crate) fn take(&mut self, folder: &Path) -> anyhow::Result<Probe> {
        self.refill()?;
        let mut probe = Probe(0.0);
        for _ in 0..ATTEMPTS {
            probe = write_file(folder)?;
            if probe.void().is_none() {
                break;
            }
        }
        Ok(probe)
    }

    fn refill(&mut self) -> anyhow::Result<()> {
        let free = std::fs::read_to_string("/proc/buddyinfo").context("/proc/buddyinfo")?;
        let there = in_small_blocks(&free);
        if there >= RESERVE_BYTES {
            return Ok(());
        }
        // Hold the small pieces, so that the next allocation comes from whole blocks.
        let small = touched(there)?;
        let more = RESERVE_BYTES - there + SLACK_BYTES;
        let blocks = touched(more)?;
        for start in (0..more.div_ceil(BLOCK)).map(|block| block * BLOCK) {
            let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            fallocate(&blocks, hole, start + PAGE, BLOCK - PAGE)?;
        }
        drop(small);
        self.0.push(blocks);
        Ok(())
    }
}

/// The bytes of free memory in pieces smaller than 2 MiB, parsed from the text of
/// `/proc/buddyinfo`.
fn in_small_blocks(text: &str) -> u64 {
    let of_zone = |line: &str| -> u64 {
        let counts = line.split_whitespace().skip(4).take(BLOCK_ORDER).enumerate();
        counts.map(|(order, count)| count.parse().unwrap_or(0) * (PAGE << order)).sum()
    };
    text.lines().map(of_zone).sum()
}

/// Returns an in-memory file into which at least `bytes` bytes have been written, so that its pages
/// are resident.
fn touched(bytes: u64) -> anyhow::Result<File> {
    let mut file = File::from(memfd_create("reserve", MemfdFlags::CLOEXEC)?);
    fill(&mut file, bytes, BLOCK)?;
    Ok(file)
}

fn fill(file: &mut File, bytes: u64, piece_bytes: u64) -> anyhow::Result<()> {
    let piece = vec![7_u8; usize::try_from(piece_bytes)?];
    Ok((0..bytes.div_ceil(piece_bytes)).try_for_each(|_| file.write_all(&piece))?)
}

/// Measures page cache write throughput by writing a file in `folder`. The file is deleted before
/// it reaches the disk.
fn write_file(folder: &Path) -> anyhow::Result<Probe> {
    let path = folder.join("probe");
    let mut file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
    let began = now();
    fill(&mut file, FILE_BYTES, 1 << 20)?;
    let seconds = began.elapsed().as_secs_f64();
    std::fs::remove_file(&path)?;
    Ok(Probe(FILE_BYTES as f64 / 1e9 / seconds.max(1e-9)))
}

#[cfg(test)]
mod tests {
    use super::{BLOCK, PAGE, Probe, in_small_blocks, write_file};

    #[test]
    fn small_block_total_excludes_whole_2_mib_blocks() {
        let text = "Node 0, zone   DMA32  1  0  0  0  0  0  0  0  0  7  7\n\
                    Node 0, zone  Normal  0  3  0  0  0  0  0  0  2  7  7\n";
        assert_eq!(in_small_blocks(text), 7 * PAGE + BLOCK);
    }

    #[test]
    fn write_probe_measures_throughput_and_leaves_no_file() {
        let folder = tempfile::tempdir().unwrap();
        assert!(write_file(folder.path()).unwrap().0 > 0.0);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_slow_page_cache_invalidates_a_run() {
        assert!(Probe(0.3).void().is_some_and(|why| why.contains("0.30 GB/s")));
        assert_eq!(Probe(2.0).void(), None);
    }
}
