//! A replay of records that are Avro with a schema ID.

use keld_testkit::TestNode;
use serde_json::{Value, json};

use super::{Days, PRICING, await_idle, declare, replay};
use crate::pipes::retention_holds::run;

fn register(node: &TestNode, topic: &str, fields: &[&str]) {
    let fields: Vec<Value> =
        fields.iter().map(|it| json!({ "name": it, "type": "long" })).collect();
    let schema = json!({ "type": "record", "name": "R", "fields": fields });
    run(node, &format!("schema register {topic}-value - --format avro"), &schema.to_string());
}

/// Corrects a pipe that reads and writes Avro, with a filter behind it that copies the bytes.
pub(super) fn assert_replayed(node: &TestNode) {
    run(node, "topic create avro_orders avro_sales avro_large -p 1", "");
    register(node, "avro_orders", &["price", "count"]);
    register(node, "avro_sales", &["price", "count", "total"]);
    let orders = [0, 1, 2].map(|count| format!("{}\n", json!({ "price": 10, "count": count })));
    run(node, "produce avro_orders --value-format avro", &orders.concat());

    let define = |steps: &[&str]| {
        let steps = [steps, &["convert @sales-value"]].concat();
        declare(node, ("avro_", "pricing"), "from=@orders to=@sales", &steps);
    };
    define(&["compute .total = .price"]);
    await_idle(node, "avro_pricing");
    declare(node, ("avro_", "large"), "from=@sales to=@large", &["filter .total > 10"]);
    await_idle(node, "avro_large");
    define(&PRICING);

    // The bug has given the order with the count 1 the right total, so it is not a change.
    let arguments = format!("avro_pricing --since {} --execute -o json", Days::new().start(0));
    let report = replay(node, &arguments).expect("it is replayed");
    let report: Value = serde_json::from_str(&report).expect("JSON");
    let objects = report["objects"].as_array().expect("a list");
    let sales = objects.iter().find(|it| it["object"] == "topic avro_sales").expect("the target");
    assert_eq!(["records", "changed", "added", "removed"].map(|it| &sales[it]), [3, 1, 0, 1]);

    let decoded = |topic: &str| {
        let line = format!("consume {topic} -o beginning -e --read-committed --value-format avro");
        run(node, &line, "")
    };
    let small = r#"{"price":10,"count":1,"total":10}"#;
    let large = r#"{"price":10,"count":2,"total":20}"#;
    assert_eq!(decoded("avro_sales"), format!("{small}\n{large}\n"));
    assert_eq!(decoded("avro_large"), format!("{large}\n"));
}
