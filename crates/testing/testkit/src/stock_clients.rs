//! Stock Kafka clients, each controlled through its driver program in `tests/`.

use crate::client_driver::Driver;
use crate::setup;
use anyhow::Result;
use serde_json::json;
use std::path::Path;
use std::process::Command;

/// The names of Kafka's compression codecs, as the test programs that wrap third-party clients
/// expect them.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// A third-party Kafka client library.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Client {
    /// The Java client, `kafka-clients` 4.4.0.
    Java,
    /// The older Java client, `kafka-clients` 3.9.
    JavaOlder,
    /// librdkafka through `confluent-kafka` for Python.
    ConfluentPython,
    /// The `kafka-python` client for Python.
    KafkaPython,
    /// The `aiokafka` client for Python.
    Aiokafka,
    /// The `franz-go` client for Go.
    FranzGo,
    /// The `sarama` client for Go.
    Sarama,
    /// The `kafkajs` client for Node.js.
    KafkaJs,
    /// The `@platformatic/kafka` client for Node.js.
    Platformatic,
    /// librdkafka through the crate `rdkafka`.
    Rdkafka,
}

impl Client {
    /// All third-party Kafka client libraries that the tests use.
    pub const ALL: [Self; 10] = [
        Self::Java,
        Self::JavaOlder,
        Self::ConfluentPython,
        Self::KafkaPython,
        Self::Aiokafka,
        Self::FranzGo,
        Self::Sarama,
        Self::KafkaJs,
        Self::Platformatic,
        Self::Rdkafka,
    ];

    /// The client library's short name, for test output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Java => "java",
            Self::JavaOlder => "java-3.9",
            Self::ConfluentPython => "confluent-kafka",
            Self::KafkaPython => "kafka-python",
            Self::Aiokafka => "aiokafka",
            Self::FranzGo => "franz-go",
            Self::Sarama => "sarama",
            Self::KafkaJs => "kafkajs",
            Self::Platformatic => "platformatic",
            Self::Rdkafka => "rdkafka",
        }
    }

    /// Starts the test program that wraps this client library, and connects it to `bootstrap`.
    pub fn start(self, bootstrap: &str) -> Result<Driver> {
        let mut driver = self.start_unconnected()?;
        driver.try_call("connect", json!({ "bootstrap": bootstrap }))?;
        Ok(driver)
    }

    /// Starts the test program that wraps this client library, without connecting it to a broker.
    pub fn start_unconnected(self) -> Result<Driver> {
        let command = match self {
            Self::Java => newest_java(&setup::java_driver()?, "Driver")?,
            Self::JavaOlder => {
                java(&setup::older_kafka_jars()?, &setup::older_java_driver()?, "Driver")
            }
            Self::ConfluentPython => python("confluent_driver.py")?,
            Self::KafkaPython => python("kafka_python_driver.py")?,
            Self::Aiokafka => python("aiokafka_driver.py")?,
            Self::FranzGo => Command::new(setup::go_drivers()?.join("franz")),
            Self::Sarama => Command::new(setup::go_drivers()?.join("sarama")),
            Self::KafkaJs => node("kafkajs_driver.js")?,
            Self::Platformatic => node("platformatic_driver.js")?,
            Self::Rdkafka => Command::new(setup::rust_driver()?),
        };
        Driver::start(self.name(), command)
    }
}

/// A serializer library that uses a schema registry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Serializer {
    /// The Schema Registry serializers of `confluent-kafka` for Python.
    ConfluentPython,
    /// The Schema Registry package of `franz-go` for Go (`franz-go/pkg/sr`).
    FranzGo,
    /// The `@kafkajs/confluent-schema-registry` library for Node.js.
    KafkaJs,
    /// Apicurio's Java serializers, using Confluent's wire format.
    Apicurio,
    /// Apache Avro for Java, with the schema ID written before each serialized value.
    Avro,
}

impl Serializer {
    /// All Schema Registry serializer libraries that the tests use.
    pub const ALL: [Self; 5] =
        [Self::ConfluentPython, Self::FranzGo, Self::KafkaJs, Self::Apicurio, Self::Avro];

    /// Whether the library supports `format`: `avro`, `json` or `protobuf`.
    pub fn has(self, format: &str) -> bool {
        format == "avro" || self != Self::Avro
    }

    /// Starts the test program that wraps this serializer library, and points it at the Schema
    /// Registry at `registry`.
    pub fn start(self, registry: &str) -> Result<Driver> {
        let (name, command) = match self {
            Self::ConfluentPython => ("confluent-kafka schemas", python("schemas_driver.py")?),
            Self::FranzGo => {
                ("franz-go schemas", Command::new(setup::go_drivers()?.join("schemas")))
            }
            Self::KafkaJs => ("kafkajs schemas", node("schemas_driver.js")?),
            Self::Apicurio => ("apicurio", java_schemas(&[])?),
            Self::Avro => ("avro", java_schemas(&["plain"])?),
        };
        let mut driver = Driver::start(name, command)?;
        driver.try_call("connect", json!({ "registry": registry }))?;
        Ok(driver)
    }
}

/// Starts the test program that wraps Kafka's share consumer, and connects it to `bootstrap`.
pub fn start_share_driver(bootstrap: &str) -> Result<Driver> {
    let command = newest_java(&setup::java_share_driver()?, "ShareDriver")?;
    let mut driver = Driver::start("share consumers", command)?;
    driver.try_call("connect", json!({ "bootstrap": bootstrap }))?;
    Ok(driver)
}

/// Starts the exactly-once application of `client`, without connecting it to a broker.
pub fn start_exactly_once(client: Client) -> Result<Driver> {
    let command = if client == Client::Java {
        newest_java(&setup::java_exactly_once()?, "ExactlyOnce")?
    } else {
        anyhow::ensure!(client == Client::ConfluentPython, "{} has none", client.name());
        python("exactly_once.py")?
    };
    Driver::start(client.name(), command)
}

/// Starts the test program that controls a Chromium browser, and opens `url`.
/// `tests/js/browser_driver.js` lists its commands.
pub fn start_browser(url: &str) -> Result<Driver> {
    let chromium = setup::chromium()?;
    let mut driver = Driver::start("chromium", node("browser_driver.js")?)?;
    driver.try_call("open", json!({ "executable": chromium, "url": url }))?;
    Ok(driver)
}

fn java_schemas(arguments: &[&str]) -> Result<Command> {
    let (jars, classes) = (setup::avro_jars()?, setup::java_schemas_driver()?);
    let mut command = java(&jars, &classes, "SchemasDriver");
    command.args(arguments);
    Ok(command)
}

fn java(jars: &Path, classes: &Path, program: &str) -> Command {
    let class_path = format!("{}:{}", classes.display(), jars.join("*").display());
    let mut command = crate::jvm::java(256, class_path);
    command.arg(program);
    command
}

fn newest_java(classes: &Path, program: &str) -> Result<Command> {
    let mut command = crate::jvm::java_with_kafka(256, &[classes])?;
    command.arg(program);
    Ok(command)
}

fn python(program: &str) -> Result<Command> {
    let mut command = Command::new(setup::python()?);
    command.arg("-u").arg(setup::tests_directory().join("python").join(program));
    Ok(command)
}

fn node(program: &str) -> Result<Command> {
    let modules = setup::node_modules()?;
    let mut command = Command::new("node");
    command.arg(modules.join("..").join(program));
    Ok(command)
}
