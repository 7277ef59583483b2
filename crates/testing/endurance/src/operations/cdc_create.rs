//! Copies a PostgreSQL table to another database with a source and a sink pipe. From then on, its
//! rows change during every operation.

use anyhow::Result;

use super::{Operation, Step};
use crate::model::Model;
use crate::world::World;

const SINK: &str = "from=cdc.public.items
sink.auto.create=true
sink.auto.alter=true
sink.snapshot.delete=true
sink.truncate=true
";

pub(super) const OPERATION: Operation = Operation {
    name: "cdc-create",
    arguments: &[("transactions", &["true", "false"])],
    stops_clients: false,
    precondition: |model, _| model.columns.is_none(),
    action,
    effect,
};

fn action(world: &mut World, _: &Model, step: &Step) -> Result<()> {
    let database = world.database()?;
    database.write_rows(0)?;

    let transactions = format!("transactions={}", step.text("transactions"));
    let source = database.pipe_settings("source", "shop");
    let source = format!("{source}source.tables=public.items\nsource.{transactions}");
    let sink = format!("{}{SINK}sink.{transactions}", database.pipe_settings("sink", "copy"));
    for (name, settings) in [("cdc.properties", source), ("cdc-copy.properties", sink)] {
        world.keld(&["pipe", "create", "--replace", &world.write_file(name, &settings)?])?;
    }
    Ok(())
}

fn effect(model: &mut Model, _: &Step) {
    model.columns = Some(Vec::new());
    model.has_database = true;
}
