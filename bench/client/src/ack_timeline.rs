//! Produces at a steady rate during a cluster event, records each ack's time, and then checks that
//! every record is present.
//!
//! The harness writes `mark` to standard input at the moment of the event, and closes it to end the
//! run. The client prints `running` once records are being acknowledged.

use std::io::{BufRead as _, Write as _};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use crate::librdkafka::{self, ACKNOWLEDGED, Consumer, FAILED};
use crate::{Job, Poller, RECORD_TIMEOUT, Result, ZERO, payload};

/// The start of a run, in which the producer connects. Its latencies do not count.
const CONNECTING: Duration = Duration::from_secs(1);

/// Each acknowledged record's number, starting at 1, and ack time in microseconds since [`ZERO`].
static ACKNOWLEDGEMENTS: Mutex<Vec<(u64, u32)>> = Mutex::new(Vec::new());

fn now_us() -> u32 {
    // A `u32` holds over an hour, and runs last minutes.
    u32::try_from(ZERO.elapsed().as_micros()).unwrap_or(u32::MAX)
}

fn acknowledged(number: u64) {
    if let Ok(mut all) = ACKNOWLEDGEMENTS.lock() {
        all.push((number, now_us()));
    }
}

/// The notifications that the benchmark harness sends on standard input: when the cluster event
/// happened, and that the run is over.
struct Signals {
    /// The time of the last injected cluster event, such as a broker failure, in microseconds on
    /// the client's clock (since `ZERO`). The benchmark harness announces the event by sending the
    /// line `mark`. 0 if there has been none.
    mark_us: AtomicU64,
    is_over: AtomicBool,
}

fn listen() -> Arc<Signals> {
    let told = Arc::new(Signals { mark_us: AtomicU64::new(0), is_over: AtomicBool::new(false) });
    let heard = Arc::clone(&told);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines() {
            match line.as_deref() {
                Ok("mark") => heard.mark_us.store(u64::from(now_us()), Ordering::Relaxed),
                _ => break,
            }
        }
        heard.is_over.store(true, Ordering::Relaxed);
    });
    told
}

/// Produces at a steady rate and records each ack's time until the benchmark harness ends the run.
/// Then reads the topic back to check that every record is present.
pub fn run(job: &Job) -> Result<()> {
    LazyLock::force(&ZERO);
    let producer = job.producer()?;
    librdkafka::on_acknowledged(acknowledged);
    let told = listen();
    let poller = Poller::start(&producer);
    let mut values = payload::values(job.size.max(8));
    let (count, interval) = (values.len() as u64, 1e9 / job.rate as f64);
    let start = ZERO.elapsed();
    let due_time = |index: u64| start + Duration::from_nanos((index as f64 * interval) as u64);
    let (mut sent, mut is_running) = (0, false);
    while sent < job.rate * job.seconds && !told.is_over.load(Ordering::Relaxed) {
        let due = due_time(sent);
        let now = ZERO.elapsed();
        if now < due {
            std::thread::sleep(due - now);
        }
        let value = &mut values[usize::try_from(sent % count).unwrap_or(0)];
        let number = sent + 1;
        value[..8].copy_from_slice(&number.to_le_bytes());
        producer.send(job.partition(sent), &[], value, number)?;
        sent = number;
        if !is_running && ACKNOWLEDGED.load(Ordering::Relaxed) > 0 {
            is_running = true;
            println!("running");
        }
    }
    producer.flush()?;
    let seconds = (ZERO.elapsed() - start).as_secs_f64();
    poller.end()?;
    let all = ACKNOWLEDGEMENTS.lock().map_err(|_| "a recorder panicked")?;
    write_ack_times(job, &all)?;
    let there = ReadCounts::read(job, sent)?;
    let lost = all.iter().filter(|(number, _)| there.times(*number) == 0).count();

    let mark_us = told.mark_us.load(Ordering::Relaxed);
    let mark = Duration::from_micros(mark_us);
    let p99_ms = |period: Range<Duration>| {
        let latencies = all.iter().filter_map(|(number, ack_us)| {
            let due = due_time(number - 1);
            let ack = Duration::from_micros((*ack_us).into());
            period.contains(&due).then(|| ack.saturating_sub(due))
        });
        p99(latencies.collect())
            .map_or("null".to_owned(), |p99| (p99.as_secs_f64() * 1e3).to_string())
    };
    println!(
        "{{\"records\":{sent},\"acknowledged\":{},\"failed\":{},\"seconds\":{seconds:.6},\
         \"mark_us\":{mark_us},\"lost\":{lost},\"p99_before_ms\":{},\"p99_after_ms\":{}}}",
        all.len(),
        FAILED.load(Ordering::Relaxed),
        p99_ms(start + CONNECTING..mark),
        p99_ms(mark..Duration::MAX),
    );
    Ok(())
}

fn p99(mut latencies: Vec<Duration>) -> Option<Duration> {
    latencies.sort_unstable();
    latencies.get(latencies.len() * 99 / 100).copied()
}

/// Writes the time of each ack to a file for the benchmark harness, in microseconds and four bytes
/// each.
fn write_ack_times(job: &Job, all: &[(u64, u32)]) -> Result<()> {
    let Some(path) = &job.times else { return Ok(()) };
    let bytes: Vec<u8> = all.iter().flat_map(|(_, us)| us.to_le_bytes()).collect();
    std::fs::File::create(path)
        .and_then(|mut file| file.write_all(&bytes))
        .map_err(|error| format!("{path}: {error}"))
}

/// How often each produced record was read back from the topic. The index is the record's sequence
/// number minus 1.
struct ReadCounts(Vec<u32>);

impl ReadCounts {
    /// Reads the whole topic and counts how often each of the `sent` records occurs. The topic must
    /// have no other producer.
    fn read(job: &Job, sent: u64) -> Result<Self> {
        let properties = job.consumer_properties(None);
        let consumer = Consumer::assign(&properties, &job.topic, job.partitions, false)?;
        let wanted = consumer.records(&job.topic, job.partitions)?;
        let mut found = vec![0; usize::try_from(sent).map_err(|e| e.to_string())?];
        let (mut records, mut strange, mut last) = (0, 0, Instant::now());
        while records < wanted {
            let before = records;
            consumer.poll(100, |value| {
                records += 1;
                let number = value.first_chunk::<8>().map_or(0, |bytes| u64::from_le_bytes(*bytes));
                let at = usize::try_from(number.wrapping_sub(1)).unwrap_or(usize::MAX);
                match found.get_mut(at) {
                    Some(times) => *times += 1,
                    None => strange += 1,
                }
            });
            if records > before {
                last = Instant::now();
            } else if last.elapsed() > RECORD_TIMEOUT {
                return Err(format!("received {records} of {wanted} records"));
            }
        }
        if strange > 0 {
            return Err(format!("received {strange} records that were never sent"));
        }
        Ok(Self(found))
    }

    fn times(&self, number: u64) -> u32 {
        let at = usize::try_from(number.wrapping_sub(1)).unwrap_or(usize::MAX);
        self.0.get(at).copied().unwrap_or(0)
    }
}
