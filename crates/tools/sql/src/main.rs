//! `keld-sql`: runs SQL statements on topics, and serves views and PostgreSQL clients.
//!
//! `keld sql` replaces itself with this executable, which is separate so that building `keld` does
//! not compile DataFusion and a query cannot exhaust a broker's memory.

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use keld_client::Client;
use keld_command::command_error::{Failure, Outcome};
use keld_command::sql_process;
use keld_command::sql_tunnel::{self, TunnelNetwork};
use keld_sql_engine::{Engine, STACK_BYTES, Settings, SqlError};
use keld_terminal::get_arguments::GetArgs;
use keld_terminal::sql_arguments::SqlArgs;
use keld_terminal::stdio::Terminal;

mod declarations;
mod events;
mod executor;
mod get;
mod get_command;
mod lookup_cache;
mod memory_guard;
mod output;
mod postgres;
mod query_process;
mod script;
mod server;
mod shell;
mod state_directory;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run SQL on topics.
#[derive(Debug, Parser)]
#[command(name = "keld-sql", bin_name = "keld sql", version)]
struct Arguments {
    #[command(flatten)]
    sql: SqlArgs,
}

/// Print the current row of one key.
#[derive(Debug, Parser)]
#[command(name = "keld-sql", bin_name = "keld get")]
struct GetArguments {
    #[command(flatten)]
    get: GetArgs,
}

fn main() -> ExitCode {
    keld_object_store::allow_msk_identity();

    // The main thread's stack is too small to plan a deeply nested statement.
    let worker = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
        let mut terminal = Terminal::process();
        // `keld get` puts this flag before its own arguments.
        let mut words = std::env::args_os().skip(1).peekable();
        let outcome = match words.peek().is_some_and(|word| word == "--get") {
            true => get(&GetArguments::parse_from(words).get, &mut terminal),
            false => run(&Arguments::parse().sql, &mut terminal),
        };
        keld_terminal::exit_status::finish(&mut terminal, outcome)
    });
    // A panic has already printed its message.
    let code = worker.ok().and_then(|worker| worker.join().ok());
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(70))
}

fn get(arguments: &GetArgs, terminal: &mut Terminal) -> Outcome {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build()?.block_on(get_command::run(arguments, terminal))
}

fn run(arguments: &SqlArgs, terminal: &mut Terminal) -> Outcome {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if query_process::is_current() {
        // One query occupies a thread per core, and the sessions must still respond.
        builder.worker_threads(std::thread::available_parallelism().map_or(1, usize::from) + 2);
    }
    let runtime = builder.thread_stack_size(STACK_BYTES).enable_all().build()?;

    // The request comes first, because the next task discards the rest of standard input.
    let request =
        arguments.declarations.then(|| std::io::stdin().lines().next()).flatten().transpose()?;
    if arguments.exit_with_parent && !query_process::is_current() {
        runtime.spawn_blocking(|| {
            std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).ok();
            std::process::exit(0);
        });
    }
    if !query_process::is_current() {
        arguments.warnings().into_iter().for_each(|warning| terminal.error(warning));
    }
    let outcome = run_on(&runtime, arguments, request.as_deref(), terminal);
    // Waiting would block on the task that reads standard input. A shutdown in the background
    // detaches threads while they exit, which can crash glibc if their stacks are large.
    #[expect(clippy::mem_forget, reason = "the process ends")]
    std::mem::forget(runtime);
    outcome
}

fn run_on(
    runtime: &tokio::runtime::Runtime,
    arguments: &SqlArgs,
    request: Option<&str>,
    terminal: &mut Terminal,
) -> Outcome {
    let client = runtime.block_on(async { client(arguments) })?;
    let engine = Engine::new((arguments.memory_limit as usize) << 20).map_err(failure)?;
    let mut settings = Settings::default();
    settings.skip_bad_records = arguments.skip_bad_records;
    settings.timeout_max =
        Some(Duration::from_secs(arguments.timeout.into())).filter(|it| !it.is_zero());
    if arguments.server.serve {
        return runtime.block_on(server::run(arguments, engine, client, settings, terminal));
    }
    // The client's messages say why a statement is waiting, such as an unreachable broker.
    let messages = tracing_subscriber::fmt().with_max_level(tracing::Level::INFO).with_ansi(false);
    messages
        .without_time()
        .with_level(false)
        .with_target(false)
        .with_writer(std::io::stderr)
        .try_init()
        .ok();
    let env = client.env().clone();
    let session = engine.session(client, "keld", settings).map_err(failure)?;
    let executor = executor::Executor::new(session, arguments.read_only);
    if let Some(request) = request {
        return runtime.block_on(declarations::run(executor, request, terminal));
    }
    if arguments.events {
        let memory_limit = arguments.memory_limit;
        runtime.spawn_blocking(move || events::guard_memory(memory_limit));
        runtime.block_on(events::run(executor, arguments.format(), &env, terminal));
        return Ok(());
    }
    let mut runner = script::ScriptRunner { executor, arguments, env, terminal };
    if arguments.statements.is_none() && arguments.file.is_none() && std::io::stdin().is_terminal()
    {
        return shell::run(runtime, &mut runner);
    }
    runtime.block_on(runner.run(&script::read(arguments)?))
}

fn client(arguments: &SqlArgs) -> Result<Client, Failure> {
    let mut env = keld_client::runtime::tokio_env()?;
    let Ok(tunnel) = std::env::var(sql_tunnel::VARIABLE) else { return arguments.client(&env) };
    let registry = sql_process::inherited_registry(&env);
    let invalid = || Failure::failed(format!("{} is invalid", sql_tunnel::VARIABLE));
    env.network = TunnelNetwork::parse(&tunnel).ok_or_else(invalid)?;
    Ok(arguments.client(&env)?.with_schema_registry(registry))
}

fn failure(error: SqlError) -> Failure {
    let failure = Failure::failed(error.message);
    error.hint.into_iter().fold(failure, Failure::with_hint)
}
