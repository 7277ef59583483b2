//! The console of a node with many topics.

use std::net::{Ipv4Addr, SocketAddr};

use keld_env::os::free_port;

use crate::arena::{Arena, run_client};
use crate::metric::Figures;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server::Server;
use crate::subject::Subject;

/// The console.
pub(crate) const CONSOLE: Scenario = Scenario {
    id: "console",
    title: "The console with 10,000 topics",
    about: "A node with 10,000 topics of four partitions and 1,000 groups; Apache Kafka has no console, so there is nothing to compare with. \
            Each page is opened three times by the calls that it makes, and its longest time until there is something to use counts; \
            what a page fills in afterwards is not waited for. The table has the slowest of nine pages and the largest answers.",
    cases,
};

const METRICS: &[&str] =
    &["page_ms", "overview_ms", "topics_ms", "sizes_ms", "readers_ms", "groups_ms", "page_kb"];

fn cases(plan: Plan) -> Vec<Case> {
    let topics = plan.amount(10_000);
    let comparison = Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka };
    let run = move |arena: &mut Arena, subject| look(arena, subject, topics);
    vec![
        case("10,000 topics", false, &[comparison], METRICS, run)
            .only(Subject::KeldReplicated)
            .limit("page_ms", 500.0)
            .rounds_at_most(2)
            .takes(60)
            .with_own_servers()
            .memory(256 << 20),
    ]
}

fn look(arena: &mut Arena, subject: Subject, topics: u64) -> anyhow::Result<Figures> {
    arena.release_memory();
    let http = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?)).to_string();
    let options = [("keld.http.listeners", &*http)];
    let mut server = Server::start(subject.program(), arena.tools(), &options)?;
    let mut client = arena.tools().own("console")?;
    client.args([&*server.address().to_string(), &http, "--topics", &topics.to_string()]);
    let figures = run_client(client)?;
    server.kill()?;
    Ok(figures)
}
