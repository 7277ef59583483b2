//! What a link to another cluster does next, how far it is, and how two clusters compare a log
//! (`docs/design/links.md`).
//!
//! Sans-IO: what the source and this cluster have goes in, steps and words come out. The broker
//! carries the steps out (`crates/node/broker/src/links`), the command line reads the words.

mod choice;
mod digest;
mod epochs;
mod marks;
mod progress;
mod report;
mod topics;

pub use choice::Choice;
pub use digest::{Digest, DigestQuery, DigestedBatch, Stretch};
pub use epochs::{epoch_above, has_epochs_of_mirrors, own_epochs};
pub use marks::{
    MIRROR_EPOCH, MIRROR_LINK, MIRROR_OPTIONS, MIRROR_SOURCE_ID, Marks, is_of_links, sets_mark,
    stays_home, validate_marks,
};
pub use progress::{Lag, Progress};
pub use report::{LinkState, PartitionReport, Report, link_of_status, status_option};
pub use topics::{Mirrored, Plan, SourceTopic, Step, Trouble, Wanted, plan};
