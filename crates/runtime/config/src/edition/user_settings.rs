//! Applies an edition to the settings of a node or a pipe.

use std::collections::{BTreeMap, BTreeSet};

use super::number::{Edition, UnknownEdition};
use super::switch::{Switch, Unit, switches};

/// The option that names the edition of a node or a profile.
pub const NODE_OPTION: &str = "keld.edition";

/// The setting that names the edition of a pipe.
pub const PIPE_SETTING: &str = "edition";

/// The settings of a node or a pipe, as the user wrote them.
#[derive(Debug)]
pub struct UserSettings<'a> {
    /// The edition that the settings name.
    pub edition: Option<Edition>,
    /// The name of the setting that has the edition.
    pub key: &'static str,
    unit: Unit,
    /// A pipe's connector, such as `postgres sink`.
    pub scope: String,
    given: &'a BTreeMap<String, String>,
}

/// A setting that would have another value in another edition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangedDefault {
    /// The name of the setting.
    pub name: &'static str,
    /// Its value now.
    pub from: &'static str,
    /// Its value in the other edition.
    pub to: &'static str,
}

impl<'a> UserSettings<'a> {
    /// Reads the edition of a node's options.
    pub fn of_node(given: &'a BTreeMap<String, String>) -> Result<Self, UnknownEdition> {
        let edition = given.get(NODE_OPTION).map(|text| text.parse()).transpose()?;
        Ok(Self { edition, key: NODE_OPTION, unit: Unit::Node, scope: String::new(), given })
    }

    /// Reads the edition of a pipe's settings.
    pub fn of_pipe(given: &'a BTreeMap<String, String>) -> Result<Self, UnknownEdition> {
        let edition = given.get(PIPE_SETTING).map(|text| text.parse()).transpose()?;

        let connector = |role: &str| {
            let kind = given.get(role)?.trim().to_ascii_lowercase();
            (!kind.is_empty()).then(|| format!("{kind} {role}"))
        };
        let scope = connector("source").or_else(|| connector("sink"));
        let scope = scope.unwrap_or_else(|| "topic sink".to_owned());
        Ok(Self { edition, key: PIPE_SETTING, unit: Unit::Pipe, scope, given })
    }

    /// The settings that the edition adds.
    pub fn added(&self) -> BTreeMap<&'static str, &'static str> {
        let own = self.open_switches().filter(|switch| Some(switch.edition) == self.edition);
        own.map(|switch| (switch.name, switch.value)).collect()
    }

    /// The user's settings together with those of the edition.
    pub fn completed(&self) -> BTreeMap<String, String> {
        let mut settings = self.given.clone();
        settings.extend(self.added().into_iter().map(|(name, value)| (name.into(), value.into())));
        settings
    }

    /// The settings that would have another value in the edition `other`.
    pub fn changes_to(&self, other: Edition) -> Vec<ChangedDefault> {
        let names: BTreeSet<_> = self.open_switches().map(|switch| switch.name).collect();
        let change = |name| {
            let from = self.unit.default_of(name, self.edition.unwrap_or_default())?;
            let to = self.unit.default_of(name, other)?;
            (from != to).then_some(ChangedDefault { name, from, to })
        };
        names.into_iter().filter_map(change).collect()
    }

    /// The advice with which a command of the edition `command` refuses to create this node or pipe.
    ///
    /// Nothing is inherited, so the user of a newer edition would otherwise get old defaults.
    pub fn missing_line(&self, command: Option<Edition>) -> Option<String> {
        let newer = command.filter(|edition| *edition > Edition::default())?;
        let key = self.key;
        let advice = format!("add {key}={newer}, or {key}=4 for the defaults of release 0.4");
        self.edition.is_none().then_some(advice)
    }

    fn open_switches(&self) -> impl Iterator<Item = &'static Switch> {
        switches(self.unit).filter(|switch| {
            switch.is_of(&self.scope)
                && switch.is_open(|name| self.given.get(name).map(String::as_str))
        })
    }
}
