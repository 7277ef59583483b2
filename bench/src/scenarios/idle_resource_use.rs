//! The resource use of an idle node.

use std::time::Duration;

use super::startup::{create, rest};
use super::support::BATCH;
use crate::metric::Metrics;
use crate::raw_driver::{Client, NewTopic, Replicas, names};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::Subject;
use crate::testbed::{Testbed, run_client};

/// The idle memory and CPU scenario.
pub(crate) const SCENARIO: Scenario = Scenario { id: "idle", title: "Idle memory and CPU", cases };

const METRICS: &[&str] = &["rss_mb", "peak_rss_mb", "cpu_percent", "threads", "descriptors"];

const SAME_DURABILITY: [Comparison; 1] =
    [Comparison { ours: Subject::KeldReplicated, theirs: Subject::Kafka }];

/// How long to wait before measuring an idle server, so that JIT compilation and the background
/// work of partition creation can finish.
const SETTLE: Duration = Duration::from_secs(3);

fn cases(plan: Plan) -> Vec<Case> {
    let many = if plan.quick { 2 } else { 10 };
    let records = plan.amount(1_000_000);
    let mut cases = vec![
        case("empty", false, &SAME_DURABILITY, METRICS, |testbed, subject| {
            idle(testbed, subject, |_, _| Ok(()))
        })
        .limit("rss_mb", 30.0)
        .limit("cpu_percent", 0.5)
        .takes(18)
        .memory(64 << 20),
    ];
    for (topics, limit) in [(1, 60.0), (many, 200.0)] {
        let run = move |testbed: &mut Testbed, subject: Subject| {
            idle(testbed, subject, |_, server| create(server, subject, &names("many-", topics)))
        };
        cases.push(
            case(format!("{topics},000 partitions"), false, &SAME_DURABILITY, METRICS, run)
                .limit("rss_mb", limit)
                .limit("cpu_percent", 0.5)
                .takes(if topics == 1 { 18 } else { 45 })
                .memory(64 << 20),
        );
    }
    let run = move |testbed: &mut Testbed, subject: Subject| {
        idle(testbed, subject, |_, server| create(server, subject, &names("many-", 2 * many)))
    };
    cases.push(
        case(format!("{},000 partitions", 2 * many), false, &SAME_DURABILITY, METRICS, run)
            .only(Subject::KeldReplicated)
            .headline()
            .limit("rss_mb", 160.0)
            .limit("cpu_percent", 0.5)
            .takes(20)
            .memory(64 << 20),
    );
    let run = move |testbed: &mut Testbed, subject: Subject| {
        idle(testbed, subject, |testbed, server| produce(testbed, server, subject, records))
    };
    cases.push(
        case("after 1 GB of 63 KiB batches", false, &SAME_DURABILITY, METRICS, run)
            .limit("rss_mb", 150.0)
            .takes(20)
            .limit("cpu_percent", 0.5)
            .memory(records * 1024),
    );
    cases.into_iter().map(|case| case.half_the_rounds(plan).with_own_servers()).collect()
}

/// Starts a server, prepares it with the callback `first`, and then measures its resource use while
/// it is idle.
fn idle(
    testbed: &mut Testbed,
    subject: Subject,
    first: impl Fn(&Testbed, &Server) -> anyhow::Result<()>,
) -> anyhow::Result<Metrics> {
    let mut server = Server::start(subject.program(), testbed.tools(), &[])?;
    first(testbed, &server)?;
    pause(SETTLE);
    rest(&|| server.cpu())?;
    let (before, began) = (server.cpu()?, now());
    pause(Duration::from_secs(testbed.plan().seconds(10)));
    let used = server.cpu()? - before;
    let mut figures = Metrics::new();
    figures.insert("cpu_percent".to_owned(), used.total() / began.elapsed().as_secs_f64() * 100.0);
    crate::testbed::describe(server.footprint()?, used, &mut figures);
    server.kill()?;
    Ok(figures)
}

fn produce(
    testbed: &Testbed,
    server: &Server,
    subject: Subject,
    records: u64,
) -> anyhow::Result<()> {
    let own = |text: &str| text.to_owned();
    let configs =
        subject.topic_options().iter().map(|(key, value)| (own(key), own(value))).collect();
    let mut client = Client::connect(server.address())?;
    client
        .create_topics(&[NewTopic {
            name: own("produce"),
            partitions: 1,
            replicas: Replicas::Count(1),
            configs,
        }])?
        .none()?;
    client.wait_for_leaders(&[own("produce")], Duration::from_mins(1))?;
    client.wait_until_served("produce", 1, Duration::from_mins(1))?;
    let mut fill = testbed.tools().raw("produce", server.address(), "produce")?;
    fill.args(["--requests", &records.div_ceil(BATCH).to_string()]);
    fill.args(["--records", &BATCH.to_string(), "--depth", "5"]);
    run_client(fill).map(drop)
}
