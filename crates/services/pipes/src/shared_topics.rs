//! Keeps one table from removing the rows of the others in a topic that they share
//! (`docs/design/removals.md#shared-topics`).

use keld_schemas::snapshot_mark::SHARED;
use memchr::memmem;

use crate::change_event::{
    SNAPSHOT, SNAPSHOT_CONTINUES, SNAPSHOT_EMPTY, SNAPSHOT_MISSING, SnapshotMark,
};
use crate::pipe::Pipe;
use crate::pipe_record::{Item, RecordKind};
use crate::transform::Transform;

impl Pipe {
    /// Whether a `filter` or `route` may keep its tables apart.
    pub fn separates_tables(&self) -> bool {
        let names_table = |step: &Transform| {
            let mut words =
                step.text.split(|it: char| !it.is_alphanumeric() && !"._-".contains(it));
            step.has_path_to("source") || words.any(|word| word == "topic")
        };
        self.steps.iter().any(|step| step.selection().is_some() && names_table(step))
    }
}

impl Item {
    /// Prepares the record for a topic that has other tables too. Returns false if it only ends a
    /// snapshot, and so has no meaning there.
    pub fn share_topic(&mut self) -> bool {
        let mark = SnapshotMark::of(&self.headers);
        if mark.is_empty {
            return false;
        }

        let is_read_again = || {
            let is_row = |text: bytes::Bytes| memmem::find(&text, br#""op":"r""#).is_some();
            mark.id > 0 && self.bytes().is_some_and(is_row)
        };
        let is_truncation = || RecordKind::of(self, false) == RecordKind::Truncation;
        if self.key.is_none() && (is_read_again() || is_truncation()) {
            self.headers.push((SHARED.into(), Some("true".into())));
        }
        // The deletes of the rows that the snapshot lacks become ordinary ones.
        let marks = [SNAPSHOT, SNAPSHOT_CONTINUES, SNAPSHOT_EMPTY, SNAPSHOT_MISSING];
        self.headers.retain(|(name, _)| !marks.iter().any(|mark| name == mark));
        true
    }
}
