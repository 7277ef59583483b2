//! The checks that a pipe's runner makes for `mask` and `remove`, outside the transforms.

use crate::pipe::{Pipe, PipeDirection};
use crate::pipe_record::Item;
use crate::transform::Transform;
use crate::transform::hiding::{mask_of_column, withhold};

/// The reason why a pipe stops before a record: its key can be neither shown nor hidden.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyConflict {
    /// The named transform would change the record's key.
    #[error(
        "`{0}` hides a field that is in the record key, without which different rows would get the \
         same key: end with a `key` step on another unique field, or use `project` if the key may keep it"
    )]
    RecordKey(String),
    /// The named transform masks a column of the destination's own key.
    #[error(
        "`{0}` masks a column of the table's primary key, so different rows would get the same key: \
         give the table another primary key"
    )]
    KeyColumn(String),
}

impl Pipe {
    /// Whether a transform hides fields.
    pub fn hides_fields(&self) -> bool {
        self.steps.iter().any(Transform::is_protective)
    }

    /// Empties `item`, which no transform could examine, if the pipe hides fields.
    pub fn withhold(&self, item: &mut Item) {
        if self.hides_fields() {
            withhold(item);
        }
    }

    /// Checks that no transform masks one of `columns`, the primary key of a destination's table.
    pub fn check_key_columns(&self, columns: &[String]) -> Result<(), KeyConflict> {
        let mask = columns.iter().find_map(|name| mask_of_column(&self.steps, name));
        mask.map_or(Ok(()), |step| Err(KeyConflict::KeyColumn(step.text.clone())))
    }

    /// Checks that the transforms have left `item` a key that its destination can use.
    /// `is_compacted` is whether that is a compacted topic.
    pub fn check_key(&self, item: &Item, is_compacted: bool) -> Result<(), KeyConflict> {
        let Some(hidden) = item.hidden_key else { return Ok(()) };
        let is_sink =
            matches!(self.way, PipeDirection::Out { .. }) && self.target_topic().is_none();
        let has_rows = match self.kind().name {
            _ if !is_sink => hidden.is_needed || is_compacted,
            "file" | "http" | "objects" => false,
            "table" => self.options().text("mode") != "append",
            "opensearch" => self.options().text("id") != "offset",
            _ => true,
        };
        match self.steps.get(hidden.step).filter(|_| has_rows) {
            Some(step) => Err(KeyConflict::RecordKey(step.text.clone())),
            None => Ok(()),
        }
    }
}
