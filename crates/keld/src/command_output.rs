//! Prints the results and status lines of the `keld` binary's commands to standard output.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

use anyhow::Context;

/// Prints a status line. Write errors are ignored, because the command has other work to do.
pub(crate) fn print_status(text: impl Display) {
    writeln!(io::stdout(), "{text}").ok();
}

/// Prints a command's result. Write errors other than a closed pipe are returned.
pub(crate) fn print_result(text: impl Display) -> anyhow::Result<()> {
    let mut out = io::stdout();
    match write!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to standard output")
        }
        Ok(()) | Err(_) => Ok(()),
    }
}
