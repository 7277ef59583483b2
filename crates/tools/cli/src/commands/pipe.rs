//! `keld pipe`: manages pipes, the built-in source and sink connectors.

mod copies;
mod postgres;
mod preview;
mod rename_column;
mod reset;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use clap::{Args, Subcommand};
use keld_env::Env;
use keld_pipes::{Classes, Pipe, PipeDirection};
use serde_json::json;

use super::strict::{StrictArgs, has_warning};
use super::{Connect, OutputArgs};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::input_files::{self, PipeFile};
use keld_ops::pipes::{self, ClassCounts, Explanation, NewPipe, PipeActivity, PipeDetails, Pipes};
use keld_ops::shared_reports::Note;
use keld_ops::shutdown_signal::Stop;
use keld_ops::time_spec;
use keld_terminal::output::{OutputFormat, ReportTable, print_list};
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld pipe create web -c source=http                # POST events to 127.0.0.1:8088
  keld pipe create shop.properties                   # settings from a file
  keld pipe list
  keld pipe explain web                              # status and errors on each node
  keld pipe explain syslog                           # settings of a source or sink type
  keld pipe test shop.properties < sample.json       # output of each transform for a sample
  keld pipe run logs.properties                      # run locally instead of on the brokers

docs/pipes/connectors.md has recipes for applications, hosts and databases.";

const CREATE_EXAMPLES: &str = "\
The file has one setting per line:
  source=http                       the source: http, file, syslog, otlp, postgres, mysql, generate
  source.listen=127.0.0.1:8088      a source setting
  to=shop-{class}                   the topic; {class} is critical, normal or debug
  step.1=filter .level != trace     a transform: also parse, rename, project, remove, mask, compute, convert, typed, key, enrich, route, class

  from=orders                       or read from topics
  sink=http                         the sink: table, postgres, opensearch, file, objects, http
  sink.url=https://example.com/in

  from=orders                       or copy from topic to topic, exactly once
  to=large-orders";

#[derive(Debug, Subcommand)]
pub(super) enum PipeVerb {
    /// Create a pipe that runs on the cluster's nodes.
    #[command(after_help = CREATE_EXAMPLES)]
    Create(Create),
    /// List pipes and their status.
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Show a pipe's status and errors on each node, or the settings of a source or sink type.
    #[command(visible_alias = "describe")]
    Explain {
        /// Pipe name, source type or sink type.
        name: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
    /// Pause a pipe until `resume`.
    Pause(One),
    /// Resume a paused pipe.
    Resume {
        #[command(flatten)]
        one: One,
        /// Continue after the records that were deleted before the pipe read them.
        #[arg(long)]
        accept_gaps: bool,
    },
    /// Give a pipe another owner, whose ACLs then limit it. Needs ALTER on the cluster.
    Owner {
        #[command(flatten)]
        one: One,
        /// The new owner, such as billing or User:billing.
        user: String,
    },
    /// Make a pipe read its topics or files again from the start.
    Reset(Box<reset::ResetArgs>),
    /// Delete a pipe. Its topics are kept.
    Delete(postgres::Delete),
    /// Run a pipe on sample input and show each transform's output. Only `enrich` needs a cluster.
    Test(Box<preview::TestArgs>),
    /// Run pipes in this process instead of on the brokers, for example to tail local files.
    Run(Run),
    /// Compare the tables of a PostgreSQL or Iceberg sink with their source tables. Fails unless all are equal.
    Verify(Box<copies::VerifyArgs>),
    /// Read one table of a PostgreSQL or MySQL source again, which repairs its copies.
    Resync(Box<copies::ResyncArgs>),
    /// Rename a column of a pipe's Iceberg tables. The pipe may be running.
    RenameColumn(Box<rename_column::RenameColumnArgs>),
    /// Show the criticality classes, or set them from a file.
    Classes {
        /// Properties file with lines such as critical.levels=fatal,error and debug.overload=shed.
        file: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: OutputArgs,
    },
}

#[derive(Debug, Args)]
pub(super) struct Create {
    /// Properties file, which also names the pipe, or a pipe name with -c.
    #[arg(value_name = "FILE|NAME")]
    pipe: String,
    /// Pipe setting that overrides the file (repeatable).
    #[arg(short = 'c', long = "config", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Treat the argument as a name even if such a file exists.
    #[arg(long, hide_short_help = true)]
    named: bool,
    /// Replace an existing pipe of the same name.
    #[arg(long)]
    replace: bool,
    /// Do not check the database of a PostgreSQL or MySQL pipe first.
    #[arg(long)]
    no_check: bool,
    #[command(flatten)]
    strict: StrictArgs,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

/// Arguments that select one pipe.
#[derive(Debug, Args)]
pub(super) struct One {
    /// Pipe name.
    pipe: String,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct Run {
    /// Pipe properties files.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// Name under which source positions are stored (default: the host name).
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

/// A pipe as the arguments define it.
struct Definition {
    name: String,
    settings: BTreeMap<String, String>,
    /// A warning for each setting that the file, or `-c`, has twice. Only the last one counts, so a
    /// copied `step.1` would silently replace a `mask`.
    warnings: Vec<Note>,
}

/// Resolves the arguments to a pipe name and its settings.
fn definition(file: &str, settings: &[String], may_be_file: bool) -> Result<Definition, Failure> {
    let path = Path::new(file);
    let exists = path.exists() && !path.is_dir();
    let is_file = may_be_file && (exists || file.contains('/') || file.ends_with(".properties"));
    let (name, PipeFile { settings: mut all, mut repeated }) = match is_file {
        true => {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            (name, input_files::pipe_file(path)?)
        }
        false if settings.is_empty() => {
            return Err(Failure::failed(format!("file {file} does not exist"))
                .with_hint("create it, or pass a pipe name with settings: -c source=http"));
        }
        false => (file.to_owned(), PipeFile::default()),
    };

    let mut given = BTreeSet::new();
    for pair in settings.chunks(1) {
        for (key, value) in pipes::parse_settings(pair)? {
            if !given.insert(key.clone()) {
                repeated.insert(key.clone());
            }
            all.insert(key, value);
        }
    }

    let warning = |key| Note::Warning(format!("{key} is set twice, and only the last one counts"));
    Ok(Definition { name, settings: all, warnings: repeated.into_iter().map(warning).collect() })
}

/// Parses a pipe's file, and returns its warnings too. Errors include the file name.
fn read(
    pipes: &Pipes,
    file: &str,
    settings: &[String],
    classes: &Classes,
) -> Result<(Pipe, Vec<Note>), Failure> {
    let Definition { name, settings, warnings } = definition(file, settings, true)?;
    let pipe = Pipe::parse(&name, &settings, pipes.kinds());
    let pipe = pipe.and_then(|pipe| pipe.check_classes(classes).map(|()| pipe));
    Ok((pipe.map_err(|reason| Failure::failed(format!("{file}: {reason}")))?, warnings))
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: PipeVerb) -> Outcome {
    match verb {
        PipeVerb::Create(create) => {
            let Create { pipe, settings, named, replace, no_check, strict, connect, shown } =
                create;
            let admin = connect.admin(env)?;
            let Definition { name, settings, mut warnings } = definition(&pipe, &settings, !named)?;
            if !no_check {
                postgres::check(terminal, &admin, &name, &settings).await?;
            }
            let new = NewPipe { name, settings, replace };
            warnings.extend(pipes::new_pipe_warnings(&admin, &new).await);
            strict.report(terminal, &warnings)?;
            if terminal.is_typed && has_warning(&warnings) {
                connect.confirm_on_any_cluster(terminal, &format!("create pipe {}", new.name))?;
            }
            let created = pipes::create(&admin, new).await?;
            if let Some(error) = &created.database_error {
                if strict.is_explicit() || strict.is_on() && !no_check {
                    return Err(Failure::failed(error).with_hint("the nodes keep retrying"));
                }
                terminal.error(format!("warning: {error}; the nodes keep retrying"));
            }
            shown.done(terminal, &created.done);
            created.notes.iter().for_each(|note| terminal.error(note));
            if let Some(hint) = created.hint {
                terminal.error(hint);
            }
        }
        PipeVerb::List { connect, shown } => {
            let summaries = pipes::list(&connect.admin(env)?).await?;
            if summaries.is_empty() && shown.form() == OutputFormat::Table {
                terminal.line("there are no pipes; see `keld pipe create --help`");
            } else {
                let columns =
                    ["pipe", "from", "to", "state", "written", "shed", "errors", "what_is_wrong"];
                print_list(terminal, shown.form(), &columns, &summaries);
            }
        }
        PipeVerb::Explain { name, connect, shown } => {
            let explanation = pipes::explain(&connect.admin(env)?, &name).await?;
            print_explanation(terminal, env, shown.form(), &explanation);
        }
        PipeVerb::Pause(One { pipe, connect, shown }) => {
            shown.done(terminal, &pipes::pause(&connect.admin(env)?, &pipe).await?.done);
        }
        PipeVerb::Resume { one: One { pipe, connect, shown }, accept_gaps: true } => {
            shown.done(terminal, &pipes::accept_gaps(&connect.admin(env)?, &pipe).await?.done);
        }
        PipeVerb::Resume { one: One { pipe, connect, shown }, accept_gaps: false } => {
            shown.done(terminal, &pipes::resume(&connect.admin(env)?, &pipe).await?.done);
        }
        PipeVerb::Owner { one: One { pipe, connect, shown }, user } => {
            shown.done(terminal, &pipes::set_owner(&connect.admin(env)?, &pipe, &user).await?.done);
        }
        PipeVerb::Reset(args) => reset::run(terminal, env, *args).await?,
        PipeVerb::Delete(args) => postgres::delete(terminal, env, args).await?,
        PipeVerb::Test(args) => preview::run(terminal, env, *args).await?,
        PipeVerb::Run(args) => run_locally(terminal, env, args).await?,
        PipeVerb::Verify(args) => Box::pin(copies::verify(terminal, env, *args)).await?,
        PipeVerb::Resync(args) => Box::pin(copies::resync(terminal, env, *args)).await?,
        PipeVerb::RenameColumn(args) => rename_column::run(terminal, env, *args).await?,
        PipeVerb::Classes { file: Some(file), connect, shown } => {
            let settings = input_files::properties(Some(&file))?.as_map().clone();
            shown.done(terminal, &pipes::set_classes(&connect.admin(env)?, settings).await?.done);
        }
        PipeVerb::Classes { file: None, connect, shown } => {
            let classes = pipes::classes(&connect.admin(env)?).await?;
            let columns = [
                "class",
                "levels",
                "acks",
                "durability",
                "replicas",
                "retention_ms",
                "priority",
                "overload",
            ];
            print_list(terminal, shown.form(), &columns, &classes);
        }
    }
    Ok(())
}

async fn run_locally(terminal: &mut Terminal, env: &Env, run: Run) -> Outcome {
    let admin = run.connect.admin(env)?;
    // Fail fast if no broker is reachable.
    admin.describe_cluster(false).await?;
    let pipes = Pipes::of(&admin);
    let mut stop = Stop::on_signals(env)?;
    let classes = match pipes.state().await {
        Err(error) if error.is_topic_denied() => {
            terminal.error(format!("note: using the default event classes: {error}"));
            Classes::default()
        }
        state => state?.classes,
    };
    let mut local = Vec::new();
    for file in &run.files {
        let (pipe, warnings) = read(&pipes, file, &[], &classes)?;
        warnings.iter().for_each(|warning| terminal.error(warning.to_string()));
        local.push(pipe);
    }
    let names: Vec<&str> = local.iter().map(|pipe| &*pipe.name).collect();
    let name = run.name.or_else(keld_env::os::platform::host_name).unwrap_or_default();
    let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if name.is_empty() || !name.chars().all(is_valid) {
        return Err(Failure::usage(
            "--name must be a host name of letters, digits, `.`, `_` and `-`",
        ));
    }
    terminal.error(format!("running {} locally as {name}; press Ctrl-C to stop", names.join(", ")));
    for note in pipes::resume_notes(&admin, &local).await {
        terminal.error(note);
    }
    let mut sinks = Vec::new();
    for pipe in &local {
        sinks.extend(matches!(pipe.way, PipeDirection::Out { .. }).then(|| pipe.name.clone()));
    }

    let end = async move { stop.requested().await };
    let state = pipes.run(local, classes, name, end).await;
    print_counts(terminal, run.shown.form(), &pipes::counts(&state), |pipe| {
        sinks.iter().any(|it| it == pipe)
    });
    Ok(())
}

/// Prints counts, which are by topic for a pipe that `is_sink`, and otherwise by class.
fn print_counts(
    terminal: &mut Terminal,
    form: OutputFormat,
    counts: &[ClassCounts],
    is_sink: impl Fn(&str) -> bool,
) {
    if form == OutputFormat::Json {
        return terminal.report(&counts);
    }

    let fields = ["pipe", "node", "class", "written", "filtered", "sampled", "shed", "errors"];
    let heading = match counts.iter().filter(|row| is_sink(&row.pipe)).count() {
        0 => "class",
        sinks if sinks == counts.len() => "topic",
        _ => "class/topic",
    };
    let mut table = ReportTable::new(&fields.map(|it| if it == "class" { heading } else { it }));
    for row in counts.iter().map(|row| json!(row)) {
        table.push(fields.iter().map(|field| row[field].clone()).collect());
    }
    table.print(terminal, form);
}

fn print_activity(terminal: &mut Terminal, activity: &PipeActivity, is_sink: bool) {
    let mut columns = vec!["records_in", "records_out", "per_second"];
    columns.extend(is_sink.then_some("lag"));
    if activity.files.is_some() {
        columns.extend(["files", "lag_bytes", "unparsed"]);
    }
    terminal.line("");
    print_list(terminal, OutputFormat::Table, &columns, &[activity]);

    if !activity.steps.is_empty() {
        terminal.line("");
        print_list(terminal, OutputFormat::Table, &["records", "misses", "step"], &activity.steps);
    }
}

fn print_explanation(
    terminal: &mut Terminal,
    env: &Env,
    form: OutputFormat,
    explanation: &Explanation,
) {
    match explanation {
        Explanation::Pipe(details) if form == OutputFormat::Json => terminal.report(details),
        Explanation::Pipe(details) => print_details(terminal, env, details),
        Explanation::Connectors(docs) => {
            for doc in docs {
                if form == OutputFormat::Table {
                    terminal.line(format!("{}\n", doc.title));
                }
                print_list(terminal, form, &["setting", "default", "what_it_is"], &doc.settings);
            }
        }
    }
}

fn print_details(terminal: &mut Terminal, env: &Env, details: &PipeDetails) {
    let PipeDetails { pipe, state, problem, endpoints: (from, to), .. } = details;
    let verb = if *state == "failed" { "has" } else { "is" };
    terminal.line(format!("{pipe} {verb} {state}: from {from} to {to}"));
    if let Some(owner) = &details.owner {
        terminal.line(format!("owner: {owner}"));
    }
    if !problem.is_empty() {
        terminal.line(format!("problem: {problem}"));
    }
    let mut nodes = ReportTable::new(&["node", "state", "since", "restarts", "listens_at"]);
    let now = time_spec::now(env.clock.wall_ms());
    for status in &details.nodes {
        nodes.push(vec![
            json!(status.node),
            json!(status.state),
            json!(time_spec::shown(status.since_ms, &now)),
            json!(status.restarts),
            json!(status.addresses),
        ]);
    }
    if !nodes.is_empty() {
        terminal.line("");
        nodes.print(terminal, OutputFormat::Table);
    }
    let is_sink = details.settings.contains_key("from");
    if !details.counts.is_empty() {
        terminal.line("");
        print_counts(terminal, OutputFormat::Table, &details.counts, |_| is_sink);
    }
    print_activity(terminal, &details.activity, is_sink);
    if !details.tables.is_empty() {
        terminal.line("");
        print_list(terminal, OutputFormat::Table, &["table", "state", "reason"], &details.tables);
    }
    if let Some(hint) = details.hint {
        terminal.error(hint);
    }
    terminal.line("");
    for (key, value) in &details.settings {
        terminal.line(format!("{key}={value}"));
    }
    if !details.kept.is_empty() {
        terminal.line("# kept from an earlier release:");
    }
    for (key, value) in &details.kept {
        terminal.line(format!("{key}={value}"));
    }
    terminal.line(format!("\nFailed events go to the topic {}.", details.errors_topic));
}
