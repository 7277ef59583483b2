//! Collects the settings that `keld container` does not apply.
//!
//! Messages name the variable but never its value, which may be a secret.

use anyhow::ensure;

/// The problems found in a container's configuration: warnings to log at startup, and errors that
/// prevent the node from starting.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) warnings: Vec<String>,
    errors: Vec<String>,
}

impl Report {
    /// Records a warning about a setting that can be ignored safely. The message is `name` followed
    /// by `reason`.
    pub(super) fn warn(&mut self, name: &str, reason: &str) {
        self.add(name, reason, false);
    }

    /// Records an error about a setting that cannot be applied or safely ignored, so the node must
    /// not start.
    pub(super) fn reject(&mut self, name: &str, reason: &str) {
        self.add(name, reason, true);
    }

    /// Records a problem with the setting `name`: as an error if `is_fatal`, and as a warning
    /// otherwise.
    pub(super) fn add(&mut self, name: &str, reason: &str, is_fatal: bool) {
        let list = if is_fatal { &mut self.errors } else { &mut self.warnings };
        list.push(format!("{name} {reason}"));
    }

    /// Fails if any configuration error has been recorded. The failure lists all of them.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        ensure!(
            self.errors.is_empty(),
            "not starting, because these settings would be ignored; correct or remove them:\n  {}",
            self.errors.join("\n  ")
        );
        Ok(())
    }
}
