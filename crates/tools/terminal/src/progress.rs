//! Progress reporting: a redrawn status line on a terminal, otherwise periodic log lines.

use std::sync::Arc;
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use keld_command::command_error::Failure;
use keld_command::progress_reporter::{Monitor, PhaseProgress};
use keld_command::shutdown_signal::Stop;
use keld_env::{Clock, Env, Monotonic};

use crate::stdio::Terminal;

/// The interval between redraws of the progress line when standard error is a terminal.
const DRAW_INTERVAL: Duration = Duration::from_millis(200);

/// The interval between printed progress lines when standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// A rate-limited progress reporter.
#[derive(Debug)]
pub struct Progress {
    clock: Arc<dyn Clock>,
    began: Monotonic,
    told: Monotonic,
}

impl Progress {
    /// Creates a progress reporter, whose elapsed time starts now.
    pub fn new(clock: &Arc<dyn Clock>) -> Self {
        let began = clock.monotonic();
        Self { clock: Arc::clone(clock), began, told: began }
    }

    /// Returns the time since this progress reporter was created.
    pub fn elapsed(&self) -> Duration {
        self.clock.monotonic() - self.began
    }

    /// Shows the progress message that `text` builds from the elapsed time, unless the previous
    /// message was shown too recently.
    pub fn tell(&mut self, terminal: &mut Terminal, text: impl FnOnce(Duration) -> String) {
        let now = self.clock.monotonic();
        let interval = if terminal.is_watched { DRAW_INTERVAL } else { LINE_INTERVAL };
        if now - self.told < interval {
            return;
        }
        self.told = now;
        let text = text(now - self.began);
        if terminal.is_watched {
            terminal.status(&text);
        } else {
            terminal.error(text);
        }
    }
}

/// Shows an operation's progress and notes on standard error, and stops it on Ctrl-C.
#[derive(Debug)]
pub struct TerminalMonitor<'a> {
    terminal: &'a mut Terminal,
    env: &'a Env,
    progress: Progress,
}

impl<'a> TerminalMonitor<'a> {
    /// Creates a monitor that shows a command's progress in a status line on `terminal`. Once the
    /// monitor is no longer used, the next write to `terminal` erases that line.
    pub fn new(terminal: &'a mut Terminal, env: &'a Env) -> Self {
        Self { terminal, env, progress: Progress::new(&env.clock) }
    }
}

impl Monitor for TerminalMonitor<'_> {
    fn start_phase(&mut self) {
        self.terminal.clear_status();
        self.progress = Progress::new(&self.env.clock);
    }

    fn progress(&mut self, PhaseProgress { label, done, total, bytes }: PhaseProgress<'_>) {
        self.progress.tell(self.terminal, |elapsed| {
            let rate = bytes.map(|bytes| format!(", {}", rate(bytes, elapsed)));
            format!("{label}: {}{}", part(done, total, elapsed), rate.unwrap_or_default())
        });
    }

    fn note(&mut self, text: &str) {
        self.terminal.error(text);
    }

    fn stop_handle(&mut self) -> Result<Stop, Failure> {
        Ok(Stop::on_signals(self.env)?)
    }
}

/// Formats a throughput in bytes per second.
pub fn rate(bytes: u64, elapsed: Duration) -> String {
    let a_second = (bytes as f64 / elapsed.as_secs_f64().max(0.001)) as u64;
    format!("{}/s", HumanBytes(a_second))
}

/// Formats the percentage done and the estimated time remaining.
pub fn part(done: u64, all: u64, elapsed: Duration) -> String {
    let percent = u128::from(done) * 100 / u128::from(all.max(1));
    let left = u128::from(all.saturating_sub(done)) * elapsed.as_millis();
    let left = left.checked_div(u128::from(done)).and_then(|ms| u64::try_from(ms).ok());
    match left.map(Duration::from_millis) {
        Some(left) if left > Duration::from_secs(1) => {
            format!("{percent} %, about {} left", HumanDuration(left))
        }
        _ => format!("{percent} %"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_and_rates_are_formatted() {
        let seconds = Duration::from_secs;
        assert_eq!(part(25, 100, seconds(10)), "25 %, about 30 seconds left");
        assert_eq!(part(0, 100, seconds(10)), "0 %");
        assert_eq!(part(100, 100, seconds(10)), "100 %");
        assert_eq!(part(0, 0, seconds(0)), "0 %");
        assert_eq!(rate(10 << 20, seconds(2)), "5.00 MiB/s");
    }
}
