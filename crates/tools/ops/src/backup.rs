//! Saves a topic to a file and restores it. The file format is in [`crate::backup_format`].

pub(crate) mod batch_writer;
pub mod load_archive;
mod merge_small_batches;
pub(crate) mod retention;
pub mod save;
pub(crate) mod unreplicated_records;
