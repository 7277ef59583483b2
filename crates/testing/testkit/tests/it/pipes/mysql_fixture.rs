//! A MySQL or MariaDB server with the database `shop`, and a node whose pipe `db` captures it.

use super::{Killed, node, try_read};
use crate::transactions::commands::keld;
use keld_testkit::{TestNode, eventually_within, free_port, setup};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

pub(super) const PASSWORD: &str = "p4ss'word";

pub(super) const GRANTS: &str = "GRANT SELECT, LOCK TABLES ON `shop`.* TO `keld`@`%`;
  GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO `keld`@`%`;";

/// Long enough for a Kafka Connect worker to start on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(150);

/// Calls `look` until it succeeds, on every 30th poll only, because each call starts processes.
#[track_caller]
pub(super) fn eventually<T, E: Display>(what: &str, mut look: impl FnMut() -> Result<T, E>) -> T {
    let mut polls = 0_u32;
    let mut last_error = String::new();
    eventually_within(what, TIMEOUT, || {
        polls += 1;
        if polls % 30 == 1 {
            match look() {
                Ok(value) => return Ok(value),
                Err(error) => last_error = error.to_string(),
            }
        }
        Err(last_error.clone())
    })
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Flavor {
    MySql,
    MariaDb,
}

/// A server process, killed on drop.
pub(super) struct Server {
    child: Option<Killed>,
    pub(super) flavor: Flavor,
    installation: PathBuf,
    directory: TempDir,
    pub(super) port: u16,
    id: u32,
    /// Further options of the server.
    options: &'static [&'static str],
}

impl Server {
    /// Starts a server whose user `keld` has no privileges yet.
    pub(super) fn start(flavor: Flavor, options: &'static [&'static str]) -> Self {
        let installation = match flavor {
            Flavor::MySql => setup::mysql().map(|it| it.expect("micromamba installs MySQL")),
            Flavor::MariaDb => setup::mariadb(),
        };
        let mut server = Self {
            child: None,
            flavor,
            installation: installation.unwrap_or_else(|error| panic!("{error:#}")),
            directory: tempfile::tempdir().expect("a directory"),
            port: free_port().expect("a port"),
            id: 1,
            options,
        };
        server.initialize();
        server.run();

        let user = format!("CREATE USER keld IDENTIFIED BY \"{PASSWORD}\"");
        finish(spawn(server.client(), format!("CREATE DATABASE shop CHARSET utf8mb4; {user}")))
            .expect("created");
        server
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    fn program(&self, mysql: &str, mariadb: &str) -> Command {
        let is_mysql = self.flavor == Flavor::MySql;
        let mut command =
            Command::new(self.installation.join(if is_mysql { mysql } else { mariadb }));
        if !is_mysql {
            let triple = format!("{}-linux-gnu", std::env::consts::ARCH);
            let paths = ["usr/lib", "lib"].map(|it| self.installation.join(it).join(&triple));
            command.env("LD_LIBRARY_PATH", std::env::join_paths(paths).expect("paths"));
        }
        command.arg("--no-defaults").arg("--user=root");
        command
    }

    fn daemon(&self) -> Command {
        let mut command = self.program("bin/mysqld", "usr/sbin/mariadbd");
        command.arg(format!("--datadir={}", self.data().display()));
        command.arg(format!("--tmpdir={}", self.directory.path().display()));
        command.args(["--innodb-flush-log-at-trx-commit=2", "--innodb-doublewrite=0"]);
        command.args(self.options);
        match self.flavor {
            Flavor::MySql => command.arg("--innodb-redo-log-capacity=32M"),
            Flavor::MariaDb => command
                .arg("--innodb-log-file-size=32M")
                .arg(format!("--basedir={}", self.installation.join("usr").display())),
        };
        command
    }

    fn initialize(&self) {
        std::fs::create_dir(self.data()).expect("created");
        let mut command = self.daemon();
        let mut script = String::new();
        if self.flavor == Flavor::MySql {
            command.arg("--initialize-insecure");
        } else {
            command.arg("--bootstrap");
            script.push_str("CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket=NULL;\n");
            for name in ["mysql_system_tables.sql", "mysql_system_tables_data.sql"] {
                let path = self.installation.join("usr/share/mysql").join(name);
                script.push_str(&std::fs::read_to_string(path).expect("a script"));
            }
        }
        finish(spawn(command, &script)).expect("initialized");
    }

    pub(super) fn run(&mut self) {
        let log = self.directory.path().join("server.log");
        let mut command = self.daemon();
        command.args([
            "--bind-address=127.0.0.1",
            "--skip-name-resolve",
            "--performance-schema=OFF",
        ]);
        command.args(["--log-bin=binlog", "--sync-binlog=0", "--binlog-row-metadata=FULL"]);
        command.arg(format!("--port={}", self.port)).arg(format!("--server-id={}", self.id));
        command.arg(format!("--socket={}", self.directory.path().join("socket").display()));
        command.arg(format!("--log-error={}", log.display()));
        command.args(match self.flavor {
            Flavor::MySql => ["--gtid-mode=ON", "--enforce-gtid-consistency", "--mysqlx=OFF"],
            Flavor::MariaDb => ["--binlog-format=ROW", "--log-slave-updates", "--gtid-strict-mode"],
        });
        // The last value of an option counts.
        command.args(self.options);
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.child = Some(Killed(child.expect("the server runs")));
        eventually("the server answers", || {
            let answer = finish(spawn(self.client(), "SELECT 1"));
            answer.map_err(|error| error + &std::fs::read_to_string(&log).unwrap_or_default())
        });
    }

    pub(super) fn stop(&mut self) {
        self.sql("SHUTDOWN");
        let mut child = self.child.take().expect("running");
        eventually("the server stops", || child.0.try_wait().expect("a status").ok_or("running"));
    }

    /// Copies the files of this stopped server to a new one, which is not started.
    pub(super) fn backup(&self) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let copied = Command::new("cp").arg("-a").arg(self.data()).arg(directory.path()).status();
        assert!(copied.expect("cp runs").success());
        let installation = self.installation.clone();
        Self {
            child: None,
            flavor: self.flavor,
            installation,
            directory,
            port: self.port,
            id: self.id,
            options: self.options,
        }
    }

    /// Starts this backup as a replica of `primary`, with another identity and port.
    pub(super) fn run_as_replica(&mut self, primary: &Self) {
        self.id = primary.id + 1;
        self.port = free_port().expect("a port");
        if self.flavor == Flavor::MySql {
            std::fs::remove_file(self.data().join("auto.cnf")).expect("removed");
        }
        self.run();

        let port = primary.port;
        self.sql(&match self.flavor {
            Flavor::MySql => format!(
                "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, \
                 SOURCE_USER = 'keld', SOURCE_PASSWORD = \"{PASSWORD}\", SOURCE_SSL = 1, \
                 SOURCE_AUTO_POSITION = 1; START REPLICA"
            ),
            Flavor::MariaDb => format!(
                "SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos; \
                 CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, \
                 MASTER_USER = 'keld', MASTER_PASSWORD = \"{PASSWORD}\", \
                 MASTER_USE_GTID = slave_pos; START REPLICA"
            ),
        });
    }

    /// Replaces this server with a replica at the same address. `before` runs on the old primary,
    /// and `after` on the new one while it still has its own address.
    pub(super) fn fail_over(&mut self, before: &str, after: &str) {
        self.stop();
        let mut replica = self.backup();
        self.run();
        replica.run_as_replica(self);
        self.sql(before);
        let position = match self.flavor {
            Flavor::MySql => "SELECT @@global.gtid_executed",
            Flavor::MariaDb => "SELECT @@global.gtid_binlog_pos",
        };
        let expected = self.sql(position);
        eventually("the replica has caught up", || {
            let found = replica.sql(position);
            (found == expected).then_some(()).ok_or(found)
        });

        replica.sql(&format!("STOP REPLICA; RESET REPLICA ALL; {after}"));
        replica.stop();
        replica.port = self.port;
        *self = replica;
        self.run();
    }

    fn client(&self) -> Command {
        let mut command = self.program("bin/mysql", "usr/bin/mariadb");
        command.arg("--socket").arg(self.directory.path().join("socket"));
        command.args(["--batch", "--skip-column-names", "--default-character-set=utf8mb4"]);
        command
    }

    /// Starts running statements in the database `shop`.
    pub(super) fn begin(&self, sql: &str) -> Child {
        let mut client = self.client();
        client.arg("shop");
        spawn(client, sql)
    }

    /// Runs statements that must succeed, as a client whose character set is Latin-1.
    pub(super) fn sql_in_latin1(&self, sql: &[u8]) {
        let mut client = self.client();
        client.args(["--default-character-set=latin1", "shop"]);
        finish(spawn(client, sql)).expect("it succeeds");
    }

    /// Runs statements that must succeed, and returns their output.
    #[track_caller]
    pub(super) fn sql(&self, sql: &str) -> String {
        finish(self.begin(sql)).unwrap_or_else(|error| panic!("{sql:.300}: {error}"))
    }
}

fn spawn(mut command: Command, input: impl AsRef<[u8]>) -> Child {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    // After an error, the program stops reading.
    child.stdin.take().expect("piped").write_all(input.as_ref()).ok();
    child
}

pub(super) fn finish(child: Child) -> Result<String, String> {
    let output = child.wait_with_output().expect("it ends");
    let [out, err] =
        [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
    if output.status.success() { Ok(out) } else { Err(err) }
}

/// A record of a table's topic.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) key: String,
    /// The ID of the repeated snapshot that the record belongs to or follows.
    pub(super) snapshot: Option<String>,
    /// Whether it deletes a row that a repeated snapshot lacks.
    is_missing: bool,
    /// Null for a tombstone.
    pub(super) value: Value,
}

pub(super) struct Fixture {
    pub(super) node: TestNode,
    pub(super) server: Server,
    root: TempDir,
}

impl Fixture {
    pub(super) fn start(flavor: Flavor) -> Self {
        Self::with_options(flavor, &[])
    }

    pub(super) fn with_options(flavor: Flavor, options: &'static [&'static str]) -> Self {
        let root = tempfile::tempdir().expect("a directory");
        Self { node: node(root.path()), server: Server::start(flavor, options), root }
    }

    /// The directory that pipes may use.
    pub(super) fn root(&self) -> &Path {
        self.root.path()
    }

    #[track_caller]
    pub(super) fn keld(&self, words: &[&str]) -> String {
        keld(&self.node, words, "").unwrap_or_else(|error| panic!("{words:?}: {error}"))
    }

    pub(super) fn try_follow(&self, name: &str, more: &[&str]) -> Result<String, String> {
        let port = format!("source.port={}", self.server.port);
        let password = format!("source.password={PASSWORD}");
        let settings =
            ["source=mysql", "source.database=shop", "source.user=keld", &port, &password];
        let mut words = vec!["pipe", "create", name];
        for setting in super::last_of_each(&[&settings[..], more].concat()) {
            words.extend((!setting.starts_with("--")).then_some("-c"));
            words.push(setting);
        }
        keld(&self.node, &words, "")
    }

    /// Grants the privileges, and creates the pipe `db`.
    #[track_caller]
    pub(super) fn follow(&self, more: &[&str]) {
        self.server.sql(GRANTS);
        self.try_follow("db", more).unwrap_or_else(|error| panic!("{error}"));
    }

    pub(super) fn status(&self) -> String {
        self.keld(&["pipe", "list", "-o", "json"])
    }

    #[track_caller]
    pub(super) fn await_status(&self, text: &str) {
        eventually(&format!("the status says {text}"), || {
            let status = self.status();
            status.contains(text).then_some(()).ok_or(status)
        });
    }

    pub(super) fn changes(&self, topic: &str) -> Result<Vec<Change>, String> {
        let change = |line: &String| {
            let fields: Vec<&str> = line.splitn(3, '\t').collect();
            let snapshot = fields[1].split(',').find_map(|it| it.strip_prefix("__keld.snapshot="));
            Change {
                key: fields[0].to_owned(),
                snapshot: snapshot.map(str::to_owned),
                is_missing: fields[1].contains("__keld.snapshot.missing"),
                value: serde_json::from_str(fields[2]).unwrap_or_default(),
            }
        };
        Ok(try_read(&self.node, topic, "%k\t%h\t%s\n")?.iter().map(change).collect())
    }

    /// Waits until the topic of `table` has `count` records or more.
    #[track_caller]
    pub(super) fn await_changes(&self, table: &str, count: usize) -> Vec<Change> {
        eventually(&format!("{count} records of {table}"), || {
            let changes = self.changes(&format!("db.shop.{table}")).unwrap_or_default();
            let found = changes.len();
            (found >= count).then_some(changes).ok_or_else(|| format!("{found} {}", self.status()))
        })
    }

    /// Waits until replaying the topic of `table` gives its columns `id` and `n`. Returns the
    /// records' operations, with `|` before each repeated snapshot and without that one's deletes.
    #[track_caller]
    pub(super) fn await_equal(&self, table: &str) -> String {
        let expected = self.server.sql(&format!("SELECT id, n FROM {table} ORDER BY id"));
        eventually(&format!("the topic equals {table}"), || {
            let mut rows = BTreeMap::new();
            let mut operations = String::new();
            let mut snapshot = None;
            let changes = self.changes(&format!("db.shop.{table}"));
            for change in changes.map_err(|error| error + &self.status())? {
                if change.snapshot != snapshot {
                    snapshot = change.snapshot;
                    operations.push('|');
                }
                let op = change.value["op"].as_str().unwrap_or_default();
                operations.push_str(if change.is_missing { "" } else { op });
                let row = &change.value["after"];
                match op {
                    "t" => rows.clear(),
                    "d" | "" => drop(rows.remove(&change.key)),
                    _ => drop(rows.insert(change.key, (row["id"].as_i64(), row["n"].to_string()))),
                }
            }

            let mut rows: Vec<(Option<i64>, String)> = rows.into_values().collect();
            rows.sort_unstable();
            let line = |(id, n): &(Option<i64>, String)| format!("{}\t{n}\n", id.unwrap_or(-1));
            let copy: String = rows.iter().map(line).collect();
            match copy == expected {
                true => Ok(operations),
                false => Err(format!("{operations:.200}\n{copy:.200}{}", self.status())),
            }
        })
    }
}
