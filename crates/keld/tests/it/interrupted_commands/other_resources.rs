//! Interrupts the commands of `tests/commands/interrupted.txt`.

use std::cell::LazyCell;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use keld_testkit::eventually;
use serde_json::Value;

use super::case_table::{Case, CaseTable};
use super::request_gate::{Cut, RequestGate};
use super::{is_full_sweep, system_calls};
use crate::multi_node_dev::Nodes;
use crate::{Dev, KELD, WITH_RIGHTS, text};

/// A cluster's bootstrap servers, and the gate in front of them.
struct Target {
    address: String,
    gate: Arc<RequestGate>,
}

/// The trials of one case.
struct Trials<'a> {
    target: &'a Target,
    /// The address of the cluster that links read.
    source: &'a str,
    parent: &'a Path,
    number: usize,
    case: &'a Case,
}

/// One run of a case, on resources of its own.
struct Trial<'a> {
    of: &'a Trials<'a>,
    name: String,
    directory: String,
}

impl Target {
    fn new(address: String) -> Self {
        let gate = RequestGate::start(&address.split(',').collect::<Vec<_>>());
        Self { address, gate }
    }
}

impl Trials<'_> {
    fn prepare(&self, step: usize) -> Trial<'_> {
        // SQL takes this as a name without quotes.
        let name = format!("case{:02}x{step:02}", self.number);
        let directory = self.parent.join(&name).display().to_string();
        fs::create_dir(&directory).expect("created");
        let trial = Trial { of: self, name, directory };

        for (kind, arguments) in &self.case.directives {
            trial.apply(kind, arguments);
        }
        trial
    }

    fn interrupt_requests(&self) {
        let reference = self.prepare(99);
        let before = reference.state();
        let steps = reference.run_until(&self.case.command, Cut::AfterSteps(usize::MAX));
        assert!(steps > 0, "`{}` sent no changing request", self.case.command);
        let expected = reference.await_change(&before);

        if !self.case.is("additive") {
            // As if only the last response had been lost.
            reference.finish(&steps.to_string(), &expected);
        }
        for step in (1..steps).filter(|step| is_full_sweep() || step + 1 == steps) {
            let trial = self.prepare(step);
            trial.run_until(&self.case.command, Cut::AfterSteps(step));
            trial.finish(&step.to_string(), &expected);
        }
    }

    fn interrupt_system_calls(&self) {
        let command = |trial: &Trial<'_>| trial.command(&self.case.command, &self.target.address);
        let reference = self.prepare(99);
        let before = reference.state();
        let steps = system_calls::steps(&command(&reference), &reference.name);
        let expected = reference.await_change(&before);

        let mut was_killed = false;
        for (number, step) in steps.iter().enumerate() {
            let trial = self.prepare(number);
            was_killed |= system_calls::run_until(&command(&trial), step);
            trial.finish(&format!("{step:?}"), &expected);
        }
        assert!(was_killed, "`{}` was never interrupted", self.case.command);
    }
}

impl Trial<'_> {
    fn expand(&self, line: &str) -> String {
        let line = line.replace("SOURCE", self.of.source).replace("HERE", &self.of.target.address);
        line.replace('@', &self.name).replace("DIR", &self.directory)
    }

    /// The command `line` for the cluster at `address`.
    fn command(&self, line: &str, address: &str) -> Command {
        let mut words: Vec<String> =
            self.expand(line).split(' ').map(|word| word.replace('␣', " ")).collect();
        if line.starts_with("kafka-") && !line.contains("--bootstrap-server") {
            let at = if line.starts_with("kafka-cluster") { 2 } else { 1 };
            words.insert(at, address.to_owned());
            words.insert(at, "--bootstrap-server".to_owned());
        }

        let mut command = Command::new(KELD);
        command.args(words).env("KELD_BOOTSTRAP_SERVERS", address);
        command.env("HOME", &self.directory).env("XDG_CONFIG_HOME", &self.directory);
        command
    }

    /// Runs `line` with one record as its input, and returns its output or its error.
    fn run(&self, line: &str) -> Result<String, String> {
        let mut command = self.command(line, &self.of.target.address);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("keld starts");
        // Most commands read nothing.
        child.stdin.take().expect("its input").write_all(b"record\n").ok();

        let output = child.wait_with_output().expect("its end");
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn ok(&self, line: &str) {
        if let Err(error) = self.run(line) {
            panic!("`{}` for `{}`: {error}", self.expand(line), self.of.case.command);
        }
    }

    fn run_until(&self, line: &str, cut: Cut) -> usize {
        let gate = &self.of.target.gate;
        gate.run_command_until("", self.command(line, &gate.address()), cut)
    }

    /// Applies a directive, if it prepares the trial.
    fn apply(&self, kind: &str, arguments: &str) {
        match kind {
            "prepare" => self.ok(arguments),
            "until" => {
                eventually(arguments, || self.run(arguments));
            }
            "begin" => {
                self.run_until(arguments, Cut::BeforeCommit);
            }
            "file" => {
                let line = self.expand(arguments);
                let (path, content) = line.split_once(' ').expect("a path and a text");
                fs::create_dir_all(Path::new(path).parent().expect("a parent")).expect("created");
                fs::write(path, content.replace("\\n", "\n")).expect("written");
            }
            _ => {}
        }
    }

    /// The rows of all views, without the trial's name. A view that fails has none.
    fn state(&self) -> Vec<String> {
        let mut state = Vec::new();
        for view in self.of.case.all("view") {
            let [line, selector, fields] = columns(view);
            let output = self.run(&format!("{line} --json")).unwrap_or_default();
            let rows = match serde_json::from_str::<Value>(&output) {
                Ok(Value::Array(rows)) => rows,
                other => Vec::from_iter(other.ok()),
            };
            for row in rows.iter().filter(|row| row.to_string().contains(&self.expand(selector))) {
                let values = fields.split_whitespace().map(|field| match field {
                    // The other states come and go by themselves.
                    "state" => Value::from(row["state"] == "paused"),
                    field => row[field].clone(),
                });
                let row = if fields.is_empty() { row.clone() } else { values.collect() };
                state.push(format!("{line}: {row}"));
            }
        }
        for view in self.of.case.all("lines") {
            let [line, selector] = columns(view);
            let output = self.run(line).unwrap_or_default();
            let selected = output.lines().filter(|it| it.contains(&self.expand(selector)));
            state.extend(selected.map(str::to_owned));
        }

        state.sort();
        state.iter().map(|row| row.replace(&self.name, "@")).collect()
    }

    /// Returns the state after a run without interruption.
    fn await_change(&self, before: &[String]) -> Vec<String> {
        let case = self.of.case;
        case.all("then").into_iter().for_each(|line| self.ok(line));
        eventually(&format!("`{}` changes the state", case.command), || match self.state() {
            state if state == before && has_state(case) => Err(format!("{state:#?}")),
            state => Ok(state),
        })
    }

    /// Runs the command again. It may fail if nothing is left to do, so the state decides if the
    /// case has one.
    fn finish(&self, step: &str, expected: &[String]) {
        let case = self.of.case;
        let result = self.run(&case.command);
        let what = format!("`{}` is complete after step {step}: {result:?}", case.command);
        assert!(has_state(case) || result.is_ok(), "{what}");

        case.all("then").into_iter().for_each(|line| self.ok(line));
        eventually(&what, || match self.state() {
            state if state == expected => Ok(()),
            state => Err(format!("{state:#?} instead of {expected:#?}")),
        });
    }
}

fn has_state(case: &Case) -> bool {
    !case.all("view").is_empty() || !case.all("lines").is_empty()
}

fn columns<const N: usize>(view: &str) -> [&str; N] {
    let columns: Vec<&str> = view.split('|').map(str::trim).collect();
    columns.try_into().expect(view)
}

#[test]
fn a_second_run_completes_a_change_of_any_other_resource() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let store = dir.path().join("store");
    fs::create_dir(&store).expect("created");
    let location = format!("keld.remote.location={}", store.display());
    let folders = format!("keld.pipes.folders={}", dir.path().display());
    let options = [WITH_RIGHTS[0], WITH_RIGHTS[1], location.as_str(), folders.as_str()];
    let dev = Dev::start_with(&dir.path().join("data"), &options);
    let source = Dev::start(&dir.path().join("source"));
    let one_node = Target::new(dev.address.clone());
    let two_nodes = LazyCell::new(|| {
        let nodes = Nodes::start(&dir.path().join("nodes"), 2);
        (Target::new(nodes.bootstrap()), nodes)
    });

    // Any value but `1` selects the commands that start with it.
    let start = std::env::var("KELD_INTERRUPT_ALL").ok().filter(|value| value != "1");
    for (number, case) in CaseTable::read().cases.iter().enumerate() {
        let is_selected = start.as_deref().is_none_or(|start| case.command.starts_with(start));
        if !is_selected || !(is_full_sweep() || case.is("default")) {
            continue;
        }

        println!("keld {}", case.command);
        let target = if case.is("multi-node") { &two_nodes.0 } else { &one_node };
        let trials = Trials { target, source: &source.address, parent: dir.path(), number, case };
        if case.is("local") {
            trials.interrupt_system_calls();
        } else {
            trials.interrupt_requests();
        }
    }
}
