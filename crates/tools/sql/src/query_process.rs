//! Serves PostgreSQL clients in a child process, so that no query can take the memory of the views.
//!
//! The child runs the same command line. Its standard input is the listening socket, which the
//! parent keeps open, so new clients wait while the child restarts. Its standard output is a socket
//! that ends when the parent exits.

use std::io;
use std::net::TcpListener;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use keld_client::Client;
use keld_command::command_error::Outcome;
use keld_sql_engine::{Engine, KeyIndexes, Settings};
use keld_terminal::sql_arguments::SqlArgs;

use crate::postgres::Server;
use crate::{memory_guard, state_directory};

/// The environment variable that marks the child.
const VARIABLE: &str = "KELD_SQL_QUERY_PROCESS";

/// The shortest time between two starts of the child.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// The memory that each session may use beside the pool, mostly for fetched records.
const SESSION_MIB: u64 = 16;

/// How long running statements get to send their error before the child exits.
const EXIT_DELAY: Duration = Duration::from_millis(50);

/// Whether this process is the child.
pub(crate) fn is_current() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Starts the child, and restarts it whenever it exits.
pub(crate) fn supervise(listener: TcpListener) -> io::Result<()> {
    let executable = std::env::current_exe()?;
    tokio::spawn(async move {
        loop {
            let earliest_restart = tokio::time::sleep(RESTART_INTERVAL);
            match run_child(&executable, &listener).await {
                Ok(status) => tracing::warn!(%status, "restarting the process that runs queries"),
                Err(error) => tracing::error!(%error, "cannot start the process that runs queries"),
            }
            earliest_restart.await;
        }
    });
    Ok(())
}

async fn run_child(executable: &Path, listener: &TcpListener) -> io::Result<ExitStatus> {
    let (own_end, child_end) = UnixStream::pair()?;
    let mut child = Command::new(executable)
        .args(std::env::args_os().skip(1))
        .env(VARIABLE, "1")
        .stdin(OwnedFd::from(listener.try_clone()?))
        .stdout(OwnedFd::from(child_end))
        .spawn()?;

    // When the machine runs out of memory, Linux must kill the queries before the views. Other
    // systems have no such file.
    std::fs::write(format!("/proc/{}/oom_score_adj", child.id()), "1000").ok();

    let wait = move || {
        let _open_while_the_child_runs = own_end;
        child.wait()
    };
    tokio::task::spawn_blocking(wait).await.map_err(io::Error::other)?
}

/// Runs the child, until the parent exits or the memory limit is exceeded.
pub(crate) async fn run(
    arguments: &SqlArgs,
    engine: Engine,
    client: Client,
    settings: Settings,
) -> Outcome {
    let listener = TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut parent = UnixStream::from(io::stdout().as_fd().try_clone_to_owned()?);
    let directory = state_directory::of_indexes(arguments.server.state_dir.as_deref());
    let indexes = Some(KeyIndexes::new(directory, &client));
    let server = Server::new(arguments, engine, client, settings, listener.local_addr()?, indexes)?;

    listener.set_nonblocking(true)?;
    let accepting = tokio::spawn(Arc::clone(&server).accept(listener.try_into()?));

    // Both have their own threads, because queries can occupy all of the runtime's.
    let memory_limit = arguments.memory_limit;
    tokio::task::spawn_blocking(move || {
        let extra_mib = || SESSION_MIB * server.session_count() as u64;
        let Some(mib_max) = memory_guard::wait_for_excess(memory_limit, extra_mib) else { return };
        tracing::warn!(mib_max, "closing all sessions: their queries need too much memory");

        // A client that reconnects at once must reach the next child.
        accepting.abort();
        server.end_statements(format!(
            "the running queries need more than {mib_max} MiB of memory, so all sessions are \
             closed: the cause may be another session's query, so connect again; if this repeats, \
             select fewer rows or columns, or raise --memory-limit"
        ));
        std::thread::park_timeout(EXIT_DELAY);
        std::process::exit(1);
    });
    let orphaned = tokio::task::spawn_blocking(move || {
        io::copy(&mut parent, &mut io::sink()).ok();
        std::process::exit(0)
    });
    Ok(orphaned.await.map_err(io::Error::other)?)
}
