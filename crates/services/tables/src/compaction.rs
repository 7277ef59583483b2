//! Names of data files, and the choice of small files to compact.

use crate::data_file::DataFile;

/// The partition and offset range of the records in a data file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct OffsetRange {
    /// The partition index.
    pub partition: i32,
    /// The offset of the first record in the data file.
    pub first: i64,
    /// The offset after the last record.
    pub next: i64,
}

/// The minimum number of consecutive small Iceberg data files that a compaction merges.
const FILES_MIN: usize = 8;

/// The size tiers for compacting Iceberg data files, each given as a divisor of the maximum file
/// size. A file is merged with others of the same tier.
const SIZE_TIERS: [i64; 4] = [4096, 512, 64, 8];

impl OffsetRange {
    /// Returns the path, relative to the table, of the data file for this offset range. `token`
    /// makes the name unique.
    pub fn path(self, token: &str) -> String {
        let Self { partition, first, next } = self;
        format!("data/{partition:05}-{first:020}-{next:020}-{token}.parquet")
    }

    /// Parses the partition and offset range from a data file's path. Returns `None` for files that
    /// other query engines wrote.
    pub fn of_path(path: &str) -> Option<Self> {
        let name = path.strip_prefix("data/")?.strip_suffix(".parquet")?;
        let mut parts = name.splitn(4, '-');
        let mut number = || parts.next()?.parse::<i64>().ok();
        let (partition, first, next) = (number()?, number()?, number()?);
        Some(Self { partition: i32::try_from(partition).ok()?, first, next })
    }
}

/// The newest files of a partition that should be compacted, oldest first. Empty if there are too
/// few.
pub(crate) fn compaction_candidates<'a>(
    files: impl Iterator<Item = &'a DataFile>,
    partition: i32,
    bytes_max: i64,
) -> Vec<&'a DataFile> {
    let mut own: Vec<(OffsetRange, &DataFile)> = files
        .filter_map(|file| Some((OffsetRange::of_path(&file.path)?, file)))
        .filter(|(span, _)| span.partition == partition)
        .collect();
    own.sort_unstable_by_key(|(span, _)| std::cmp::Reverse(*span));
    for part in SIZE_TIERS {
        let mut sum = 0;
        let small = own.iter().map(|(_, file)| *file).take_while(|file| {
            sum += file.bytes;
            file.bytes < bytes_max / part && sum <= bytes_max
        });
        let mut small: Vec<&DataFile> = small.collect();
        if small.len() >= FILES_MIN {
            small.reverse();
            return small;
        }
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_files_are_merged_with_their_like_and_large_ones_stay() {
        let file = |first: i64, bytes: i64| {
            let span = OffsetRange { partition: 3, first, next: first + 1 };
            assert_eq!(OffsetRange::of_path(&span.path("a-b")), Some(span));
            DataFile { path: span.path("a"), rows: 1, bytes, columns: Vec::new() }
        };
        let compaction_candidates = |sizes: &[i64]| {
            let files: Vec<DataFile> =
                sizes.iter().enumerate().map(|(at, size)| file(at as i64, *size)).collect();
            compaction_candidates(files.iter(), 3, 4096)
                .iter()
                .map(|file| file.bytes)
                .collect::<Vec<_>>()
        };
        assert!(compaction_candidates(&[7; 7]).is_empty());
        assert_eq!(compaction_candidates(&[7; 9]), [7; 9]);
        assert_eq!(compaction_candidates(&[600, 7, 7, 7, 7, 7, 7, 7, 7]), [7; 8]);
        assert!(compaction_candidates(&[600, 7, 7, 7, 7]).is_empty());
        assert_eq!(compaction_candidates(&[500; 8]), [500; 8]);
        assert!(compaction_candidates(&[600; 20]).is_empty());
        assert_eq!(OffsetRange::of_path("data/00000-0-4c2.parquet"), None);
    }
}
