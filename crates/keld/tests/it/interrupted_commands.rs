//! Kills each command that changes something before each of its changing requests, and runs it
//! again. The result must be that of a run without interruption.
//!
//! This file has the commands for topics and groups. Some steps and commands are left out unless
//! `KELD_INTERRUPT_ALL` is set.

mod case_table;
mod other_resources;
mod reassignments;
mod request_gate;
mod system_calls;
mod unreplicated_records;

use keld_testkit::{eventually, setup};
use serde_json::Value;

use self::case_table::CaseTable;
use self::request_gate::RequestGate;
use crate::fixture::Fixture;
use crate::record_search::{ok, run};
use crate::topic_erase::holds;
use crate::{Dev, text};

/// In every line, `@` stands for the name of a topic with keyed records and the group `@-group`.
/// `DIR` stands for a temporary directory.
struct Case {
    prepare: &'static [&'static str],
    command: &'static str,
    /// A part of the error with which a second run may refuse, and the commands that it advises.
    remedies: &'static [(&'static str, &'static [&'static str])],
}

const fn plain(command: &'static str) -> Case {
    Case { prepare: &[], command, remedies: &[] }
}

/// The most steps of a command that are all tried by default.
const ALL_STEPS_MAX: usize = 5;

const DELETE_COPY: (&str, &[&str]) = ("an interrupted copy left it", &["topic delete @-new"]);

const DEAD_LETTER: &str = "produce @-letters -H __connect.errors.topic=@ \
    -H __connect.errors.partition=0 -H __connect.errors.offset=0 -H __connect.errors.task.id=0";

const CASES: &[Case] = &[
    plain("topic rename @ @-new"),
    plain("topic copy @ @-new -p 3 --partitioner murmur2 --allow-repeats"),
    plain("topic copy @ @-new -p 4 --partitioner murmur2 --cutover --retire-as @-old"),
    plain("topic trim @ --to 2 --execute"),
    plain("topic erase @ --key k3 --execute --no-strict"),
    Case {
        prepare: &["config set topic:@ cleanup.policy=compact"],
        ..plain("topic erase @ --where key=k3 --execute --no-strict")
    },
    plain("topic grow @ -p 3"),
    plain("topic delete @"),
    plain("topic delete @ --purge"),
    plain("group reset @-group @ --to latest --execute"),
    plain("group skip @-group @ -p 0 --offset 1 --execute"),
    plain("group delete @-group"),
    Case { prepare: &["topic delete @"], ..plain("topic undelete @ --as @-new") },
    Case { remedies: &[DELETE_COPY], ..plain("topic copy @ @-new") },
    Case {
        prepare: &[],
        command: "topic rename @ @-new --by-copy",
        remedies: &[
            DELETE_COPY,
            (
                "interrupted rename",
                &["config unset topic:@ max.message.bytes", "topic delete @-new"],
            ),
        ],
    },
    Case {
        prepare: &["topic save @ DIR/@.keld"],
        command: "topic load DIR/@.keld --as @-new",
        remedies: &[("--resume", &["topic load DIR/@.keld --as @-new --resume"])],
    },
    Case {
        prepare: &["topic create @-letters -p 1", DEAD_LETTER],
        ..plain("topic redrive @-letters --execute")
    },
];

/// One run of a case, on topics of its own.
struct Trial<'a> {
    dev: &'a Dev,
    gate: &'a RequestGate,
    directory: &'a str,
    case: &'a Case,
    name: String,
}

impl Trial<'_> {
    fn expand(&self, line: &str) -> String {
        line.replace('@', &self.name).replace("DIR", self.directory)
    }

    fn prepare(&self) {
        let records: String = (0..12).map(|number| format!("k{number}:{number}\n")).collect();
        ok(self.dev, &self.expand("topic create @ -p 2 -c retention.ms=-1"), "");
        ok(self.dev, &self.expand("produce @ -K :"), &records);
        ok(self.dev, &self.expand("group reset @-group @ --to 1 --execute --no-strict"), "");
        for line in self.case.prepare {
            ok(self.dev, &self.expand(line), "letter\n");
        }
    }

    fn run_until(&self, allowed: usize) -> usize {
        self.gate.run_until(&self.name, &self.expand(self.case.command), allowed)
    }

    /// Runs the command again, and follows its advice. A command that has nothing left to do may
    /// fail, so only the state decides.
    fn run_again(&self) -> String {
        let line = self.expand(self.case.command);
        let words: Vec<&str> = line.split(' ').collect();
        let errors = text(&run(self.dev, &words, b"").stderr);
        let remedy = self.case.remedies.iter().find(|(error, _)| errors.contains(error));
        let Some((_, commands)) = remedy else { return errors };

        for command in *commands {
            ok(self.dev, &self.expand(command), "");
        }
        text(&run(self.dev, &words, b"").stderr)
    }

    /// The records, configs and committed offsets of the trial's topics, without its name.
    fn state(&self) -> Vec<String> {
        let rows = |line: &str| {
            let line = self.expand(line);
            let output = run(self.dev, &line.split(' ').collect::<Vec<_>>(), b"");
            serde_json::from_slice::<Vec<Value>>(&output.stdout).unwrap_or_default()
        };
        let offsets = rows("group lag @-group --json");

        let mut state = Vec::new();
        let mut names = Vec::new();
        for topic in rows("topic list --json") {
            let name = topic["topic"].as_str().expect("a name");
            if !name.starts_with(&self.name) {
                continue;
            }
            state.push(format!("{name} has {} partitions", topic["partitions"]));
            names.push(name.to_owned());
            state.push(name.to_owned() + &ok(self.dev, &format!("config get topic:{name}"), ""));
            let configs = rows(&format!("config get topic:{name} --all --json"));
            let fence = configs.iter().find(|row| row["name"] == "keld.write.fence");
            state.push(format!("{name} has the fence {}", fence.expect("a config")["value"]));
            for row in offsets.iter().filter(|row| row["topic"] == name) {
                state.push(format!("{name}-{} is at {}", row["partition"], row["committed"]));
            }
        }
        if !names.is_empty() {
            let consume =
                format!("consume {} -o beginning -e -f %t,%p,%o,%k,%s\\n", names.join(" "));
            state.extend(ok(self.dev, &consume, "").lines().map(str::to_owned));
        }
        state.sort();
        state.iter().map(|line| line.replace(&self.name, "@")).collect()
    }
}

#[test]
fn a_second_run_completes_a_rename_or_a_copy() {
    interrupt_all(is_rename_or_copy);
}

#[test]
fn a_second_run_completes_every_other_command() {
    interrupt_all(|case| !is_rename_or_copy(case));
}

#[test]
fn a_purge_is_completed_after_a_lost_response() {
    let flags = ["--request-faults", "--override", "keld.topic.delete.grace.ms=0"];
    let mut fixture = Fixture::spawn(&mut std::process::Command::new(crate::KELD), &flags);
    let fault =
        serde_json::json!({ "command": "fault", "api": "DeleteTopics", "action": "drop-response" });

    for flag in ["--if-exists", ""] {
        fixture.output_of("$0 topic create people -p 1; echo personal data | $0 produce people");
        let rule = fixture.run(&fault)["rule"].clone();

        let output = fixture.output_of(&format!("$0 topic delete people --purge --force {flag}"));

        assert_eq!(fixture.run(&serde_json::json!({ "command": "hits", "rule": rule }))["hits"], 1);
        assert_eq!(output, "purged topic people\n");
        assert!(!holds(fixture.field("data_directory").as_ref(), "personal data"));
    }
}

#[test]
fn a_purge_without_a_grace_period_is_completed_after_any_step() {
    let dir = tempfile::tempdir().expect("temporary directory");
    // Only a purge removes the files within the test's time.
    let options = ["keld.topic.delete.grace.ms=0", "log.segment.delete.delay.ms=3600000"];
    let dev = Dev::start_with(dir.path(), &options);
    let gate = RequestGate::start(&[dev.address.as_str()]);

    for step in 1_usize.. {
        let topic = format!("purged-{step:02}");
        ok(&dev, &format!("topic create {topic} -p 1"), "");
        ok(&dev, &format!("produce {topic}"), "personal data\n");
        assert!(holds(dir.path(), "personal data"));

        let line = format!("topic delete {topic} --purge --if-exists");
        let sent = gate.run_until(&topic, &line, step);
        ok(&dev, &line, "");
        eventually(&format!("the records are erased after step {step}"), || {
            if holds(dir.path(), "personal data") { Err("a file has them") } else { Ok(()) }
        });
        if sent < step {
            break;
        }
    }
}

#[test]
fn every_command_has_a_case_or_a_reason() {
    let page = setup::tests_directory().join("../docs/reference/commands.md");
    let page = std::fs::read_to_string(page).expect("the reference");
    let titles = page.lines().filter_map(|line| line.strip_prefix("##"));
    let mut names: Vec<&str> =
        titles.filter_map(|title| title.trim_start_matches('#').strip_prefix(" keld ")).collect();
    assert!(names.len() > 100, "the reference has another layout");
    for script in keld_cli::kafka_scripts() {
        names.push(script);
    }

    let table = CaseTable::read();
    let mut lines: Vec<&str> = table.cases.iter().map(|case| case.command.as_str()).collect();
    for case in CASES {
        lines.push(case.command);
    }
    for (command, _) in reassignments::CYCLE {
        lines.push(command);
    }
    lines.extend(table.skipped.iter().map(String::as_str));

    // A command with subcommands is covered through them.
    let is_covered = |name: &str| {
        let start = format!("{name} ");
        lines.iter().any(|line| *line == name || line.starts_with(&start))
    };
    names.retain(|name| !is_covered(name));
    assert!(names.is_empty(), "add to tests/commands/interrupted.txt: {names:?}");
}

fn is_full_sweep() -> bool {
    std::env::var_os("KELD_INTERRUPT_ALL").is_some()
}

fn is_rename_or_copy(case: &Case) -> bool {
    ["topic rename", "topic copy"].iter().any(|verb| case.command.starts_with(verb))
}

fn interrupt_all(is_selected: fn(&Case) -> bool) {
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(&dir.path().join("data"));
    let gate = RequestGate::start(&[dev.address.as_str()]);
    let directory = dir.path().to_str().expect("a UTF-8 path");

    for (number, case) in CASES.iter().filter(|case| is_selected(case)).enumerate() {
        let trial = |step: usize| {
            let name = format!("case{number:02}-{step:02}");
            let trial = Trial { dev: &dev, gate: &gate, directory, case, name };
            trial.prepare();
            trial
        };
        let reference = trial(99);
        let before = reference.state();
        let steps = reference.run_until(usize::MAX);
        let expected = reference.state();
        assert!(steps > 0 && expected != before, "`{}` changed nothing", case.command);

        let finish = |trial: &Trial<'_>, step: usize| {
            let errors = trial.run_again();
            let what = format!("`{}` after {step} of {steps} steps: {errors}", case.command);
            eventually(&what, || match trial.state() {
                state if state == expected => Ok(()),
                state => Err(format!("{state:#?} instead of {expected:#?}")),
            });
        };
        let tries_all = steps <= ALL_STEPS_MAX || is_full_sweep();
        std::thread::scope(|scope| {
            // Before the first step, nothing has changed.
            for step in (1..steps).step_by(if tries_all { 1 } else { 2 }) {
                scope.spawn(move || {
                    let trial = trial(step);
                    trial.run_until(step);
                    finish(&trial, step);
                });
            }
            // As if only the last response had been lost.
            finish(&reference, steps);
        });
    }
}
