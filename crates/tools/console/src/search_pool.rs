//! The threads of one record search. A long search drops to idle scheduling priority.
//!
//! A thread cannot regain its priority, so each search gets new threads and short searches are
//! never slowed.

use keld_env::Env;
use keld_env::os::{OsRuntime, run_when_idle};

use crate::runtime::start_worker;

/// The threads that run one record search: a worker thread and a blocking thread. They are stopped
/// on drop.
#[derive(Debug)]
pub(crate) struct SearchPool {
    runtime: Option<OsRuntime>,
    /// The web console's own runtime environment. A finished search's threads are joined there,
    /// because joining can be slow on a busy machine.
    home: Env,
}

impl SearchPool {
    /// Starts the threads for one record search, and returns them with an `Env` that spawns tasks
    /// on them.
    pub(crate) fn start(home: &Env) -> std::io::Result<(Self, Env)> {
        let runtime = start_worker(1)?;
        let env = Env { spawn: runtime.spawn(), ..home.clone() };
        Ok((Self { runtime: Some(runtime), home: home.clone() }, env))
    }

    /// Lowers a search's worker thread and blocking thread to idle CPU priority. Call it from a
    /// task on that worker, with the search's `env`.
    pub(crate) async fn lower_priority(env: &Env) {
        env.block("lower priority", run_when_idle).await;
        run_when_idle();
    }
}

impl Drop for SearchPool {
    fn drop(&mut self) {
        let runtime = self.runtime.take();
        drop(self.home.spawn.blocking("stop search threads", Box::new(move || drop(runtime))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of Linux's `SCHED_IDLE` scheduling policy.
    const IDLE: i32 = 5;

    /// The thread's scheduling policy: field 41 of its `stat` file.
    fn policy() -> i32 {
        let status = std::fs::read_to_string("/proc/thread-self/stat").expect("a status");
        let mut fields = status.rsplit_once(") ").expect("a name").1.split(' ');
        fields.nth(38).expect("a policy").parse().expect("a number")
    }

    #[test]
    fn only_search_threads_drop_to_idle_priority() {
        let home = OsRuntime::start(1, 1).expect("threads");
        let (pool, env) = SearchPool::start(&home.env()).expect("threads");
        let policies = pool.runtime.as_ref().expect("it runs").block_on(async move {
            SearchPool::lower_priority(&env).await;
            [Some(policy()), env.block("policy", policy).await]
        });
        assert_eq!(policies, Some([Some(IDLE); 2]));
        let (sender, spare) = std::sync::mpsc::channel();
        home.env().spawn.spare("policy", Box::new(move || sender.send(policy()).expect("sent")));
        assert_eq!(spare.recv(), Ok(IDLE));
        assert_ne!(home.block_on(async { policy() }), Some(IDLE));
    }
}
