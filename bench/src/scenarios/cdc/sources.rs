//! Measures how fast a pipe or Debezium moves a table's rows or changes into a topic.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use keld_env::os::free_port;

use crate::external_programs::Tools;
use crate::footprint_broker_process::complete;
use crate::http::Connection;
use crate::metric::Metrics;
use crate::raw_driver::Client;
use crate::scenarios::pipes::{ChildProcess, TIMEOUT, declare, end, measure_ingestion, node};
use crate::server_process::{Server, pause};
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

/// The rows that one database transaction inserts.
pub(super) const TRANSACTION_ROWS: u64 = 1000;

/// The name of the pipe and of the connector, and the prefix of their topic.
const NAME: &str = "shop";

/// The time that a connector gets to stop after it was told to pause.
const PAUSE_DELAY: Duration = Duration::from_secs(2);

/// A running database that is about to be captured.
pub(super) trait SourceDatabase {
    /// Creates the table `items`.
    fn create_table(&self) -> anyhow::Result<()>;

    /// Inserts the rows with the keys `keys`, whose number is a multiple of [`TRANSACTION_ROWS`].
    fn insert(&self, keys: Range<u64>) -> anyhow::Result<()>;

    /// The part of the topic's name between the prefix and the table.
    fn schema(&self) -> &'static str;

    fn pipe_settings(&self) -> Vec<String>;

    /// The directory of the connector's jars, and its properties. It may store files in `directory`.
    fn debezium(&self, directory: &Path) -> (&'static str, String);
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    Snapshot,
    /// A backlog of inserts. Beside a writer, the result would be the writer's rate.
    Changes,
}

/// A standalone Kafka Connect worker.
struct Debezium {
    worker: ChildProcess,
    api: SocketAddr,
}

impl Debezium {
    fn start(
        tools: &Tools,
        node: &Server,
        database: &dyn SourceDatabase,
        directory: &Path,
    ) -> anyhow::Result<Self> {
        let api = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
        let converter = "org.apache.kafka.connect.json.JsonConverter";
        let worker = format!(
            "bootstrap.servers={}\nlisteners=http://{api}\n\
             key.converter={converter}\nkey.converter.schemas.enable=false\n\
             value.converter={converter}\nvalue.converter.schemas.enable=false\n\
             offset.storage.file.filename={}\n",
            node.address(),
            directory.join("offsets").display()
        );
        let (jars, properties) = database.debezium(directory);
        let connector =
            format!("name={NAME}\ntopic.prefix={NAME}\ndecimal.handling.mode=string\n{properties}");

        let mut command = tools.debezium(jars)?;
        for (name, text) in [("worker.properties", worker), ("connector.properties", connector)] {
            let path = directory.join(name);
            fs::write(&path, text)?;
            command.arg(path);
        }
        Ok(Self { worker: ChildProcess::start(command)?, api })
    }

    fn control(&self, action: &str) -> anyhow::Result<()> {
        let request = format!(
            "PUT /connectors/{NAME}/{action} HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n"
        );
        let mut connection = Connection::open(self.api)?;
        connection.send(request.as_bytes())?;
        let status = connection.answer()?.status;
        ensure!(status == 202, "Kafka Connect answered {action} with HTTP {status}");
        Ok(())
    }
}

pub(super) fn measure(
    testbed: &mut Testbed,
    subject: Subject,
    database: &dyn SourceDatabase,
    rows: u64,
    phase: Phase,
) -> anyhow::Result<Metrics> {
    let node = node(testbed)?;
    let tools = testbed.tools();
    let directory = tempfile::tempdir_in(&tools.scratch)?;
    let first_rows = if phase == Phase::Snapshot { rows } else { TRANSACTION_ROWS };
    database.create_table()?;
    database.insert(0..first_rows)?;

    let debezium = if subject == Subject::Debezium {
        Some(Debezium::start(tools, &node, database, directory.path())?)
    } else {
        declare(testbed, &node, NAME, &database.pipe_settings())?;
        None
    };
    let worker = debezium.as_ref().map_or_else(|| node.pid(), |it| Ok(it.worker.0.id()))?;
    let topic = format!("{NAME}.{}.items", database.schema());
    let snapshot = measure_ingestion(&node, worker, &topic, (0, first_rows))?;
    if phase == Phase::Snapshot {
        return Ok(snapshot);
    }

    // Changes after the snapshot prove that the connector is streaming.
    let streamed = first_rows + TRANSACTION_ROWS;
    let mut client = Client::connect(node.address())?;
    database.insert(first_rows..streamed)?;
    client.wait_for_end(&topic, i64::try_from(streamed)?, TIMEOUT)?;

    let control = |action: &str| {
        if let Some(debezium) = &debezium {
            return debezium.control(action);
        }
        let mut command = Command::new(&tools.keld);
        command.args(["pipe", action, NAME, "-b", &node.address().to_string()]);
        complete(command)
    };
    control("pause")?;
    pause(PAUSE_DELAY);
    let from = end(&mut client, &topic);
    database.insert(streamed..streamed + rows)?;
    ensure!(end(&mut client, &topic) == from, "the connector did not pause");
    control("resume")?;
    measure_ingestion(&node, worker, &topic, (from, rows))
}
