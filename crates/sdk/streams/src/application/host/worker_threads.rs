//! The processing threads of an application with a host.
//!
//! A runtime with an I/O driver holds four descriptors. These have only timers, and their sockets
//! are registered with the host's thread, which wakes the task that uses them.

use keld_env::{Address, BoxFuture, Datagrams, Env, Listener, Network, Spawn, Stream, Wakeup};
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

thread_local! {
    /// This thread's index, if it is a processing thread.
    static WORKER: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Dropping it stops the threads and cancels their tasks.
#[derive(Debug)]
pub(in crate::application) struct WorkerThreads {
    env: Env,
    stop: watch::Sender<bool>,
    threads: Vec<JoinHandle<()>>,
}

/// Runs tasks on the processing threads, and blocking work on the host's pools.
#[derive(Debug)]
struct WorkerSpawn {
    workers: Vec<Handle>,
    host: Arc<dyn Spawn>,
}

/// Opens sockets on the thread of the host, whose environment this is.
#[derive(Debug)]
struct HostNetwork(Env);

impl WorkerThreads {
    pub(super) fn start(host: &Env, count: usize) -> io::Result<Self> {
        let (stop, stopped) = watch::channel(false);
        let mut workers = Vec::new();
        let mut threads = Vec::new();
        for index in 0..count {
            let runtime = Builder::new_current_thread().enable_time().build()?;
            workers.push(runtime.handle().clone());

            let mut stopped = stopped.clone();
            let run = move || {
                WORKER.set(Some(index));
                // An error means that the sender is gone, which also stops the thread.
                runtime.block_on(async { stopped.wait_for(|stop| *stop).await.map(drop).ok() });
            };
            threads.push(thread::Builder::new().name(format!("keld-worker-{index}")).spawn(run)?);
        }

        let env = Env {
            network: Arc::new(HostNetwork(host.clone())),
            spawn: Arc::new(WorkerSpawn { workers, host: Arc::clone(&host.spawn) }),
            ..host.clone()
        };
        Ok(Self { env, stop, threads })
    }

    pub(in crate::application) fn env(&self) -> Env {
        self.env.clone()
    }
}

impl Drop for WorkerThreads {
    fn drop(&mut self) {
        self.stop.send_replace(true);
        for thread in self.threads.drain(..) {
            // The panic hook has already reported a thread that panicked outside a task.
            thread.join().ok();
        }
    }
}

impl Spawn for WorkerSpawn {
    fn workers(&self) -> usize {
        self.workers.len()
    }

    fn worker(&self) -> Option<usize> {
        WORKER.get()
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<()>) {
        self.spawn_on(WORKER.get().unwrap_or(0), name, task);
    }

    fn spawn_on(&self, worker: usize, _name: &'static str, task: BoxFuture<()>) {
        if let Some(handle) = self.workers.get(worker % self.workers.len().max(1)) {
            handle.spawn(task);
        }
    }

    fn blocking(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) -> BoxFuture<()> {
        self.host.blocking(name, work)
    }

    fn urgent(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.host.urgent(name, work);
    }

    fn pause(&self, duration: Duration) {
        self.host.pause(duration);
    }

    fn bell(&self) -> Arc<dyn Wakeup> {
        self.host.bell()
    }
}

impl HostNetwork {
    fn open<T: Send + 'static>(
        &self,
        opening: BoxFuture<io::Result<T>>,
    ) -> BoxFuture<io::Result<T>> {
        let (mut sender, opened) = oneshot::channel();
        let task = async move {
            let result = tokio::select! {
                biased;
                // The caller has timed out.
                () = sender.closed() => return,
                result = opening => result,
            };
            sender.send(result).ok();
        };

        self.0.spawn.spawn_on(0, "streams connect", Box::pin(task));
        Box::pin(async move { opened.await.map_err(io::Error::other)? })
    }
}

impl Network for HostNetwork {
    /// A listener registers with the thread that polls it, which has no I/O driver.
    fn listen(&self, address: Address, _backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        let error = format!("cannot listen on {address}: the application has a `host`");
        Box::pin(async move { Err(io::Error::new(io::ErrorKind::Unsupported, error)) })
    }

    fn avoid_last_address(&self, address: &Address) {
        self.0.network.avoid_last_address(address);
    }

    fn connect(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        self.open(self.0.network.connect(address))
    }

    fn datagrams(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Datagrams>>> {
        self.open(self.0.network.datagrams(address))
    }
}
