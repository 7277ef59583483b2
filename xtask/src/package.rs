//! `cargo xtask package [deb] [rpm] [image] [test-image] [chart] [fixtures]`: builds the release
//! executables and the given packages, or all of them. `--binary FILE` packages an existing `keld`
//! and the `keld-sql` beside it, with fast compression.
//!
//! `cargo xtask package test` tests them in disposable copies of this machine's root file system.
//! Packages are installed, started with their unit's command, upgraded and removed. The image is
//! unpacked and run against a stock client. This needs root and Debian.
//! The fixtures run the manual's examples. `package test KIND...` tests only those kinds.
//!
//! The package contents are in `packaging/`. Each format's own tool (`dpkg-deb`, `rpmbuild`, `tar`)
//! builds it, because compiling an rpm library would cost every clean build more than packaging
//! takes.

mod chart;
mod deb;
mod fixtures;
mod image;
mod install_test;
mod rpm;
mod staging_dir;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::cargo::cargo;
use crate::test::{SKIP_PREFIX, print_line};

pub(crate) const BINARY: &str = "target/dist/keld";
const SQL_EXECUTABLE: &str = "keld-sql";
const DIRECTORY: &str = "target/package";
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The binary and version to package.
#[derive(Clone, Copy, Debug)]
struct Content<'a> {
    binary: &'a Path,
    version: &'a str,
    /// Whether to compress the package with a fast setting. Tests use it, because their binaries
    /// are large and their packages are discarded.
    is_quick: bool,
}

impl Content<'_> {
    /// The `keld-sql` executable, which Cargo writes beside `keld`.
    fn sql_binary(&self) -> PathBuf {
        self.binary.with_file_name(SQL_EXECUTABLE)
    }
}

type Pack = fn(&Content<'_>) -> anyhow::Result<PathBuf>;

const KINDS: [(&str, Pack); 6] = [
    ("deb", deb::pack),
    ("rpm", rpm::pack),
    ("image", image::pack),
    ("test-image", image::pack_for_testcontainers),
    ("chart", chart::pack),
    ("fixtures", fixtures::pack),
];

pub(crate) fn run(arguments: &[String]) -> anyhow::Result<()> {
    let at = arguments.iter().position(|word| word == "--binary");
    let (words, binary) = match at {
        None => (arguments, None),
        Some(at) => match &arguments[at + 1..] {
            [binary] => (&arguments[..at], Some(PathBuf::from(binary))),
            _ => bail!("--binary FILE must be the last argument"),
        },
    };
    let is_test = words.first().is_some_and(|word| word == "test");
    let words = &words[usize::from(is_test)..];
    if let Some(word) =
        words.iter().find(|word| !KINDS.iter().any(|(kind, _)| *kind == word.as_str()))
    {
        bail!("unknown kind of package `{word}`: {}", KINDS.map(|(kind, _)| kind).join(", "));
    }
    let is_wanted = |kind: &str| words.is_empty() || words.iter().any(|word| word == kind);
    let needs_sql = is_test || words != ["fixtures"];
    if is_test && let Some(reason) = missing_for_test() {
        print_line(&format!("{SKIP_PREFIX}{reason}"));
        return Ok(());
    }
    let is_quick = binary.is_some();
    let binary = match binary {
        Some(binary) => binary,
        None => {
            if needs_sql {
                cargo(&["build", "--profile", "dist", "--package", SQL_EXECUTABLE])?;
            }
            PathBuf::from(build()?)
        }
    };
    let content = Content { binary: &binary, version: VERSION, is_quick };
    let sql_binary = content.sql_binary();
    ensure!(
        !needs_sql || sql_binary.is_file(),
        "{} is missing: build it with `cargo build -p keld-sql`",
        sql_binary.display()
    );
    if is_test {
        return install_test::run(&content, &is_wanted);
    }
    for (kind, pack) in KINDS {
        if is_wanted(kind) {
            let package = pack(&content)?;
            print_line(&format!("wrote {}", package.display()));
        }
    }
    Ok(())
}

/// Builds the release binary and returns its path.
pub(crate) fn build() -> anyhow::Result<&'static str> {
    cargo(&["build", "--profile", "dist", "--package", "keld"])?;
    Ok(BINARY)
}

/// The reason why packages cannot be tested on this machine, if any.
fn missing_for_test() -> Option<&'static str> {
    let is_root = fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
    if !is_root {
        Some("mounting and installing require root")
    } else if !Path::new("/usr/bin/dpkg-deb").exists() {
        Some("packages can be tested only on Debian and its derivatives")
    } else {
        None
    }
}

/// Runs `command` and returns its standard output. Fails if the command fails.
fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    let words = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} ended with {}\n{words}", output.status);
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

fn finish(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}
