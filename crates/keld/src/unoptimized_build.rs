//! Tells the user of an unoptimized build that it does not show Keld's speed.

use std::io::{self, Write as _};

const IS_UNOPTIMIZED: bool = matches!(env!("KELD_OPT_LEVEL").as_bytes(), b"0");

const NOTICE: &str = "this build is unoptimized and does not show Keld's speed";
const REMEDY: &str = "for that, run `cargo install --locked --path crates/keld`";

/// Prints the notice to standard error.
pub(crate) fn print_notice() {
    if IS_UNOPTIMIZED {
        // A closed standard error must not stop the command.
        writeln!(io::stderr(), "note: {NOTICE};\n      {REMEDY}").ok();
    }
}

/// Logs the notice, for a node whose standard error is its log and may be JSON.
pub(crate) fn log_notice() {
    if IS_UNOPTIMIZED {
        tracing::warn!("{NOTICE}; {REMEDY}");
    }
}
