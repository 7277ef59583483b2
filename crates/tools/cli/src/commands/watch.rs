//! `--watch`: repeats a command until it is interrupted.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use keld_env::{Clock, Env};

use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shutdown_signal::Stop;
use keld_ops::time_spec;
use keld_terminal::stdio::Terminal;

#[derive(Debug, Args)]
pub(super) struct Watch {
    /// Refresh every SECONDS (default: 2) until Ctrl-C.
    #[arg(
        short,
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        default_missing_value = "2",
        require_equals = true,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    watch: Option<u64>,
}

/// The refresh loop of a command. Without `--watch` it runs once.
pub(super) struct RefreshLoop {
    again: Option<(Duration, Stop)>,
    clock: Arc<dyn Clock>,
}

impl Watch {
    /// Starts the refresh loop of `--watch`, and prints the header of the first run.
    pub(super) fn start(&self, terminal: &mut Terminal, env: &Env) -> Result<RefreshLoop, Failure> {
        let seconds = self.watch.map(Duration::from_secs);
        let again = seconds.map(|every| Ok((every, Stop::on_signals(env)?)));
        let again = again.transpose().map_err(|error: io::Error| Failure::from(error))?;
        let watching = RefreshLoop { again, clock: Arc::clone(&env.clock) };
        watching.head(terminal);
        Ok(watching)
    }
}

impl RefreshLoop {
    fn head(&self, terminal: &mut Terminal) {
        let Some((every, _)) = &self.again else { return };
        let wall_ms = self.clock.wall_ms();
        let time = time_spec::shown(wall_ms, &time_spec::now(wall_ms));
        terminal.clear_screen();
        terminal.line(format!("{time}, every {} s", every.as_secs()));
    }

    /// Ends one run of a command, whose result is `answer`. Returns the command's final outcome, or
    /// `None` when it is time for `--watch` to run it again.
    pub(super) async fn end(
        &mut self,
        terminal: &mut Terminal,
        answer: Outcome,
    ) -> Option<Outcome> {
        let Some((every, stop)) = &mut self.again else { return Some(answer) };
        match answer {
            Ok(()) | Err(Failure::Silent) => {}
            // The cluster may be reachable again at the next refresh.
            Err(failure) => terminal.error(failure.message()),
        }
        terminal.flush();
        if terminal.is_closed {
            return Some(Ok(()));
        }
        let next = self.clock.monotonic() + *every;
        tokio::select! {
            biased;
            () = stop.requested() => return Some(Ok(())),
            () = self.clock.sleep_until(next) => {}
        }
        self.head(terminal);
        None
    }
}
