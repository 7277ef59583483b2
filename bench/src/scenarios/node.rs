//! The startup time, idle memory and idle CPU time of an empty node.

use std::time::Duration;

use anyhow::Context;

use crate::clock::{now, pause};
use crate::metric::{IDLE_CPU, IDLE_RSS, Metrics, STARTUP};
use crate::node_properties::NodeIdentity;
use crate::page_cache;
use crate::procfs::{Memory, ThreadCounters};
use crate::scenario::{Case, Scenario};
use crate::server_process::Server;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "node",
    subjects: &[Subject::KeldFsync, Subject::Kafka],
    cases: &[Case {
        name: "empty node",
        extra_subjects: &[],
        metrics: &[STARTUP, IDLE_RSS, IDLE_CPU],
        headlines: 2,
        jit_seconds: 0,
        setup: None,
        seconds: 14.5,
        run,
    }],
    is_soak: false,
};

/// The time from the first response until the node counts as idle.
const SETTLING_SECONDS: u64 = 4;

/// The time over which the idle CPU time is measured.
const IDLE_SECONDS: u64 = 4;

fn spawn(testbed: &Testbed, subject: Subject) -> anyhow::Result<Server> {
    let identity = NodeIdentity::of_cluster(1)?.pop().context("one node was requested")?;
    let mut server = Server::prepare(identity, subject.program(), testbed.tools())?;
    server.spawn()?;
    Ok(server)
}

fn run(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    if subject.program().is_keld() {
        // RSS counts the executable's cached pages, which the kernel maps in larger blocks if they
        // were just written. An unmeasured start loads them from the disk, as after a reboot.
        page_cache::evict(&testbed.tools().keld)?;
        spawn(testbed, subject)?.first_response()?;
    }

    let mut server = spawn(testbed, subject)?;
    let startup = server.first_response()?;
    pause(Duration::from_secs(testbed.plan().seconds(SETTLING_SECONDS)));

    let pid = server.pid()?;
    let before = ThreadCounters::cpu_nanoseconds(pid)?;
    let began = now();
    pause(Duration::from_secs(testbed.plan().seconds(IDLE_SECONDS)));
    let used = Duration::from_nanos(ThreadCounters::cpu_nanoseconds(pid)?.since(&before));
    let cores = used.div_duration_f64(began.elapsed());

    let mut metrics = Metrics::new();
    STARTUP.set(&mut metrics, startup.as_secs_f64() * 1e3);
    IDLE_RSS.set(&mut metrics, Memory::of(pid)?.resident as f64 / 1e6);
    IDLE_CPU.set(&mut metrics, cores * 100.0);
    Ok(metrics)
}
