//! Turns SIGINT, SIGTERM and SIGHUP into an error, so that the servers and their files are removed.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Handles the signals from now on.
pub(crate) fn watch() -> Result<()> {
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    if ignores_hangup(&status) == Some(false) {
        kinds.push(SignalKind::hangup());
    }

    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let context = runtime.enter();
    let mut arrivals = JoinSet::new();
    for kind in kinds {
        let mut signal = signal(kind)?;
        arrivals.spawn(async move { signal.recv().await });
    }
    drop(context);

    std::thread::spawn(move || {
        runtime.block_on(arrivals.join_next());
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
        eprintln!("stopping the servers after the current step");
    });
    Ok(())
}

/// Reads from a process's status whether it ignores SIGHUP. A handler would undo `nohup`.
fn ignores_hangup(status: &str) -> Option<bool> {
    const HANGUP_BIT: u64 = 1;

    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    Some(u64::from_str_radix(mask.trim(), 16).ok()? & HANGUP_BIT != 0)
}

/// Fails once a signal has arrived.
pub(crate) fn check() -> Result<()> {
    ensure!(!IS_INTERRUPTED.load(Ordering::Relaxed), "interrupted");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::ignores_hangup;

    #[test]
    fn nohup_is_detected() {
        assert_eq!(ignores_hangup("SigBlk:\t0000\nSigIgn:\t1001\n"), Some(true));
        assert_eq!(ignores_hangup("SigBlk:\t0001\nSigIgn:\t1000\n"), Some(false));
        assert_eq!(ignores_hangup(""), None);
    }
}
