//! Redacts another owner's pipe: removes the secrets from its settings, and from its state the
//! messages, which may quote records or a server's response.

use super::{PipeRecord, State, Status, encode};
use crate::chosen_settings::Settings;
use crate::pipe::ConnectorTypes;

/// Stands in for an error or a warning.
const HIDDEN_REASON: &str = "only the pipe's owner and administrators see the message";

impl State {
    /// The pipe whose secrets or messages the record `key` may hold.
    pub fn private_to(key: &str) -> Option<&str> {
        match key.split_once('/')? {
            ("pipe" | "redrive" | "letter-key", name) => Some(name),
            ("status", name) => name.split('/').next(),
            _ => None,
        }
    }

    /// The value of a record that is [`Self::private_to`] a pipe, for a user who does not own that
    /// pipe and `reads` some topics. `None` if it is malformed or wholly private.
    pub fn redact_record(
        (key, value): (&str, &[u8]),
        reads: &dyn Fn(&str) -> bool,
        kinds: ConnectorTypes,
    ) -> Option<Vec<u8>> {
        if key.starts_with("status/") {
            let mut status: Status = serde_json::from_slice(value).ok()?;
            status.redact(reads);
            return encode(&status);
        }

        key.strip_prefix("pipe/")?;
        let mut record: PipeRecord = serde_json::from_slice(value).ok()?;
        redact_settings(&mut record.settings, kinds);
        record.kept.iter_mut().for_each(|kept| redact_settings(kept, kinds));
        encode(&PipeRecord { is_redacted: true, ..record })
    }

    /// This state as a broker serves it to `principal`, who reads no table's messages.
    #[must_use]
    pub fn redacted_for(&self, principal: &str, kinds: ConnectorTypes) -> Self {
        let mut seen = self.clone();
        let is_foreign = |name: &str| self.owner_of(name) != Some(principal);
        for (name, definition) in seen.pipes.iter_mut().filter(|(name, _)| is_foreign(name)) {
            redact_settings(&mut definition.settings, kinds);
            redact_settings(&mut definition.kept, kinds);
            seen.redacted.insert(name.clone());
        }

        seen.redrives.retain(|name, _| !is_foreign(name));
        seen.letter_keys.retain(|name, _| !is_foreign(name));
        let statuses = seen.statuses.iter_mut().filter(|((name, _), _)| is_foreign(name));
        statuses.for_each(|(_, status)| status.redact(&|_| false));
        seen
    }
}

impl Status {
    fn redact(&mut self, reads: &dyn Fn(&str) -> bool) {
        let tables = self.tables.0.iter_mut().filter(|(topic, _)| !reads(topic));
        let reasons = tables.map(|(_, table)| &mut table.reason).chain([&mut self.reason]);
        for reason in reasons.filter(|reason| !reason.is_empty()) {
            HIDDEN_REASON.clone_into(reason);
        }
    }
}

fn redact_settings(settings: &mut Settings, kinds: ConnectorTypes) {
    for (key, value) in settings {
        *value = kinds.redact_for_others(key, value);
    }
}
