//! Finds the conditions of a query that select a key.
//!
//! A sample shows which columns the record keys are made of. That only chooses the index, so a wrong
//! guess costs time and never changes a result.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use keld_record::Record;

use crate::decode::RecordDecoder;
use crate::scan::range_reader::RangeReader;
use crate::table::{Metadata, TableSpec};
use crate::{Result, StatementContext};

const SAMPLE_RECORDS_MAX: usize = 32;

/// Bounds the search for records with a key and a value.
const SAMPLE_READS_MAX: usize = 64;

/// The key that a lookup asks for.
#[derive(Clone, Debug)]
pub(crate) enum Key {
    /// The text of `_key`.
    Record(String),
    /// The values of an index's columns, in the columns' types.
    Columns(Vec<ScalarValue>),
}

/// The columns by which an index finds rows, as indexes into the table's schema.
#[derive(Clone, Debug)]
pub(crate) struct KeyColumns {
    pub(crate) indexes: Vec<usize>,
    types: Vec<DataType>,
    is_record_key: bool,
}

/// The column and the operand of `column = operand`, if the operand has no column.
pub(crate) fn equality(condition: &Expr) -> Option<(&Column, &Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
        return None;
    };
    match (&**left, &**right) {
        (Expr::Column(column), operand) | (operand, Expr::Column(column))
            if !operand.any_column_refs() =>
        {
            Some((column, operand))
        }
        _ => None,
    }
}

impl KeyColumns {
    /// The key among the columns `candidates` of `table`, if they seem to have one.
    pub(crate) async fn choose(
        context: &StatementContext,
        table: &Arc<TableSpec>,
        candidates: &[usize],
    ) -> Result<Option<Self>> {
        let schema = table.schema();
        let type_of = |index: &usize| schema.field(*index).data_type().clone();
        let is_field = |index: &usize| *index < table.columns.len();
        let is_record_key = |index: &&usize| {
            !is_field(index) && schema.field(**index).name() == Metadata::Key.name()
        };
        if let Some(index) = candidates.iter().find(is_record_key) {
            let types = vec![type_of(index)];
            return Ok(Some(Self { indexes: vec![*index], types, is_record_key: true }));
        }

        // Equal floats can have different bits.
        let is_exact = |it: DataType| !it.is_floating() && !it.is_nested();
        let fields = candidates.iter().filter(|it| is_field(it) && is_exact(type_of(it)));
        let fields: Vec<usize> = fields.copied().collect();
        if fields.is_empty() {
            return Ok(None);
        }

        let records = sample(context, table).await?;
        let mut indexes = Vec::new();
        for index in fields {
            if is_in_keys(context, table, index, &records)? {
                indexes.push(index);
            }
        }
        let types = indexes.iter().map(type_of).collect();
        Ok((!indexes.is_empty()).then_some(Self { indexes, types, is_record_key: false }))
    }

    /// The key that the conditions of a scan select. Without an index, only `_key` helps.
    pub(crate) async fn of_filters(
        context: &StatementContext,
        table: &Arc<TableSpec>,
        filters: &[Expr],
        has_indexes: bool,
    ) -> Result<Option<(Self, Key)>> {
        let schema = table.schema();
        let constant = |filter| {
            let (column, operand) = equality(filter)?;
            Some((schema.index_of(&column.name).ok()?, operand.as_literal()?.clone()))
        };
        let mut values: BTreeMap<usize, ScalarValue> =
            filters.iter().filter_map(constant).collect();

        let candidates: Vec<usize> =
            values.keys().copied().filter(|it| has_indexes || *it >= table.columns.len()).collect();
        let Some(columns) = Self::choose(context, table, &candidates).await? else {
            return Ok(None);
        };
        let key = columns.key(columns.indexes.iter().filter_map(|it| values.remove(it)).collect());
        Ok(key.map(|key| (columns, key)))
    }

    /// The key with one value per column, unless a value is null or does not fit its column exactly.
    pub(crate) fn key(&self, values: Vec<ScalarValue>) -> Option<Key> {
        let values =
            values.into_iter().zip(&self.types).map(|(value, wanted)| exact(value, wanted));
        let values: Vec<ScalarValue> = values.collect::<Option<_>>()?;
        if self.is_record_key {
            return Some(Key::Record(values.first()?.try_as_str()??.to_owned()));
        }
        Some(Key::Columns(values))
    }

    /// The columns that the index must decode.
    pub(super) fn fields(&self) -> &[usize] {
        if self.is_record_key { &[] } else { &self.indexes }
    }
}

/// Converts `value` to the type `wanted`, if SQL compares the two as equal.
fn exact(value: ScalarValue, wanted: &DataType) -> Option<ScalarValue> {
    let given = value.data_type();
    if given == *wanted {
        return Some(value).filter(|it| !it.is_null());
    }

    let is_number = |it: &DataType| it.is_numeric() && !it.is_floating();
    let is_instant = |it: &DataType| matches!(it, DataType::Timestamp(_, Some(_)));
    let both = |test: &dyn Fn(&DataType) -> bool| test(&given) && test(wanted);
    if value.is_null() || !(both(&is_number) || both(&is_instant) || both(&DataType::is_string)) {
        return None;
    }
    let converted = value.cast_to(wanted).ok()?;
    (converted.cast_to(&given).ok()? == value).then_some(converted)
}

/// Whether most keys of `records` have the column's value, or its name as a JSON field.
fn is_in_keys(
    context: &StatementContext,
    table: &Arc<TableSpec>,
    index: usize,
    records: &[Record],
) -> Result<bool> {
    let mut decoder = RecordDecoder::new(table, &[index], context.schemas())?;
    let rows: Vec<&Record> = records.iter().filter(|it| decoder.push(0, it) == Ok(true)).collect();
    let batch = decoder.finish()?;
    let mut json = crate::json_rows::JsonRows::new(&batch)?;
    let field = format!("\"{}\":", table.columns[index].name);

    let mut matches = 0;
    for (row, record) in rows.iter().enumerate() {
        let mut value = Vec::new();
        json.write_value(row, 0, &mut value);
        let value = String::from_utf8_lossy(&value);
        let key = decoder.key(record).unwrap_or_default();
        matches += usize::from(key.contains(value.trim_matches('"')) || key.contains(&field));
    }
    Ok(matches * 4 > rows.len() * 3)
}

/// Some of the oldest records that have a key and a value, with their schemas loaded.
pub(super) async fn sample(context: &StatementContext, table: &TableSpec) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    let mut reads = 0;
    for range in &context.snapshot(&table.topic).await?.ranges {
        let mut reader = RangeReader::new(context.client(), range.clone());
        while records.len() < SAMPLE_RECORDS_MAX
            && reads < SAMPLE_READS_MAX
            && let Some(more) = reader.next().await?
        {
            records.extend(more.into_iter().filter(|it| it.key.is_some() && it.value.is_some()));
            reads += 1;
        }
    }
    records.truncate(SAMPLE_RECORDS_MAX);
    super::load_schemas(context, table, &records).await?;
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_converted_only_if_it_stays_equal() {
        let cents = DataType::Decimal128(10, 2);
        let decimal = |digits, scale| ScalarValue::Decimal128(Some(digits), 10, scale);
        assert_eq!(exact(7_i16.into(), &DataType::Int64), Some(7_i64.into()));
        assert_eq!(exact(decimal(1500, 3), &cents), Some(decimal(150, 2)));
        assert_eq!(exact(decimal(1501, 3), &cents), None);
        assert_eq!(exact("7".into(), &DataType::Int64), None);
        assert_eq!(exact(7.0_f64.into(), &DataType::Int64), None);
        assert_eq!(exact(ScalarValue::Int64(None), &DataType::Int64), None);
    }
}
