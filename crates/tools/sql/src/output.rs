//! Encodes a result as a table, JSON Lines, CSV or Parquet, in bounded memory.

use comfy_table::{CellAlignment, Table, presets};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::error::DataFusionError;
use datafusion::parquet::arrow::ArrowWriter;
use datafusion::parquet::basic::{Compression, ZstdLevel};
use datafusion::parquet::file::properties::WriterProperties;
use keld_command::spreadsheet_cells::text_cell;
use keld_sql_engine::Result;
use keld_sql_engine::json_rows::{JsonRows, unique_names};
use keld_terminal::escape_control_characters::single_line;
use keld_terminal::sql_arguments::SqlFormat;

mod cells;
mod destination;

pub(crate) use cells::Cells;
pub(crate) use destination::OutputFile;

/// A table is aligned and printed in pages of this many rows or bytes.
const PAGE_ROWS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;

/// Longer values do not widen their column.
const ALIGNED_CHARS_MAX: usize = 200;

const ROW_GROUP_BYTES: usize = 64 << 20;

/// Encodes the batches of one result.
pub(crate) struct ResultEncoder {
    schema: SchemaRef,
    format: SqlFormat,
    parquet: Option<ArrowWriter<Vec<u8>>>,
    /// The rows of a table's current page, and their size.
    page: (Vec<Vec<String>>, usize),
    has_header: bool,
}

impl ResultEncoder {
    pub(crate) fn new(schema: &SchemaRef, format: SqlFormat) -> Result<Self> {
        let fields = schema.fields().iter().zip(unique_names(schema));
        let fields =
            fields.map(|(field, name)| field.as_ref().clone().with_name(name).with_nullable(true));
        let schema = SchemaRef::new(Schema::new(fields.collect::<Vec<_>>()));
        let properties =
            WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
        let parquet = (format == SqlFormat::Parquet)
            .then(|| ArrowWriter::try_new(Vec::new(), schema.clone(), Some(properties.build())));
        let parquet = parquet.transpose().map_err(DataFusionError::from)?;
        Ok(Self { schema, format, parquet, page: Default::default(), has_header: false })
    }

    /// Returns the bytes that are ready.
    pub(crate) fn push(&mut self, batch: &RecordBatch) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        if let Some(writer) = &mut self.parquet {
            let renamed = RecordBatch::try_new(self.schema.clone(), batch.columns().to_vec())?;
            writer.write(&renamed).map_err(DataFusionError::from)?;
            if writer.memory_size() >= ROW_GROUP_BYTES {
                writer.flush().map_err(DataFusionError::from)?;
            }
            return Ok(std::mem::take(writer.inner_mut()));
        }
        if self.format == SqlFormat::Json {
            let mut json = JsonRows::new(batch)?;
            for row in 0..batch.num_rows() {
                json.write_object(row, &mut out);
                out.push(b'\n');
            }
            return Ok(out);
        }
        let mut cells = Cells::new(batch)?;
        for row in 0..batch.num_rows() {
            match self.format {
                SqlFormat::Csv => self.csv_row(cells.row(row)?, &mut out),
                _ => self.table_row(cells.row(row)?, &mut out),
            }
        }
        Ok(out)
    }

    /// Returns the rows that a table holds back to align its columns.
    pub(crate) fn flush(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        if !self.page.0.is_empty() {
            self.print_page(&mut out);
        }
        out
    }

    /// Returns the remaining bytes.
    pub(crate) fn finish(mut self) -> Result<Vec<u8>> {
        let mut out = Vec::new();
        match (self.parquet.take(), self.format) {
            (Some(writer), _) => out = writer.into_inner().map_err(DataFusionError::from)?,
            (_, SqlFormat::Csv) => self.csv_header(&mut out),
            (_, SqlFormat::Table) => self.print_page(&mut out),
            _ => {}
        }
        Ok(out)
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.schema.fields().iter().map(|field| field.name().as_str())
    }

    fn csv_header(&mut self, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.has_header, true) {
            out.extend(
                self.names().map(text_cell).collect::<Vec<_>>().join(",").bytes().chain(*b"\n"),
            );
        }
    }

    /// Null is an empty cell, and the empty string is `""`.
    fn csv_row(&mut self, row: Vec<Option<String>>, out: &mut Vec<u8>) {
        self.csv_header(out);
        let cells: Vec<String> =
            row.iter().map(|it| it.as_deref().map(text_cell).unwrap_or_default()).collect();
        out.extend(cells.join(",").bytes().chain(*b"\n"));
    }

    fn table_row(&mut self, row: Vec<Option<String>>, out: &mut Vec<u8>) {
        // Only `EXPLAIN` has this pair of columns. Its plans keep their lines.
        if self.names().eq(["plan_type", "plan"]) {
            let plan = row.into_iter().nth(1).flatten().unwrap_or_default();
            plan.lines().for_each(|line| out.extend(single_line(line).bytes().chain(*b"\n")));
            self.has_header = true;
            return;
        }
        let row: Vec<String> = row
            .iter()
            .map(|it| single_line(it.as_deref().unwrap_or("null")).into_owned())
            .collect();
        self.page.1 += row.iter().map(String::len).sum::<usize>();
        self.page.0.push(row);
        if self.page.0.len() >= PAGE_ROWS || self.page.1 >= PAGE_BYTES {
            self.print_page(out);
        }
    }

    fn print_page(&mut self, out: &mut Vec<u8>) {
        let (mut rows, _) = std::mem::take(&mut self.page);
        if !std::mem::replace(&mut self.has_header, true) {
            rows.insert(0, self.names().map(|name| single_line(name).into_owned()).collect());
        }
        let is_long = |row: &Vec<String>| row.iter().any(|cell| cell.len() > ALIGNED_CHARS_MAX);
        let mut table = Table::new();
        table.load_style(presets::NOTHING).add_rows(rows.iter().filter(|row| !is_long(row)));
        for (column, field) in table.column_iter_mut().zip(self.schema.fields()) {
            column.set_padding((0, 2));
            if field.data_type().is_numeric() {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        let mut aligned = table.lines();
        for row in &rows {
            let line =
                if is_long(row) { row.join("  ") } else { aligned.next().unwrap_or_default() };
            out.extend(line.trim_end().bytes().chain(*b"\n"));
        }
    }
}
