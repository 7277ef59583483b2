//! The `mysql` source through a snapshot under load, a killed node, a failover, a purged binlog, a
//! restore and replication that is not logged.

use super::await_table;
use super::mysql_fixture::{Fixture, Flavor, Server, eventually, finish};
use serde_json::Value;

/// `fill` commits small transactions until `done` has a row. Those of two callers overlap.
/// `cross_locks` writes `small`, and then `ledger` while a snapshot waits for its lock of `small`.
const SCHEMA: &str = "
    CREATE TABLE ledger (id int AUTO_INCREMENT PRIMARY KEY, n int, padding text);
    CREATE TABLE small (id int PRIMARY KEY, n int);
    INSERT INTO small VALUES (1, 0), (2, 0), (3, 0);
    CREATE TABLE done (id int);
    CREATE TABLE digits (d int);
    INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9);
DELIMITER //
    CREATE PROCEDURE fill() WHILE NOT EXISTS (SELECT 1 FROM done) DO
        START TRANSACTION; INSERT INTO ledger (n) VALUES (1); DO SLEEP(0.02); COMMIT;
    END WHILE //
    CREATE PROCEDURE cross_locks() BEGIN
        START TRANSACTION; UPDATE small SET n = n;
        WHILE NOT EXISTS (
            SELECT 1 FROM information_schema.processlist WHERE info LIKE 'LOCK TABLES%small%'
        ) DO DO SLEEP(0.02); END WHILE;
        DELETE FROM ledger; COMMIT;
    END //
";

/// Each row has one record, although writers run during the snapshot and the node is killed in a
/// transaction that fills several batches.
fn check_exactly_once(test: &mut Fixture) {
    let writers = [(); 2].map(|()| test.server.begin("CALL fill()"));
    eventually("the writers run", || {
        let count = test.server.sql("SELECT count(*) > 5 FROM ledger");
        (count == "1\n").then_some(()).ok_or(count)
    });
    test.follow(&["source.tables=ledger,shop.small"]);
    // A consumer would not reach the end of the topic while the writers run.
    let await_written = |above: u64| {
        eventually("the pipe writes", || {
            let status: Value = serde_json::from_str(&test.status()).expect("JSON");
            status[0]["written"].as_u64().filter(|written| *written > above).ok_or(status)
        })
    };
    await_written(await_written(0) + 5);
    test.server.sql("INSERT INTO done VALUES (1)");
    for writer in writers {
        finish(writer).expect("written");
    }
    test.await_equal("small");
    let before = test.await_equal("ledger").len();

    // This one stays prepared while the node restarts, which loses its records.
    test.server.sql("XA START 'x'; UPDATE small SET n = 1; XA END 'x'; XA PREPARE 'x'");
    test.server.sql(
        "INSERT INTO ledger (n, padding) SELECT 2, REPEAT('a', 24000) FROM digits a, digits b, digits c",
    );
    test.await_changes("ledger", before + 1);
    test.node.kill();
    test.node.start().expect("it restarts");

    let operations = test.await_equal("ledger");
    assert_eq!(operations.len(), before + 1000);
    assert!(operations.trim_start_matches('r').chars().all(|op| op == 'c'), "{operations}");
    test.server.sql("XA COMMIT 'x'");
    assert_eq!(test.await_equal("small"), "rrr|rrr");
    test.server.sql("TRUNCATE ledger");
}

/// Runs `change` while the pipe is paused. Returns the new operations of the table `small`.
fn while_paused(test: &mut Fixture, change: impl FnOnce(&mut Server)) -> String {
    let before = test.await_equal("small").len();
    test.keld(&["pipe", "pause", "db"]);
    eventually("the pipe disconnects", || {
        let sessions = "SELECT id FROM information_schema.processlist WHERE user = 'keld'";
        let sessions = test.server.sql(sessions);
        sessions.is_empty().then_some(()).ok_or(sessions)
    });
    change(&mut test.server);
    test.keld(&["pipe", "resume", "db"]);
    test.await_equal("small").split_off(before)
}

fn fail_over(primary: &mut Server) {
    primary.fail_over("UPDATE small SET n = 2 WHERE id = 1", "UPDATE small SET n = 2 WHERE id = 2");
}

fn survives_failures(flavor: Flavor) {
    let mut test = Fixture::start(flavor);
    test.server.sql(SCHEMA);
    check_exactly_once(&mut test);
    assert_eq!(while_paused(&mut test, fail_over), "uu");

    let mut backup = None;
    let mut writer = None;
    let purged = while_paused(&mut test, |server| {
        server.sql("DELETE FROM small WHERE id = 3; FLUSH BINARY LOGS");
        eventually("the binlog is purged", || {
            let files = server.sql("SHOW BINARY LOGS");
            let last = files.lines().last().and_then(|line| line.split('\t').next());
            server.sql(&format!("PURGE BINARY LOGS TO '{}'", last.expect("a file")));
            (files.lines().count() == 1).then_some(()).ok_or(files)
        });
        server.stop();
        backup = Some(server.backup());
        server.run();

        writer = Some(server.begin("CALL cross_locks()"));
        eventually("the writer's transaction is open", || {
            let waiting =
                "SELECT id FROM information_schema.processlist WHERE state = 'User sleep'";
            Some(server.sql(waiting)).filter(|ids| !ids.is_empty()).ok_or("it is not waiting")
        });
    });
    finish(writer.expect("started")).expect("the snapshot causes no deadlock");
    assert_eq!(purged, "|rr");
    test.await_status("the server no longer has the binlog");

    // The restored server gives the GTID of this update to another transaction, a minute later.
    test.server.sql("UPDATE small SET n = 3");
    let restored = while_paused(&mut test, |server| {
        *server = backup.expect("taken");
        server.run();
        server
            .sql("SET timestamp = UNIX_TIMESTAMP() + 60; INSERT INTO small VALUES (4, 4), (5, 5)");
    });
    assert_eq!(restored, "|rrrr");
    test.await_status("it was restored");
}

#[test]
fn mysql_changes_survive_kills_failover_purge_and_restore() {
    survives_failures(Flavor::MySql);
}

#[test]
fn mariadb_changes_survive_kills_failover_purge_and_restore() {
    survives_failures(Flavor::MariaDb);
}

#[test]
fn an_incomplete_binlog_stops_the_pipe_and_a_zero_date_in_a_key_fails_its_table() {
    let test = Fixture::with_options(Flavor::MariaDb, &["--log-slave-updates=OFF"]);
    test.server.sql(
        "SET sql_mode = ''; CREATE TABLE small (id int PRIMARY KEY, n int) SELECT 1 AS id, 1 AS n; \
         CREATE TABLE days (day date PRIMARY KEY); INSERT INTO days VALUES ('0000-00-00')",
    );
    test.follow(&[]);
    assert_eq!(test.await_equal("small"), "r");
    await_table(&test.node, ("db", "shop.days"), "failed", "db-errors");

    // Any DDL makes the pipe check the server at once.
    test.server.sql(&format!(
        "CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {}; START REPLICA SQL_THREAD; \
         DROP TABLE days",
        test.server.port
    ));
    test.await_status("log_slave_updates is OFF");
    test.server.sql("SET sql_log_bin = 0; UPDATE small SET n = 2; STOP REPLICA");
    assert_eq!(test.await_equal("small"), "r|r");
}
