//! The stock producer and consumers, which run in `tests/python/endurance_driver.py`.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::Result;
use keld_testkit::{Driver, setup};
use serde_json::{Value, json};

use crate::model::Observed;
use crate::model::PASSWORD;

#[derive(Debug)]
pub(crate) struct Clients(Driver);

/// The records that the clients sent and received during an operation.
#[derive(Debug)]
pub(crate) struct Traffic {
    pub(crate) sent: Vec<Observed>,
    pub(crate) received: Vec<Observed>,
}

/// The content of topics, as a new consumer reads it.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// The partition count of each topic that exists.
    pub(crate) partitions: BTreeMap<String, usize>,
    pub(crate) records: Vec<Observed>,
}

impl Clients {
    pub(crate) fn start() -> Result<Self> {
        let mut command = Command::new(setup::python()?);
        command.arg(setup::tests_directory().join("python/endurance_driver.py"));
        Ok(Self(Driver::start("endurance", command)?))
    }

    /// Starts to write to and read from `topics`, which maps names to partition counts. Those in
    /// `transactional` also get a transaction, if the producers are lasting.
    pub(crate) fn start_traffic(
        &mut self,
        bootstrap: &str,
        topics: &BTreeMap<&str, usize>,
        transactional: &BTreeMap<&str, usize>,
    ) -> Result<()> {
        let request =
            json!({ "bootstrap": bootstrap, "topics": topics, "transactional": transactional });
        self.0.try_call("start_traffic", request)?;
        Ok(())
    }

    pub(crate) fn stop_traffic(&mut self) -> Result<Traffic> {
        let mut response = self.0.try_call("stop_traffic", json!({}))?;
        let sent = records(response["sent"].take())?;
        let received = records(response["received"].take())?;
        Ok(Traffic { sent, received })
    }

    pub(crate) fn read(&mut self, bootstrap: &str, topics: &[&str]) -> Result<Snapshot> {
        let request = json!({ "bootstrap": bootstrap, "topics": topics });
        let mut response = self.0.try_call("read", request)?;
        let partitions = serde_json::from_value(response["partitions"].take())?;
        Ok(Snapshot { partitions, records: records(response["records"].take())? })
    }

    /// Compares two topics, each given as a bootstrap address and a name. Returns the first offset of
    /// each partition at which only one has a record.
    pub(crate) fn first_differences(
        &mut self,
        topics: [[&str; 2]; 2],
        partitions: usize,
    ) -> Result<Vec<Option<u64>>> {
        let request = json!({ "topics": topics, "partitions": partitions });
        Ok(serde_json::from_value(self.0.try_call("first_differences", request)?)?)
    }

    /// Calls a method of the driver that writes records. They count as sent in the current traffic.
    pub(crate) fn write(&mut self, method: &str, arguments: Value) -> Result<()> {
        self.0.try_call(method, arguments)?;
        Ok(())
    }

    /// Calls a method of the driver that returns records.
    pub(crate) fn consume(&mut self, method: &str, arguments: Value) -> Result<Vec<Observed>> {
        records(self.0.try_call(method, arguments)?)
    }

    /// Returns the outcomes of a user's read and write: `allowed`, `denied` or `unauthenticated`.
    pub(crate) fn access(
        &mut self,
        bootstrap: &str,
        user: &str,
        topic: &str,
    ) -> Result<[String; 2]> {
        let request =
            json!({ "bootstrap": bootstrap, "user": user, "password": PASSWORD, "topic": topic });
        Ok(serde_json::from_value(self.0.try_call("access", request)?)?)
    }

    /// Sends an HTTP request. Returns the status and the JSON of the response.
    pub(crate) fn http(
        &mut self,
        method: &str,
        url: &str,
        user: Option<&str>,
        body: Value,
    ) -> Result<(u16, Value)> {
        let credentials = user.map(|user| format!("{user}:{PASSWORD}"));
        let request =
            json!({ "method": method, "url": url, "credentials": credentials, "body": body });
        Ok(serde_json::from_value(self.0.try_call("http", request)?)?)
    }
}

fn records(list: Value) -> Result<Vec<Observed>> {
    let rows: Vec<(String, usize, u64, Option<u64>)> = serde_json::from_value(list)?;
    let records = rows.into_iter().map(|(topic, partition, number, offset)| Observed {
        topic,
        partition,
        number,
        offset,
    });
    Ok(records.collect())
}
