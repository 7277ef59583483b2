//! Runs the `shop` example as a user would.

use crate::support::start_node;
use keld_testkit::try_within;
use std::fs::{self, File};
use std::process::Command;

#[test]
fn the_shop_example_prints_its_reports() {
    let node = start_node();
    let folder = tempfile::tempdir().expect("a folder");
    let example = keld_testkit::setup::built("examples/shop")
        .expect("it is built by `cargo test` without `--test`, or `cargo build --example shop`");
    let board = folder.path().join("board.txt");
    let mut shop = Command::new(example)
        .arg(node.bootstrap())
        .env("TMPDIR", folder.path())
        .stdout(File::create(&board).expect("a file"))
        .spawn()
        .expect("it starts");
    // Carts count as abandoned only after a minute.
    let lines = ["Sales a minute\n  ", "Top searches\n  ", "\"] for \""];
    let shown = || fs::read_to_string(&board).unwrap_or_default();
    let is_in_sync = try_within(crate::support::RECORD_TIMEOUT, || {
        let shown = shown();
        lines.iter().all(|line| shown.contains(line)).then_some(())
    });
    shop.kill().expect("it is ours");
    shop.wait().expect("it ends");
    assert!(is_in_sync.is_some(), "{:?}", shown().rsplit("Sales a minute").next());
}
