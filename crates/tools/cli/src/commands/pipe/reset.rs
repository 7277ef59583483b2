//! `keld pipe reset`: makes a pipe read its topics or files from the start.

use clap::Args;
use keld_env::Env;
use keld_ops::command_error::Outcome;
use keld_ops::pipes::PipeReset;
use keld_terminal::output::print_list;
use keld_terminal::stdio::Terminal;

use super::super::{Connect, OutputArgs};

#[derive(Debug, Args)]
#[command(after_help = "The pipe's output is kept, so a topic gets the same records again.\n\
                        Stop a `keld pipe run` before you reset its pipe.")]
pub(in crate::commands) struct ResetArgs {
    /// Pipe name.
    pipe: String,
    /// Delete the pipe's offsets or file positions. Without this flag, they are only shown.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: OutputArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, args: ResetArgs) -> Outcome {
    let admin = args.connect.admin(env)?;
    let reset = PipeReset::plan(&admin, &args.pipe).await?;
    if !args.execute {
        print_list(terminal, args.shown.form(), &["input", "position"], &reset.positions);
        terminal.error(
            "nothing was changed: add --execute to read the input again from its start. \
             The pipe's output is kept, so a topic gets the same records again",
        );
        return Ok(());
    }

    args.connect.confirm(terminal, &format!("reset pipe {}", args.pipe))?;
    args.shown.done(terminal, &reset.execute(&admin).await?);
    Ok(())
}
