//! Runs the programs in `examples/` against a real node, as a user would.

use keld_testkit::{TestNode, try_within};
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const RUN_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs an example to its end and returns its standard output.
fn run(node: &TestNode, example: &str, arguments: &[&str]) -> String {
    let program = keld_testkit::setup::built(&format!("examples/{example}"))
        .expect("`cargo build -p keld-client --examples` builds it");
    let output = node.directory().join("example.txt");
    let mut child = Command::new(program)
        .arg(node.bootstrap())
        .args(arguments)
        .stdout(File::create(&output).expect("a file"))
        .spawn()
        .expect("it starts");
    let status = try_within(RUN_TIMEOUT, || child.try_wait().ok().flatten());
    // This fails if the example has exited.
    child.kill().ok();
    child.wait().expect("it exits");
    let output = fs::read_to_string(output).expect("its output");
    assert!(status.is_some_and(|status| status.success()), "{example}: {status:?}\n{output}");
    output
}

#[test]
fn examples_create_produce_copy_and_consume() {
    let node = TestNode::under_test().expect("a node");
    assert!(run(&node, "admin", &[]).starts_with("created orders\n"));
    let produced = run(&node, "produce", &[]);
    assert_eq!(produced.lines().filter(|line| line.starts_with("wrote orders-")).count(), 10);
    assert_eq!(run(&node, "exactly_once_copy", &[]), "copied 10 records to orders-copy\n");
    let consumed = run(&node, "consume", &["orders-copy"]);
    let mut values: Vec<&str> = consumed.lines().filter_map(|it| it.rsplit(' ').next()).collect();
    values.sort_unstable();
    assert_eq!(values, (0..10).map(|number| format!("order-{number}")).collect::<Vec<_>>());
    assert_eq!(
        run(&node, "admin", &[]),
        "orders already exists\ntopic orders\ntopic orders-copy\n\
         group consume-example: Empty\ngroup copy-example: Empty\n"
    );
}

/// Checks that the examples use only this crate and Tokio. Cargo lets examples use every dependency
/// of the crate, but a user who copies one has only those two.
#[test]
fn examples_need_only_this_crate_and_tokio() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manifest = fs::read_to_string(root.join("Cargo.toml")).expect("the manifest");
    let (_, dependencies) = manifest.split_once("[dependencies]").expect("dependencies");
    let names = dependencies.lines().filter_map(|line| line.split_once(['.', ' ']));
    let others: Vec<String> =
        names.map(|(name, _)| name.replace('-', "_")).filter(|name| name != "tokio").collect();
    assert!(others.iter().any(|name| name == "keld_types"), "{others:?}");
    let examples: Vec<_> = fs::read_dir(root.join("examples")).expect("examples").collect();
    assert!(!examples.is_empty());
    for example in examples {
        let path = example.expect("a file").path();
        let source = fs::read_to_string(&path).expect("its source");
        for name in &others {
            assert!(!source.contains(&format!("{name}::")), "{} uses {name}", path.display());
        }
    }
}
