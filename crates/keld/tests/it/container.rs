//! Runs `keld container` with the environments of typical Compose files for the Apache Kafka,
//! Confluent and Bitnami images. Each must serve a consumer group, or be refused with the cause.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::{KELD, text};

/// The time limit in seconds for a client command, or for a node that is expected to refuse to
/// start.
const TIMEOUT_SECONDS: &str = "90";

/// A test case that describes the environment of one or more containers.
///
/// Environment variables are `NAME=VALUE` words, in which `~` stands for a space. A later variable
/// replaces an earlier one. Each name gets the image's prefix, unless it starts with `!`.
///
/// In values and files, `{dir}` is the working directory and `{0}` to `{3}` are consecutive free
/// ports. Clients connect to `{1}`.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    prefix: &'static str,
    /// The environment variables of each container, as a list of strings of `NAME=VALUE` words.
    nodes: &'static [&'static [&'static str]],
    /// The files to create before the containers start, as path and content.
    files: &'static [(&'static str, &'static str)],
    /// The content of the properties file with which the test's Kafka client connects.
    client: &'static str,
}

const APACHE: Case = Case { name: "", prefix: "KAFKA_", nodes: &[], files: &[], client: "" };
const BITNAMI: Case = Case { prefix: "KAFKA_CFG_", ..APACHE };

const COMBINED: &str = "NODE_ID=1 PROCESS_ROLES=broker,controller \
    CONTROLLER_LISTENER_NAMES=CONTROLLER \
    LISTENERS=PLAINTEXT://127.0.0.1:{1},CONTROLLER://127.0.0.1:{2}";
const STATIC: &str = "CONTROLLER_QUORUM_VOTERS=1@127.0.0.1:{2}";
const DYNAMIC: &str = "CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=127.0.0.1:{2}";
const ONE_REPLICA: &str = "OFFSETS_TOPIC_REPLICATION_FACTOR=1";
const CONTROLLER: &str = "NODE_ID=1 PROCESS_ROLES=controller CONTROLLER_LISTENER_NAMES=CONTROLLER \
    LISTENERS=CONTROLLER://127.0.0.1:{2} ADVERTISED_LISTENERS=";
const BROKER: &str = "NODE_ID=2 PROCESS_ROLES=broker CONTROLLER_LISTENER_NAMES=CONTROLLER \
    LISTENERS=PLAINTEXT://127.0.0.1:{1}";
const ZOOKEEPER: &str = "BROKER_ID=1 ZOOKEEPER_CONNECT=zookeeper:2181 \
    ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{1}";
const TWO_LISTENERS: &str = "INTER_BROKER_LISTENER_NAME=INTERNAL \
    LISTENERS=INTERNAL://127.0.0.1:{0},CLIENT://127.0.0.1:{1},CONTROLLER://127.0.0.1:{2}";
const SASL: &str =
    "LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:PLAINTEXT,CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
const TLS: &str = "LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:PLAINTEXT,CLIENT:SSL,CONTROLLER:PLAINTEXT \
    SSL_KEYSTORE_FILENAME={dir}/certs/node.pem SSL_TRUSTSTORE_FILENAME={dir}/certs/ca.pem";
const USERS: &str = "!KAFKA_CLIENT_USERS=anna !KAFKA_CLIENT_PASSWORDS=secret";

const PLAIN_CLIENT: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
    sasl.jaas.config=PlainLoginModule required username=anna password=secret;";
const SCRAM_CLIENT: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n\
    sasl.jaas.config=ScramLoginModule required username=anna password=secret;";
const TLS_CLIENT: &str = "security.protocol=SSL\nssl.truststore.location=certs/ca.pem\n\
    ssl.keystore.location=certs/anna.pem";

const KRAFT_VOLUME: &[(&str, &str)] =
    &[("data-0/meta.properties", "version=1\nnode.id=1\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg")];
const ZOOKEEPER_VOLUME: &[(&str, &str)] = &[
    ("data-0/meta.properties", "version=0\nbroker.id=1001\ncluster.id=MkU3OEVBNTcwNTJENDM2Qg"),
    ("data-0/orders-0/00000000000000000000.log", ""),
];

#[rustfmt::skip]
const SERVING: &[Case] = &[
    Case { name: "only advertised listeners",
        nodes: &[&["ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{1}"]], ..APACHE },
    Case { name: "empty variables from unset Compose defaults",
        nodes: &[&["ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{1} LISTENERS="]], ..APACHE },
    Case { name: "one node with JVM settings",
        nodes: &[&[COMBINED, STATIC, ONE_REPLICA, "!CLUSTER_ID=4L6g3nShT-eMCtK--X86sw \
            HEAP_OPTS=-Xmx1g~-Xms1g JMX_PORT=9101 CONFLUENT_SUPPORT_METRICS_ENABLE=false"]],
        ..APACHE },
    Case { name: "internal and external listeners",
        nodes: &[&[COMBINED, STATIC, ONE_REPLICA, TWO_LISTENERS,
            "LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT"]],
        ..APACHE },
    Case { name: "a dedicated controller",
        nodes: &[&[CONTROLLER, STATIC], &[BROKER, STATIC, ONE_REPLICA]], ..APACHE },
    Case { name: "a standalone dynamic quorum",
        nodes: &[&[COMBINED, DYNAMIC, ONE_REPLICA, "!STORAGE_FORMAT_ARGS=--standalone"]], ..APACHE },
    Case { name: "a ZooKeeper-era file for one broker",
        nodes: &[&[ZOOKEEPER, ONE_REPLICA]], ..APACHE },
    Case { name: "a JAAS file",
        nodes: &[&[COMBINED, STATIC, ONE_REPLICA, TWO_LISTENERS, SASL,
            "SASL_ENABLED_MECHANISMS=PLAIN OPTS=-Djava.security.auth.login.config={dir}/jaas.conf"]],
        files: &[("jaas.conf", "/* users */ KafkaServer { PlainLoginModule required user_anna=secret; };")],
        client: PLAIN_CLIENT, ..APACHE },
    Case { name: "an inline JAAS configuration and ACLs",
        nodes: &[&[COMBINED, STATIC, ONE_REPLICA, TWO_LISTENERS, SASL, "SASL_ENABLED_MECHANISMS=PLAIN \
            LISTENER_NAME_CLIENT_PLAIN_SASL_JAAS_CONFIG=PlainLoginModule~required~user_anna=secret; \
            AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
            SUPER_USERS=User:anna;User:ANONYMOUS"]],
        client: PLAIN_CLIENT, ..APACHE },
    Case { name: "mTLS with obsolete TLS versions listed",
        nodes: &[&[COMBINED, STATIC, ONE_REPLICA, TWO_LISTENERS, TLS,
            "SSL_CLIENT_AUTH=required LISTENER_NAME_CLIENT_SSL_ENABLED_PROTOCOLS=TLSv1.2,TLSv1.1"]],
        client: TLS_CLIENT, ..APACHE },
    Case { name: "Bitnami's shortest file",
        nodes: &[&[COMBINED, STATIC, "!ALLOW_PLAINTEXT_LISTENER=yes"]], ..BITNAMI },
    Case { name: "Bitnami with a dedicated controller",
        nodes: &[&[CONTROLLER, STATIC], &[BROKER, STATIC]], ..BITNAMI },
    Case { name: "Bitnami with initial controllers",
        nodes: &[&[COMBINED, DYNAMIC,
            "!KAFKA_INITIAL_CONTROLLERS=1@127.0.0.1:{2}:JEXY6aqzQY-32P5TStzaFg"]], ..BITNAMI },
    Case { name: "Bitnami with a volume of another cluster ID",
        nodes: &[&[COMBINED, STATIC, "!KAFKA_KRAFT_CLUSTER_ID=4L6g3nShT-eMCtK--X86sw"]],
        files: KRAFT_VOLUME, ..BITNAMI },
    Case { name: "Bitnami with SCRAM users",
        nodes: &[&[COMBINED, STATIC, TWO_LISTENERS, SASL, USERS]], client: SCRAM_CLIENT, ..BITNAMI },
    Case { name: "Bitnami with SASL on every listener",
        nodes: &[&[COMBINED, STATIC, USERS, "SASL_ENABLED_MECHANISMS=SCRAM-SHA-512 \
            LISTENERS=SASL_PLAINTEXT://127.0.0.1:{1},CONTROLLER://127.0.0.1:{2} \
            LISTENER_SECURITY_PROTOCOL_MAP=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT \
            SECURITY_INTER_BROKER_PROTOCOL=SASL_PLAINTEXT \
            SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512 SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN \
            !KAFKA_INTER_BROKER_USER=broker !KAFKA_INTER_BROKER_PASSWORD=one \
            !KAFKA_CONTROLLER_USER=controller !KAFKA_CONTROLLER_PASSWORD=two"]],
        client: SCRAM_CLIENT, ..BITNAMI },
];

/// Container environments with which a node must refuse to start, each with text that the error
/// must contain.
#[rustfmt::skip]
const REFUSED: &[(Case, &str)] = &[
    (Case { name: "a ZooKeeper-era file for several brokers", nodes: &[&[ZOOKEEPER]], ..APACHE },
        "Keld uses KRaft instead of ZooKeeper"),
    (Case { name: "a ZooKeeper-era volume", nodes: &[&[ZOOKEEPER, ONE_REPLICA]],
        files: ZOOKEEPER_VOLUME, ..APACHE },
        "was written by Kafka in ZooKeeper mode"),
    (Case { name: "a ZooKeeper-era volume under KRaft variables", nodes: &[&[COMBINED, STATIC]],
        files: ZOOKEEPER_VOLUME, ..BITNAMI },
        "was written by Kafka in ZooKeeper mode"),
    (Case { name: "a volume of another cluster",
        nodes: &[&[COMBINED, STATIC, "!CLUSTER_ID=4L6g3nShT-eMCtK--X86sw"]],
        files: KRAFT_VOLUME, ..APACHE },
        "Invalid cluster.id"),
    (Case { name: "a dynamic quorum without initial voters", nodes: &[&[COMBINED, DYNAMIC]], ..APACHE },
        "STORAGE_FORMAT_ARGS"),
    (Case { name: "a wildcard address is advertised",
        nodes: &[&[COMBINED, STATIC, "ADVERTISED_LISTENERS=PLAINTEXT://0.0.0.0:{1}"]], ..APACHE },
        "nonroutable meta-address 0.0.0.0"),
    (Case { name: "a listener without a protocol", nodes: &[&[COMBINED, STATIC, TWO_LISTENERS]], ..APACHE },
        "No security protocol defined for listener INTERNAL"),
    (Case { name: "a password file that is not mounted",
        nodes: &[&[COMBINED, STATIC, TWO_LISTENERS, TLS, "SSL_KEY_CREDENTIALS={dir}/absent"]], ..APACHE },
        "KAFKA_SSL_KEY_CREDENTIALS: cannot read"),
    (Case { name: "super users without an authorizer",
        nodes: &[&[COMBINED, STATIC, "SUPER_USERS=User:admin"]], ..APACHE },
        "has no effect without an authorizer"),
    (Case { name: "Bitnami's default passwords", nodes: &[&[COMBINED, STATIC, TWO_LISTENERS, SASL]], ..BITNAMI },
        "Keld has no default passwords"),
    (Case { name: "a node ID from a shell command",
        nodes: &[&["PROCESS_ROLES=broker,controller !KAFKA_NODE_ID_COMMAND=hostname", STATIC]], ..BITNAMI },
        "KAFKA_NODE_ID_COMMAND is not run"),
];

/// The working directory and ports of one container test case.
struct Sandbox {
    case: Case,
    directory: tempfile::TempDir,
    first_port: u16,
}

impl Sandbox {
    fn new(case: Case) -> Self {
        let directory = tempfile::tempdir().expect("temporary directory");
        let first_port = keld_env::os::free_ports(4).expect("free ports").start;
        let sandbox = Self { case, directory, first_port };
        for (path, content) in [("client.properties", case.client)].iter().chain(case.files) {
            let path = sandbox.path().join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("created");
            fs::write(path, content).expect("written");
        }
        if case.client == TLS_CLIENT {
            let created = sandbox.keld("cert --client anna").output().expect("keld runs");
            assert!(created.status.success(), "{}", text(&created.stderr));
        }
        sandbox
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn expand(&self, text: &str) -> String {
        let text = text.replace('~', " ").replace("{dir}", &self.path().display().to_string());
        (0..4).fold(text, |text, index| {
            text.replace(&format!("{{{index}}}"), &(self.first_port + index).to_string())
        })
    }

    /// A `keld` command with a time limit.
    fn keld(&self, arguments: &str) -> Command {
        let mut command = Command::new("timeout");
        command.args([TIMEOUT_SECONDS, KELD]).args(self.expand(arguments).split(' '));
        command.current_dir(self.path()).stdin(Stdio::null());
        command
    }

    /// Returns the environment variables of the test case's container number `index`.
    fn variables(&self, index: usize) -> Vec<(String, String)> {
        // These keep the test fast, and its files and ports apart from those of other tests.
        let common = format!(
            "LOG_DIRS={{dir}}/data-{index} KELD_HTTP_LISTENERS= OFFSETS_TOPIC_NUM_PARTITIONS=1 \
             GROUP_INITIAL_REBALANCE_DELAY_MS=0"
        );
        let parts = std::iter::once(&*common).chain(self.case.nodes[index].iter().copied());
        let variable = |word: &str| {
            let (name, value) = word.split_once('=').expect("NAME=VALUE");
            let prefixed = || format!("{}{name}", self.case.prefix);
            (name.strip_prefix('!').map_or_else(prefixed, str::to_owned), self.expand(value))
        };
        parts.flat_map(str::split_whitespace).map(variable).collect()
    }
}

/// A node's process, killed on drop.
struct Container(Child);

impl Drop for Container {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

fn assert_serves_a_group(case: Case) {
    let sandbox = Sandbox::new(case);
    let log_path = sandbox.path().join("nodes.log");
    let log = File::create(&log_path).expect("created");
    let start = |index| {
        let mut command = Command::new(KELD);
        command.arg("container").env_clear().envs(sandbox.variables(index));
        Container(command.stderr(log.try_clone().expect("cloned")).spawn().expect("keld starts"))
    };
    let _containers: Vec<Container> = (0..case.nodes.len()).map(start).collect();
    let client = |arguments: &str| {
        let line = format!("{arguments} -b 127.0.0.1:{{1}} --command-config client.properties");
        let output = sandbox.keld(&line).output().expect("keld runs");
        let log = fs::read_to_string(&log_path).expect("the log");
        assert!(output.status.success(), "{}: {line}\n{}\n{log}", case.name, text(&output.stderr));
        text(&output.stdout)
    };
    fs::write(sandbox.path().join("records"), "hello\n").expect("written");
    client("produce greetings -f records");
    assert_eq!(
        client("consume greetings -g readers -o beginning -c 1"),
        "hello\n",
        "{}",
        case.name
    );
}

#[test]
fn typical_environments_serve_a_consumer_group() {
    std::thread::scope(|scope| {
        for cases in SERVING.chunks(SERVING.len().div_ceil(2)) {
            scope.spawn(|| cases.iter().copied().for_each(assert_serves_a_group));
        }
    });
}

#[test]
fn unsupported_environments_are_refused_with_the_cause() {
    for (case, cause) in REFUSED {
        let sandbox = Sandbox::new(*case);
        let mut command = sandbox.keld("container");
        let output = command.envs(sandbox.variables(0)).output().expect("keld runs");
        let stderr = text(&output.stderr);
        assert!(
            output.status.code() == Some(1) && stderr.contains(cause),
            "{}: {stderr}",
            case.name
        );
    }
}
