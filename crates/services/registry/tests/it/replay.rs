//! Property test: after any request sequence, a restart gives the same state and no ID has two
//! schemas.

use crate::harness::{World, call, replayed};
use keld_registry::{Guid, ResponseBody};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SUBJECTS: [&str; 3] = ["a", "b", ":.dev:a"];
const SCHEMAS: [&str; 4] = ["int", "long", "string", "bytes"];

/// Runs one generated Schema Registry request against `world`. The three numbers select the kind of
/// request, its subject and its argument.
fn step(world: &mut World, (kind, subject, detail): (u8, usize, usize)) -> Option<Value> {
    let subject = SUBJECTS[subject % SUBJECTS.len()];
    let version = detail % 3 + 1;
    let reference = json!({ "name": "r", "subject": "b", "version": version });
    let schema = format!("\"{}\"", SCHEMAS[detail % SCHEMAS.len()]);
    let at = |path: &str| format!("/{path}/{subject}");
    let (method, target, body) = match kind {
        0..=4 => ("POST", at("subjects") + "/versions?force=true", json!({ "schema": schema })),
        5 => (
            "POST",
            at("subjects") + "/versions?force=true",
            json!({ "schema": schema, "references": [reference] }),
        ),
        6 => ("DELETE", at("subjects"), Value::Null),
        7 => ("DELETE", at("subjects") + "?permanent=true", Value::Null),
        8 => ("DELETE", at("subjects") + &format!("/versions/{version}"), Value::Null),
        9 => {
            ("DELETE", at("subjects") + &format!("/versions/{version}?permanent=true"), Value::Null)
        }
        10 => ("PUT", at("config"), json!({ "compatibility": "FULL" })),
        11 => ("DELETE", at("config"), Value::Null),
        12 => ("PUT", at("mode"), json!({ "mode": (["READWRITE", "READONLY"][detail % 2]) })),
        _ => ("DELETE", at("mode"), Value::Null),
    };
    match world.call(&call(method, &target, &body.to_string())) {
        Ok(ResponseBody::Json(value)) if method == "POST" => Some(value),
        _ => None,
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn replaying_a_compacted_log_gives_the_same_state_and_never_reuses_an_id(
        steps in prop::collection::vec((0_u8..14, 0_usize..3, 0_usize..12), 1..60),
        restarts in prop::collection::vec(any::<bool>(), 60),
    ) {
        let mut world = World::default();
        let mut given: BTreeMap<(&str, i32), Guid> = BTreeMap::new();
        for (step_taken, restarts) in steps.into_iter().zip(restarts) {
            let context = if step_taken.1 % SUBJECTS.len() == 2 { ".dev" } else { "." };
            if let Some(answer) = step(&mut world, step_taken) {
                let id = i32::try_from(answer["id"].as_i64().unwrap()).unwrap();
                let content = world.state.content(context, id).unwrap();
                let known = given.entry((context, id)).or_insert_with(|| content.guid());
                prop_assert_eq!(*known, content.guid(), "id {} means two schemas", id);
            }
            prop_assert_eq!(&replayed(&world.log), &world.state);
            let compacted = world.compacted();
            prop_assert_eq!(&compacted.state, &world.state);
            if restarts {
                world = compacted;
            }
        }
    }
}
