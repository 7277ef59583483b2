//! Interrupts the commands for links, pipes, restores, ACLs, roles, users and schemas.

use std::fs;
use std::path::Path;

use keld_testkit::eventually;
use serde_json::Value;

use super::is_full_sweep;
use super::request_gate::RequestGate;
use crate::record_search::{ok, run};
use crate::{Dev, WITH_RIGHTS, text};

/// A part of the state: a command, a text that selects its rows, and their fields that do not vary.
/// With no fields, a row counts as a whole.
type View = (&'static str, &'static str, &'static [&'static str]);

/// In every line, `@` stands for a name of the trial's own, `DIR` for its directory, `HERE` for the
/// broker and `SOURCE` for another cluster.
struct Case {
    /// A line that starts with `until` is repeated until it succeeds.
    prepare: &'static [&'static [&'static str]],
    command: &'static str,
    views: &'static [View],
}

const SOURCE_TOPIC: &[&str] = &["topic create @ -p 1 -b SOURCE", "produce @ -b SOURCE"];
const CREATE_LINK: &str = "link create @ --from SOURCE --topics @";
const MIRRORED: &[&str] = &[CREATE_LINK, "until topic describe @", "until link verify @"];
const LINKS: &[View] = &[("link list", "@", &["link", "state"])];
const MIRRORS: &[View] = &[LINKS[0], ("config get topic:@", "keld.mirror.link", &["value"])];

const TOPIC: &[&str] = &["topic create @ -p 1"];
const CREATE_PIPE: &str = "pipe create @ -c from=@ -c to=@-out";
const PIPES: &[View] = &[("pipe list", "@", &["pipe", "from", "to", "state"])];

const BACKED_UP: &[&str] = &[
    "topic create @ -p 1 -c remote.storage.enable=true",
    "produce @",
    "group reset @-group @ --to latest --execute",
    "restore --flush",
];
const RANGES: &[&str] = &["topic", "start", "end"];
const RESTORED: &[View] = &[
    ("topic describe @", "@", RANGES),
    ("config get topic:@", "", &["name"]),
    ("group lag @-group", "@", &["topic", "committed"]),
];

const ADD_ACLS: &str = "acl add @ read,describe -t @ -g @-group";
const ALLOW_ROLE: &str = "role allow @ read -t @";
const GIVE_ROLE: &str = "role give @ anna bob";
const ACLS: &[View] = &[("acl list", "@", &[])];
const ROLES: &[View] = &[ACLS[0], ("role list", "@", &[])];

const CREATE_USER: &str = "user create @ --mechanism SCRAM-SHA-512 --password-file DIR/password";
const USERS: &[View] = &[("user list", "@", &[])];

const REGISTER: &str = "schema register @-value DIR/schemas/@-value.avsc";
const SCHEMAS: &[View] = &[("schema list --deleted", "@", &["subject", "version", "deleted"])];

const REJECTED: &[&str] = &[
    "topic create dlq.@ -p 1 -c errors.deadletterqueue.group.enable=true",
    "config set group:@ share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.@",
    "produce @",
    "kafka-console-share-consumer --bootstrap-server HERE --topic @ --group @ --reject \
     --max-messages 1",
    "consume dlq.@ -o beginning -c 1",
];

/// One command of each kind.
const CASES: &[Case] = &[
    Case { prepare: &[SOURCE_TOPIC, MIRRORED], command: "link failover @", views: MIRRORS },
    Case { prepare: &[TOPIC], command: CREATE_PIPE, views: PIPES },
    Case { prepare: &[BACKED_UP, &["topic delete @"]], command: "restore @", views: RESTORED },
    Case { prepare: &[], command: ADD_ACLS, views: ACLS },
    Case { prepare: &[], command: REGISTER, views: SCHEMAS },
];

const FULL_SWEEP_CASES: &[Case] = &[
    Case { prepare: &[SOURCE_TOPIC], command: CREATE_LINK, views: LINKS },
    Case { prepare: &[SOURCE_TOPIC, MIRRORED], command: "link pause @", views: LINKS },
    Case {
        prepare: &[SOURCE_TOPIC, MIRRORED, &["link pause @"]],
        command: "link resume @",
        views: LINKS,
    },
    Case { prepare: &[SOURCE_TOPIC, MIRRORED], command: "link promote @", views: MIRRORS },
    Case {
        prepare: &[SOURCE_TOPIC, MIRRORED, &["link failover @"]],
        command: "link failback @ @",
        views: MIRRORS,
    },
    Case {
        prepare: &[SOURCE_TOPIC, MIRRORED, &["link failover @"]],
        command: "link delete @",
        views: LINKS,
    },
    Case { prepare: &[TOPIC, &[CREATE_PIPE]], command: "pipe pause @", views: PIPES },
    Case {
        prepare: &[TOPIC, &[CREATE_PIPE, "pipe pause @"]],
        command: "pipe resume @",
        views: PIPES,
    },
    Case { prepare: &[TOPIC, &[CREATE_PIPE]], command: "pipe delete @", views: PIPES },
    Case {
        prepare: &[BACKED_UP],
        command: "restore @ --as @-new",
        views: &[("topic describe @-new", "@", RANGES), ("config get topic:@-new", "", &["name"])],
    },
    Case { prepare: &[&[ADD_ACLS]], command: "acl remove @ -t @ -g @-group", views: ACLS },
    Case { prepare: &[], command: ALLOW_ROLE, views: ROLES },
    Case { prepare: &[&[ALLOW_ROLE]], command: "role revoke @ read -t @", views: ROLES },
    Case { prepare: &[&[ALLOW_ROLE]], command: GIVE_ROLE, views: ROLES },
    Case { prepare: &[&[ALLOW_ROLE, GIVE_ROLE]], command: "role take @ anna bob", views: ROLES },
    Case { prepare: &[&[ALLOW_ROLE, GIVE_ROLE]], command: "role delete @", views: ROLES },
    Case { prepare: &[], command: CREATE_USER, views: USERS },
    Case { prepare: &[&[CREATE_USER]], command: "user delete @", views: USERS },
    Case { prepare: &[&[REGISTER]], command: "schema delete @-value", views: SCHEMAS },
    Case {
        prepare: &[&[REGISTER, "schema delete @-value"]],
        command: "schema delete @-value --permanent",
        views: SCHEMAS,
    },
    Case {
        prepare: &[&[REGISTER]],
        command: "schema config --subject @-value FULL",
        views: &[("schema config --subject @-value", "", &[])],
    },
    Case {
        prepare: &[TOPIC],
        command: "config set topic:@ retention.ms=1d",
        views: &[("config get topic:@", "", &[])],
    },
    Case {
        prepare: &[],
        command: "apply -f DIR",
        views: &[SCHEMAS[0], ("config get topic:@", "", &[])],
    },
    Case {
        prepare: &[TOPIC, REJECTED],
        command: "group redrive @ --to-source",
        views: &[("topic describe @", "@", RANGES)],
    },
];

/// One run of a case, on resources of its own.
struct Trial<'a> {
    dev: &'a Dev,
    source: &'a Dev,
    case: &'a Case,
    name: String,
    directory: String,
}

impl Trial<'_> {
    fn expand(&self, line: &str) -> String {
        let line = line.replace("SOURCE", &self.source.address).replace("HERE", &self.dev.address);
        line.replace('@', &self.name).replace("DIR", &self.directory)
    }

    /// Runs `line`, and returns its output or its error.
    fn run(&self, line: &str) -> Result<String, String> {
        let output = run(self.dev, &self.expand(line).split(' ').collect::<Vec<_>>(), b"");
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    fn prepare(&self) {
        let files = [
            ("DIR/schemas/@-value.avsc", "\"string\""),
            ("DIR/topics/@.properties", "partitions=1\nretention.ms=-1\n"),
            ("DIR/password", "a-long-password"),
        ];
        // `keld apply` gets a directory without the password.
        let count = if self.case.command.starts_with("apply") { 2 } else { files.len() };
        for (path, content) in &files[..count] {
            let path = self.expand(path);
            fs::create_dir_all(Path::new(&path).parent().expect("a parent")).expect("created");
            fs::write(path, content).expect("written");
        }

        for line in self.case.prepare.concat() {
            match line.strip_prefix("until ") {
                Some(line) => eventually(line, || self.run(line)),
                None => ok(self.dev, &self.expand(line), "record\n"),
            };
        }
    }

    /// The rows of all views, without the trial's name. A view that fails has none.
    fn state(&self) -> Vec<String> {
        let mut state = Vec::new();
        for (line, selector, fields) in self.case.views {
            let output = self.run(&format!("{line} --json")).unwrap_or_default();
            let rows = match serde_json::from_str::<Value>(&output) {
                Ok(Value::Array(rows)) => rows,
                other => Vec::from_iter(other.ok()),
            };
            for row in rows.iter().filter(|row| row.to_string().contains(&self.expand(selector))) {
                let values = fields.iter().map(|field| match *field {
                    // The other states come and go by themselves.
                    "state" => Value::from(row["state"] == "paused"),
                    field => row[field].clone(),
                });
                let row = if fields.is_empty() { row.clone() } else { values.collect() };
                state.push(format!("{line}: {row}").replace(&self.name, "@"));
            }
        }
        state.sort();
        state
    }

    /// Runs the command again. It may fail if nothing is left to do, so only the state decides.
    fn finish(&self, step: usize, expected: &[String]) {
        let result = self.run(self.case.command);
        let what = format!("`{}` is complete after step {step}: {result:?}", self.case.command);
        eventually(&what, || match self.state() {
            state if state == expected => Ok(()),
            state => Err(format!("{state:#?} instead of {expected:#?}")),
        });
    }
}

#[test]
fn a_second_run_completes_a_change_of_any_other_resource() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let store = dir.path().join("store");
    fs::create_dir(&store).expect("created");
    let location = format!("keld.remote.location={}", store.display());
    let options = [WITH_RIGHTS[0], WITH_RIGHTS[1], location.as_str()];
    let dev = Dev::start_with(&dir.path().join("data"), &options);
    let source = Dev::start(&dir.path().join("source"));
    let gate = RequestGate::start(&[dev.address.as_str()]);

    let further = if is_full_sweep() { FULL_SWEEP_CASES } else { &[] };
    for (number, case) in CASES.iter().chain(further).enumerate() {
        let trial = |step: usize| {
            let name = format!("case{number:02}-{step:02}");
            let directory = dir.path().join(&name).display().to_string();
            let trial = Trial { dev: &dev, source: &source, case, name, directory };
            trial.prepare();
            trial
        };
        let reference = trial(99);
        let before = reference.state();
        let steps = gate.run_until(&reference.name, &reference.expand(case.command), usize::MAX);
        let expected = reference.state();
        assert!(steps > 0 && expected != before, "`{}` changed nothing", case.command);

        // As if only the last response had been lost.
        reference.finish(steps, &expected);
        for step in (1..steps).filter(|step| is_full_sweep() || step + 1 == steps) {
            let trial = trial(step);
            gate.run_until(&trial.name, &trial.expand(case.command), step);
            trial.finish(step, &expected);
        }
    }
}
