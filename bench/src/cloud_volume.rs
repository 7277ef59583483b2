//! An emulated cloud volume: XFS on a loop device, whose file `slowdisk.c` serves through FUSE.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;

use crate::child_process::{Background, output_of};
use crate::clock::wait_until;
use crate::procfs::Cpu;

/// The image is sparse.
const IMAGE_BYTES: u64 = 16 << 30;
const MOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// The latency in microseconds, the IOPS and the MB/s.
type Limits = [u64; 3];
const CLOUD: Limits = [1_000, 3_000, 125];
const UNLIMITED: Limits = [0, 1_000_000, 100_000];

/// Positions in the emulator's state file.
const WRITES_AT: u64 = 16;
const LIMITS_AT: u64 = 32;

/// A mounted volume, which is removed when this value is dropped. It is slow only during
/// [`Self::limited`].
#[derive(Debug)]
pub(crate) struct CloudVolume {
    emulator: Background,
    directory: TempDir,
    /// The name of the loop device, once it is attached.
    device: Option<String>,
}

impl CloudVolume {
    pub(crate) fn mount(scratch: &Path) -> anyhow::Result<Self> {
        ensure!(rustix::process::geteuid().is_root(), "the emulated volume needs root");
        let directory = tempfile::Builder::new().prefix("volume").tempdir_in(scratch)?;
        let root = directory.path().to_owned();
        fs::write(root.join("slowdisk.c"), include_str!("cloud_volume/slowdisk.c"))?;
        File::create(root.join("image"))?.set_len(IMAGE_BYTES)?;
        File::create(root.join("file"))?;
        fs::create_dir(root.join("mount"))?;
        run(&root, "cc", &["-std=gnu23", "-O2", "-o", "slowdisk", "slowdisk.c"])?;
        run(&root, "mkfs.xfs", &["-q", "image"])?;

        // In its own process group, so that Ctrl-C does not take the device from under the mount.
        let mut command = Command::new(root.join("slowdisk"));
        command.current_dir(&root).process_group(0).args(["image", "file", "state"]);
        let emulator = Background::start(command.args(UNLIMITED.map(|limit| limit.to_string())))?;
        let mut volume = Self { emulator, directory, device: None };
        wait_until("the FUSE mount", MOUNT_TIMEOUT, || {
            volume.emulator.check()?;
            Ok(fs::metadata(root.join("file"))?.len() == IMAGE_BYTES)
        })?;

        // Without direct I/O, or with a write cache, operations would wait for each other.
        let device = run(&root, "losetup", &["--direct-io=on", "--find", "--show", "file"])?;
        volume.device = device.trim().strip_prefix("/dev/").map(str::to_owned);
        volume.set_cache("write through")?;
        run(&root, "mount", &["-o", "noatime", device.trim(), "mount"])?;
        Ok(volume)
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.directory.path().join("mount")
    }

    pub(crate) fn cpu(&self) -> anyhow::Result<Cpu> {
        Cpu::of(self.emulator.0.id())
    }

    /// Runs `work` at a cloud volume's speed. Also returns the number of device writes, including
    /// those for the data that `work` left unsynced.
    pub(crate) fn limited<T>(
        &self,
        work: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<(T, u64)> {
        let state =
            OpenOptions::new().read(true).write(true).open(self.directory.path().join("state"))?;
        let limit = |limits: Limits| {
            state.write_all_at(limits.map(u64::to_ne_bytes).as_flattened(), LIMITS_AT)
        };
        let writes = || {
            self.sync()?;
            let mut count = [0; 8];
            state.read_exact_at(&mut count, WRITES_AT)?;
            anyhow::Ok(u64::from_ne_bytes(count))
        };

        let before = writes()?;
        limit(CLOUD)?;
        let result = work();
        limit(UNLIMITED)?;
        Ok((result?, writes()? - before))
    }

    pub(crate) fn sync(&self) -> anyhow::Result<()> {
        Ok(rustix::fs::syncfs(File::open(self.path())?)?)
    }

    fn set_cache(&self, mode: &str) -> anyhow::Result<()> {
        let device = self.device.as_ref().context("no loop device")?;
        Ok(fs::write(format!("/sys/block/{device}/queue/write_cache"), mode)?)
    }
}

impl Drop for CloudVolume {
    fn drop(&mut self) {
        // Each step fails harmlessly if `mount` did not get that far.
        let root = self.directory.path();
        run(root, "umount", &["./mount"]).ok();
        if let Some(device) = &self.device {
            // The setting would outlive the attachment.
            self.set_cache("write back").ok();
            run(root, "losetup", &["--detach", &format!("/dev/{device}")]).ok();
        }
        run(root, "umount", &["--lazy", "./file"]).ok();
    }
}

fn run(directory: &Path, program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(program);
    command.current_dir(directory).args(arguments);
    output_of(command)
}
