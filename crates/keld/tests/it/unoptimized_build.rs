//! An unoptimized build says so once, on standard error, where a user could judge its speed.

use keld_testkit::{TestNode, eventually};

use crate::{keld, text};

/// How often a command of this build prints the notice.
const NOTICES: usize = if matches!(env!("KELD_OPT_LEVEL").as_bytes(), b"0") { 1 } else { 0 };

fn notices(output: &str) -> usize {
    output.matches("`cargo install --locked --path crates/keld`").count()
}

#[test]
fn commands_that_show_speed_print_one_notice() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&log, "one line\n".repeat(50)).expect("written");

    for (arguments, expected) in [
        (&["demo", log.path().to_str().expect("UTF-8")][..], NOTICES),
        (&["dev", "--nodes", "3", "--", "true"], NOTICES),
        (&["bench", "--help"], 0),
        (&["version"], 0),
    ] {
        let output = keld(arguments);
        let errors = text(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
        assert_eq!(notices(&errors), expected, "{arguments:?}: {errors}");
        assert_eq!(notices(&text(&output.stdout)), 0, "{arguments:?}");
    }
}

#[test]
fn a_node_logs_one_notice() {
    let node = TestNode::keld().expect("a node");
    let log = eventually("the node has started", || {
        let log = node.output();
        if log.contains("keld::start: started") { Ok(log) } else { Err(log) }
    });
    assert_eq!(notices(&log), NOTICES, "{log}");
}
