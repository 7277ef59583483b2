//! Data from released versions must open completely and accept new writes.
//!
//! `tests/released` has one directory per format version, with a node's data directories and the
//! facts read from them at the time, one per line. `CONTRIBUTING.md` lists the versions.

use keld_testkit::{Connection, free_port, setup, try_within};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The listener addresses in the saved configurations of released Keld versions, in this order:
/// clients, controller, HTTP.
const RELEASED_PORTS: [&str; 3] = ["127.0.0.1:33100", "127.0.0.1:33101", "127.0.0.1:33102"];

/// A node started on a data directory that a released version of Keld wrote. It is killed when
/// dropped.
struct Opened {
    folder: TempDir,
    address: String,
    child: Child,
}

impl Opened {
    fn start(version: u32, name: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let archive = released(version, &format!("{name}.tar.gz"));
        let mut tar = Command::new("tar");
        run(tar.arg("xzf").arg(archive).arg("--strip-components=1").arg("-C").arg(folder.path()));
        // Another process may take a port before the node binds it.
        for _ in 0..5 {
            let addresses = [(); 3].map(|()| format!("127.0.0.1:{}", free_port().expect("a port")));
            let address = addresses[0].clone();
            let mut child = command(folder.path(), &addresses);
            let answers = try_within(Duration::from_secs(60), || {
                if child.try_wait().is_ok_and(|status| status.is_some()) {
                    return Some(false);
                }
                Connection::open(&address).and_then(|mut open| open.answers()).ok().map(|()| true)
            });
            if answers == Some(true) {
                return Self { folder, address, child };
            }
            child.kill().ok();
            child.wait().ok();
            let said = fs::read_to_string(folder.path().join("output")).unwrap_or_default();
            assert!(said.to_lowercase().contains("address already in use"), "{name}: {said}");
        }
        panic!("no free port in five attempts");
    }

    /// Returns a description of the node's data, one fact per line, as printed by
    /// `tests/released/read.py`.
    fn facts(&self) -> BTreeSet<String> {
        let mut read = Command::new(setup::python().expect("Python"));
        read.arg(setup::tests_directory().join("released/read.py")).arg(&self.address);
        lines(&run(read.env("KELD", setup::keld_binary().expect("the binary"))))
    }

    fn kcat(&self, arguments: &[&str]) -> String {
        let mut kcat = Command::new(setup::kcat().expect("kcat"));
        run(kcat.args(["-b", &self.address, "-q"]).args(arguments))
    }

    /// Produces one record to `topic`, and asserts that the consumer group `readers` resumes at
    /// that record and receives no earlier one.
    fn goes_on(&self, topic: &str) {
        let next = self.folder.path().join("next");
        fs::write(&next, "one more").expect("written");
        self.kcat(&["-P", "-t", topic, "-p", "0", next.to_str().expect("UTF-8")]);
        let latest = ["-c", "1", "-X", "auto.offset.reset=error", "-G", "readers", topic];
        assert_eq!(self.kcat(&latest).trim_end(), "one more");
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

fn released(version: u32, file: &str) -> PathBuf {
    setup::tests_directory().join(format!("released/{version}/{file}"))
}

fn lines(text: &str) -> BTreeSet<String> {
    text.lines().map(str::to_owned).collect()
}

#[track_caller]
fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} ended with {}: {errors}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Starts a node on a released Keld version's data directory in the same way as that release was
/// started: from `server.properties` or with `keld dev`.
fn command(folder: &Path, addresses: &[String; 3]) -> Child {
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    let [clients, controller, http] = addresses;
    if let Ok(mut properties) = fs::read_to_string(folder.join("server.properties")) {
        for (released, now) in RELEASED_PORTS.iter().zip(addresses) {
            properties = properties.replace(released, now);
        }
        fs::write(folder.join("now.properties"), properties).expect("written");
        command.args(["start", "now.properties"]);
    } else {
        let port = clients.rsplit(':').next().unwrap_or_default();
        command.args(["dev", "--no-sql", "--port", port, "--data", "data"]);
        for setting in [
            format!("keld.http.listeners={http}"),
            format!("listeners=PLAINTEXT://{clients},CONTROLLER://{controller}"),
            format!("controller.quorum.voters=1@{controller}"),
            // The data is older than any retention limit.
            "log.retention.ms=-1".to_owned(),
            "offsets.retention.minutes=2147483647".to_owned(),
        ] {
            command.args(["--override", &setting]);
        }
    }
    let output = File::create(folder.join("output")).expect("a file");
    command.current_dir(folder).stdin(Stdio::null()).stdout(output.try_clone().expect("a file"));
    command.stderr(output).spawn().expect("the node starts")
}

/// Starts a node on a data directory that a released version wrote, and checks that it serves the
/// contents recorded at that release.
fn opens_whole(version: u32, name: &str, topic: &str) {
    let node = Opened::start(version, name);
    let expected = fs::read_to_string(released(version, &format!("{name}.expected")));
    let (expected, found) = (lines(&expected.expect("expected facts")), node.facts());
    let gone: Vec<&String> = expected.difference(&found).collect();
    assert!(gone.is_empty(), "{name} of format version {version}: gone or changed: {gone:#?}");
    if let Ok(acknowledged) = fs::read_to_string(released(version, &format!("{name}.acknowledged")))
    {
        let all = ["-C", "-t", "written", "-o", "beginning", "-e", "-f", "%p %o %T %k %s\\n"];
        let found = lines(&node.kcat(&all));
        let acknowledged = lines(&acknowledged);
        let lost: Vec<&String> = acknowledged.difference(&found).collect();
        assert!(lost.is_empty(), "{name}: {} acknowledged records lost: {lost:#?}", lost.len());
    }
    node.goes_on(topic);
}

#[test]
fn format_v1_data_from_a_clean_shutdown_opens_intact() {
    opens_whole(1, "clean", "one");
}

#[test]
fn format_v1_data_from_a_kill_under_load_opens_intact() {
    opens_whole(1, "killed", "one");
}

#[test]
fn format_v1_data_from_the_development_broker_opens_intact() {
    opens_whole(1, "dev", "numbers");
}

/// The segments in this directory end before their last records, which only the journal has.
#[test]
fn a_journal_from_a_power_loss_is_replayed() {
    opens_whole(3, "power-loss", "one");
}
