//! Parses scripts into statements.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::definitions::View;
use crate::types::{Column, UTC};
use crate::{ErrorKind, Result, Semantics, Settings, SqlError};
use script::Source;

mod catalog_query;
mod copy;
mod cursors;
mod declare;
mod dialect;
mod script;

pub use crate::name::Name;
pub(crate) use catalog_query::{LISTS_MATERIALIZED_VIEWS, LISTS_PRIVILEGES};
pub use copy::{CopyFormat, CopyOut};
pub use script::is_complete;
pub(crate) use script::parse_generated;

/// The longest script.
pub const SCRIPT_BYTES_MAX: usize = 4 << 20;
const STATEMENT_BYTES_MAX: usize = 256 << 10;
const NESTING_MAX: usize = 32;
/// The catalog's parser takes twice as long for each level of function calls.
const CATALOG_NESTING_MAX: usize = 10;
const OPERATORS_MAX: usize = 1000;

/// A parsed statement.
#[derive(Clone, Debug)]
pub enum Statement {
    /// `SELECT`, `VALUES`, or `EXPLAIN` of one.
    Query(Query),
    /// `COPY … TO STDOUT`.
    CopyOut(CopyOut),
    /// `SHOW TABLES`.
    ShowTables,
    /// `SHOW VIEWS`.
    ShowViews {
        /// Whether `EXTENDED` asks for the age of scheduled views.
        is_extended: bool,
    },
    /// `DESCRIBE name` or `DESCRIBE latest(name)`.
    Describe {
        /// The table.
        name: Name,
        /// Whether the table is inside `latest()`.
        is_latest: bool,
    },
    /// `SHOW` of a setting.
    Show(String),
    /// `SET` of a setting, or `RESET` if the value is `None`.
    Set(String, Option<String>),
    /// `BEGIN`, `COMMIT` or `ROLLBACK`, which drivers send by themselves.
    Transaction(TransactionCommand),
    /// `SAVEPOINT`, `RELEASE` or `ROLLBACK TO`, with the savepoint's name.
    Savepoint(SavepointCommand, String),
    /// The command tag of `UNLISTEN`.
    NoEffect(&'static str),
    /// `DECLARE`, `FETCH` or `CLOSE` of one cursor.
    Cursor(CursorCommand),
    /// `CLOSE ALL`.
    CloseAll,
    /// `DISCARD ALL`, with which a connection pool resets a session.
    DiscardAll,
    /// `DEALLOCATE` of a prepared statement, or of all if the name is `None`.
    Deallocate(Option<String>),
    /// `CREATE TABLE`.
    CreateTable(CreateTable),
    /// `CREATE STREAM` or `CREATE MATERIALIZED VIEW`.
    CreateView(CreateView),
    /// `CREATE VIEW`.
    CreatePlainView(CreatePlainView),
    /// `DROP TABLE`, `DROP VIEW`, `DROP STREAM` or `DROP MATERIALIZED VIEW`.
    Drop {
        /// The kind of object, in the form of `Definition::kind`.
        kind: &'static str,
        /// Its name.
        name: Name,
        /// Whether a missing object is accepted.
        if_exists: bool,
        /// Whether the views that read it are dropped too.
        cascades: bool,
    },
    /// `ALTER … RENAME TO`, with which dbt puts a new view in place.
    Rename {
        /// The current name.
        name: Name,
        /// The new name.
        to: Name,
    },
    /// `SHOW CREATE`.
    ShowCreate(Name),
    /// `REFRESH MATERIALIZED VIEW`.
    Refresh(Name),
    /// `ALTER STREAM … REBUILD` or `ALTER MATERIALIZED VIEW … REBUILD`.
    Rebuild {
        /// The kind of view, in the form of `Definition::kind`.
        kind: &'static str,
        /// Its name.
        name: Name,
    },
    /// `ALTER … OWNER TO CURRENT_USER`.
    TakeOwnership {
        /// The kind of view, in the form of `Definition::kind`.
        kind: &'static str,
        /// Its name.
        name: Name,
    },
    /// `ALTER … SET (option = value, …)`.
    SetOptions {
        /// The kind of view, in the form of `Definition::kind`.
        kind: &'static str,
        /// Its name.
        name: Name,
        /// The new values of some [`TOLERANCE_OPTIONS`].
        options: BTreeMap<String, String>,
    },
    /// `WAIT FOR` a view.
    WaitFor(Name),
    /// `SUBSCRIBE` to a topic, a stream or a materialized view.
    Subscribe(Name),
}

/// A statement that starts or ends a transaction block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionCommand {
    /// `BEGIN` or `START TRANSACTION`.
    Begin {
        /// Whether the isolation level is `REPEATABLE READ`.
        is_repeatable: bool,
        /// `READ ONLY` or `READ WRITE`, if either is given.
        is_read_only: Option<bool>,
    },
    /// `COMMIT` or `END`.
    Commit,
    /// `ROLLBACK`.
    Rollback,
}

/// A statement on a savepoint.
#[derive(Clone, Copy, Debug)]
pub enum SavepointCommand {
    /// `SAVEPOINT`.
    Create,
    /// `RELEASE`.
    Release,
    /// `ROLLBACK TO`.
    Rollback,
}

/// A statement on the cursor with the given name.
#[derive(Clone, Debug)]
pub enum CursorCommand {
    /// `DECLARE`, with the cursor's query.
    Declare(String, Query),
    /// `FETCH`, with the most rows to return.
    Fetch(String, usize),
    /// `CLOSE`.
    Close(String),
}

/// A query, or `EXPLAIN` of one.
#[derive(Clone, Debug)]
pub struct Query {
    /// The text as it was written.
    pub text: String,
    pub(crate) syntax: Box<ast::Statement>,
    /// Whether it reads PostgreSQL's system catalog instead of topics.
    pub(crate) is_catalog: bool,
    /// Whether it defines a view, whose rows have no order.
    pub(crate) is_view: bool,
    /// Whether it defines a scheduled view.
    pub(crate) is_scheduled: bool,
    pub(crate) semantics: Semantics,
    /// The time zone of an incremental view.
    pub(crate) zone: String,
}

/// The declaration of a topic's columns.
#[derive(Clone, Debug)]
pub struct CreateTable {
    /// The name of the table.
    pub name: Name,
    pub(crate) topic: Option<String>,
    pub(crate) columns: Vec<(Name, Column)>,
    pub(crate) or_replace: bool,
    pub(crate) if_not_exists: bool,
}

/// The options with which a view continues where it would fail. They are session settings too.
pub const TOLERANCE_OPTIONS: [&str; 2] = ["bad_records", "lost_records"];

/// The definition of a stream or a materialized view.
#[derive(Clone, Debug)]
pub struct CreateView {
    /// The name of the view and of its topic.
    pub name: Name,
    /// Whether it is a materialized view.
    pub is_materialized: bool,
    /// Whether an existing view with that name is accepted.
    pub if_not_exists: bool,
    /// Whether an existing view with that name is replaced.
    pub or_replace: bool,
    /// Whether a replacement may remove or retype columns.
    pub may_change_columns: bool,
    /// The options of the `WITH` clause, by lowercase name.
    pub options: BTreeMap<String, String>,
    /// The query.
    pub query: Query,
}

/// The definition of a plain view.
#[derive(Clone, Debug)]
pub struct CreatePlainView {
    /// The name of the view.
    pub name: Name,
    /// The query.
    pub query: Query,
    /// Whether an existing plain view with that name is replaced.
    pub or_replace: bool,
    /// Whether an existing view with that name is accepted.
    pub if_not_exists: bool,
}

impl Query {
    /// Parses the query of a view that was created with `semantics`.
    pub fn parse_view(text: &str, semantics: Semantics) -> Result<Self> {
        if let [source] = &script::split(text, semantics)?[..]
            && let Statement::Query(query) = parse_statement(source)?
        {
            return Ok(Self { is_view: true, semantics, ..query });
        }
        Err(ErrorKind::Syntax.error("expected one query"))
    }

    /// Parses the query of a stored `view`, for evaluation by `semantics` in the view's time zone.
    pub fn of_view(view: &View, semantics: Semantics) -> Result<Self> {
        let query = match view.refresh_ms {
            Some(_) => Self::parse_scheduled(&view.query)?,
            None => Self::parse_view(&view.query, semantics)?,
        };
        Ok(Self { semantics, zone: view.time_zone().to_owned(), ..query })
    }

    /// The query of a new view, with the rules and the time zone of a session's `settings`.
    #[must_use]
    pub fn with_settings(&self, settings: &Settings) -> Self {
        Self { zone: settings.time_zone().to_owned(), ..self.with_semantics(settings.semantics()) }
    }

    /// Parses the query of a view that runs it like any other query.
    pub fn parse_scheduled(text: &str) -> Result<Self> {
        let query = Self::parse_view(text, Semantics::default())?;
        if query.is_catalog || !matches!(*query.syntax, ast::Statement::Query(_)) {
            return Err(
                ErrorKind::Unsupported.error("a view cannot use EXPLAIN or the system catalog")
            );
        }
        Ok(Self { is_view: false, is_scheduled: true, semantics: Semantics::V7, ..query })
    }

    /// The query of a view as a statement of its own.
    #[must_use]
    pub fn as_select(&self) -> Self {
        Self { is_view: false, ..self.clone() }
    }

    /// The query of a new view under other rules, from [`Semantics::V2`] on.
    #[must_use]
    pub fn with_semantics(&self, semantics: Semantics) -> Self {
        Self { semantics, ..self.clone() }
    }

    /// Whether the query reads PostgreSQL's system catalog instead of topics.
    pub fn is_catalog(&self) -> bool {
        self.is_catalog
    }

    /// Whether the query is `SELECT * FROM table`, with at most a `WHERE` clause.
    pub fn only_filters(&self) -> bool {
        let ast::Statement::Query(query) = &*self.syntax else { return false };
        let ast::SetExpr::Select(select) = &*query.body else { return false };
        let ([item], [from]) = (&select.projection[..], &select.from[..]) else { return false };

        let is_table = matches!(&from.relation, ast::TableFactor::Table { args: None, alias, .. }
            if alias.as_ref().is_none_or(|alias| alias.columns.is_empty()));
        let is_grouped =
            !matches!(&select.group_by, ast::GroupByExpr::Expressions(keys, _) if keys.is_empty());
        let is_wildcard =
            matches!(item, ast::SelectItem::Wildcard(options) if options.to_string().is_empty());
        is_wildcard
            && is_table
            && !is_grouped
            && from.joins.is_empty()
            && select.distinct.is_none()
            && query.with.is_none()
    }

    fn new(text: String, syntax: ast::Statement) -> Result<Self> {
        let explained = match &syntax {
            ast::Statement::Explain { statement, .. } => statement,
            other => other,
        };
        if !matches!(explained, ast::Statement::Query(_)) {
            return Err(ErrorKind::Unsupported.error("expected a SELECT statement"));
        }
        Ok(Self {
            text,
            syntax: Box::new(syntax),
            is_catalog: false,
            is_view: false,
            is_scheduled: false,
            semantics: Semantics::default(),
            zone: UTC.to_owned(),
        })
    }
}

/// Parses the statements of a script. One invalid statement fails the whole script.
pub fn parse(script: &str) -> Result<Vec<Statement>> {
    script::split(script, Semantics::default())?.iter().map(parse_statement).collect()
}

fn parse_statement(source: &Source<'_>) -> Result<Statement> {
    let dialect = source.dialect();
    let mut parser = source.parser(&dialect);
    let first = parser.next_token().token.to_string().to_lowercase();
    let statement = match first.as_str() {
        "select" | "with" | "values" | "explain" | "("
            if catalog_query::is_named(&source.tokens) =>
        {
            script::check_complexity(&source.tokens, CATALOG_NESTING_MAX)?;
            let syntax = catalog_query::parse(source)?;
            return Ok(Statement::Query(Query {
                is_catalog: true,
                ..Query::new(source.text.to_owned(), syntax)?
            }));
        }
        "select" | "with" | "values" | "explain" | "(" => {
            parser.prev_token();
            Statement::Query(Query::new(source.text.to_owned(), parser.parse_statement()?)?)
        }
        "copy" => {
            parser.prev_token();
            copy::parse(&mut parser, source)?
        }
        "alter" if declare::is_rebuild(source) => declare::parse_rebuild(&mut parser, source)?,
        "alter" => declare::parse_alter(&mut parser, source)?,
        "refresh" => declare::parse_refresh(&mut parser)?,
        "show" if eat_word(&mut parser, "create") => declare::parse_show_create(&mut parser)?,
        "declare" => return cursors::parse_declare(&mut parser, source),
        "fetch" => cursors::parse_fetch(&mut parser)?,
        "create" => declare::parse_create(&mut parser, source)?,
        "drop" => declare::parse_drop(&mut parser, source)?,
        "wait" if eat_word(&mut parser, "for") => Statement::WaitFor(parse_name(&mut parser)?),
        "subscribe" => {
            eat_word(&mut parser, "to");
            Statement::Subscribe(parse_name(&mut parser)?)
        }
        "describe" | "desc" => {
            let is_latest = parser.peek_nth_token_ref(1).token == Token::LParen
                && eat_word(&mut parser, "latest")
                && parser.consume_token(&Token::LParen);
            let name = parse_name(&mut parser)?;
            if is_latest {
                parser.expect_token(&Token::RParen)?;
            }
            Statement::Describe { name, is_latest }
        }
        "show" | "set" | "reset" | "begin" | "start" | "commit" | "end" | "rollback" | "abort"
        | "deallocate" | "savepoint" | "release" | "unlisten" | "close" | "discard" => {
            return session_command(source);
        }
        _ => return Err(unsupported(source)),
    };
    if parser.peek_token_ref().token != Token::EOF {
        return Ok(parser.expected("the end of the statement", parser.peek_token())?);
    }
    Ok(statement)
}

/// Parses the statements for settings and transactions, which are flat lists of words.
fn session_command(source: &Source<'_>) -> Result<Statement> {
    let word = |token: &Token| match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        Token::Word(word) => word.value.clone(),
        Token::SingleQuotedString(text) => text.clone(),
        other => other.to_string(),
    };
    let words: Vec<String> = source.tokens.iter().map(|it| word(&it.token)).collect();
    let mut words: Vec<&str> = words.iter().map(String::as_str).collect();
    if let ["set", "session", ..] = words[..] {
        words.remove(1);
    }
    // Every statement takes its own snapshot, which is what `read committed` promises.
    let is_weak =
        |modes: &[&str]| !modes.contains(&"serializable") && !modes.contains(&"repeatable");
    let is_read_only =
        words.iter().find(|it| ["only", "write"].contains(it)).map(|it| *it == "only");
    let set = |name: &str, value: &[&str]| {
        let value = (value != ["default"]).then_some(value.concat().replace(',', ", "));
        Statement::Set(name.to_lowercase(), value)
    };
    Ok(match words[..] {
        ["show", "tables" | "topics"] => Statement::ShowTables,
        ["show", "views" | "streams"] => Statement::ShowViews { is_extended: false },
        ["show", "views" | "streams", "extended"] => Statement::ShowViews { is_extended: true },
        ["show", "transaction", "isolation", "level"] => {
            Statement::Show("transaction_isolation".into())
        }
        ["show", "time", "zone"] => Statement::Show("timezone".into()),
        ["show", name] => Statement::Show(name.to_lowercase()),
        ["set", "time", "zone", ref value @ ..] => set("timezone", value),
        ["set", scope @ ("transaction" | "characteristics"), ref modes @ ..] if is_weak(modes) => {
            let name = if scope == "transaction" {
                "transaction_read_only"
            } else {
                "default_transaction_read_only"
            };
            match is_read_only {
                Some(is_on) => Statement::Set(name.into(), Some(is_on.to_string())),
                None => set("transaction_isolation", &["default"]),
            }
        }
        ["set", name, "=" | "to", ref value @ ..] if !value.is_empty() => set(name, value),
        ["reset", name] => set(name, &["default"]),
        ["begin", ref modes @ ..] | ["start", "transaction", ref modes @ ..]
            if !modes.contains(&"serializable") =>
        {
            Statement::Transaction(TransactionCommand::Begin {
                is_repeatable: modes.contains(&"repeatable"),
                is_read_only,
            })
        }
        ["commit" | "end"] | ["commit" | "end", "work" | "transaction"] => {
            Statement::Transaction(TransactionCommand::Commit)
        }
        ["rollback" | "abort"] | ["rollback" | "abort", "work" | "transaction"] => {
            Statement::Transaction(TransactionCommand::Rollback)
        }
        ["savepoint", name] => Statement::Savepoint(SavepointCommand::Create, name.to_owned()),
        ["release", name] | ["release", "savepoint", name] => {
            Statement::Savepoint(SavepointCommand::Release, name.to_owned())
        }
        ["rollback", "to", name] | ["rollback", "to", "savepoint", name] => {
            Statement::Savepoint(SavepointCommand::Rollback, name.to_owned())
        }
        ["unlisten", _] => Statement::NoEffect("UNLISTEN"),
        ["close", "all"] => Statement::CloseAll,
        ["close", name] => Statement::Cursor(CursorCommand::Close(name.to_owned())),
        ["discard", "all"] => Statement::DiscardAll,
        ["deallocate", name] | ["deallocate", "prepare", name] => {
            Statement::Deallocate((name != "all").then_some(name.to_owned()))
        }
        _ => return Err(unsupported(source)),
    })
}

fn eat_word(parser: &mut Parser<'_>, word: &str) -> bool {
    let is_next = parser.peek_token_ref().token.to_string().eq_ignore_ascii_case(word);
    if is_next {
        parser.advance_token();
    }
    is_next
}

fn parse_name(parser: &mut Parser<'_>) -> Result<Name> {
    let parts = parser.parse_object_name(false)?.0;
    Ok(Name::of_table(
        &parts.iter().filter_map(|part| part.as_ident().cloned()).collect::<Vec<_>>(),
    ))
}

fn unsupported(source: &Source<'_>) -> SqlError {
    let start: String = source.text.chars().take(60).collect();
    ErrorKind::Unsupported.error(format!("this statement is not supported: {start}")).with_hint(
        "use SELECT, EXPLAIN, DESCRIBE, SHOW, SET, WAIT FOR, SUBSCRIBE, REFRESH, or CREATE and DROP of a TABLE, \
         VIEW, STREAM or MATERIALIZED VIEW",
    )
}

fn too_deep(nesting_max: usize) -> SqlError {
    ErrorKind::Limit
        .error(format!("the statement is nested more than {nesting_max} levels deep"))
        .with_hint("name subqueries with WITH")
}
