//! Measures the lag of a PostgreSQL copy while `pgbench` writes to its source without a rate limit.

use std::time::Duration;

use anyhow::Context;

use super::postgres::Postgres;
use super::sources::SourceDatabase as _;
use crate::metric::Metrics;
use crate::scenarios::pipes::{TIMEOUT, declare, node};
use crate::scenarios::support::{left, put};
use crate::server_process::{now, pause};
use crate::testbed::Testbed;

/// The number of branches, each of which has 100,000 accounts.
const SCALE: &str = "2";
const CLIENTS: &str = "4";

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Each transaction adds a row with its start time to `pgbench_history`.
const NEWEST: &str = "SELECT max(mtime) FROM pgbench_history";
const LAG: &str = "SELECT extract(epoch FROM localtimestamp - max(mtime)) FROM pgbench_history";

const CONTENT: &str = "SELECT count(*), sum(hashtext(line)) FROM (\
    SELECT t::text FROM pgbench_accounts t UNION ALL SELECT t::text FROM pgbench_branches t \
    UNION ALL SELECT t::text FROM pgbench_tellers t UNION ALL SELECT t::text FROM pgbench_history t\
    ) AS tables (line)";

/// Runs `pgbench`'s default transaction for `seconds`, and returns the transactions per second.
fn run(source: &Postgres, seconds: u64) -> anyhow::Result<f64> {
    let output = source.pgbench(&["-n", "-c", CLIENTS, "-T", &seconds.to_string()])?;
    let rate = output.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next());
    Ok(rate.with_context(|| format!("pgbench printed no rate: {output}"))?.parse()?)
}

/// Waits until `query` has the same result in `copy` as in the idle `source`.
fn await_equal(
    source: &Postgres,
    copy: &Postgres,
    query: &str,
    interval: Duration,
) -> anyhow::Result<()> {
    let expected = source.ask(query)?;
    let began = now();
    while copy.ask(query)? != expected {
        left(began, TIMEOUT).context("the copy differs from its source")?;
        pause(interval);
    }
    Ok(())
}

pub(super) fn measure(
    testbed: &mut Testbed,
    seconds: u64,
    is_ordered: bool,
) -> anyhow::Result<Metrics> {
    let node = node(testbed)?;
    let source = Postgres::start(&testbed.tools().scratch)?;
    let copy = Postgres::start(&testbed.tools().scratch)?;
    source.pgbench(&["-i", "-s", SCALE])?;
    // Creates the tables and their keys, without rows.
    copy.pgbench(&["-i", "-I", "dtp"])?;
    copy.ask("CREATE INDEX ON pgbench_history (mtime)")?;
    let plain_rate = run(&source, seconds.div_ceil(5))?;

    let mut settings = source.pipe_settings();
    settings.push(format!("source.transactions={is_ordered}"));
    declare(testbed, &node, "bank", &settings)?;
    let tables = ["accounts", "branches", "tellers", "history"];
    let topics = tables.map(|table| format!("bank.public.pgbench_{table}"));
    let mut settings = copy.settings("sink.", ["host", "port", "user", "password", "database"]);
    settings.push("sink=postgres".to_owned());
    settings.push(format!("sink.transactions={is_ordered}"));
    settings.push(format!("from={}", topics.join(",")));
    declare(testbed, &node, "copy", &settings)?;
    await_equal(&source, &copy, CONTENT, 2 * SAMPLE_INTERVAL)?;

    let (rate, mut lags, ended) = std::thread::scope(|scope| {
        let writer = scope.spawn(|| run(&source, seconds).map(|rate| (rate, now())));
        // Until the first change arrives, the newest row is older than the load.
        let began = now();
        let mut lags = Vec::new();
        while !writer.is_finished() {
            let lag: f64 = copy.ask(LAG)?.trim().parse()?;
            lags.push(lag.min(began.elapsed().as_secs_f64()));
            pause(SAMPLE_INTERVAL);
        }
        let (rate, ended) = writer.join().map_err(|_| anyhow::anyhow!("the writer panicked"))??;
        anyhow::Ok((rate, lags, ended))
    })?;

    let mut figures = Metrics::new();
    await_equal(&source, &copy, NEWEST, POLL_INTERVAL)?;
    // The other tables may be further behind than the one that was sampled.
    await_equal(&source, &copy, CONTENT, POLL_INTERVAL)?;
    put(&mut figures, "equal_s", ended.elapsed());

    lags.sort_by(f64::total_cmp);
    let highest = lags.last().context("pgbench ended at once")?;
    figures.insert("lag_max_s".to_owned(), *highest);
    figures.insert("lag_p50_s".to_owned(), lags[lags.len() / 2]);
    figures.insert("transactions_s".to_owned(), rate);
    figures.insert("plain_transactions_s".to_owned(), plain_rate);
    Ok(figures)
}
