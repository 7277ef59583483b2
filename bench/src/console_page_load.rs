//! Measures the web console's page load times on a node with many topics and groups, by replaying
//! the API calls of the pages in `crates/tools/console/pages`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use keld_client::{
    Admin, Client, ClientConfig, GroupOffset, NewTopic, Producer, ProducerConfig, ProducerRecord,
    parse_addresses,
};
use keld_env::os::OsRuntime;
use keld_types::{GroupId, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};
use serde_json::{Map, Value, json};

use crate::http::{Connection, get};
use crate::server_process::now;

/// Topics that are created with one request.
const TOPICS_PER_REQUEST: u32 = 500;

/// The number of test topics that are given records and are read by consumer groups.
const READ: u32 = 200;

/// The number of loads per page. The slowest is reported.
const LOADS_PER_PAGE: usize = 3;

const TIMEOUT: Duration = Duration::from_mins(3);

/// A web console page: its name, the API calls that must complete before it is usable, and the API
/// calls that it makes afterwards.
type Page = (&'static str, &'static [&'static str], &'static [&'static str]);

/// The web console pages whose content grows with the cluster, with the API calls that each makes.
/// In a call, `{topics}` and `{groups}` expand to the names that the preceding list call returned.
const PAGES: [Page; 9] = [
    ("overview", &["health"], &["usage?over=0&sort=-records&limit=6"]),
    (
        "topics",
        &["topics?sort=topic&limit=50"],
        &["partitions?limit=1000000{topics}", "usage?over=0&limit=50{topics}"],
    ),
    ("sizes", &["usage?over=0&sort=-bytes&limit=50"], &["partitions?limit=1000000{topics}"]),
    ("topic", &["usage?topic=topic-00007&over=0", "partitions?topic=topic-00007&limit=200"], &[]),
    ("readers", &["usage?topic=topic-00007&over=0", "readers?topic=topic-00007"], &[]),
    ("groups", &["groups?sort=group&limit=50"], &["groups?lag=true&watch=0&limit=50{groups}"]),
    ("group", &["group?group=group-0007&watch=0", "members?group=group-0007"], &[]),
    ("brokers", &["brokers?limit=1000", "disks?limit=10000", "quorum?limit=1000"], &[]),
    ("moves", &["moves?limit=1000"], &["plan"]),
];

#[derive(Args, Debug)]
pub(crate) struct Arguments {
    bootstrap: String,
    /// The node's HTTP address
    http: SocketAddr,
    #[arg(long, default_value_t = 10_000)]
    topics: u32,
    #[arg(long, default_value_t = 4)]
    partitions: i32,
    #[arg(long, default_value_t = 1_000)]
    groups: u32,
    /// Skip creating the topics and groups
    #[arg(long)]
    filled: bool,
}

/// Runs the web console benchmark: fills the node with test data unless it is already filled, loads
/// every console page and prints the results.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if !arguments.filled {
        fill(arguments)?;
    }
    let mut visitor = BrowserSession::enter(arguments.http)?;
    let mut figures = Map::new();
    let (mut slowest, mut largest) = (0.0_f64, 0);
    for (name, first, rest) in PAGES {
        let (mut usable, mut whole) = (0.0_f64, 0.0_f64);
        for _ in 0..LOADS_PER_PAGE {
            let began = now();
            let mut bytes = 0;
            for call in first {
                bytes += visitor.look(call)?;
            }
            usable = usable.max(began.elapsed().as_secs_f64());
            for call in rest {
                bytes += visitor.look(call)?;
            }
            whole = whole.max(began.elapsed().as_secs_f64());
            largest = largest.max(bytes);
        }
        eprintln!("{name:<9} usable {:.0} ms, whole {:.0} ms", usable * 1e3, whole * 1e3);
        slowest = slowest.max(usable);
        figures.insert(format!("{name}_ms"), json!(usable * 1e3));
        figures.insert(format!("{name}_whole_ms"), json!(whole * 1e3));
    }
    figures.insert("page_ms".to_owned(), json!(slowest * 1e3));
    figures.insert("page_kb".to_owned(), json!(f64::from(u32::try_from(largest)?) / 1e3));
    println!("{}", Value::from(figures));
    Ok(())
}

/// Simulates a browser's API calls.
pub(crate) struct BrowserSession {
    address: SocketAddr,
    connection: Connection,
    token: String,
    /// The names, such as topics and groups, that the latest list calls returned. They replace
    /// placeholders in the paths of later API calls.
    names: BTreeMap<&'static str, String>,
}

impl BrowserSession {
    pub(crate) fn enter(address: SocketAddr) -> anyhow::Result<Self> {
        let connection = Connection::open(address)?;
        let mut visitor =
            Self { address, connection, token: String::new(), names: BTreeMap::new() };
        let session = visitor.ask("session")?.0;
        let token = session["token"]
            .as_str()
            .context("no session token: the console may require a login")?;
        token.clone_into(&mut visitor.token);
        Ok(visitor)
    }

    /// Requests the web console API path `call`, and returns the response size in bytes.
    pub(crate) fn look(&mut self, call: &str) -> anyhow::Result<usize> {
        let mut call = call.to_owned();
        for (place, names) in &self.names {
            call = call.replace(place, names);
        }
        let (answer, length) = self.ask(&call)?;
        for (place, column) in [("{topics}", "topic"), ("{groups}", "group")] {
            let rows = answer["answer"].as_array().into_iter().flatten();
            let names: Vec<&str> = rows.filter_map(|row| row[column].as_str()).collect();
            if names.len() > 1 {
                let names = names.iter().map(|name| format!("&{column}={name}"));
                self.names.insert(place, names.collect());
            }
        }
        Ok(length)
    }

    /// Searches a whole topic for `text` and passes each `records` event to `told` as it arrives.
    pub(crate) fn search(
        &self,
        topic: &str,
        text: &str,
        mut told: impl FnMut(&Value),
    ) -> anyhow::Result<()> {
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let head = format!("x-keld-token: {}\r\nconnection: close\r\n", self.token);
        stream.write_all(&get(
            &format!("/console/api/records?topic={topic}&find={text}&count=1000"),
            &head,
        ))?;
        // Each event is one HTTP chunk, so chunk-size lines appear only between events.
        let mut event = String::new();
        for line in BufReader::new(stream).lines() {
            match line?.split_once(": ") {
                Some(("event", name)) => name.clone_into(&mut event),
                Some(("data", data)) if event == "records" => told(&serde_json::from_str(data)?),
                Some(("data", data)) => ensure!(event != "trouble", "{data}"),
                _ => {}
            }
        }
        ensure!(event == "end", "the search did not finish");
        Ok(())
    }

    fn ask(&mut self, call: &str) -> anyhow::Result<(Value, usize)> {
        let token = format!("x-keld-token: {}\r\n", self.token);
        self.connection.send(&get(&format!("/console/api/{call}"), &token))?;
        let answer = self.connection.answer()?;
        let text = String::from_utf8_lossy(answer.body);
        ensure!(answer.status == 200, "{call}: {} {text}", answer.status);
        Ok((serde_json::from_str(&text)?, text.len()))
    }
}

fn fill(arguments: &Arguments) -> anyhow::Result<()> {
    let runtime = OsRuntime::start(1, 1)?;
    let env = runtime.env();
    let mut config = ClientConfig::new(parse_addresses(&arguments.bootstrap)?);
    (config.api_timeout, config.request_timeout) = (TIMEOUT, TIMEOUT);
    let (topics, partitions, groups) = (arguments.topics, arguments.partitions, arguments.groups);
    let filled = runtime.block_on(async move {
        let client = Client::connect(env, config).await?;
        let admin = Admin::new(client.clone());
        let name = |number: u32| TopicName::new(format!("topic-{number:05}"));
        for from in (0..topics).step_by(usize::try_from(TOPICS_PER_REQUEST)?) {
            let wanted = (from..topics.min(from + TOPICS_PER_REQUEST))
                .map(|number| NewTopic::new(name(number)).with_partitions(partitions));
            for made in admin.create_topics(&wanted.collect::<Vec<_>>(), false).await?.into_values()
            {
                made?;
            }
        }
        let read = READ.min(topics);
        let producer = Producer::new(&client, ProducerConfig::default())?;
        for number in 0..read * 10 {
            let partition = i32::try_from(number / read)? % partitions;
            let record = ProducerRecord {
                partition: Some(PartitionIndex::new(partition)),
                ..ProducerRecord::new(name(number % read), format!("record {number}"))
            };
            producer.send(record).await?;
        }
        producer.close(TIMEOUT).await?;
        for number in 0..groups {
            let offset = GroupOffset {
                offset: Offset::new(1),
                leader_epoch: LeaderEpoch::NONE,
                metadata: String::new(),
            };
            let partition =
                |index| TopicPartition::new(name(number % read.max(1)), PartitionIndex::new(index));
            let offsets = (0..partitions).map(|index| (partition(index), offset.clone()));
            let group = GroupId::new(format!("group-{number:04}"));
            for done in admin.alter_group_offsets(&group, &offsets.collect()).await?.into_values() {
                done?;
            }
        }
        anyhow::Ok(())
    });
    filled.context("it panicked")?
}
