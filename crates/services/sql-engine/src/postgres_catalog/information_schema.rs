//! DataFusion's `information_schema`, with PostgreSQL's type names and column positions.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use datafusion::arrow::array::{AsArray as _, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::information_schema::{INFORMATION_SCHEMA, InformationSchemaProvider};
use datafusion::catalog::{CatalogProviderList, SchemaProvider, TableProvider};
use datafusion::datasource::empty::EmptyTable;
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlanBuilder, Volatility, cast, col, create_udf, lit,
};
use datafusion::prelude::SessionContext;

use crate::name::DATABASE;
use crate::types::ColumnType;

/// The catalogs own this schema, so the reference is weak.
#[derive(Debug)]
struct InformationSchema(Weak<dyn CatalogProviderList>);

pub(super) fn install(context: &SessionContext) -> Result<()> {
    let schema = InformationSchema(Arc::downgrade(context.state().catalog_list()));
    if let Some(database) = context.catalog(DATABASE) {
        database.register_schema(INFORMATION_SCHEMA, Arc::new(schema))?;
    }
    Ok(())
}

impl InformationSchema {
    fn inner(&self) -> Option<InformationSchemaProvider> {
        self.0.upgrade().map(InformationSchemaProvider::new)
    }
}

#[async_trait]
impl SchemaProvider for InformationSchema {
    /// None are listed, because `pg_class` would show them as tables of a user's schema.
    fn table_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn table_exist(&self, name: &str) -> bool {
        self.inner().is_some_and(|inner| inner.table_exist(name)) || constraints(name).is_some()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let Some(inner) = self.inner() else { return Ok(None) };
        match inner.table(name).await? {
            Some(table) if name == "columns" => columns(table).map(Some),
            other => Ok(other.or_else(|| constraints(name))),
        }
    }
}

/// A list of keys, of which topics have none.
fn constraints(name: &str) -> Option<Arc<dyn TableProvider>> {
    let text = |name: &str| Field::new(name, DataType::Utf8, true);
    let own = match name {
        "table_constraints" => vec![text("constraint_type")],
        "key_column_usage" => {
            vec![text("column_name"), Field::new("ordinal_position", DataType::Int32, true)]
        }
        _ => return None,
    };
    let names = [
        "constraint_catalog",
        "constraint_schema",
        "constraint_name",
        "table_catalog",
        "table_schema",
        "table_name",
    ];
    let fields: Vec<Field> = names.into_iter().map(text).chain(own).collect();
    Some(Arc::new(EmptyTable::new(Arc::new(Schema::new(fields)))))
}

fn columns(table: Arc<dyn TableProvider>) -> Result<Arc<dyn TableProvider>> {
    let rows = LogicalPlanBuilder::scan("columns", provider_as_source(table), None)?;
    let fields = rows.schema().fields().iter().map(|field| match field.name().as_str() {
        name @ "data_type" => type_name(name, |(standard, _)| standard),
        name @ "ordinal_position" => (cast(col(name), DataType::Int32) + lit(1)).alias(name),
        name => col(name),
    });
    let added = [
        type_name("udt_name", |(_, internal)| internal),
        lit("pg_catalog").alias("udt_schema"),
        lit("NO").alias("is_identity"),
        lit("NEVER").alias("is_generated"),
    ];
    let fields: Vec<Expr> = fields.chain(added).collect();
    Ok(Arc::new(ViewTable::new(rows.project(fields)?.build()?, None)))
}

/// The column `name`, which holds one of the [`names`] of the Arrow type in `data_type`.
fn type_name(name: &str, select: fn((String, String)) -> String) -> Expr {
    let function = move |arguments: &[ColumnarValue]| {
        let arrow_names = arguments[0].to_array(1)?;
        let converted = arrow_names.as_string::<i32>().iter().map(|arrow_name| {
            let data_type = arrow_name?.parse().ok().and_then(|it| ColumnType::of_arrow(&it));
            Some(select(names(&data_type.unwrap_or(ColumnType::Text))))
        });
        Ok(ColumnarValue::Array(Arc::new(converted.collect::<StringArray>())))
    };
    let text = DataType::Utf8;
    create_udf(name, vec![text.clone()], text, Volatility::Immutable, Arc::new(function))
        .call(vec![col("data_type")])
        .alias(name)
}

/// The standard and the internal name of the type in which values are sent.
fn names(column_type: &ColumnType) -> (String, String) {
    let (standard, internal) = match column_type {
        ColumnType::Boolean => ("boolean", "bool"),
        ColumnType::BigInt => ("bigint", "int8"),
        ColumnType::Double => ("double precision", "float8"),
        ColumnType::Decimal(..) => ("numeric", "numeric"),
        ColumnType::Bytes => ("bytea", "bytea"),
        ColumnType::Date => ("date", "date"),
        ColumnType::Timestamp => ("timestamp with time zone", "timestamptz"),
        ColumnType::List(item)
            if !matches!(**item, ColumnType::List(_) | ColumnType::Struct(_)) =>
        {
            return ("ARRAY".to_owned(), format!("_{}", names(item).1));
        }
        _ => ("text", "text"),
    };
    (standard.to_owned(), internal.to_owned())
}
