//! Syncs a directory tree with one `syncfs` per file system.
//!
//! Operators move partitions to another disk and leave a symbolic link or a mount point behind, so
//! a log directory can span several file systems. They are found when the volume is opened.

use super::platform;
use super::sync_latch::SyncLatch;
use crate::device::Device;
use crate::disk::Volume;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// The first Linux version, as (major, minor), in which `syncfs` reports write-back failures.
/// Earlier versions return success despite a failure.
const SYNCFS_REPORTS_FAILURES: (u32, u32) = (5, 8);

/// The `statfs` types of FUSE, 9P, CIFS, SMB2 and VirtualBox shares. They pass `fsync` on to their
/// server, but not `syncfs`.
const IGNORE_SYNCFS: [u32; 5] = [0x6573_5546, 0x0102_1997, 0xFF53_4D42, 0xFE53_4D42, 0x786F_4256];

/// An open directory on each file system of a tree. `syncfs` reports a file system's write-back
/// errors since its directory was opened.
#[derive(Debug)]
pub(super) struct OsVolume {
    by_device: BTreeMap<u64, fs::File>,
    latch: SyncLatch,
    device: Arc<Device>,
}

impl OsVolume {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        if platform::is_portable() || kernel_version(&release) < Some(SYNCFS_REPORTS_FAILURES) {
            return Err(io::ErrorKind::Unsupported.into());
        }

        let device = Device::numbered(rustix::fs::stat(dir)?.st_dev);
        let mut volume = Self { by_device: BTreeMap::new(), latch: SyncLatch::default(), device };
        volume.include(dir)?;

        // Neither list needs a `stat` of each of thousands of partition directories.
        let mounts = fs::read("/proc/self/mounts")?;
        let mut others = mount_points_in(&mounts, &fs::canonicalize(dir)?);
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type().is_ok_and(|kind| kind.is_symlink()) {
                others.push(entry.path());
            }
        }
        for other in others.iter().filter(|other| other.is_dir()) {
            volume.include(other)?;
        }
        Ok(volume)
    }

    fn include(&mut self, dir: &Path) -> io::Result<()> {
        let file = fs::File::open(dir)?;
        if IGNORE_SYNCFS.contains(&(rustix::fs::fstatfs(&file)?.f_type as u32)) {
            return Err(io::ErrorKind::Unsupported.into());
        }
        if let Entry::Vacant(slot) = self.by_device.entry(file.metadata()?.dev()) {
            slot.insert(file);
        }
        Ok(())
    }
}

impl Volume for OsVolume {
    fn sync(&self) -> io::Result<()> {
        self.latch.run(|| self.by_device.values().try_for_each(platform::sync_file_system))
    }

    fn device(&self) -> Option<&Arc<Device>> {
        Some(&self.device)
    }
}

/// The mount points directly inside `dir`, from the content of `/proc/self/mounts`.
fn mount_points_in(mounts: &[u8], dir: &Path) -> Vec<PathBuf> {
    let lines = mounts.split(|byte| *byte == b'\n');
    let points = lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(1)).map(unescape);
    points.filter(|point| point.parent() == Some(dir)).collect()
}

/// Decodes the octal escapes of a mount point, such as `\040` for a space.
fn unescape(mut rest: &[u8]) -> PathBuf {
    let mut path = Vec::with_capacity(rest.len());
    loop {
        let byte;
        (byte, rest) = match rest {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                ((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'), rest)
            }
            [byte, rest @ ..] => (*byte, rest),
            [] => return OsString::from_vec(path).into(),
        };
        path.push(byte);
    }
}

/// Major and minor version of `uname -r`.
fn kernel_version(release: &str) -> Option<(u32, u32)> {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_of_the_kernel_is_read_from_its_release() {
        assert_eq!(kernel_version("6.18.5-arch1-1\n"), Some((6, 18)));
        assert_eq!(kernel_version("5.4"), Some((5, 4)));
        assert!(kernel_version("5.4") < Some(SYNCFS_REPORTS_FAILURES));
        assert_eq!(kernel_version("unknown"), None);
        assert!(kernel_version("") < Some(SYNCFS_REPORTS_FAILURES));
    }

    #[test]
    fn mounted_partition_directories_are_found() {
        let mounts = b"/dev/a /my\\040logs ext4 rw 0 0\n/dev/b /my\\040logs/t-0 xfs rw 0 0\n";
        let found = mount_points_in(mounts, Path::new("/my logs"));
        assert_eq!(found, [Path::new("/my logs/t-0")]);
    }

    #[test]
    fn the_file_system_of_a_linked_directory_is_included() {
        let root = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir_in("/dev/shm").unwrap();
        std::os::unix::fs::symlink(other.path(), root.path().join("t-0")).unwrap();
        std::os::unix::fs::symlink(other.path().join("gone"), root.path().join("t-1")).unwrap();

        match OsVolume::open(root.path()) {
            Ok(volume) => {
                for dir in [root.path(), other.path()] {
                    assert!(volume.by_device.contains_key(&fs::metadata(dir).unwrap().dev()));
                }
                volume.sync().unwrap();
            }
            Err(error) => {
                assert_eq!(error.kind(), io::ErrorKind::Unsupported);
                eprintln!("NOT RUN: cannot sync a whole file system: {error}");
            }
        }
    }
}
