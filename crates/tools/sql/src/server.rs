//! `keld sql --serve`: runs the views, and accepts PostgreSQL clients.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use keld_client::Client;
use keld_command::command_error::{Failure, Outcome};
use keld_sql_engine::{Engine, Settings};
use keld_sql_views::{Runner, RunnerSettings};
use keld_terminal::sql_arguments::SqlArgs;
use keld_terminal::stdio::Terminal;
use tokio::signal::unix::{SignalKind, signal};
use tracing::level_filters::LevelFilter;

use crate::postgres::{self, Server};
use crate::{failure, query_process};

const CONNECT_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) async fn run(
    arguments: &SqlArgs,
    engine: Engine,
    client: Client,
    settings: Settings,
    terminal: &mut Terminal,
) -> Outcome {
    // Beside `keld dev`, the terminal belongs to the broker.
    let level = if arguments.exit_with_parent { LevelFilter::WARN } else { LevelFilter::INFO };
    tracing_subscriber::fmt()
        .with_max_level(level)
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .try_init()
        .ok();
    if query_process::is_current() {
        return query_process::run(arguments, engine, client, settings).await;
    }

    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut shutdown = std::pin::pin!(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    });
    let options = &arguments.server;
    if options.listen != "none" {
        let listener = postgres::listen(&options.listen)?;
        let address = listener.local_addr()?;
        // An invalid configuration must stop this process, not only its child.
        Server::new(arguments, engine.clone(), client.clone(), settings, address)?;
        query_process::supervise(listener)?;
        terminal.line(format!("Listening for PostgreSQL clients on {address}"));
        terminal.flush();
    }
    let cluster_id = tokio::select! {
        id = cluster_id(&client) => id?,
        () = &mut shutdown => return Ok(()),
    };
    let name = cluster_id.replace(|it: char| !it.is_ascii_alphanumeric() && it != '-', "_");
    let state_directory = options.state_dir.clone().unwrap_or_else(default_root).join(name);
    make_private(&state_directory).map_err(|error| {
        Failure::failed(format!("cannot use {}: {error}", state_directory.display()))
            .with_hint("choose a directory that belongs to this user with --state-dir")
    })?;
    let settings = RunnerSettings {
        state_directory,
        threads: options.threads.into(),
        lookup_memory_bytes: u64::from(options.lookup_memory) << 20,
        failover_timeout: Duration::from_secs(options.failover_timeout.into()),
        suspend_after: Some(Duration::from_secs(options.suspend_after.into()))
            .filter(|it| !it.is_zero()),
    };
    Runner::new(engine, client, settings).map_err(failure)?.run(shutdown).await;
    Ok(())
}

/// `keld-sql` in the temporary directory, with the user's ID appended if another user has that name.
fn default_root() -> PathBuf {
    let shared = std::env::temp_dir().join("keld-sql");
    let user = tempfile::tempfile().and_then(|file| file.metadata()).map(|own| own.uid());
    match (user, std::fs::metadata(&shared)) {
        (Ok(user), Ok(existing)) if existing.uid() != user => {
            shared.with_file_name(format!("keld-sql-{user}"))
        }
        _ => shared,
    }
}

/// Creates a directory that only this user can read, because the state of views holds records.
fn make_private(directory: &Path) -> std::io::Result<()> {
    if let Err(error) = std::fs::create_dir_all(directory) {
        // Queries need no state directory, and each view reports its own failure.
        tracing::warn!(%error, path = %directory.display(), "cannot create the state directory");
        return Ok(());
    }
    if std::fs::metadata(directory)?.permissions().mode() & 0o077 == 0 {
        return Ok(());
    }
    std::fs::set_permissions(directory, Permissions::from_mode(0o700))
}

/// Waits for the cluster, which may start after this process.
async fn cluster_id(client: &Client) -> Result<String, keld_client::ClientError> {
    loop {
        match client.refresh_topics([], false).await {
            Ok(metadata) => return Ok(metadata.cluster_id.clone().unwrap_or_default()),
            Err(error) if error.is_retriable() => tracing::warn!(%error, "waiting for the cluster"),
            Err(error) => return Err(error),
        }
        tokio::time::sleep(CONNECT_BACKOFF).await;
    }
}
