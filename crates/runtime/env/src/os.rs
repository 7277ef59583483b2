//! The implementation of `Env` on the real operating system.

mod clock;
mod disk;
mod gradual_delete;
mod network;
mod port_allocator;
mod random;
mod spawn;
mod sync_latch;
mod volume;

pub use clock::OsClock;
pub use disk::{OsDisk, PageCacheEvictor};
pub use network::OsNetwork;
pub use port_allocator::{free_port, free_ports};
pub use random::OsRandom;
pub use spawn::{OsRuntime, OsSpawn, OsWakeup, run_when_idle};

use crate::Env;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::Arc;

impl OsRuntime {
    /// Returns an [`Env`] for the real machine that spawns tasks on this runtime. Also raises the
    /// process's open file limit to the hard limit.
    pub fn env(&self) -> Env {
        raise_open_files();
        Env {
            clock: Arc::new(OsClock::new()),
            random: Arc::new(OsRandom),
            disk: Arc::new(OsDisk),
            network: Arc::new(OsNetwork),
            spawn: self.spawn(),
        }
    }
}

/// Raises the number of files that may be open from the soft limit to the hard one, as a JVM does.
fn raise_open_files() {
    let limits = getrlimit(Resource::Nofile);
    // If this fails, the limit stays and cached files are closed earlier.
    let _unchanged = setrlimit(Resource::Nofile, Rlimit { current: limits.maximum, ..limits });
}
