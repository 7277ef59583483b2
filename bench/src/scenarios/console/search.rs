//! Measures a search of a large topic and its effect on producer latency.

use std::fs::{self, File};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};

use super::super::support::{BATCH, BackgroundClient};
use crate::console_page_load::BrowserSession;
use crate::metric::Metrics;
use crate::server_process::{Server, now};
use crate::testbed::{Testbed, run_client};
use crate::topic_admin::Admin;

const SEARCHED: &str = "searched";
const WRITTEN: &str = "written";
const NEEDLE: &str = "needle-in-the-hay";

/// The number of time windows in which producer latency is measured, with and without a console
/// search running. The median of the windows' p99 latencies is reported, because a single disk
/// stall would distort any one window.
const WINDOWS: usize = 21;

/// The bytes of topic data between two records that match the search, and from the last match to
/// the end of the topic.
const MATCH_INTERVAL_BYTES: u64 = 100_000_000;

pub(super) fn run(testbed: &mut Testbed, bytes: u64) -> anyhow::Result<Metrics> {
    let (server, http) = super::node(testbed, true)?;
    let hits = bytes / MATCH_INTERVAL_BYTES;
    fill(testbed, &server, hits)?;
    let visitor = BrowserSession::enter(http)?;
    let (mut quiet, mut beside) = (Vec::new(), Vec::new());
    let (mut searches, mut searching, mut first_hit) = (0, Duration::ZERO, Duration::ZERO);
    // Warm the page cache, which may have lost pages while the topic was written.
    (0..2).try_for_each(|_| visitor.search(SEARCHED, NEEDLE, |_| ()))?;
    for is_searched in [true, false].repeat(WINDOWS) {
        let mut producer = testbed.tools().raw("produce", server.address(), WRITTEN)?;
        producer.args(["--rate", "1000", "--seconds", "2", "--depth", "5", "--acks", "-1"]);
        let mut producer = BackgroundClient::start(producer)?;
        while is_searched && producer.is_running()? {
            let (began, mut found) = (now(), 0);
            visitor.search(SEARCHED, NEEDLE, |told| {
                if found == 0 {
                    first_hit = first_hit.max(began.elapsed());
                }
                found += told["records"].as_array().map_or(0, Vec::len) as u64;
            })?;
            ensure!(found == hits, "{found} of {hits} were found");
            searches += 1;
            searching += began.elapsed();
        }
        let p99 = *producer.finish()?.get("p99_ms").context("no p99")?;
        if is_searched { beside.push(p99) } else { quiet.push(p99) }
    }
    let [quiet, beside] = [quiet, beside].map(|mut all| {
        all.sort_by(f64::total_cmp);
        all
    });
    let (least, most) = (quiet[WINDOWS / 4], quiet[WINDOWS * 3 / 4]);
    let (quiet, beside) = (quiet[WINDOWS / 2], beside[WINDOWS / 2]);
    let figures = [
        ("mb_s", (searches * bytes) as f64 / 1e6 / searching.as_secs_f64()),
        ("first_hit_ms", first_hit.as_secs_f64() * 1e3),
        ("quiet_p99_ms", quiet),
        ("quiet_spread", most / least),
        ("beside_p99_ms", beside),
        ("p99_ratio", beside / quiet),
    ];
    Ok(figures.map(|(name, value)| (name.to_owned(), value)).into())
}

/// Fills the topic to be searched, including `hits` records that match the search, and flushes it
/// to disk.
fn fill(testbed: &Testbed, server: &Server, hits: u64) -> anyhow::Result<()> {
    let mut admin = Admin::connect(server.address())?;
    admin.create_topic(SEARCHED, 4, 1, &[])?;
    admin.create_topic(WRITTEN, 1, 1, &[])?;
    let needle = tempfile::NamedTempFile::new_in(&testbed.tools().scratch)?;
    fs::write(&needle, NEEDLE)?;
    for _ in 0..hits {
        let mut hit = Command::new(&testbed.tools().keld);
        hit.args(["produce", SEARCHED, "-b", &server.address().to_string()]);
        let output = hit.stdin(File::open(&needle)?).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let mut hay = testbed.tools().raw("produce", server.address(), SEARCHED)?;
        hay.args(["--requests", &MATCH_INTERVAL_BYTES.div_ceil(BATCH * 1024).to_string()]);
        hay.args(["--records", &BATCH.to_string(), "--depth", "5", "--partitions", "4"]);
        run_client(hay)?;
    }
    rustix::fs::sync();
    Ok(())
}
