//! Converts between Arrow values and PostgreSQL's.

use std::sync::Arc;

use arrow_pg::datatypes::df::deserialize_parameters;
use arrow_pg::datatypes::{arrow_schema_to_pg_fields, into_pg_type};
use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, StringArray};
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, Schema};
use datafusion::common::ParamValues;
use datafusion::logical_expr::LogicalPlan;
use keld_sql_engine::{SqlError, array_parameters, parse_array};
use pgwire::api::Type;
use pgwire::api::portal::{Format, Portal};
use pgwire::api::results::FieldInfo;
use pgwire::api::stmt::StoredStatement;
use pgwire::messages::extendedquery::Bind;
use uuid::Uuid;

use super::socket::Failed;
use crate::output::Cells;

/// The types of parameters whose columns are text.
const TEXT_TYPES: [Type; 3] = [Type::JSON, Type::JSONB, Type::UUID];

/// Whether values are sent as text, because PostgreSQL has no matching type. Structs become JSON.
fn needs_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) => item.data_type().is_nested(),
        DataType::Null | DataType::Decimal256(..) => true,
        other => other.is_nested(),
    }
}

fn sendable_schema(schema: &Schema) -> Schema {
    let field = |it: &Arc<Field>| match needs_text(it.data_type()) {
        true => Field::new(it.name(), DataType::Utf8, true),
        false => it.as_ref().clone().with_nullable(true),
    };
    Schema::new(schema.fields().iter().map(field).collect::<Vec<_>>())
}

/// Describes the columns of a result, in the formats that `codes` request.
pub(super) fn fields(schema: &Schema, codes: &[i16]) -> Result<Arc<Vec<FieldInfo>>, Failed> {
    let format = match codes {
        [] | [0] => Format::UnifiedText,
        [_] => Format::UnifiedBinary,
        _ if codes.len() == schema.fields().len() => Format::Individual(codes.to_vec()),
        _ => {
            return Err(Failed::new(
                "08P01",
                "the number of result formats differs from that of the columns",
            ));
        }
    };
    Ok(Arc::new(arrow_schema_to_pg_fields(&sendable_schema(schema), &format, None)?))
}

/// Converts the columns that are sent as text.
pub(super) fn sendable(batch: &RecordBatch) -> Result<RecordBatch, SqlError> {
    let mut arrays = batch.columns().to_vec();
    for (index, array) in arrays.iter_mut().enumerate().filter(|(_, it)| needs_text(it.data_type()))
    {
        let column = batch.project(&[index])?;
        let mut cells = Cells::new(&column)?;
        let texts = (0..batch.num_rows())
            .map(|row| cells.get(row, 0))
            .collect::<Result<StringArray, _>>()?;
        *array = Arc::new(texts) as ArrayRef;
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(
        Arc::new(sendable_schema(batch.schema_ref())),
        arrays,
        &options,
    )?)
}

/// A parameter of a prepared statement.
pub(super) struct Parameter {
    /// The type that the client has declared.
    declared: Option<Type>,
    /// The type that the query suggests.
    inferred: Option<DataType>,
    /// The type of the items, if the query uses the parameter as an array.
    item: Option<DataType>,
}

impl Parameter {
    pub(super) fn all(plan: &LogicalPlan, declared: &[u32]) -> Result<Vec<Self>, Failed> {
        let mut inferred = plan.get_parameter_types().map_err(SqlError::from)?;
        let mut arrays = array_parameters(plan).map_err(SqlError::from)?;
        let numbers = inferred.keys().map(|name| name.strip_prefix('$')?.parse::<u16>().ok());
        let count = numbers
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| Failed::new("42P02", "write parameters as $1, $2, …"))?;
        let count = declared.len().max(count.into_iter().max().unwrap_or(0).into());
        let parameter = |index: usize| Self {
            declared: declared
                .get(index)
                .and_then(|oid| Type::from_oid(*oid))
                .filter(|it| *it != Type::UNKNOWN),
            inferred: inferred.remove(&format!("${}", index + 1)).flatten(),
            item: arrays.remove(&format!("${}", index + 1)),
        };
        Ok((0..count).map(parameter).collect())
    }

    pub(super) fn postgres_type(&self) -> Type {
        let inferred = || self.inferred.as_ref().and_then(|it| into_pg_type(it).ok());
        self.declared.clone().or_else(inferred).unwrap_or(Type::TEXT)
    }
}

/// Decodes the parameter values of `bind`.
pub(super) fn parameter_values(
    parameters: &[Parameter],
    bind: &Bind,
) -> Result<ParamValues, Failed> {
    let (codes, given) = (&bind.parameter_format_codes, bind.parameters.len());
    if given != parameters.len() || (codes.len() > 1 && codes.len() != given) {
        return Err(Failed::new(
            "08P01",
            format!("the statement has {} parameters, but {given} were given", parameters.len()),
        ));
    }
    // Text without a declared type is converted like a literal, which accepts more spellings.
    let is_literal = |index: usize| {
        parameters[index].declared.is_none()
            && codes.get(index).or(codes.first()).is_none_or(|code| *code == 0)
    };
    let types = (0..given).map(|it| match parameters[it].postgres_type() {
        own if is_literal(it) || TEXT_TYPES.contains(&own) => Some(Type::TEXT),
        own => Some(own),
    });
    let mut portal =
        Portal::try_new(bind, Arc::new(StoredStatement::new(String::new(), (), types.collect())))?;
    for (index, (value, parameter)) in portal.parameters.iter_mut().zip(parameters).enumerate() {
        let declared = parameter.declared.as_ref().filter(|it| TEXT_TYPES.contains(it));
        if let Some((value, declared)) = value.as_mut().zip(declared) {
            let is_binary = codes.get(index).or(codes.first()) == Some(&1);
            *value = as_text(declared, value, is_binary)?.into();
        }
    }
    let mut values = deserialize_parameters(&portal, &vec![None; given])?;
    if let ParamValues::List(values) = &mut values {
        for (index, (value, parameter)) in values.iter_mut().zip(parameters).enumerate() {
            if let (Some(item), Some(Some(text))) = (&parameter.item, value.value.try_as_str())
                && let Some(array) = parse_array(text, item).map_err(SqlError::from)?
            {
                value.value = array;
            } else if let Some(wanted) =
                parameter.inferred.as_ref().filter(|it| is_literal(index) && !it.is_null())
            {
                let wanted = with_all_digits(wanted, &value.value.to_string());
                value.value = value.value.cast_to(&wanted).map_err(SqlError::from)?;
            }
        }
    }
    Ok(values)
}

/// The text that a column has for `value`, whose type is one of [`TEXT_TYPES`].
fn as_text(declared: &Type, value: &[u8], is_binary: bool) -> Result<Vec<u8>, Failed> {
    Ok(match *declared {
        Type::UUID => {
            let uuid =
                if is_binary { Uuid::from_slice(value) } else { Uuid::try_parse_ascii(value) };
            let invalid = |error| Failed::new("22P02", format!("invalid uuid parameter: {error}"));
            uuid.map_err(invalid)?.to_string().into()
        }
        // The first byte is the format's version.
        Type::JSONB if is_binary => value.get(1..).unwrap_or_default().to_vec(),
        _ => value.to_vec(),
    })
}

/// A parameter must not be rounded to the places of the decimal beside it.
fn with_all_digits(inferred: &DataType, text: &str) -> DataType {
    let places = text.split_once('.').and_then(|(_, fraction)| i8::try_from(fraction.len()).ok());
    match inferred {
        DataType::Decimal128(_, scale) => {
            DataType::Decimal128(DECIMAL128_MAX_PRECISION, places.unwrap_or(0).max(*scale))
        }
        other => other.clone(),
    }
}
