//! Runs the shell blocks of the quick start, the tutorial and the secure-cluster recipe, and the
//! first examples of other guides, changing only the ports. Checks that they print the output that
//! the pages show.
//!
//! With `UPDATE_EXPECT=1`, a stale `text` block is replaced by all that its commands printed.

use std::path::{Path, PathBuf};

use expect_test::expect_file;

use crate::operations_docs::run_script;
use crate::{Dev, free_port};

/// A marker printed after each shell example of a manual page, to separate its output from that of
/// the next example.
const SEPARATOR: &str = "--- end of block ---";

/// A shell code block of a manual page, and the `text` block after it that shows the expected
/// output.
struct Example {
    script: String,
    /// The index, among the manual page's parts, of the `text` block with the example's expected
    /// output, if there is one.
    output: Option<usize>,
}

/// A page of the manual, split at its code fences. The parts with odd indexes are code blocks.
struct Page {
    path: PathBuf,
    parts: Vec<String>,
    examples: Vec<Example>,
}

impl Page {
    const FENCE: &str = "\n```";

    fn read(name: &str) -> Self {
        Self::read_until(name, None)
    }

    /// Reads the page `name`, with only the examples above the heading `end` if there is one.
    fn read_until(name: &str, end: Option<&str>) -> Self {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name);
        let text = std::fs::read_to_string(&path).expect("the page");
        let parts: Vec<String> = text.split(Self::FENCE).map(str::to_owned).collect();
        let part_count = end.map_or(parts.len(), |heading| {
            let has_heading = |part: &String| part.lines().any(|line| line == heading);
            parts.iter().position(has_heading).expect("the heading")
        });

        let mut examples: Vec<Example> = Vec::new();
        for (index, block) in parts.iter().enumerate().take(part_count).skip(1).step_by(2) {
            match block.split_once('\n').expect("a language") {
                ("sh", script) => {
                    examples.push(Example { script: script.to_owned(), output: None })
                }
                ("text", _) => {
                    examples.last_mut().expect("a command before it").output = Some(index)
                }
                // An excerpt of a file, which no command reads.
                ("properties", _) if end.is_some() => {}
                (language, _) => panic!("no runner for a `{language}` block"),
            }
        }
        Self { path, parts, examples }
    }

    /// Replaces `written` with `actual` in the shell examples of the manual page.
    fn substitute(&mut self, written: &str, actual: &str) {
        for example in &mut self.examples {
            example.script = example.script.replace(written, actual);
        }
    }

    /// Runs the manual page's shell examples in one shell, after `setup`, and returns what they
    /// printed. `written` is the broker's address as the page shows it, and `actual` is the address
    /// to use instead.
    ///
    /// Each example must print every line of its `text` block. Order is not compared, because
    /// records of different partitions have none.
    fn run(mut self, setup: &str, (written, actual): (&str, &str)) -> String {
        self.substitute(written, actual);
        let end = format!("\necho '{SEPARATOR}'\n");
        let scripts: String = self.examples.iter().flat_map(|it| [&*it.script, &end]).collect();
        let printed = run_script(&format!("exec 2>&1\nset -euo pipefail\n{setup}\n{scripts}"));
        let printed = printed.replace(actual, written);
        assert_eq!(printed.matches(SEPARATOR).count(), self.examples.len(), "{printed}");
        for (example, printed) in self.examples.iter().zip(printed.split(SEPARATOR)) {
            let Some(index) = example.output else { continue };
            let printed: Vec<&str> = printed.trim_matches('\n').lines().collect();
            if !self.parts[index].lines().skip(1).all(|line| printed.contains(&line)) {
                assert!(!printed.is_empty(), "no output from\n{}", example.script);
                self.parts[index] = format!("text\n{}", printed.join("\n"));
            }
        }
        expect_file![&self.path].assert_eq(&self.parts.join(Self::FENCE));
        printed
    }
}

/// Runs the shell examples of the manual page `name`. The page's first code block must be the
/// command `start`, which starts a development broker.
fn run_with_dev_broker(name: &str, start: &str) -> String {
    let directory = tempfile::tempdir().expect("temporary directory");
    let mut page = Page::read(name);
    // `Dev` runs the first block, on free ports.
    assert_eq!(page.examples.remove(0).script, start);
    assert!(page.examples.len() >= 5, "{} blocks", page.examples.len());
    let dev = Dev::start_with_sql(directory.path());
    let setup = format!("export KELD_BOOTSTRAP_SERVERS={}", dev.address);
    let printed = page.run(&setup, ("localhost:9092", &dev.address));
    dev.stop();
    printed
}

/// Runs the examples of each page above the given heading, all on one broker from `start`.
fn run_first_examples(start: fn(&Path) -> Dev, pages: &[(&str, &str)]) {
    let directory = tempfile::tempdir().expect("temporary directory");
    let dev = start(directory.path());
    let setup = format!("export KELD_BOOTSTRAP_SERVERS={}", dev.address);

    for &(name, end) in pages {
        let page = Page::read_until(name, Some(end));
        assert!(page.examples.iter().any(|it| it.output.is_some()), "{name} shows no output");
        page.run(&setup, ("localhost:9092", &dev.address));
    }
    dev.stop();
}

#[test]
fn first_examples_print_what_the_guides_show() {
    let pages = [
        ("applications/topics.md", "## Retention"),
        ("applications/conditional-append.md", "## Producer settings"),
        ("applications/durability.md", "## Modes"),
        ("applications/erase-personal-data.md", "## Select the records"),
        ("applications/producer-settings.md", "## Keys and partitions"),
        ("applications/queues.md", "## Dead-letter topic"),
        ("operations/web-console/dashboards.md", "## Panels"),
        ("pipes/event-classes.md", "## Topic configs"),
        ("pipes/file-source.md", "## Run the pipe"),
        ("pipes/log-layouts.md", "## Layouts"),
        ("pipes/transforms.md", "## Convert to a schema"),
        ("security/quotas.md", "## Topic quotas"),
    ];
    run_first_examples(Dev::start, &pages);
}

/// This page needs its own broker, because it also creates the topic `orders`.
#[test]
fn schema_registry_output_matches_the_docs() {
    let page = ("applications/schema-registry.md", "## Use the registry from applications");
    run_first_examples(Dev::start, &[page]);
}

#[test]
fn replay_output_matches_the_docs() {
    run_first_examples(Dev::start, &[("pipes/replay.md", "## Replaced output")]);
}

#[test]
fn object_topics_output_matches_the_docs() {
    let start = |data: &Path| {
        let mut dev = std::process::Command::new(crate::KELD);
        dev.args(["dev", "--no-sql", "--tiered-storage"]).arg(data.join("store"));
        Dev::spawn(&mut dev, &data.join("node"), &[])
    };
    run_first_examples(start, &[("applications/object-topics.md", "## When to choose it")]);
}

#[test]
fn sql_output_matches_the_docs() {
    let pages = [
        ("applications/lookups.md", "## With SQL"),
        ("applications/sql.md", "## Common commands"),
        ("applications/streams-and-views.md", "## Choose a stream or a materialized view"),
    ];
    run_first_examples(Dev::start_with_sql, &pages);
}

#[test]
fn quick_start_output_matches_the_docs() {
    run_with_dev_broker("get-started/quick-start.md", "keld dev");
}

#[test]
fn tutorial_output_matches_the_docs() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let shop = directory.path().to_str().expect("UTF-8");
    let mut page = Page::read_until("get-started/tutorial.md", Some("## 8. Watch it live"));
    assert!(
        page.examples.remove(0).script.ends_with(" --override keld.pipes.folders=/tmp/keld-shop")
    );
    let mut command = std::process::Command::new(crate::KELD);
    command.arg("dev");
    let dev = Dev::spawn(
        &mut command,
        &directory.path().join("data"),
        &[&format!("keld.pipes.folders={shop}")],
    );

    // A reader takes longer to type than the pipe takes to create the topic.
    let created = "timeout 60 sh -c 'until keld topic describe app-critical; do sleep 0.1; done' >/dev/null 2>&1";
    page.substitute("keld consume app-", &format!("{created}; keld consume app-"));
    // The result is the example, whose queries work.
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/shop/cluster");
    let script = format!(
        "diff -r -I '^#' -I keld-shop -I {shop} cluster '{example}'
         keld apply -f cluster
         keld sql --json -f cluster/dashboards/shop.sql"
    );
    page.examples.push(Example { script, output: None });

    let printed = page
        .run(&format!("export KELD_BOOTSTRAP_SERVERS={}", dev.address), ("/tmp/keld-shop", shop));
    for result in ["no changes", "188.98", r#"{"name":"desk","orders":1}"#] {
        assert!(printed.contains(result), "no {result} in\n{printed}");
    }
    dev.stop();
}

#[test]
fn the_secure_cluster_serves_a_user_and_enforces_acls() {
    // The page computes a port from a base and the node's ID. Here the ID indexes an array.
    let ports: [u16; 12] = std::array::from_fn(|_| free_port());
    let mut page = Page::read("security/secure-cluster.md");
    for (listener, port) in ["9090 + n", "9190 + $1", "9290 + n", "9460 + n"].iter().enumerate() {
        assert!(page.examples.iter().any(|it| it.script.contains(port)), "no {port} to replace");
        let (_, node) = port.split_once(" + ").expect("a sum");
        page.substitute(port, &format!("ports[{listener} * 3 + {node} - 1]"));
    }
    for shown in ["first order", "denied"] {
        let mut outputs = page.examples.iter().filter_map(|example| example.output);
        assert!(outputs.any(|index| page.parts[index].ends_with(shown)), "no {shown}");
    }
    let address = format!("localhost:{}", ports[0]);
    let ports = ports.map(|port| port.to_string()).join(" ");
    let setup = format!("ports=({ports})\ntrap 'kill $(jobs -p); wait' EXIT");
    page.run(&setup, ("localhost:9091", &address));
}
