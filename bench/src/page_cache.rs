//! Removes files from the page cache, so that a run reads them from the disk.

use std::fs::File;
use std::path::Path;

use rustix::fs::{Advice, fadvise};

/// Pages that a running process has mapped stay in the cache.
pub(crate) fn evict(path: &Path) -> anyhow::Result<()> {
    let file = File::open(path)?;
    // Only clean pages can be evicted.
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}
