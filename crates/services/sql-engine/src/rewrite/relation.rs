//! Recognizes the relations of a `FROM` clause: names, `latest()`, `as_of()`, `TUMBLE`, `HOP` and `SESSION`.

use datafusion::sql::sqlparser::ast::{Expr, FunctionArguments, Ident, Interval, TableFactor};

use crate::semantics::calls::expressions;
use crate::statement::Name;
use crate::table::TableSpec;
use crate::windows::{
    DAY_END, DAY_MS, DAY_START, HOP_STARTS, LocalDays, OVERLAP_MAX, SESSION_END, SESSION_START,
    TUMBLE_START, interval_ms,
};
use crate::{ErrorKind, Result, SqlError};

/// A table or a common table expression, as a query names it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TableReference {
    pub(crate) name: Name,
    pub(crate) is_latest: bool,
}

/// A relation that reads one table.
pub(super) struct Relation {
    pub(super) table: TableReference,
    /// The alias, or the last part of the name.
    pub(super) qualifier: Ident,
    pub(super) window: Option<Window>,
    pub(super) versions: Versions,
}

/// The internal table function that `as_of()` becomes once its join has the condition on time.
pub(super) const VERSIONS: &str = "_versions";

/// Whether a relation is the versions of each key.
pub(super) enum Versions {
    No,
    AsOf(Box<Expr>),
    All,
}

/// The arguments of `TUMBLE`, `HOP` or `SESSION`.
pub(super) struct Window {
    pub(super) time: Expr,
    slide_ms: Option<i64>,
    /// The size of a window, or the gap between sessions.
    size_ms: i64,
    /// The values that each have their own sessions, as SQL.
    session_keys: Option<Vec<String>>,
    /// The time zone whose calendar days are the windows.
    zone: Option<String>,
}

impl TableReference {
    /// The key of the table in `Tables`, and its name in the plan.
    pub(crate) fn key(&self) -> String {
        if self.is_latest { format!("latest({})", self.name) } else { self.name.text.clone() }
    }
}

impl Relation {
    /// Returns `None` for a subquery, or for a table function such as `generate_series`.
    pub(super) fn of(factor: &TableFactor) -> Result<Option<Self>> {
        let TableFactor::Table { name, alias, args, sample, version, partitions, .. } = factor
        else {
            return Ok(None);
        };
        if sample.is_some() || version.is_some() || !partitions.is_empty() {
            return Err(ErrorKind::Unsupported
                .error(format!("this table clause is not supported: {factor}")));
        }
        let parts: Vec<Ident> = name.0.iter().filter_map(|part| part.as_ident().cloned()).collect();
        let function = name.to_string().to_lowercase();
        let arguments = args.as_ref().map(|args| expressions(&args.args));
        let mut versions = Versions::No;
        let ((parts, is_latest), window) = match (function.as_str(), arguments.as_deref()) {
            (_, None) => ((parts, false), None),
            ("latest", Some([Some(table)])) => ((table_name(table)?, true), None),
            ("as_of", Some([Some(table), Some(time)])) => {
                versions = Versions::AsOf(Box::new(Expr::clone(time)));
                ((table_name(table)?, false), None)
            }
            (VERSIONS, Some([Some(table)])) => {
                versions = Versions::All;
                ((table_name(table)?, false), None)
            }
            ("tumble", Some([Some(table), Some(time), Some(size)])) => {
                (source(table)?, Some(Window::new(time, None, size)?))
            }
            ("tumble", Some([Some(table), Some(time), Some(size), Some(zone)])) => {
                (source(table)?, Some(Window::new(time, None, size)?.in_zone(zone)?))
            }
            ("hop", Some([Some(table), Some(time), Some(slide), Some(size)])) => {
                (source(table)?, Some(Window::new(time, Some(slide), size)?))
            }
            ("session", Some([Some(table), Some(time), Some(gap), keys @ ..])) => {
                let keys: Option<Vec<String>> =
                    keys.iter().map(|it| it.map(Expr::to_string)).collect();
                let session_keys = Some(keys.ok_or_else(|| usage(factor))?);
                (source(table)?, Some(Window { session_keys, ..Window::new(time, None, gap)? }))
            }
            ("latest" | "as_of" | "tumble" | "hop" | "session", _) => return Err(usage(factor)),
            _ => return Ok(None),
        };
        let qualifier = alias.as_ref().map(|alias| &alias.name).or(parts.last());
        let qualifier = qualifier.cloned().ok_or_else(|| usage(factor))?;
        Ok(Some(Self {
            table: TableReference { name: Name::of_table(&parts), is_latest },
            qualifier,
            window,
            versions,
        }))
    }
}

impl Window {
    fn new(time: &Expr, slide: Option<&Expr>, size: &Expr) -> Result<Self> {
        let (slide_ms, size_ms) = (slide.map(duration).transpose()?, duration(size)?);
        if slide_ms.is_some_and(|slide_ms| !(slide_ms..=slide_ms * OVERLAP_MAX).contains(&size_ms))
        {
            return Err(ErrorKind::Invalid
                .error(format!(
                    "the size of a hopping window must be 1 to {OVERLAP_MAX} times its slide"
                ))
                .with_hint("the slide comes first: HOP(table, time, slide, size)"));
        }
        Ok(Self { time: time.clone(), slide_ms, size_ms, session_keys: None, zone: None })
    }

    fn in_zone(self, zone: &Expr) -> Result<Self> {
        let Expr::Value(value) = zone else { return Err(usage(zone)) };
        let name = value.value.clone().into_string().ok_or_else(|| usage(zone))?;
        LocalDays::of(&name)?;
        if self.size_ms != DAY_MS {
            return Err(ErrorKind::Invalid
                .error("a window in a time zone must have the size INTERVAL '1 day'")
                .with_hint("group by date_trunc in a materialized view for other calendar units"));
        }
        Ok(Self { zone: Some(name), ..self })
    }

    /// The query that adds `window_start` and `window_end` to the `columns` of `table`.
    pub(super) fn query(&self, table: &Ident, columns: &str) -> String {
        let Self { time, slide_ms, size_ms, session_keys, zone } = self;
        if let Some(zone) = zone {
            return format!(
                "SELECT {columns}, {DAY_START}({time}, '{zone}') AS window_start, \
                 {DAY_END}({time}, '{zone}') AS window_end FROM {table}"
            );
        }
        if let Some(keys) = session_keys {
            let partition = if keys.is_empty() { "" } else { "PARTITION BY" };
            let over = format!(
                "({time}, {size_ms}) OVER ({partition} {} ORDER BY {time})",
                keys.join(", ")
            );
            return format!(
                "SELECT {columns}, {SESSION_START}{over} AS window_start, {SESSION_END}{over} AS window_end \
                 FROM {table}"
            );
        }

        let start = match slide_ms {
            None => format!("{TUMBLE_START}({time}, {size_ms})"),
            Some(slide_ms) => format!("unnest({HOP_STARTS}({time}, {slide_ms}, {size_ms}))"),
        };
        format!(
            "SELECT *, window_start + INTERVAL '{size_ms} milliseconds' AS window_end \
             FROM (SELECT {columns}, {start} AS window_start FROM {table})"
        )
    }
}

/// The select list of a table without the bounds of its earlier windows, which a roll-up replaces.
pub(super) fn columns_beside_window(table: Option<&TableSpec>) -> String {
    let is_bound = |name: &str| matches!(name, "window_start" | "window_end");
    let Some(table) = table.filter(|it| it.columns.iter().any(|column| is_bound(&column.name)))
    else {
        return "*".to_owned();
    };
    let kept = table.sql_columns().into_iter().filter(|column| !is_bound(&column.name));
    kept.map(|it| format!("\"{}\"", it.name.replace('"', "\"\""))).collect::<Vec<_>>().join(", ")
}

/// The first argument of a window function, and whether it is inside `latest()`.
fn source(expr: &Expr) -> Result<(Vec<Ident>, bool)> {
    if let Expr::Function(function) = expr
        && function.name.to_string().eq_ignore_ascii_case("latest")
        && let FunctionArguments::List(list) = &function.args
        && let [Some(table)] = expressions(&list.args)[..]
    {
        return Ok((table_name(table)?, true));
    }
    Ok((table_name(expr)?, false))
}

fn table_name(expr: &Expr) -> Result<Vec<Ident>> {
    match expr {
        Expr::Identifier(name) => Ok(vec![name.clone()]),
        Expr::CompoundIdentifier(parts) => Ok(parts.clone()),
        Expr::Value(value) => match value.value.clone().into_string() {
            Some(text) => Ok(vec![Ident::with_quote('"', text)]),
            None => Err(usage(expr)),
        },
        _ => Err(usage(expr)),
    }
}

fn duration(expr: &Expr) -> Result<i64> {
    let Expr::Interval(Interval { value, leading_field, last_field: None, .. }) = expr else {
        return Err(usage(expr));
    };
    let unit = leading_field.as_ref().map(ToString::to_string).unwrap_or_default();
    match interval_ms(format!("{} {unit}", value.to_string().trim_matches('\'')).trim_end())? {
        0 => Err(ErrorKind::Invalid.error("the size and the slide of a window must be positive")),
        millis => Ok(millis),
    }
}

fn usage(part: &dyn std::fmt::Display) -> SqlError {
    ErrorKind::Invalid.error(format!("invalid table function or argument: {part}")).with_hint(
        "write latest(table), as_of(table, time), TUMBLE(table, _time, INTERVAL '1 minute'), HOP(table, _time, slide, \
         size) or SESSION(table, _time, gap, key). A name with a dash needs double quotes",
    )
}
