//! Staging directories that mirror the installed file layout.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use super::{Content, DIRECTORY, SQL_EXECUTABLE, finish, output};

/// The install paths of shell completions that differ between distributions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Completions {
    pub(super) zsh: &'static str,
}

/// A staging directory, in which the files of a package or container image are assembled.
#[derive(Clone, Debug)]
pub(super) struct Tree {
    pub(super) root: PathBuf,
}

impl Tree {
    /// Creates an empty staging directory under `target/package`.
    pub(super) fn new(name: &str) -> anyhow::Result<Self> {
        let root = Path::new(DIRECTORY).join(name);
        if root.exists() {
            fs::remove_dir_all(&root).with_context(|| format!("remove {}", root.display()))?;
        }
        fs::create_dir_all(&root)?;
        Ok(Self { root: root.canonicalize()? })
    }

    /// Stages a package's files: executables, script symlinks, systemd unit, config, man pages and
    /// completions.
    pub(super) fn of_packages(
        name: &str,
        content: &Content<'_>,
        completions: Completions,
    ) -> anyhow::Result<Self> {
        let tree = Self::new(name)?;
        let read = |path: &str| fs::read(path).with_context(|| format!("read {path}"));
        tree.programs(content)?;
        tree.file("usr/lib/keld/format", &read("packaging/format")?, 0o755)?;
        tree.file("usr/lib/systemd/system/keld.service", &read("packaging/keld.service")?, 0o644)?;
        let config = fs::read_to_string("config/server.properties")?;
        let config = config.replace("\nlog.dirs=data\n", "\nlog.dirs=/var/lib/keld\n");
        ensure!(config.contains("/var/lib/keld"), "config/server.properties has no log.dirs=data");
        tree.file("etc/keld/server.properties", config.as_bytes(), 0o644)?;
        tree.file("usr/share/doc/keld/copyright", &read("LICENSE")?, 0o644)?;
        tree.file("usr/share/doc/keld/cli.md", &read("docs/reference/command-line.md")?, 0o644)?;
        tree.file(
            "usr/share/doc/keld/apply.md",
            &read("docs/operations/configuration-as-code.md")?,
            0o644,
        )?;
        for (shell, to) in [
            ("bash", "usr/share/bash-completion/completions/keld"),
            ("zsh", completions.zsh),
            ("fish", "usr/share/fish/vendor_completions.d/keld.fish"),
        ] {
            let script = output(Command::new(content.binary).args(["completions", shell]))?;
            tree.file(to, script.as_bytes(), 0o644)?;
        }
        let manual = tree.root.join("usr/share/man/man1");
        output(Command::new(content.binary).arg("man").arg(&manual))?;
        finish(Command::new("gzip").args(["--no-name", "--recursive", "-9"]).arg(&manual))?;
        Ok(tree)
    }

    pub(super) fn file(&self, to: &str, bytes: &[u8], mode: u32) -> anyhow::Result<()> {
        let to = self.place(to)?;
        fs::write(&to, bytes).with_context(|| format!("write {}", to.display()))?;
        Ok(fs::set_permissions(&to, fs::Permissions::from_mode(mode))?)
    }

    pub(super) fn link(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let from = self.place(from)?;
        symlink(to, &from).with_context(|| format!("link {}", from.display()))
    }

    pub(super) fn folder(&self, path: &str, mode: u32) -> anyhow::Result<()> {
        let path = self.root.join(path);
        fs::create_dir_all(&path)?;
        Ok(fs::set_permissions(&path, fs::Permissions::from_mode(mode))?)
    }

    /// Copies `keld` and `keld-sql` into the staging directory, and adds a symlink to `keld` for
    /// each Kafka script name.
    pub(super) fn programs(&self, content: &Content<'_>) -> anyhow::Result<()> {
        for (name, binary) in [("keld", content.binary), (SQL_EXECUTABLE, &content.sql_binary())] {
            let to = self.place(&format!("usr/bin/{name}"))?;
            fs::copy(binary, &to).with_context(|| format!("copy {}", binary.display()))?;
            fs::set_permissions(&to, fs::Permissions::from_mode(0o755))?;
        }
        for script in scripts(content.binary)? {
            self.link(&format!("usr/bin/{script}"), "keld")?;
            self.link(&format!("usr/bin/{script}.sh"), "keld")?;
        }
        Ok(())
    }

    /// The absolute install paths of all files and links.
    pub(super) fn files(&self) -> anyhow::Result<Vec<String>> {
        let found = output(
            Command::new("find").arg(&self.root).args(["-not", "-type", "d", "-printf", "/%P\\n"]),
        )?;
        let mut files: Vec<String> = found.lines().map(str::to_owned).collect();
        files.sort();
        Ok(files)
    }

    fn place(&self, path: &str) -> anyhow::Result<PathBuf> {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().context("a folder")?)?;
        Ok(path)
    }
}

/// The names of Kafka's scripts, parsed from the binary's help.
pub(super) fn scripts(binary: &Path) -> anyhow::Result<Vec<String>> {
    let help = output(Command::new(binary).arg("help"))?;
    let words = help.split(|letter: char| !(letter.is_ascii_alphanumeric() || letter == '-'));
    let names: Vec<String> =
        words.filter(|word| word.starts_with("kafka-")).map(str::to_owned).collect();
    ensure!(names.len() > 10, "the help names {} scripts only", names.len());
    Ok(names)
}
