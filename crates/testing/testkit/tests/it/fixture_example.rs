//! Runs the manual's example of a test fixture, which uses librdkafka, as it is printed.

use std::process::Command;
use std::{env, fs, iter};

use keld_testkit::setup;

#[test]
fn a_dropped_response_duplicates_a_record_only_without_idempotence() {
    let page = setup::tests_directory().join("../docs/applications/test-your-application.md");
    let page = fs::read_to_string(page).expect("the page");
    let (_, rest) = page.split_once("```python\n").expect("a Python example");
    let (example, _) = rest.split_once("```").expect("the end of the example");

    let keld = setup::keld_binary().expect("the binary");
    let directory = keld.parent().expect("a directory").to_owned();
    let inherited = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths(iter::once(directory).chain(env::split_paths(&inherited)));

    let mut python = Command::new(setup::python().expect("Python"));
    python.args(["-c", example]).env("PATH", path.expect("a search path"));
    let output = python.output().expect("Python runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
