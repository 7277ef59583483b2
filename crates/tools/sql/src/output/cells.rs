//! Formats the values of a batch as text.

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use keld_sql_engine::Result;
use keld_sql_engine::json_rows::JsonRows;

static OPTIONS: FormatOptions<'static> = FormatOptions::new().with_display_error(false);

/// The text of each value of a batch. Lists and structs are JSON.
pub(crate) struct Cells<'b> {
    json: JsonRows<'b>,
    /// The nulls of each column, and its formatter unless it is nested.
    columns: Vec<(Option<NullBuffer>, Option<ArrayFormatter<'b>>)>,
}

impl<'b> Cells<'b> {
    pub(crate) fn new(batch: &'b RecordBatch) -> Result<Self> {
        let columns = batch.columns().iter().map(|array| {
            let formatter =
                (!array.data_type().is_nested()).then(|| ArrayFormatter::try_new(array, &OPTIONS));
            Ok((array.logical_nulls(), formatter.transpose()?))
        });
        Ok(Self { json: JsonRows::new(batch)?, columns: columns.collect::<Result<_>>()? })
    }

    /// `None` for null.
    pub(crate) fn get(&mut self, row: usize, column: usize) -> Result<Option<String>> {
        Ok(match &self.columns[column] {
            (Some(nulls), _) if nulls.is_null(row) => None,
            (_, Some(formatter)) => Some(formatter.value(row).try_to_string()?),
            (_, None) => {
                let mut json = Vec::new();
                self.json.write_value(row, column, &mut json);
                Some(String::from_utf8_lossy(&json).into_owned())
            }
        })
    }

    pub(crate) fn row(&mut self, row: usize) -> Result<Vec<Option<String>>> {
        (0..self.columns.len()).map(|column| self.get(row, column)).collect()
    }
}
