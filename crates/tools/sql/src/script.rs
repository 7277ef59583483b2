//! Runs statements from the command line, a file or the shell, and prints their results.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keld_client::Env;
use keld_command::command_error::{Failure, Outcome};
use keld_command::input_files;
use keld_sql_engine::statement::{self, SCRIPT_BYTES_MAX, Statement};
use keld_sql_engine::{Rows, StatementContext};
use keld_terminal::progress::{self, Progress};
use keld_terminal::sql_arguments::{SqlArgs, SqlFormat};
use keld_terminal::stdio::Terminal;

use crate::executor::{Executor, Response, returns_rows};
use crate::failure;
use crate::output::{OutputFile, ResultEncoder};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct ScriptRunner<'a> {
    pub(crate) executor: Executor,
    pub(crate) arguments: &'a SqlArgs,
    pub(crate) env: Env,
    pub(crate) terminal: &'a mut Terminal,
}

/// Returns the statements of the arguments, of `--file`, or of standard input.
pub(crate) fn read(arguments: &SqlArgs) -> Result<String, Failure> {
    match (&arguments.statements, arguments.file.as_deref()) {
        (Some(statements), _) => Ok(statements.clone()),
        (None, None | Some("-")) => {
            input_files::bounded_text(std::io::stdin(), "standard input", SCRIPT_BYTES_MAX)
        }
        (None, Some(path)) => {
            let file = std::fs::File::open(path)
                .map_err(|error| Failure::failed(format!("cannot read {path}: {error}")))?;
            input_files::bounded_text(file, path, SCRIPT_BYTES_MAX)
        }
    }
}

/// Awaits `work` while showing the statement's progress. Ctrl-C drops it.
async fn watched<T>(
    work: impl Future<Output = keld_sql_engine::Result<T>>,
    context: &StatementContext,
    (display, interrupts): &mut (Progress, tokio::signal::unix::Signal),
    terminal: &mut Terminal,
) -> Result<T, Failure> {
    let mut work = std::pin::pin!(work);
    loop {
        let counters = context.progress();
        display.tell(terminal, |elapsed| match counters.offsets.load(Ordering::Relaxed) {
            0 => format!("Running for {} s", elapsed.as_secs()),
            all => {
                let read = counters.offsets_read.load(Ordering::Relaxed).min(all);
                let rate = progress::rate(counters.bytes.load(Ordering::Relaxed), elapsed);
                format!("Read {read} of {all} offsets, {rate}")
            }
        });
        tokio::select! {
            biased;
            _ = interrupts.recv() => return Err(Failure::failed("the statement was canceled")),
            () = tokio::time::sleep(PROGRESS_INTERVAL) => {}
            result = &mut work => return result.map_err(failure),
        }
    }
}

impl ScriptRunner<'_> {
    /// Runs the statements of `script` in order, up to the first that fails.
    pub(crate) async fn run(&mut self, script: &str) -> Outcome {
        // Without a line feed, a comment would swallow the lines after it.
        let script = if script.contains('\n') { script } else { &script.replace('\r', "\n") };
        let statements = statement::parse(script).map_err(failure)?;
        let results = statements.iter().filter(|it| returns_rows(it)).count();
        let is_parquet = self.arguments.format() == SqlFormat::Parquet;
        if (is_parquet || self.arguments.output_file.is_some()) && results != 1 {
            return Err(Failure::usage(format!(
                "Parquet and --output-file need exactly one query, not {results}"
            )));
        }
        if (is_parquet || self.arguments.output_file.is_some())
            && statements.iter().any(|it| matches!(it, Statement::Subscribe(_)))
        {
            return Err(Failure::usage(
                "SUBSCRIBE never completes, as Parquet and --output-file need: redirect -o json",
            ));
        }
        if is_parquet && self.arguments.output_file.is_none() && std::io::stdout().is_terminal() {
            return Err(Failure::usage(
                "Parquet is binary: add --output-file, or redirect the output",
            ));
        }
        let mut file = self.arguments.output_file.as_deref().map(OutputFile::create).transpose()?;
        self.terminal.keep_redirected_output_exact();
        for (index, statement) in statements.iter().enumerate() {
            if let Statement::Drop { kind, name, .. } = statement {
                self.arguments.confirm(self.terminal, &format!("drop {kind} {name}"))?;
            }
            if let Statement::Rebuild { kind, name } = statement {
                self.arguments.confirm(self.terminal, &format!("rebuild {kind} {name}"))?;
            }
            let context = self.executor.session.begin();
            let outcome = self.run_statement(&context, statement, &mut file).await;
            self.terminal.clear_status();
            self.terminal.flush();
            context
                .progress()
                .notices()
                .iter()
                .for_each(|it| self.terminal.error(format!("warning: {it}")));
            if outcome.is_err() && statements.len() > 1 {
                self.terminal.error(format!(
                    "Stopped at statement {} of {}.",
                    index + 1,
                    statements.len()
                ));
            }
            outcome?;
        }
        file.map_or(Ok(()), OutputFile::finish)
    }

    async fn run_statement(
        &mut self,
        context: &Arc<StatementContext>,
        statement: &Statement,
        file: &mut Option<OutputFile>,
    ) -> Outcome {
        let interrupts = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt())?;
        let mut watch = (Progress::new(&self.env.clock), interrupts);
        let response = self.executor.execute(context, statement);
        let mut rows: Rows = match watched(response, context, &mut watch, self.terminal).await? {
            Response::Rows(rows) => rows,
            Response::Done(tag) => {
                if self.arguments.format() == SqlFormat::Table {
                    self.terminal.line(tag);
                }
                return Ok(());
            }
        };
        let mut encoder =
            ResultEncoder::new(&rows.schema(), self.arguments.format()).map_err(failure)?;
        while let Some(batch) = watched(rows.next(), context, &mut watch, self.terminal).await? {
            if batch.num_rows() > 0 || !rows.is_endless() {
                self.write(file, &encoder.push(&batch).map_err(failure)?)?;
            }
            if rows.is_endless() {
                for notice in rows.progress().take_notices() {
                    self.terminal.error(format!("warning: {notice}"));
                }
                self.write(file, &encoder.flush())?;
                self.terminal.flush();
            }
            if self.terminal.is_closed {
                return Ok(());
            }
        }
        self.write(file, &encoder.finish().map_err(failure)?)
    }

    fn write(&mut self, file: &mut Option<OutputFile>, bytes: &[u8]) -> Outcome {
        match file {
            Some(file) => return file.write(bytes),
            None if !bytes.is_empty() => self.terminal.write(bytes),
            None => {}
        }
        self.terminal.take_failure().map_or(Ok(()), |error| {
            Err(Failure::failed(format!("cannot write the result: {error}")))
        })
    }
}
