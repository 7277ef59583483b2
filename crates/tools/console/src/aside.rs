//! Threads of one search. Once it proves long, they run only when nothing else on the machine wants to.
//!
//! A thread cannot get its priority back, so each search has new ones, and a short one is never slowed.

use keld_env::Env;
use keld_env::os::{OsRuntime, run_when_idle};

/// See the module's documentation. The threads end when it is dropped.
#[derive(Debug)]
pub(crate) struct Aside {
    runtime: Option<OsRuntime>,
    /// Where their end is waited for, which may take a while on a busy machine.
    home: Env,
}

impl Aside {
    /// Starts them, and gives an environment whose work is done there.
    pub(crate) fn start(home: &Env) -> std::io::Result<(Self, Env)> {
        let runtime = OsRuntime::start(1, 1)?;
        let env = Env { spawn: runtime.spawn(), ..home.clone() };
        Ok((Self { runtime: Some(runtime), home: home.clone() }, env))
    }

    /// Has both threads give way from now on; for a task on them, with their environment.
    pub(crate) async fn give_way(env: &Env) {
        env.block("give way", run_when_idle).await;
        run_when_idle();
    }
}

impl Drop for Aside {
    fn drop(&mut self) {
        let runtime = self.runtime.take();
        drop(self.home.spawn.blocking("end a search", Box::new(move || drop(runtime))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `SCHED_IDLE`.
    const IDLE: i32 = 5;

    /// The 41st field of the thread's status.
    fn policy() -> i32 {
        let status = std::fs::read_to_string("/proc/thread-self/stat").expect("a status");
        let mut fields = status.rsplit_once(") ").expect("a name").1.split(' ');
        fields.nth(38).expect("a policy").parse().expect("a number")
    }

    #[test]
    fn the_threads_of_a_search_give_way_and_no_others() {
        let home = OsRuntime::start(1, 1).expect("threads");
        let (aside, env) = Aside::start(&home.env()).expect("threads");
        let policies = aside.runtime.as_ref().expect("it runs").block_on(async move {
            Aside::give_way(&env).await;
            [Some(policy()), env.block("policy", policy).await]
        });
        assert_eq!(policies, Some([Some(IDLE); 2]));
        let (told, spare) = std::sync::mpsc::channel();
        home.env().spawn.spare("policy", Box::new(move || told.send(policy()).expect("heard")));
        assert_eq!(spare.recv(), Ok(IDLE));
        assert_ne!(home.block_on(async { policy() }), Some(IDLE));
    }
}
