//! The positions of keys in data files, and position delete files.
//!
//! Both are cached by file path. Files never change, so the cache is never stale.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ring::digest::{SHA256, digest};

use crate::column_mapping::KEY;
use crate::data_file::{Content, DataFile, EncodedFile, Partition};
use crate::datum::Datum;
use crate::error::TableError;
use crate::iceberg_schema::{ColumnType, Field, Schema};
use crate::parquet_reader::{FileParts, Projection};
use crate::parquet_writer::FileWriter;
use crate::table::Table;

/// A table partition's delete files are merged once there are this many.
const DELETE_FILES_MAX: usize = 12;

/// The minimum number of Iceberg delete files that are merged into one.
const MERGED_DELETE_FILES_MIN: usize = 4;

/// The first 16 bytes of a key's SHA-256, which producers cannot make collide. Words compare faster
/// than bytes, and need no padding beside a position.
pub(crate) type KeyHash = [u32; 4];

pub(crate) fn key_hash(key: &[u8]) -> KeyHash {
    let hash = digest(&SHA256, key);
    let (words, _) = hash.as_ref().as_chunks();
    std::array::from_fn(|index| u32::from_be_bytes(words[index]))
}

/// Skips the start of `sorted` with an exponential search, which is quick for a short distance.
fn skip_while<T>(sorted: &[T], is_before: impl Fn(&T) -> bool) -> &[T] {
    let mut end = 1;
    while sorted.get(end).is_some_and(&is_before) {
        end *= 2;
    }
    &sorted[sorted[..end.min(sorted.len())].partition_point(is_before)..]
}

/// The keys of one data file with their positions, sorted by hash. It takes 20 bytes per row.
#[derive(Debug)]
pub struct FileKeys(Vec<(KeyHash, u32)>);

/// The sorted positions of deleted rows, by the path of their data file.
#[derive(Debug, Default)]
pub struct PositionDeletes(pub(crate) BTreeMap<String, Vec<u32>>);

/// A cache of the keys and the deleted row positions in the data files of one Iceberg table.
#[derive(Clone, Debug, Default)]
pub struct RowIndex {
    keys: BTreeMap<String, Arc<FileKeys>>,
    deletes: BTreeMap<String, Arc<PositionDeletes>>,
}

impl FileKeys {
    /// Returns the projection of only the key column, to pass to [`Self::read`].
    pub fn projection(schema: &Schema) -> Projection {
        Projection { fields: schema.find(KEY).cloned().into_iter().collect(), rows: None }
    }

    /// Reads the keys of a data file.
    pub fn read(file: &FileParts, projection: &Projection) -> Result<Self, TableError> {
        let mut keys = Vec::new();
        file.read(projection, &mut |position, row| {
            keys.extend(row.first().and_then(Datum::as_bytes).map(|it| (key_hash(it), position)));
            Ok(())
        })?;
        keys.sort_unstable();
        keys.shrink_to_fit();
        Ok(Self(keys))
    }

    /// The positions of the rows that have one of the `sorted` keys.
    pub(crate) fn positions(&self, mut sorted: &[KeyHash]) -> Vec<u32> {
        let mut known = &self.0[..];
        let mut positions = Vec::new();
        while let (Some((hash, position)), Some(wanted)) = (known.first(), sorted.first()) {
            match hash.cmp(wanted) {
                Ordering::Less => known = skip_while(known, |(it, _)| it < wanted),
                Ordering::Greater => sorted = skip_while(sorted, |it| it < hash),
                Ordering::Equal => {
                    positions.push(*position);
                    known = &known[1..];
                }
            }
        }
        positions
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }
}

impl PositionDeletes {
    /// The columns of a position delete file, with the IDs that Iceberg reserves for them.
    pub fn projection() -> Projection {
        let field = |id, name, kind| Field { id, is_required: true, ..Field::new(name, kind) };
        let fields = vec![
            field(2_147_483_546, "file_path", ColumnType::String),
            field(2_147_483_545, "pos", ColumnType::Long),
        ];
        Projection { fields, rows: None }
    }

    /// Reads a position delete file.
    pub fn read(file: &FileParts, projection: &Projection) -> Result<Self, TableError> {
        let mut deletes: BTreeMap<String, Vec<u32>> = BTreeMap::new();
        file.read(projection, &mut |_, row| {
            // No data file that Keld can read has a position beyond `u32`.
            if let [Datum::Bytes(path), Datum::Long(position)] = &row[..]
                && let Ok(position) = u32::try_from(*position)
            {
                deletes
                    .entry(String::from_utf8_lossy(path).into_owned())
                    .or_default()
                    .push(position);
            }
            Ok(())
        })?;
        deletes.values_mut().for_each(|positions| positions.sort_unstable());
        Ok(Self(deletes))
    }

    pub(crate) fn write(
        self,
        path: String,
        partition: Partition,
    ) -> Result<EncodedFile, TableError> {
        let mut writer = FileWriter::new(&Self::projection().fields)?;
        for (file, mut positions) in self.0 {
            positions.sort_unstable();
            positions.dedup();
            let file = Datum::text(&file);
            for position in positions {
                writer.push(&[file.clone(), Datum::Long(position.into())])?;
            }
        }
        writer.finish(path, Content::PositionDeletes, partition)
    }

    /// Returns the deleted row positions of each data file whose path is in `live`.
    fn of<'a>(
        &'a self,
        live: &'a BTreeSet<&str>,
    ) -> impl Iterator<Item = (&'a String, &'a Vec<u32>)> {
        self.0.iter().filter(|(path, _)| live.contains(path.as_str()))
    }
}

pub(crate) fn delete_file_path(location: &str, token: &str, index: usize) -> String {
    format!("{location}/data/deletes-{token}-{index}.parquet")
}

impl RowIndex {
    /// Evicts the cache entries of files that are no longer in `table`. Returns the table's
    /// position delete files that are not cached yet, which the caller must read.
    pub fn update(&mut self, table: &Table) -> Result<Vec<DataFile>, TableError> {
        if let Some(file) = table.files(Content::EqualityDeletes).next() {
            return Err(TableError::Unsupported(format!(
                "{} has equality deletes, which Keld cannot apply: compact the table with the \
                 engine that wrote them",
                file.path
            )));
        }
        let live = |content| table.files(content).map(|it| &*it.path).collect::<BTreeSet<&str>>();
        let (data, deletes) = (live(Content::Data), live(Content::PositionDeletes));
        self.keys.retain(|path, _| data.contains(&**path));
        self.deletes.retain(|path, _| deletes.contains(&**path));
        let files = table.files(Content::PositionDeletes);
        Ok(files.filter(|file| !self.deletes.contains_key(&file.path)).cloned().collect())
    }

    /// Caches the content of a delete file.
    pub fn insert_deletes(&mut self, file: &DataFile, deletes: PositionDeletes) {
        self.deletes.insert(file.path.clone(), Arc::new(deletes));
    }

    /// The cached keys of a data file.
    pub fn keys(&self, file: &DataFile) -> Option<Arc<FileKeys>> {
        self.keys.get(&file.path).cloned()
    }

    /// Caches the keys of a data file, unless all keys would then take more than `bytes_max`.
    pub fn insert_keys(&mut self, file: &DataFile, keys: &Arc<FileKeys>, bytes_max: usize) {
        if self.keys.values().chain([keys]).map(|keys| keys.bytes()).sum::<usize>() <= bytes_max {
            self.keys.insert(file.path.clone(), Arc::clone(keys));
        }
    }

    fn deletes_of<'a>(&'a self, file: &'a DataFile) -> impl Iterator<Item = &'a Vec<u32>> {
        self.deletes.values().filter_map(|deletes| deletes.0.get(&file.path))
    }

    pub(crate) fn is_deleted(&self, file: &DataFile, position: u32) -> bool {
        self.deletes_of(file).any(|positions| positions.binary_search(&position).is_ok())
    }

    /// An upper bound of the number of deleted rows in a data file.
    pub(crate) fn deleted_count(&self, file: &DataFile) -> i64 {
        i64::try_from(self.deletes_of(file).map(Vec::len).sum::<usize>()).unwrap_or(i64::MAX)
    }

    /// The sorted positions of the deleted rows in a data file.
    pub fn deleted(&self, file: &DataFile) -> Vec<u32> {
        let mut positions: Vec<u32> = self.deletes_of(file).flatten().copied().collect();
        positions.sort_unstable();
        positions.dedup();
        positions
    }

    /// Returns the paths of the delete files that no longer refer to any data file once the data
    /// files in `removed` are removed.
    pub fn unused_deletes(&self, table: &Table, removed: &BTreeSet<String>) -> Vec<String> {
        let live = table.data_files().map(|file| &*file.path);
        let live: BTreeSet<&str> = live.filter(|path| !removed.contains(*path)).collect();
        let unused = self.deletes.iter().filter(|(_, deletes)| deletes.of(&live).next().is_none());
        unused.map(|(path, _)| path.clone()).collect()
    }

    /// Merges the smallest delete files of a table partition that has too many. Returns their paths
    /// and the merged file.
    pub fn merge_deletes(
        &self,
        table: &Table,
        token: &str,
    ) -> Result<Option<(BTreeSet<String>, EncodedFile)>, TableError> {
        let mut groups: BTreeMap<&Partition, Vec<&DataFile>> = BTreeMap::new();
        for file in table.files(Content::PositionDeletes) {
            groups.entry(&file.partition).or_default().push(file);
        }
        let group = groups.into_iter().find(|(_, files)| files.len() >= DELETE_FILES_MAX);
        let Some((partition, mut files)) = group else { return Ok(None) };
        files.sort_by_key(|file| file.rows);
        let live: BTreeSet<&str> = table.data_files().map(|file| &*file.path).collect();
        let (mut merged, mut paths, mut rows) = (PositionDeletes::default(), BTreeSet::new(), 0);
        for file in files {
            // A large file is rewritten only when it grows by half, which bounds the total work.
            if paths.len() >= MERGED_DELETE_FILES_MIN && file.rows > 2 * rows {
                break;
            }
            let Some(deletes) = self.deletes.get(&file.path) else { return Ok(None) };
            for (path, positions) in deletes.of(&live) {
                merged.0.entry(path.clone()).or_default().extend(positions);
            }
            paths.insert(file.path.clone());
            rows += file.rows;
        }
        // The next upsert removes delete files that refer to nothing.
        if merged.0.is_empty() {
            return Ok(None);
        }
        let path = delete_file_path(table.location(), token, 0);
        Ok(Some((paths, merged.write(path, partition.clone())?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_of_a_key_is_found_at_any_density() {
        for (stored_step, wanted_step) in [(1, 1), (1, 37), (37, 1), (2, 3), (1, 500)] {
            let stored = (0..400).step_by(stored_step).flat_map(|key| [[key; 4]; 2]);
            let keys = FileKeys(stored.zip(0..).collect());
            let wanted: Vec<KeyHash> = (3..500).step_by(wanted_step).map(|key| [key; 4]).collect();

            let expected = keys.0.iter().filter(|(hash, _)| wanted.contains(hash));
            assert_eq!(keys.positions(&wanted), expected.map(|it| it.1).collect::<Vec<_>>());
        }
    }
}
