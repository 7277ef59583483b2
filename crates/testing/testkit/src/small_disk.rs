//! A size-limited volume for a test node's data directory.

use anyhow::{Result, ensure};
use std::fs;
use std::path::Path;
use std::process::Command;

/// A size-limited tmpfs volume for disk-full tests. It is mounted in the node's own mount namespace
/// and disappears when the process exits. Tests that do not run as root also use a user namespace.
#[derive(Clone, Copy, Debug)]
pub struct SmallDisk {
    /// The size of the volume.
    pub megabytes: u32,
    /// The size of a file that takes up space on the small volume until
    /// [`TestNode::free_space`](crate::TestNode::free_space) deletes it.
    pub filler_megabytes: u32,
}

impl SmallDisk {
    /// A shell script that mounts a small tmpfs, copies the formatted data directory onto it, adds
    /// a file that takes up space, and then executes the node.
    const SCRIPT: &str = r#"set -e
mount -t tmpfs -o "size=$3m" keld-test "$2"
mkdir "$2/data"
cp -a "$1/." "$2/data/"
head -c "$4M" /dev/zero > "$2/filler"
mount --bind "$2/data" "$1"
shift 4
exec "$@"
"#;

    /// Fails if this process may not mount the volume. It creates the directory `scratch`.
    pub fn try_mount(self, scratch: &Path) -> Result<()> {
        let data = scratch.join("data");
        fs::create_dir_all(&data)?;
        let output =
            self.around(&Command::new("true"), &data, &scratch.join("volume"))?.output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(())
    }

    /// Wraps the command `node` so that the data directory `directory` is on a size-limited volume,
    /// mounted at `volume`.
    pub(crate) fn around(self, node: &Command, directory: &Path, volume: &Path) -> Result<Command> {
        fs::create_dir_all(volume)?;
        let mut command = Command::new("unshare");
        if rustix::process::getuid().is_root() {
            command.arg("--mount");
        } else {
            command.args(["--user", "--map-root-user", "--mount"]);
        }
        command.args(["sh", "-c", Self::SCRIPT, "sh"]);
        command.args([directory, volume]);
        command.args([self.megabytes, self.filler_megabytes].map(|number| number.to_string()));
        command.arg(node.get_program()).args(node.get_args());
        Ok(command)
    }
}
