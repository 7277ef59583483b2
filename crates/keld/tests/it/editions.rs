//! Editions of commands and nodes, and the rollback check.

use std::fs::{self, File};
use std::process::Command;

use keld_testkit::{eventually, setup};

use crate::operations_docs::run_script;
use crate::{Dev, KELD, WITH_RIGHTS, keld, text};

#[test]
fn each_command_follows_its_own_edition() {
    let directory = tempfile::tempdir().expect("temporary directory");
    let arguments = ["dev", "--no-sql", "--edition", "5"];
    let dev = Dev::spawn(Command::new(KELD).args(arguments), directory.path(), &[]);

    let script = fs::read_to_string(setup::tests_directory().join("commands/editions.sh"));
    let script = script.expect("the script");
    run_script(&format!("export KELD_BOOTSTRAP_SERVERS={} {script}", dev.address));
}

#[test]
fn a_host_acl_that_is_not_fully_enforced_causes_warnings() {
    for (edition, is_open) in [("", true), ("5", false)] {
        let directory = tempfile::tempdir().expect("temporary directory");
        let log = directory.path().join("log");
        let mut command = Command::new(KELD);
        command.args(["dev", "--no-sql", "--edition", edition]);
        command.stderr(File::create(&log).expect("created"));
        let dev = Dev::spawn(&mut command, &directory.path().join("data"), &WITH_RIGHTS);
        let is_shown = || {
            let report = text(&keld(&["secure", "-b", &dev.address]).stdout);
            assert!(report.starts_with("cluster "), "{report}");
            report.contains("ACLs with a host")
        };
        assert!(!is_shown());

        run_script(&format!(
            "keld kafka-acls --bootstrap-server {} --add --allow-principal User:anna \
             --allow-host 127.0.0.1 --operation Read --topic orders",
            dev.address
        ));
        assert_eq!(is_shown(), is_open);
        eventually("the log agrees", || {
            let log = fs::read_to_string(&log).expect("the log");
            (log.contains("are not fully enforced") == is_open).then_some(()).ok_or(log)
        });
    }
}

/// `manual_names.rs` checks the examples of node files and pipes.
#[test]
fn each_example_of_a_container_names_edition_5() {
    let docs = setup::tests_directory().join("../docs");
    for page in ["get-started/install.md", "operations/docker.md"] {
        let content = fs::read_to_string(docs.join(page)).expect("a page");
        let blocks = content.split("\n```").skip(1).step_by(2);
        let examples: Vec<&str> = blocks.filter(|block| block.contains(" keld:")).collect();
        assert!(!examples.is_empty(), "{page} starts no container");
        for example in examples {
            let variables = example.replace(": ", "=");
            assert!(variables.contains("KAFKA_KELD_EDITION=5"), "{page}: {example}");
        }
    }
}
