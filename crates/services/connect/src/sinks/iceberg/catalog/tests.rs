//! Two writers on one table in a directory, with a history so short that old versions expire.

use std::collections::BTreeSet;
use std::path::PathBuf;

use keld_env::os::OsRuntime;
use keld_object_store::{Backend, StoreConfig};
use keld_tables::{CommitContext, OffsetRange, Row, TableChange, write_data_file};

use super::*;

fn topic() -> TopicName {
    TopicName::new("t")
}

/// Runs `test` with two writers of the same Iceberg table and with the table's directory.
fn with_writers<F>(test: impl FnOnce(Catalog, Catalog, PathBuf) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let root = tempfile::tempdir().expect("a directory");
    let runtime = OsRuntime::start(1, 1).expect("a runtime");
    let config = StoreConfig {
        backend: Backend::Directory(root.path().into()),
        prefix: String::new(),
        tls: keld_config::SslOptions::default(),
        timeout: std::time::Duration::from_secs(600),
    };
    let writer =
        || Catalog::new(keld_object_store::open(&runtime.env(), &config).expect("a store"));
    runtime.block_on(test(writer(), writer(), root.path().join("t"))).expect("the test passes");
}

/// Prepares an Iceberg commit that adds one row at the time `second`. The commit retains replaced
/// snapshots for one second.
fn prepare(table: &Table, second: i64) -> Commit {
    let mut columns = table.columns();
    let span = OffsetRange { partition: 0, first: second, next: second + 1 };
    let rows =
        [Row { offset: second, time_ms: 0, key: None, time_units: None, value: Some("{}".into()) }];
    let (file, _) = write_data_file(span, &rows, &mut columns, &|_| None, "x").expect("a file");
    let properties = [(format!("row.{second}"), String::new())].into();
    let change =
        TableChange { added: &[file], merged: &BTreeSet::new(), columns: &columns, properties };
    let random = u128::from(second.unsigned_abs()) << 66;
    table
        .next(&change, CommitContext { now_ms: second * 1000, random, history_ms: 1000 })
        .expect("valid")
}

async fn append(writer: &mut Catalog, seconds: std::ops::RangeInclusive<i64>) {
    for second in seconds {
        let commit = prepare(&writer.current(&topic()).await.expect("loaded"), second);
        assert_eq!(writer.commit(&topic(), commit).await, Ok(CommitOutcome::Committed));
    }
}

/// Asserts that the table's version hint file names the current version, which has the rows
/// `1..=count` and no others.
async fn assert_rows(writer: &mut Catalog, count: u64) {
    writer.evict(&topic());
    let table = writer.current(&topic()).await.expect("loaded");
    assert_eq!(table.version(), count);
    assert_eq!(writer.hint(&topic()).await, Ok(Some(count)));
    for row in 1..=100 {
        assert_eq!(table.property(&format!("row.{row}")).is_some(), row <= count, "row {row}");
    }
}

#[test]
fn an_idle_writer_commits_on_the_current_version() {
    with_writers(|mut idle, mut busy, directory| async move {
        append(&mut idle, 1..=1).await;
        append(&mut busy, 2..=9).await;
        assert!(!directory.join(Table::path_of(2)).exists(), "version 2 has expired");
        append(&mut idle, 10..=10).await;
        assert_rows(&mut busy, 10).await;
    });
}

#[test]
fn a_writer_that_stalls_within_a_commit_does_not_roll_the_table_back() {
    with_writers(|mut stalled, mut busy, directory| async move {
        append(&mut stalled, 1..=1).await;
        let base = stalled.current(&topic()).await.expect("loaded");
        append(&mut busy, 2..=9).await;
        let before_check = stalled.commit(&topic(), prepare(&base, 99)).await;
        assert_eq!(before_check, Ok(CommitOutcome::Conflict));
        let after_check = stalled.publish(&topic(), prepare(&base, 100)).await;
        assert_eq!(after_check, Ok(CommitOutcome::Unknown));
        assert!(!directory.join(Table::path_of(2)).exists(), "the dead end was removed");
        assert_rows(&mut busy, 9).await;
    });
}

#[test]
fn a_commit_that_conflicts_with_its_own_repetition_is_committed() {
    with_writers(|mut writer, _, _| async move {
        append(&mut writer, 1..=1).await;
        let commit = prepare(&writer.current(&topic()).await.expect("loaded"), 2);
        for (path, bytes) in commit.files.iter().chain([&commit.metadata]) {
            writer.put(&topic(), path, bytes.clone()).await.expect("written");
        }
        assert_eq!(writer.publish(&topic(), commit).await, Ok(CommitOutcome::Committed));
        assert_rows(&mut writer, 2).await;
    });
}

#[test]
fn a_wrong_or_missing_version_hint_is_ignored_and_repaired() {
    with_writers(|mut first, mut second, directory| async move {
        append(&mut first, 1..=9).await;
        let path = directory.join(Table::HINT);
        for hint in [Some("1"), Some("999"), Some("x"), None] {
            match hint {
                Some(hint) => std::fs::write(&path, hint).expect("written"),
                None => std::fs::remove_file(&path).expect("removed"),
            }
            second.evict(&topic());
            assert_eq!(second.current(&topic()).await.map(|table| table.version()), Ok(9));
            second.update_hint(&topic()).await.expect("updated");
            assert_rows(&mut second, 9).await;
        }
    });
}
