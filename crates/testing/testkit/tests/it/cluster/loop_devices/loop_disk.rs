//! An ext4 file system in an image file, which a test can freeze, corrupt and cut off.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const IMAGE_BYTES: u64 = 128 << 20;
/// The smallest block size of ext4. Every file starts at a multiple of it.
const BLOCK_BYTES: usize = 1024;

/// Keeps the image `$1` mounted at `$2` until the standard input closes, which also happens when the
/// test process is killed.
const MOUNT_SCRIPT: &str = r#"
mount -o loop "$1" "$2" || exit 1
echo mounted
read -r _
fsfreeze --unfreeze "$2" 2>/dev/null
umount "$2" || umount --lazy "$2"
"#;

/// `EXT4_IOC_SHUTDOWN` with `EXT4_GOING_FLAGS_NOLOGFLUSH`: nothing more reaches the device.
const SHUTDOWN_SCRIPT: &str = "import fcntl, os, struct, sys; \
    fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";

/// A mounted image. Dropping it thaws and unmounts it.
pub(super) struct LoopDisk {
    directory: TempDir,
    mounter: Option<Child>,
}

/// Thaws the file system when it is dropped. A process that waits for it cannot be killed, so this
/// must be dropped before the nodes.
pub(super) struct Frozen(PathBuf);

impl LoopDisk {
    pub(super) fn new() -> Self {
        let mut disk = Self { directory: tempfile::tempdir().expect("a directory"), mounter: None };
        fs::create_dir(disk.path()).expect("a mount point");
        fs::File::create(disk.image()).and_then(|it| it.set_len(IMAGE_BYTES)).expect("an image");
        run(Command::new("mkfs.ext4").arg("-q").arg(disk.image()));
        disk.mount();
        disk
    }

    /// The mount point.
    pub(super) fn path(&self) -> PathBuf {
        self.directory.path().join("mount")
    }

    pub(super) fn freeze(&self) -> Frozen {
        let frozen = Frozen(self.path());
        run(Command::new("fsfreeze").arg("--freeze").arg(self.path()));
        frozen
    }

    /// Discards what has not reached the device, and mounts it again.
    pub(super) fn cut_power(&mut self) {
        run(Command::new("python3").args(["-c", SHUTDOWN_SCRIPT]).arg(self.path()));
        self.detach();
        self.mount();
    }

    /// Flips a bit on the device, `position` bytes into the file that starts with `head`. The file
    /// must be synced, and no process may write to the disk.
    pub(super) fn flip_bit(&mut self, head: &[u8], position: usize) {
        self.detach();
        let bytes = fs::read(self.image()).expect("the image");
        let image = fs::OpenOptions::new().write(true).open(self.image()).expect("the image");
        for (number, block) in bytes.chunks(BLOCK_BYTES).enumerate() {
            if block.starts_with(head) {
                let at = (number * BLOCK_BYTES + position) as u64;
                image.write_all_at(&[block[position] ^ 1], at).expect("is written");
            }
        }
        self.mount();
    }

    fn image(&self) -> PathBuf {
        self.directory.path().join("image")
    }

    fn mount(&mut self) {
        let mut command = Command::new("sh");
        command.args(["-c", MOUNT_SCRIPT, "sh"]).arg(self.image()).arg(self.path());
        // Its own process group lets it outlive a test that is killed with its group.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mounter = self.mounter.insert(command.spawn().expect("a shell"));

        let mut line = String::new();
        let output = mounter.stdout.take().expect("a pipe");
        BufReader::new(output).read_line(&mut line).expect("its output");
        assert_eq!(line, "mounted\n", "mounting a loop device needs root");
    }

    /// Unmounts the image and replaces it with a copy.
    ///
    /// A mount namespace that another test has created meanwhile still has the mount. Mounting the
    /// same file again would return that file system, with its cache and its shutdown.
    fn detach(&mut self) {
        self.unmount();

        let copy = self.directory.path().join("copy");
        fs::copy(self.image(), &copy).expect("a copy of the image");
        fs::rename(copy, self.image()).expect("the image is replaced");
    }

    fn unmount(&mut self) {
        if let Some(mut mounter) = self.mounter.take() {
            // This closes the script's standard input first.
            mounter.wait().ok();
        }
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        self.unmount();
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        Command::new("fsfreeze").arg("--unfreeze").arg(&self.0).status().ok();
    }
}

#[track_caller]
pub(super) fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {output:?}");
}
