//! Runs the settings and commands of the pages in `docs/security` as written.

use super::fixture::{self, PASSWORD, SecuredNode, keld};
use keld_testkit::{eventually, setup};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::thread;

/// The expected output of the listing commands in the security manual. Each entry has a fragment
/// that identifies a command, and the strings that its output must contain.
const SHOWN: [(&str, &[&str]); 5] = [
    ("keld acl list", &["anna", "bob", "eve"]),
    ("keld role list", &["billing", "anna", "accounting"]),
    ("keld consume _keld_audit", &["\"allowed\":false", "forbidden", "CreateAcls"]),
    ("--describe --entity-type users", &["producer_byte_rate=1048576", "request_percentage=50"]),
    ("anna.properties --describe", &["User:anna", "User:bob"]),
];

/// Returns the text of the manual's authentication pages and that of its authorization pages.
fn parts() -> (String, String) {
    let read = |page: &str| {
        let path = setup::tests_directory().join(format!("../docs/security/{page}.md"));
        fs::read_to_string(path).expect("the page")
    };
    (
        ["tls", "sasl"].map(read).concat(),
        ["acls", "audit-log", "quotas", "users"].map(read).concat(),
    )
}

/// The fenced code blocks in `language`.
fn blocks<'a>(text: &'a str, language: &str) -> Vec<&'a str> {
    let fence = format!("```{language}\n");
    text.split(&fence).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// Tests the settings in the security manual. In each section, the first code block configures a
/// node and the second a client, which must then authenticate successfully.
#[test]
fn the_settings_of_the_manual_work() {
    let (protection, _) = parts();
    let blocks = blocks(&protection, "properties");
    assert!(blocks.len() >= 10 && blocks.len().is_multiple_of(2), "{}", blocks.len());
    let folder = tempfile::tempdir().expect("a folder");
    let certs = folder.path().join("certs").display().to_string();
    fixture::certify(&certs, &["--host", "localhost", "--client", "anna"]);
    let (keys, token) = fixture::provider();
    for (name, text) in [("keys.json", keys), ("token", token)] {
        fs::write(format!("{certs}/{name}"), text).expect("written");
    }
    thread::scope(|scope| {
        for pair in blocks.chunks(2) {
            let certs = &certs;
            scope.spawn(move || fixture::try_settings(pair[0], pair[1], certs));
        }
    });
}

/// Starts one node with all settings from the manual's authorization pages, and runs the commands
/// on those pages in order.
#[test]
fn the_commands_of_the_manual_work() {
    let (_, rights) = parts();
    let folder = tempfile::tempdir().expect("a folder");
    let here = folder.path().display().to_string();
    let settings = blocks(&rights, "properties").concat().replace("/var/log/keld", &here);
    // The manual requires this if nodes connect to each other over PLAINTEXT.
    let settings = settings.replace("super.users=", "super.users=User:ANONYMOUS;");
    let mut options: Vec<_> = settings.lines().filter_map(|line| line.split_once('=')).collect();
    options.push(("delegation.token.secret.key", "a-key"));
    let place = SecuredNode::start_with(&options);
    let (open, login) = (place.node.bootstrap(), place.address("LOGIN"));
    let client = |name: &str, hash: &str, password: &str| {
        let text = format!(
            "ssl.truststore.location={}\nsecurity.protocol=SASL_SSL\n\
             sasl.mechanism=SCRAM-SHA-{hash}\nsasl.jaas.config=org.apache.kafka.common.security.\
             scram.ScramLoginModule required username=\"anna\" password=\"{password}\";\n",
            place.certificate("ca")
        );
        fs::write(folder.path().join(name), text).expect("written");
        format!("{here}/{name}")
    };
    let before = client("before.properties", "512", PASSWORD);
    // Use the password that the manual sets for `anna`.
    let after = client("anna.properties", "512", "secret");
    let as_anna = |file: &str, words: &[&str]| {
        keld(&[words, &["-b", &login, "--command-config", file]].concat())
    };
    let (is_good, output) = as_anna(&before, &["topic", "create", "forbidden"]);
    assert!(!is_good && output.contains("uthoriz"), "{output}");
    let (is_good, output) = keld(&["topic", "create", "orders", "-b", &open]);
    assert!(is_good, "{output}");

    // As after `cargo install`: Kafka's scripts are not on the path.
    symlink(setup::keld_binary().expect("the binary"), folder.path().join("keld")).expect("a link");
    let run = |command: &str| {
        // `jq` may not be installed.
        let command = command.split(" | jq ").next().unwrap_or_default();
        let address = if command.contains("--command-config") { &login } else { &open };
        let output = Command::new("/bin/sh")
            .args(["-c", &command.replace("localhost:9092", address)])
            .current_dir(&here)
            .envs([("PATH", &here), ("HOME", &here), ("KELD_BOOTSTRAP_SERVERS", &open)])
            .output()
            .expect("a shell");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() { Ok(said) } else { Err(said) }
    };
    let commands = blocks(&rights, "sh").concat().replace("\\\n", "");
    let mut looked = 0;
    for command in commands.lines() {
        if command.contains("anna.properties") {
            eventually("her new password holds", || match as_anna(&after, &["topic", "list"]) {
                (true, listed) if listed.contains("orders") => Ok(()),
                (_, output) => Err(output),
            });
        }
        let Some((_, wanted)) = SHOWN.iter().find(|(words, _)| command.contains(words)) else {
            run(command).unwrap_or_else(|said| panic!("{command}: {said}"));
            continue;
        };
        looked += 1;
        eventually(command, || {
            let said = run(command)?;
            if wanted.iter().all(|word| said.contains(word)) { Ok(()) } else { Err(said) }
        });
    }
    assert_eq!(looked, SHOWN.len());
    eventually("what was taken back is gone", || {
        let left = run("keld acl list")?;
        let is_right = left.contains("bob") && !left.contains("eve ") && !left.contains("Role:");
        if is_right { Ok(()) } else { Err(left) }
    });
    eventually("the file has the refusal, too", || {
        let told = fs::read_to_string(folder.path().join("audit.json")).unwrap_or_default();
        if told.contains("forbidden") { Ok(()) } else { Err(told) }
    });
}
