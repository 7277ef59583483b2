//! The state of memory before a run.
//!
//! On a machine that gives memory it does not use back to its host, the first write to a page that
//! the host must give again is ten times dearer than any later one; the page cache of a broker would
//! pay it in one run and not in the next.
//! Linux gives back only whole free blocks of 2 MiB, and hands out smaller ones first. So memory is touched
//! once, and all of it let go but one page of each block: the rest stays with this machine, and is what
//! runs get.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use anyhow::Context;
use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};

use crate::server::now;

const PAGE: u64 = 4096;

/// A block is two to the power of this many pages.
const BLOCK_ORDER: usize = 9;
const BLOCK: u64 = PAGE << BLOCK_ORDER;

/// What the probe writes to a file.
const FILE_BYTES: u64 = 128 << 20;

/// Slower than this, the pages of the file came from the host.
const RECYCLED_GB_S: f64 = 1.0;

/// How often the file is written until it is fast.
const ATTEMPTS: usize = 3;

/// What is there beyond what a run says that it fills: its programs have heaps.
const MARGIN: u64 = 3 << 29;

/// Pages that keep the memory around them with this machine.
#[derive(Debug, Default)]
pub(crate) struct Reserve(Vec<File>);

/// What the probe found: GB/s of writing to the page cache.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Probe(pub(crate) f64);

impl Probe {
    /// Why a run after this probe does not count.
    pub(crate) fn void(self) -> Option<String> {
        (self.0 < RECYCLED_GB_S)
            .then(|| format!("writing to the page cache made {:.2} GB/s only", self.0))
    }
}

impl Reserve {
    /// Sees to it that `bytes` and some more are free and stay with this machine, and writes a file in
    /// `folder` with a part of them.
    pub(crate) fn take(&mut self, bytes: u64, folder: &Path) -> anyhow::Result<Probe> {
        self.keep(bytes + MARGIN)?;
        let mut probe = Probe(0.0);
        for _ in 0..ATTEMPTS {
            probe = write_file(folder)?;
            if probe.void().is_none() {
                break;
            }
        }
        Ok(probe)
    }

    fn keep(&mut self, bytes: u64) -> anyhow::Result<()> {
        let free = std::fs::read_to_string("/proc/buddyinfo").context("/proc/buddyinfo")?;
        let there = in_small_blocks(&free);
        if there >= bytes {
            return Ok(());
        }
        // Held meanwhile, so that what follows comes from whole blocks.
        let small = touched(there)?;
        // With some to spare: runs leave a little behind.
        let more = bytes - there + MARGIN / 2;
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

/// Keeps memory for the runs of another program: says so in a line, and ends with its input.
pub(crate) fn hold(bytes: u64) -> anyhow::Result<()> {
    let mut reserve = Reserve::default();
    reserve.keep(bytes + MARGIN)?;
    println!("ready");
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}

/// Free bytes in pieces smaller than a block, by the text of `/proc/buddyinfo`.
fn in_small_blocks(text: &str) -> u64 {
    let of_zone = |line: &str| -> u64 {
        let counts = line.split_whitespace().skip(4).take(BLOCK_ORDER).enumerate();
        counts.map(|(order, count)| count.parse().unwrap_or(0) * (PAGE << order)).sum()
    };
    text.lines().map(of_zone).sum()
}

/// At least so much memory, written to.
fn touched(bytes: u64) -> anyhow::Result<File> {
    let mut file = File::from(memfd_create("reserve", MemfdFlags::CLOEXEC)?);
    fill(&mut file, bytes, BLOCK)?;
    Ok(file)
}

fn fill(file: &mut File, bytes: u64, piece_bytes: u64) -> anyhow::Result<()> {
    let piece = vec![7_u8; usize::try_from(piece_bytes)?];
    Ok((0..bytes.div_ceil(piece_bytes)).try_for_each(|_| file.write_all(&piece))?)
}

/// Writes a file to the page cache, which is gone before it reaches the disk.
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
    fn whole_blocks_do_not_count_as_kept() {
        let text = "Node 0, zone   DMA32  1  0  0  0  0  0  0  0  0  7  7\n\
                    Node 0, zone  Normal  0  3  0  0  0  0  0  0  2  7  7\n";
        assert_eq!(in_small_blocks(text), 7 * PAGE + BLOCK);
    }

    #[test]
    fn the_probe_writes_and_leaves_nothing() {
        let folder = tempfile::tempdir().unwrap();
        assert!(write_file(folder.path()).unwrap().0 > 0.0);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_slow_page_cache_makes_a_run_void() {
        assert!(Probe(0.3).void().is_some_and(|why| why.contains("0.30 GB/s")));
        assert_eq!(Probe(2.0).void(), None);
    }
}
