//! `cargo xtask cross macos|arm`: checks other platforms from Debian on x86-64. CI does not run it.
//!
//! `macos` type-checks the SDK and the binary for Arm Macs, and links nothing. `arm` builds the
//! binary for Arm Linux and runs it under QEMU, which does not reproduce Arm's memory ordering.
//! Neither optimizes, because each result runs for seconds at most.
//! The toolchains come from conda-forge, in the versions that have these standard libraries.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail, ensure};

use crate::setup::target_directory;

const MACOS: &str = "aarch64-apple-darwin";
const ARM: &str = "aarch64-unknown-linux-gnu";

/// The packages that are checked for macOS.
const MACOS_PACKAGES: [&str; 4] = ["keld", "keld-client", "keld-streams", "keld-events"];

/// The page sizes of Arm kernels, in bytes. The allocator must work with each.
const PAGE_SIZES: [&str; 3] = ["4096", "16384", "65536"];

/// The declarations that mimalloc needs from two headers of Apple's that Zig lacks.
const APPLE_HEADERS: [(&str, &str); 2] = [
    ("CommonCryptoError.h", "enum { kCCSuccess };\n"),
    ("CommonRandom.h", "int CCRandomGenerateBytes(void *, unsigned long);\n"),
];

/// Compiles the C dependencies for macOS. Zig has its own names for the target's flags.
const ZIG_CC: &str = r#"#!/bin/sh
for word; do
    shift
    case $word in --target=* | -arch | arm64 | -mmacosx-version-min=*) ;; *) set -- "$@" "$word" ;; esac
done
export ZIG_GLOBAL_CACHE_DIR="${0%/*}/zig-cache"
exec zig cc -target aarch64-macos -fno-sanitize=undefined -g0 -I "${0%/*}/apple" "$@"
"#;

pub(crate) fn run(arguments: &[String]) -> anyhow::Result<()> {
    match arguments {
        [platform] if platform == "macos" => check_macos(),
        [platform] if platform == "arm" => run_arm(),
        _ => bail!("usage: cargo xtask cross macos|arm"),
    }
}

fn check_macos() -> anyhow::Result<()> {
    let prefix = toolchain(MACOS, &["rust=1.96", &format!("rust-std-{MACOS}=1.96"), "zig=0.15"])?;
    let compiler = prefix.join("zig-cc");
    fs::write(&compiler, ZIG_CC)?;
    fs::set_permissions(&compiler, fs::Permissions::from_mode(0o755))?;

    let headers = prefix.join("apple/CommonCrypto");
    fs::create_dir_all(&headers)?;
    for (name, text) in APPLE_HEADERS {
        fs::write(headers.join(name), text)?;
    }

    let mut check = cargo(&prefix, "check", MACOS)?;
    check.env("CC_aarch64_apple_darwin", &compiler).env("AR_aarch64_apple_darwin", "zig ar");
    finish(check.args(MACOS_PACKAGES.map(|name| format!("--package={name}"))))
}

fn run_arm() -> anyhow::Result<()> {
    const LINKER: &str = "/usr/bin/aarch64-linux-gnu-gcc";
    ensure!(
        Path::new(LINKER).exists() && Path::new("/usr/bin/qemu-aarch64").exists(),
        "run `sudo apt-get install gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user`"
    );
    let prefix = toolchain(ARM, &["rust=1.94", &format!("rust-std-{ARM}=1.94")])?;

    let mut build = cargo(&prefix, "build", ARM)?;
    build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", LINKER);
    finish(build.args(["--ignore-rust-version", "--package", "keld"]))?;

    let binary = prefix.join("target").join(ARM).join("debug/keld");
    for page_size in PAGE_SIZES {
        let mut test = Command::new("packaging/test-emulated.sh");
        test.args(["qemu-aarch64", "-p", page_size, "-L", "/usr/aarch64-linux-gnu"]);
        finish(test.arg(&binary))?;
    }
    Ok(())
}

/// Installs conda-forge's `packages` for `target` once, and returns their prefix.
fn toolchain(target: &str, packages: &[&str]) -> anyhow::Result<PathBuf> {
    let prefix = target_directory().join("cross").join(target);
    if !prefix.join("lib/rustlib").join(target).exists() {
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
        finish(create.arg(&prefix).args(packages))?;
    }
    Ok(prefix)
}

/// A Cargo command that uses only the toolchain in `prefix`, and builds below it.
fn cargo(prefix: &Path, verb: &str, target: &str) -> anyhow::Result<Command> {
    let programs = prefix.join("bin");
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let path = [programs.clone()].into_iter().chain(std::env::split_paths(&inherited));

    let mut cargo = Command::new(programs.join("cargo"));
    cargo.env("PATH", std::env::join_paths(path)?).env("RUSTC", programs.join("rustc"));
    // These come last on the compilers' command lines, so they override the profile's exceptions.
    cargo.env("RUSTFLAGS", "-Copt-level=0").env("TARGET_CFLAGS", "-O0 -DZSTD_NO_INLINE");

    cargo.args([verb, "--locked", "--keep-going", "--target", target, "--target-dir"]);
    cargo.arg(prefix.join("target"));
    Ok(cargo)
}

fn finish(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("run {command:?}"))?;
    ensure!(status.success(), "{command:?} ended with {status}");
    Ok(())
}
