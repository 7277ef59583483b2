//! Widens the types of a table until they hold the records that contradict them.
//!
//! A record changes the types only if it then fits completely, so a bad record widens nothing.

use std::sync::Arc;

use keld_record::Record;

use super::{RecordDecoder, SchemaCache};
use crate::Result;
use crate::table::TableSpec;
use crate::types::from_json::{collapse_maps, field_count};
use crate::types::{Column, ColumnType, FIELDS_MAX, PATH_SEPARATOR, type_at};

/// The decoded rows are dropped at this count.
const ROWS_MAX: usize = 1024;

/// The changes that a reader accepts, besides wider numbers and times and the types of nulls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Widening {
    /// Whether a field without a column gets one.
    pub(crate) adds_fields: bool,
    /// Whether a column becomes text if its values have no other common type.
    pub(crate) makes_text: bool,
}

/// A value that its column cannot hold.
#[derive(Debug)]
pub(crate) struct Misfit {
    /// The type of the value, inside the lists and structs that lead to it.
    pub(super) found: ColumnType,
    /// Whether only text holds both this value and the earlier ones.
    pub(super) needs_text: bool,
    /// The path of the field, if that text would hold numbers.
    pub(super) numbers_path: Option<Vec<String>>,
}

/// Reads records only to find the types of some columns.
#[derive(Debug)]
pub struct TypeSearch {
    /// The indexes of the fields that are read.
    projection: Vec<usize>,
    widening: Widening,
    decoder: RecordDecoder,
}

impl Misfit {
    /// The same value, as part of the object that has it in `field`.
    pub(super) fn within(mut self, field: &str) -> Self {
        self.numbers_path.iter_mut().for_each(|path| path.insert(0, field.to_owned()));
        Self { found: ColumnType::Struct(vec![Column::new(field, self.found)]), ..self }
    }

    /// `table` with room for the value, unless `widening` or a limit forbids that.
    fn widened(self, table: &TableSpec, widening: Widening) -> Option<TableSpec> {
        let ColumnType::Struct(found) = self.found else { return None };
        let mut wider = table.clone();
        wider.widen(found);
        wider.columns.iter_mut().for_each(|it| collapse_maps(&mut it.column_type));

        let path = self.numbers_path.map(|it| it.join(PATH_SEPARATOR));
        let is_text = |it: &String| type_at(&wider.columns, it) == Some(&ColumnType::Text);
        wider.mixed_fields.extend(path.filter(is_text));
        let is_allowed =
            (widening.makes_text || !self.needs_text) && field_count(&wider.columns) <= FIELDS_MAX;
        (is_allowed && wider.columns != table.columns).then_some(wider)
    }
}

impl TypeSearch {
    /// Starts with the types of `table`. `projection` has indexes of its schema.
    pub fn new(
        table: &Arc<TableSpec>,
        projection: &[usize],
        schemas: &Arc<SchemaCache>,
        widening: Widening,
    ) -> Result<Self> {
        let fields = projection.iter().copied().filter(|index| *index < table.columns.len());
        let projection: Vec<usize> = fields.collect();
        let decoder = RecordDecoder::with_widening(table, &projection, schemas, widening)?;
        Ok(Self { projection, widening, decoder })
    }

    /// The table with the types so far.
    pub fn table(&self) -> &Arc<TableSpec> {
        &self.decoder.table
    }

    /// Widens the table for `record`, whose schemas must be loaded. Returns `false` for a bad record.
    pub fn add(&mut self, record: &Record) -> Result<bool> {
        if self.decoder.rows() >= ROWS_MAX {
            self.decoder.finish()?;
        }
        if self.decoder.push(0, record).is_ok() {
            return Ok(true);
        }

        // Each round makes a type wider or adds a field, and both are bounded.
        let mut table = Arc::clone(self.table());
        let mut projection = self.projection.clone();
        let mut misfit = self.decoder.take_misfit();
        while let Some(wider) = misfit.and_then(|it| it.widened(&table, self.widening)) {
            projection.extend(table.columns.len()..wider.columns.len());
            table = Arc::new(wider);
            let mut next = Self::new(&table, &projection, &self.decoder.schemas, self.widening)?;
            if next.decoder.push(0, record).is_ok() {
                *self = next;
                return Ok(true);
            }
            misfit = next.decoder.take_misfit();
        }
        Ok(false)
    }
}
