//! Registers a schema with one more optional field than its last version, and writes a record
//! with it. Pipes and views decode that record among those without a schema.

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use super::{Operation, Step, VIA};
use crate::model::{Model, TOPICS};
use crate::rules::{self, COMMANDS, RECORDS};
use crate::world::Api;
use crate::world::World;

pub(super) const OPERATION: Operation = Operation {
    name: "schema-evolve",
    arguments: &[("topic", TOPICS), ("format", &["avsc", "json", "proto"]), VIA],
    stops_clients: true,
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
    let schema = schema(format, fields);
    let versions = format!("/subjects/{subject}/versions");
    if step.text("via") == "http" {
        let kind = match format {
            "avsc" => "AVRO",
            "json" => "JSON",
            _ => "PROTOBUF",
        };
        let body = json!({ "schemaType": kind, "schema": schema });
        world.http(Api::Registry, "POST", &versions, body)?;
    } else {
        let file = world.write_file(&format!("schema.{format}"), &schema)?;
        world.keld(&["schema", "register", &subject, &file])?;
    }

    let path = format!("{versions}/{fields}");
    let version =
        rules::require(COMMANDS, || world.http(Api::Registry, "GET", &path, Value::Null))?;
    let record = json!({
        "topic": step.topic(),
        "encoding": format,
        "schema_id": version["id"],
        "fields": fields,
    });
    world.clients.write("write_with_schema", record).context(RECORDS)
}

fn effect(model: &mut Model, step: &Step) {
    *model.subjects.entry(subject(step)).or_default() += 1;
}

fn subject(step: &Step) -> String {
    format!("{}-{}", step.topic(), step.text("format"))
}

/// Returns a schema with the fields `n` and `p` of every record, and `f1` to `f<fields>`.
fn schema(format: &str, fields: usize) -> String {
    let added = (1..=fields).map(|number| format!("f{number}"));
    let names = ["n", "p"].map(str::to_owned).into_iter().chain(added);
    match format {
        "avsc" => {
            let field = |name: String| json!({ "name": name, "type": "long", "default": 0 });
            let fields: Vec<Value> = names.map(field).collect();
            json!({ "type": "record", "name": "Event", "fields": fields }).to_string()
        }
        "json" => {
            let fields: Map<String, Value> =
                names.map(|name| (name, json!({ "type": "integer" }))).collect();
            json!({ "type": "object", "properties": fields, "additionalProperties": false })
                .to_string()
        }
        _ => {
            let field = |(name, number)| format!("optional int64 {name} = {number};");
            let fields: Vec<String> = names.zip(1_u32..).map(field).collect();
            format!("syntax = \"proto3\"; message Event {{ {} }}", fields.join(" "))
        }
    }
}
