//! Finds the rows of certain records in a table's data files, so that a replay or a failover can remove them.

use std::collections::BTreeSet;

use crate::column_mapping::{OFFSET, TIME, partition_column};
use crate::data_file::{DataFile, OffsetRange};
use crate::datum::Datum;
use crate::error::TableError;
use crate::iceberg_schema::Schema;
use crate::parquet_reader::{FileParts, Projection};

/// The partition, the offset and the timestamp in milliseconds of some records. The timestamp tells
/// them from those of an earlier topic of the same name.
#[derive(Debug, Default)]
pub struct RecordPositions(pub BTreeSet<(i32, i64, i64)>);

impl RecordPositions {
    /// The columns that [`record_rows`] reads, or `None` if the table has no partitions or offsets.
    pub fn projection(schema: &Schema) -> Option<Projection> {
        let partition = schema.find(partition_column(schema))?;
        let fields = [partition, schema.find(OFFSET)?].into_iter().chain(schema.find(TIME));
        Some(Projection { fields: fields.cloned().collect(), rows: None })
    }

    /// Whether `file` may have a row of these records.
    pub fn may_be_in(&self, file: &DataFile) -> bool {
        let Some(range) = record_offsets(file) else { return true };
        let first = self.0.range((range.partition, range.first, i64::MIN)..).next();
        first.is_some_and(|(partition, offset, _)| {
            *partition == range.partition && *offset < range.next
        })
    }
}

/// The records that `file` can have rows of, if its name tells.
pub fn record_offsets(file: &DataFile) -> Option<OffsetRange> {
    // The rewrite of another engine's file has a name that starts at offset 0, whatever it has.
    OffsetRange::of_path(&file.path).filter(|it| it.first > 0)
}

/// The sorted positions of the rows of a data file whose partition, offset and timestamp are wanted.
/// A row has no timestamp if another engine has dropped that column.
pub fn record_rows(
    file: &FileParts,
    projection: &Projection,
    mut is_wanted: impl FnMut(u32, (i32, i64, Option<i64>)) -> bool,
) -> Result<Vec<u32>, TableError> {
    let mut rows = Vec::new();
    file.read(projection, &mut |position, values| {
        let time_ms = match values.get(2) {
            Some(Datum::Long(time_us)) => Some(time_us.div_euclid(1000)),
            _ => None,
        };
        if let [Datum::Long(partition), Datum::Long(offset), ..] = values[..]
            && let Ok(partition) = i32::try_from(partition)
            && is_wanted(position, (partition, offset, time_ms))
        {
            rows.push(position);
        }
        Ok(())
    })?;
    Ok(rows)
}
