//! Chooses the data files to compact, and rewrites them as one.

use std::collections::BTreeMap;

use crate::data_file::{Content, DataFile, EncodedFile, OffsetRange, Partition};
use crate::datum::Datum;
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::key_positions::RowIndex;
use crate::parquet_reader::{FileParts, Projection};
use crate::parquet_writer::FileWriter;
use crate::table::Table;

/// The minimum number of consecutive small data files that a compaction merges.
const FILES_MIN: usize = 8;

/// The size tiers of data files, each given as a divisor of the maximum file size. A file is merged
/// with others of the same tier.
const SIZE_TIERS: [i64; 4] = [4096, 512, 64, 8];

/// A data file of at least this size in bytes is rewritten once a third of its rows are deleted.
/// Smaller ones lose their deleted rows when they are merged.
const PURGE_BYTES_MIN: i64 = 1 << 20;

/// Selects the data files of one Kafka partition that should be compacted into one file, oldest
/// first. Returns none if no compaction is needed.
///
/// `index` must have the table's delete files. Files that other engines wrote count as files of
/// partition 0.
pub fn compaction_candidates(
    table: &Table,
    index: &RowIndex,
    partition: i32,
    bytes_max: i64,
) -> Vec<DataFile> {
    let mut groups: BTreeMap<&Partition, Vec<(OffsetRange, &DataFile)>> = BTreeMap::new();
    for file in table.data_files() {
        let range = OffsetRange::of_path(&file.path);
        if range.unwrap_or_default().partition != partition {
            continue;
        }
        if file.bytes >= PURGE_BYTES_MIN && index.deleted_count(file) > file.rows / 3 {
            return vec![file.clone()];
        }
        groups.entry(&file.partition).or_default().extend(range.map(|range| (range, file)));
    }
    let mut due = groups.into_values().map(|files| small_files(files, bytes_max));
    due.find(|files| !files.is_empty()).unwrap_or_default()
}

fn small_files(mut files: Vec<(OffsetRange, &DataFile)>, bytes_max: i64) -> Vec<DataFile> {
    files.sort_unstable_by_key(|(range, _)| std::cmp::Reverse(*range));
    for divisor in SIZE_TIERS {
        let mut sum = 0;
        let small = files.iter().map(|(_, file)| *file).take_while(|file| {
            sum += file.bytes;
            file.bytes < bytes_max / divisor && sum <= bytes_max
        });
        let small: Vec<&DataFile> = small.collect();
        if small.len() >= FILES_MIN {
            return small.into_iter().rev().cloned().collect();
        }
    }
    Vec::new()
}

/// Copies the live rows of data files of one table partition into a new file.
pub struct FileRewriter {
    old: Schema,
    new: Schema,
    writer: FileWriter,
    source: Option<(OffsetRange, Partition)>,
}

impl FileRewriter {
    /// Creates a rewriter that reads files with the schema `old` and writes one with the schema
    /// `new`. `new` is either equal to `old` or an [`Evolution`](crate::Evolution) of it.
    pub fn new(old: &Schema, new: &Schema) -> Result<Self, TableError> {
        let writer = FileWriter::new(&new.fields)?;
        Ok(Self { old: old.clone(), new: new.clone(), writer, source: None })
    }

    /// Appends the rows of a file, except for those at the sorted positions `deleted`.
    pub fn add(
        &mut self,
        file: &DataFile,
        parts: &FileParts,
        deleted: &[u32],
    ) -> Result<(), TableError> {
        let range = OffsetRange::of_path(&file.path).unwrap_or_default();
        let (merged, _) = self.source.get_or_insert_with(|| (range, file.partition.clone()));
        merged.next = merged.next.max(range.next);
        parts.read(&Projection::all(&self.old), &mut |position, values| {
            if deleted.binary_search(&position).is_ok() {
                return Ok(());
            }
            let columns = values.into_iter().zip(self.old.fields.iter().zip(&self.new.fields));
            let values = columns.map(|(value, (old, new))| {
                value
                    .cast(&old.kind, &new.kind)
                    .ok_or_else(|| TableError::Inexact(old.name.clone()))
            });
            self.writer.push(&values.collect::<Result<Vec<Datum>, _>>()?)
        })
    }

    /// Finishes and returns the compacted data file, or `None` if all rows were deleted. `token`
    /// makes the file name unique.
    pub fn finish(self, location: &str, token: &str) -> Result<Option<EncodedFile>, TableError> {
        let Some((range, partition)) = self.source else { return Ok(None) };
        let encoded = self.writer.finish(range.path(location, token), Content::Data, partition)?;
        Ok(Some(encoded).filter(|encoded| encoded.file.rows > 0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_files_of_similar_size_are_merged() {
        let file = |(first, bytes): (i64, &i64)| {
            let range = OffsetRange { partition: 3, first, next: first + 1 };
            let path = range.path("/t", "a-b");
            assert_eq!(OffsetRange::of_path(&path), Some(range));
            let (content, partition) = (Content::Data, Partition::default());
            (
                range,
                DataFile { path, rows: 1, bytes: *bytes, content, partition, columns: Vec::new() },
            )
        };
        let candidates = |sizes: &[i64]| {
            let files: Vec<_> = (0..).zip(sizes).map(file).collect();
            let files = files.iter().map(|(range, file)| (*range, file)).collect();
            small_files(files, 4096).iter().map(|file| file.bytes).collect::<Vec<_>>()
        };
        assert!(candidates(&[7; 7]).is_empty());
        assert_eq!(candidates(&[7; 9]), [7; 9]);
        assert_eq!(candidates(&[600, 7, 7, 7, 7, 7, 7, 7, 7]), [7; 8]);
        assert!(candidates(&[600, 7, 7, 7, 7]).is_empty());
        assert_eq!(candidates(&[500; 8]), [500; 8]);
        assert!(candidates(&[600; 20]).is_empty());
        assert_eq!(OffsetRange::of_path("/t/data/00000-0-4c2.parquet"), None);
        assert_eq!(OffsetRange::of_path("/t/data/00000-12-12345678-9abc-0-00001.parquet"), None);
    }
}
