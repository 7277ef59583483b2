//! Writes Parquet files with one row group, and merges such files without decoding values.
//!
//! | part | content |
//! |---|---|
//! | `PAR1` | |
//! | columns, by ascending id | pages: a header, then definition levels and values, compressed together |
//! | footer | the schema, and the offset of each column |
//! | u32, `PAR1` | the footer's length |
//!
//! Pages use no dictionary and are independent of each other, so merging only concatenates them.

use crate::column::{Column, ColumnType, Columns};
use crate::column_values::{ColumnValues, bits, length};
use crate::data_file::{ColumnStats, DataFile};
use crate::thrift::{ElementType, Writer, varint};

const MAGIC: &[u8; 4] = b"PAR1";

/// The Zstandard compression level for Parquet files, which is the library's default. The files are
/// written once and read often.
const LEVEL: i32 = 3;

const PLAIN: i32 = 0;
const RLE: i32 = 3;
const ZSTD: i32 = 6;

/// A Parquet column chunk: the pages and statistics of one column.
pub(crate) struct ColumnChunk {
    pub(crate) id: i32,
    pages: Vec<u8>,
    /// The uncompressed size in bytes of the column's Parquet pages, including their headers.
    uncompressed: i64,
    nulls: i64,
    lower: Option<Vec<u8>>,
    upper: Option<Vec<u8>>,
}

fn signed(length: usize) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

impl ColumnChunk {
    pub(crate) fn new(id: i32, cells: &ColumnValues) -> Result<Self, String> {
        let (lower, upper) = cells.bounds();
        let mut chunk = Self {
            id,
            pages: Vec::new(),
            uncompressed: 0,
            nulls: signed(cells.nulls()),
            lower,
            upper,
        };
        chunk.add_page(&cells.present, &cells.plain())?;
        Ok(chunk)
    }

    /// Appends a Parquet data page to the column chunk. It holds the definition levels (`present`)
    /// as one bit-packed run, followed by `values`.
    fn add_page(&mut self, present: &[bool], values: &[u8]) -> Result<(), String> {
        let mut run = Writer::default();
        run.varint((present.len().div_ceil(8) as u64) << 1 | 1);
        run.bytes.extend(bits(present.iter().copied()));
        let content = [&length(run.bytes.len())[..], &run.bytes, values].concat();
        let compressed =
            zstd::bulk::compress(&content, LEVEL).map_err(|error| error.to_string())?;
        let size = |bytes: &[u8]| {
            i32::try_from(bytes.len()).map_err(|_| "a column is larger than 2 GiB".to_owned())
        };
        let mut header = Writer::default();
        header.begin();
        header.int(1, 0);
        header.int(2, size(&content)?);
        header.int(3, size(&compressed)?);
        header.structure(5);
        header.int(1, i32::try_from(present.len()).map_err(|error| error.to_string())?);
        header.int(2, PLAIN);
        header.int(3, RLE);
        header.int(4, RLE);
        header.end();
        header.end();
        self.uncompressed += signed(header.bytes.len() + content.len());
        self.pages.extend(header.bytes);
        self.pages.extend(compressed);
        Ok(())
    }

    /// Appends pages copied from another Parquet file to the column chunk. Returns `None` if they
    /// are malformed or truncated.
    fn add_pages(&mut self, mut pages: &[u8]) -> Option<()> {
        self.pages.extend_from_slice(pages);
        while !pages.is_empty() {
            // Parse the header as `add_page` writes it: a one-byte field header before each varint.
            let number = |bytes: &mut &[u8], field: u8| {
                let (value, rest) = varint(bytes.strip_prefix(&[field])?)?;
                *bytes = rest;
                usize::try_from(value / 2).ok()
            };
            let whole = pages.len();
            let mut rest = pages;
            number(&mut rest, 0x15)?;
            let (uncompressed, compressed) = (number(&mut rest, 0x15)?, number(&mut rest, 0x15)?);
            rest = rest.strip_prefix(&[0x2c])?;
            for _ in 0..4 {
                number(&mut rest, 0x15)?;
            }
            rest = rest.strip_prefix(&[0, 0])?;
            self.uncompressed += signed(whole - rest.len() + uncompressed);
            pages = rest.get(compressed..)?;
        }
        Some(())
    }

    fn stats(&self) -> ColumnStats {
        ColumnStats {
            id: self.id,
            bytes: signed(self.pages.len()),
            nulls: self.nulls,
            lower: self.lower.clone(),
            upper: self.upper.clone(),
        }
    }
}

/// Assembles a Parquet file from chunks that are sorted by column id and have `rows` rows each.
pub(crate) fn file(
    path: String,
    columns: &Columns,
    chunks: &[ColumnChunk],
    rows: i64,
) -> (DataFile, Vec<u8>) {
    let mut bytes = MAGIC.to_vec();
    let mut places = Vec::new();
    for chunk in chunks {
        places.push(signed(bytes.len()));
        bytes.extend_from_slice(&chunk.pages);
    }
    let known = |chunk: &ColumnChunk| columns.get(chunk.id).cloned();
    let columns: Vec<Column> = chunks.iter().filter_map(known).collect();
    let footer = footer(&columns, chunks, &places, rows);
    bytes.extend_from_slice(&footer);
    bytes.extend(length(footer.len()));
    bytes.extend_from_slice(MAGIC);
    let columns = chunks.iter().map(ColumnChunk::stats).collect();
    (DataFile { path, rows, bytes: signed(bytes.len()), columns }, bytes)
}

fn footer(columns: &[Column], chunks: &[ColumnChunk], places: &[i64], rows: i64) -> Vec<u8> {
    let mut out = Writer::default();
    out.begin();
    out.int(1, 1);
    out.list(2, ElementType::Structs, columns.len() + 1);
    out.begin();
    out.bytes_of(4, b"table");
    out.int(5, i32::try_from(columns.len()).unwrap_or(i32::MAX));
    out.end();
    for column in columns {
        schema_element(&mut out, column);
    }
    out.long(3, rows);
    out.list(4, ElementType::Structs, 1);
    out.begin();
    out.list(1, ElementType::Structs, columns.len());
    for ((column, chunk), place) in columns.iter().zip(chunks).zip(places) {
        column_chunk(&mut out, column, chunk, *place, rows);
    }
    out.long(2, chunks.iter().map(|chunk| chunk.uncompressed).sum());
    out.long(3, rows);
    out.end();
    out.bytes_of(6, concat!("keld version ", env!("CARGO_PKG_VERSION")).as_bytes());
    out.list(7, ElementType::Structs, columns.len());
    for _ in columns {
        // `TYPE_ORDER`: statistics use the natural order of the type.
        out.begin();
        out.empty(1);
        out.end();
    }
    out.end();
    out.bytes
}

/// The Parquet physical type of a column type.
fn physical(kind: Option<ColumnType>) -> i32 {
    match kind {
        Some(ColumnType::Boolean) => 0,
        Some(ColumnType::Long | ColumnType::Time) => 2,
        Some(ColumnType::Double) => 5,
        Some(ColumnType::Text) | None => 6,
    }
}

fn schema_element(out: &mut Writer, column: &Column) {
    out.begin();
    out.int(1, physical(column.kind));
    // Repetition type `OPTIONAL`.
    out.int(3, 1);
    out.bytes_of(4, column.name.as_bytes());
    match column.kind {
        Some(ColumnType::Text) => {
            out.int(6, 0);
            out.int(9, column.id);
            out.structure(10);
            out.empty(1);
            out.end();
        }
        Some(ColumnType::Time) => {
            out.int(6, 10);
            out.int(9, column.id);
            out.structure(10);
            out.structure(8);
            // Adjusted to UTC, in microseconds.
            out.yes(1);
            out.structure(2);
            out.empty(2);
            out.end();
            out.end();
            out.end();
        }
        _ => out.int(9, column.id),
    }
    out.end();
}

fn column_chunk(out: &mut Writer, column: &Column, chunk: &ColumnChunk, place: i64, rows: i64) {
    out.begin();
    out.long(2, place);
    out.structure(3);
    out.int(1, physical(column.kind));
    out.list(2, ElementType::Numbers, 2);
    out.number(PLAIN.into());
    out.number(RLE.into());
    out.list(3, ElementType::Texts, 1);
    out.text(column.name.as_bytes());
    out.int(4, ZSTD);
    out.long(5, rows);
    out.long(6, chunk.uncompressed);
    out.long(7, signed(chunk.pages.len()));
    out.long(9, place);
    out.structure(12);
    out.long(3, chunk.nulls);
    // String bounds may be truncated, which some readers do not expect in Parquet statistics.
    if column.kind != Some(ColumnType::Text)
        && let (Some(lower), Some(upper)) = (&chunk.lower, &chunk.upper)
    {
        out.bytes_of(5, upper);
        out.bytes_of(6, lower);
    }
    out.end();
    out.end();
    out.end();
}

/// Concatenates the rows of several data files, each given with its bytes. Returns `None` if a file
/// does not match its metadata.
pub fn merge_data_files(
    path: String,
    columns: &Columns,
    parts: &[(DataFile, Vec<u8>)],
) -> Option<(DataFile, Vec<u8>)> {
    let mut ids: Vec<i32> =
        parts.iter().flat_map(|(file, _)| &file.columns).map(|column| column.id).collect();
    ids.sort_unstable();
    ids.dedup();
    let mut chunks = Vec::with_capacity(ids.len());
    for id in ids {
        let kind = columns.kind(id)?;
        let mut chunk = ColumnChunk {
            id,
            pages: Vec::new(),
            uncompressed: 0,
            nulls: 0,
            lower: None,
            upper: None,
        };
        let mut is_open = false;
        for (file, bytes) in parts {
            let mut place = MAGIC.len();
            let mut found = None;
            for column in &file.columns {
                let length = usize::try_from(column.bytes).ok()?;
                if column.id == id {
                    found = Some((column, bytes.get(place..place.checked_add(length)?)?));
                    break;
                }
                place = place.checked_add(length)?;
            }
            match found {
                Some((column, pages)) => {
                    chunk.add_pages(pages)?;
                    chunk.nulls += column.nulls;
                    chunk.lower =
                        combine_bounds(kind, chunk.lower.take(), column.lower.as_ref(), true);
                    chunk.upper =
                        combine_bounds(kind, chunk.upper.take(), column.upper.as_ref(), false);
                    // This file has values but no upper bound, so the merged file has none either.
                    is_open |= column.lower.is_some() && column.upper.is_none();
                }
                None => {
                    // The file is older than the column.
                    let rows = usize::try_from(file.rows).ok()?;
                    chunk.add_page(&vec![false; rows], &[]).ok()?;
                    chunk.nulls += file.rows;
                }
            }
        }
        if is_open {
            chunk.upper = None;
        }
        chunks.push(chunk);
    }
    Some(file(path, columns, &chunks, parts.iter().map(|(file, _)| file.rows).sum()))
}

/// Combines two bounds from column statistics. Returns the smaller if `is_least` is true, and the
/// larger if it is false.
fn combine_bounds(
    kind: ColumnType,
    one: Option<Vec<u8>>,
    other: Option<&Vec<u8>>,
    is_least: bool,
) -> Option<Vec<u8>> {
    let (Some(one), Some(other)) = (&one, other) else { return one.or_else(|| other.cloned()) };
    let number = |bytes: &[u8]| -> [u8; 8] { bytes.try_into().unwrap_or_default() };
    let is_less = match kind {
        ColumnType::Long | ColumnType::Time => {
            i64::from_le_bytes(number(other)) < i64::from_le_bytes(number(one))
        }
        ColumnType::Double => f64::from_le_bytes(number(other)) < f64::from_le_bytes(number(one)),
        ColumnType::Text | ColumnType::Boolean => other < one,
    };
    Some(if is_less == is_least { other.clone() } else { one.clone() })
}
