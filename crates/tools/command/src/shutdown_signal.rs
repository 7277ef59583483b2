//! Graceful shutdown on Ctrl-C, SIGTERM or SIGHUP.
//!
//! Supervisors and wrappers often signal a process twice within milliseconds, once directly and
//! once through its process group. That counts as one request for a clean shutdown. Only a later
//! signal forces an exit.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use keld_env::os::platform::is_hangup_ignored;
use keld_env::{Clock, Env, Monotonic};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

/// Stop signals that arrive within this period after the first one count as duplicates, and do not
/// force an exit.
const GRACE: Duration = Duration::from_secs(1);

/// Handlers for the signals that stop a process.
#[derive(Debug)]
pub struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    /// The SIGHUP handler. `None` if SIGHUP is ignored, as under `nohup`.
    hangup: Option<Signal>,
}

impl StopSignals {
    /// Installs handlers for the signals that stop a process. From then on those signals no longer
    /// terminate it.
    pub fn catch() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: if is_hangup_ignored() { None } else { Some(signal(SignalKind::hangup())?) },
        })
    }

    fn poll_received(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // Poll all of them, so that each registers the waker.
        let mut has_come = false;
        for signal in [&mut self.terminate, &mut self.interrupt].into_iter().chain(&mut self.hangup)
        {
            has_come |= signal.poll_recv(context).is_ready();
        }
        if has_come { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Completes when the process receives any of the signals that ask it to stop, such as SIGINT
    /// or SIGTERM.
    pub async fn received(&mut self) {
        poll_fn(|context| self.poll_received(context)).await;
    }

    /// Completes when a second stop signal arrives after the `GRACE` period. Call it after the
    /// first signal.
    pub async fn insisted(&mut self, clock: &dyn Clock) {
        insisted(clock, |context| self.poll_received(context)).await;
    }
}

async fn insisted(clock: &dyn Clock, mut signal: impl FnMut(&mut Context<'_>) -> Poll<()>) {
    clock.sleep_until(clock.monotonic() + GRACE).await;
    // Drain the signals received during the grace period.
    while poll_fn(&mut signal).now_or_never().is_some() {}
    poll_fn(signal).await;
}

/// The receiving side of a request to stop a command.
#[derive(Clone, Debug)]
pub struct Stop(watch::Receiver<Option<Monotonic>>);

/// The sending side of a request to stop a command.
#[derive(Debug)]
pub struct Stopper(watch::Sender<Option<Monotonic>>);

impl Stopper {
    /// Asks the command to end.
    pub fn stop(&self, env: &Env) {
        self.0.send_replace(Some(env.clock.monotonic()));
    }
}

impl Stop {
    /// Creates a `Stop` and the `Stopper` that triggers it manually. Dropping the `Stopper` does
    /// not stop the command.
    pub fn manual() -> (Stopper, Self) {
        let (requested, stop) = watch::channel(None);
        (Stopper(requested), Self(stop))
    }

    /// Installs signal handlers, and returns a `Stop` that is triggered by the first stop signal. A
    /// second signal that arrives more than [`GRACE`] later exits the process.
    pub fn on_signals(env: &Env) -> io::Result<Self> {
        let mut signals = StopSignals::catch()?;
        let (requested, stop) = watch::channel(None);
        let clock = env.clock.clone();
        let task = async move {
            signals.received().await;
            requested.send_replace(Some(clock.monotonic()));
            signals.insisted(&*clock).await;
            // As if the signal had not been caught.
            std::process::exit(130);
        };
        env.spawn.spawn("stop signals", Box::pin(task));
        Ok(Self(stop))
    }

    /// Completes when a stop is requested.
    pub async fn requested(&mut self) {
        if self.0.wait_for(Option::is_some).await.is_err() {
            // The sender was dropped, so no stop request can arrive.
            std::future::pending::<()>().await;
        }
    }

    /// Completes once the duration `patience` has passed since a stop was requested.
    pub async fn overdue(&mut self, clock: &dyn Clock, patience: Duration) {
        self.requested().await;
        let since = self.0.borrow().unwrap_or_else(|| clock.monotonic());
        clock.sleep_until(since + patience).await;
    }
}

#[cfg(test)]
mod tests {
    use keld_env::sim::Simulation;
    use tokio::sync::mpsc;

    use super::*;

    #[test]
    fn only_a_signal_after_the_grace_period_forces_shutdown() {
        let mut simulation = Simulation::new(1);
        let process = simulation.process("signalled");
        let env = process.env().clone();
        let waited = simulation.run(&process, async move {
            let (signals, mut received) = mpsc::unbounded_channel();
            let clock = env.clock.clone();
            let began = clock.monotonic();
            let sender = async move {
                for ms in [1, 5, 990, 3000] {
                    clock.sleep_until(began + Duration::from_millis(ms)).await;
                    signals.send(()).expect("received");
                }
            };
            env.spawn.spawn("sender", Box::pin(sender));
            insisted(&*env.clock, |context| received.poll_recv(context).map(drop)).await;
            env.clock.monotonic() - began
        });
        assert!(waited.expect("ends") >= Duration::from_secs(3), "{waited:?}");
    }
}
