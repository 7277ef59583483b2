//! Reads a fixture's commands from standard input, one JSON object per line, and answers each with
//! one line once it is in effect.

use std::io::{self, BufRead as _, Read as _};

use anyhow::{Context, anyhow, ensure};
use keld_client::{Admin, GroupId};
use keld_env::Env;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::admin_commands::{AdminCommands, TIMEOUT_MS};
use super::request_faults::{FaultRequest, FaultRules};
use super::{NodeProcess, spawn, stop_all};
use crate::command_output::print_result;

/// A command takes a few hundred bytes.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// Commands that wait for an earlier one. The end of the input is seen only after them.
const QUEUED_COMMANDS_MAX: usize = 1024;

#[derive(Debug, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case", deny_unknown_fields)]
enum FaultCommand {
    Kill { node: u16 },
    Stop { node: u16 },
    Start { node: u16 },
    Pause { node: u16 },
    Resume { node: u16 },
    MoveLeader { topic: String, partition: i32, node: u16 },
    Evict { group: String, client_id: Option<String> },
    AwaitAssignment { group: String, members: Option<usize>, timeout_ms: Option<u32> },
    AwaitZeroLag { group: String, topic: String, timeout_ms: Option<u32> },
    Fault(FaultRequest),
    Hits { rule: usize },
    Clear {},
}

/// The parts of a fixture that commands act on.
pub(super) struct FaultCommands<'a> {
    pub(super) env: &'a Env,
    pub(super) admin: Admin,
    pub(super) processes: &'a mut [NodeProcess],
    /// `None` without `--request-faults`.
    pub(super) rules: Option<FaultRules>,
}

impl FaultCommands<'_> {
    /// Answers commands until standard input ends, which also cancels a command that is waiting.
    pub(super) async fn serve(mut self) -> anyhow::Result<()> {
        let (mut lines, mut input_ended) = read_lines()?;
        while let Some(line) = lines.recv().await {
            let answer = tokio::select! {
                biased;
                answer = self.execute(&line) => answer,
                ended = &mut input_ended => {
                    // The test runner may be dead, and then the output is closed too.
                    for _ in 0..=lines.len() {
                        print_answer(Err(anyhow!("cancelled, because standard input closed"))).ok();
                    }
                    return ended?;
                }
            };
            print_answer(answer)?;
        }
        input_ended.await?
    }

    async fn execute(&mut self, line: &[u8]) -> anyhow::Result<Value> {
        let env = self.env;
        let cluster = AdminCommands { env, admin: self.admin.clone() };
        match serde_json::from_slice(line).context("invalid command")? {
            FaultCommand::Kill { node } => self.running(node)?.kill(),
            FaultCommand::Stop { node } => {
                let process = self.running(node)?;
                signal(process, Signal::CONT)?;
                stop_all(env, std::slice::from_mut(process)).await;
            }
            FaultCommand::Start { node } => {
                let process = self.node(node)?;
                ensure!(process.ended.is_some(), "node {node} is running; stop or kill it first");
                process.child = spawn(&process.home)?;
                process.ended = None;
                let url = format!("http://{}/health/ready", process.http);
                process.await_url(env, &url).await?;
            }
            FaultCommand::Pause { node } => signal(self.running(node)?, Signal::STOP)?,
            FaultCommand::Resume { node } => signal(self.running(node)?, Signal::CONT)?,
            FaultCommand::MoveLeader { topic, partition, node } => {
                self.running(node)?;
                cluster.move_leader(&topic, partition, node).await?;
            }
            FaultCommand::Evict { group, client_id } => {
                let group = GroupId::new(group.as_str());
                let evicted = cluster.evict(&group, client_id.as_deref()).await?;
                return Ok(json!({ "ok": true, "evicted": evicted }));
            }
            FaultCommand::AwaitAssignment { group, members, timeout_ms } => {
                let group = GroupId::new(group.as_str());
                let timeout_ms = timeout_ms.unwrap_or(TIMEOUT_MS);
                cluster.await_assignment(&group, members.unwrap_or(1), timeout_ms).await?;
            }
            FaultCommand::AwaitZeroLag { group, topic, timeout_ms } => {
                let group = GroupId::new(group.as_str());
                cluster.await_zero_lag(&group, &topic, timeout_ms.unwrap_or(TIMEOUT_MS)).await?;
            }
            FaultCommand::Fault(request) => {
                let rules = self.rules()?.clone();
                let topic = match &request.topic {
                    Some(name) => Some(cluster.topic(name).await?),
                    None => None,
                };
                return Ok(json!({ "ok": true, "rule": rules.add(request, topic)? }));
            }
            FaultCommand::Hits { rule } => {
                return Ok(json!({ "ok": true, "hits": self.rules()?.hits(rule)? }));
            }
            FaultCommand::Clear {} => self.rules()?.clear(),
        }
        Ok(json!({ "ok": true }))
    }

    fn node(&mut self, id: u16) -> anyhow::Result<&mut NodeProcess> {
        let count = self.processes.len();
        let process = self.processes.iter_mut().find(|process| process.ports.id == id);
        let process = process.with_context(|| format!("no node {id}: the IDs are 1 to {count}"))?;
        process.poll_exit()?;
        Ok(process)
    }

    fn running(&mut self, id: u16) -> anyhow::Result<&mut NodeProcess> {
        let process = self.node(id)?;
        ensure!(process.ended.is_none(), "node {id} is not running; start it first");
        Ok(process)
    }

    fn rules(&self) -> anyhow::Result<&FaultRules> {
        self.rules.as_ref().context("start the fixture with --request-faults")
    }
}

fn print_answer(answer: anyhow::Result<Value>) -> anyhow::Result<()> {
    let answer =
        answer.unwrap_or_else(|error| json!({ "ok": false, "error": format!("{error:#}") }));
    print_result(format_args!("{answer}\n"))
}

fn signal(process: &NodeProcess, signal: Signal) -> anyhow::Result<()> {
    kill_process(Pid::from_child(&process.child), signal).context("cannot signal the node")
}

/// The lines of standard input, and how it ended.
type InputLines = (mpsc::Receiver<Vec<u8>>, oneshot::Receiver<anyhow::Result<()>>);

/// Reads on a thread of its own: standard input may be a pipe, a socket or a terminal, and the
/// process must be able to exit during a read.
fn read_lines() -> io::Result<InputLines> {
    let (line_sender, lines) = mpsc::channel(QUEUED_COMMANDS_MAX);
    let (end_sender, end) = oneshot::channel();
    std::thread::Builder::new().name("commands".to_owned()).spawn(move || {
        // Nobody listens only if the process is exiting.
        end_sender.send(forward_lines(&line_sender)).ok();
    })?;
    Ok((lines, end))
}

fn forward_lines(lines: &mpsc::Sender<Vec<u8>>) -> anyhow::Result<()> {
    let mut input = io::stdin().lock();
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut input).take(LINE_BYTES_MAX);
        // A socket whose other end has died reports an error instead of its end.
        if limited.read_until(b'\n', &mut line).unwrap_or(0) == 0 {
            return Ok(());
        }
        ensure!(limited.limit() > 0, "a command is longer than {LINE_BYTES_MAX} bytes");
        if !line.trim_ascii().is_empty() {
            lines.blocking_send(line)?;
        }
    }
}
