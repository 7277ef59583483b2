//! `kafka-delete-records`: deletes records up to the offsets listed in a JSON file.

use std::collections::BTreeMap;

use keld_env::Env;
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use crate::options::{OptionSpec, Options, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::input_files;
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::shared_arguments::{admin, client_config, joined, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str =
    "This tool helps to delete records of the given partitions down to the specified offset.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port,...", "REQUIRED: the brokers to connect to."),
    value(
        "offset-json-file",
        "file",
        "REQUIRED: JSON file such as {\"partitions\": [{\"topic\": \"foo\", \"partition\": 1, \
         \"offset\": 1}], \"version\": 1}. Records before each offset are deleted.",
    ),
    value("command-config", "file", "Properties file with client configs."),
];

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let bootstrap = options.required("bootstrap-server")?;
    let before = parse(&input_files::text(options.required("offset-json-file")?)?)?;
    let file = properties(options.get("command-config"))?;
    let admin = admin(env, client_config(bootstrap, &file, "admin-1")?);
    terminal.line("Executing records delete operation");
    let deleted = admin.delete_records(&before).await?;
    terminal.line("Records delete operation completed:");
    for (partition, result) in deleted {
        terminal.line(match result {
            Ok(low) => format!("partition: {partition}\tlow_watermark: {low}"),
            Err(error) => format!("partition: {partition}\terror: {}", kafka_message(&error)),
        });
    }
    Ok(())
}

fn parse(text: &str) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
    let json: Value = serde_json::from_str(text)
        .map_err(|_| Failure::failed("The input string is not a valid JSON"))?;
    match json.get("version").map_or(Some(1), Value::as_i64) {
        Some(1) => {}
        _ => {
            let version = &json["version"];
            return Err(Failure::failed(format!("Not supported version field value {version}")));
        }
    }
    let partitions = json["partitions"].as_array();
    let partitions = partitions.ok_or_else(|| Failure::failed("Missing partitions field"))?;
    let (mut before, mut twice) = (BTreeMap::new(), Vec::new());
    for entry in partitions {
        let read = || {
            let index = i32::try_from(entry["partition"].as_i64()?).ok()?;
            let topic = TopicName::new(entry["topic"].as_str()?);
            Some((
                TopicPartition::new(topic, PartitionIndex::new(index)),
                entry["offset"].as_i64()?,
            ))
        };
        let (partition, offset) = read().ok_or_else(|| {
            Failure::failed(format!("{entry} does not name topic, partition and offset"))
        })?;
        if before.insert(partition.clone(), Offset::new(offset)).is_some() {
            twice.push(partition);
        }
    }
    if twice.is_empty() {
        return Ok(before);
    }
    let twice = joined(twice, ",");
    Err(Failure::failed(format!("Offset json file contains duplicate topic partitions: {twice}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_files_with_duplicate_partitions_or_invalid_json_are_rejected() {
        let entry = |offset: i64| format!(r#"{{"topic":"a","partition":1,"offset":{offset}}}"#);
        let read = |entries: &str| {
            let read = parse(&format!(r#"{{"partitions":[{entries}]}}"#));
            read.map_err(|failure| failure.message().to_owned())
        };
        assert_eq!(read(&entry(5)).expect("valid").len(), 1);
        assert_eq!(
            read(&format!("{},{}", entry(5), entry(6))),
            Err("Offset json file contains duplicate topic partitions: a-1".to_owned())
        );
        assert!(read(r#"{"topic":"a"}"#).is_err());
        for (text, message) in [
            ("{", "The input string is not a valid JSON"),
            ("{}", "Missing partitions field"),
            (r#"{"version":2}"#, "Not supported version field value 2"),
        ] {
            assert_eq!(parse(text).expect_err("refused").message(), message);
        }
    }
}
