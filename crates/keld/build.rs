//! Enables identical code folding in release builds, if the linker supports it. Each crate and
//! codegen unit has its own copy of instantiated generic code, and folding keeps only one of the
//! byte-identical functions.
//!
//! Debug builds on Linux are linked at a fixed address. Otherwise the loader would apply half a
//! million relocations for each command that a test runs.
//!
//! It also tells the binary its optimization level.

use std::env;
use std::process::Command;

const FOLD: &str = "-Wl,--icf=all";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=KELD_OPT_LEVEL={}", env::var("OPT_LEVEL").unwrap_or_default());

    // Traces of tests are to name the very function.
    if env::var("PROFILE").is_ok_and(|profile| profile == "release") && links_with(FOLD).is_some() {
        println!("cargo::rustc-link-arg-bins={FOLD}");
    }

    let is_debug = env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    if is_debug && env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

/// Tests whether the linker accepts `flag`, by linking an empty library the way the binary will be
/// linked. The test is needed because GNU `ld` does not support identical code folding.
fn links_with(flag: &str) -> Option<()> {
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.args(["/dev/null", "--crate-type=cdylib", "--crate-name=probe"]);
    rustc.arg("--out-dir").arg(env::var_os("OUT_DIR")?).arg("--target").arg(env::var_os("TARGET")?);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.arg(format!("-Clink-arg={flag}")).output().ok()?.status.success().then_some(())
}
