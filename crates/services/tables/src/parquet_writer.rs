//! Writes rows as a Parquet file with Iceberg's field IDs, and collects the manifest's statistics.
//!
//! Pages are dictionary-encoded while a column's dictionary is small, and compressed with Zstandard.

use std::sync::Arc;

use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{Type, TypePtr};

use crate::data_file::{ColumnStats, Content, DataFile, EncodedFile, Partition};
use crate::datum::Datum;
use crate::decimal;
use crate::error::TableError;
use crate::iceberg_schema::{ColumnType, Field};
use crate::packed_values::PackedColumn;

/// The Zstandard compression level, which is that library's default.
const LEVEL: i32 = 3;

/// A row group ends when its values would take this many bytes of memory as `Datum`s.
pub(crate) const ROW_GROUP_BYTES_MAX: usize = 32 << 20;

/// The maximum length in characters of a string column's bounds. Longer values are truncated.
const BOUND_CHARS_MAX: usize = 16;

/// Encodes one Parquet file in memory.
pub(crate) struct FileWriter {
    fields: Vec<Field>,
    leaves: Vec<Leaf>,
    writer: SerializedFileWriter<Vec<u8>>,
    rows: i64,
    buffered_bytes: usize,
}

/// One Parquet column: its values in the current row group, and its statistics in the file.
struct Leaf {
    id: i32,
    kind: ColumnType,
    /// Whether the column is inside a list or map. Iceberg uses no statistics of those.
    is_repeated: bool,
    values: PackedColumn,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    nulls: i64,
    bytes: i64,
    bounds: Option<(Datum, Datum)>,
}

/// Parquet's definition and repetition levels at one position in a nested row.
#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
    /// The number of enclosing lists and maps.
    depth: i16,
}

fn failed(error: ParquetError) -> TableError {
    TableError::Encode(error.to_string())
}

impl FileWriter {
    pub(crate) fn new(fields: &[Field]) -> Result<Self, TableError> {
        let start = || {
            let schema = Type::group_type_builder("table").with_fields(parquet_types(fields)?);
            let properties = WriterProperties::builder()
                .set_compression(Compression::ZSTD(ZstdLevel::try_new(LEVEL)?))
                .set_dictionary_enabled(true)
                .build();
            SerializedFileWriter::new(Vec::new(), Arc::new(schema.build()?), Arc::new(properties))
        };
        let mut leaves = Vec::new();
        collect_leaves(fields, false, &mut leaves);
        let writer = start().map_err(failed)?;
        Ok(Self { fields: fields.to_vec(), leaves, writer, rows: 0, buffered_bytes: 0 })
    }

    /// The size of the current row group, as [`ROW_GROUP_BYTES_MAX`] counts it.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Appends a row, which has one value per field.
    pub(crate) fn push(&mut self, row: &[Datum]) -> Result<(), TableError> {
        self.buffered_bytes += shred_all(&self.fields, row, Levels::default(), &mut self.leaves)?;
        self.rows += 1;
        if self.buffered_bytes >= ROW_GROUP_BYTES_MAX {
            self.end_row_group()?;
        }
        Ok(())
    }

    pub(crate) fn end_row_group(&mut self) -> Result<(), TableError> {
        if std::mem::take(&mut self.buffered_bytes) == 0 {
            return Ok(());
        }
        let mut group = self.writer.next_row_group().map_err(failed)?;
        for leaf in &mut self.leaves {
            if let Some(mut column) = group.next_column().map_err(failed)? {
                leaf.write(column.untyped()).map_err(failed)?;
                column.close().map_err(failed)?;
            }
        }
        let metadata = group.close().map_err(failed)?;
        for (leaf, chunk) in self.leaves.iter_mut().zip(metadata.columns()) {
            leaf.bytes += chunk.compressed_size();
        }
        Ok(())
    }

    pub(crate) fn finish(
        mut self,
        path: String,
        content: Content,
        partition: Partition,
    ) -> Result<EncodedFile, TableError> {
        self.end_row_group()?;
        let bytes = self.writer.into_inner().map_err(failed)?;
        // Readers match a delete file to data files by the bounds of its paths.
        let chars_max = if content == Content::Data { BOUND_CHARS_MAX } else { usize::MAX };
        let leaves = self.leaves.iter().filter(|leaf| !leaf.is_repeated);
        let columns = leaves.map(|leaf| leaf.stats(chars_max)).collect();
        let (rows, length) = (self.rows, i64::try_from(bytes.len()).unwrap_or(i64::MAX));
        let file = DataFile { path, rows, bytes: length, content, partition, columns };
        Ok(EncodedFile { file, bytes })
    }
}

fn collect_leaves(fields: &[Field], is_repeated: bool, leaves: &mut Vec<Leaf>) {
    for Field { id, kind, .. } in fields {
        if kind.is_nested() {
            let is_repeated = is_repeated || !matches!(kind, ColumnType::Struct(_));
            collect_leaves(kind.children(), is_repeated, leaves);
            continue;
        }
        leaves.push(Leaf {
            id: *id,
            kind: kind.clone(),
            is_repeated,
            values: PackedColumn::default(),
            definitions: Vec::new(),
            repetitions: Vec::new(),
            nulls: 0,
            bytes: 0,
            bounds: None,
        });
    }
}

fn parquet_types(fields: &[Field]) -> Result<Vec<TypePtr>, ParquetError> {
    fields.iter().map(|field| parquet_type(field).map(Arc::new)).collect()
}

/// The Parquet type that Iceberg's specification gives a field.
fn parquet_type(field: &Field) -> Result<Type, ParquetError> {
    let repetition = if field.is_required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    let group = |logical: Option<LogicalType>, fields: Vec<TypePtr>| {
        let builder = Type::group_type_builder(&field.name).with_id(Some(field.id));
        builder.with_repetition(repetition).with_logical_type(logical).with_fields(fields).build()
    };
    let repeated = |name: &str| {
        let builder = Type::group_type_builder(name).with_repetition(Repetition::REPEATED);
        let entry = builder.with_fields(parquet_types(field.kind.children())?).build()?;
        Ok::<_, ParquetError>(vec![Arc::new(entry)])
    };
    let (physical, logical) = match &field.kind {
        ColumnType::Struct(fields) => return group(None, parquet_types(fields)?),
        ColumnType::List(_) => return group(Some(LogicalType::List), repeated("list")?),
        ColumnType::Map(_) => return group(Some(LogicalType::Map), repeated("key_value")?),
        ColumnType::Boolean => (Physical::BOOLEAN, None),
        ColumnType::Int => (Physical::INT32, None),
        ColumnType::Long => (Physical::INT64, None),
        ColumnType::Float => (Physical::FLOAT, None),
        ColumnType::Double => (Physical::DOUBLE, None),
        &ColumnType::Decimal(precision, scale) => {
            let physical = match precision {
                ..=9 => Physical::INT32,
                10..=18 => Physical::INT64,
                _ => Physical::FIXED_LEN_BYTE_ARRAY,
            };
            (physical, Some(LogicalType::decimal(scale.into(), precision.into())))
        }
        ColumnType::Date => (Physical::INT32, Some(LogicalType::Date)),
        ColumnType::Time => (Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
        kind @ (ColumnType::Timestamp | ColumnType::Timestamptz) => {
            let is_utc = *kind == ColumnType::Timestamptz;
            (Physical::INT64, Some(LogicalType::timestamp(is_utc, TimeUnit::MICROS)))
        }
        ColumnType::String | ColumnType::Unknown => {
            (Physical::BYTE_ARRAY, Some(LogicalType::String))
        }
        ColumnType::Uuid => (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::Uuid)),
        ColumnType::Fixed(_) => (Physical::FIXED_LEN_BYTE_ARRAY, None),
        ColumnType::Binary => (Physical::BYTE_ARRAY, None),
    };
    let mut builder = Type::primitive_type_builder(&field.name, physical)
        .with_id(Some(field.id))
        .with_repetition(repetition)
        .with_logical_type(logical);
    if physical == Physical::FIXED_LEN_BYTE_ARRAY {
        builder = builder.with_length(i32::try_from(fixed_length(&field.kind))?);
    }
    if let ColumnType::Decimal(precision, scale) = field.kind {
        builder = builder.with_precision(precision.into()).with_scale(scale.into());
    }
    builder.build()
}

fn fixed_length(kind: &ColumnType) -> usize {
    match *kind {
        ColumnType::Decimal(precision, _) => {
            decimal::byte_length(10_i128.pow(precision.into()) - 1)
        }
        ColumnType::Fixed(length) => length,
        _ => 16,
    }
}

/// Splits the `values` of a row or struct into the buffers of their Parquet leaf columns (record
/// shredding). Returns the size of the appended values in bytes.
fn shred_all(
    fields: &[Field],
    values: &[Datum],
    levels: Levels,
    mut leaves: &mut [Leaf],
) -> Result<usize, TableError> {
    let mut bytes = 0;
    for (index, field) in fields.iter().enumerate() {
        let (own, rest) = leaves.split_at_mut(field.leaves());
        bytes += shred(field, values.get(index).unwrap_or(&Datum::Null), levels, own)?;
        leaves = rest;
    }
    Ok(bytes)
}

fn shred(
    field: &Field,
    value: &Datum,
    mut levels: Levels,
    leaves: &mut [Leaf],
) -> Result<usize, TableError> {
    let is_null = matches!(value, Datum::Null);
    if is_null && field.is_required {
        return Err(TableError::Encode(format!("required field `{}` has no value", field.name)));
    }
    levels.definition += i16::from(!field.is_required && !is_null);
    let children = field.kind.children();
    match value {
        Datum::Struct(values) => shred_all(children, values, levels, leaves),
        Datum::List(items) if !items.is_empty() => {
            (levels.definition, levels.depth) = (levels.definition + 1, levels.depth + 1);
            let mut bytes = 0;
            for item in items {
                let values = match (&field.kind, item) {
                    (ColumnType::Map(_), Datum::Struct(pair)) => &pair[..],
                    (_, item) => std::slice::from_ref(item),
                };
                bytes += shred_all(children, values, levels, leaves)?;
                levels.repetition = levels.depth;
            }
            Ok(bytes)
        }
        Datum::List(_) => Ok(leaves.iter_mut().map(|leaf| leaf.push(&Datum::Null, levels)).sum()),
        _ => Ok(leaves.iter_mut().map(|leaf| leaf.push(value, levels)).sum()),
    }
}

fn is_less(one: &Datum, other: &Datum) -> bool {
    match (one, other) {
        // Iceberg orders -0.0 before 0.0.
        (Datum::Double(one), Datum::Double(other)) => one.total_cmp(other).is_lt(),
        _ => one < other,
    }
}

impl Leaf {
    fn push(&mut self, value: &Datum, levels: Levels) -> usize {
        self.definitions.push(levels.definition);
        self.repetitions.push(levels.repetition);
        if matches!(value, Datum::Null) {
            self.nulls += 1;
            return size_of::<[i16; 2]>();
        }
        match &mut self.bounds {
            _ if self.is_repeated || matches!(value, Datum::Double(it) if it.is_nan()) => {}
            None => self.bounds = Some((value.clone(), value.clone())),
            Some((lower, _)) if is_less(value, lower) => *lower = value.clone(),
            Some((_, upper)) if is_less(upper, value) => *upper = value.clone(),
            Some(_) => {}
        }
        let length = value.as_bytes().map_or(0, <[u8]>::len);
        self.values.push(value);
        size_of::<[i16; 2]>() + size_of::<Datum>() + length
    }

    /// Writes and clears the buffered values.
    fn write(&mut self, writer: &mut ColumnWriter<'_>) -> Result<usize, ParquetError> {
        fn typed<T>(
            values: PackedColumn,
            convert: impl Fn(Datum) -> Option<T>,
        ) -> Result<Vec<T>, ParquetError> {
            let values = values.into_typed(convert);
            values.ok_or_else(|| ParquetError::General("a value is out of range".to_owned()))
        }
        let values = std::mem::take(&mut self.values);
        let levels = [&mut self.definitions, &mut self.repetitions].map(std::mem::take);
        let (definitions, repetitions) = (Some(&levels[0][..]), Some(&levels[1][..]));
        let integer = |value: Datum| match value {
            Datum::Decimal(unscaled) => i64::try_from(unscaled).ok(),
            other => other.as_long(),
        };
        let double = |value| if let Datum::Double(value) = value { Some(value) } else { None };
        let bytes = |value: Datum| match value {
            Datum::Bytes(bytes) => Some(ByteArray::from(bytes)),
            Datum::Decimal(it) => Some(decimal::to_bytes(it, fixed_length(&self.kind)).into()),
            _ => None,
        };
        match writer {
            ColumnWriter::BoolColumnWriter(writer) => {
                let values = typed(values, |value| Some(value == Datum::Boolean(true)))?;
                writer.write_batch(&values, definitions, repetitions)
            }
            ColumnWriter::Int32ColumnWriter(writer) => {
                let values = typed(values, |value| i32::try_from(integer(value)?).ok())?;
                writer.write_batch(&values, definitions, repetitions)
            }
            ColumnWriter::Int64ColumnWriter(writer) => {
                writer.write_batch(&typed(values, integer)?, definitions, repetitions)
            }
            ColumnWriter::FloatColumnWriter(writer) => {
                let values = typed(values, |value| Some(double(value)? as f32))?;
                writer.write_batch(&values, definitions, repetitions)
            }
            ColumnWriter::DoubleColumnWriter(writer) => {
                writer.write_batch(&typed(values, double)?, definitions, repetitions)
            }
            ColumnWriter::ByteArrayColumnWriter(writer) => {
                writer.write_batch(&typed(values, bytes)?, definitions, repetitions)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(writer) => {
                let values = typed(values, |value| bytes(value).map(FixedLenByteArray::from))?;
                writer.write_batch(&values, definitions, repetitions)
            }
            ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::NYI("INT96".to_owned())),
        }
    }

    fn stats(&self, chars_max: usize) -> ColumnStats {
        let bound = |value: &Datum, is_upper: bool| match (value, &self.kind) {
            (Datum::Boolean(value), _) => Some(vec![u8::from(*value)]),
            (Datum::Long(value), ColumnType::Int | ColumnType::Date) => {
                Some(i32::try_from(*value).ok()?.to_le_bytes().into())
            }
            (Datum::Long(value), _) => Some(value.to_le_bytes().into()),
            (Datum::Double(value), ColumnType::Float) => Some((*value as f32).to_le_bytes().into()),
            (Datum::Double(value), _) => Some(value.to_le_bytes().into()),
            (Datum::Decimal(it), _) => Some(decimal::to_bytes(*it, decimal::byte_length(*it))),
            (Datum::Bytes(bytes), ColumnType::String) => {
                truncate(std::str::from_utf8(bytes).ok()?, chars_max, is_upper)
            }
            _ => None,
        };
        ColumnStats {
            id: self.id,
            bytes: self.bytes,
            nulls: self.nulls,
            lower: self.bounds.as_ref().and_then(|(lower, _)| bound(lower, false)),
            upper: self.bounds.as_ref().and_then(|(_, upper)| bound(upper, true)),
        }
    }
}

/// Shortens a string column's lower or upper bound to `chars_max` characters. A shortened upper
/// bound has its last character incremented, so that it is still an upper bound. Returns `None` if
/// no character can be incremented.
fn truncate(text: &str, chars_max: usize, is_upper: bool) -> Option<Vec<u8>> {
    let mut kept: String = text.chars().take(chars_max).collect();
    if !is_upper || kept.len() == text.len() {
        return Some(kept.into_bytes());
    }
    while let Some(last) = kept.pop() {
        if let Some(next) = (u32::from(last) + 1..=u32::from(char::MAX)).find_map(char::from_u32) {
            kept.push(next);
            return Some(kept.into_bytes());
        }
    }
    None
}
