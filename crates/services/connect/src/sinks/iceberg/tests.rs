//! Two writers on one table in a directory, with a history so short that old versions expire.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use keld_client::{Client, ClientConfig, parse_addresses};
use keld_config::SslOptions;
use keld_env::Env;
use keld_env::os::OsRuntime;
use keld_pipes::{Item, Payload, Pipe, TopicOrigin};
use keld_tables::{
    Commit, CommitContext, DataFile, FileRewriter, Projection, RecordPositions, Table, TableChange,
    record_rows,
};
use keld_types::{Offset, PartitionIndex, TopicPartition};
use serde_json::{Value, json};

use super::TableSink;
use super::catalog::Catalog;
use super::directory_commit::{self, HINT};
use super::ordered::OrderedTables;
use super::settings::Settings;
use super::storage::CommitOutcome;
use crate::connector_traits::{Batch, Sink as _};
use crate::ordered_sink::{OrderedBatch, OrderedSink as _};
use crate::pipe_error::PipeError;
use crate::sink_positions::TopicOrigins;
use crate::worker_context::AllowedDirectories;

async fn settings(env: &Env, root: &Path, lines: &str) -> Result<Settings, PipeError> {
    let lines =
        format!("from=t,a.b,a-b sink=table {lines}").replace("ROOT", &root.display().to_string());
    let pairs = lines.split_whitespace().filter_map(|line| line.split_once('='));
    let pairs: BTreeMap<String, String> =
        pairs.map(|(name, value)| (name.into(), value.into())).collect();
    let pipe = Pipe::parse("p", &pairs, crate::KINDS).expect("valid");
    let folders = AllowedDirectories::Below(vec![root.to_owned()]);
    Settings::new(env, &folders, SslOptions::default(), &pipe).await
}

/// Runs `test` with two writers of the same Iceberg table and with the table's directory.
fn with_writers<F>(test: impl FnOnce(Catalog, Catalog, PathBuf) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let root = tempfile::tempdir().expect("a directory");
    let runtime = OsRuntime::start(1, 1).expect("a runtime");
    let (env, path) = (runtime.env(), root.path().to_owned());
    let run = async move {
        let settings = Arc::new(settings(&env, &path, "sink.location=ROOT").await.expect("valid"));
        let first = Catalog::open(&settings, "t", true).await.expect("a table");
        let second = Catalog::open(&settings, "t", true).await.expect("a table");
        test(first, second, path.join("t")).await;
    };
    runtime.block_on(run).expect("the test passes");
}

/// Builds a test commit whose time is `second` seconds after the epoch. It writes no data, and
/// instead sets the table property `row.<second>` to stand for a row. Superseded snapshots expire
/// after one second.
fn prepare(table: &Arc<Table>, second: i64) -> Commit {
    let mut change = TableChange::new(table).expect("supported");
    change.properties.insert(format!("row.{second}"), String::new());
    let random = u128::from(second.unsigned_abs()) << 66;
    table
        .next(&change, CommitContext { now_ms: second * 1000, random, history_ms: Some(1000) })
        .expect("valid")
}

async fn append(writer: &mut Catalog, seconds: std::ops::RangeInclusive<i64>) {
    for second in seconds {
        let base = writer.current().await.expect("loaded");
        let outcome = writer.publish(&base, prepare(&base, second)).await;
        assert!(matches!(outcome, Ok(CommitOutcome::Committed(_))), "{outcome:?}");
    }
}

/// Asserts that the version hint and `latest.metadata.json` refer to the table's current version,
/// and that this version has exactly the rows `1..=count`.
async fn assert_rows(writer: &mut Catalog, count: u64) {
    writer.evict();
    let table = writer.current().await.expect("loaded");
    assert_eq!(table.version(), count);
    assert_eq!(directory_commit::hint(&writer.store).await, Ok(Some(count)));
    let latest = format!("{}/metadata/latest.metadata.json", table.location());
    assert_eq!(writer.store.get(&latest).await, Ok(table.metadata()));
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
    with_writers(|mut stalled, mut busy, path| async move {
        append(&mut stalled, 1..=1).await;
        let base = stalled.current().await.expect("loaded");
        append(&mut busy, 2..=9).await;
        let before_check = stalled.publish(&base, prepare(&base, 99)).await;
        assert!(matches!(before_check, Ok(CommitOutcome::Conflict)), "{before_check:?}");
        let after_check =
            directory_commit::publish(&stalled.store, &prepare(&base, 100).table).await;
        assert!(matches!(after_check, Ok(CommitOutcome::Unknown)), "{after_check:?}");
        assert!(!path.join(Table::path_of(2)).exists(), "the dead end was removed");
        assert_rows(&mut busy, 9).await;
    });
}

#[test]
fn a_commit_that_conflicts_with_its_own_retry_succeeds() {
    with_writers(|mut writer, _, path| async move {
        append(&mut writer, 1..=1).await;
        let Commit { files, table, .. } = prepare(&writer.current().await.expect("loaded"), 2);
        files.iter().for_each(|(path, bytes)| std::fs::write(path, bytes).expect("written"));
        std::fs::write(path.join(Table::path_of(2)), table.metadata()).expect("written");
        let outcome = directory_commit::publish(&writer.store, &table).await;
        assert!(matches!(outcome, Ok(CommitOutcome::Committed(_))), "{outcome:?}");
        assert_rows(&mut writer, 2).await;
    });
}

#[test]
fn a_wrong_or_missing_version_hint_is_ignored_and_repaired() {
    with_writers(|mut first, mut second, directory| async move {
        append(&mut first, 1..=9).await;
        let path = directory.join(HINT);
        for hint in [Some("1"), Some("999"), Some("x"), None] {
            match hint {
                Some(hint) => std::fs::write(&path, hint).expect("written"),
                None => std::fs::remove_file(&path).expect("removed"),
            }
            second.evict();
            assert_eq!(second.current().await.map(|table| table.version()), Ok(9));
            second.update_hint().await.expect("updated");
            assert_rows(&mut second, 9).await;
        }
    });
}

#[test]
fn no_file_expires_once_a_catalog_commits_to_the_table() {
    with_writers(|mut writer, _, directory| async move {
        append(&mut writer, 1..=1).await;
        std::fs::write(directory.join("metadata/00000-a.metadata.json"), "").expect("written");
        append(&mut writer, 2..=9).await;
        assert!(directory.join(Table::path_of(1)).exists());
    });
}

#[test]
fn a_stopping_sink_does_not_commit_a_batch_whose_dead_letters_may_be_unwritten() {
    with_writers(|writer, _, _| async move {
        let config = ClientConfig::new(parse_addresses("127.0.0.1:1").expect("an address"));
        let client = Client::lazy(writer.settings.env.clone(), config);
        let mut sink = TableSink::new(client, Arc::clone(&writer.settings));
        let partition = TopicPartition::new("t".parse().expect("a name"), PartitionIndex::new(0));
        sink.assign(&partition, "id".to_owned(), 1, "").await.expect("assigned");
        let batch = |offset: i64| Batch {
            partition: partition.clone(),
            items: vec![Item { offset, ..Item::default() }],
            next: Offset::new(offset + 1),
        };
        sink.write(&batch(0)).await.expect("buffered");
        assert_eq!(sink.settle(false).await, Ok(Vec::new()));
        assert_eq!(sink.settle(true).await, Ok(vec![(partition.clone(), Offset::new(1))]));
        sink.write(&batch(1)).await.expect("buffered");
        assert_eq!(sink.settle(true).await, Ok(Vec::new()));
        assert_eq!(directory_commit::hint(&writer.store).await, Ok(Some(1)));
    });
}

/// Opens an upsert sink for the table in `directory`, and assigns it the only partition of `t`.
async fn upsert_sink(writer: &Catalog, directory: &Path) -> (TableSink, TopicPartition) {
    let env = &writer.settings.env;
    let root = directory.parent().expect("a parent");
    let settings = settings(env, root, "sink.location=ROOT sink.mode=upsert").await.expect("valid");
    let client = Client::lazy(env.clone(), ClientConfig::new(Vec::new()));

    let mut sink = TableSink::new(client, Arc::new(settings));
    let partition = TopicPartition::new("t".parse().expect("a name"), PartitionIndex::new(0));
    sink.assign(&partition, "id".to_owned(), 1, "").await.expect("assigned");
    (sink, partition)
}

/// A change event with the operation `op` for the row `id`.
fn event(offset: i64, op: &str, id: i64) -> Item {
    let after = (op != "d").then(|| json!({ "id": id }));
    let value = json!({ "before": null, "after": after, "op": op, "source": { "lsn": offset } });
    let value = Payload::Bytes(value.to_string().into());
    Item { offset, key: Some(id.to_string().into()), value, ..Item::default() }
}

fn batch_of(partition: &TopicPartition, item: Item) -> Batch {
    let next = Offset::new(item.offset + 1);
    Batch { partition: partition.clone(), items: vec![item], next }
}

#[test]
fn a_rolled_back_table_gets_the_undone_records_again() {
    with_writers(|mut writer, _, directory| async move {
        let (mut sink, partition) = upsert_sink(&writer, &directory).await;
        let mut documents: Vec<Value> = Vec::new();
        for offset in 0..2 {
            sink.write(&batch_of(&partition, event(offset, "c", offset))).await.expect("buffered");
            sink.settle(false).await.expect("settled");
            sink.settle(true).await.expect("committed");
            let table = writer.metadata().await.expect("loaded");
            documents.push(serde_json::from_slice(&table.metadata()).expect("JSON"));
        }
        documents[1]["current-snapshot-id"] = documents[0]["current-snapshot-id"].clone();
        let path = Table::path_of(writer.metadata().await.expect("loaded").version() + 1);
        std::fs::write(directory.join(path), documents[1].to_string()).expect("written");

        sink.leave(std::slice::from_ref(&partition));
        sink.assign(&partition, "id".to_owned(), 1, "id 2").await.expect("assigned");
        let review = sink.review().await.expect("reviewed");
        assert_eq!((review.rewinds, review.warning), (vec![(partition, Offset::new(1))], None));
    });
}

/// Merges all data files into one with another engine's kind of name.
async fn compact_as_another_engine(writer: &mut Catalog) {
    let table = writer.current().await.expect("loaded");
    let mut change = TableChange::new(&table).expect("supported");
    let mut rewriter = FileRewriter::new(table.schema(), table.schema()).expect("supported");
    for file in table.data_files() {
        let parts = writer.store.fetch(file, &Projection::all(table.schema())).await.expect("read");
        rewriter.add(file, &parts, &[]).expect("copied");
        change.removed.insert(file.path.clone());
    }

    let mut merged = rewriter.finish(table.location(), "a").expect("encoded").expect("rows");
    merged.file.path = format!("{}/data/00000-0-4c2.parquet", table.location());
    writer.store.put_all([merged], &mut change.added).await.expect("written");
    assert_eq!(writer.commit(change).await, Ok(true));
}

/// The sorted partitions and offsets of the rows in `files`.
async fn positions(writer: &Catalog, table: &Table, files: &[DataFile]) -> Vec<(i32, i64)> {
    let projection = RecordPositions::projection(table.schema()).expect("the columns");
    let mut positions = Vec::new();
    for file in files {
        let parts = writer.store.fetch(file, &projection).await.expect("read");
        let rows = record_rows(&parts, &projection, |_, (partition, offset, _)| {
            positions.push((partition, offset));
            true
        });
        rows.expect("decoded");
    }
    positions.sort_unstable();
    positions
}

#[test]
fn a_takeover_finds_the_rows_after_the_cut_in_a_file_that_another_engine_has_compacted() {
    with_writers(|mut writer, _, directory| async move {
        let client = Client::lazy(writer.settings.env.clone(), ClientConfig::new(Vec::new()));
        let partitions = [0, 1].map(|index| {
            TopicPartition::new("t".parse().expect("a name"), PartitionIndex::new(index))
        });
        let mut primary = TableSink::new(client.clone(), Arc::clone(&writer.settings));
        for partition in &partitions {
            primary.assign(partition, "a".to_owned(), 2, "").await.expect("assigned");
            for offset in 0..3 {
                let batch = batch_of(partition, Item { offset, ..Item::default() });
                primary.write(&batch).await.expect("buffered");
            }
        }
        primary.settle(false).await.expect("settled");
        primary.settle(true).await.expect("committed");
        compact_as_another_engine(&mut writer).await;

        // The takeover of partition 0 rewrites the file. The new name does not mention partition 1.
        let origin = TopicOrigin::new("b".to_owned(), "a".to_owned(), vec![2, 1], None);
        let mirrors = [("t".to_owned(), origin)].into();
        let mut standby = TableSink::new(client, Arc::clone(&writer.settings));
        standby.origins = Arc::new(TopicOrigins { mirrors, ..TopicOrigins::default() });
        for partition in &partitions {
            standby.assign(partition, "b".to_owned(), 2, "").await.expect("assigned");
        }

        let table = writer.current().await.expect("loaded");
        let kept: Vec<DataFile> = table.data_files().cloned().collect();
        assert_eq!(positions(&writer, &table, &kept).await, [(0, 0), (0, 1), (1, 0)]);
        let notes = ["keld.p.0", "keld.p.1"].map(|name| table.property(name));
        assert_eq!(notes, [Some("b 2"), Some("b 1")]);

        let mut lost = Vec::new();
        for entry in std::fs::read_dir(directory.join("lost/data")).expect("a directory") {
            let entry = entry.expect("an entry");
            let mut file = kept[0].clone();
            file.path = entry.path().display().to_string();
            file.bytes = i64::try_from(entry.metadata().expect("a file").len()).expect("a size");
            lost.push(file);
        }
        assert_eq!(positions(&writer, &table, &lost).await, [(0, 2), (1, 1), (1, 2)]);
    });
}

#[test]
fn a_large_transaction_holds_back_only_the_key_change_at_the_end_of_a_part() {
    with_writers(|writer, _, directory| async move {
        let (sink, partition) = upsert_sink(&writer, &directory).await;
        let mut sink = OrderedTables::new(sink, 0);
        let half = |item: Item, name: &'static str, key: &'static str| Item {
            headers: vec![(name.into(), Some(key.into()))],
            ..item
        };
        let items = [
            // A filter has dropped the delete event of this key change.
            half(event(0, "c", 2), "__debezium.oldkey", "1"),
            event(1, "c", 3),
            half(event(2, "d", 3), "__debezium.newkey", "4"),
            Item { value: Payload::Nothing, ..event(3, "d", 3) },
            half(event(4, "c", 4), "__debezium.oldkey", "3"),
        ];

        for (item, staged) in items.into_iter().zip([1, 2, 2, 2, 5]) {
            let positions = vec![(partition.clone(), Offset::new(item.offset + 1))];
            let records = [(partition.topic.clone(), vec![item])].into();
            sink.write(OrderedBatch { records, positions, ends_unit: false })
                .await
                .expect("staged");
            assert_eq!(sink.stored(&partition), staged);
        }
    });
}

#[test]
fn a_new_copy_stages_one_small_part_and_commits_the_transaction_whole() {
    with_writers(|mut writer, _, directory| async move {
        let (sink, partition) = upsert_sink(&writer, &directory).await;
        let mut sink = OrderedTables::new(sink, usize::MAX);
        // An unchanged value counts as 16 KiB, so 1,100 of these rows exceed `BUFFER_BYTES_MAX`.
        let row = json!({ "id": 1, "text": keld_pipes::change_event::UNCHANGED });
        let value = json!({ "before": null, "after": row, "op": "u", "source": {} }).to_string();

        for (end, ends_unit, stored) in
            [(1100, false, 1100), (2200, false, 1100), (3300, true, 3300)]
        {
            let mut items = Vec::new();
            for offset in end - 1100..end {
                let value = Payload::Bytes(value.clone().into());
                let update = Item { value, ..event(offset, "u", 1) };
                items.push(if offset == 0 { event(0, "c", 1) } else { update });
            }
            let records = [(partition.topic.clone(), items)].into();
            let positions = vec![(partition.clone(), Offset::new(end))];
            sink.write(OrderedBatch { records, positions, ends_unit }).await.expect("written");

            assert_eq!(sink.stored(&partition), stored);
            assert_eq!(writer.metadata().await.expect("loaded").has_snapshot(), ends_unit);
        }
    });
}

#[test]
fn a_buffered_row_does_not_keep_filtered_records_in_memory() {
    with_writers(|writer, _, directory| async move {
        let (mut sink, partition) = upsert_sink(&writer, &directory).await;
        let fetched = Bytes::from(br#"{"id":1} and nine other records"#.to_vec());
        let key = Some(fetched.slice(..8));
        let value = Payload::Bytes(fetched.slice(..8));
        let batch = batch_of(&partition, Item { offset: 9, key, value, ..Item::default() });

        let outcome = sink.write(&batch).await.expect("buffered");
        drop(batch);
        assert!(outcome.refused.is_empty() && fetched.is_unique());
    });
}

#[test]
fn wrong_settings_and_locations_outside_the_allowed_directories_are_refused() {
    with_writers(|writer, _, directory| async move {
        let Settings { env, storage, .. } = &*writer.settings;
        let catalog = "sink.catalog.uri=http://127.0.0.1:1";
        for (lines, expected) in [
            ("", "needs sink.location or sink.catalog.uri"),
            ("sink.location=lake", "must be an absolute directory"),
            ("sink.location=ROOT sink.column.a=money", "sink.column.a=money must be one of"),
            ("sink.location=ROOT sink.catalog.token=x", "has no effect without sink.catalog.uri"),
            ("sink.location=ROOT sink.partition.column=at", "has no effect without sink.partition"),
            ("sink.catalog.uri=lake", "sink.catalog.uri is an invalid URL"),
            (&format!("{catalog} sink.catalog.client.id=x"), "choose one way to authenticate"),
            (&format!("{catalog} sink.catalog.sigv4.service=glue"), "needs sink.s3.key"),
            (&format!("{catalog} sink.catalog.table=all"), "would share the table all"),
        ] {
            let error = settings(env, &directory, lines).await.err().expect(lines).to_string();
            assert!(error.contains(expected), "{lines}: {error}");
        }
        let outside = tempfile::tempdir().expect("a directory");
        let escaping = directory.join("missing/../../../other");
        for location in
            [format!("file:{}/t", outside.path().display()), escaping.display().to_string()]
        {
            assert!(storage.open(&location).await.is_err(), "{location}");
        }
    });
}
