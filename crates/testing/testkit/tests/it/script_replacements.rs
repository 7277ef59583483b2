//! Runs Keld's replacements for Kafka's scripts (through symlinks) and the originals against one
//! node, and compares their output.
//!
//! `{n}` in a name expands to a different letter for each implementation, so that both can create
//! and delete resources on the same node. It is normalized to `N` for comparison.

use crate::command_comparison;
use crate::message_schema_format::Message;
use crate::random_values::{Schema, Shape, Struct, Value, put_varint};
use crate::seeded_random::Seeded;
use crate::support::{numbered, start, unique};
use bytes::Bytes;
use keld_record::{BatchBuilder, Compression};
use keld_testkit::{Broker, Client, NodeOptions, TestNode, ToolOutput, Tools, eventually, setup};
use serde_json::json;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The name of one of Kafka's command-line scripts, and the Java main class that the script runs.
struct Script(&'static str, &'static str);

const TOPICS: Script = Script("kafka-topics", "org.apache.kafka.tools.TopicCommand");
const CONFIGS: Script = Script("kafka-configs", "org.apache.kafka.tools.ConfigCommand");
const GROUPS: Script =
    Script("kafka-consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand");
const SHARE_GROUPS: Script =
    Script("kafka-share-groups", "org.apache.kafka.tools.consumer.group.ShareGroupCommand");
const PRODUCER: Script = Script("kafka-console-producer", "org.apache.kafka.tools.ConsoleProducer");
const CONSUMER: Script =
    Script("kafka-console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer");
const OFFSETS: Script = Script("kafka-get-offsets", "org.apache.kafka.tools.GetOffsetShell");
const DUMP: Script = Script("kafka-dump-log", "org.apache.kafka.tools.DumpLogSegments");
const REASSIGN: Script = Script(
    "kafka-reassign-partitions",
    "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
);
const ELECTION: Script =
    Script("kafka-leader-election", "org.apache.kafka.tools.LeaderElectionCommand");
const QUORUM: Script =
    Script("kafka-metadata-quorum", "org.apache.kafka.tools.MetadataQuorumCommand");
const FEATURES: Script = Script("kafka-features", "org.apache.kafka.tools.FeatureCommand");
const CLUSTER: Script = Script("kafka-cluster", "org.apache.kafka.tools.ClusterTool");
const LOG_DIRS: Script = Script("kafka-log-dirs", "org.apache.kafka.tools.LogDirsCommand");
const TRANSACTIONS: Script =
    Script("kafka-transactions", "org.apache.kafka.tools.TransactionsCommand");
const ACLS: Script = Script("kafka-acls", "org.apache.kafka.tools.AclCommand");

const DELETE_RECORDS: Script =
    Script("kafka-delete-records", "org.apache.kafka.tools.DeleteRecordsCommand");
const ALL_GROUPS: Script = Script("kafka-groups", "org.apache.kafka.tools.GroupsCommand");
const CLIENT_METRICS: Script =
    Script("kafka-client-metrics", "org.apache.kafka.tools.ClientMetricsCommand");
const PRODUCER_PERFORMANCE: Script =
    Script("kafka-producer-perf-test", "org.apache.kafka.tools.ProducerPerformance");
const CONSUMER_PERFORMANCE: Script =
    Script("kafka-consumer-perf-test", "org.apache.kafka.tools.ConsumerPerformance");
const LATENCY: Script = Script("kafka-e2e-latency", "org.apache.kafka.tools.EndToEndLatency");

const SHARE_PERFORMANCE: Script =
    Script("kafka-share-consumer-perf-test", "org.apache.kafka.tools.ShareConsumerPerformance");
const STREAMS_RESET: Script =
    Script("kafka-streams-application-reset", "org.apache.kafka.tools.StreamsResetter");

const SHELL: Script = Script("kafka-metadata-shell", "org.apache.kafka.shell.MetadataShell");
const REPLICAS: Script =
    Script("kafka-replica-verification", "org.apache.kafka.tools.ReplicaVerificationTool");
const VERIFIED_SHARES: Script =
    Script("kafka-verifiable-share-consumer", "org.apache.kafka.tools.VerifiableShareConsumer");

/// How the outputs of Kafka's script and Keld's implementation of it are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Compare {
    /// Compares the exit status, standard output and standard error exactly.
    All,
    /// Compares the exit status and both output streams, ignoring line order, because Kafka prints
    /// in hash order.
    Lines,
    /// Compares the exit status, standard output and standard error of Kafka's and Keld's tool.
    /// Line order and indentation are ignored, because Kafka's tool prints entries in hash map
    /// order.
    Entries,
    /// Compares the exit status of Kafka's and Keld's tool, and only the first line of standard
    /// output and of standard error. Later lines hold help text, a Java stack trace or a hint from
    /// Keld. If Kafka's tool prints only a Java exception, Keld's may omit the exception's class
    /// name or print a hint instead.
    Message,
    /// Compares the outputs like [`Message`](Self::Message), but ignores word order, because Kafka
    /// prints an unordered set.
    Words,
    /// Compares the exit status and standard output of Kafka's and Keld's tool, ignoring line
    /// order. Standard error is not compared, because Kafka's tool writes its log there.
    Logged,
    /// Compares the exit status and standard output, ignoring numbers, which vary between runs.
    Measured,
}

type Step = command_comparison::Step<&'static Script, Compare>;

/// Builds a test step that runs `script` with the arguments `line`. In `line`, `{b}` stands for the
/// broker's address and `{f}` for a directory of files. `{n}` stands for a letter that differs
/// between the runs of Kafka's script and Keld's.
fn step(script: &'static Script, line: &str) -> Step {
    Step::new(script, line, Compare::All)
}

fn topics() -> Vec<Step> {
    let topic = |rest: &str| step(&TOPICS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |rest: &str| topic(rest).by(Compare::Message);
    vec![
        topic("--create --topic first-{n} --partitions 3"),
        wrong("--create --topic first-{n} --partitions 3"),
        topic("--create --if-not-exists --topic first-{n}"),
        topic(
            "--create --topic second-{n} --config retention.ms=60000 --config cleanup.policy=compact",
        ),
        topic("--create --topic dotted.{n}"),
        wrong("--create --topic bad-{n} --config no.such=1"),
        wrong("--create --topic bad-{n} --config retention.ms"),
        wrong("--create --topic bad-{n} --replication-factor 2"),
        wrong("--create --topic bad-{n} --partitions 0"),
        wrong("--create --topic bad-{n} --partitions some"),
        wrong("--create --topic b@d-{n}"),
        wrong("--create"),
        wrong("--list --create --topic bad-{n}"),
        wrong("--topic first-{n}"),
        wrong("--list --no-such-option"),
        topic("--create --topic assigned-{n} --replica-assignment 1,1"),
        wrong("--create --topic bad-{n} --replica-assignment 1,7"),
        wrong("--create --topic bad-{n} --replica-assignment 1 --partitions 2"),
        topic("--list --topic .*-{n}").until("assigned-N"),
        topic("--describe --topic first-{n}").until("Partition: 2"),
        topic("--describe --topic second-{n}").until("Partition: 0"),
        topic("--describe --topic first-{n},second-{n}").by(Compare::Lines),
        wrong("--describe --topic missing-{n}"),
        topic("--describe --if-exists --topic missing-{n}"),
        topic("--describe --under-replicated-partitions"),
        topic("--describe --unavailable-partitions"),
        topic("--describe --under-min-isr-partitions"),
        topic("--describe --at-min-isr-partitions --topic first-{n}"),
        topic("--describe --topics-with-overrides --topic .*-{n}").by(Compare::Lines),
        topic("--alter --topic first-{n} --partitions 4"),
        wrong("--alter --topic first-{n} --partitions 2"),
        wrong("--alter --topic first-{n} --partitions 4"),
        wrong("--alter --topic missing-{n} --partitions 2"),
        topic("--alter --if-exists --topic missing-{n} --partitions 2"),
        topic("--delete --topic assigned-{n}"),
        wrong("--delete --topic assigned-{n}"),
        topic("--delete --if-exists --topic assigned-{n}"),
        topic("--version").by(Compare::Message),
        step(&TOPICS, "--list").by(Compare::Message),
    ]
}

fn configs() -> Vec<Step> {
    let config = |rest: &str| step(&CONFIGS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |rest: &str| config(rest).by(Compare::Message);
    let first = "--entity-type topics --entity-name first-{n}";
    vec![
        config(&format!("--alter {first} --add-config retention.ms=1234567,segment.bytes=2000000")),
        config(&format!("--describe {first}")).until("1234567"),
        config("--describe --topic first-{n}"),
        config(&format!("--describe --all {first}")),
        config(&format!("--alter {first} --delete-config segment.bytes")),
        config(&format!("--describe {first}")),
        config(&format!("--alter {first} --add-config cleanup.policy=[compact,delete]")),
        config(&format!("--describe {first}")).until("compact,delete"),
        config(&format!("--alter {first} --add-config-file {{f}}/topic.properties")),
        config(&format!("--describe {first}")).until("7654321"),
        wrong(&format!("--alter {first} --add-config no.such=1")),
        wrong(&format!("--alter {first} --delete-config no.such")),
        wrong(&format!("--alter {first} --add-config retention.ms=soon")),
        wrong(&format!("--alter {first} --add-config retention.ms")),
        wrong(&format!("--alter {first}")),
        wrong(&format!("--alter --describe {first}")),
        wrong(first),
        wrong("--alter --entity-type topics --add-config retention.ms=1"),
        wrong("--alter --entity-type topics --entity-name missing-{n} --add-config retention.ms=1"),
        wrong("--describe --entity-type topics --entity-name missing-{n}"),
        wrong("--describe --entity-type planets"),
        wrong("--describe"),
        config("--alter --entity-type brokers --entity-name 1 --add-config log.cleaner.threads=2"),
        config("--describe --entity-type brokers --entity-name 1")
            .until("log.cleaner.threads=2 sensitive"),
        config("--alter --broker 1 --delete-config log.cleaner.threads"),
        config("--alter --broker-defaults --add-config log.retention.ms=100000000"),
        config("--describe --entity-type brokers --entity-default")
            .until("log.retention.ms=100000000 sensitive"),
        config("--alter --entity-type brokers --entity-default --delete-config log.retention.ms"),
        wrong("--alter --entity-type brokers --entity-name 1 --add-config node.id=2"),
        wrong("--describe --entity-type brokers --entity-name one"),
        config("--describe --entity-type broker-loggers --entity-name 1").until("root=INFO"),
        config("--alter --group some-{n} --add-config consumer.session.timeout.ms=50000"),
        config("--describe --entity-type groups --entity-name some-{n}").until("50000"),
        config("--alter --client-metrics sub-{n} --add-config interval.ms=5000"),
        config("--describe --client-metrics sub-{n}").until("5000"),
        config("--alter --client-metrics sub-{n} --delete-config interval.ms"),
    ]
}

fn users() -> Vec<Step> {
    let config = |rest: &str| step(&CONFIGS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |rest: &str| config(rest).by(Compare::Message);
    let user = "--entity-type users --entity-name anna-{n}";
    let both = "--user anna-{n} --client app-{n}";
    let default_user =
        "--entity-type users --entity-default --entity-type clients --entity-name app-{n}";
    let secret = "SCRAM-SHA-256=[iterations=8192,password=secret]";
    vec![
        config(&format!(
            "--alter {user} --add-config producer_byte_rate=1048576,consumer_byte_rate=20000000"
        )),
        config(&format!("--describe {user}")).by(Compare::Words).until("1048576"),
        config(&format!("--alter {both} --add-config request_percentage=250")),
        config(&format!("--describe {both}")).until("250"),
        config(&format!("--alter {both} --delete-config request_percentage")),
        // Names and defaults pair with the types in the order of the command line.
        config(&format!("--alter {default_user} --add-config producer_byte_rate=7000000")),
        config(&format!("--describe {default_user}")).until("7000000"),
        config(
            "--describe --entity-name app-{n} --entity-default --entity-type clients \
             --entity-type users",
        ),
        config("--describe --client app-{n} --user-defaults"),
        config("-describe -client=app-{n} -user-defaults"),
        config("--describe --user app-{n} --client-defaults"),
        config(&format!("--delete-config producer_byte_rate {default_user} --alter")),
        config("--alter --client any-{n} --add-config controller_mutation_rate=0.5"),
        config("--describe --client any-{n}").until("0.5"),
        config("--alter --client any-{n} --delete-config controller_mutation_rate"),
        config("--alter --ip 10.9.8.7 --add-config connection_creation_rate=9"),
        config("--describe --entity-type ips --entity-name 10.9.8.7").until("=9"),
        config(&format!("--alter {user} --delete-config producer_byte_rate,consumer_byte_rate")),
        config(&format!("--alter {user} --add-config {secret}")),
        config(&format!("--describe {user}")).until("8192"),
        wrong(&format!("--alter {user} --add-config SCRAM-SHA-512=[iterations=1,password=x]")),
        wrong(&format!("--alter {user} --add-config {secret},producer_byte_rate=1")),
        wrong(&format!("--alter --user-defaults --add-config {secret}")),
        wrong(&format!("--alter {user} --add-config producer_byte_rate=0")),
        wrong(&format!("--alter {user} --add-config producer_byte_rate=much")),
        wrong(&format!("--alter {user} --delete-config consumer_byte_rate")),
        wrong("--alter --entity-type users --add-config producer_byte_rate=5"),
        config(&format!("--alter {user} --delete-config SCRAM-SHA-256")),
    ]
}

fn records() -> Vec<Step> {
    let b = "--bootstrap-server {b}";
    let producer = |rest: &str| step(&PRODUCER, &format!("{b} {rest}"));
    let consumer = |rest: &str| step(&CONSUMER, &format!("{b} --timeout-ms 20000 {rest}"));
    let offsets = |rest: &str| step(&OFFSETS, &format!("{b} {rest}"));
    let keyed = "--reader-property parse.key=true --reader-property key.separator=:";
    let shown = "--formatter-property print.key=true --formatter-property print.offset=true \
        --formatter-property print.partition=true --formatter-property print.headers=true";
    vec![
        producer(&format!("--topic second-{{n}} {keyed}")).input("a:one\nb:two\na:three\n"),
        producer(&format!("--topic first-{{n}} --compression-codec zstd {keyed}"))
            .input("a:four\nb:five\nc:six\nd:seven\ne:eight\nf:nine\ng:ten\n"),
        producer(&format!(
            "--topic dotted.{{n}} {keyed} --reader-property parse.headers=true \
             --reader-property null.marker=NULL --request-required-acks all"
        ))
        .input("h1:v1,h2:v2\tk:v\nNULL\tNULL:w\n"),
        producer(&format!("--topic first-{{n}} {keyed}")).input("no key\n").by(Compare::Message),
        producer("").by(Compare::Message),
        consumer(&format!("--topic second-{{n}} --from-beginning --max-messages 3 {shown}")),
        consumer(&format!("--topic dotted.{{n}} --from-beginning --max-messages 2 {shown}")),
        consumer(
            "--topic second-{n} --from-beginning --max-messages 3 --isolation-level read_committed",
        ),
        consumer("--topic first-{n} --from-beginning --max-messages 7").by(Compare::Lines),
        consumer("--topic second-{n} --partition 0 --offset 1 --max-messages 1"),
        consumer("--topic second-{n} --partition 0 --offset earliest --max-messages 3"),
        consumer("--topic first-{n} --group readers-{n} --from-beginning --max-messages 7")
            .by(Compare::Lines),
        consumer("--topic first-{n} --include first.*").by(Compare::Message),
        consumer("--topic first-{n} --offset 1").by(Compare::Message),
        consumer("--topic first-{n} --partition 0 --offset some").by(Compare::Message),
        consumer("--topic first-{n} --from-beginning --partition 0 --offset 1")
            .by(Compare::Message),
        consumer("").by(Compare::Message),
        offsets("--topic second-{n}"),
        offsets("--topic first-{n}"),
        offsets("--topic .*-{n}"),
        offsets("--topic first-{n} --partitions 0,2"),
        offsets("--topic first-{n} --time earliest"),
        offsets("--topic second-{n} --time -2"),
        offsets("--topic dotted.{n} --time -1"),
        offsets("--topic second-{n} --time 0"),
        offsets("--topic-partitions second-{n}:0,first-{n}:1-3"),
        offsets("--topic missing-{n}").by(Compare::Message),
        offsets("--topic-partitions second-{n}:a").by(Compare::Message),
        offsets("--topic second-{n} --time soon").by(Compare::Message),
        offsets("--topic second-{n} --topic-partitions second-{n}:0").by(Compare::Message),
    ]
}

fn groups() -> Vec<Step> {
    let group = |rest: &str| step(&GROUPS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |rest: &str| group(rest).by(Compare::Message);
    let reset = |rest: &str| {
        let rest = format!("--group readers-{{n}} --reset-offsets {rest}");
        group(&rest).by(Compare::Lines)
    };
    vec![
        group("--describe --group readers-{n}").by(Compare::Lines),
        group("--describe --group readers-{n} --state"),
        group("--describe --group readers-{n} --state --verbose"),
        group("--describe --group readers-{n} --members"),
        group("--describe --group readers-{n} --members --verbose"),
        group("--describe --group readers-{n} --offsets --verbose").by(Compare::Lines),
        wrong("--describe --group missing-{n}"),
        wrong("--describe --group missing-{n} --state"),
        wrong("--describe --group missing-{n} --members"),
        reset("--topic first-{n} --to-earliest --dry-run"),
        reset("--topic first-{n} --to-earliest"),
        reset("--topic first-{n} --to-earliest --execute"),
        reset("--topic first-{n} --to-latest --execute"),
        reset("--topic first-{n} --shift-by -2 --execute").by(Compare::Logged),
        reset("--topic first-{n} --shift-by 100 --execute").by(Compare::Logged),
        reset("--topic first-{n}:0 --to-offset 1 --execute"),
        reset("--topic first-{n}:0 --to-offset 100000 --execute").by(Compare::Logged),
        reset("--topic first-{n} --to-current --execute"),
        reset("--topic first-{n} --to-datetime 2001-01-01T00:00:00.000 --execute"),
        reset("--topic first-{n} --to-datetime 2201-01-01T00:00:00.000+01:00 --execute"),
        reset("--topic first-{n} --by-duration P1D --execute"),
        reset("--topic first-{n}:0,1 --to-earliest --export"),
        reset("--from-file {f}/offsets-{n}.csv --execute"),
        reset("--all-topics --to-latest --dry-run"),
        reset("--topic missing-{n} --to-earliest --execute").by(Compare::Message),
        reset("--topic first-{n}:77 --to-earliest --execute").by(Compare::Message),
        reset("--topic first-{n}").by(Compare::Words),
        reset("--to-earliest").by(Compare::Message),
        reset("--topic first-{n} --to-earliest --to-latest").by(Compare::Message),
        reset("--topic first-{n} --to-earliest --execute --dry-run").by(Compare::Message),
        reset("--topic first-{n} --to-datetime yesterday").by(Compare::Message),
        reset("--topic first-{n} --by-duration long").by(Compare::Message),
        wrong("--reset-offsets --topic first-{n} --to-earliest").by(Compare::Words),
        group("--group readers-{n} --delete-offsets --topic first-{n}:1"),
        group("--describe --group readers-{n} --offsets").by(Compare::Lines),
        group("--group readers-{n} --delete-offsets --topic missing-{n}").by(Compare::Message),
        wrong("--group readers-{n} --delete-offsets").by(Compare::Words),
        wrong("--delete --group missing-{n}"),
        group("--delete --group readers-{n}"),
        wrong("--describe --group readers-{n}"),
        wrong("--list --describe").by(Compare::Words),
        wrong("--list --state nowhere").by(Compare::Words),
        wrong("--list --type nothing").by(Compare::Words),
        wrong("--describe").by(Compare::Words),
        wrong("--delete").by(Compare::Words),
        group("--list --state Dead"),
        group("--validate-regex first.*"),
        wrong("--validate-regex ["),
    ]
}

/// Returns the test commands for `kafka-share-groups`. The groups are created by setting their
/// offsets.
fn share_groups() -> Vec<Step> {
    let group = |rest: &str| step(&SHARE_GROUPS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |rest: &str| group(rest).by(Compare::Message);
    let reset = |rest: &str| {
        let rest = format!("--group shared-{{n}} --reset-offsets {rest}");
        group(&rest).by(Compare::Lines)
    };
    vec![
        reset("--topic first-{n} --to-earliest --dry-run"),
        wrong("--describe --group shared-{n}"),
        reset("--topic first-{n} --to-earliest --execute"),
        group("--describe --group shared-{n}"),
        group("--describe --group shared-{n} --offsets --verbose"),
        group("--describe --group shared-{n} --state"),
        group("--describe --group shared-{n} --state --verbose"),
        group("--describe --group shared-{n} --members"),
        reset("--topic first-{n} --to-latest --execute"),
        group("--describe --group shared-{n}"),
        reset("--all-topics --to-datetime 2001-01-01T00:00:00.000 --execute"),
        reset("--topic missing-{n} --to-earliest --execute").by(Compare::Message),
        reset("--topic first-{n} --to-earliest --execute --dry-run").by(Compare::Message),
        group("--group shared-{n} --delete-offsets --topic first-{n}"),
        group("--group shared-{n} --delete-offsets --topic first-{n}").by(Compare::Message),
        group("--describe --group shared-{n}").by(Compare::Message),
        wrong("--delete --group missing-{n}"),
        group("--delete --group shared-{n}"),
        wrong("--describe --group shared-{n}"),
        wrong("--describe").by(Compare::Words),
        wrong("--list --state nowhere").by(Compare::Words),
    ]
}

/// Returns the test commands for Kafka's cluster administration scripts. The test has one node, so
/// reassignments move no data.
fn cluster() -> Vec<Step> {
    let reassign = |rest: &str| step(&REASSIGN, &format!("--bootstrap-server {{b}} {rest}"));
    let elect = |rest: &str| step(&ELECTION, &format!("--bootstrap-server {{b}} {rest}"));
    let quorum = |rest: &str| step(&QUORUM, &format!("--bootstrap-server {{b}} {rest}"));
    let features = |rest: &str| step(&FEATURES, &format!("--bootstrap-server {{b}} {rest}"));
    let cluster = |rest: &str| step(&CLUSTER, &format!("{rest} --bootstrap-server {{b}}"));
    let dirs = |rest: &str| step(&LOG_DIRS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |step: Step| step.by(Compare::Message);
    vec![
        reassign("--list"),
        reassign("--generate --topics-to-move-json-file {f}/move-{n}.json --broker-list 1"),
        wrong(reassign(
            "--generate --topics-to-move-json-file {f}/move-{n}.json --broker-list 1,1",
        )),
        reassign("--execute --reassignment-json-file {f}/plan-{n}.json"),
        reassign("--verify --reassignment-json-file {f}/plan-{n}.json").until("completed"),
        reassign("--verify --preserve-throttles --reassignment-json-file {f}/plan-{n}.json"),
        reassign("--cancel --reassignment-json-file {f}/plan-{n}.json"),
        wrong(reassign("--execute --reassignment-json-file {f}/unknown-{n}.json")),
        wrong(reassign("--execute --reassignment-json-file {f}/twice-{n}.json")),
        wrong(reassign("--execute --reassignment-json-file {f}/empty.json")),
        wrong(reassign("--execute")),
        wrong(reassign("--list --throttle 5")),
        wrong(reassign("--list --verify")),
        wrong(step(&REASSIGN, "--list")),
        elect("--election-type preferred --topic first-{n} --partition 0"),
        wrong(elect("--election-type preferred --topic missing-{n} --partition 0")),
        wrong(elect("--election-type preferred --topic first-{n}")),
        wrong(elect("--election-type preferred")),
        wrong(step(&ELECTION, "--election-type preferred --all-topic-partitions")),
        wrong(quorum("describe")),
        wrong(quorum("describe --status --replication")),
        wrong(quorum("describe --status --human-readable")),
        wrong(quorum("add-controller")),
        wrong(quorum("remove-controller --controller-id -1 --controller-directory-id x")),
        features("describe"),
        features("version-mapping --release-version 4.0-IV3"),
        features(
            "feature-dependencies --feature transaction.version=2 --feature metadata.version=25",
        ),
        wrong(features("feature-dependencies --feature no.such=1")),
        wrong(features("upgrade")),
        wrong(features("upgrade --feature metadata.version")),
        wrong(features("downgrade --feature metadata.version=7 --dry-run")),
        features("upgrade --feature group.version=1 --dry-run"),
        cluster("cluster-id"),
        cluster("list-endpoints"),
        cluster("list-endpoints --include-fenced-brokers"),
        wrong(cluster("unregister --id 77")),
        wrong(dirs("--describe --broker-list 1,9")),
    ]
}

/// Returns the test commands that inspect one open transaction. Its transactional ID is `shown`,
/// and it writes to partition 0 of the topic `shown`.
fn transactions() -> Vec<Step> {
    let transactions =
        |rest: &str| step(&TRANSACTIONS, &format!("--bootstrap-server {{b}} {rest}"));
    let wrong = |rest: &str| transactions(rest).by(Compare::Message);
    vec![
        transactions("list"),
        transactions("list --duration-filter 86400000"),
        transactions("list --transactional-id-pattern sh.*"),
        wrong("describe --transactional-id missing-{n}"),
        transactions("describe-producers --topic shown --partition 0"),
        transactions("describe-producers --topic shown --partition 0 --broker-id 1"),
        transactions("find-hanging --topic shown"),
        transactions("find-hanging --broker-id 1"),
        wrong("find-hanging"),
        wrong("find-hanging --broker-id 1 --partition 0"),
        wrong("abort --topic shown --partition 0"),
        wrong("abort --topic shown --partition 0 --start-offset 5"),
        wrong("abort --topic shown --partition 0 --producer-id 5"),
        wrong("abort --topic shown --partition 0 --producer-id 5 --producer-epoch 1"),
        transactions("forceTerminateTransaction --transactionalId shown"),
        transactions("forceTerminateTransaction --transactionalId shown"),
        transactions("list").until("Empty"),
    ]
}

/// Returns the test commands for Kafka's performance test scripts and for bulk operations.
fn measuring() -> Vec<Step> {
    let b = "--bootstrap-server {b}";
    let delete = |rest: &str| step(&DELETE_RECORDS, &format!("{b} {rest}"));
    let groups = |rest: &str| step(&ALL_GROUPS, &format!("{b} {rest}"));
    let metrics = |rest: &str| step(&CLIENT_METRICS, &format!("{b} {rest}"));
    let produce = |rest: &str| {
        let rest = format!("{b} --topic measured-{{n}} --throughput -1 {rest}");
        step(&PRODUCER_PERFORMANCE, &rest).by(Compare::Measured)
    };
    let consume = |rest: &str| {
        step(&CONSUMER_PERFORMANCE, &format!("{b} --topic measured-{{n}} {rest}"))
            .by(Compare::Measured)
    };
    vec![
        step(&TOPICS, &format!("{b} --create --topic measured-{{n}}")),
        produce("--num-records 300 --record-size 100"),
        produce("--num-records 200 --payload-monotonic --warmup-records 50"),
        produce("--num-records 100 --record-size 10 --command-property linger.ms=1 acks=1"),
        consume("--num-records 600"),
        consume("--num-records 600 --hide-header"),
        consume("--num-records 600 --show-detailed-stats"),
        consume("").by(Compare::Message),
        step(&LATENCY, "{b} measured-{n} 5 all 20").by(Compare::Measured),
        step(&LATENCY, "{b} measured-{n} 5 0 20").by(Compare::Message),
        step(
            &LATENCY,
            "--bootstrap-server {b} --topic measured-{n} --num-records 2 --producer-acks 1 --record-size 9",
        )
        .by(Compare::Measured),
        delete("--offset-json-file {f}/delete-{n}.json"),
        step(&OFFSETS, &format!("{b} --topic measured-{{n}} --time earliest")),
        delete("--offset-json-file {f}/empty.json"),
        delete("").by(Compare::Message),
        groups("--list --group-type share"),
        groups("--list --protocol nothing"),
        groups("--list --group-type planets").by(Compare::Message),
        groups("").by(Compare::Message),
        metrics("--alter --name pushed-{n} --interval 30000 --metrics org.apache.,x --match client_id=a"),
        metrics("--describe --name pushed-{n}").until("30000").by(Compare::Lines),
        metrics("--describe --name missing-{n}"),
        metrics("--alter --name pushed-{n} --interval soon").by(Compare::Message),
        metrics("--alter --interval 5").by(Compare::Message),
        metrics("--delete --name pushed-{n}"),
        metrics("--delete").by(Compare::Message),
        metrics("--list --describe").by(Compare::Message),
        step(&SHARE_GROUPS, &format!(
            "{b} --group fast-{{n}} --reset-offsets --topic measured-{{n}} --to-earliest --execute"
        )),
        step(&SHARE_PERFORMANCE, &format!(
            "{b} --topic measured-{{n}} --group fast-{{n}} --num-records 300 --timeout 20000"
        ))
        .by(Compare::Measured),
        step(&VERIFIED_SHARES, &format!(
            "{b} --topic second-{{n}} --group-id seen-{{n}} --offset-reset-strategy earliest \
             --max-messages 3 --verbose"
        ))
        .by(Compare::Measured),
        step(&VERIFIED_SHARES, &format!(
            "{b} --topic second-{{n}} --group-id sorted-{{n}} --offset-reset-strategy earliest \
             --max-messages 3 --acknowledgement-mode sync --ack-pattern accept,reject"
        ))
        .by(Compare::Measured),
        step(&REPLICAS, "").by(Compare::Message),
        step(&REPLICAS, "--topics-include x").by(Compare::Message),
    ]
}

/// Returns the test commands for the Kafka Streams application reset tool. They use committed
/// offsets and internal topics like those of a Streams application.
fn streams() -> Vec<Step> {
    let b = "--bootstrap-server {b}";
    let reset = |rest: &str| {
        step(&STREAMS_RESET, &format!("{b} --application-id app-{{n}} {rest}")).by(Compare::Lines)
    };
    let wrong = |rest: &str| step(&STREAMS_RESET, &format!("{b} {rest}")).by(Compare::Message);
    vec![
        step(&TOPICS, &format!("{b} --create --topic app-{{n}}-counts-changelog")),
        step(&TOPICS, &format!("{b} --create --topic app-{{n}}-output")),
        step(
            &CONSUMER,
            &format!(
                "{b} --timeout-ms 20000 --topic first-{{n}} --group app-{{n}} --from-beginning --max-messages 7"
            ),
        )
        .by(Compare::Lines),
        reset("--input-topics first-{n} --dry-run"),
        reset("--input-topics first-{n},missing-{n} --to-latest --dry-run"),
        reset("--input-topics first-{n} --intermediate-topics second-{n}"),
        step(&GROUPS, &format!("{b} --describe --group app-{{n}} --offsets")).by(Compare::Lines),
        reset("--input-topics first-{n} --to-datetime 2001-01-01T00:00:00.000"),
        reset(""),
        wrong("--application-id new-{n} --input-topics first-{n}"),
        wrong("--input-topics first-{n}"),
    ]
}

/// An implementation of Kafka's command-line scripts that the test runs: Kafka's own or Keld's.
enum Program {
    Kafka(Tools),
    /// Keld's replacements for Kafka's scripts. Holds a directory of symlinks to the `keld` binary,
    /// each named after one script.
    Keld(PathBuf),
}

impl Program {
    const fn letter(&self) -> &'static str {
        match self {
            Self::Kafka(_) => "x",
            Self::Keld(_) => "y",
        }
    }

    fn run(&mut self, script: &Script, arguments: &[String], stdin: &str, at: &Path) -> ToolOutput {
        match self {
            Self::Kafka(tools) => tools.run(script.1, arguments, stdin),
            Self::Keld(links) => {
                let input = at.join(unique("input"));
                fs::write(&input, stdin).expect("a file");
                let output = Command::new(links.join(script.0))
                    .args(arguments)
                    .env("TZ", "UTC")
                    .stdin(Stdio::from(fs::File::open(&input).expect("a file")))
                    .output()
                    .expect("the script runs");
                ToolOutput {
                    status: output.status.code().map_or(-1, i64::from),
                    stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
                    stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
                }
            }
        }
    }
}

fn acls() -> Vec<Step> {
    let of_a = "--allow-principal User:a-{n} --topic t-{n}";
    let acl =
        |rest: &str| step(&ACLS, &format!("--bootstrap-server {{b}} {rest}")).by(Compare::Entries);
    let wrong = |rest: &str| acl(rest).by(Compare::Message);
    vec![
        acl(&format!("--add {of_a} --operation Read --operation Alter")),
        acl("--list --topic t-{n}").until("ALTER"),
        acl(&format!("--add {of_a} --operation Read --operation Describe")),
        acl("--add --allow-principal User:p-{n} --producer --topic t-{n} --transactional-id x-{n}"),
        acl("--add --allow-principal User:c-{n} --consumer --topic t-{n} --group g-{n}"),
        acl(
            "--add --deny-principal User:* --deny-host 10.0.0.1 --topic more-{n} --resource-pattern-type prefixed",
        ),
        acl("--list --topic more-{n}.t --resource-pattern-type match").until("10.0.0.1"),
        acl("--list --topic t-{n} --group g-{n}"),
        acl("--list --principal User:p-{n}"),
        acl(&format!("--remove --force {of_a} --operation Read")),
        acl("--remove --force --group g-{n}"),
        acl("--list --topic t-{n} --group g-{n}"),
        acl("--remove --force --topic t-{n}"),
        acl("--list --topic t-{n}"),
        wrong("--list --add"),
        wrong("--add --topic t-{n}"),
        wrong("--add --allow-principal User:a"),
        wrong("--add --consumer --topic t-{n} --allow-principal User:a"),
        wrong("--add --idempotent --topic t-{n} --allow-principal User:a"),
        step(&ACLS, "--list").by(Compare::Message),
    ]
}

fn programs(folder: &Path) -> [Program; 2] {
    let binary = setup::keld_binary().unwrap_or_else(|error| panic!("{error:#}"));
    let all = [
        &TOPICS,
        &CONFIGS,
        &GROUPS,
        &SHARE_GROUPS,
        &PRODUCER,
        &CONSUMER,
        &OFFSETS,
        &DUMP,
        &REASSIGN,
        &ELECTION,
        &QUORUM,
        &FEATURES,
        &CLUSTER,
        &LOG_DIRS,
        &TRANSACTIONS,
        &DELETE_RECORDS,
        &ALL_GROUPS,
        &CLIENT_METRICS,
        &PRODUCER_PERFORMANCE,
        &CONSUMER_PERFORMANCE,
        &LATENCY,
        &ACLS,
        &SHARE_PERFORMANCE,
        &STREAMS_RESET,
        &SHELL,
        &REPLICAS,
        &VERIFIED_SHARES,
    ];
    for script in all {
        symlink(&binary, folder.join(script.0)).expect("a link");
    }
    let tools = Tools::start().unwrap_or_else(|error| panic!("start the tools: {error:#}"));
    [Program::Kafka(tools), Program::Keld(folder.to_owned())]
}

/// Normalizes a tool's output for comparison by masking the parts that depend on the node, the time
/// or the implementation. `letter` is the suffix that makes this implementation's resource names
/// unique. It is replaced by `N`.
fn normal(node: &TestNode, letter: &str, output: &ToolOutput) -> ToolOutput {
    let clean = |text: &str| {
        let directory = node.directory().to_string_lossy();
        let text = text.replace(&*directory, "<directory>");
        let mut text = text.replace(&node.bootstrap(), "<bootstrap>");
        for (before, after) in [("-", ""), (".", "")] {
            text = text.replace(&format!("{before}{letter}{after}"), &format!("{before}N{after}"));
        }
        text.lines()
            .filter(|line| !line.starts_with("SLF4J") && !line.contains("StatusConsoleListener"))
            // Keld's consumer does not advertise the other protocol.
            .filter(|line| !line.starts_with("The consumer rebalance protocol (KIP-848)"))
            .map(|line| {
                let mut before = "";
                let words = line.split([' ', '\t']).map(|word| {
                    let shown = match before {
                        "TopicId:" if word.len() == 22 => "<id>",
                        _ => word,
                    };
                    before = word;
                    shown
                });
                words.collect::<Vec<_>>().join(" ").trim_end().to_owned()
            })
            .collect::<Vec<String>>()
            .join("\n")
    };
    output.with_text(clean)
}

fn first_line(text: &str) -> &str {
    text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default().trim()
}

fn is_same_complaint(kafka: &str, keld: &str) -> bool {
    let java = kafka
        .rsplit_once("Exception: ")
        .filter(|(class, _)| class.starts_with("org.apache.kafka.") || class.starts_with("java."));
    match java {
        None => kafka == keld,
        Some((_, message)) => keld == message || keld.is_empty() || keld.starts_with("hint: "),
    }
}

fn is_same(compare: Compare, one: &ToolOutput, two: &ToolOutput) -> bool {
    one.status == two.status
        && match compare {
            Compare::All => one == two,
            Compare::Lines => one.sorted() == two.sorted(),
            Compare::Entries => {
                let lines = |text: &str| {
                    let mut lines: Vec<String> =
                        text.lines().map(|line| line.trim_start().to_owned()).collect();
                    lines.sort_unstable();
                    lines
                };
                lines(&one.stdout) == lines(&two.stdout) && lines(&one.stderr) == lines(&two.stderr)
            }
            Compare::Message => {
                first_line(&one.stdout) == first_line(&two.stdout)
                    && is_same_complaint(first_line(&one.stderr), first_line(&two.stderr))
            }
            Compare::Words => {
                let words = |text| {
                    let line = first_line(text).replace([',', ']', '['], " ");
                    let mut words: Vec<String> =
                        line.split_whitespace().map(str::to_owned).collect();
                    words.sort_unstable();
                    words
                };
                words(&one.stdout) == words(&two.stdout) && words(&one.stderr) == words(&two.stderr)
            }
            Compare::Logged => one.sorted().stdout == two.sorted().stdout,
            Compare::Measured => without_figures(&one.stdout) == without_figures(&two.stdout),
        }
}

/// Replaces each number with `#`.
fn without_figures(text: &str) -> String {
    let mut shown = String::new();
    for letter in text.chars() {
        let is_figure = letter.is_ascii_digit() || letter == '.' && shown.ends_with('#');
        if !is_figure {
            shown.push(letter);
        } else if !shown.ends_with('#') {
            shown.push('#');
        }
    }
    shown
}

fn report(name: &str, line: &str, kafka: &ToolOutput, keld: &ToolOutput) -> String {
    format!(
        "{name} {line}\n--- kafka {}\n{}\n--\n{}\n--- keld {}\n{}\n--\n{}\n",
        kafka.status, kafka.stdout, kafka.stderr, keld.status, keld.stdout, keld.stderr
    )
}

#[test]
fn script_output_matches_kafka() {
    // `kafka_tools.rs` administers a combined node.
    let options = NodeOptions::default()
        .dedicated()
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS");
    let node = TestNode::started(Broker::under_test(), options)
        .unwrap_or_else(|error| panic!("start the node: {error:#}"));
    let folder = node.directory().join("scripts");
    fs::create_dir(&folder).expect("a folder");
    fs::write(folder.join("topic.properties"), "retention.ms=7654321\n").expect("a file");
    let mut programs = programs(&folder);
    for program in &programs {
        let n = program.letter();
        let csv = format!("first-{n},0,0\nfirst-{n},1,0\n");
        fs::write(folder.join(format!("offsets-{n}.csv")), csv).expect("a file");
        let plan = |name: &str, partitions: &[&str]| {
            let partitions: Vec<String> = partitions
                .iter()
                .map(|rest| format!("{{\"topic\":\"first-{n}\",{rest}}}"))
                .collect();
            let text = format!("{{\"version\":1,\"partitions\":[{}]}}", partitions.join(","));
            fs::write(folder.join(name), text).expect("a file");
        };
        let stays = "\"partition\":1,\"replicas\":[1]";
        plan(&format!("plan-{n}.json"), &[stays]);
        plan(&format!("twice-{n}.json"), &[stays, stays]);
        plan(&format!("unknown-{n}.json"), &["\"partition\":1,\"replicas\":[7]"]);
        plan("empty.json", &[]);
        let topics = format!("{{\"version\":1,\"topics\":[{{\"topic\":\"first-{n}\"}}]}}");
        fs::write(folder.join(format!("move-{n}.json")), topics).expect("a file");
        let before = format!(
            "{{\"partitions\":[{{\"topic\":\"measured-{n}\",\"partition\":0,\"offset\":7}}],\"version\":1}}"
        );
        fs::write(folder.join(format!("delete-{n}.json")), before).expect("a file");
    }
    let mut driver = start(Client::FranzGo, &node.bootstrap());
    driver.call("create_topic", json!({ "topic": "shown", "partitions": 1 }));
    driver.call("transactor", json!({ "producer": "p", "transactional_id": "shown" }));
    driver.call("begin", json!({ "producer": "p" }));
    let shown = numbered(1, "shown");
    driver.call("write", json!({ "producer": "p", "topic": "shown", "records": shown }));
    let steps: Vec<Step> = [
        topics(),
        configs(),
        users(),
        records(),
        groups(),
        streams(),
        share_groups(),
        cluster(),
        transactions(),
        acls(),
        measuring(),
    ]
    .into_iter()
    .flatten()
    .collect();
    let (bootstrap, files) = (node.bootstrap(), folder.to_string_lossy());
    let mut different = Vec::new();
    for step in &steps {
        let run = |program: &mut Program| {
            let letter = program.letter();
            let own = [("{b}", &*bootstrap), ("{f}", &*files), ("{n}", letter)];
            let arguments = step.arguments(&own);
            step.run(|| {
                node.await_metadata();
                let output = program.run(step.tool, &arguments, step.stdin, &folder);
                normal(&node, letter, &output)
            })
        };
        let [kafka, keld] = &mut programs;
        let (kafka, keld) = (run(kafka), run(keld));
        if !is_same(step.compare, &kafka, &keld) {
            different.push(report(step.tool.0, &step.line, &kafka, &keld));
        }
    }
    assert!(different.is_empty(), "{} differ:\n{}", different.len(), different.join("\n"));
}

/// Tests that Keld's log dump tool prints the same as Kafka's, for every partition file that a node
/// wrote and for files with every record type.
#[test]
fn dump_log_output_matches_kafka_for_every_file() {
    let mut node = TestNode::started(Broker::under_test(), NodeOptions::default())
        .unwrap_or_else(|error| panic!("start the node: {error:#}"));
    let folder = node.directory().join("scripts");
    fs::create_dir(&folder).expect("a folder");
    let mut programs = programs(&folder);
    let [_, keld] = &mut programs;
    let b = node.bootstrap();
    let mut keld_does = |script: &Script, line: &str, stdin: &str| {
        let line = format!("--bootstrap-server {b} {line}");
        let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let output = keld.run(script, &arguments, stdin, &folder);
        assert_eq!(output.status, 0, "{line}: {output:?}");
    };
    keld_does(&TOPICS, "--create --topic orders --partitions 2 --config retention.ms=777000", "");
    keld_does(&TOPICS, "--create --topic gone", "");
    keld_does(&TOPICS, "--delete --topic gone", "");
    keld_does(&CONFIGS, "--alter --topic orders --add-config segment.bytes=2000000", "");
    keld_does(&CONFIGS, "--alter --broker 1 --add-config log.retention.ms=100000000", "");
    keld_does(&CONFIGS, "--alter --group shown --add-config consumer.session.timeout.ms=50000", "");
    keld_does(&PRODUCER, "--topic orders --compression-codec lz4", "one\ntwo\nthree\n");
    let reads = "--topic orders --group shown --from-beginning --max-messages 3 --timeout-ms 20000";
    keld_does(&CONSUMER, reads, "");
    keld_does(&GROUPS, "--group shown --reset-offsets --all-topics --to-earliest --execute", "");
    keld_does(&GROUPS, "--group shown --delete-offsets --topic orders:0", "");
    let begins = "--group shared --reset-offsets --topic orders --to-earliest --execute";
    keld_does(&SHARE_GROUPS, begins, "");
    node.stop().expect("a clean stop");

    let metadata = ["--cluster-metadata-decoder"];
    let offsets = ["--offsets-decoder"];
    let shares = ["--share-group-state-decoder"];
    let mut different = Vec::new();
    let mut dumped = String::new();
    let mut compare = |file: &Path, options: &[&str]| {
        let file = file.to_string_lossy().into_owned();
        let words = options.iter().copied().chain(["--files", &file]);
        let arguments: Vec<String> = words.map(str::to_owned).collect();
        let [kafka, keld] =
            programs.each_mut().map(|program| program.run(&DUMP, &arguments, "", &folder));
        let [kafka, keld] = [kafka, keld].map(|output| normal(&node, "none", &output));
        if kafka != keld {
            different.push(report(DUMP.0, &format!("{arguments:?}"), &kafka, &keld));
        }
        dumped.push_str(&keld.stdout);
    };
    let mut files = 0;
    for partition in fs::read_dir(node.log_dir()).expect("the data directory") {
        let partition = partition.expect("an entry").path();
        if !partition.is_dir() {
            continue;
        }
        let name = partition.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let options: &[&str] = match name {
            "__cluster_metadata-0" => &metadata,
            name if name.starts_with("__consumer_offsets") => &offsets,
            name if name.starts_with("__share_group_state") => &shares,
            _ => &["--print-data-log"],
        };
        for file in fs::read_dir(&partition).expect("a partition") {
            let file = file.expect("an entry").path();
            let kind = file.extension().and_then(|kind| kind.to_str()).unwrap_or_default();
            if matches!(kind, "log" | "checkpoint" | "index" | "timeindex" | "snapshot") {
                compare(&file, options);
                files += 1;
            }
        }
    }
    let bootstrap = node.log_dir().join("bootstrap.checkpoint");
    if bootstrap.exists() {
        compare(&bootstrap, &metadata);
    }
    for (name, file, options) in written(&folder) {
        compare(&file, &[name]);
        compare(&file, &[name, "--skip-record-metadata"]);
        files += 1;
        assert!(options > 10, "{name}: {options} records");
    }
    shells_agree(&mut programs, &node, &folder);
    assert!(different.is_empty(), "{} differ:\n{}", different.len(), different.join("\n"));
    assert!(files > 8, "{files} files: fewer than the written logs, the metadata and the records");
    for text in [
        "\"type\":\"REGISTER_BROKER_RECORD\"",
        "\"type\":\"CONFIG_RECORD\"",
        "\"type\":\"REMOVE_TOPIC_RECORD\"",
        "payload: three",
        "\"subscription\":{\"topics\":[\"orders\"]",
        "payload: <DELETE>",
        "\"snapshotEpoch\":0",
        "COPY_SEGMENT_FINISHED",
    ] {
        assert!(dumped.contains(text), "no {text} in what was dumped");
    }
}

/// Loads the Kafka message definitions in the directory `formats/wire/schemas/GROUP`, where `GROUP`
/// is `group`.
fn messages_of(group: &str) -> Vec<Message> {
    let schemas = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../formats/wire/schemas");
    let files = fs::read_dir(schemas.join(group)).expect("schemas");
    let mut paths: Vec<PathBuf> = files.map(|file| file.expect("a file").path()).collect();
    paths.sort();
    let text = |path: &PathBuf| fs::read_to_string(path).expect("a schema");
    paths.iter().map(|path| Message::parse(&text(path)).expect("a schema")).collect()
}

/// Returns sample keys and values for every type and version of record that Kafka's coordinators
/// store.
pub(crate) fn coordinator_records() -> Vec<KeyAndValue> {
    keyed_records(&messages_of("coordinator_records"), |_| true)
}

/// Checks that Kafka's and Keld's `kafka-metadata-shell` print the same for the whole metadata tree
/// and for parts of it.
fn shells_agree(programs: &mut [Program; 2], node: &TestNode, folder: &Path) {
    let log = node.log_dir().join("__cluster_metadata-0/00000000000000000000.log");
    let log = log.to_string_lossy().into_owned();
    for command in [
        "tree /image",
        "find /image/cluster /image/features",
        "ls /image/topics/* /image/configs",
        "cat /image/topics/byName/orders/{0,name} /image/topics /image/none",
        "cd /image",
    ] {
        let words = ["--snapshot", &log].into_iter().chain(command.split(' '));
        let arguments: Vec<String> = words.map(str::to_owned).collect();
        // Kafka's shell does not wait until it has loaded the whole log.
        eventually(&format!("both shells say the same to {command}"), || {
            let [kafka, keld] =
                programs.each_mut().map(|program| program.run(&SHELL, &arguments, "", folder));
            let [kafka, keld] = [kafka, keld].map(|output| normal(node, "none", &output));
            if kafka == keld { Ok(()) } else { Err(report(SHELL.0, command, &kafka, &keld)) }
        });
    }
}

/// Writes one log file for each record decoder of the log dump tool, with every record type and
/// version. Returns each decoder's command-line flag, file and record count.
fn written(folder: &Path) -> Vec<(&'static str, PathBuf, usize)> {
    let read = messages_of;
    let logs = [
        ("--cluster-metadata-decoder", framed_records(&read("metadata_records"))),
        ("--remote-log-metadata-decoder", remote_records(&read("storage_records"))),
        (
            "--offsets-decoder",
            keyed_records(&read("coordinator_records"), |name| {
                !name.starts_with("TransactionLog")
                    && !name.starts_with("ShareSnapshot")
                    && !name.starts_with("ShareUpdate")
            }),
        ),
        (
            "--transaction-log-decoder",
            keyed_records(&read("coordinator_records"), |name| name.starts_with("TransactionLog")),
        ),
        (
            "--share-group-state-decoder",
            keyed_records(&read("coordinator_records"), |name| {
                name.starts_with("ShareSnapshot") || name.starts_with("ShareUpdate")
            }),
        ),
    ];
    let mut files = Vec::new();
    for (option, records) in logs {
        let mut builder = BatchBuilder::new(Compression::None);
        for (key, value) in &records {
            builder
                .append(1_700_000_000_000, key.as_deref(), value.as_deref(), &[])
                .expect("it fits");
        }
        let at = folder.join(unique("log"));
        fs::create_dir(&at).expect("a folder");
        let file = at.join("00000000000000000000.log");
        fs::write(&file, builder.finish().expect("a batch")).expect("a file");
        files.push((option, file, records.len()));
    }
    files
}

pub(crate) type KeyAndValue = (Option<Bytes>, Option<Bytes>);

fn random(message: &Message, version: i16, seed: u64) -> Vec<u8> {
    let schema = Schema { message, version };
    let shape = Shape { unknown_tags: false, elements_max: 3 };
    schema.bytes(&schema.random(&mut Seeded::of(&message.name, seed), shape))
}

fn framed(message: &Message, version: i16, body: &[u8]) -> KeyAndValue {
    let mut value = Vec::new();
    for number in [1, message.key.unwrap_or_default(), version] {
        put_varint(&mut value, usize::try_from(number).expect("small"));
    }
    value.extend(body);
    (None, Some(value.into()))
}

fn framed_records(messages: &[Message]) -> Vec<KeyAndValue> {
    let mut records = Vec::new();
    for message in messages {
        for version in message.versions.each() {
            for seed in 0..4 {
                records.push(framed(message, version, &random(message, version, seed)));
            }
        }
    }
    // Unsupported frame versions, an unknown type, trailing bytes and a truncated frame.
    let broken: [&[u8]; 5] =
        [&[0, 20, 0, 0], &[2, 20, 0, 0], &[1, 99, 0, 0], &[1, 20, 0, 0, 7], &[1]];
    records.extend(broken.map(|value| (None, Some(Bytes::copy_from_slice(value)))));
    records
}

fn keyed_records(messages: &[Message], is_wanted: fn(&str) -> bool) -> Vec<KeyAndValue> {
    let mut records = Vec::new();
    let with_version = |version: i16, body: Vec<u8>| {
        let bytes: Vec<u8> = version.to_be_bytes().into_iter().chain(body).collect();
        Some(Bytes::from(bytes))
    };
    for key in messages.iter().filter(|key| key.kind == "coordinator-key" && is_wanted(&key.name)) {
        let kind = key.key.unwrap_or_default();
        let value = messages.iter().find(|value| {
            value.kind == "coordinator-value" && value.key == key.key && is_wanted(&value.name)
        });
        let value = value.expect("a key has a value");
        for version in value.versions.each() {
            for seed in 0..4 {
                let key = with_version(kind, random(key, 0, seed));
                records.push((key, with_version(version, random(value, version, seed))));
            }
        }
        records.push((with_version(kind, random(key, 0, 9)), None));
        let unknown = with_version(value.versions.max + 1, Vec::new());
        records.push((with_version(kind, random(key, 0, 9)), unknown));
    }
    records.push((with_version(99, Vec::new()), with_version(0, Vec::new())));
    records.push((Some(Bytes::from_static(&[0])), None));
    records
}

fn remote_records(messages: &[Message]) -> Vec<KeyAndValue> {
    let mut records = Vec::new();
    for message in messages.iter().filter(|message| message.name.starts_with("Remote")) {
        for (seed, state) in [(0, 0), (1, 1), (2, 2), (3, 0)] {
            let schema = Schema { message, version: 0 };
            let shape = Shape { unknown_tags: false, elements_max: 3 };
            let mut value = schema.random(&mut Seeded::of(&message.name, seed), shape);
            // Avoid values that Kafka's tiered storage classes reject, because those errors are
            // Java-specific.
            for (field, value) in schema.present(&message.fields).zip(&mut value.fields) {
                match field.name.as_str() {
                    "StartOffset" => *value = Value::Int(5),
                    "EndOffset" => *value = Value::Int(5000),
                    "SegmentLeaderEpochs" if seed < 3 => {
                        let epoch = |epoch: i64| {
                            let fields = vec![Value::Int(epoch), Value::Int(epoch * 100)];
                            Value::Struct(Struct { fields, unknown: Vec::new() })
                        };
                        *value = Value::Array(vec![epoch(17), epoch(2), epoch(40)]);
                    }
                    "SegmentLeaderEpochs" => *value = Value::Array(Vec::new()),
                    "RemoteLogSegmentState" | "RemotePartitionDeleteState" => {
                        *value = Value::Int(state);
                    }
                    _ => {}
                }
            }
            records.push(framed(message, 0, &schema.bytes(&value)));
        }
    }
    records
}
