//! The node's options while `keld container` assembles them, with the origin of each.

use std::collections::BTreeMap;

use keld_config::Properties;

use super::ignored_settings::Report;

/// The environment variable from which a broker option got its value.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) variable: String,
    /// The environment variable's original value, kept to detect whether the broker option that it
    /// set was overwritten later.
    pub(super) value: String,
}

/// A node's broker options while they are being assembled from the properties file and the
/// container's environment variables.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) properties: Properties,
    /// The environment variable that set each option, by option name. Options from the properties
    /// file and defaults have no entry.
    pub(super) origins: BTreeMap<String, Origin>,
    pub(super) report: Report,
}

impl Settings {
    /// Sets a broker option, and records that its value came from the environment variable
    /// `variable`.
    pub(super) fn set(&mut self, variable: &str, option: String, value: String) {
        self.properties.set(&option, &value);
        self.origins.insert(option, Origin { variable: variable.to_owned(), value });
    }

    /// Sets `option` from an environment variable whose name is not derived from the option's. If
    /// the option already has a different value, that is kept and the conflict is reported.
    pub(super) fn derive(&mut self, variable: &str, option: &str, value: Option<String>) {
        let Some(value) = value else { return };
        match self.properties.get(option) {
            None => self.set(variable, option.to_owned(), value),
            Some(present) if present.trim() == value.trim() => {}
            Some(_) => {
                let origin = self.origins.get(option);
                let origin = origin.map_or("the properties file", |origin| &origin.variable);
                // A different keystore or password fails visibly. These control access.
                let is_fatal = option.ends_with("ssl.client.auth")
                    || option == "ssl.truststore.location"
                    || option == "ssl.truststore.certificates";
                let reason = format!("is overridden: {origin} sets {option} differently");
                self.report.add(variable, &reason, is_fatal);
            }
        }
    }

    /// Sets an option unless it is already set.
    pub(super) fn set_default(&mut self, option: &str, value: impl Into<String>) {
        if !self.properties.contains(option) {
            self.properties.set(option, value);
        }
    }
}
