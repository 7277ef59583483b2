//! Web console: page load times with many topics, search speed and memory overhead.

mod search;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use keld_env::os::free_port;

use crate::console_page_load::BrowserSession;
use crate::metric::Metrics;
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};
use crate::topic_admin::Admin;

/// The web console scenario.
pub(crate) const SCENARIO: Scenario = Scenario { id: "console", title: "Web console", cases };

const METRICS: &[&str] =
    &["page_ms", "overview_ms", "topics_ms", "sizes_ms", "readers_ms", "groups_ms", "page_kb"];

const SEARCH: &[&str] =
    &["mb_s", "first_hit_ms", "quiet_p99_ms", "quiet_spread", "beside_p99_ms", "p99_ratio"];

const SUBJECT: Subject = Subject::KeldFsync;

fn cases(plan: Plan) -> Vec<Case> {
    let pair = [Comparison { ours: SUBJECT, theirs: Subject::Kafka }];
    let many = |name: &str, topics: u64, partitions: u32| {
        let topics = plan.amount(topics);
        case(name, false, &pair, METRICS, move |testbed, _| look(testbed, topics, partitions))
    };
    let bytes = plan.amount(10_000_000_000);
    let cases = [
        many("10,000 topics", 10_000, 4).limit("page_ms", 500.0).rounds_at_most(2),
        many("100,000 topics", 100_000, 1).rounds_at_most(1),
        case("search through 10 GB", false, &pair, SEARCH, move |testbed, _| {
            search::run(testbed, bytes)
        })
        .limit("mb_s", 1000.0)
        .limit("first_hit_ms", 500.0)
        .limit("p99_ratio", 1.1)
        .rounds_at_most(3),
        case("memory", false, &pair, &["open_rss_mb", "closed_rss_mb"], |testbed, _| {
            memory(testbed)
        })
        .limit("open_rss_mb", 10.0)
        .rounds_at_most(2),
    ];
    cases.map(|case| case.only(SUBJECT).takes(60).with_own_servers().memory(256 << 20)).into()
}

/// Starts a node and returns it with its HTTP address.
fn node(testbed: &mut Testbed, has_console: bool) -> anyhow::Result<(Server, SocketAddr)> {
    let http = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()?));
    let (listeners, enable) = (http.to_string(), has_console.to_string());
    let options = [("keld.http.listeners", &*listeners), ("keld.console.enable", &enable)];
    Ok((Server::start(SUBJECT.program(), testbed.tools(), &options)?, http))
}

fn look(testbed: &mut Testbed, topics: u64, partitions: u32) -> anyhow::Result<Metrics> {
    let (mut server, http) = node(testbed, true)?;
    let mut client = testbed.tools().own("console")?;
    client.args([server.address().to_string(), http.to_string()]);
    client.args(["--topics", &topics.to_string(), "--partitions", &partitions.to_string()]);
    let figures = run_client(client)?;
    server.kill()?;
    Ok(figures)
}

fn memory(testbed: &mut Testbed) -> anyhow::Result<Metrics> {
    let ((without, _), (with, http)) = (node(testbed, false)?, node(testbed, true)?);
    for server in [&without, &with] {
        let mut admin = Admin::connect(server.address())?;
        (0..20).try_for_each(|number| admin.create_topic(&format!("topic-{number}"), 4, 1, &[]))?;
    }
    let megabytes = |server: &Server| anyhow::Ok(server.footprint()?.memory.resident as f64 / 1e6);
    pause(Duration::from_secs(3));
    let (off, closed) = (megabytes(&without)?, megabytes(&with)?);
    let mut visitor = BrowserSession::enter(http)?;
    for _ in 0..15 {
        visitor.look("health")?;
        visitor.look("usage?over=0&sort=-records&limit=6")?;
        pause(Duration::from_secs(1));
    }
    let figures = [("closed_rss_mb", closed - off), ("open_rss_mb", megabytes(&with)? - closed)];
    Ok(figures.map(|(name, value)| (name.to_owned(), value)).into())
}
