//! Runs every `keld` command, Kafka script and HTTP route as four callers, and compares the outcomes with
//! `tests/access/callers.txt`, which describes the format. A command or route without a row fails.

use super::node::{HttpNode, SECRET, send};
use super::route_permissions::{address, cases, columns, prepare};
use crate::security::fixture::PASSWORD;
use keld_testkit::{eventually, setup};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::process::Command;
use std::thread;

/// The callers, in the order of the table's columns. The first has no credentials.
const CALLERS: [&str; 4] = [ANONYMOUS, "stranger", "tenant", "operator"];
const ANONYMOUS: &str = "anonymous";

/// The seconds after which a command is killed, which no outcome accepts.
const COMMAND_TIMEOUT: &str = "60";

/// The status and output of a command or an HTTP request.
struct Observed {
    /// The exit status or the HTTP status.
    status: i32,
    text: String,
}

/// A named expectation. Each list holds alternatives.
struct Outcome<'a> {
    statuses: Vec<&'a str>,
    required: Vec<&'a str>,
    forbidden: Vec<&'a str>,
}

impl<'a> Outcome<'a> {
    fn parse(text: &'a str) -> Self {
        let mut lists = text.split('|').map(|list| {
            list.split(';').map(str::trim).filter(|item| !item.is_empty()).collect::<Vec<_>>()
        });
        let [statuses, required, forbidden] = [(); 3].map(|()| lists.next().unwrap_or_default());
        Self { statuses, required, forbidden }
    }

    /// A response may repeat forbidden text that its `request` contains.
    fn matches(&self, request: &str, observed: &Observed) -> bool {
        let is_shown = |text: &&str| observed.text.contains(*text);
        self.statuses.contains(&observed.status.to_string().as_str())
            && (self.required.is_empty() || self.required.iter().any(is_shown))
            && !self.forbidden.iter().any(|text| is_shown(text) && !request.contains(*text))
            && !observed.text.contains(SECRET)
    }
}

struct Matrix<'a> {
    node: &'a HttpNode,
    aliases: BTreeMap<&'a str, &'a str>,
    /// The method, path and body for each route, by its name in the table.
    routes: BTreeMap<String, [String; 3]>,
}

impl Matrix<'_> {
    /// Runs the `action` of a row as `caller`. Returns the request and its result.
    fn run(&self, caller: &str, action: &str) -> (String, Observed) {
        let [kind, rest] = columns(action);
        if kind == "keld" {
            return (action.to_owned(), self.command(caller, rest));
        }

        let [service, method, path, body] = columns(rest);
        let [method, path, body] = match kind {
            "route" => {
                let request = self.routes.get(rest).unwrap_or_else(|| panic!("no route {rest}"));
                request.each_ref().map(String::as_str)
            }
            "http" => [method, path, body],
            _ => panic!("unknown action: {action}"),
        };
        let login = if caller == ANONYMOUS { None } else { self.node.login(caller) };
        let response = send(address(self.node, service), method, path, login.as_deref(), body);
        (format!("{path} {body}"), Observed { status: response.status.into(), text: response.body })
    }

    fn command(&self, caller: &str, line: &str) -> Observed {
        let directory = self.node.secured.node.directory();
        let words = line.split(' ').flat_map(|word| {
            self.aliases.get(word).copied().unwrap_or(word).split(' ').map(|word| {
                let word = word.replace("{address}", &self.node.secured.address("OPEN"));
                word.replace("{caller}", caller).replace('␣', " ")
            })
        });
        let output = Command::new("timeout")
            .args(["--signal=KILL", COMMAND_TIMEOUT])
            .arg(setup::keld_binary().expect("the binary"))
            .args(words)
            .current_dir(directory)
            .env("HOME", directory)
            .env("XDG_CONFIG_HOME", directory)
            .stdin(File::open(directory.join("stdin")).expect("the table has a file `stdin`"))
            .output()
            .expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        Observed { status: output.status.code().unwrap_or(-1), text }
    }
}

/// The commands of the generated reference that have no subcommands.
fn commands() -> BTreeSet<String> {
    let page = setup::tests_directory().join("../docs/reference/commands.md");
    let page = fs::read_to_string(page).expect("the reference");
    let titles = page.lines().filter_map(|line| line.strip_prefix("##"));
    let titles = titles.map(|title| title.trim_start_matches('#').trim());
    let all: Vec<_> = titles.filter(|title| title.starts_with("keld ")).collect();
    assert!(all.len() > 100, "the reference has another layout");

    let is_parent = |name: &str| all.iter().any(|other| other.starts_with(&format!("{name} ")));
    all.iter().filter(|name| !is_parent(name)).map(|name| (*name).to_owned()).collect()
}

/// The scripts of Kafka that `keld --help` lists.
fn scripts() -> BTreeSet<String> {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    let help = command.arg("--help").output().expect("it runs").stdout;
    let all: BTreeSet<_> = String::from_utf8_lossy(&help)
        .split([' ', ',', '\n'])
        .filter(|word| word.starts_with("kafka-"))
        .map(|name| format!("keld {name}"))
        .collect();
    assert!(all.len() > 30, "the help has another layout");
    all
}

fn write_files<'a>(node: &HttpNode, files: impl Iterator<Item = &'a str>) {
    node.secured.file("anonymous.properties", "");
    for user in ["admin", "stranger", "tenant", "operator"] {
        let settings = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.\
             kafka.common.security.plain.PlainLoginModule required username={user} \
             password=\"{PASSWORD}\";"
        );
        node.secured.file(&format!("{user}.properties"), &settings);
    }
    for line in files {
        let [name, text] = columns(line);
        let path = node.secured.node.directory().join(name);
        fs::create_dir_all(path.parent().expect("a directory")).expect("created");
        fs::write(path, text.replace("\\n", "\n")).expect("written");
    }
}

#[test]
fn every_command_and_route_treats_each_caller_as_the_table_says() {
    let table = fs::read_to_string(setup::tests_directory().join("access/callers.txt"));
    let table = table.expect("the table");
    let lines = |kind: &'static str| table.lines().filter_map(move |line| line.strip_prefix(kind));
    let pairs = |kind: &'static str| lines(kind).map(|line| line.split_once(' ').expect("a value"));

    let node = HttpNode::start(&pairs("option ").collect::<Vec<_>>());
    prepare(&node);
    write_files(&node, lines("file "));
    let routes = cases(&node).into_iter();
    let routes = routes.map(|it| (it.name, [it.route.method.to_owned(), it.path, it.body]));
    let matrix =
        Matrix { node: &node, aliases: pairs("alias ").collect(), routes: routes.collect() };
    for action in lines("prepare ") {
        eventually(action, || match matrix.run("admin", action).1 {
            Observed { status: 0 | 200..300, .. } => Ok(()),
            Observed { text, .. } => Err(text),
        });
    }

    let outcomes: BTreeMap<_, _> =
        pairs("outcome ").map(|(name, text)| (name, Outcome::parse(text))).collect();
    let rows: Vec<(Vec<&str>, &str)> = lines("  ")
        .map(|row| row.split_once(" : ").unwrap_or_else(|| panic!("no action: {row}")))
        .map(|(expected, action)| (expected.split_whitespace().collect(), action))
        .collect();
    let check = |column: usize, expected: &str, action: &str| {
        if expected == "-" {
            return None;
        }
        let outcome = outcomes.get(expected).unwrap_or_else(|| panic!("no outcome {expected}"));
        let caller = CALLERS[column];
        let (request, observed) = matrix.run(caller, action);
        let text: String = observed.text.chars().take(600).collect();
        let is_right = outcome.matches(&request, &observed);
        (!is_right)
            .then(|| format!("{action} as {caller}: not {expected}: {} {text:?}", observed.status))
    };

    // Rows run in order, because one may use what an earlier row created.
    let mut problems = Vec::new();
    for (expected, action) in &rows {
        assert_eq!(expected.len(), CALLERS.len(), "{action}");
        thread::scope(|scope| {
            let check = &check;
            let runs = [0, 1, 2, 3].map(|at| scope.spawn(move || check(at, expected[at], action)));
            problems.extend(runs.into_iter().filter_map(|run| run.join().expect("no panic")));
        });
    }

    let routes = matrix.routes.keys().map(|name| format!("route {name}"));
    for name in commands().into_iter().chain(scripts()).chain(routes) {
        let prefix = format!("{name} ");
        if !rows.iter().any(|(_, action)| *action == name || action.starts_with(&prefix)) {
            problems.push(format!("{name} has no row"));
        }
    }
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}
