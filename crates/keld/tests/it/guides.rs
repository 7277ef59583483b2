//! Runs the shell blocks of the quick start and the secure-cluster recipe, changing only the ports,
//! and checks that they print the output that the pages show.

use crate::operations::run_script;
use crate::{Dev, free_port};

const QUICK_START: &str = include_str!("../../../../docs/get-started/quick-start.md");
const SECURE_CLUSTER: &str = include_str!("../../../../docs/security/secure-cluster.md");

/// Printed after each block, to tell the output of one block from the next.
const SEPARATOR: &str = "--- end of block ---";

/// A shell block, and the `text` block after it.
struct Example<'a> {
    script: &'a str,
    output: &'a str,
}

fn examples(page: &str) -> Vec<Example<'_>> {
    let mut examples: Vec<Example<'_>> = Vec::new();
    for block in page.split("\n```").skip(1).step_by(2) {
        match block.split_once('\n').expect("a language") {
            ("sh", script) => examples.push(Example { script, output: "" }),
            ("text", output) => examples.last_mut().expect("a command before it").output = output,
            (language, _) => panic!("no runner for a `{language}` block"),
        }
    }
    examples
}

/// Runs the examples in one shell, after `setup`.
///
/// Each must print every line of its output. Order is not compared, because partitions have none.
fn run(setup: &str, examples: &[Example<'_>]) {
    let end = format!("\necho '{SEPARATOR}'\n");
    let scripts: String = examples.iter().flat_map(|example| [example.script, &end]).collect();
    let printed = run_script(&format!("exec 2>&1\nset -euo pipefail\n{setup}\n{scripts}"));
    assert_eq!(printed.matches(SEPARATOR).count(), examples.len(), "{printed}");
    for (Example { script, output }, printed) in examples.iter().zip(printed.split(SEPARATOR)) {
        for line in output.lines() {
            let is_printed = printed.lines().any(|found| found == line);
            assert!(is_printed, "the page shows {line:?} for\n{script}\nwhich printed:\n{printed}");
        }
    }
}

#[test]
fn the_quick_start_prints_what_it_shows() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(directory.path());
    let page = QUICK_START.replace("localhost:9092", &dev.address);
    let examples = examples(&page);
    // `Dev` has run the first block, on free ports.
    let (first, rest) = examples.split_first().expect("a block");
    assert_eq!(first.script, "keld dev");
    assert!(rest.len() >= 5, "{} blocks", rest.len());
    run(&format!("export KELD_BOOTSTRAP_SERVERS={}", dev.address), rest);
    dev.stop();
}

#[test]
fn the_secure_cluster_serves_a_user_and_enforces_acls() {
    // The page computes a port from a base and the node's ID. Here the ID indexes an array.
    let ports: [u16; 12] = std::array::from_fn(|_| free_port());
    let mut page = SECURE_CLUSTER.replace("localhost:9091", &format!("localhost:{}", ports[0]));
    for (listener, port) in ["9090 + n", "9190 + $1", "9290 + n", "9460 + n"].iter().enumerate() {
        assert!(page.contains(port), "no {port} to replace");
        let (_, node) = port.split_once(" + ").expect("a sum");
        page = page.replace(port, &format!("ports[{listener} * 3 + {node} - 1]"));
    }
    let examples = examples(&page);
    for shown in ["first order", "denied"] {
        assert!(examples.iter().any(|example| example.output.ends_with(shown)), "no {shown}");
    }
    let ports = ports.map(|port| port.to_string()).join(" ");
    run(&format!("ports=({ports})\ntrap 'kill $(jobs -p); wait' EXIT"), &examples);
}
