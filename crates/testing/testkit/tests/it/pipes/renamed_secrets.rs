//! A mask does not miss its column when the events of another connector show it under a new name.

use serde_json::{Value, json};

use super::hidden_fields::await_records;
use super::key_owners::change;
use super::removals::create_with;
use super::retention_holds::{pause, run};
use super::{await_status, node};
use crate::transactions::commands::keld;

#[test]
fn a_pipe_stops_before_a_renamed_column_and_passes_a_dropped_or_added_one() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    let insert = |id: i64, row: Value| change(&node, "users", (id, id), [Value::Null, row]);
    run(&node, "topic create users -p 2", "");
    let steps = ["mask .after.email", "remove .after.pin"];
    create_with(&node, "masked", &["from=users", "to=masked"], &steps);
    insert(2, json!({ "id": 2, "email": "secret2", "pin": "secret" }));
    insert(4, json!({ "id": 4, "email": "secret4" }));
    insert(6, json!({ "id": 6, "email": "secret6", "city": "Graz" }));
    await_records(&node, "masked", 3);

    // The other partition has no earlier event that shows the former name.
    pause(&node, "masked");
    insert(7, json!({ "id": 7, "mail": "secret7", "city": "Graz" }));
    run(&node, "pipe resume masked", "");
    await_status(&node, "masked", "failed", "now have mail instead");
    await_records(&node, "masked", 3);

    let settings =
        ["from=users", "to=masked", "step.1=mask .after.email", "step.2=mask .after.mail"];
    let mut words = vec!["pipe", "create", "masked", "--replace"];
    words.extend(settings.into_iter().flat_map(|setting| ["-c", setting]));
    keld(&node, &words, "").expect("replaced");
    let records = await_records(&node, "masked", 4);
    assert!(!records.concat().contains("secret"), "{records:?}");
}
