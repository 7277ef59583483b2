//! The `keld` binary: dispatches to a command and returns its exit code.

mod audit;
mod balancer;
mod command_output;
mod command_tree;
mod completions;
mod console;
mod container;
mod daemon;
mod demo;
mod dev;
mod embedded_node;
mod full_disk;
mod health;
mod health_metrics;
mod internal_client;
mod jaas_file;
mod local_cluster;
mod logging;
mod man_pages;
mod node_services;
mod otlp;
mod pipe_authorizer;
mod pipes;
mod process_metrics;
#[cfg(test)]
mod reference_docs;
mod retention_readers;
mod saved_throttles;
mod schema_registry;
mod sql_server;
mod start;
mod storage;
mod systemd_notify;
mod unoptimized_build;
mod zookeeper_data;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use command_output::print_result;

/// The global allocator is mimalloc, because it keeps freed memory for reuse by the next request.
/// Page faults on fresh memory would cost more than the broker's own work on it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const HELP: &str = "\
Keld: a Kafka-compatible event streaming platform

Usage: keld <COMMAND>; see keld help <COMMAND>

Run a node:
  dev          run a local broker, or several (--nodes), with no configuration
  start        run a node from its server.properties
  container    run a node from KAFKA_* environment variables
  storage      format a node's log directories, generate IDs
  demo         run a demo on this machine's log files

Work with a Keld or Apache Kafka cluster:
  console      serve the web console for one or more clusters
  topic        create, list, describe, grow, delete and undelete topics
  produce      produce records from standard input or a file
  consume      consume or search records
  get          print the current row of one key
  sql          query topics with SQL, and run live views
  dashboard    manage the console's dashboards
  group        inspect consumer groups and lag, reset offsets
  transaction  inspect transactions and abort hanging ones
  config       show and change topic, broker and group configs
  apply        apply topics, users, ACLs and schemas from a directory
  user         create, list and delete users, change passwords
  acl          list, grant and revoke ACLs
  role         manage roles: named sets of permissions
  secure       audit the cluster's security and suggest fixes
  schema       list, register, check and delete schemas
  cluster      inspect cluster health, drain and rebalance brokers
  flow         show how topics, pipes, views and groups are connected
  why          diagnose a slow or blocked topic, group or client
  link         mirror another cluster, promote, fail over and fail back
  restore      restore topics or a cluster from the object store
  pipe         manage pipes: built-in source and sink connectors
  replay       correct a time range in the output of a pipe or stream
  cert         generate certificates for testing TLS
  log          inspect a partition's log files
  bench        benchmark a cluster, or compare two
  profile      manage named connection profiles, for -P
  completions  print shell completions for bash, zsh or fish
  man          generate man pages

Kafka's scripts, with Kafka's flags (run as keld SCRIPT, or through a symlink):
  kafka-topics, kafka-console-producer, kafka-console-consumer,
  kafka-consumer-groups, kafka-configs, kafka-get-offsets, kafka-dump-log,
  kafka-reassign-partitions, kafka-leader-election, kafka-metadata-quorum,
  kafka-features, kafka-cluster, kafka-log-dirs, kafka-broker-api-versions,
  kafka-transactions, kafka-acls, kafka-delete-records, kafka-groups,
  kafka-client-metrics, kafka-producer-perf-test, kafka-consumer-perf-test,
  kafka-e2e-latency, kafka-share-groups, kafka-streams-groups,
  kafka-console-share-consumer, kafka-verifiable-producer,
  kafka-verifiable-consumer, kafka-share-consumer-perf-test,
  kafka-verifiable-share-consumer, kafka-streams-application-reset,
  kafka-metadata-shell, kafka-replica-verification, kafka-delegation-tokens,
  kafka-jmx, kafka-storage, kafka-server-start, kafka-server-stop

Example:
  keld dev
  echo hello | keld produce greetings
  keld consume greetings -o beginning -e
";

fn main() -> ExitCode {
    jaas_file::export_krb5_conf();
    // A huge page is zeroed entirely on first touch, which accounted for half of the startup time
    // and of an idle node's memory. The allocator requests none (`no_thp`), but some systems enable
    // them for all processes.
    keld_env::os::platform::disable_huge_pages();
    let words: Vec<OsString> = std::env::args_os().collect();
    match run(words) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("keld: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(mut words: Vec<OsString>) -> anyhow::Result<ExitCode> {
    // `keld help topic create` is `keld topic create --help`.
    if words.len() > 2 && words.get(1).is_some_and(|word| word == "help") {
        words.remove(1);
        words.push("--help".into());
    }
    // A lossy conversion could name a different file.
    let text = |word: &OsString| {
        let word = word.clone().into_string();
        word.map_err(|word| anyhow::anyhow!("argument {} is not valid UTF-8", word.display()))
    };
    let mut arguments = words.iter().map(text).collect::<anyhow::Result<Vec<String>>>()?;
    let program = arguments.first().map(Path::new).and_then(Path::file_stem);
    let program = program.and_then(OsStr::to_str).unwrap_or("keld").to_owned();
    if !program.starts_with("kafka-") && !arguments.is_empty() {
        arguments.remove(0);
    }
    let verb = arguments.first().map(Path::new).and_then(Path::file_stem);
    match verb.and_then(OsStr::to_str).unwrap_or_default() {
        "" => {
            print_result(HELP)?;
            Ok(ExitCode::FAILURE)
        }
        "help" | "-h" | "--help" => {
            print_result(HELP)?;
            Ok(ExitCode::SUCCESS)
        }
        "version" | "-V" | "--version" => {
            print_result(concat!(
                "keld ",
                env!("CARGO_PKG_VERSION"),
                " (Apache Kafka 4.4 protocol)\n"
            ))?;
            Ok(ExitCode::SUCCESS)
        }
        "start" | "kafka-server-start" => start::run(&arguments),
        "kafka-server-stop" => daemon::stop(&arguments),
        "container" => container::run(&arguments),
        "storage" | "kafka-storage" => storage::run(&arguments),
        "dev" => dev::run(&arguments),
        "demo" => demo::run(&arguments),
        "console" => console::command::run(&arguments),
        "completions" => completions::run(&arguments, command_tree::all()),
        "man" => man_pages::run(&arguments, &command_tree::all()),
        other if keld_cli::is_command(other) || keld_cli::is_kafka_script(other) => {
            logging::start_for_commands();
            keld_object_store::allow_msk_identity();
            if other == "bench" && !arguments.iter().any(|word| word == "--help" || word == "-h") {
                unoptimized_build::print_notice();
            }
            Ok(keld_cli::run(words))
        }
        other => {
            let own = [
                "start",
                "container",
                "storage",
                "dev",
                "demo",
                "console",
                "completions",
                "man",
                "help",
                "version",
            ];
            let scripts = ["kafka-storage", "kafka-server-start", "kafka-server-stop"];
            let known = own.into_iter().chain(keld_cli::commands().map(|(name, _)| name));
            let known = known.chain(scripts).chain(keld_cli::kafka_scripts());
            let hint = keld_config::nearest(other, known)
                .map_or_else(|| ";".to_owned(), |name| format!(": did you mean `{name}`?"));
            anyhow::bail!("unknown command `{other}`{hint} `keld help` lists them all")
        }
    }
}
