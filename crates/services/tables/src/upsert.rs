//! Computes the net effect of buffered change events: the rows to write and the rows to delete.
//!
//! Kafka orders records only within a partition, which is enough for the changes of one key.
//! `TRUNCATE` and key changes span partitions, and are ordered by [`ChangeOrder`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use indexmap::IndexMap;

use crate::change_event::Operation;
use crate::column_mapping::{KEY, LSN, OFFSET, OTHER, PARTITION, TIME};
use crate::data_file::{DataFile, EncodedFile, Partition};
use crate::datum::Datum;
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::key_positions::{
    FileKeys, KeyHash, PositionDeletes, RowIndex, delete_file_path, key_hash,
};
use crate::parquet_reader::{FileParts, Projection};
use crate::row_stages::{Change, ChangeOrder, Origin, PendingRow, Row, StoredRow};
use crate::source_snapshot::{SOURCE_SNAPSHOT, SnapshotStart, SourceSnapshot};
use crate::table::{Isolation, Table, TableChange};

/// The table property that stores the last `TRUNCATE`, as `PARTITION TIMESTAMP [LSN]`.
const TRUNCATED: &str = "keld.truncated";

/// The TOAST values that were read from the Iceberg table's existing rows, keyed by row and then by
/// column name. They complete the change events in which PostgreSQL omitted an unchanged value.
#[derive(Debug, Default)]
pub struct StoredValues(BTreeMap<StoredRow, (Recency, BTreeMap<String, Datum>)>);

/// The sort key that decides which stored row of a key is the newest: the change's timestamp and
/// LSN, then its Kafka offset.
type Recency = (ChangeOrder, i64);

impl StoredValues {
    pub(crate) fn get(&self, row: &StoredRow) -> Option<&BTreeMap<String, Datum>> {
        self.0.get(row).map(|(_, values)| values)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Truncation {
    order: ChangeOrder,
    partition: i32,
}

impl Truncation {
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|number| number.parse::<i64>().ok());
        let partition = i32::try_from(numbers.next()??).ok()?;
        let order = ChangeOrder { time_ms: numbers.next()??, lsn: numbers.next().flatten() };
        Some(Self { order, partition })
    }

    fn text(self) -> String {
        let lsn = self.order.lsn.map(|lsn| format!(" {lsn}")).unwrap_or_default();
        format!("{} {}{lsn}", self.partition, self.order.time_ms)
    }
}

/// The net effect of the changes in one commit.
#[derive(Debug, Default)]
pub struct ChangeSet {
    rows: Arc<Vec<PendingRow>>,
    /// The hashes of the keys whose existing rows in the Iceberg table are deleted.
    /// [`Self::hash_keys`] adds those of `rows`, and sorts them.
    changed: Vec<KeyHash>,
    is_hashed: bool,
    /// The last buffered `TRUNCATE` of each partition.
    truncations: Vec<Truncation>,
    /// The state of the source table's repeated snapshot, if this commit changes it.
    snapshot: Option<SourceSnapshot>,
    /// If this commit completes that snapshot, the start before which it deletes all rows.
    replaced_before: Option<SnapshotStart>,
    /// The existing table rows from which new rows take their unchanged TOAST values, by the hash
    /// of their key.
    origins: BTreeMap<KeyHash, BTreeSet<StoredRow>>,
    inherited_columns: BTreeSet<String>,
    stored: StoredValues,
    /// The rows to delete, by the path of their data file.
    deletes: BTreeMap<String, Vec<u32>>,
}

/// The newest state of one key's row while change events are folded: waiting to be written, already
/// in the table, or deleted.
#[derive(Clone, Debug)]
enum Version {
    Pending(PendingRow),
    Stored(StoredRow),
    Deleted,
}

/// Folds the change events of several Kafka partitions into the newest version of each key's row.
#[derive(Default)]
struct Fold<'a> {
    /// In the order of the events, so that sorting the rows by offset is quick.
    versions: IndexMap<&'a str, Version>,
    keyless: Vec<PendingRow>,
    /// A primary key change arrives as a delete event and an insert event. This map holds the rows
    /// that such delete events removed, by old and new key, until the matching insert events are
    /// applied.
    moved: BTreeMap<&'a (String, String), VecDeque<Version>>,
    /// For each primary key change, by old and new key: the number of its delete events that have
    /// not been applied yet.
    expected: BTreeMap<&'a (String, String), usize>,
}

fn changes(rows: &[Arc<Row>]) -> impl DoubleEndedIterator<Item = (&Arc<Row>, &Change)> {
    rows.iter().filter_map(|row| Some((row, row.change.as_ref()?)))
}

impl<'a> Fold<'a> {
    fn version(&self, key: &str) -> Version {
        let stored = || Version::Stored(StoredRow { key: key.to_owned(), before: None });
        self.versions.get(key).cloned().unwrap_or_else(stored)
    }

    /// Whether `change` is the insert event of a primary key change whose delete event has not been
    /// applied yet.
    fn must_wait(&self, change: &Change) -> bool {
        change.operation != Operation::Delete
            && change.key_change.as_ref().is_some_and(|keys| {
                self.moved.get(keys).is_none_or(VecDeque::is_empty)
                    && self.expected.get(keys).is_some_and(|count| *count > 0)
            })
    }

    fn apply(&mut self, row: &Arc<Row>, change: &'a Change) {
        let Some(key) = change.key.as_deref() else {
            let inherited = change.unchanged.iter().map(|name| (name.clone(), Origin::Unknown));
            self.keyless.push(PendingRow { row: Arc::clone(row), inherited: inherited.collect() });
            return;
        };
        if change.operation == Operation::Delete {
            if let Some(keys) = &change.key_change {
                let version = self.version(key);
                self.moved.entry(keys).or_default().push_back(version);
                self.expected.entry(keys).and_modify(|count| *count -= 1);
            }
            self.versions.insert(key, Version::Deleted);
            return;
        }
        let previous = match &change.key_change {
            None if change.unchanged.is_empty() => Version::Deleted,
            None => self.version(key),
            Some(keys) => match self.moved.get_mut(keys).and_then(VecDeque::pop_front) {
                Some(version) => version,
                None => match self.version(&keys.0) {
                    Version::Pending(old) if old.row.order().precedes(row.order()) => {
                        Version::Pending(old)
                    }
                    _ => Version::Stored(StoredRow {
                        key: keys.0.clone(),
                        before: Some(row.order()),
                    }),
                },
            },
        };
        let origin = |name: &String| match &previous {
            Version::Pending(old) => {
                let own = || Origin::Buffered(Arc::clone(&old.row));
                old.inherited.get(name).cloned().unwrap_or_else(own)
            }
            Version::Stored(stored) => Origin::Stored(stored.clone()),
            Version::Deleted => Origin::Unknown,
        };
        let inherited = change.unchanged.iter().map(|name| (name.clone(), origin(name))).collect();
        self.versions.insert(key, Version::Pending(PendingRow { row: Arc::clone(row), inherited }));
    }
}

impl ChangeSet {
    /// Computes the net effect of buffered change events on the Iceberg `table`. `partitions` holds
    /// the events of each Kafka partition, in offset order.
    pub fn new(table: &Table, partitions: &[Vec<Arc<Row>>]) -> Self {
        let earlier = table.property(SOURCE_SNAPSHOT).and_then(SourceSnapshot::parse);
        let earlier = earlier.unwrap_or_default();
        let mut snapshot = earlier.clone();
        let all_rows: Vec<&Row> = partitions.iter().flatten().map(Arc::as_ref).collect();
        let replaced_before = snapshot.advance(&all_rows);

        let is_truncate = |row: &Row, change: &Change| {
            change.operation == Operation::Truncate && snapshot.keeps(row)
        };
        let of_row = |row: &Row| Truncation { order: row.order(), partition: row.record.partition };
        let last = partitions
            .iter()
            .filter_map(|rows| changes(rows).rfind(|(row, it)| is_truncate(row, it)));
        let last: Vec<(Truncation, i64)> =
            last.map(|(row, _)| (of_row(row), row.offset())).collect();
        let committed = table.property(TRUNCATED).and_then(Truncation::parse);
        let survives = |row: &Row| {
            !last.iter().copied().chain(committed.map(|it| (it, -1))).any(|(truncation, offset)| {
                match truncation.partition == row.record.partition {
                    true => row.offset() <= offset,
                    false => row.order().precedes(truncation.order),
                }
            })
        };
        let queue =
            |rows| changes(rows).filter(|(row, _)| snapshot.keeps(row) && survives(row)).collect();
        let mut queues: Vec<VecDeque<(&Arc<Row>, &Change)>> =
            partitions.iter().map(Vec::as_slice).map(queue).collect();
        let mut fold =
            Fold { versions: IndexMap::with_capacity(all_rows.len()), ..Fold::default() };
        for (_, change) in queues.iter().flatten() {
            if let (Operation::Delete, Some(keys)) = (change.operation, &change.key_change) {
                *fold.expected.entry(keys).or_default() += 1;
            }
        }
        let mut is_stuck = false;
        while queues.iter().any(|queue| !queue.is_empty()) {
            // If every partition waits, one delete belongs to a later key change than its insert.
            let mut is_forced = std::mem::replace(&mut is_stuck, true);
            for queue in &mut queues {
                while let Some((row, change)) = queue.front().copied()
                    && (std::mem::take(&mut is_forced) || !fold.must_wait(change))
                {
                    fold.apply(row, change);
                    queue.pop_front();
                    is_stuck = false;
                }
            }
        }
        let truncations = last.iter().map(|(truncation, _)| *truncation).collect();
        let snapshot = Some(snapshot).filter(|snapshot| *snapshot != earlier);
        let mut set = Self { truncations, snapshot, replaced_before, ..Self::default() };
        let mut rows = fold.keyless;
        rows.reserve_exact(fold.versions.len());
        for (key, version) in fold.versions {
            match version {
                Version::Pending(row) => rows.push(row),
                _ => set.changed.push(key_hash(key.as_bytes())),
            }
        }
        rows.sort_by_key(|pending| (pending.row.record.partition, pending.row.offset()));
        set.rows = Arc::new(rows);
        for (name, origin) in set.rows.iter().flat_map(|pending| &pending.inherited) {
            if let Origin::Stored(stored) = origin {
                set.inherited_columns.insert(name.clone());
                set.origins
                    .entry(key_hash(stored.key.as_bytes()))
                    .or_default()
                    .insert(stored.clone());
            }
        }
        set
    }

    /// The rows to write.
    pub fn rows(&self) -> &[PendingRow] {
        &self.rows
    }

    /// The rows to write, if none takes a value from the table. They can then be encoded before
    /// [`Self::read`].
    pub fn independent_rows(&self) -> Option<Arc<Vec<PendingRow>>> {
        self.origins.is_empty().then(|| Arc::clone(&self.rows))
    }

    /// Hashes the keys of the rows, which the first [`Self::search`] does otherwise.
    pub fn hash_keys(&mut self) {
        if std::mem::replace(&mut self.is_hashed, true) {
            return;
        }
        let keys = self.rows.iter().filter_map(|it| it.row.change.as_ref()?.key.as_deref());
        self.changed.reserve_exact(self.rows.len());
        self.changed.extend(keys.map(|key| key_hash(key.as_bytes())));
        self.changed.sort_unstable();
    }

    /// Returns the unchanged column values that [`Self::read`] has read from the table's existing
    /// rows.
    pub fn stored(&self) -> &StoredValues {
        &self.stored
    }

    /// The number of rows to write whose unchanged TOAST values are in no earlier row, or in one
    /// that may be outdated. Call it after [`Self::read`].
    pub fn incomplete_rows(&self) -> usize {
        let is_missing = |origin: &Origin| match origin {
            Origin::Buffered(_) => false,
            // Another commit has the delete event of the key change, and may have newer values.
            Origin::Stored(row) => row.before.is_some() || self.stored.get(row).is_none(),
            Origin::Unknown => true,
        };
        self.rows.iter().filter(|row| row.inherited.values().any(is_missing)).count()
    }

    /// Whether this commit deletes the rows that a repeated snapshot has replaced.
    fn completes_snapshot(&self) -> bool {
        self.replaced_before.is_some()
    }

    /// Marks the rows of one data file that this change set replaces as deleted. Returns the
    /// columns and rows that [`Self::read`] must then read from the file, or `None` if it needs
    /// none.
    pub fn search(
        &mut self,
        file: &DataFile,
        keys: &FileKeys,
        index: &RowIndex,
        schema: &Schema,
    ) -> Option<Projection> {
        self.hash_keys();
        let mut replaced = keys.positions(&self.changed);
        replaced.retain(|position| !index.is_deleted(file, *position));
        self.deletes.insert(file.path.clone(), replaced);
        let mut rows = keys.positions(&self.origins.keys().copied().collect::<Vec<_>>());
        rows.sort_unstable();
        let reads_all = !self.truncations.is_empty() || self.completes_snapshot();
        if rows.is_empty() && !reads_all {
            return None;
        }
        let is_needed = |name: &str| {
            [PARTITION, OFFSET, TIME, LSN].contains(&name)
                || !rows.is_empty()
                    && ([KEY, OTHER].contains(&name) || self.inherited_columns.contains(name))
        };
        let fields = schema.fields.iter().filter(|field| is_needed(&field.name)).cloned().collect();
        Some(Projection { fields, rows: (!reads_all).then_some(rows) })
    }

    /// Scans one Iceberg data file for two things: the unchanged TOAST values that updated rows
    /// must copy from their old versions, and the rows that a `TRUNCATE` or a snapshot deletes.
    /// `deleted` holds the sorted positions of the file's already deleted rows.
    pub fn read(
        &mut self,
        file: &DataFile,
        parts: &FileParts,
        projection: &Projection,
        deleted: &[u32],
    ) -> Result<(), TableError> {
        let names = || projection.fields.iter().map(|field| &field.name);
        let deletes = self.deletes.entry(file.path.clone()).or_default();
        parts.read(projection, &mut |position, values| {
            let value = |name: &str| values.get(names().position(|known| known == name)?);
            let long = |name: &str| value(name)?.as_long();
            let is_live = deleted.binary_search(&position).is_err();
            let time_ms = long(TIME).map_or(i64::MIN, |us| us.div_euclid(1000));
            let order = ChangeOrder { time_ms, lsn: long(LSN) };
            let removes = |truncation: &Truncation| {
                long(PARTITION) == Some(truncation.partition.into())
                    || order.precedes(truncation.order)
            };
            let is_replaced = self.replaced_before.as_ref().is_some_and(|start| {
                start.replaces(long(PARTITION).zip(long(OFFSET)), long(TIME).map(|_| time_ms))
            });
            if is_live && (is_replaced || self.truncations.iter().any(removes)) {
                deletes.push(position);
            }
            let key = value(KEY).and_then(Datum::as_bytes).map(key_hash);
            let rank = (order, long(OFFSET).unwrap_or_default());
            for origin in key.and_then(|key| self.origins.get(&key)).into_iter().flatten() {
                if origin.before.map_or(is_live, |before| order.precedes(before))
                    && self.stored.0.get(origin).is_none_or(|(best, _)| *best < rank)
                {
                    let values = names().cloned().zip(values.iter().cloned()).collect();
                    self.stored.0.insert(origin.clone(), (rank, values));
                }
            }
            Ok(())
        })
    }

    /// Records in `change` which existing rows this commit deletes, and returns the position delete
    /// files that the caller must write. `token` makes their names unique.
    pub fn finish(
        mut self,
        change: &mut TableChange,
        index: &RowIndex,
        token: &str,
    ) -> Result<Vec<EncodedFile>, TableError> {
        let table = Arc::clone(&change.base);
        change.watched.extend([TRUNCATED, SOURCE_SNAPSHOT].map(str::to_owned));
        if let Some(snapshot) = &self.snapshot {
            change.properties.insert(SOURCE_SNAPSHOT.to_owned(), snapshot.to_string());
        }
        if self.completes_snapshot() {
            change.isolation = Isolation::SameSnapshot;
        }
        if let Some(last) = self.truncations.iter().copied().max() {
            let committed = table.property(TRUNCATED).and_then(Truncation::parse);
            let last = committed.map_or(last, |committed| committed.max(last));
            change.properties.insert(TRUNCATED.to_owned(), last.text());
            change.isolation = Isolation::SameSnapshot;
        }
        let mut partitions: BTreeMap<&Partition, PositionDeletes> = BTreeMap::new();
        for file in table.data_files() {
            let Some(mut positions) = self.deletes.remove(&file.path).filter(|it| !it.is_empty())
            else {
                continue;
            };
            positions.sort_unstable();
            positions.dedup();
            let left = file.rows - i64::try_from(positions.len()).unwrap_or(i64::MAX);
            // The count is cheap, but too high if another engine has deleted a row twice.
            if left <= index.deleted_count(file)
                && usize::try_from(left) == Ok(index.deleted(file).len())
            {
                change.removed.insert(file.path.clone());
            } else {
                change.referenced.insert(file.path.clone());
                partitions
                    .entry(&file.partition)
                    .or_default()
                    .0
                    .insert(file.path.clone(), positions);
            }
        }
        let unused = index.unused_deletes(&table, &change.removed);
        change.removed.extend(unused);
        let write = |(number, (partition, deletes)): (usize, (&Partition, PositionDeletes))| {
            deletes.write(delete_file_path(table.location(), token, number), partition.clone())
        };
        partitions.into_iter().enumerate().map(write).collect()
    }
}
