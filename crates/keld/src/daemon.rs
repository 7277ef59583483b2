//! Background nodes: `kafka-server-start -daemon` and `kafka-server-stop`.
//!
//! Kafka's stop script signals every broker on the machine. This one stops only the nodes that were
//! started with `-daemon` and the same `LOG_DIR`.

use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};

use anyhow::Context;
use clap::{CommandFactory as _, Parser};
use keld_config::NodeConfig;
use rustix::process::{Pid, Signal, kill_process};

use crate::command_output::print_status;

/// The nodes' output file, named as by Kafka's scripts.
const OUTPUT: &str = "kafkaServer.out";

/// The PID file. Each line has a process id and a node id.
const PID_FILE: &str = "kafkaServer.pid";

/// `$LOG_DIR`, or `logs` in the working directory. Kafka's documentation runs the scripts from its
/// home directory, which gives the same path.
fn log_directory() -> PathBuf {
    let named = env::var_os("LOG_DIR").filter(|name| !name.is_empty());
    named.map_or_else(|| PathBuf::from("logs"), PathBuf::from)
}

/// Opens a file in the log directory for appending.
fn open(name: &str) -> anyhow::Result<File> {
    let log_directory = log_directory();
    let path = log_directory.join(name);
    fs::create_dir_all(&log_directory)
        .and_then(|()| OpenOptions::new().create(true).append(true).open(&path))
        .with_context(|| {
            format!("cannot write {}: set LOG_DIR to another directory", path.display())
        })
}

/// Starts the node as a background process, and returns. The process gets the command-line
/// arguments `words`, without the `-daemon` flag.
pub(crate) fn start(words: &[String], config: &NodeConfig) -> anyhow::Result<ExitCode> {
    let (output, mut nodes) = (open(OUTPUT)?, open(PID_FILE)?);
    let others =
        words.iter().skip(1).filter(|word| !["-daemon", "--daemon"].contains(&word.as_str()));
    let child = Command::new(env::current_exe().context("cannot locate the keld executable")?)
        .arg("start")
        .args(others)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        // A process group of its own detaches the node from Ctrl-C and terminal hangup.
        .process_group(0)
        .spawn()
        .context("cannot start the node")?;
    writeln!(nodes, "{} {}", child.id(), config.node_id)?;
    print_status(format_args!(
        "node {} is process {}; its output is in {}",
        config.node_id,
        child.id(),
        log_directory().join(OUTPUT).display()
    ));
    Ok(ExitCode::SUCCESS)
}

/// Stops nodes that were started with `kafka-server-start -daemon` and the same LOG_DIR.
#[derive(Debug, Parser)]
#[command(name = "kafka-server-stop")]
struct Stop {
    /// Stop only the node with this ID.
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
}

/// The definition of `kafka-server-stop`, for its man page.
pub(crate) fn command() -> clap::Command {
    Stop::command()
}

pub(crate) fn stop(words: &[String]) -> anyhow::Result<ExitCode> {
    let wanted = Stop::parse_from(words).node_id;
    let path = log_directory().join(PID_FILE);
    let text = fs::read_to_string(&path).unwrap_or_default();
    let mut left = String::new();
    let mut stopped = 0;
    for line in text.lines() {
        let Some((process, node)) = line.split_once(' ') else { continue };
        let Some(id) = process.parse().ok().and_then(Pid::from_raw) else { continue };
        if !is_node(process) {
            continue;
        }
        if wanted.is_none_or(|wanted| node.parse() == Ok(wanted)) {
            kill_process(id, Signal::TERM)
                .with_context(|| format!("cannot stop process {process}"))?;
            stopped += 1;
        } else {
            left.push_str(line);
            left.push('\n');
        }
    }
    if stopped == 0 {
        print_status("No kafka server to stop");
        return Ok(ExitCode::FAILURE);
    }
    fs::write(&path, left).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(ExitCode::SUCCESS)
}

/// Whether the process with the ID `process` is still a Keld node, judging by its command line. The
/// check is needed because process IDs are reused.
fn is_node(process: &str) -> bool {
    keld_env::os::platform::first_argument(process).is_some_and(|word| word == "start")
}
