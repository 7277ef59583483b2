//! The truncation of one table removes no rows of another that a second pipe copies into its topic.

use serde_json::{Value, json};

use super::hidden_fields::await_records;
use super::key_owners::change;
use super::removals::create_with;
use super::retention_holds::run;
use super::{await_status, node};

#[test]
fn enrich_stops_at_the_truncation_of_one_of_two_tables_in_its_topic() {
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    for (id, topic) in [(1, "east"), (2, "west")] {
        run(&node, &format!("topic create {topic} -p 2"), "");
        change(&node, topic, (id, 1), [Value::Null, json!({ "id": id })]);
        create_with(&node, topic, &[&format!("from={topic}"), "to=users"], &[]);
    }
    await_records(&node, "users", 2);
    run(&node, "topic create orders", "");
    create_with(&node, "joined", &["from=orders", "to=joined"], &["enrich users by .u as .u"]);
    await_status(&node, "joined", "running", "");

    let truncation = json!({ "op": "t", "source": { "connector": "postgresql", "table": "east" } });
    run(&node, "produce east", &format!("{truncation}\n"));

    assert!(await_records(&node, "users", 3).concat().contains("__keld.shared=true"));
    await_status(&node, "joined", "failed", "give each table its own topic");
}
