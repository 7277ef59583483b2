//! Applications under load fail over to another cluster, and return home.

use std::io::Write as _;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use keld_testkit::{Broker, NodeOptions, TestNode, eventually, setup};

const QUERY: &str = "select shop, count(*) n, sum(cents) cents from sales group by shop";

/// A cluster of one node, and its SQL server.
struct Site {
    node: TestNode,
    server: Child,
}

fn keld(node: &TestNode, words: &[&str]) -> Command {
    let mut command = Command::new(setup::keld_binary().expect("keld"));
    command.args(words).args(["-b", &node.bootstrap()]);
    command
}

fn serve(node: &TestNode) -> Child {
    let state = node.directory().join("sql").display().to_string();
    let words = ["sql", "--serve", "--listen", "none", "--state-dir", &state, "--exit-with-parent"];
    keld(node, &words).stdin(Stdio::piped()).spawn().expect("started")
}

impl Site {
    fn start(cluster_id: &str, shared: &str) -> Self {
        // With an authorizer, pipes and views have owners.
        let options = NodeOptions::default()
            .with(
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            )
            .with("super.users", "User:ANONYMOUS")
            .with("keld.pipes.enable", "true")
            .with("keld.pipes.folders", shared);
        let mut node = TestNode::prepared(Broker::Keld, options).expect("a node");
        assert!(node.format(&["-t", cluster_id]).expect("formatted").0.success());
        node.start().expect("started");
        Self { server: serve(&node), node }
    }

    fn try_run(&self, words: &[&str], stdin: &str) -> Result<String, String> {
        let mut command = keld(&self.node, words);
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().expect("started");
        child.stdin.take().expect("a pipe").write_all(stdin.as_bytes()).expect("written");
        let output = child.wait_with_output().expect("ended");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    #[track_caller]
    fn run(&self, words: &str) -> String {
        self.try_run(&Vec::from_iter(words.split(' ')), "").expect(words)
    }

    #[track_caller]
    fn sql(&self, statements: &str) -> String {
        self.try_run(&["sql", "-o", "csv", statements], "").expect(statements)
    }

    fn sell(&self, cents: u32) {
        let sales: Vec<_> =
            (0..5).map(|shop| format!(r#"{{"shop":{shop},"cents":{cents}}}"#)).collect();
        self.try_run(&["produce", "sales"], &sales.join("\n")).expect("produced");
    }

    /// Waits until the drill of the link `west` has a row for the view with `expected`.
    #[track_caller]
    fn await_drill(&self, expected: &[&str]) {
        eventually("the drill's result", || {
            let output = keld(&self.node, &["link", "drill", "west"]).output().expect("ended");
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let row = text.lines().find(|it| it.starts_with("view")).unwrap_or_default();
            let is_expected = expected.iter().all(|it| row.contains(it))
                && output.status.success() == (expected[0] == "ready");
            is_expected.then_some(()).ok_or(text)
        });
    }

    /// A rebuild would give the view another group.
    fn groups(&self) -> Vec<String> {
        let words = self.run("group list");
        words
            .split_whitespace()
            .filter(|it| it.starts_with("_keld-sql-"))
            .map(str::to_owned)
            .collect()
    }

    #[track_caller]
    fn assert_view_equals_query(&self) {
        self.sell(1);
        self.sql("wait for revenue");
        let rows = self.sql("select * from revenue order by shop");
        assert_eq!(rows, self.sql(&format!("{QUERY} order by shop")));
    }

    fn stop_server(&mut self) {
        // The process may have exited already.
        self.server.kill().ok();
        self.server.wait().ok();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.stop_server();
    }
}

/// `tests/python/histories/shop` is the test.
#[test]
fn the_shop_equals_duckdb_after_each_move_between_two_clusters() {
    let mut command = Command::new(setup::events_python().expect("Python"));
    command.current_dir(setup::tests_directory().join("python/histories"));
    command.args(["-m", "shop", "--keld"]).arg(setup::keld_binary().expect("keld"));
    command.arg("--postgres").arg(setup::postgres().expect("PostgreSQL"));
    let status = command.status().expect("Python runs");
    assert!(status.success(), "{status}: the output above names the step");
}

#[test]
fn a_view_keeps_its_state_through_a_failover_and_a_failback() {
    let folder = tempfile::tempdir().expect("a directory");
    let shared = folder.path().display().to_string();
    let mut primary = Site::start("c3FsLXByaW1hcnktMDAwMQ", &shared);
    let mut standby = Site::start("c3FsLXN0YW5kYnktMDAwMQ", &shared);
    standby.stop_server();
    primary.run("topic create sales -p 2");
    primary.run(&format!("pipe create archive -c from=sales -c sink=file -c sink.folder={shared}"));
    primary.sell(100);
    primary.sql(&format!("create materialized view revenue as {QUERY}; wait for revenue"));

    standby.run(&format!("link create west --from {} --pipes", primary.node.bootstrap()));
    standby.await_drill(&["failed", "no SQL server"]);
    let former = primary.groups();
    primary.sql(&format!(
        "drop materialized view revenue; create materialized view revenue as {QUERY}; wait for revenue"
    ));
    let groups = primary.groups();
    eventually("the standby deletes the topics of the dropped view", || {
        let topics = standby.run("topic list --all");
        (topics.contains(&groups[0]) && !topics.contains(&former[0])).then_some(()).ok_or(topics)
    });
    let obstacle = standby.node.directory().join("sql").join("c3FsLXN0YW5kYnktMDAwMQ");
    std::fs::create_dir_all(&obstacle).expect("created");
    let obstacle = obstacle.join(&groups[0]);
    std::fs::write(&obstacle, "").expect("written");
    standby.server = serve(&standby.node);
    standby.await_drill(&["failed", "the state directory is unusable"]);
    std::fs::remove_file(obstacle).expect("removed");
    standby.await_drill(&["ready"]);

    let is_lost = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..5_000)
                .take_while(|_| !is_lost.load(Ordering::Relaxed))
                .for_each(|it| primary.sell(it));
        });
        eventually("the standby has a cut, and shows the view", || {
            let text = standby.run("link describe west") + &standby.sql("show views");
            (text.contains(" s old") && text.contains("standby")).then_some(()).ok_or(text)
        });
        is_lost.store(true, Ordering::Relaxed);
    });
    primary.node.kill();
    primary.stop_server();

    standby.run("link failover west");
    standby.assert_view_equals_query();
    assert_eq!(standby.groups(), groups);

    primary.node.start().expect("started");
    primary.server = serve(&primary.node);
    eventually("the former primary stops its view", || {
        let text = primary.sql("show views");
        text.contains("another cluster has taken over").then_some(()).ok_or(text)
    });
    primary.run(&format!("link create east --from {} --pipes", standby.node.bootstrap()));
    eventually("the topics are failed back", || primary.try_run(&["link", "failback", "east"], ""));
    standby.assert_view_equals_query();
    standby.stop_server();
    primary.run("link promote east --timeout 120");
    primary.assert_view_equals_query();
    assert_eq!(primary.groups(), groups);
}
