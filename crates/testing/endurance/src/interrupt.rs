//! Turns SIGINT, SIGTERM and SIGHUP into an error, so that the servers and their files are removed.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use keld_command::shutdown_signal::StopSignals;

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Handles the signals from now on.
pub(crate) fn watch() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut signals = runtime.block_on(async { StopSignals::catch() })?;

    std::thread::spawn(move || {
        runtime.block_on(signals.received());
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
        eprintln!("stopping the servers after the current step");
    });
    Ok(())
}

/// Fails once a signal has arrived.
pub(crate) fn check() -> Result<()> {
    ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
    Ok(())
}
