//! Serves `pg_catalog` and `information_schema`, through which PostgreSQL clients list tables.
//!
//! `datafusion-pg-catalog` rewrites these queries in ways that would change the result of others,
//! so they have their own parser and context, in which topics can be described but not read.

use std::sync::Arc;

use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, StringArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{ScalarValue, exec_err};
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::keywords::{Keyword, RESERVED_FOR_TABLE_ALIAS};
use datafusion::sql::sqlparser::tokenizer::Token;
use datafusion_pg_catalog::pg_catalog::context::EmptyContextProvider;
use futures_util::{StreamExt as _, stream};

use crate::name::DATABASE;
use crate::semantics::kernel;
use crate::statement::{LISTS_MATERIALIZED_VIEWS, LISTS_PRIVILEGES, Name};
use crate::table::{TableSpec, Tables};
use crate::{ErrorKind, Result, SERVER_VERSION, Settings, StatementContext, catalog};

mod information_schema;
mod privileges;
mod view_lists;

pub(crate) use view_lists::separate_views;

/// The number of topics that are sampled at a time to list their columns.
const SAMPLES_IN_FLIGHT: usize = 8;

/// The words that start an expression instead of naming a column.
const EXPRESSION_KEYWORDS: &[Keyword] = &[
    Keyword::ALL,
    Keyword::ARRAY,
    Keyword::CASE,
    Keyword::CAST,
    Keyword::CURRENT_DATE,
    Keyword::CURRENT_TIME,
    Keyword::CURRENT_TIMESTAMP,
    Keyword::DISTINCT,
    Keyword::FALSE,
    Keyword::INTERVAL,
    Keyword::NOT,
    Keyword::NULL,
    Keyword::TRUE,
];

pub(crate) fn install(context: &SessionContext, user: &str) -> Result<()> {
    datafusion_pg_catalog::setup_pg_catalog(context, DATABASE, EmptyContextProvider)
        .map_err(|error| *error)?;
    information_schema::install(context)?;
    context.register_udf(quote_ident());
    context.register_udf(kernel::function("format", format_texts, DataType::Utf8));
    let version = format!("PostgreSQL {SERVER_VERSION} (Keld {})", env!("CARGO_PKG_VERSION"));
    for (name, value) in [
        ("version", version.as_str()),
        ("session_user", user),
        ("current_catalog", DATABASE),
        // Connection pools call this when they take a connection back. There are no locks.
        ("pg_advisory_unlock_all", ""),
    ] {
        let value = ScalarValue::from(value);
        let constant =
            Arc::new(move |_: &[ColumnarValue]| Ok(ColumnarValue::Scalar(value.clone())));
        context.register_udf(create_udf(
            name,
            Vec::new(),
            DataType::Utf8,
            Volatility::Stable,
            constant,
        ));
    }
    Ok(())
}

/// The catalog's own function does not quote capitals, so `Orders` could mean `orders`.
fn quote_ident() -> ScalarUDF {
    let quote = |arguments: &[ColumnarValue]| {
        let names = arguments[0].to_array(1)?;
        let quoted = names.as_string::<i32>().iter().map(|name| name.map(identifier));
        Ok(ColumnarValue::Array(Arc::new(quoted.collect::<StringArray>())))
    };
    let text = DataType::Utf8;
    create_udf("quote_ident", vec![text.clone()], text, Volatility::Immutable, Arc::new(quote))
}

fn identifier(name: &str) -> String {
    let is_reserved = matches!(Token::make_word(name, None), Token::Word(word)
        if RESERVED_FOR_TABLE_ALIAS.contains(&word.keyword) || EXPRESSION_KEYWORDS.contains(&word.keyword));
    let is_plain = name.starts_with(|it: char| it.is_ascii_lowercase() || it == '_')
        && name.chars().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == '_');
    if is_plain && !is_reserved {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

/// `format()`, with which Metabase builds names.
fn format_texts(arrays: &[ArrayRef]) -> datafusion::error::Result<ArrayRef> {
    let texts = arrays.iter().map(|array| cast(array, &DataType::Utf8));
    let texts = texts.collect::<std::result::Result<Vec<_>, _>>()?;
    let format_row = |row: usize| {
        let mut values =
            texts.iter().map(|it| it.is_valid(row).then(|| it.as_string::<i32>().value(row)));
        let Some(template) = values.next().flatten() else { return Ok(None) };
        let mut parts = template.split('%');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match (part.split_at_checked(1), values.next()) {
                (Some(("s", rest)), Some(value)) => text.extend([value.unwrap_or_default(), rest]),
                (Some(("I", rest)), Some(Some(name))) => {
                    text.extend([identifier(name).as_str(), rest])
                }
                _ => return exec_err!("format() supports %s and %I, with one value for each"),
            }
        }
        Ok(Some(text))
    };
    let rows = (0..arrays[0].len()).map(format_row);
    Ok(Arc::new(rows.collect::<datafusion::error::Result<StringArray>>()?))
}

/// Makes `current_setting()` return the values of `settings`.
pub(crate) fn update_settings(context: &SessionContext, settings: Settings) {
    let lookup = Arc::new(move |arguments: &[ColumnarValue]| match arguments {
        [ColumnarValue::Scalar(ScalarValue::Utf8(Some(name)))] => {
            Ok(ColumnarValue::Scalar(settings.show(&name.to_lowercase())?.into()))
        }
        _ => exec_err!("current_setting() needs the name of a setting"),
    });
    let text = DataType::Utf8;
    context.register_udf(create_udf(
        "current_setting",
        vec![text.clone()],
        text,
        Volatility::Stable,
        lookup,
    ));
}

/// The tables that the catalog query `text` can see. Topics are sampled only if it lists columns.
pub(crate) async fn tables(context: &StatementContext, text: &str) -> Result<Tables> {
    let mut listed = catalog::list(context).await?;
    if text.contains(LISTS_MATERIALIZED_VIEWS) {
        listed.retain(|_, kind| *kind == "materialized view");
    }
    if text.contains(LISTS_PRIVILEGES) {
        privileges::keep_readable(context, &mut listed).await?;
    }

    let text = text.to_lowercase();
    let lists_columns = text.contains("pg_attribute") || text.contains("columns");
    let describe = |name: String| async move {
        let unsampled =
            || TableSpec { name: name.clone(), topic: name.clone(), ..TableSpec::default() };
        let table = if lists_columns {
            match catalog::resolve(context, &Name::exact(&name), false).await {
                // The user may describe the topic but not read it, or it has been deleted.
                Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::UnknownTable) => {
                    unsampled()
                }
                table => table?,
            }
        } else {
            unsampled()
        };
        Ok((name, Arc::new(table)))
    };
    let names = listed.into_keys();
    let tables: Vec<Result<_>> =
        stream::iter(names).map(describe).buffered(SAMPLES_IN_FLIGHT).collect().await;
    tables.into_iter().collect()
}
