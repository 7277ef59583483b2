//! Links debug builds on Linux at a fixed address, for the reason in `crates/keld/build.rs`.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");

    let is_debug = env::var("PROFILE").is_ok_and(|profile| profile == "debug");
    if is_debug && env::var("TARGET").is_ok_and(|target| target.ends_with("-linux-gnu")) {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
