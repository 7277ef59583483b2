//! A setting that changes.

/// A value before and afterwards; `None` is the default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}
