//! The node's options while `keld container` assembles them, with the origin of each.

use std::collections::BTreeMap;

use keld_config::Properties;

use super::report::Report;

/// The variable that set an option.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) variable: String,
    /// The value as given, to detect that a later step replaced it.
    pub(super) value: String,
}

/// The node's options while they are assembled.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) properties: Properties,
    /// By option name. Options from the file and defaults have no entry.
    pub(super) origins: BTreeMap<String, Origin>,
    pub(super) report: Report,
}
