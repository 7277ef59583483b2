//! `keld cluster rollback-check`: lists what to undo before a rollback.

use clap::Args;
use keld_env::Env;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::rollback::{self, Release};
use keld_terminal::output::{OutputFormat, print_list};
use keld_terminal::stdio::Terminal;

use crate::commands::{Connect, OutputArgs};

#[derive(Debug, Args)]
pub(in crate::commands) struct RollbackArgs {
    /// The older release: 0.4 or 0.3.
    #[arg(long, value_name = "RELEASE")]
    to: Release,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, arguments: RollbackArgs) -> Outcome {
    let RollbackArgs { to, connect, shown } = arguments;
    let report = rollback::check(&connect.admin(env)?, to).await?;

    if shown.form() == OutputFormat::Json {
        terminal.report(&report);
    } else {
        if report.ready {
            terminal.line(format!("nothing to undo for release {to}; stop each node cleanly"));
        } else {
            print_list(terminal, shown.form(), &["resource", "what", "do"], &report.obstacles);
        }
        report.unchecked.iter().for_each(|text| terminal.line(format!("not checked: {text}")));
    }
    if report.ready { Ok(()) } else { Err(Failure::Silent) }
}
