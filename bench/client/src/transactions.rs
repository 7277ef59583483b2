//! Produces records in consecutive transactions, or without any for comparison.
//!
//! Without `--each`, a transaction takes as many records as can be sent within its interval. With
//! it, each transaction sends that many records, commits, and waits for the rest of the interval.
//! The first quarter of such a run is excluded from the latencies.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

use crate::librdkafka::{ACKNOWLEDGED, FAILED};
use crate::{Job, Result, payload};

/// The number of records that the sending thread produces between two polls for delivery reports.
/// It polls itself because, with a separate polling thread, a flush would see the last ack up to 10
/// ms late.
const POLL_EVERY_RECORDS: u64 = 64;

/// Maximum number of unacknowledged records. At the limit the client waits until half are
/// acknowledged, because refilling one slot at a time would produce small batches.
const QUEUED_RECORDS_MAX: u64 = 12_000;

/// Produces all records of the transaction benchmark and prints the results.
pub fn run(job: &Job) -> Result<()> {
    let is_transactional = job.every_ms > 0;
    let every = match job.every_ms {
        0 => Duration::MAX,
        every_ms => Duration::from_millis(every_ms),
    };
    let is_paced = is_transactional && job.each > 0;
    let values = payload::values(job.size, job.json);
    let mut values = values.iter().cycle();
    let producer = job.producer()?;
    if is_transactional {
        producer.init_transactions()?;
    }
    let mut times = Times::new()?;
    let (began, mut sent, mut bytes) = (Instant::now(), 0, 0);
    while sent < job.records {
        let transaction = Instant::now();
        if is_transactional {
            producer.begin()?;
        }
        let end = if is_paced { job.records.min(sent + job.each) } else { job.records };
        while sent < end && transaction.elapsed() < every {
            let value = values.next().ok_or("no values")?;
            producer.send(job.partition(sent), &[], value, 0)?;
            bytes += value.len() as u64;
            sent += 1;
            if sent % POLL_EVERY_RECORDS == 0 {
                producer.poll(0);
            }
            if waiting(sent) >= QUEUED_RECORDS_MAX {
                while waiting(sent) > QUEUED_RECORDS_MAX / 2 {
                    producer.poll(5);
                }
            }
        }
        producer.flush()?;
        if !is_transactional {
            continue;
        }
        let acknowledged = Instant::now();
        producer.commit()?;
        times.commits += 1;
        if !is_paced || sent > job.records / 4 {
            times.record(acknowledged.elapsed(), transaction.elapsed());
        }
        if is_paced {
            std::thread::sleep(every.saturating_sub(transaction.elapsed()));
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    let (done, failed) = (ACKNOWLEDGED.load(Ordering::Relaxed), FAILED.load(Ordering::Relaxed));
    if failed > 0 || done != job.records {
        return Err(format!("{done} of {} records acknowledged, {failed} failed", job.records));
    }
    println!("{{\"records\":{sent},\"bytes\":{bytes},\"seconds\":{seconds:.6}{}}}", times.text());
    Ok(())
}

/// The number of sent records that are neither acknowledged nor failed.
fn waiting(sent: u64) -> u64 {
    sent - ACKNOWLEDGED.load(Ordering::Relaxed) - FAILED.load(Ordering::Relaxed)
}

/// Transaction latencies in microseconds.
struct Times {
    commits: u64,
    /// The latencies from a transaction's last ack until its commit completes.
    commit: Histogram<u64>,
    /// The latencies from the start of a transaction until its commit completes.
    whole: Histogram<u64>,
}

impl Times {
    fn new() -> Result<Self> {
        let histogram = || Histogram::new_with_bounds(1, 600_000_000, 3).map_err(|e| e.to_string());
        Ok(Self { commits: 0, commit: histogram()?, whole: histogram()? })
    }

    fn record(&mut self, commit: Duration, whole: Duration) {
        let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.commit.saturating_record(us(commit));
        self.whole.saturating_record(us(whole));
    }

    /// Formats the transaction count and latency percentiles as extra fields for the JSON result
    /// line. Empty if no transaction was committed.
    fn text(&self) -> String {
        if self.commit.is_empty() {
            return String::new();
        }
        let at = |times: &Histogram<u64>, quantile| times.value_at_quantile(quantile) as f64 / 1e3;
        format!(
            ",\"operations\":{},\"samples\":{},\"commit_p50_ms\":{:.3},\"commit_p99_ms\":{:.3},\
             \"p50_ms\":{:.3},\"p99_ms\":{:.3}",
            self.commits,
            self.commit.len(),
            at(&self.commit, 0.5),
            at(&self.commit, 0.99),
            at(&self.whole, 0.5),
            at(&self.whole, 0.99)
        )
    }
}
