//! The interactive shell.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use datafusion::arrow::array::AsArray as _;
use keld_command::command_error::{Failure, Outcome};
use keld_sql_engine::statement::{Name, is_complete};
use keld_sql_engine::{Rows, Session, StatementContext};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use tokio::runtime::{Handle, Runtime};

use crate::script::ScriptRunner;

const HELP: &str =
    "End a statement with a semicolon. Tab completes names, Ctrl-C cancels and Ctrl-D exits.
Start with SHOW TABLES; and DESCRIBE name;";

const KEYWORDS: &str = "create describe distinct drop explain from group having hop interval join latest \
    limit materialized order select show stream table tables tumble view views where window_end window_start";

const HISTORY_ENTRIES_MAX: usize = 1000;

/// Completion gives up after this long, so that an unreachable cluster does not freeze the prompt.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(2);

/// Completes keywords, table names, and the columns of the tables in the line.
struct Completion {
    runtime: Handle,
    context: Arc<StatementContext>,
    /// The columns by table, and the tables under `None`.
    names: RefCell<BTreeMap<Option<String>, Vec<String>>>,
}

pub(crate) fn run(runtime: &Runtime, runner: &mut ScriptRunner<'_>) -> Outcome {
    let failed =
        |error: ReadlineError| Failure::failed(format!("cannot read from the terminal: {error}"));
    let config = Config::builder().max_history_size(HISTORY_ENTRIES_MAX).map_err(failed)?;
    let config = config.auto_add_history(true).completion_type(CompletionType::List).build();
    let mut editor: Editor<Completion, FileHistory> =
        Editor::with_config(config).map_err(failed)?;
    let history = history_path();
    // The shell works without a history file.
    history.iter().for_each(|path| drop(editor.load_history(path)));
    runner.terminal.line(HELP);
    loop {
        runner.terminal.flush();
        let context = runner.executor.session.begin();
        editor.set_helper(Some(Completion {
            runtime: runtime.handle().clone(),
            context,
            names: RefCell::default(),
        }));
        let line = match editor.readline("keld> ") {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(failed(error)),
        };
        history.iter().for_each(|path| drop(editor.append_history(path)));
        let script = match shortcut(&line) {
            Some(Shortcut::Exit) => return Ok(()),
            Some(Shortcut::Help) => {
                runner.terminal.line(HELP);
                continue;
            }
            Some(Shortcut::Statement(script)) => script,
            None => line,
        };
        let outcome = runtime.block_on(runner.run(&script));
        keld_terminal::exit_status::finish(runner.terminal, outcome);
    }
}

/// A command without a semicolon, as in `psql`.
enum Shortcut {
    Exit,
    Help,
    Statement(String),
}

fn shortcut(line: &str) -> Option<Shortcut> {
    Some(match line.trim().trim_end_matches(';') {
        "exit" | "quit" | "\\q" => Shortcut::Exit,
        "\\d" | "\\dt" => Shortcut::Statement("SHOW TABLES".to_owned()),
        other => match other.strip_prefix("\\d ") {
            Some(table) => Shortcut::Statement(format!("DESCRIBE {table}")),
            None if other == "help" || other.starts_with('\\') => Shortcut::Help,
            None => return None,
        },
    })
}

/// `$XDG_STATE_HOME/keld/sql_history`, whose directory this creates.
fn history_path() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty()).map(PathBuf::from);
    let directory = variable("XDG_STATE_HOME")
        .or_else(|| Some(variable("HOME")?.join(".local/state")))?
        .join("keld");
    std::fs::create_dir_all(&directory).ok()?;
    Some(directory.join("sql_history"))
}

impl Completion {
    /// The columns of `table`, or else all tables.
    fn names(&self, table: Option<&str>) -> Vec<String> {
        let load = async {
            let mut rows: Rows = match table {
                Some(table) => {
                    Session::describe(&self.context, &Name::exact(table), false).await.ok()?
                }
                None => Session::show_tables(&self.context).await.ok()?,
            };
            let batch = rows.next().await.ok()??;
            Some(batch.column(0).as_string::<i32>().iter().flatten().map(str::to_owned).collect())
        };
        let load = || {
            self.runtime
                .block_on(async { tokio::time::timeout(COMPLETION_TIMEOUT, load).await.ok()? })
        };
        self.names
            .borrow_mut()
            .entry(table.map(str::to_owned))
            .or_insert_with(|| load().unwrap_or_default())
            .clone()
    }
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        end: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let is_word = |it: char| it.is_alphanumeric() || it == '_';
        let start = line[..end].trim_end_matches(is_word).len();
        let prefix = line[start..end].to_lowercase();
        let mut names = self.names(None);
        let columns: Vec<_> = names
            .iter()
            .filter(|it| line.contains(*it))
            .flat_map(|it| self.names(Some(it)))
            .collect();
        names.extend(columns.into_iter().chain(KEYWORDS.split(' ').map(str::to_owned)));
        names.retain(|name| {
            name.to_lowercase().starts_with(&prefix) && !name.contains(char::is_control)
        });
        names.sort();
        names.dedup();
        let is_open = line[..start].ends_with('"');
        let quoted = |name: String| match name.chars().all(is_word) && !is_open {
            true => name,
            false => format!("\"{}\"", name.replace('"', "\"\"")),
        };
        Ok((start - usize::from(is_open), names.into_iter().map(quoted).collect()))
    }
}

impl Validator for Completion {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        let is_done = shortcut(context.input()).is_some() || is_complete(context.input());
        Ok(if is_done { ValidationResult::Valid(None) } else { ValidationResult::Incomplete })
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {}
impl Helper for Completion {}
