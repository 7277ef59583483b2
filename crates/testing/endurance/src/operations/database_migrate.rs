//! Adds, drops or renames a column of the table that CDC copies, or truncates it.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "database-migrate",
    arguments: &[("change", &["add", "add-default", "drop", "rename", "truncate"])],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    let needs_column = matches!(step.text("change"), "drop" | "rename");
    model.columns.as_ref().is_some_and(|columns| !needs_column || !columns.is_empty())
}

/// Returns the first unused name, which may be that of a dropped or renamed column.
fn new_name(columns: &[String]) -> String {
    let mut names = (0..=columns.len()).map(|index| format!("c{index}"));
    names.find(|name| !columns.contains(name)).unwrap_or_default()
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let columns = model.columns.as_deref().unwrap_or_default();
    let (old, new) = (columns.last().cloned().unwrap_or_default(), new_name(columns));
    let statements = match step.text("change") {
        "add" => format!(
            "ALTER TABLE items ADD {new} text; UPDATE items SET {new} = id WHERE id % 2 = 1"
        ),
        "add-default" => format!("ALTER TABLE items ADD {new} text DEFAULT '{}'", model.steps),
        "drop" => format!("ALTER TABLE items DROP {old}"),
        "rename" => format!("ALTER TABLE items RENAME {old} TO {new}"),
        _ => "TRUNCATE items".to_owned(),
    };

    let database = world.database()?;
    database.sql("shop", &statements)?;
    database.write_rows(model.steps)
}

fn effect(model: &mut Model, step: &Step) {
    let Some(columns) = &mut model.columns else { return };
    let new = new_name(columns);
    if matches!(step.text("change"), "drop" | "rename") {
        columns.pop();
    }
    if matches!(step.text("change"), "add" | "add-default" | "rename") {
        columns.push(new);
    }
}
