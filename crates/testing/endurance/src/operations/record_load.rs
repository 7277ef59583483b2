//! Writes one record to partition 0 from a CSV file with a row of totals, from kcat's JSON, or
//! through the REST proxy. The clients would report the totals as a changed record.

use anyhow::Result;
use serde_json::json;

use super::{Operation, Step};
use crate::model::{KEYS, Model, Record, TOPICS};
use crate::world::World;

/// The numbers of loaded records start here, as in `endurance_driver.py`.
const FIRST_NUMBER: u64 = 1 << 41;

pub(super) const OPERATION: Operation = Operation {
    name: "record-load",
    arguments: &[("topic", TOPICS), ("format", &["csv", "kcat", "http"])],
    stops_clients: true,
    precondition,
    action,
    effect,
};

fn number(model: &Model) -> u64 {
    FIRST_NUMBER + model.steps as u64
}

fn precondition(model: &Model, step: &Step) -> bool {
    model.topics.get(step.topic()).is_some_and(|it| it.copies.is_empty() && !it.is_compacted)
}

fn action(world: &mut World, model: &Model, step: &Step) -> Result<()> {
    let number = number(model);
    let key = format!("k0-{}", number % KEYS);
    let payload = format!(r#"{{"n":{number},"p":0}}"#);
    if step.text("format") == "http" {
        let [key, value] = [key, payload].map(|text| json!({ "type": "STRING", "data": text }));
        let record = json!({ "partition_id": 0, "key": key, "value": value });
        return world.rest("POST", &format!("/topics/{}/records", step.topic()), record).map(drop);
    }

    let (content, options) = if step.text("format") == "csv" {
        let options = vec!["--format=csv", "--infer-types", "--skip-non-data", "-k", key.as_str()];
        (format!("n,p\n{number},0\nTotal,0\n"), options)
    } else {
        (json!({ "key": key, "payload": payload }).to_string(), vec!["-J"])
    };

    let file = world.write_file("load.txt", &content)?;
    let mut produce = vec!["produce", step.topic(), "-p", "0", "--value-format=raw", "-f", &file];
    produce.extend(options);
    world.keld(&produce)
}

fn effect(model: &mut Model, step: &Step) {
    let record = Record { number: number(model), offset: None, is_required: true };
    if let Some(topic) = model.topics.get_mut(step.topic()) {
        topic.partitions[0].0.push(record);
    }
}
