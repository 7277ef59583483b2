//! Registers a schema with one more optional field than its last version.

use anyhow::Result;
use serde_json::{Map, Value, json};

use super::{Operation, Step};
use crate::model::{Model, TOPICS};
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "schema-evolve",
    arguments: &[("topic", TOPICS), ("format", &["avsc", "json", "proto"])],
    stops_clients: false,
    precondition,
    action,
    effect,
};

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.contains_key(step.topic())
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let subject = subject(step);
    let fields = model.subjects.get(&subject).copied().unwrap_or(0) + 1;
    let format = step.text("format");
    let file = world.write_file(&format!("schema.{format}"), &schema(format, fields))?;
    world.keld(&["schema", "register", &subject, &file])
}

fn effect(model: &mut Model, step: &Step) {
    *model.subjects.entry(subject(step)).or_default() += 1;
}

fn subject(step: &Step) -> String {
    format!("{}-{}", step.topic(), step.text("format"))
}

fn schema(format: &str, fields: usize) -> String {
    let numbers = 1..=fields;
    match format {
        "avsc" => {
            let field = |name: String| json!({ "name": name, "type": "long", "default": 0 });
            let fields: Vec<Value> = numbers.map(|number| field(format!("f{number}"))).collect();
            json!({ "type": "record", "name": "Event", "fields": fields }).to_string()
        }
        "json" => {
            let field = |number: usize| (format!("f{number}"), json!({ "type": "integer" }));
            let fields: Map<String, Value> = numbers.map(field).collect();
            json!({ "type": "object", "properties": fields, "additionalProperties": false })
                .to_string()
        }
        _ => {
            let fields: Vec<String> =
                numbers.map(|number| format!("int64 f{number} = {number};")).collect();
            format!("syntax = \"proto3\"; message Event {{ {} }}", fields.join(" "))
        }
    }
}
