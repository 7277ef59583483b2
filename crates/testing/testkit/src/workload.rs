//! Stock producers and consumers that run in the background and record a [`History`].
//!
//! A producer numbers its records per partition and sends at a fixed rate, with `acks=all`,
//! idempotence and otherwise its library's defaults. A consumer reads every partition from the
//! start. Both only record; [`History`] does the checking.

use crate::client_driver::Driver;
use crate::delivery_checker::{Acknowledged, ConsumedRecords, History, Received, Sender};
use crate::stock_clients::Client;
use crate::wait::eventually_within;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest time that an injected fault may stall a test producer before the test fails.
const PROGRESS_DEADLINE: Duration = Duration::from_secs(60);

/// A producer that runs until [`Workload::finish`] is called.
#[derive(Debug)]
pub struct Workload {
    driver: Driver,
    producer: String,
    partitions: Vec<i32>,
}

/// The failure counts of a test producer. Its sent and acknowledged records go into `History`
/// instead.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Outcome {
    /// The number of failed records for each error message.
    pub failed: BTreeMap<String, u64>,
}

impl Workload {
    /// Starts producing `per_second` records per second, round-robin over `partitions`.
    pub fn start(
        client: Client,
        bootstrap: &str,
        topic: &str,
        partitions: &[i32],
        per_second: u32,
    ) -> Result<Self> {
        Self::launch(client, bootstrap, topic, partitions, json!({ "per_second": per_second }))
    }

    /// Like [`Workload::start`], for the Java producer with additional `settings`.
    pub fn start_java(
        bootstrap: &str,
        topic: &str,
        partitions: &[i32],
        per_second: u32,
        settings: &Value,
    ) -> Result<Self> {
        let load = json!({ "per_second": per_second, "settings": settings });
        Self::launch(Client::Java, bootstrap, topic, partitions, load)
    }

    /// Starts the client and sends it the `load` command, completed with the other arguments.
    fn launch(
        client: Client,
        bootstrap: &str,
        topic: &str,
        partitions: &[i32],
        mut load: Value,
    ) -> Result<Self> {
        let producer = format!("{}-{topic}-{}", client.name(), partitions.first().unwrap_or(&0));
        let mut driver = client.start(bootstrap)?;
        load["name"] = json!(producer);
        load["topic"] = json!(topic);
        load["places"] = json!(partitions);
        driver.try_call("load", load)?;
        Ok(Self { driver, producer, partitions: partitions.to_vec() })
    }

    /// The partitions that this test producer writes to.
    pub fn partitions(&self) -> &[i32] {
        &self.partitions
    }

    /// Waits for `more` additional acks on each of `partitions`.
    #[track_caller]
    pub fn await_progress(&mut self, partitions: &[i32], more: u64) {
        let before = self.status().unwrap_or_else(|error| panic!("{error:#}"));
        let name = format!("{} goes on", self.producer);
        eventually_within(&name, PROGRESS_DEADLINE, || {
            let now = self.status()?;
            let count = |status: &Value, partition: &i32| {
                status["acknowledged"][partition.to_string()].as_u64().unwrap_or(0)
            };
            let is_on = |partition| count(&now, partition) >= count(&before, partition) + more;
            ensure!(partitions.iter().all(is_on), "{before} before, {now} now");
            Ok(())
        });
    }

    /// Asks the test producer for its current counts of acknowledged and failed records.
    fn status(&mut self) -> Result<Value> {
        Ok(self.driver.try_call("load_status", json!({}))?)
    }

    /// Stops producing, waits for in-flight records, and adds the results to `history`.
    pub fn finish(mut self, history: &mut History) -> Result<Outcome> {
        let done = self.driver.try_call("load_stop", json!({}))?;
        for partition in &self.partitions {
            let count = done["sent"][partition.to_string()].as_u64().unwrap_or(0);
            history.sent.insert(Sender::new(&self.producer, *partition), count);
        }
        for row in done["acknowledged"].as_array().context("no acknowledged")? {
            history.acknowledged.push(Acknowledged {
                sender: Sender::new(&self.producer, partition_of(row)?),
                sequence: row[1].as_u64().context("no sequence")?,
                offset: row[2].as_i64().filter(|offset| *offset >= 0),
                at_ms: row[3].as_u64().context("no time")?,
            });
        }
        let mut outcome = Outcome::default();
        for (reason, count) in done["failed"].as_object().context("no failed")? {
            outcome.failed.insert(reason.clone(), count.as_u64().unwrap_or(0));
        }
        Ok(outcome)
    }
}

/// A consumer that reads every partition from the start until [`Reader::finish`] is called.
#[derive(Debug)]
pub struct Reader {
    driver: Driver,
    name: String,
    topic: String,
}

impl Reader {
    /// Starts consuming.
    pub fn start(
        client: Client,
        bootstrap: &str,
        name: &str,
        topic: &str,
        partitions: &[i32],
    ) -> Result<Self> {
        let mut driver = client.start(bootstrap)?;
        driver.try_call("follow", json!({ "topic": topic, "places": partitions }))?;
        Ok(Self { driver, name: name.to_owned(), topic: topic.to_owned() })
    }

    /// Reads up to each partition's current end offset and adds the records to `history`. All
    /// producers must have finished.
    pub fn finish(mut self, partitions: &[i32], history: &mut History) -> Result<()> {
        let mut ends = serde_json::Map::new();
        for partition in partitions {
            let at = json!({ "topic": self.topic, "partition": partition, "at": "latest" });
            ends.insert(partition.to_string(), self.driver.try_call("offset", at)?);
        }
        let rows = self.driver.try_call("follow_stop", json!({ "ends": ends }))?;
        let rows = rows.as_array().context("no records")?;
        let record = |row: &Value| {
            Ok(Received {
                partition: partition_of(row)?,
                offset: row[1].as_i64().context("no offset")?,
                value: row[2].as_str().context("no value")?.to_owned(),
            })
        };
        let records: Result<Vec<Received>> = rows.iter().map(record).collect();
        history.readings.push(ConsumedRecords { reader: self.name, records: records? });
        Ok(())
    }
}

fn partition_of(row: &Value) -> Result<i32> {
    let number = row[0].as_i64().context("no partition")?;
    i32::try_from(number).with_context(|| format!("partition {number}"))
}
