//! Serves chunks of remote segments directly from the object store's files, if the store is a local
//! directory on the same file system as a log directory.
//!
//! A cached copy would be no faster to read, and writing it is most of the cost of a cold read. Any
//! other directory may be a network mount, whose reads must not block a worker thread.

use super::chunk::{BatchTable, Chunk, ChunkData};
use super::chunk_layout::Layout;
use crate::common::node_context::NodeContext;
use keld_config::RemoteBackend;
use keld_env::{Disk, OpenMode};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The number of bytes per read while verifying a remote segment chunk in a local file. It is small
/// enough for the data to stay in the CPU cache.
const READ_BYTES: usize = 256 << 10;

/// Returns the object store's directory if it is on the same file system as a log directory, so
/// that its objects can be read directly instead of being cached. Blocks.
pub(super) fn directory(node_context: &NodeContext) -> Option<PathBuf> {
    let config = node_context.config();
    let options = config.tiering.as_ref().filter(|options| options.cache_dir.is_none())?;
    let RemoteBackend::Directory(root) = &options.store.backend else { return None };
    // A simulated disk has no such directory.
    node_context.env.disk.stat(root).ok()??;
    let device = |path: &Path| std::fs::metadata(path).ok().map(|metadata| metadata.dev());
    let own = device(root)?;
    let is_local = config.log_dirs.iter().any(|dir| device(dir) == Some(own));
    is_local.then(|| root.join(&options.store.prefix))
}

/// Opens chunk `index` directly in the uncompressed `.log` object at the local `path`, and verifies
/// it. Blocks. Returns `None` on any failure. The chunk is then downloaded as usual, which reports
/// the error.
pub(super) fn open(disk: &dyn Disk, path: &Path, layout: &Layout, index: usize) -> Option<Chunk> {
    let (file, range) = (disk.open(path, OpenMode::Read).ok()?, layout.range(index));
    let length = usize::try_from(range.end - range.start).ok()?;
    let (mut table, mut buffer) = (BatchTable::empty(), vec![0; READ_BYTES.min(length)]);
    // The number of bytes at the start of the buffer that belong to an incomplete batch.
    let mut kept = 0;
    while table.length() < length {
        let verified = table.length();
        if kept == buffer.len() {
            buffer.resize((kept * 2).min(length - verified), 0);
        }
        let filled = buffer.len().min(length - verified);
        let room = buffer.get_mut(kept..filled)?;
        let read = file.read_at(room, range.start + (verified + kept) as u64).ok()?;
        if kept + read < filled {
            return None;
        }
        table.extend(buffer.get(..filled)?, layout, index).ok()?;
        let consumed = table.length() - verified;
        buffer.copy_within(consumed..filled, 0);
        kept = filled - consumed;
    }
    Some(Chunk::new(table, ChunkData::InPlace(file, range.start)))
}
