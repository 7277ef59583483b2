//! A pipe reads a recreated input topic from its start.

use super::{create, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::eventually;
use std::path::Path;

/// The lines of the `.jsonl` files directly in `directory`.
fn lines_in(directory: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.path().extension().is_some_and(|extension| extension == "jsonl") {
            let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
            lines.extend(text.lines().map(str::to_owned));
        }
    }
    lines
}

#[test]
fn pipes_with_several_topics_read_a_recreated_one_from_its_start() {
    let folder = tempfile::tempdir().expect("a directory");
    let root = folder.path();
    let node = node(root);
    let run = |words: &[&str], input: &str| keld(&node, words, input).expect("the command works");
    let await_numbers = |expected: &[u32]| {
        eventually("each pipe has each record once", || -> Result<(), String> {
            let objects = [lines_in(&root.join("t")), lines_in(&root.join("u"))].concat();
            for lines in [lines_in(root), objects, try_read(&node, "copy", "%s\n")?] {
                let mut numbers: Vec<u32> = lines.iter().filter_map(|it| it.parse().ok()).collect();
                numbers.sort_unstable();
                if numbers != expected {
                    return Err(format!("{numbers:?}"));
                }
            }
            Ok(())
        });
    };
    run(&["produce", "t"], "1\n2\n");
    run(&["produce", "u"], "3\n");
    let directory = format!("sink.folder={}", root.display());
    create(&node, "file", &["from=t,u", "sink=file", &directory]);
    let location = format!("sink.location={}", root.display());
    let objects = [
        "from=t,u",
        "sink=objects",
        "sink.partition=none",
        "sink.interval.ms=100",
        location.as_str(),
    ];
    create(&node, "objects", &objects);
    create(&node, "copy", &["from=t,u", "to=copy"]);
    await_numbers(&[1, 2, 3]);

    run(&["topic", "delete", "t"], "");
    eventually("the topic is recreated", || keld(&node, &["topic", "create", "t"], ""));
    run(&["produce", "t"], "11\n12\n13\n14\n");
    await_numbers(&[1, 2, 3, 11, 12, 13, 14]);
}
