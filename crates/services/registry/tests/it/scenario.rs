//! Runs the request scripts in `scenarios`.
//!
//! The body `schema TEXT` is short for `{"schema": TEXT}` with the text quoted. `json TEXT` and
//! `proto TEXT` also set the schema type. `record KEY VALUE` appends another writer's record, `log`
//! prints the records, and `restart` reloads the compacted log.

use crate::harness::{World, call};
use keld_registry::ResponseBody;
use keld_scenario::{ParsedCommand, Script, check};
use serde_json::json;
use std::path::Path;

struct Registry(World);

impl Script for Registry {
    fn is_option(_name: &str) -> bool {
        false
    }

    fn command(&mut self, given: &ParsedCommand<'_>) -> String {
        let world = &mut self.0;
        match given.verb {
            "record" => {
                let value = given.words[1..].join(" ");
                let value = Some(value.into_bytes()).filter(|value| !value.is_empty());
                let said = world.append((given.words[0].as_bytes().to_vec(), value));
                said.unwrap_or_else(|error| format!("skipped: {error}")) + "\n"
            }
            "log" => {
                let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let lines = world.log.iter().map(|(offset, (key, value))| {
                    let value = value.as_deref().map_or("null".to_owned(), text);
                    format!("{offset} {} {value}\n", text(key))
                });
                lines.collect()
            }
            "restart" => {
                *world = world.compacted();
                String::new()
            }
            method => {
                let body = match given.words.get(1) {
                    None => String::new(),
                    Some(kind @ (&"schema" | &"json" | &"proto")) => {
                        let text = given.words[2..].join(" ");
                        let kind = match *kind {
                            "schema" => "AVRO",
                            "json" => "JSON",
                            _ => "PROTOBUF",
                        };
                        json!({ "schema": text, "schemaType": kind }).to_string()
                    }
                    Some(_) => given.words[1..].join(" "),
                };
                match world.call(&call(method, given.words[0], &body)) {
                    Ok(ResponseBody::Json(value)) => format!("{value}\n"),
                    Ok(ResponseBody::Text(text)) => format!("{text:?}\n"),
                    Ok(ResponseBody::Empty) => "204\n".to_owned(),
                    Err(refusal) => format!("{} {}\n", refusal.reason.code(), refusal.message),
                }
            }
        }
    }
}

#[test]
fn responses_match_the_scenario_files() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    check(&folder, 8, || Registry(World::default()));
}
