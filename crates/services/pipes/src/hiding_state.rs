//! The state that `mask` and `remove` keep in a record while it passes a pipe's transforms.

use std::ops::Range;

use keld_filter::JsonPath;

/// Marks a record whose key a `mask` or `remove` has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HiddenKey {
    /// The index of the transform.
    pub(crate) step: usize,
    /// Whether the record is a change event or a tombstone, or the pipe has asked for this key.
    pub(crate) is_needed: bool,
}

/// The origins of a record's fields. Only a pipe that hides fields collects them.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Provenance {
    pub(crate) texts: Vec<ParsedText>,
    /// The attributes that have a suffix because the line repeats their key.
    pub(crate) repeats: Vec<String>,
    /// Whether the layout of the whole line is known.
    pub(crate) is_line_parsed: bool,
}

/// The input of a `parse` transform or of a layout.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ParsedText {
    pub(crate) text: String,
    /// `None` once a part of the text has replaced it.
    pub(crate) path: Option<JsonPath>,
    pub(crate) fields: Vec<ParsedField>,
    pub(crate) miss: Option<Miss>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ParsedField {
    pub(crate) name: String,
    pub(crate) value: String,
    /// The positions in characters. Empty if they are unknown, so that the whole text is hidden.
    pub(crate) spans: Vec<Range<usize>>,
}

/// A `parse` transform that has not matched its text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Miss {
    pub(crate) step: usize,
    /// Whether the transform is one of the possible layouts of a whole line.
    pub(crate) is_layout: bool,
    /// The transform that has therefore not found its field.
    pub(crate) needed_by: Option<usize>,
}
