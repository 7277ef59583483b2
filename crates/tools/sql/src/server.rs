//! `keld sql --serve`: runs the views, and accepts PostgreSQL clients.

use std::time::Duration;

use keld_client::Client;
use keld_command::command_error::Outcome;
use keld_sql_engine::{Engine, Settings};
use keld_sql_views::{Runner, RunnerSettings};
use keld_terminal::sql_arguments::SqlArgs;
use keld_terminal::stdio::Terminal;
use tokio::signal::unix::{SignalKind, signal};
use tracing::level_filters::LevelFilter;

use crate::postgres::{self, Server};
use crate::{failure, query_process, state_directory};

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
        Server::new(arguments, engine.clone(), client.clone(), settings.clone(), address, None)?;
        query_process::supervise(listener)?;
        terminal.line(format!("Listening for PostgreSQL clients on {address}"));
        terminal.flush();
    }
    let cluster_id = tokio::select! {
        id = cluster_id(&client) => id?,
        () = &mut shutdown => return Ok(()),
    };
    let settings = RunnerSettings {
        refresh_timeout: settings.timeout(),
        state_directory: state_directory::prepare(options.state_dir.as_deref(), &cluster_id)?,
        threads: options.threads.into(),
        lookup_memory_bytes: u64::from(options.lookup_memory) << 20,
        failover_timeout: Duration::from_secs(options.failover_timeout.into()),
        suspend_after: Some(Duration::from_secs(options.suspend_after.into()))
            .filter(|it| !it.is_zero()),
    };
    Runner::new(engine, client, settings).map_err(failure)?.run(shutdown).await;
    Ok(())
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
