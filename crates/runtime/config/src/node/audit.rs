//! Audit log settings: destinations and event types.

use std::path::PathBuf;

use crate::parsed_values::Parsed;

/// The settings of an enabled audit log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuditConfig {
    /// `keld.audit.file`: the file that the audit log is written to, if any.
    pub file: Option<PathBuf>,
    /// `keld.audit.topic.enable`: whether the audit log is written to the topic `_keld_audit`.
    pub to_topic: bool,
    /// Whether the audit log records requests that change cluster state.
    pub changes: bool,
    /// Whether the audit log records operations that were denied.
    pub refusals: bool,
    /// Whether the audit log records successful and failed authentications.
    pub logins: bool,
    /// Whether the audit log records which principals read and write which resources.
    pub uses: bool,
}

impl AuditConfig {
    /// Reads the audit log settings. Returns `None` if neither the file nor the topic is enabled.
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
