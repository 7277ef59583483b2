//! A workload that looks up schemas by ID in the Schema Registry, as serializers do.
//!
//! Each keep-alive connection has one request in flight. Responses are read in the order of their
//! requests, so the latency of a fast response includes any wait for a slower, earlier one.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use serde_json::{Map, Value, json};

use super::latency_histogram::Latencies;
use crate::http::{Connection, get};
use crate::server_process::now;

/// `keld-bench raw lookups`.
#[derive(Clone, Debug, Args)]
pub(super) struct Lookups {
    /// The registry, HOST:PORT.
    #[arg(long)]
    bootstrap: String,
    /// Looks up IDs from 1 to this value in turn.
    #[arg(long)]
    schemas: u64,
    #[arg(long, default_value_t = 16)]
    connections: usize,
    /// Stops sending after this many seconds.
    #[arg(long)]
    seconds: f64,
}

impl Lookups {
    pub(super) fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let address = super::resolve(&self.bootstrap)?;
        let requests: Vec<_> =
            (1..=self.schemas).map(|id| get(&format!("/schemas/ids/{id}"), "")).collect();
        let mut requests = requests.iter().cycle();
        let mut idle = Vec::new();
        for _ in 0..self.connections {
            idle.push(Connection::open(address)?);
        }
        let duration = Duration::from_secs_f64(self.seconds);
        let (mut latencies, mut in_flight, began) = (Latencies::new(), VecDeque::new(), now());
        loop {
            if let Some(mut connection) = idle.pop()
                && began.elapsed() < duration
                && let Some(request) = requests.next()
            {
                let asked = now();
                connection.send(request)?;
                in_flight.push_back((connection, asked));
                continue;
            }
            let Some((mut connection, asked)) = in_flight.pop_front() else { break };
            let answer = connection.answer()?;
            ensure!(answer.status == 200, "a schema lookup returned HTTP {}", answer.status);
            latencies.record(asked.elapsed());
            idle.push(connection);
        }
        let mut line = Map::new();
        line.insert("requests".to_owned(), json!(latencies.count()));
        line.insert("seconds".to_owned(), json!(began.elapsed().as_secs_f64()));
        latencies.describe(&mut line);
        Ok(line)
    }
}
