//! `keld dashboard`: manages the dashboards that the console shows.

use clap::{Args, Subcommand};
use keld_env::Env;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::dashboards::{self, TEXT_BYTES_MAX};
use keld_ops::input_files::bounded_text;
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::stdio::Terminal;

use super::{Connect, OutputArgs};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld dashboard create sales sales.sql
  keld dashboard get sales                # its text, for a file of `keld apply`

A dashboard is a SQL script with a heading above each query:
  -- panel number: Orders                 (or line, bar, table)
  SELECT count(*) FROM orders;";

#[derive(Debug, Args)]
#[command(mut_args(|option| option.global(true)))]
pub(super) struct Dashboard {
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List the dashboards.
    List,
    /// Print a dashboard's text.
    Get {
        /// Dashboard name.
        name: String,
    },
    /// Store a dashboard.
    Create {
        /// Dashboard name.
        name: String,
        /// SQL script, or - for standard input.
        file: String,
        /// Overwrite a dashboard with that name.
        #[arg(long)]
        replace: bool,
    },
    /// Delete a dashboard.
    Delete {
        /// Dashboard name.
        name: String,
    },
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, dashboard: Dashboard) -> Outcome {
    let Dashboard { connect, shown, verb } = dashboard;
    let admin = &connect.admin(env)?;
    match verb {
        Verb::List => {
            let listed = dashboards::list(admin).await?;
            print_list(terminal, shown.form(), &["name", "panels", "problem"], &listed);
        }
        Verb::Get { name } => {
            let dashboard = dashboards::get(admin, &name).await?;
            match shown.form() {
                OutputFormat::Json => terminal.report(&dashboard),
                OutputFormat::Table => dashboard.text.lines().for_each(|line| terminal.line(line)),
            }
        }
        Verb::Create { name, file, replace } => {
            let text = read(terminal, &file)?;
            dashboards::create(admin, &name, &text, replace).await?;
            shown.done(terminal, &format!("saved dashboard {name}"));
        }
        Verb::Delete { name } => {
            connect.confirm(terminal, &format!("delete dashboard {name}"))?;
            dashboards::delete(admin, &name).await?;
            shown.done(terminal, &format!("deleted dashboard {name}"));
        }
    }
    Ok(())
}

fn read(terminal: &mut Terminal, file: &str) -> Result<String, Failure> {
    if file == "-"
        && let Some(input) = terminal.take_input()
    {
        return bounded_text(input, "standard input", TEXT_BYTES_MAX);
    }
    keld_ops::input_files::text(file)
}
