//! Parses `COPY … TO STDOUT`. No other target is accepted, so the statement cannot name a file.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, CopyLegacyCsvOption, CopyLegacyOption, CopyOption, CopySource, CopyTarget,
};
use datafusion::sql::sqlparser::parser::Parser;

use super::script::{Source, parse_generated};
use super::{Query, Statement};
use crate::{ErrorKind, Result, SqlError};

/// The condition with which DuckDB's extension asks for all pages of a table.
const ALL_PAGES: &str = "ctid BETWEEN '(0,0)'::tid AND '(4294967295,0)'::tid";

/// A query whose rows a PostgreSQL client receives as one stream.
#[derive(Clone, Debug)]
pub struct CopyOut {
    /// The query.
    pub query: Query,
    /// The format of the stream.
    pub format: CopyFormat,
    /// The ASCII character between fields.
    pub delimiter: u8,
    /// The text of a null.
    pub null: String,
    /// Whether the first line has the column names.
    pub has_header: bool,
}

/// A format of `COPY`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopyFormat {
    /// Lines with backslash escapes.
    Text,
    /// Lines with quoted fields.
    Csv,
    /// Rows in the binary format of the protocol.
    Binary,
}

pub(super) fn parse(parser: &mut Parser<'_>, source: &Source<'_>) -> Result<Statement> {
    let ast::Statement::Copy {
        source: rows,
        to: true,
        target: CopyTarget::Stdout,
        mut options,
        legacy_options,
        ..
    } = parser.parse_statement()?
    else {
        return Err(ErrorKind::Unsupported
            .error("COPY is supported only with TO STDOUT")
            .with_hint("use psql's \\copy or --output-file to write a file, and `keld produce` to load one"));
    };
    for option in legacy_options {
        options.extend(modern(option)?);
    }

    let mut format = CopyFormat::Text;
    let mut delimiter = None;
    let mut null = None;
    let mut has_header = false;
    for option in &options {
        match option {
            CopyOption::Format(name) => {
                format = match name.value.to_lowercase().as_str() {
                    "text" => CopyFormat::Text,
                    "csv" => CopyFormat::Csv,
                    "binary" => CopyFormat::Binary,
                    _ => return Err(unsupported(option)),
                }
            }
            CopyOption::Delimiter(it) if "\t ,;|:".contains(*it) => {
                delimiter = u8::try_from(*it).ok()
            }
            CopyOption::Null(text) => null = Some(text.clone()),
            CopyOption::Header(is_on) => has_header = *is_on,
            _ => return Err(unsupported(option)),
        }
    }
    if format == CopyFormat::Binary && (has_header || delimiter.is_some() || null.is_some()) {
        return Err(ErrorKind::Invalid.error("the binary format of COPY takes no other option"));
    }

    let mut query = match rows {
        CopySource::Query(query) => query,
        CopySource::Table { table_name, columns } => {
            let names: Vec<String> = columns.iter().map(ToString::to_string).collect();
            let names = if names.is_empty() { "*".to_owned() } else { names.join(", ") };
            parse_generated(&format!("SELECT {names} FROM {table_name}"))?
        }
    };
    let ControlFlow::<Infallible>::Continue(()) = ast::visit_expressions_mut(&mut query, |expr| {
        remove_no_op(expr);
        ControlFlow::Continue(())
    });

    let is_csv = format == CopyFormat::Csv;
    Ok(Statement::CopyOut(CopyOut {
        query: Query::new(source.text.to_owned(), ast::Statement::Query(query))?,
        format,
        delimiter: delimiter.unwrap_or(if is_csv { b',' } else { b'\t' }),
        null: null.unwrap_or_else(|| if is_csv { "" } else { "\\N" }.to_owned()),
        has_header,
    }))
}

/// Removes the clauses of DuckDB's extension that DataFusion refuses and that change nothing.
fn remove_no_op(expr: &mut ast::Expr) {
    let equivalent = match &*expr {
        ast::Expr::Between { .. } if expr.to_string().eq_ignore_ascii_case(ALL_PAGES) => {
            ast::Expr::value(ast::Value::Boolean(true))
        }
        ast::Expr::Collate { expr: text, collation } if collation.to_string() == "\"C\"" => {
            (**text).clone()
        }
        _ => return,
    };
    *expr = equivalent;
}

/// Translates an option that is written without parentheses.
fn modern(option: CopyLegacyOption) -> Result<Vec<CopyOption>> {
    let format = |name: &str| CopyOption::Format(ast::Ident::new(name));
    Ok(match option {
        CopyLegacyOption::Binary => vec![format("binary")],
        CopyLegacyOption::Delimiter(it) => vec![CopyOption::Delimiter(it)],
        CopyLegacyOption::Null(text) => vec![CopyOption::Null(text)],
        CopyLegacyOption::Header => vec![CopyOption::Header(true)],
        CopyLegacyOption::Csv(options) => match &options[..] {
            [] => vec![format("csv")],
            [CopyLegacyCsvOption::Header] => vec![format("csv"), CopyOption::Header(true)],
            _ => return Err(unsupported(&CopyLegacyOption::Csv(options))),
        },
        other => return Err(unsupported(&other)),
    })
}

fn unsupported(option: &dyn std::fmt::Display) -> SqlError {
    ErrorKind::Unsupported.error(format!("this option of COPY is not supported: {option}")).with_hint(
        "the options are FORMAT text, csv or binary, HEADER, NULL, and DELIMITER with a tab, a space \
         or one of ,;|:",
    )
}
