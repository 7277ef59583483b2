//! Tests on a table in memory, which is written in the same steps as by the sink.

mod checksums;
mod columns;
mod commits;
mod copies;
mod rollbacks;
mod units;
mod upserts;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::datum::Datum;
use crate::iceberg_schema::ColumnType;
use crate::{
    ChangeSet, ColumnRules, Commit, CommitContext, DataFile, EncodedFile, Evolution, FileKeys,
    FileParts, FileRewriter, Layout, LostColumns, ManifestScope, Mode, PendingRow, PositionDeletes,
    Projection, Record, RecordError, RowIndex, Table, TableChange, TableError,
    compaction_candidates, write_data_files,
};

const LOCATION: &str = "/tables/a";

struct MemoryTable {
    files: BTreeMap<String, Vec<u8>>,
    table: Arc<Table>,
    rules: Arc<ColumnRules>,
    index: RowIndex,
    /// The simulated time in seconds. Each commit advances it by one.
    clock: i64,
    next_offset: i64,
    lost: LostColumns,
    /// Whether the sink would have given up a commit, because it lacks a value or an old row.
    is_incomplete: bool,
}

fn rules(mode: Mode) -> ColumnRules {
    ColumnRules {
        mode,
        is_nested: true,
        has_source_times: true,
        rewrite_bytes_max: 1 << 30,
        ..ColumnRules::default()
    }
}

fn record(value: &str) -> Record {
    Record { value: Some(Bytes::copy_from_slice(value.as_bytes())), ..Record::default() }
}

/// A stored value as JSON, with decimals as text and times as numbers.
fn json(datum: &Datum, kind: &ColumnType) -> Value {
    match (datum, kind) {
        (Datum::Null, _) => Value::Null,
        (Datum::Boolean(value), _) => (*value).into(),
        (Datum::Long(value), _) => (*value).into(),
        (Datum::Double(value), _) if value.is_infinite() => value.to_string().into(),
        (Datum::Double(value), _) => (*value).into(),
        (Datum::Decimal(value), ColumnType::Decimal(_, scale)) => {
            crate::decimal::text(*value, *scale).into()
        }
        (Datum::Bytes(bytes), _) => keld_pipes::lossless_text(bytes).into(),
        (Datum::List(items), ColumnType::List(element)) => {
            items.iter().map(|it| json(it, &element.kind)).collect()
        }
        (Datum::List(entries), _) => entries.iter().map(|entry| json(entry, kind)).collect(),
        (Datum::Struct(values), _) => {
            let fields = kind.children().iter().zip(values).filter(|(_, it)| **it != Datum::Null);
            fields
                .map(|(field, it)| (field.name.clone(), json(it, &field.kind)))
                .collect::<Map<_, _>>()
                .into()
        }
        (Datum::Decimal(_), _) => panic!("a decimal in a {kind} column"),
    }
}

impl MemoryTable {
    fn new(rules: ColumnRules) -> Self {
        let (table, rules) = (Arc::new(Table::new(LOCATION)), Arc::new(rules));
        Self {
            files: BTreeMap::new(),
            table,
            rules,
            index: RowIndex::default(),
            clock: 0,
            next_offset: 0,
            lost: LostColumns::new(),
            is_incomplete: false,
        }
    }

    fn load(&self, location: &str, version: u64) -> Table {
        let metadata = &self.files[&format!("{location}/{}", Table::path_of(version))];
        let mut table = Table::read(location, version, metadata).expect("metadata");
        let list = &self.files[table.list_path().expect("a snapshot")];
        table.load_manifest_list(list).expect("a list");
        if let Some(path) = table.rollback_list() {
            table.follow_rollback(&self.files[path]).expect("a list");
        }
        for path in table.select_manifests(ManifestScope::All, None) {
            table.load_manifest(&path, self.files[&path].clone()).expect("a manifest");
        }
        table
    }

    fn fetch(&self, file: &DataFile, projection: &Projection) -> FileParts {
        let mut parts = FileParts::new(file);
        while let Some(range) = parts.missing(projection).expect("a valid file").pop() {
            let bytes = &self.files[&file.path][range.start as usize..range.end as usize];
            parts.insert(range, Bytes::copy_from_slice(bytes)).expect("complete");
        }
        parts
    }

    fn context(&self) -> CommitContext {
        let random = u128::from(self.clock.unsigned_abs()) << 66;
        CommitContext { now_ms: self.clock * 1000, random, history_ms: Some(5000) }
    }

    fn put(&mut self, files: impl IntoIterator<Item = EncodedFile>, change: &mut TableChange) {
        for EncodedFile { file, bytes } in files {
            assert!(self.files.insert(file.path.clone(), bytes).is_none(), "{} exists", file.path);
            change.added.push(file);
        }
    }

    fn commit(&mut self, change: &TableChange) {
        self.clock += 1;
        let Commit { files, expired, table } =
            self.table.next(change, self.context()).expect("a commit");
        self.files.extend(files);
        let path = format!("{}/{}", table.location(), Table::path_of(table.version()));
        assert!(self.files.insert(path, table.metadata()).is_none(), "a version is created once");
        for path in expired {
            assert!(self.files.remove(&path).is_some(), "{path} was not there");
        }
        assert!(
            self.load(table.location(), table.version()) == table,
            "the table reads as it was written"
        );
        self.table = Arc::new(table);
        for file in self.index.update(&self.table).expect("no equality deletes") {
            let projection = PositionDeletes::projection();
            let deletes = PositionDeletes::read(&self.fetch(&file, &projection), &projection);
            self.index.insert_deletes(&file, deletes.expect("deletes"));
        }
    }

    fn layout(&self) -> Layout {
        let mut layout = Layout::new(&self.rules, &self.table).expect("the same mode");
        layout.set_lost_columns(self.lost.clone());
        layout
    }

    /// Writes `records` to the test table in one commit, and returns the errors of the records that
    /// were rejected.
    fn write(&mut self, records: impl IntoIterator<Item = Record>) -> Vec<RecordError> {
        let (mut partitions, mut errors, mut layout) =
            (vec![Vec::new(); 3], Vec::new(), self.layout());
        for record in records {
            let partition = record.partition as usize;
            self.next_offset += 1;
            match layout.admit(Record { offset: self.next_offset, ..record }) {
                Ok(row) => partitions[partition].push(Arc::new(row)),
                Err(error) => errors.push(error),
            }
        }
        let mut set = ChangeSet::new(&self.table, &partitions);
        let rows: Vec<PendingRow> = match self.rules.mode {
            Mode::Append => partitions.into_iter().flatten().map(Into::into).collect(),
            Mode::Upsert => set.rows().to_vec(),
        };
        let units = layout.units().clone();
        let mut change = loop {
            layout = self.layout();
            assert!(layout.add_units(&units));
            match layout.evolve(&rows) {
                Evolution::Extended(schema) => {
                    break layout.change(schema).expect("a change");
                }
                Evolution::Replaced(schema) => {
                    let files: Vec<DataFile> = self.table.data_files().cloned().collect();
                    let text = schema.clone().with_text_fallback(self.table.schema());
                    self.rewrite(&files, schema)
                        .or_else(|_| self.rewrite(&files, text))
                        .expect("rewritten");
                }
            }
        };
        set.match_old_rows(&layout, &change.schema);
        let rows = if self.rules.mode == Mode::Upsert { set.rows().to_vec() } else { rows };
        for file in self.table.data_files() {
            let projection = FileKeys::projection(&change.schema);
            let keys = FileKeys::read(&self.fetch(file, &projection), &projection).expect("keys");
            if let Some(projection) = set.search(file, &keys, &self.index, &change.schema) {
                let (parts, deleted) = (self.fetch(file, &projection), self.index.deleted(file));
                set.read(file, &parts, &projection, &deleted).expect("rows");
            }
        }
        self.is_incomplete |= set.lacks_values() || set.lacks_old_rows();
        let token = self.clock.to_string();
        let files = write_data_files(&layout, &change, &rows, set.stored(), &token);
        self.put(files.expect("data files"), &mut change);
        let deletes = set.finish(&mut change, &self.index, &token).expect("delete files");
        self.put(deletes, &mut change);
        change.properties.insert("keld.p.0".to_owned(), format!("id {}", self.next_offset));
        self.commit(&change);
        errors
    }

    fn append(&mut self, values: &[&str]) -> Vec<RecordError> {
        self.write(values.iter().map(|value| record(value)))
    }

    /// Rewrites the test table's data `files` as one file with `schema`, commits that, and returns
    /// the committed change.
    fn rewrite(
        &mut self,
        files: &[DataFile],
        schema: crate::Schema,
    ) -> Result<TableChange, TableError> {
        let mut change = self.layout().change(schema)?;
        let mut rewriter = FileRewriter::new(self.table.schema(), &change.schema)?;
        for file in files {
            let parts = self.fetch(file, &Projection::all(self.table.schema()));
            rewriter.add(file, &parts, &self.index.deleted(file))?;
            change.removed.insert(file.path.clone());
        }
        let file = rewriter.finish(self.table.location(), &format!("m{}", self.clock))?;
        self.put(file, &mut change);
        change.removed.extend(self.index.unused_deletes(&self.table, &change.removed));
        self.commit(&change);
        Ok(change)
    }

    /// Compacts the test table's data files and delete files where needed. Returns the last commit
    /// that rewrote data files, if any.
    fn compact(&mut self) -> Option<TableChange> {
        let mut last = None;
        for partition in 0..3 {
            let files = compaction_candidates(&self.table, &self.index, partition, 1 << 20);
            if !files.is_empty() {
                last = Some(self.rewrite(&files, self.table.schema().clone()).expect("rewritten"));
            }
        }
        let token = format!("m{}", self.clock);
        if let Some((removed, file)) =
            self.index.merge_deletes(&self.table, &token).expect("merged")
        {
            let mut change =
                TableChange { removed, ..TableChange::new(&self.table).expect("a change") };
            self.put([file], &mut change);
            self.commit(&change);
        }
        last
    }

    /// Returns the test table's undeleted rows as JSON, in offset order. Null fields and the
    /// partition, offset and time columns are omitted.
    fn rows(&self) -> Vec<Value> {
        let projection = Projection::all(self.table.schema());
        let (kind, mut rows) = (ColumnType::Struct(projection.fields.clone()), Vec::new());
        for file in self.table.data_files() {
            let mut visit = |position: u32, values: Vec<Datum>| {
                if !self.index.is_deleted(file, position) {
                    rows.push(json(&Datum::Struct(values), &kind));
                }
                Ok(())
            };
            self.fetch(file, &projection).read(&projection, &mut visit).expect("rows");
        }
        rows.sort_by_key(|row| row["_offset"].as_i64());
        for row in rows.iter_mut().filter_map(Value::as_object_mut) {
            row.retain(|name, _| {
                !["_topic_partition", "_offset", "_time", "_lsn"].contains(&&**name)
            });
        }
        rows
    }

    fn column_type(&self, name: &str) -> String {
        self.table.schema().find(name).map(|column| column.kind.to_string()).unwrap_or_default()
    }
}
