//! A change of one setting.

/// A setting's old and new values. `None` is the default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}
