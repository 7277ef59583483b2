//! The rows of `editions.tsv`.

use std::sync::LazyLock;

use super::number::Edition;

/// A kind of text that names its own edition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// A node's properties.
    Node,
    /// The values of the Helm chart.
    Chart,
    /// A pipe's settings.
    Pipe,
    /// A command line.
    Command,
    /// A SQL session.
    Sql,
    /// A builder of the Rust SDK.
    Rust,
}

/// A setting or flag to which one edition gives another default than edition 4.
#[derive(Debug)]
pub struct Switch {
    /// The edition that has `value`.
    pub edition: Edition,
    /// Where the switch is set.
    pub unit: Unit,
    /// The connectors, commands or builders that have the switch. Empty for other units.
    pub scopes: Vec<&'static str>,
    /// The name of the setting, or the flag with its dashes.
    pub name: &'static str,
    /// The value that behaves like edition 4. For a flag, it is the opposite flag.
    pub usual: &'static str,
    /// The default in `edition`.
    pub value: &'static str,
    pub(super) conditions: Vec<Condition>,
    /// The effect of `value`, in full sentences.
    pub effect: &'static str,
}

/// A condition on another setting, under which an edition sets a switch.
#[derive(Clone, Copy, Debug)]
pub(super) enum Condition {
    IsSet(&'static str),
    IsUnset(&'static str),
    Equals(&'static str, &'static str),
}

static TABLE: LazyLock<Vec<Switch>> = LazyLock::new(|| {
    let lines = include_str!("../../editions.tsv").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| Switch::parse(line).expect("the tests parse editions.tsv")).collect()
});

/// The switches of `unit`, in all editions.
pub fn switches(unit: Unit) -> impl Iterator<Item = &'static Switch> {
    TABLE.iter().filter(move |switch| switch.unit == unit)
}

impl Unit {
    /// Whether the boolean switch `name` is on by default in `edition`.
    pub fn is_on(self, name: &str, edition: Edition) -> bool {
        matches!(self.default_of(name, edition), Some("true" | "on"))
    }

    /// The default of `name` in `edition`, or `None` if no edition changes it.
    pub fn default_of(self, name: &str, edition: Edition) -> Option<&'static str> {
        let rows = || switches(self).filter(|switch| switch.name == name);
        let changed = rows().find(|switch| switch.edition == edition);
        changed.map(|switch| switch.value).or_else(|| Some(rows().next()?.usual))
    }
}

impl Switch {
    /// Whether the connector, command or builder `scope` has this switch.
    pub fn is_of(&self, scope: &str) -> bool {
        self.scopes.is_empty() || self.scopes.contains(&scope)
    }

    /// Whether the edition decides this switch. `given` looks up what the user has set.
    pub fn is_open<'a>(&self, given: impl Fn(&str) -> Option<&'a str>) -> bool {
        let holds = |condition: &Condition| match *condition {
            Condition::IsSet(name) => given(name).is_some(),
            Condition::IsUnset(name) => given(name).is_none_or(|value| value.trim().is_empty()),
            Condition::Equals(name, wanted) => {
                given(name).is_some_and(|value| value.trim().eq_ignore_ascii_case(wanted))
            }
        };
        given(self.name).is_none() && self.conditions.iter().all(holds)
    }

    fn parse(line: &'static str) -> Option<Self> {
        let fields: Vec<&'static str> = line.split('\t').collect();
        let [edition, unit, scopes, name, usual, value, conditions, effect] = fields[..] else {
            return None;
        };

        let unit = match unit {
            "node" => Unit::Node,
            "chart" => Unit::Chart,
            "pipe" => Unit::Pipe,
            "command" => Unit::Command,
            "sql" => Unit::Sql,
            "rust" => Unit::Rust,
            _ => return None,
        };
        let condition = |word: &'static str| match (word.strip_prefix('!'), word.split_once('=')) {
            (Some(name), _) => Condition::IsUnset(name),
            (None, Some((name, value))) => Condition::Equals(name, value),
            (None, None) => Condition::IsSet(word),
        };
        Some(Self {
            edition: edition.parse().ok()?,
            unit,
            scopes: scopes.split(',').filter(|scope| *scope != "-").collect(),
            name,
            usual,
            value,
            conditions: conditions.split(' ').filter(|word| *word != "-").map(condition).collect(),
            effect,
        })
    }
}
