//! Computes the net effect of buffered change events: the rows to write and the rows to delete.
//!
//! Kafka orders records only within a partition, which is enough for the changes of one key.
//! `TRUNCATE` spans partitions, and is ordered by [`ChangeOrder`]. So does a key change, whose two
//! events are matched.

mod old_rows;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use indexmap::IndexMap;

use self::old_rows::OldRows;
use crate::change_event::Operation;
use crate::column_mapping::{KEY, LSN, Layout, OFFSET, OTHER, PARTITION, TIME};
use crate::data_file::{DataFile, EncodedFile, Partition};
use crate::datum::Datum;
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::key_positions::{
    FileKeys, KeyHash, PositionDeletes, RowIndex, delete_file_path, key_hash,
};
use crate::parquet_reader::{FileParts, Projection};
use crate::row_stages::{Change, ChangeOrder, Origin, PendingRow, Row, StoredValues};
use crate::source_snapshot::{SOURCE_SNAPSHOT, SnapshotStart, SourceSnapshot};
use crate::table::{Isolation, TRUNCATED, Table, TableChange};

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
    /// The ID of the newest repeated snapshot that the table or the changes have begun.
    snapshot_id: i64,
    /// The start of that snapshot, if the table may still have earlier rows.
    snapshot_start: Option<SnapshotStart>,
    /// Whether this commit completes that snapshot, and so deletes those rows.
    completes_snapshot: bool,
    /// The updates and deletes without a key, until [`Self::match_old_rows`] takes them.
    keyless_changes: Vec<Arc<Row>>,
    old_rows: Option<OldRows>,
    /// The keys of the existing rows from which new rows take their unchanged TOAST values, by
    /// their hash.
    origins: BTreeMap<KeyHash, String>,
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
    Stored(String),
    Deleted,
}

/// Folds the change events of several Kafka partitions into the newest version of each key's row.
#[derive(Default)]
struct Fold<'a> {
    /// In the order of the events, so that sorting the rows by offset is quick.
    versions: IndexMap<&'a str, Version>,
    keyless: Vec<PendingRow>,
    keyless_changes: Vec<Arc<Row>>,
    /// A primary key change arrives as a delete event and an insert event. This map holds the rows
    /// that such delete events removed, by old and new key, until the matching insert events are
    /// applied.
    moved: BTreeMap<&'a (String, String), VecDeque<Version>>,
    /// For each primary key change, by old and new key: the number of its delete events that have
    /// not been applied yet.
    expected: BTreeMap<&'a (String, String), usize>,
}

fn changes(rows: &[Arc<Row>]) -> impl DoubleEndedIterator<Item = (&Arc<Row>, &Change)> {
    rows.iter().filter_map(|row| Some((row, row.change.as_deref()?)))
}

impl<'a> Fold<'a> {
    fn version(&self, key: &str) -> Version {
        self.versions.get(key).cloned().unwrap_or_else(|| Version::Stored(key.to_owned()))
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
            if change.operation != Operation::Insert && row.record.value.is_some() {
                self.keyless_changes.push(Arc::clone(row));
            }
            if change.operation != Operation::Delete {
                let unknown = change.unchanged.iter().map(|name| (name.clone(), Origin::Unknown));
                self.keyless
                    .push(PendingRow { row: Arc::clone(row), inherited: unknown.collect() });
            }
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
            // Without its delete event, the old key's row may be missing or outdated.
            Some(keys) => {
                self.moved.get_mut(keys).and_then(VecDeque::pop_front).unwrap_or(Version::Deleted)
            }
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
        let mut set = Self {
            truncations,
            snapshot_id: snapshot.id,
            completes_snapshot: replaced_before.is_some(),
            snapshot_start: replaced_before.or_else(|| snapshot.open.clone()),
            snapshot: Some(snapshot).filter(|snapshot| *snapshot != earlier),
            keyless_changes: fold.keyless_changes,
            ..Self::default()
        };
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
                set.origins.insert(key_hash(stored.as_bytes()), stored.clone());
            }
        }
        set
    }

    /// Whether [`Self::match_old_rows`] has work to do.
    pub fn has_keyless_changes(&self) -> bool {
        !self.keyless_changes.is_empty()
    }

    /// Starts the search for the old rows of the changes without a key, once the commit's `schema`
    /// is known. Call it before [`Self::search`].
    pub fn match_old_rows(&mut self, layout: &Layout, schema: &Schema) {
        let changes = std::mem::take(&mut self.keyless_changes);
        if !changes.is_empty() {
            let rows = Arc::make_mut(&mut self.rows);
            self.old_rows = Some(OldRows::new(layout, schema, &changes, rows));
        }
    }

    /// The ID of the newest repeated snapshot that the table or the changes have begun, or 0.
    pub fn snapshot_id(&self) -> i64 {
        self.snapshot_id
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
        let keys = self.rows.iter().filter_map(|it| it.row.key());
        self.changed.reserve_exact(self.rows.len());
        self.changed.extend(keys.map(|key| key_hash(key.as_bytes())));
        self.changed.sort_unstable();
    }

    /// Returns the unchanged column values that [`Self::read`] has read from the table's existing
    /// rows.
    pub fn stored(&self) -> &StoredValues {
        &self.stored
    }

    /// Whether a row to write has an unchanged TOAST value that is in no earlier row. Call it after
    /// [`Self::read`].
    pub fn lacks_values(&self) -> bool {
        self.rows.iter().flat_map(|row| row.inherited.values()).any(|origin| match origin {
            Origin::Buffered(_) => false,
            Origin::Stored(key) => self.stored.get(key).is_none(),
            Origin::Unknown => true,
        })
    }

    /// Whether the old row of a change without a key has not been found.
    pub fn lacks_old_rows(&self) -> bool {
        self.old_rows.as_ref().is_some_and(|rows| !rows.is_empty())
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
        if self.lacks_old_rows() {
            return Some(Projection::all(schema));
        }

        let mut rows = keys.positions(&self.origins.keys().copied().collect::<Vec<_>>());
        rows.sort_unstable();
        let reads_all = !self.truncations.is_empty() || self.completes_snapshot;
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

    /// Scans one Iceberg data file for the unchanged TOAST values of updated rows, for the old rows
    /// of changes without a key, and for the rows that a `TRUNCATE` or a snapshot deletes.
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
            if deleted.binary_search(&position).is_ok() {
                return Ok(());
            }

            let time_ms = long(TIME).map_or(i64::MIN, |us| us.div_euclid(1000));
            let order = ChangeOrder { time_ms, lsn: long(LSN) };
            let removes = |truncation: &Truncation| {
                long(PARTITION) == Some(truncation.partition.into())
                    || order.precedes(truncation.order)
            };
            let is_replaced = self.snapshot_start.as_ref().is_some_and(|start| {
                start.replaces(long(PARTITION).zip(long(OFFSET)), long(TIME).map(|_| time_ms))
            });
            let key = value(KEY).and_then(Datum::as_bytes);
            let is_wanted = |old: &mut OldRows| !old.is_empty() && old.take(&values);
            if is_replaced && self.completes_snapshot
                || self.truncations.iter().any(removes)
                || !is_replaced && key.is_none() && self.old_rows.as_mut().is_some_and(is_wanted)
            {
                deletes.push(position);
            }

            if let Some(key) = key.and_then(|key| self.origins.get(&key_hash(key))) {
                self.stored.0.insert(key.clone(), names().cloned().zip(values).collect());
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
        // Two writers could choose the same one of several equal rows.
        if self.old_rows.is_some() {
            change.isolation = change.isolation.max(Isolation::NoNewDeletes);
        }
        if self.completes_snapshot {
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
