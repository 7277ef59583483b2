//! The console shows the equivalent `keld` command for each action. This module builds the option
//! with which that command selects the cluster.

use keld_ops::shared_arguments::DEFAULT_BOOTSTRAP;
use keld_ops::text_formatting::shell_quote;

/// The cluster that the `keld` commands shown in the console connect to.
#[derive(Clone, Debug)]
pub(crate) struct CommandTarget {
    /// The cluster's bootstrap addresses. `None` if `keld` commands connect to them by default.
    pub(crate) bootstrap: Option<String>,
    /// The connection profile that has the cluster's settings.
    pub(crate) profile: Option<String>,
}

impl CommandTarget {
    /// Returns the `-P` or `-b` option with which a `keld` command selects this cluster. `None` if
    /// the command's default already selects it.
    pub(crate) fn option(&self) -> Option<String> {
        (self.profile.is_some() || self.bootstrap.is_some()).then(|| self.explicit_option())
    }

    /// Returns the `-P` or `-b` option with which a `keld` command selects this cluster, even if
    /// the default would select it too.
    pub(crate) fn explicit_option(&self) -> String {
        match &self.profile {
            Some(profile) => format!("-P {}", shell_quote(profile)),
            None => format!("-b {}", self.quoted_bootstrap()),
        }
    }

    /// Returns the options with which Kafka's scripts, such as `kafka-configs`, connect to this
    /// cluster. A connection profile is passed as a `--command-config` file.
    pub(crate) fn script_options(&self) -> String {
        let file = self.profile.as_deref().map(|profile| {
            format!(" --command-config ~/.config/keld/profiles/{}.properties", shell_quote(profile))
        });
        format!("--bootstrap-server {}{}", self.quoted_bootstrap(), file.unwrap_or_default())
    }

    fn quoted_bootstrap(&self) -> String {
        shell_quote(self.bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP))
    }
}
