//! Saves a topic to a file and restores it. The file format is in [`crate::backup_format`].

pub(crate) mod batch_writer;
mod coalesce;
pub mod load;
pub mod save;
