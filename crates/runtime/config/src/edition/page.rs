//! Generates the manual's page of editions from the table.

use super::number::Edition;
use super::switch::{Condition, Switch, Unit, switches};

/// The path of the generated page, from the root of the workspace.
pub const PAGE_PATH: &str = "docs/reference/editions.md";

const INTRODUCTION: &str = "\
# Edition reference

<!-- Generated from crates/runtime/config/editions.tsv by `cargo xtask docs`. -->

These are the defaults in which an [edition](../operations/editions.md) differs from edition 4.
";

const UNITS: [(Unit, &str); 6] = [
    (Unit::Node, "node"),
    (Unit::Chart, "chart"),
    (Unit::Pipe, "pipe"),
    (Unit::Command, "command"),
    (Unit::Sql, "SQL session"),
    (Unit::Rust, "Rust"),
];

/// The page, in Markdown.
pub fn render_page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for edition in Edition::ALL.into_iter().rev().filter(|it| *it != Edition::default()) {
        page += &format!("\n## Edition {edition}\n\n");
        page +=
            &format!("| For | Edition {edition} sets | Edition 4 | Effect |\n|---|---|---|---|\n");
        for (unit, title) in UNITS {
            let own = switches(unit).filter(|switch| switch.edition == edition);
            page.extend(own.map(|switch| row(title, switch)));
        }
    }
    page
}

fn row(title: &str, switch: &Switch) -> String {
    let Switch { unit, scopes, name, usual, value, effect, .. } = switch;
    let place = match unit {
        _ if scopes.is_empty() => title.to_owned(),
        Unit::Pipe => scopes.join(", "),
        _ => format!("`{}`", scopes.join("`, `")),
    };

    let mut setting = if name == value { format!("`{name}`") } else { format!("`{name}={value}`") };
    setting.extend(switch.conditions.iter().map(|condition| match condition {
        Condition::IsSet(name) => format!(", with `{name}`"),
        Condition::IsUnset(name) => format!(", unless you give `{name}`"),
        Condition::Equals(name, value) => format!(", with `{name}={value}`"),
    }));
    let usual = if usual.is_empty() { "empty".to_owned() } else { format!("`{usual}`") };
    format!("| {place} | {setting} | {usual} | {effect} |\n")
}
