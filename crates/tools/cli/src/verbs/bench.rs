//! `keld bench`: measures throughput and latency. Two clusters are measured in alternating rounds,
//! so that both see the same machine conditions.

mod report;

use std::pin::pin;
use std::time::Duration;

use clap::{Args, Subcommand};
use keld_client::{
    Admin, Client, ClientConfig, Consumer, ConsumerConfig, NewTopic, OffsetSpec, Producer,
    parse_addresses,
};
use keld_config::Properties;
use keld_env::Env;
use keld_types::{IsolationLevel, PartitionIndex, TopicName, TopicPartition};

use self::report::Measured;
use super::{Connect, Shown};
use keld_kafka_tools::scripts::{apply_settings, compression, producer_config};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::measure::{Figures, Letters, Load, Tally, consume, produce};
use keld_ops::shared::{topic_name, words};
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::progress::rate;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld bench produce                                   # ten seconds, as fast as it goes
  keld bench produce --size 100 -z lz4 -X acks=1
  keld bench consume --seconds 30
  keld bench latency --rate 5000                       # from the producer to the consumer
  keld bench latency -b one:9092 --against two:9092    # both by turns, side by side

A topic is made for the test and deleted at its end, unless -t names one.";

/// The number of rounds per cluster in a comparison.
const TURNS: u32 = 3;

/// Interval between progress updates.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout for receiving any record.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The default rate of the latency test, in records per second.
const LATENCY_RATE: f64 = 1_000.0;

/// Size in bytes of the send timestamp that starts each value.
const STAMP: usize = 8;

#[derive(Debug, Subcommand)]
pub(super) enum Bench {
    /// Measure produce throughput and ack latency.
    Produce(Work),
    /// Measure consume throughput. Produces the records first unless -t names a topic.
    Consume(Work),
    /// Measure end-to-end latency from producer to consumer.
    Latency(Work),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Produce,
    Consume,
    Latency,
}

#[derive(Debug, Args)]
pub(super) struct Work {
    /// Use an existing topic. `produce` and `latency` append records to it.
    #[arg(short, long)]
    topic: Option<String>,
    /// Partitions of the temporary topic.
    #[arg(short, long, default_value_t = 6, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Record size in bytes.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(8..=1_000_000))]
    size: u32,
    /// Test duration per cluster, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Records per second (default: unlimited, or 1,000 for `latency`).
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Compression codec: gzip, snappy, lz4, zstd or none.
    #[arg(short = 'z', long, default_value = "none")]
    compression: String,
    /// Another cluster to compare with.
    #[arg(long, value_name = "HOST:PORT")]
    against: Option<String>,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

impl Kind {
    fn what(self) -> &'static str {
        match self {
            Self::Produce => "records written",
            Self::Consume => "records read",
            Self::Latency => "records from producer to consumer",
        }
    }
}

/// A cluster under test.
struct Subject {
    name: String,
    client: Client,
    topic: TopicName,
    is_own_topic: bool,
    figures: Figures,
    elapsed: Duration,
}

impl Subject {
    fn measured(&self) -> Measured {
        let Figures { records, bytes, .. } = self.figures;
        let quantile = |part| self.figures.quantile_ms(part);
        Measured {
            cluster: self.name.clone(),
            records,
            bytes,
            seconds: self.elapsed.as_secs_f64().max(0.001),
            times_ms: quantile(0.5)
                .zip(quantile(0.99))
                .zip(quantile(0.999))
                .map(|((half, most), nearly_all)| [half, most, nearly_all, self.figures.max_ms()]),
        }
    }
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Bench) -> Outcome {
    let (kind, work) = match verb {
        Bench::Produce(work) => (Kind::Produce, work),
        Bench::Consume(work) => (Kind::Consume, work),
        Bench::Latency(work) => (Kind::Latency, work),
    };
    let settings = work.connect.settings()?;
    let config = work.connect.config(&settings)?;
    let mut configs = vec![config.clone()];
    if let Some(other) = &work.against {
        let bootstrap =
            parse_addresses(other).map_err(|error| Failure::usage(error.to_string()))?;
        configs.push(ClientConfig { bootstrap, ..config });
    }
    let mut stop = Stop::on_signals(env)?;
    let mut subjects = Vec::new();
    let mut outcome = Ok(());
    for config in configs {
        match prepare(env, config, &work).await {
            Ok(subject) => subjects.push(subject),
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
    }
    if outcome.is_ok() {
        let course = Course { env, kind, work: &work, settings: &settings };
        outcome = tokio::select! {
            outcome = course.all(console, &mut subjects) => outcome,
            // Report the partial results.
            () = stop.wished() => Ok(()),
        };
    }
    console.clear_status();
    for subject in subjects.iter().filter(|subject| subject.is_own_topic) {
        let admin = Admin::new(subject.client.clone());
        if let Err(error) = admin.delete_topics(std::slice::from_ref(&subject.topic)).await {
            console.error(format!("warning: topic {} is left: {error}", subject.topic));
        }
    }
    outcome?;
    let results: Vec<Measured> = subjects.iter().map(Subject::measured).collect();
    let (size, seconds) = (work.size, work.seconds);
    report::print(
        console,
        &results,
        &format!("{}, {size} bytes each, {seconds} s", kind.what()),
        work.shown.form(),
    );
    Ok(())
}

/// Connects and creates the temporary topic if none was given.
async fn prepare(env: &Env, config: ClientConfig, work: &Work) -> Result<Subject, Failure> {
    let name = config.bootstrap.first().map(ToString::to_string).unwrap_or_default();
    let client = Client::connect(env.clone(), config).await?;
    let (topic, is_own_topic) = match &work.topic {
        Some(topic) => (topic_name(topic)?, false),
        None => {
            let topic = TopicName::new(format!("keld-bench-{:08x}", env.random.next_u64() >> 32));
            let new = NewTopic::new(topic.clone()).with_partitions(work.partitions);
            for made in Admin::new(client.clone()).create_topics(&[new], false).await?.into_values()
            {
                made.map_err(|error| Failure::failed(format!("{name}: {}", words(&error))))?;
            }
            (topic, true)
        }
    };
    // Wait for a newly created topic to appear in the metadata.
    client.topic(&topic, is_own_topic).await?;
    let (figures, elapsed) = (Figures::default(), Duration::ZERO);
    Ok(Subject { name, client, topic, is_own_topic, figures, elapsed })
}

struct Course<'a> {
    env: &'a Env,
    kind: Kind,
    work: &'a Work,
    settings: &'a Properties,
}

impl Course<'_> {
    async fn all(&self, console: &mut Terminal, subjects: &mut [Subject]) -> Outcome {
        let turns = if subjects.len() > 1 { TURNS } else { 1 };
        let time = Duration::from_secs(self.work.seconds.into()) / turns;
        if self.kind == Kind::Consume {
            for subject in subjects.iter().filter(|subject| subject.is_own_topic) {
                let tally = Tally::default();
                let work = self.write(subject, &tally, time * turns);
                self.watched(console, &format!("{}: writing", subject.name), &tally, work).await?;
            }
        }
        for _ in 0..turns {
            for subject in &mut *subjects {
                let tally = Tally::default();
                let began = self.env.clock.monotonic();
                let name = subject.name.clone();
                match self.kind {
                    Kind::Produce => {
                        let work = self.write(subject, &tally, time);
                        self.watched(console, &name, &tally, work).await?;
                    }
                    Kind::Consume => {
                        let work = self.read(subject, &tally, time);
                        self.watched(console, &name, &tally, work).await?;
                    }
                    Kind::Latency => {
                        let work = self.both(subject, &tally, time);
                        self.watched(console, &name, &tally, work).await?;
                    }
                }
                subject.figures.add(&tally.all());
                subject.elapsed += self.env.clock.monotonic() - began;
            }
        }
        Ok(())
    }

    /// Shows live statistics while `work` runs.
    async fn watched(
        &self,
        console: &mut Terminal,
        name: &str,
        tally: &Tally,
        work: impl Future<Output = Outcome>,
    ) -> Outcome {
        let mut work = pin!(work);
        let clock = &*self.env.clock;
        let mut looked = clock.monotonic();
        loop {
            tokio::select! {
                biased;
                outcome = &mut work => return outcome,
                () = clock.sleep_until(looked + LOOK_INTERVAL) => {}
            }
            let now = clock.monotonic();
            let figures = tally.take_recent();
            let a_second = figures.records as f64 / (now - looked).as_secs_f64();
            let times = match (figures.quantile_ms(0.5), figures.quantile_ms(0.99)) {
                (Some(half), Some(most)) => format!(", p50 {half:.2} ms, p99 {most:.2} ms"),
                _ => String::new(),
            };
            let bytes = rate(figures.bytes, now - looked);
            console.status(&format!("{name}: {a_second:.0} records/s, {bytes}{times}"));
            looked = now;
        }
    }

    fn producer(&self, subject: &Subject, linger: Option<&str>) -> Result<Producer, Failure> {
        let mut settings = self.settings.clone();
        if let Some(linger) = linger.filter(|_| !settings.contains("linger.ms")) {
            settings.set("linger.ms", linger);
        }
        let mut config = producer_config(&settings)?;
        if !settings.contains("compression.type") {
            config.compression = compression(&self.work.compression)?;
        }
        Ok(Producer::new(&subject.client, config)?)
    }

    fn consumer(&self, subject: &Subject) -> Result<Consumer, Failure> {
        let mut config = ConsumerConfig { poll_records_max: 10_000, ..ConsumerConfig::default() };
        apply_settings(&mut config, self.settings)?;
        Ok(Consumer::new(&subject.client, config)?)
    }

    fn load(&self, subject: &Subject, rate: Option<f64>, time: Duration) -> Load {
        let until = Some(self.env.clock.monotonic() + time);
        Load { topic: subject.topic.clone(), rate, records: u64::MAX, until }
    }

    async fn write(&self, subject: &Subject, tally: &Tally, time: Duration) -> Outcome {
        let letters = Letters::new(&*self.env.random, self.work.size as usize);
        let producer = self.producer(subject, None)?;
        // The data for `consume` is written unthrottled.
        let rate = self.work.rate.filter(|_| self.kind == Kind::Produce).map(f64::from);
        let load = self.load(subject, rate, time);
        produce(self.env, &producer, &load, tally, |number, _| letters.value(number)).await
    }

    async fn read(&self, subject: &Subject, tally: &Tally, time: Duration) -> Outcome {
        let mut consumer = self.consumer(subject)?;
        let partitions = partitions(subject).await?;
        consumer.assign(partitions.iter().cloned())?;
        let ends = partitions.iter().map(|partition| (partition.clone(), OffsetSpec::Latest));
        let admin = Admin::new(subject.client.clone());
        let ends = admin.list_offsets(&ends.collect(), IsolationLevel::default()).await?;
        let mut all = 0;
        for (partition, end) in ends {
            consumer.seek_to(&partition, OffsetSpec::Earliest)?;
            all += u64::try_from(end?.offset.get()).unwrap_or(0);
        }
        if all == 0 {
            return Err(Failure::failed(format!("topic {} has no records", subject.topic))
                .with_hint("leave -t out: then some are written first"));
        }
        let until = Some(self.env.clock.monotonic() + time);
        consume(self.env, &mut consumer, tally, (all, until, SILENCE_MAX)).await
    }

    /// Produces at a fixed rate and records the end-to-end latency of each record.
    async fn both(&self, subject: &Subject, tally: &Tally, time: Duration) -> Outcome {
        let clock = &*self.env.clock;
        let letters = Letters::new(&*self.env.random, self.work.size as usize - STAMP);
        let producer = self.producer(subject, Some("0"))?;
        let mut consumer = self.consumer(subject)?;
        let partitions = partitions(subject).await?;
        consumer.assign(partitions.iter().cloned())?;
        for partition in &partitions {
            consumer.seek_to(partition, OffsetSpec::Latest)?;
            consumer.position(partition).await?;
        }
        let rate = self.work.rate.map_or(LATENCY_RATE, f64::from);
        let load = self.load(subject, Some(rate), time);
        let sent = Tally::default();
        let value = |number, at: Duration| {
            let stamp = u64::try_from(at.as_nanos()).unwrap_or(u64::MAX);
            [&stamp.to_be_bytes()[..], &letters.value(number)].concat().into()
        };
        let writing = produce(self.env, &producer, &load, &sent, value);
        let mut writing = pin!(writing);
        let (mut read, mut is_over) = (0, false);
        let mut heard = clock.monotonic();
        while !is_over || read < sent.all().records {
            let records = tokio::select! {
                biased;
                written = &mut writing, if !is_over => {
                    written?;
                    is_over = true;
                    continue;
                }
                records = consumer.poll(Duration::from_millis(100)) => records?,
            };
            let now = clock.monotonic();
            if !records.is_empty() {
                heard = now;
            } else if now - heard > SILENCE_MAX {
                return Err(Failure::failed("records were written and do not come back")
                    .with_hint("see `keld cluster health`"));
            }
            read += records.len() as u64;
            for record in &records {
                let value = record.value.as_deref().unwrap_or_default();
                let Some(stamp) = value.first_chunk::<STAMP>() else { continue };
                let at = Duration::from_nanos(u64::from_be_bytes(*stamp));
                tally.add(value.len(), Some(now.saturating_sub(at)));
            }
        }
        Ok(())
    }
}

async fn partitions(subject: &Subject) -> Result<Vec<TopicPartition>, Failure> {
    let topic = subject.client.topic(&subject.topic, false).await?;
    let indexes = topic.partitions.iter().map(|partition| partition.index);
    let name = |index: PartitionIndex| TopicPartition::new(subject.topic.clone(), index);
    Ok(indexes.map(name).collect())
}
