//! What the audit log tells, and where it goes.

use std::path::PathBuf;

use crate::parsed::Parsed;

/// An audit log that somebody wants.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditConfig {
    /// `keld.audit.file`.
    pub file: Option<PathBuf>,
    /// `keld.audit.topic.enable`.
    pub to_topic: bool,
    /// Requests that change something.
    pub changes: bool,
    /// What somebody had no right to.
    pub refusals: bool,
    /// Who got in, and who did not.
    pub logins: bool,
    /// Who reads and writes what.
    pub uses: bool,
}

impl AuditConfig {
    /// `None` where it would go nowhere.
    pub(super) fn new(parsed: &Parsed) -> Option<Self> {
        let file = parsed.text("keld.audit.file").trim();
        let file = (!file.is_empty()).then(|| PathBuf::from(file));
        let to_topic = parsed.boolean("keld.audit.topic.enable");
        let tells = |what| parsed.list("keld.audit.events").iter().any(|event| event == what);
        (to_topic || file.is_some()).then(|| Self {
            file,
            to_topic,
            changes: tells("changes"),
            refusals: tells("refusals"),
            logins: tells("logins"),
            uses: tells("uses"),
        })
    }
}
