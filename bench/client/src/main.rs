//! A librdkafka load generator. It runs one job and prints the results as one JSON object.
//!
//! ```text
//! keld-bench-client produce --bootstrap HOST:PORT --topic T --records N --size BYTES
//!     [--partitions N] [--keyed]      round-robin, or partitioned by random keys
//!     [--json]                        compressible JSON values in place of random letters
//! keld-bench-client consume --records N [--partitions N] [--group G]      from the beginning
//! keld-bench-client latency --rate N --seconds N --size BYTES    one producer, one consumer;
//!     latency from a record's scheduled time to its consumption; prints `running` after the
//!     warm-up
//! keld-bench-client acks    --rate N --seconds MOST --size BYTES [--times FILE]    until standard
//!     input closes; ack times and their p99 around the input line `mark`, and lost records
//! keld-bench-client version
//! -X name=value   a producer property; -C name=value   a consumer property
//! ```

mod ack_timeline;
mod librdkafka;
mod payload;

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use librdkafka::{ACKNOWLEDGED, Consumer, FAILED, Producer};

type Result<T> = std::result::Result<T, String>;

/// A consumer fails after this long without a record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(15);

/// The longest warm-up of a fixed-rate (open-loop) run. Latencies are not recorded during the
/// warm-up.
const WARMING: Duration = Duration::from_secs(2);

struct Job {
    mode: String,
    bootstrap: String,
    topic: String,
    partitions: i32,
    records: u64,
    size: usize,
    rate: u64,
    seconds: u64,
    group: Option<String>,
    times: Option<String>,
    keyed: bool,
    json: bool,
    producer: Vec<(String, String)>,
    consumer: Vec<(String, String)>,
}

fn main() -> ExitCode {
    match run() {
        // The library's threads need no explicit shutdown.
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("keld-bench-client: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let job = parse(std::env::args().skip(1))?;
    match job.mode.as_str() {
        "version" => {
            println!("{}", librdkafka::version());
            Ok(())
        }
        "produce" => produce(&job),
        "consume" => consume(&job),
        "latency" => latency(&job),
        "acks" => ack_timeline::run(&job),
        other => Err(format!("unknown job {other:?}")),
    }
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Job> {
    let mut job = Job {
        mode: words.next().ok_or("name a job: produce, consume, latency, acks, version")?,
        bootstrap: String::new(),
        topic: String::new(),
        partitions: 1,
        records: 0,
        size: 1024,
        rate: 1000,
        seconds: 10,
        group: None,
        times: None,
        keyed: false,
        json: false,
        producer: Vec::new(),
        consumer: Vec::new(),
    };
    while let Some(word) = words.next() {
        if word == "--keyed" || word == "--json" {
            job.keyed |= word == "--keyed";
            job.json |= word == "--json";
            continue;
        }
        let value = words.next().ok_or_else(|| format!("{word} takes a value"))?;
        let number =
            || value.parse::<u64>().map_err(|_| format!("{word} takes a number, not {value}"));
        let property = || {
            let (name, value) =
                value.split_once('=').ok_or_else(|| format!("{word} name=value"))?;
            Ok::<_, String>((name.to_owned(), value.to_owned()))
        };
        match word.as_str() {
            "--bootstrap" => job.bootstrap = value,
            "--topic" => job.topic = value,
            "--group" => job.group = Some(value),
            "--times" => job.times = Some(value),
            "--partitions" => {
                job.partitions = i32::try_from(number()?).map_err(|e| e.to_string())?
            }
            "--records" => job.records = number()?,
            "--size" => job.size = usize::try_from(number()?).map_err(|e| e.to_string())?,
            "--rate" => job.rate = number()?.max(1),
            "--seconds" => job.seconds = number()?,
            "-X" => job.producer.push(property()?),
            "-C" => job.consumer.push(property()?),
            _ => return Err(format!("unknown argument {word}")),
        }
    }
    Ok(job)
}

impl Job {
    fn common(&self) -> Vec<(String, String)> {
        properties(&[
            ("bootstrap.servers", &self.bootstrap),
            ("socket.nagle.disable", "true"),
            ("broker.address.family", "v4"),
        ])
    }

    fn producer(&self) -> Result<Arc<Producer>> {
        let mut all = self.common();
        all.extend(properties(&[
            ("queue.buffering.max.messages", "1000000"),
            ("queue.buffering.max.kbytes", "131072"),
        ]));
        all.extend(self.producer.iter().cloned());
        Producer::new(&all, &self.topic).map(Arc::new)
    }

    fn consumer_properties(&self, group: Option<&str>) -> Vec<(String, String)> {
        let mut all = self.common();
        all.extend(properties(&[
            ("group.id", group.unwrap_or("bench")),
            ("enable.auto.commit", if group.is_some() { "true" } else { "false" }),
            ("auto.offset.reset", "earliest"),
        ]));
        all.extend(self.consumer.iter().cloned());
        all
    }

    /// The partition for record number `at`, chosen round-robin. `None` for keyed records, which
    /// the partitioner places.
    fn partition(&self, at: u64) -> Option<i32> {
        (!self.keyed)
            .then(|| i32::try_from(at % u64::from(self.partitions.unsigned_abs())).unwrap_or(0))
    }
}

fn properties(list: &[(&str, &str)]) -> Vec<(String, String)> {
    list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// A background thread that polls a librdkafka producer for delivery reports until it is stopped.
struct Poller {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Poller {
    fn start(producer: &Arc<Producer>) -> Self {
        let (stop, producer) = (Arc::new(AtomicBool::new(false)), Arc::clone(producer));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                producer.poll(20);
            }
        });
        Self { stop, thread }
    }

    fn end(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| "the poller panicked".to_owned())
    }
}

/// Produces all records of the benchmark job and waits for their acks. Returns the bytes sent and
/// the elapsed time.
fn send_all(job: &Job, producer: &Arc<Producer>) -> Result<(u64, Duration)> {
    let values = if job.json { payload::events(job.size) } else { payload::values(job.size) };
    let mut random = payload::Random::new();
    let poller = Poller::start(producer);
    let (began, mut bytes) = (Instant::now(), 0);
    for (at, value) in (0..job.records).zip(values.iter().cycle()) {
        bytes += value.len() as u64;
        if job.keyed {
            let key = format!("k{:09}", random.next() % 1_000_000);
            producer.send(None, key.as_bytes(), value, 0)?;
        } else {
            producer.send(job.partition(at), &[], value, 0)?;
        }
    }
    producer.flush()?;
    let time = began.elapsed();
    poller.end()?;
    let (done, failed) = (ACKNOWLEDGED.load(Ordering::Relaxed), FAILED.load(Ordering::Relaxed));
    if failed > 0 || done != job.records {
        return Err(format!("{done} of {} records acknowledged, {failed} failed", job.records));
    }
    Ok((bytes, time))
}

fn produce(job: &Job) -> Result<()> {
    let producer = job.producer()?;
    let (bytes, time) = send_all(job, &producer)?;
    println!(
        "{{\"records\":{},\"bytes\":{bytes},\"seconds\":{:.6}}}",
        job.records,
        time.as_secs_f64()
    );
    Ok(())
}

fn consume(job: &Job) -> Result<()> {
    let properties = job.consumer_properties(job.group.as_deref());
    let began = Instant::now();
    let consumer = match &job.group {
        Some(_) => Consumer::subscribe(&properties, &job.topic)?,
        None => Consumer::assign(&properties, &job.topic, job.partitions, false)?,
    };
    let mut first = None;
    let (records, bytes) = drain(&consumer, job.records, || {
        first.get_or_insert_with(Instant::now);
    })?;
    let total = began.elapsed();
    let seconds = first.map_or(total, |first: Instant| first.elapsed());
    println!(
        "{{\"records\":{records},\"bytes\":{bytes},\"seconds\":{:.6},\"seconds_with_start\":{:.6}}}",
        seconds.as_secs_f64(),
        total.as_secs_f64()
    );
    Ok(())
}

/// Consumes at least `wanted` records, and returns the numbers of records and value bytes received.
/// Fails if records stop arriving.
fn drain(consumer: &Consumer, wanted: u64, mut seen: impl FnMut()) -> Result<(u64, u64)> {
    let (mut records, mut bytes, mut last) = (0, 0, Instant::now());
    while records < wanted {
        let before = records;
        consumer.poll(100, |value| {
            records += 1;
            bytes += value.len() as u64;
        });
        if records > before {
            seen();
            last = Instant::now();
        } else if last.elapsed() > RECORD_TIMEOUT {
            return Err(format!("received {records} of {wanted} records"));
        }
    }
    Ok((records, bytes))
}

/// The instant from which the benchmark client counts time. A latency run attaches to each record a
/// time in nanoseconds since this instant, or 0 if the record's latency is not recorded.
static ZERO: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The histogram of the latencies of a fixed-rate run, in microseconds.
static LATENCIES: LazyLock<Mutex<Histogram<u64>>> = LazyLock::new(|| {
    Mutex::new(Histogram::new_with_bounds(1, 600_000_000, 3).expect("valid bounds"))
});

fn record(tag: u64) {
    let now = u64::try_from(ZERO.elapsed().as_nanos()).unwrap_or(u64::MAX);
    if let Ok(mut histogram) = LATENCIES.lock() {
        histogram.saturating_record(now.saturating_sub(tag) / 1000);
    }
}

fn latency(job: &Job) -> Result<()> {
    LazyLock::force(&ZERO);
    let producer = job.producer()?;
    let mut values = payload::values(job.size.max(8));
    let stop = Arc::new(AtomicBool::new(false));
    let got = Arc::new(AtomicU64::new(0));
    let reader = {
        let properties = job.consumer_properties(None);
        let consumer = Consumer::assign(&properties, &job.topic, job.partitions, true)?;
        // Start the first fetch before the first record is due.
        consumer.poll(500, |_| ());
        let (stop, got) = (Arc::clone(&stop), Arc::clone(&got));
        std::thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                consumer.poll(20, |value| {
                    let tag =
                        value.first_chunk::<8>().map_or(0, |bytes| u64::from_le_bytes(*bytes));
                    if tag != 0 {
                        record(tag);
                    }
                    got.fetch_add(1, Ordering::Relaxed);
                });
            }
        })
    };
    let poller = Poller::start(&producer);
    let total = job.rate * job.seconds;
    let warming = Duration::from_secs(job.seconds / 4).min(WARMING);
    let unrecorded = job.rate * warming.as_secs();
    let interval = 1e9 / job.rate as f64;
    let start = ZERO.elapsed() + Duration::from_millis(1);
    let mut latest = Duration::ZERO;
    let (count, mut slot) = (values.len(), 0);
    for at in 0..total {
        let due = start + Duration::from_nanos((at as f64 * interval) as u64);
        let now = ZERO.elapsed();
        if now < due {
            std::thread::sleep(due - now);
        } else {
            latest = latest.max(now - due);
        }
        if at == unrecorded {
            println!("running");
        }
        let tag = if at < unrecorded { 0 } else { u64::try_from(due.as_nanos()).unwrap_or(0) };
        let value = &mut values[slot];
        slot = (slot + 1) % count;
        value[..8].copy_from_slice(&tag.to_le_bytes());
        producer.send(job.partition(at), &[], value, 0)?;
    }
    producer.flush()?;
    let seconds = (ZERO.elapsed() - start).as_secs_f64();
    let flushed = Instant::now();
    while got.load(Ordering::Relaxed) < total {
        if flushed.elapsed() > RECORD_TIMEOUT {
            return Err(format!("received {} of {total} records", got.load(Ordering::Relaxed)));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    stop.store(true, Ordering::Relaxed);
    poller.end()?;
    reader.join().map_err(|_| "the reader panicked")?;
    let failed = FAILED.load(Ordering::Relaxed);
    if failed > 0 {
        return Err(format!("{failed} of {total} records failed"));
    }
    let histogram = LATENCIES.lock().map_err(|_| "a recorder panicked")?;
    let at = |quantile: f64| histogram.value_at_quantile(quantile) as f64 / 1e3;
    println!(
        "{{\"records\":{total},\"seconds\":{seconds:.6},\"p50_ms\":{:.3},\"p90_ms\":{:.3},\"p99_ms\":{:.3},\
         \"p999_ms\":{:.3},\"p9999_ms\":{:.3},\"max_ms\":{:.3},\"mean_ms\":{:.3},\"samples\":{},\"sender_late_ms\":{:.3}}}",
        at(0.5),
        at(0.9),
        at(0.99),
        at(0.999),
        at(0.9999),
        histogram.max() as f64 / 1e3,
        histogram.mean() / 1e3,
        histogram.len(),
        latest.as_secs_f64() * 1e3
    );
    Ok(())
}
