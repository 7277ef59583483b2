//! Serves one request of `keld apply`, which has no SQL parser of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_command::command_error::Outcome;
use keld_command::sql_declarations::{DeclaredSql, SqlRequest, SqlResponse};
use keld_sql_engine::statement::{self, Name};
use keld_sql_engine::{Declaration, ErrorKind, Result, SqlError, StatementContext};
use keld_terminal::stdio::Terminal;
use keld_transport::timer;

use crate::executor::Executor;

/// How long a new pipe may take to write the records from which a view gets its columns.
const INPUT_TIMEOUT: Duration = Duration::from_secs(15);
const INPUT_POLL: Duration = Duration::from_millis(200);

pub(crate) async fn run(mut executor: Executor, request: &str, terminal: &mut Terminal) -> Outcome {
    let result = match serde_json::from_str(request).map_err(std::io::Error::other)? {
        SqlRequest::Compare(files) => compare(&executor.session.begin(), &files).await,
        SqlRequest::Declare { name, text, awaited_topics } => {
            declare(&mut executor, &name, &text, &awaited_topics)
                .await
                .map_err(|it| in_file(&name, it))
        }
        SqlRequest::Drop(name) => drop_object(&mut executor, &name).await,
    };

    let response = result.unwrap_or_else(|error| SqlResponse {
        error: Some((error.message, error.hint)),
        ..SqlResponse::default()
    });
    let line = serde_json::to_string(&response).map_err(std::io::Error::other)? + "\n";
    terminal.keep_redirected_output_exact();
    terminal.write(line.as_bytes());
    terminal.flush();
    Ok(())
}

fn in_file(name: &str, mut error: SqlError) -> SqlError {
    error.message = format!("views/{name}.sql: {}", error.message);
    error
}

async fn compare(
    context: &StatementContext,
    files: &BTreeMap<String, String>,
) -> Result<SqlResponse> {
    let definitions = context.definitions().await?;
    let topics = context.admin().list_topics(false).await?;
    let objects = files.keys().chain(definitions.keys()).map(String::as_str);
    let names: BTreeSet<&str> = objects.chain(topics.iter().map(|it| it.name.as_str())).collect();
    let resolved =
        |input: &Name| input.find(names.iter().copied()).unwrap_or(&input.text).to_owned();

    let mut response = SqlResponse::default();
    for (name, text) in files {
        let declaration = Declaration::parse(name, text).map_err(|it| in_file(name, it))?;
        let stored = definitions.get(name);
        if let Some(kind) = stored.map(|it| it.kind()).filter(|kind| *kind != declaration.kind) {
            let error = ErrorKind::AlreadyExists
                .error(format!("{name} is a {kind}, and cannot become a {}", declaration.kind));
            return Err(in_file(name, error.with_hint("drop it with `keld sql`, and apply again")));
        }

        let object = DeclaredSql {
            kind: declaration.kind.to_owned(),
            has_topic: declaration.topic_options.is_some(),
            inputs: declaration.inputs.iter().map(resolved).collect(),
            is_current: stored.is_some_and(|it| declaration.is_stored_as(it)),
            topic_options: declaration.topic_options.unwrap_or_default(),
        };
        response.declared.insert(name.clone(), object);
    }
    response
        .stored
        .extend(definitions.iter().map(|(name, it)| (name.clone(), it.kind().to_owned())));
    Ok(response)
}

async fn declare(
    executor: &mut Executor,
    name: &str,
    text: &str,
    awaited: &[String],
) -> Result<SqlResponse> {
    let declaration = Declaration::parse(name, text)?;
    let empty = first_empty(&executor.session.begin(), awaited, declaration.kind != "table").await;

    let context = executor.session.begin();
    let statement = declaration.into_statement(context.definitions().await?.contains_key(name));
    executor.execute(&context, &statement).await.map_err(|error| match empty {
        Some(topic) => error.with_hint(format!(
            "topic {topic} has no records yet: apply again when it has, or declare it in \
             topics/{topic}.properties, and its columns with CREATE TABLE in views/{topic}.sql"
        )),
        None => error,
    })?;
    Ok(SqlResponse { notices: context.progress().notices(), ..SqlResponse::default() })
}

/// Waits until `topics` exist, with records if it `needs_records`. Returns the one that timed out.
async fn first_empty<'t>(
    context: &StatementContext,
    topics: &'t [String],
    needs_records: bool,
) -> Option<&'t String> {
    let clock = &*context.client().env().clock;
    let deadline = clock.monotonic() + INPUT_TIMEOUT;
    for topic in topics {
        while !context
            .offsets_now(topic)
            .await
            .is_ok_and(|it| !needs_records || it.ranges.iter().any(|range| range.offsets() > 0))
        {
            if clock.monotonic() >= deadline {
                return Some(topic);
            }
            timer::sleep(clock, INPUT_POLL).await;
        }
    }
    None
}

async fn drop_object(executor: &mut Executor, name: &str) -> Result<SqlResponse> {
    let context = executor.session.begin();
    if let Some(definition) = context.definitions().await?.get(name) {
        let text = format!("DROP {} \"{}\"", definition.kind(), name.replace('"', "\"\""));
        for statement in statement::parse(&text)? {
            executor.execute(&context, &statement).await?;
        }
    }
    Ok(SqlResponse { notices: context.progress().notices(), ..SqlResponse::default() })
}
