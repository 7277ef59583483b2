//! The core of the differential tests: sends each request to a Kafka broker and a Keld broker, and
//! compares the responses.

use super::flatten_response::flatten;
use super::known_differences::{self, KnownDifference};
use bytes::Bytes;
use keld_testkit::{Broker, CLUSTER_ID, Connection, Layout, NodeOptions, TestNode, free_port};
use keld_types::Uuid;
use keld_wire::{ApiKey, Request, Response, Str, encode_request, parse_response};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::time::Duration;

/// The names of response fields whose values depend on the machine or the clock. The test compares
/// only whether Kafka and Keld both set them, not their values.
const SIGN_ONLY: [&str; 12] = [
    "total_bytes",
    "usable_bytes",
    "finalized_features_epoch",
    "last_fetch_timestamp",
    "last_caught_up_timestamp",
    "broker_epoch",
    "client_instance_id",
    "replica_directory_id",
    "controller_high_watermark",
    "log_append_time_ms",
    "session_id",
    "transaction_start_time_ms",
];

/// The requests whose response can come before the broker has applied their change.
const METADATA_CHANGES: [ApiKey; 10] = [
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::CreatePartitions,
    ApiKey::AlterConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterUserScramCredentials,
    ApiKey::AlterPartitionReassignments,
];

/// How long to wait for a response before the request counts as unanswered, as happens when Kafka
/// receives null records.
const SILENCE: Duration = Duration::from_secs(8);

/// One of the two brokers being compared, Kafka or Keld, with the IDs and values that it generated.
pub(crate) struct Side {
    pub(crate) node: TestNode,
    connection: Option<Connection>,
    /// The local IP address from which the test connects to the broker.
    host: Ipv4Addr,
    correlation_id: i32,
    /// Whether the controller may have made a change that the broker has yet to apply.
    has_changed_metadata: bool,
    /// The port of the SASL listener, if there is one.
    login_port: u16,
    uuids: BTreeMap<String, Uuid>,
    texts: BTreeMap<String, Str>,
    numbers: BTreeMap<String, i64>,
}

/// A Kafka protocol request and the API version with which to send it.
pub(crate) type Step = (Request, i16);
/// A scripted client: a closure that builds the next request from the previous response, or returns
/// `None` when it is done.
pub(crate) type ScriptedClient = Box<dyn FnMut(Option<&Response>) -> Option<Step>>;

/// How a broker reacted to a test request: it responded, closed the connection or stayed silent.
#[derive(PartialEq, Debug)]
enum Outcome {
    Answer(BTreeMap<String, String>),
    Closed,
    Silent,
}

impl Side {
    fn start(broker: Broker, properties: &[(&str, &str)], layout: Layout) -> Self {
        // A dedicated controller's own defaults must not reach the broker's clients.
        let controller_properties = [("num.partitions", "7"), ("num.io.threads", "64")];
        let controller_properties =
            controller_properties.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let options = NodeOptions { layout, controller_properties, ..NodeOptions::default() };
        let options =
            properties.iter().fold(options, |options, (key, value)| options.with(key, value));
        let options = options
            .with("auto.create.topics.enable", "true")
            .with("num.partitions", "2")
            .with("offsets.topic.num.partitions", "10")
            .with("group.consumer.assignment.interval.ms", "0")
            .with("group.share.assignment.interval.ms", "0")
            .with("group.streams.assignment.interval.ms", "0")
            .with("group.streams.initial.rebalance.delay.ms", "0")
            // Delay retention so that old records survive the whole script.
            .with("log.initial.task.delay.ms", "3600000")
            .with("log.segment.delete.delay.ms", "600000");
        let has_logins = properties.iter().any(|(name, _)| name.starts_with("listener.name.login"));
        let (node, login_port) = if has_logins {
            with_logins(broker, options)
        } else {
            let node = TestNode::started(broker, options);
            (node.unwrap_or_else(|error| panic!("start {broker:?}: {error:#}")), 0)
        };
        Self {
            node,
            connection: None,
            host: Ipv4Addr::LOCALHOST,
            correlation_id: 0,
            has_changed_metadata: false,
            login_port,
            uuids: BTreeMap::new(),
            texts: BTreeMap::new(),
            numbers: BTreeMap::new(),
        }
    }

    /// Stores a broker-generated ID under `name`. When Kafka's and Keld's responses are compared,
    /// `name` replaces the ID.
    pub(crate) fn keep_uuid(&mut self, name: &str, value: Uuid) {
        self.uuids.insert(name.to_owned(), value);
    }

    /// Stores a broker-generated string under `name`, for use in later requests.
    pub(crate) fn keep_text(&mut self, name: &str, value: &Str) {
        self.texts.insert(name.to_owned(), value.clone());
    }

    /// Stores a broker-generated number under `name`, for use in later requests. Unlike IDs,
    /// numbers are compared between Kafka and Keld as they are.
    pub(crate) fn keep_number(&mut self, name: &str, value: impl Into<i64>) {
        self.numbers.insert(name.to_owned(), value.into());
    }

    pub(crate) fn uuid(&self, name: &str) -> Uuid {
        self.uuids.get(name).copied().unwrap_or_default()
    }

    pub(crate) fn text(&self, name: &str) -> Str {
        self.texts.get(name).cloned().unwrap_or_default()
    }

    pub(crate) fn number(&self, name: &str) -> i64 {
        self.numbers.get(name).copied().unwrap_or(-1)
    }

    fn connection(&mut self) -> &mut Connection {
        let (bootstrap, host) = (self.node.bootstrap(), self.host);
        self.connection.get_or_insert_with(|| {
            let mut connection = Connection::open_from(host, &bootstrap)
                .unwrap_or_else(|error| panic!("connect: {error}"));
            connection.read_timeout(SILENCE).expect("a time limit");
            connection
        })
    }

    /// Sends a request and reads its response.
    fn ask(&mut self, request: &Request, version: i16) -> Result<Response, Outcome> {
        // For Kafka, waiting before each of thousands of requests would take too long.
        if std::mem::take(&mut self.has_changed_metadata) || self.node.broker() == Broker::Keld {
            self.node.await_metadata();
        }
        self.ask_now(request, version)
    }

    /// Like [`ask`](Self::ask), without waiting for the broker to catch up with its controller.
    fn ask_now(&mut self, request: &Request, version: i16) -> Result<Response, Outcome> {
        self.has_changed_metadata |= METADATA_CHANGES.contains(&request.api_key());
        self.correlation_id += 1;
        let id = self.correlation_id;
        let frame = encode_request(id, Some(Str::from("differential")), request, version)
            .unwrap_or_else(|error| panic!("encode {:?} v{version}: {error}", request.api_key()))
            .to_bytes()
            .expect("no files in requests");
        let answer = {
            let connection = self.connection();
            connection.send_raw(&frame).and_then(|()| connection.receive())
        };
        match answer {
            Ok(bytes) => {
                let key = request.api_key();
                match parse_response(Bytes::from(bytes.clone()), key, version) {
                    Ok((got, response, 0)) if got == id => Ok(response),
                    other => panic!("{key:?} v{version}: {other:?} in {}", hex::encode(&bytes)),
                }
            }
            Err(error) => {
                self.connection = None;
                Err(outcome_of(&error))
            }
        }
    }

    /// Repeats a request until its response satisfies `ready`.
    pub(crate) fn until<R: Into<Request>>(
        &mut self,
        name: &str,
        version: i16,
        build: impl Fn(&Self) -> R,
        ready: impl Fn(&mut Self, &Response) -> bool,
    ) {
        keld_testkit::eventually(name, || {
            let request = build(self).into();
            match self.ask(&request, version) {
                Ok(response) if ready(self, &response) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }

    /// Sends raw `bytes` to the broker on a new connection, and returns how the broker reacted.
    /// With `finish`, it closes the write half after sending.
    fn raw(&self, bytes: &[u8], finish: bool) -> Outcome {
        let mut connection = Connection::open(&self.node.bootstrap())
            .unwrap_or_else(|error| panic!("connect: {error}"));
        if connection.send_raw(bytes).is_err() {
            return Outcome::Closed;
        }
        if finish && connection.finish().is_err() {
            return Outcome::Closed;
        }
        match connection.receive() {
            Ok(answer) => {
                let port = hex::encode(i32::from(self.node.port()).to_be_bytes());
                let bytes = hex::encode(&answer).replace(&port, "<port>");
                Outcome::Answer(BTreeMap::from([("bytes".to_owned(), bytes)]))
            }
            Err(error) => outcome_of(&error),
        }
    }

    /// Runs the scripted client `talk` on a new connection to the SASL listener, until the script
    /// ends or the broker closes the connection.
    fn converse(&self, mut talk: ScriptedClient) -> Vec<(String, Outcome)> {
        let address = format!("127.0.0.1:{}", self.login_port);
        let mut connection =
            Connection::open(&address).unwrap_or_else(|error| panic!("connect: {error}"));
        connection.read_timeout(SILENCE).expect("a time limit");
        let (mut answer, mut outcomes) = (None, Vec::new());
        while let Some((request, version)) = talk(answer.as_ref()) {
            let key = request.api_key();
            let frame = encode_request(7, None, &request, version).expect("encodes").to_bytes();
            let sent = connection.send_raw(&frame.expect("no files in requests"));
            let got = sent.and_then(|()| connection.receive());
            let label = format!("{key:?} v{version}");
            match got.map(|bytes| parse_response(Bytes::from(bytes), key, version)) {
                Ok(Ok((7, response, 0))) => {
                    outcomes.push((label, Outcome::Answer(self.fields(&response))));
                    answer = Some(response);
                }
                Ok(other) => panic!("{label}: {other:?}"),
                // Kafka closes some of these connections and ignores others.
                Err(_) => {
                    outcomes.push((label, Outcome::Closed));
                    break;
                }
            }
        }
        outcomes
    }

    /// Flattens a response into a map of its fields. Values that the broker generated, such as IDs,
    /// are replaced by symbolic names so that Kafka and Keld can be compared.
    fn fields(&self, response: &Response) -> BTreeMap<String, String> {
        let mut debug = format!("{response:#?}");
        for (name, value) in &self.texts {
            if value.len() > 3 {
                debug = debug.replace(value.as_str(), &format!("<{name}>"));
            }
        }
        for (name, value) in &self.uuids {
            if !value.is_zero() {
                debug = debug.replace(&value.to_string(), &format!("<{name}>"));
            }
        }
        debug = debug.replace(&self.node.directory().display().to_string(), "<directory>");
        debug = debug.replace(&self.node.bootstrap(), "<bootstrap>");
        debug = debug.replace(&self.node.controller(), "<controller>");
        let port = self.node.port().to_string();
        let controller = self.node.controller();
        let controller_port = controller.rsplit(':').next().unwrap_or_default();
        let of_metadata_log = matches!(response, Response::DescribeQuorum(_));
        let mut fields = flatten(&debug);
        for (path, value) in &mut fields {
            let name = path.rsplit('.').next().unwrap_or_default();
            // The two metadata logs encode the same changes in different records.
            let sign_only = SIGN_ONLY.contains(&name)
                || of_metadata_log
                    && ["log_end_offset", "high_watermark", "leader_epoch"].contains(&name);
            *value = without_clock(value);
            if name == "port" && *value == port {
                *value = "<port>".to_owned();
            } else if name == "port" && *value == controller_port {
                *value = "<controller port>".to_owned();
            } else if name == "subscription_id" {
                *value = "<any>".to_owned();
            } else if sign_only {
                let unset =
                    value.starts_with('-') || value == "0" || value == "AAAAAAAAAAAAAAAAAAAAAA";
                *value = if unset { "<unset>" } else { "<set>" }.to_owned();
            }
        }
        fields
    }
}

/// Starts a node with additional SASL and TLS listeners, and returns it with the SASL port.
fn with_logins(broker: Broker, options: NodeOptions) -> (TestNode, u16) {
    let fail = |error| -> ! { panic!("start {broker:?}: {error:#}") };
    let mut node = TestNode::prepared(broker, options).unwrap_or_else(|error| fail(error));
    let port = free_port().expect("a port");
    let tls = free_port().expect("a port");
    let clients =
        format!("PLAINTEXT://{},LOGIN://127.0.0.1:{port},TLS://127.0.0.1:{tls}", node.bootstrap());
    let certs = node.directory().join("certs").display().to_string();
    crate::security::certify(&certs, &[]);
    let all = format!("{clients},CONTROLLER://{}", node.controller());
    for (name, value) in [
        ("listeners", &*all),
        ("advertised.listeners", &clients),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT,TLS:SSL",
        ),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &format!("{certs}/node.pem")),
    ] {
        node.set_property(name, value).expect("written");
    }
    let user = |hash| format!("SCRAM-SHA-{hash}=[name=anna,password=secret]");
    let formatted =
        node.format(&["-t", CLUSTER_ID, "--add-scram", &user(256), "--add-scram", &user(512)]);
    match formatted {
        Ok((status, _)) if status.success() => {}
        other => panic!("format {broker:?}: {other:?}"),
    }
    node.start().unwrap_or_else(|error| fail(error));
    (node, port)
}

/// Masks every number in `text` that looks like a current or future timestamp.
fn without_clock(text: &str) -> String {
    let mut result = String::new();
    let mut digits = String::new();
    for one in text.chars().chain(std::iter::once('\n')) {
        if one.is_ascii_digit() {
            digits.push(one);
            continue;
        }
        let now = keld_testkit::now_ms();
        let is_now = digits.parse().is_ok_and(|time: i64| (time - now).abs() < 100_000_000_000);
        result.push_str(if is_now && text.starts_with('"') { "<time>" } else { &digits });
        digits.clear();
        result.push(one);
    }
    result.pop();
    result
}

fn outcome_of(error: &std::io::Error) -> Outcome {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => Outcome::Silent,
        _ => Outcome::Closed,
    }
}

/// A Kafka broker and a Keld broker that receive the same requests, and the differences between
/// their responses so far.
pub(crate) struct Pair {
    keld: Side,
    kafka: Side,
    deliberate: Vec<KnownDifference>,
    requests: usize,
    different: usize,
    unexplained: Vec<String>,
}

/// The result of comparing Kafka's and Keld's responses to all test requests.
pub(crate) struct Report {
    pub(crate) requests: usize,
    pub(crate) unexplained: Vec<String>,
    pub(crate) unused: Vec<String>,
}

impl Pair {
    /// Starts a Kafka broker and a Keld broker with additional `properties`. `differences` lists
    /// where their responses may differ.
    ///
    /// `layouts` says whether each one's controller runs in the broker's process or in its own,
    /// first for Keld and then for Kafka. Running Kafka in one process saves two JVM starts, and is
    /// enough when the layout must make no difference to clients.
    pub(crate) fn start(
        properties: &[(&str, &str)],
        layouts: [Layout; 2],
        differences: &str,
    ) -> Self {
        Self {
            keld: Side::start(Broker::under_test(), properties, layouts[0]),
            kafka: Side::start(Broker::Kafka, properties, layouts[1]),
            deliberate: known_differences::read(differences),
            requests: 0,
            different: 0,
            unexplained: Vec::new(),
        }
    }

    /// Reconnects to both brokers from the local IP address `host`.
    pub(crate) fn come_from(&mut self, host: Ipv4Addr) {
        for side in [&mut self.keld, &mut self.kafka] {
            side.host = host;
            side.connection = None;
        }
    }

    /// How many requests have been sent to both Kafka and Keld and compared so far.
    pub(crate) fn requests(&self) -> usize {
        self.requests
    }

    /// Returns the Kafka broker and the Keld broker, to act on each in turn.
    pub(crate) fn sides(&mut self) -> [&mut Side; 2] {
        [&mut self.keld, &mut self.kafka]
    }

    /// How many response fields have differed unexpectedly between Kafka and Keld so far.
    pub(crate) fn faults(&self) -> usize {
        self.unexplained.len()
    }

    /// How many responses have differed between Kafka and Keld, including the deliberate
    /// differences.
    pub(crate) fn differences(&self) -> usize {
        self.different
    }

    /// Sends the same request to Kafka and Keld, and compares their responses.
    pub(crate) fn ask<R: Into<Request>>(
        &mut self,
        name: &str,
        version: i16,
        build: impl Fn(&Side) -> R,
    ) {
        self.ask_then(name, version, build, |_, _| ());
    }

    /// Sends a request to Kafka and Keld, and compares the responses. `keep` is called with each
    /// response, to store broker-generated values such as IDs for later requests.
    pub(crate) fn ask_then<R: Into<Request>>(
        &mut self,
        name: &str,
        version: i16,
        build: impl Fn(&Side) -> R,
        keep: impl Fn(&mut Side, &Response),
    ) {
        self.ask_patiently(name, version, build, |_| false, keep);
    }

    /// Sends a request to Kafka and Keld, retries while a response satisfies `busy`, and compares
    /// the final responses.
    pub(crate) fn ask_patiently<R: Into<Request>>(
        &mut self,
        name: &str,
        version: i16,
        build: impl Fn(&Side) -> R,
        busy: impl Fn(&Response) -> bool,
        keep: impl Fn(&mut Side, &Response),
    ) {
        self.requests += 1;
        let mut outcomes = Vec::new();
        let mut label = String::new();
        for side in self.sides() {
            outcomes.push(keld_testkit::eventually(name, || {
                let request = build(side).into();
                label = format!("{:?} v{version} {name}", request.api_key());
                match side.ask(&request, version) {
                    Ok(response) if busy(&response) => Err("it is busy"),
                    Ok(response) => {
                        keep(side, &response);
                        Ok(Outcome::Answer(side.fields(&response)))
                    }
                    Err(outcome) => Ok(outcome),
                }
            }));
        }
        self.compare(&label, [&outcomes[0], &outcomes[1]]);
    }

    /// Repeats a request on both brokers until the responses satisfy `ready`, then compares them.
    pub(crate) fn ask_until<R: Into<Request>>(
        &mut self,
        name: &str,
        version: i16,
        build: impl Fn(&Side) -> R,
        ready: impl Fn(&mut Side, &Response) -> bool,
    ) {
        for side in self.sides() {
            side.until(name, version, &build, &ready);
        }
        self.ask(name, version, build);
    }

    /// Sends `first` and, as soon as it is answered, `second`, to each broker in turn. Compares the
    /// responses to `second`.
    pub(crate) fn ask_after<First: Into<Request>, Second: Into<Request>>(
        &mut self,
        name: &str,
        version: i16,
        first: impl Fn(&Side) -> First,
        second: impl Fn(&Side) -> Second,
    ) {
        self.requests += 1;
        let label = format!("{:?} v{version} {name}", second(&self.keld).into().api_key());
        let outcomes = self.sides().map(|side| {
            let (first, second) = (first(side).into(), second(side).into());
            match side.ask(&first, version).and_then(|_| side.ask_now(&second, version)) {
                Ok(response) => Outcome::Answer(side.fields(&response)),
                Err(outcome) => outcome,
            }
        });
        self.compare(&label, [&outcomes[0], &outcomes[1]]);
    }

    /// Sends Kafka and Keld a request that gets no response. The connections must stay usable
    /// afterwards.
    pub(crate) fn tell<R: Into<Request>>(&mut self, version: i16, build: impl Fn(&Side) -> R) {
        self.requests += 1;
        for side in [&mut self.keld, &mut self.kafka] {
            side.correlation_id += 1;
            let frame = encode_request(side.correlation_id, None, &build(side).into(), version)
                .unwrap_or_else(|error| panic!("encode: {error}"))
                .to_bytes()
                .expect("no files in requests");
            side.connection().send_raw(&frame).expect("send");
        }
    }

    /// Runs the same scripted client against the SASL listeners of Kafka and Keld, and compares
    /// each response.
    pub(crate) fn converse(&mut self, name: &str, talk: impl Fn() -> ScriptedClient) {
        let [ours, theirs] = [self.keld.converse(talk()), self.kafka.converse(talk())];
        for ((label, one), (_, other)) in ours.iter().zip(&theirs) {
            self.requests += 1;
            self.compare(&format!("{label} {name}"), [one, other]);
        }
    }

    /// Sends raw `bytes` to Kafka and Keld on new connections, and compares how they react. A valid
    /// request must succeed afterwards. With `finish`, the write half is closed after sending.
    pub(crate) fn raw(&mut self, name: &str, bytes: &[u8], finish: bool) {
        self.requests += 1;
        let label = format!("raw {name}");
        let outcomes = [self.keld.raw(bytes, finish), self.kafka.raw(bytes, finish)];
        self.compare(&label, [&outcomes[0], &outcomes[1]]);
        for side in [&self.keld, &self.kafka] {
            let valid =
                Connection::open(&side.node.bootstrap()).and_then(|mut open| open.answers());
            valid
                .unwrap_or_else(|error| panic!("after {label}: {:?}: {error}", side.node.broker()));
        }
    }

    fn compare(&mut self, label: &str, [keld, kafka]: [&Outcome; 2]) {
        if keld == kafka {
            return;
        }
        self.different += 1;
        let (Outcome::Answer(ours), Outcome::Answer(theirs)) = (keld, kafka) else {
            if !known_differences::covers(&mut self.deliberate, label, "<outcome>") {
                let short = |outcome: &Outcome| {
                    format!("{outcome:?}").chars().take(300).collect::<String>()
                };
                self.unexplained.push(format!(
                    "{label}: keld {}, kafka {}",
                    short(keld),
                    short(kafka)
                ));
            }
            return;
        };
        let mut paths: Vec<&String> = ours.keys().chain(theirs.keys()).collect();
        paths.sort();
        paths.dedup();
        for path in paths {
            let (one, two) = (ours.get(path), theirs.get(path));
            if one == two || known_differences::covers(&mut self.deliberate, label, path) {
                continue;
            }
            let show = |value: Option<&String>| {
                value.map_or("absent", String::as_str).chars().take(160).collect::<String>()
            };
            self.unexplained.push(format!(
                "{label}: {path}: keld {}, kafka {}",
                show(one),
                show(two)
            ));
        }
    }

    /// Stops the Kafka and Keld brokers, and returns the report of the differences between their
    /// responses.
    pub(crate) fn finish(self) -> Report {
        Report {
            requests: self.requests,
            unexplained: self.unexplained,
            unused: known_differences::unused(&self.deliberate),
        }
    }
}

/// Every version of an API.
pub(crate) fn versions(api_key: ApiKey) -> std::ops::RangeInclusive<i16> {
    let versions = api_key.versions();
    versions.min..=versions.max
}
