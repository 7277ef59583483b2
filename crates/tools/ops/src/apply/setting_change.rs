//! A change of one setting.

/// A setting's old and new values. A value of `None` means that the setting is at its default.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}
