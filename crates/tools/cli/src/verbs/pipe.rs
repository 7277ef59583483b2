//! `keld pipe`: manages pipes, the built-in source and sink connectors.

mod preview;
mod status;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use clap::{Args, Subcommand};
use keld_env::Env;
use keld_pipes::{Change, Classes, Pipe};
use serde_json::json;

use super::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::files;
use keld_ops::pipes::Pipes;
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld pipe create web -c source=http                # POST events to 127.0.0.1:8088
  keld pipe create shop.properties                   # the same by a file
  keld pipe list
  keld pipe explain web                              # how it does, and what is wrong
  keld pipe explain syslog                           # what a source or sink can be told
  keld pipe test shop.properties < sample.json       # what each step makes of a sample
  keld pipe run logs.properties                      # here, where the files are, not on the brokers

docs/events.md has recipes for programs, machines and databases.";

const CREATE_EXAMPLES: &str = "\
A file has a line for each setting:
  source=http                       what brings events: http, file, syslog, otlp, postgres, generate
  source.listen=127.0.0.1:8088      and its settings
  to=shop-{class}                   the topic; critical, normal or debug stands for {class}
  step.1=filter .level != trace     rename, project, remove, mask, key, enrich, route and class are steps, too

  from=orders                       or out of topics
  sink=http                         to what takes records: table, postgres, opensearch, file, http
  sink.url=https://example.com/in";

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
        shown: Shown,
    },
    /// Show a pipe's status and errors on each node, or the settings of a source or sink type.
    Explain {
        /// Pipe name, source type or sink type.
        name: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
    },
    /// Pause a pipe until `resume`.
    Pause(One),
    /// Resume a paused pipe.
    Resume(One),
    /// Delete a pipe. Its topics are kept.
    Delete(One),
    /// Run a pipe on sample input and show each transform's output. Only `enrich` needs a cluster.
    Test(Box<preview::Trial>),
    /// Run pipes in this process instead of on the brokers, for example to tail local files.
    Run(Run),
    /// Show the criticality classes, or set them from a file.
    Classes {
        /// Properties file with lines such as critical.levels=fatal,error and debug.overload=shed.
        file: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        shown: Shown,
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
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

/// Arguments that select one pipe.
#[derive(Debug, Args)]
pub(super) struct One {
    /// Pipe name.
    pipe: String,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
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
    shown: Shown,
}

/// How long `create` waits for a new pipe to start or fail.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(100);

/// Resolves the arguments to a pipe name and its settings.
fn declared(
    file: &str,
    settings: &[String],
    may_be_file: bool,
) -> Result<(String, BTreeMap<String, String>), Failure> {
    let path = Path::new(file);
    let is_file =
        may_be_file && (path.exists() || file.contains('/') || file.ends_with(".properties"));
    let (name, mut all) = match is_file {
        true => {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            (name, files::properties(Some(file))?.as_map().clone())
        }
        false if settings.is_empty() => {
            return Err(Failure::failed(format!("there is no file {file}"))
                .with_hint("write one, or give a name and settings: -c source=http"));
        }
        false => (file.to_owned(), BTreeMap::new()),
    };
    for setting in settings {
        let (key, value) = setting
            .split_once('=')
            .ok_or_else(|| Failure::usage(format!("-c {setting}: write KEY=VALUE")))?;
        all.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    Ok((name, all))
}

/// Parses a pipe's file. Errors include the file name.
fn read(
    pipes: &Pipes,
    file: &str,
    settings: &[String],
    classes: &Classes,
) -> Result<Pipe, Failure> {
    let (name, settings) = declared(file, settings, true)?;
    let pipe = Pipe::parse(&name, &settings, pipes.kinds());
    let pipe = pipe.and_then(|pipe| pipe.check_classes(classes).map(|()| pipe));
    pipe.map_err(|reason| Failure::failed(format!("{file}: {reason}")))
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: PipeVerb) -> Outcome {
    let known = |connect: &Connect| {
        let admin = connect.admin(env)?;
        Ok::<_, Failure>((Pipes::open(env, admin.client().clone()), admin))
    };
    match verb {
        PipeVerb::Create(create) => {
            let (pipes, _) = known(&create.connect)?;
            self::create(console, env, &pipes, create).await
        }
        PipeVerb::List { connect, shown } => {
            let (pipes, admin) = known(&connect)?;
            status::list(console, &pipes, &admin, shown.form()).await
        }
        PipeVerb::Explain { name, connect, shown } => {
            let (pipes, admin) = known(&connect)?;
            status::explain(console, &pipes, &admin, &name, shown.form()).await
        }
        PipeVerb::Pause(one) => {
            let (pipes, _) = known(&one.connect)?;
            let (name, said) = (one.pipe.clone(), format!("pipe {} is paused", one.pipe));
            change(console, &pipes, Change::Pause(name), &one.shown, &said).await
        }
        PipeVerb::Resume(one) => {
            let (pipes, _) = known(&one.connect)?;
            let (name, said) = (one.pipe.clone(), format!("pipe {} goes on", one.pipe));
            change(console, &pipes, Change::Resume(name), &one.shown, &said).await
        }
        PipeVerb::Delete(one) => {
            one.connect.confirm(console, &format!("delete pipe {}", one.pipe))?;
            let (pipes, _) = known(&one.connect)?;
            let said = format!("pipe {} is deleted; its topics stay", one.pipe);
            change(console, &pipes, Change::Delete(one.pipe), &one.shown, &said).await
        }
        PipeVerb::Test(trial) => preview::run(console, env, *trial).await,
        PipeVerb::Run(run) => {
            let (pipes, admin) = known(&run.connect)?;
            // Fail fast if no broker is reachable.
            admin.describe_cluster(false).await?;
            self::run_here(console, env, pipes, run).await
        }
        PipeVerb::Classes { file, connect, shown } => {
            let (pipes, _) = known(&connect)?;
            if let Some(file) = file {
                let settings = files::properties(Some(&file))?.as_map().clone();
                let said = "the classes are as the file says";
                return change(console, &pipes, Change::Classes(settings), &shown, said).await;
            }
            classes(console, &pipes.state().await?.classes, shown.form());
            Ok(())
        }
    }
}

async fn change(
    console: &mut Terminal,
    pipes: &Pipes,
    change: Change,
    shown: &Shown,
    said: &str,
) -> Outcome {
    pipes.change(change).await?;
    shown.done(console, said);
    Ok(())
}

fn classes(console: &mut Terminal, classes: &Classes, form: Form) {
    let settings = classes.settings();
    let mut rows = Rows::new(&[
        "class",
        "levels",
        "acks",
        "durability",
        "replicas",
        "retention_ms",
        "priority",
        "overload",
    ]);
    for class in classes.iter() {
        let of = |name: &str| {
            let value = settings.get(&format!("{class}.{name}")).cloned().unwrap_or_default();
            value.parse::<i64>().map_or_else(|_| json!(value), |number| json!(number))
        };
        let acks = json!(settings.get(&format!("{class}.acks")));
        rows.push(vec![
            json!(class.name),
            json!(class.levels),
            acks,
            of("durability"),
            of("min.insync.replicas"),
            of("retention.ms"),
            of("priority"),
            of("overload"),
        ]);
    }
    rows.print(console, form);
}

async fn create(console: &mut Terminal, env: &Env, pipes: &Pipes, create: Create) -> Outcome {
    let (name, settings) = declared(&create.pipe, &create.settings, !create.named)?;
    let change = Change::Declare { name: name.clone(), settings, is_replaced: create.replace };
    let is_new = pipes.change(change).await.map_err(|refusal| {
        let failure = Failure::from(refusal);
        match failure.message().contains("already") {
            true => failure.with_hint("--replace makes it what is asked for"),
            false => failure,
        }
    })?;
    if !is_new {
        create.shown.done(console, &format!("pipe {name} is as it was"));
        return Ok(());
    }
    // Most errors appear right after the start.
    let until = env.clock.monotonic() + START_TIMEOUT;
    while env.clock.monotonic() < until {
        let state = pipes.state().await?;
        if state.pipes.get(&name).is_some_and(|pipe| pipe.is_paused) {
            create.shown.done(console, &format!("pipe {name} is changed, and still paused"));
            return Ok(());
        }
        let statuses = status::statuses(&state, &name);
        if let Some((node, status)) = statuses.iter().find(|(_, status)| status.state == "failed") {
            return Err(Failure::failed(format!(
                "pipe {name} is declared, and fails on {node}: {}",
                status.reason
            ))
            .with_hint(format!("nodes go on trying; `keld pipe delete {name}` takes it back")));
        }
        if let Some((node, status)) = statuses.iter().find(|(_, status)| status.state == "running")
        {
            let at = match &status.at[..] {
                [] => String::new(),
                at => format!(" at {}", at.join(", ")),
            };
            create.shown.done(console, &format!("pipe {name} runs on {node}{at}"));
            return Ok(());
        }
        env.clock.sleep_until(env.clock.monotonic() + LOOK).await;
    }
    create.shown.done(console, &format!("pipe {name} is declared"));
    console.error(status::NOBODY);
    Ok(())
}

async fn run_here(console: &mut Terminal, env: &Env, pipes: Pipes, run: Run) -> Outcome {
    let mut stop = Stop::on_signals(env)?;
    let classes = pipes.state().await?.classes;
    let files = run.files.iter();
    let own = files.map(|file| read(&pipes, file, &[], &classes)).collect::<Result<Vec<_>, _>>()?;
    let names: Vec<&str> = own.iter().map(|pipe| &*pipe.name).collect();
    let machine = || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let name = run.name.unwrap_or_else(|| machine().trim().to_owned());
    let is_good = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    if name.is_empty() || !name.chars().all(is_good) {
        return Err(Failure::usage(
            "--name has to say what this machine is called, in letters, digits, . _ -",
        ));
    }
    console.error(format!("{} run here as {name}; Ctrl-C ends them", names.join(", ")));
    let end = async move { stop.wished().await };
    let state = pipes.run(own, classes, name, end).await;
    status::counts(&state).print(console, run.shown.form());
    Ok(())
}
