//! The seams to the world: clock, randomness, disk, network, spawning.
//!
//! Everything above takes an [`Env`] and nothing else from the operating system, so that the same
//! code runs on a real machine (`os`) and in the deterministic simulator (`sim`). No other crate
//! calls the clock, draws randomness, opens files or sockets, or starts threads.

mod clock;
mod cold;
mod disk;
mod memory;
mod network;
pub mod os;
mod random;
pub mod sim;
mod spawn;

pub use clock::{Clock, Monotonic};
pub use cold::ColdReads;
pub use disk::{
    DirEntry, DirectoryLock, Disk, DiskSpace, File, FileKind, OpenMode, Volume,
    is_out_of_descriptors,
};
pub use memory::memory_bytes;
pub use network::{Address, Datagrams, Listener, Network, Stream, Tuning};
pub use random::Random;
pub use spawn::{Bell, BoxFuture, Spawn};

use std::sync::{Arc, Mutex, PoisonError};

/// The five seams, cloned cheaply into whoever needs them.
#[derive(Clone, Debug)]
pub struct Env {
    /// Wall and monotonic time, and waiting.
    pub clock: Arc<dyn Clock>,
    /// Random bits.
    pub random: Arc<dyn Random>,
    /// Files and directories.
    pub disk: Arc<dyn Disk>,
    /// Listeners and connections.
    pub network: Arc<dyn Network>,
    /// Tasks and blocking work.
    pub spawn: Arc<dyn Spawn>,
}

impl Env {
    /// Runs blocking work that gives something back; `None` when it panicked.
    pub async fn block<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let slot = Arc::new(Mutex::new(None));
        let filled = Arc::clone(&slot);
        let run = move || {
            let value = work();
            *filled.lock().unwrap_or_else(PoisonError::into_inner) = Some(value);
        };
        self.spawn.blocking(name, Box::new(run)).await;
        slot.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}
