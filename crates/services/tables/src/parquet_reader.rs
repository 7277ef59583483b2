//! Reads columns of a Parquet file by their Iceberg field IDs, from the byte ranges that hold them.

use std::io::Cursor;
use std::ops::Range;

use bytes::Bytes;
use parquet::basic::{Compression, Repetition};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::reader::{ChunkReader, FileReader as _, Length, SerializedFileReader};
use parquet::schema::types::Type;

use crate::data_file::DataFile;
use crate::datum::Datum;
use crate::decimal;
use crate::error::TableError;
use crate::iceberg_schema::{ColumnType, Field, Schema};

/// The number of bytes that are first read from the end of a file. They usually hold the footer.
const TAIL_BYTES: u64 = 256 << 10;

/// The number of rows that are decoded at a time.
const BATCH_ROWS: usize = 512;

/// The columns and rows to read from a file.
#[derive(Clone, Debug)]
pub struct Projection {
    pub(crate) fields: Vec<Field>,
    /// The sorted positions of the rows, or `None` for all.
    pub(crate) rows: Option<Vec<u32>>,
}

/// The parts of a Parquet file that have been fetched.
#[derive(Clone, Debug)]
pub struct FileParts {
    path: String,
    length: u64,
    parts: Vec<(u64, Bytes)>,
}

/// The path through nested structs and lists from a row to the values of one Parquet column.
struct LeafPath<'a> {
    column: usize,
    steps: Vec<PathStep>,
    kind: &'a ColumnType,
    /// The definition level of a value that is not null.
    definition: i16,
}

/// One step on the path to a nested Parquet column: into a struct's field or a list's element. The
/// struct or list is present if the value's definition level is at least `definition`.
#[derive(Clone, Copy)]
enum PathStep {
    Field { definition: i16, index: usize, count: usize },
    Item { definition: i16 },
}

impl Projection {
    /// Returns the projection that reads all columns of `schema` and all rows.
    pub fn all(schema: &Schema) -> Self {
        Self { fields: schema.fields.clone(), rows: None }
    }

    /// The row groups that hold the selected rows, each with the position of its first row.
    fn row_groups(&self, metadata: &ParquetMetaData) -> Vec<(usize, i64)> {
        let (mut groups, mut first) = (Vec::new(), 0_i64);
        for (index, group) in metadata.row_groups().iter().enumerate() {
            let next = first.saturating_add(group.num_rows());
            let has =
                |rows: &Vec<u32>| rows.iter().any(|row| (first..next).contains(&(*row).into()));
            if self.rows.as_ref().is_none_or(has) {
                groups.push((index, first));
            }
            first = next;
        }
        groups
    }

    fn paths(&self, metadata: &ParquetMetaData) -> Result<Vec<LeafPath<'_>>, ParquetError> {
        let root = metadata.file_metadata().schema();
        if !root.get_fields().iter().any(|column| column.get_basic_info().has_id()) {
            return Err(ParquetError::General("its columns have no field IDs".to_owned()));
        }
        let mut paths = Vec::new();
        match_fields(root, &self.fields, (&[], 0), 0, &mut paths)?;
        Ok(paths)
    }
}

fn leaf_count(node: &Type) -> usize {
    if node.is_primitive() { 1 } else { node.get_fields().iter().map(|it| leaf_count(it)).sum() }
}

/// Matches the children of the Parquet `group` to the Iceberg `fields` by field ID, and appends the
/// path of each matched leaf column to `paths`. `column` is the index of the group's first leaf
/// column in the file.
fn match_fields<'a>(
    group: &Type,
    fields: &'a [Field],
    (steps, definition): (&[PathStep], i16),
    mut column: usize,
    paths: &mut Vec<LeafPath<'a>>,
) -> Result<(), ParquetError> {
    for node in group.get_fields() {
        let info = node.get_basic_info();
        let is_node = |(_, field): &(usize, &Field)| info.has_id() && field.id == info.id();
        if let Some((index, field)) = fields.iter().enumerate().find(is_node) {
            let steps = [steps, &[PathStep::Field { definition, index, count: fields.len() }]];
            match_field(node, field, (&steps.concat(), definition), column, paths)?;
        }
        column += leaf_count(node);
    }
    Ok(())
}

fn match_field<'a>(
    node: &Type,
    field: &'a Field,
    (steps, definition): (&[PathStep], i16),
    column: usize,
    paths: &mut Vec<LeafPath<'a>>,
) -> Result<(), ParquetError> {
    let mismatch = || ParquetError::General(format!("field `{}` has another type", field.name));
    let repetition = |node: &Type| {
        Some(node.get_basic_info()).filter(|it| it.has_repetition()).map(|it| it.repetition())
    };
    if node.is_group() != field.kind.is_nested() || repetition(node) == Some(Repetition::REPEATED) {
        return Err(mismatch());
    }
    let definition = definition + i16::from(repetition(node) == Some(Repetition::OPTIONAL));
    match &field.kind {
        ColumnType::Struct(fields) => {
            match_fields(node, fields, (steps, definition), column, paths)
        }
        ColumnType::List(_) | ColumnType::Map(_) => {
            let [entry] = node.get_fields() else { return Err(mismatch()) };
            if !entry.is_group() || repetition(entry) != Some(Repetition::REPEATED) {
                return Err(mismatch());
            }
            let steps = [steps, &[PathStep::Item { definition }]].concat();
            let inner = (&steps[..], definition + 1);
            match (&field.kind, entry.get_fields()) {
                (ColumnType::List(element), [node]) => {
                    match_field(node, element, inner, column, paths)
                }
                (ColumnType::Map(pair), [_, _]) => {
                    match_fields(entry, &pair[..], inner, column, paths)
                }
                _ => Err(mismatch()),
            }
        }
        kind => {
            paths.push(LeafPath { column, steps: steps.to_vec(), kind, definition });
            Ok(())
        }
    }
}

impl FileParts {
    /// A file of which nothing has been fetched.
    pub fn new(file: &DataFile) -> Self {
        let length = u64::try_from(file.bytes).unwrap_or_default();
        Self { path: file.path.clone(), length, parts: Vec::new() }
    }

    /// Adds the bytes of a range that [`Self::missing`] returned.
    pub fn insert(&mut self, range: Range<u64>, bytes: Bytes) -> Result<(), TableError> {
        if bytes.len() as u64 != range.end - range.start {
            return Err(self.corrupt("it is shorter than its manifest entry says"));
        }
        self.parts.push((range.start, bytes));
        Ok(())
    }

    /// Returns the byte ranges of the Parquet file that the caller must fetch next in order to read
    /// the columns and rows in `projection`. Empty once all of them have been fetched.
    pub fn missing(&self, projection: &Projection) -> Result<Vec<Range<u64>>, TableError> {
        let end =
            |length: u64| Vec::from_iter(Some(self.length.saturating_sub(length)..self.length));
        if self.parts.is_empty() {
            return Ok(end(TAIL_BYTES));
        }
        let trailer = self.bytes(self.length.saturating_sub(8), 8);
        let footer = trailer.and_then(|it| it.strip_suffix(b"PAR1")?.try_into().ok());
        let footer = footer.map(|length| u64::from(u32::from_le_bytes(length)) + 8);
        let footer = footer.filter(|length| *length <= self.length);
        let footer = footer.ok_or_else(|| self.corrupt("it is not a Parquet file"))?;
        if self.bytes(self.length - footer, footer).is_none() {
            return Ok(end(footer));
        }
        let reader = SerializedFileReader::new(self.clone()).map_err(|it| self.corrupt(it))?;
        let metadata = reader.metadata();
        let paths = projection.paths(metadata).map_err(|error| self.corrupt(error))?;
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for (group, _) in projection.row_groups(metadata) {
            for chunk in
                paths.iter().filter_map(|it| metadata.row_group(group).columns().get(it.column))
            {
                let codec = chunk.compression();
                if !matches!(
                    codec,
                    Compression::ZSTD(_) | Compression::SNAPPY | Compression::UNCOMPRESSED
                ) {
                    return Err(TableError::Unsupported(format!(
                        "{} is not compressed with Zstandard or Snappy: set the table property \
                         write.parquet.compression-codec=zstd and rewrite the file",
                        self.path
                    )));
                }
                let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
                let range =
                    u64::try_from(start).ok().zip(u64::try_from(chunk.compressed_size()).ok());
                let range = range.filter(|(start, length)| start + length <= self.length);
                let (start, length) = range.ok_or_else(|| self.corrupt("a column is cut off"))?;
                match ranges.last_mut() {
                    _ if length == 0 || self.bytes(start, length).is_some() => {}
                    Some(last) if last.end == start => last.end += length,
                    _ => ranges.push(start..start + length),
                }
            }
        }
        Ok(ranges)
    }

    fn corrupt(&self, reason: impl std::fmt::Display) -> TableError {
        TableError::Corrupt(format!("cannot read {}: {reason}", self.path))
    }

    /// Returns the longest contiguous range of already fetched bytes that begins at the file offset
    /// `start`.
    fn rest(&self, start: u64) -> Option<Bytes> {
        let rest = |(first, bytes): &(u64, Bytes)| {
            let skipped = usize::try_from(start.checked_sub(*first)?).ok()?;
            (skipped <= bytes.len()).then(|| bytes.slice(skipped..))
        };
        self.parts.iter().filter_map(rest).max_by_key(Bytes::len)
    }

    fn bytes(&self, start: u64, length: u64) -> Option<Bytes> {
        let (rest, length) = (self.rest(start)?, usize::try_from(length).ok()?);
        (length <= rest.len()).then(|| rest.slice(..length))
    }

    /// Calls `visit` with the position and the values of each selected row. A field that the file
    /// lacks is null.
    pub(crate) fn read(
        &self,
        projection: &Projection,
        visit: &mut dyn FnMut(u32, Vec<Datum>) -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        let corrupt = |error: ParquetError| self.corrupt(error);
        let reader = SerializedFileReader::new(self.clone()).map_err(corrupt)?;
        let paths = projection.paths(reader.metadata()).map_err(corrupt)?;
        for (group, first) in projection.row_groups(reader.metadata()) {
            let group = reader.get_row_group(group).map_err(corrupt)?;
            let columns = paths.iter().map(|path| group.get_column_reader(path.column));
            let mut columns = columns.collect::<Result<Vec<_>, _>>().map_err(corrupt)?;
            let end = first.saturating_add(group.metadata().num_rows());
            let range = u32::try_from(first).ok().zip(u32::try_from(end).ok());
            let (first, end) = range.ok_or_else(|| self.corrupt("it has too many rows"))?;
            for start in (first..end).step_by(BATCH_ROWS) {
                let empty = Datum::Struct(vec![Datum::Null; projection.fields.len()]);
                let mut rows = vec![empty; BATCH_ROWS.min((end - start) as usize)];
                for (path, column) in paths.iter().zip(&mut columns) {
                    path.read(column, &mut rows).map_err(corrupt)?;
                }
                for (position, row) in (start..end).zip(rows) {
                    let has = |rows: &Vec<u32>| rows.binary_search(&position).is_ok();
                    if let Datum::Struct(values) = row
                        && projection.rows.as_ref().is_none_or(has)
                    {
                        visit(position, values)?;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Length for FileParts {
    fn len(&self) -> u64 {
        self.length
    }
}

impl ChunkReader for FileParts {
    type T = Cursor<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        self.rest(start).map(Cursor::new).ok_or_else(|| ParquetError::EOF(format!("at {start}")))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.bytes(start, length as u64).ok_or_else(|| ParquetError::EOF(format!("at {start}")))
    }
}

impl LeafPath<'_> {
    /// Reads this Parquet column's values for the next `rows.len()` rows, and stores each at its
    /// place in its row.
    fn read(&self, column: &mut ColumnReader, rows: &mut [Datum]) -> Result<(), ParquetError> {
        let is_decimal = matches!(self.kind, ColumnType::Decimal(..));
        let integer = |value: i64| {
            Some(if is_decimal { Datum::Decimal(value.into()) } else { Datum::Long(value) })
        };
        // A copy, because a slice would keep its whole page in memory.
        let bytes = |bytes: &[u8]| match is_decimal {
            true => decimal::of_bytes(bytes).map(Datum::Decimal),
            false => Some(Datum::Bytes(Bytes::copy_from_slice(bytes))),
        };
        match column {
            ColumnReader::BoolColumnReader(it) => self.fill(it, rows, |v| Some(Datum::Boolean(v))),
            ColumnReader::Int32ColumnReader(it) => self.fill(it, rows, |v| integer(v.into())),
            ColumnReader::Int64ColumnReader(it) => self.fill(it, rows, integer),
            ColumnReader::FloatColumnReader(it) => {
                self.fill(it, rows, |value| Some(Datum::Double(value.into())))
            }
            ColumnReader::DoubleColumnReader(it) => self.fill(it, rows, |v| Some(Datum::Double(v))),
            ColumnReader::ByteArrayColumnReader(it) => self.fill(it, rows, |v| bytes(v.data())),
            ColumnReader::FixedLenByteArrayColumnReader(it) => {
                self.fill(it, rows, |value| bytes(value.data()))
            }
            ColumnReader::Int96ColumnReader(_) => Err(ParquetError::NYI("INT96".to_owned())),
        }
    }

    fn fill<T: DataType>(
        &self,
        reader: &mut ColumnReaderImpl<T>,
        rows: &mut [Datum],
        convert: impl Fn(T::T) -> Option<Datum>,
    ) -> Result<(), ParquetError> {
        let malformed = || ParquetError::General("a column is malformed".to_owned());
        let (mut definitions, mut repetitions, mut values) = (Vec::new(), Vec::new(), Vec::new());
        let (records, _, levels) = reader.read_records(
            rows.len(),
            Some(&mut definitions),
            Some(&mut repetitions),
            &mut values,
        )?;
        if records != rows.len() {
            return Err(malformed());
        }
        let mut values = values.into_iter();
        // The index of the row, then that of the item in each enclosing list.
        let mut indexes: Vec<usize> = Vec::new();
        for level in 0..levels {
            let definition = definitions.get(level).copied().unwrap_or_default();
            let repetition = repetitions.get(level).map_or(0, |it| usize::from(it.unsigned_abs()));
            indexes.resize(repetition + 1, 0);
            if let Some(index) = indexes.last_mut() {
                *index += usize::from(level > 0);
            }
            let row = indexes.first().and_then(|row| rows.get_mut(*row)).ok_or_else(malformed)?;
            let slot = self.descend(row, definition, &indexes);
            if definition == self.definition {
                *slot.ok_or_else(malformed)? =
                    values.next().and_then(&convert).ok_or_else(malformed)?;
            }
        }
        Ok(())
    }

    /// Walks from `row` down to this Parquet column's value, and creates the structs and lists that
    /// the definition level `level` says are present. `indexes` selects the element of each list.
    /// Returns the slot for the value, or `None` if the path ends early at a null or an empty list.
    fn descend<'r>(
        &self,
        row: &'r mut Datum,
        level: i16,
        indexes: &[usize],
    ) -> Option<&'r mut Datum> {
        let (mut slot, mut indexes) = (row, indexes.iter().skip(1));
        for step in &self.steps {
            let (PathStep::Field { definition, .. } | PathStep::Item { definition }) = *step;
            if level < definition {
                return None;
            }
            if *slot == Datum::Null {
                *slot = match *step {
                    PathStep::Field { count, .. } => Datum::Struct(vec![Datum::Null; count]),
                    PathStep::Item { .. } => Datum::List(Vec::new()),
                };
            }
            slot = match (*step, slot) {
                (PathStep::Field { index, .. }, Datum::Struct(values)) => values.get_mut(index)?,
                (PathStep::Item { .. }, Datum::List(items)) if level > definition => {
                    let index = indexes.next().copied().unwrap_or_default();
                    if items.len() == index {
                        items.push(Datum::Null);
                    }
                    items.get_mut(index)?
                }
                _ => return None,
            };
        }
        Some(slot)
    }
}
