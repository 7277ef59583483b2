//! The arguments of `keld get`, which the `keld-sql` executable parses again.

use clap::Args;
use keld_client::Client;
use keld_command::command_error::Failure;
use keld_env::Env;

use crate::connection_arguments::Connect;
use crate::output::OutputFormat;

/// The arguments of `keld get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// Materialized view, or topic with keys.
    pub topic: String,
    /// Record key. For keys such as ["eu"] or {"id":17}, the value alone is enough.
    #[arg(allow_negative_numbers = true)]
    pub key: String,
    /// SQL server whose index to use, such as http://127.0.0.1:5433 [default: read the topic].
    #[arg(long, value_name = "URL", env = "KELD_SQL_SERVER")]
    pub server: Option<String>,
    /// Output format; json adds the row's position, and the time as of which it is current.
    #[arg(short, long, value_enum, default_value_t)]
    output: OutputFormat,
    /// Same as `-o json`.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connect: Connect,
}

impl GetArgs {
    /// The selected output format.
    pub fn format(&self) -> OutputFormat {
        if self.json { OutputFormat::Json } else { self.output }
    }

    /// Creates a client of the selected cluster. It connects on first use.
    pub fn client(&self, env: &Env) -> Result<Client, Failure> {
        self.connect.client(env, &self.connect.settings()?)
    }
}
