//! `keld consume`: prints records as lines, in a custom format or as JSON, selected by offset, time
//! or filter.

mod latest;
mod scan;
mod share;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use keld_client::{
    Admin, Client, Consumer, ConsumerConfig, ConsumerRecord, OffsetReset, OffsetSpec,
};
use keld_config::Properties;
use keld_env::Env;
use keld_types::{GroupId, IsolationLevel, TopicPartition};

pub(super) use keld_ops::positions::{Start, bounds, within};
use keld_ops::positions::{at_time, offsets, partitions, position};
use super::{Connect, Topics};
use keld_kafka_tools::scripts::{apply_settings, isolation_level};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::format::Format;
use keld_ops::json_record::{self, Binary};
use keld_ops::moment::{self, Moment};
use keld_ops::schemas::{Schemas, ValueFormat};
use keld_ops::search::Search;
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::progress::{Progress, part, rate};
use keld_terminal::receiving::{self, Receiving};

pub(super) const EXAMPLES: &str = "\
Examples:
  keld consume orders                                 # what comes from now on
  keld consume orders -o beginning -e                 # all there is, then end
  keld consume orders --last 10                       # the last ten of the topic
  keld consume orders --since 1h --until 10m          # by time: yesterday, 14:30, 2026-05-01
  keld consume orders --grep 'card (declined|expired)'
  keld consume orders --where '.customer.id = 42 and header.source != web' --last 5 -J
  keld consume orders -o -10 -e -f '%p@%o %k: %s\\n'   # ten of each partition
  keld consume orders payments -g audit               # as a group, committing
  keld consume jobs --share workers                   # one of many who share the records
  keld consume orders --value-format avro             # values by their schemas

--grep and --where look through all there is, or from --since or -o on, and end there; with --follow
they go on. --where knows key, value, topic, partition, offset, timestamp, size, header.NAME, and
.FIELD.FIELD[0] of values in JSON; = != < <= > >=, ~ for patterns; and, or, not, parentheses.

Formats: %t topic, %p partition, %o offset, %k key, %K its length, %s value, %S its length,
%R its length in 4 bytes, %T timestamp, %h headers, %% percent, \\n \\t \\r \\0 \\xNN.";

/// Records per poll. The fixed cost of a poll equals that of a few thousand records.
const POLL_RECORDS: &str = "10000";

/// Per-partition fetch size in bytes when reading up to a fixed end.
const READ_ALL_BYTES: &str = "8388608";

/// The `-o` value that selects JSON output, as in other commands. Any other value is an offset.
const JSON_FORM: &str = "json";

#[derive(Debug, Args)]
pub(super) struct Consume {
    #[command(flatten)]
    topics: Topics,
    /// Partition to consume (default: all).
    #[arg(short, long, conflicts_with = "group")]
    partition: Option<i32>,
    /// Start offset: beginning, end, stored, a number, -N from the end of each partition, or s@TIME
    /// (epoch milliseconds or ISO 8601, UTC) [default: end]
    #[arg(short, long, allow_hyphen_values = true)]
    offset: Vec<String>,
    /// Start time: 10m, 2h30m or 3d (ago), 14:30, yesterday, 2026-05-01. Local time unless a zone
    /// is given.
    #[arg(long, value_name = "TIME", conflicts_with = "group")]
    since: Option<String>,
    /// Stop at this time.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["group", "follow"])]
    until: Option<String>,
    /// Print the last N records across all partitions, by timestamp.
    #[arg(long, value_name = "N", conflicts_with_all = ["group", "follow", "count"])]
    last: Option<usize>,
    /// Print only records whose key, value or a header matches this regular expression.
    #[arg(long, value_name = "PATTERN")]
    grep: Vec<String>,
    /// Print only records that satisfy this condition (see below).
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Match patterns case-insensitively.
    #[arg(short, long)]
    ignore_case: bool,
    /// Keep consuming new records, even with --grep or --where.
    #[arg(short = 'F', long, conflicts_with = "exit")]
    follow: bool,
    /// Join this consumer group and commit offsets.
    #[arg(short, long)]
    group: Option<String>,
    /// Join this share group and accept each printed record.
    #[arg(long, value_name = "GROUP", conflicts_with_all = [
        "group", "partition", "exit", "since", "until", "last", "grep", "conditions", "follow",
    ])]
    share: Option<String>,
    /// Exit at the current end of the partitions.
    #[arg(short, long)]
    exit: bool,
    /// Exit after this many records.
    #[arg(short, long)]
    count: Option<u64>,
    /// Output format string (see below). Default: one value per line.
    #[arg(short, long, conflicts_with = "json")]
    format: Option<String>,
    /// Print one JSON object per record, which `keld produce -J` can read.
    #[arg(short = 'J', long)]
    json: bool,
    /// Encoding that -J adds for non-UTF-8 bytes (value_base64 or value_hex).
    #[arg(long, value_enum, default_value_t)]
    binary: Binary,
    /// Value decoding: raw bytes, avro as JSON, or auto for JSON if the value has a schema.
    #[arg(long, value_enum, default_value_t)]
    value_format: ValueFormat,
    /// Skip records of aborted and open transactions.
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    connect: Connect,
}

/// The range of the partitions to read.
struct Stretch {
    start: Start,
    /// The exclusive end time. The command also stops at the current end offsets.
    until_ms: Option<i64>,
    /// Whether the command exits at the end of the range.
    is_ending: bool,
}

impl Consume {
    /// Also accepts `-o json`, for consistency with other commands.
    fn is_json(&self) -> bool {
        self.json || self.offset.iter().any(|word| word == JSON_FORM)
    }

    /// The start offset given with `-o`, if any.
    fn offset(&self) -> Result<Option<&str>, Failure> {
        let mut places = self.offset.iter().filter(|word| *word != JSON_FORM);
        match (places.next(), places.next()) {
            (Some(one), Some(two)) => Err(Failure::usage(format!(
                "-o names two places, {one} and {two}: which is meant?"
            ))),
            (place, _) => Ok(place.map(String::as_str)),
        }
    }

    fn stretch(
        &self,
        console: &mut Terminal,
        env: &Env,
        settings: &Properties,
    ) -> Result<Stretch, Failure> {
        let now = moment::now(env.clock.wall_ms());
        let mut time = |text: &Option<String>, what: &str| -> Result<Option<i64>, Failure> {
            let Some(text) = text else { return Ok(None) };
            let moment = Moment::parse(text, &now)?;
            if moment.is_local {
                console.error(format!("{what} {}", moment::shown(moment.ms, &now)));
            }
            Ok(Some(moment.ms))
        };
        let since_ms = time(&self.since, "from")?;
        let until_ms = time(&self.until, "up to")?;
        if let (Some(since), Some(until)) = (since_ms, until_ms)
            && since >= until
        {
            return Err(Failure::usage("--since is not before --until: nothing lies between them"));
        }
        let offset = self.offset()?;
        if offset.is_some() && since_ms.is_some() {
            return Err(Failure::usage("--since and -o both say where to begin: leave one out"));
        }
        let is_search = !self.grep.is_empty() || !self.conditions.is_empty();
        let looks_back = self.group.is_none()
            && !self.follow
            && (is_search || self.last.is_some() || until_ms.is_some());
        let setting = settings.get("auto.offset.reset").map(str::trim);
        let start = match (offset, since_ms) {
            (Some(place), _) => Start::parse(place)?,
            (None, Some(ms)) => Start::Timestamp(ms),
            (None, None) if looks_back => Start::Beginning,
            (None, None) => setting.map_or(Ok(Start::End), Start::parse)?,
        };
        let is_ending = self.exit || self.last.is_some() || looks_back && start != Start::End;
        Ok(Stretch { start, until_ms, is_ending })
    }

    fn config(&self, settings: &Properties, stretch: &Stretch) -> Result<ConsumerConfig, Failure> {
        let may_commit =
            settings.get("enable.auto.commit").is_none_or(|text| text.trim() != "false");
        let mut config = ConsumerConfig {
            group: self.group.clone().map(GroupId::new),
            auto_commit: self.group.is_some() && may_commit,
            offset_reset: match stretch.start {
                Start::Beginning => OffsetReset::Earliest,
                _ => OffsetReset::Latest,
            },
            create_topics: false,
            ..ConsumerConfig::default()
        };
        if let Some(level) = settings.get("isolation.level") {
            config.isolation = isolation_level(level)?;
        }
        if self.read_committed {
            config.isolation = IsolationLevel::ReadCommitted;
        }
        let mut settings = settings.clone();
        let all_at_once = [("max.partition.fetch.bytes", READ_ALL_BYTES)];
        let defaults = all_at_once.into_iter().filter(|_| stretch.is_ending);
        for (name, value) in defaults.chain([("max.poll.records", POLL_RECORDS)]) {
            if !settings.contains(name) {
                settings.set(name, value);
            }
        }
        apply_settings(&mut config, &settings)?;
        Ok(config)
    }

    fn print(&self, format: &Format, record: &ConsumerRecord) -> Vec<u8> {
        if self.is_json() {
            format!("{}\n", json_record::write(record, self.binary)).into_bytes()
        } else {
            format.print(record)
        }
    }
}

pub(super) async fn run(console: &mut Terminal, env: &Env, verb: Consume) -> Outcome {
    let format = Format::parse(verb.format.as_deref().unwrap_or("%s\\n"))?;
    let search = Search::new(&verb.grep, verb.ignore_case, &verb.conditions)?;
    let settings = verb.connect.settings()?;
    let topics = verb.topics.names()?;
    if let Some(group) = &verb.share {
        return share::run(console, env, (&verb, group), (&settings, &format), topics).await;
    }
    let stretch = verb.stretch(console, env, &settings)?;
    if let Some(warning) = unused(verb.group.as_deref(), verb.offset()?, stretch.start) {
        console.error(warning);
    }
    let config = verb.config(&settings, &stretch)?;
    let isolation = config.isolation;
    let client = Client::lazy(env.clone(), verb.connect.config(&settings)?);
    let admin = Admin::new(client.clone());
    let partitions = partitions(&admin, &topics, verb.partition).await?;
    let ends = if stretch.is_ending {
        ends(&admin, &partitions, stretch.until_ms, isolation).await?
    } else {
        BTreeMap::new()
    };
    let mut consumer = Consumer::new(&client, config)?;
    if verb.group.is_some() {
        consumer.subscribe(topics)?;
    } else {
        consumer.assign(partitions.iter().cloned())?;
        position(&mut consumer, &admin, &partitions, (stretch.start, isolation)).await?;
    }
    let schemas = Schemas::new(&client, verb.value_format);
    let mut stop = Stop::on_signals(env)?;
    let scan =
        Scan { is_told: search.is_some(), records: 0, bytes: 0, left: BTreeMap::new(), all: 0 };
    let progress = Progress::new(&env.clock);
    let receiving = Receiving::new(env, console, &mut consumer);
    let mut reading = Reading {
        receiving,
        format: &format,
        verb: &verb,
        is_ending: stretch.is_ending,
        ends,
        schemas,
        search: search.map(Arc::new),
        scan,
        progress,
    };
    // With a schema, filters apply to the decoded value, so raw batches cannot be scanned.
    let is_scan = reading.search.is_some() && stretch.is_ending && reading.schemas.is_none();
    let work = async {
        match verb.last {
            Some(count) => reading.read_latest(count).await,
            None if is_scan && verb.group.is_none() => reading.scan(&client, isolation).await,
            None => reading.read().await,
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = stop.wished() => Ok(()),
    };
    let settled = reading.receiving.settle().await;
    reading.tell_result();
    let closed = consumer.close(Duration::from_secs(10)).await;
    outcome.and(settled)?;
    if let Some(group) = &verb.group {
        receiving::check_written(console, group)?;
    }
    Ok(closed?)
}

/// The end offsets: the first record at or after `until_ms`, or else the current end.
async fn ends(
    admin: &Admin,
    partitions: &[TopicPartition],
    until_ms: Option<i64>,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let ends = offsets(admin, partitions, OffsetSpec::Latest, isolation).await?;
    match until_ms {
        Some(ms) => at_time(admin, ends, ms, isolation).await,
        None => Ok(ends),
    }
}

/// Scan statistics.
struct Scan {
    /// Whether to report the statistics. True when a filter is set.
    is_told: bool,
    records: u64,
    bytes: u64,
    /// Remaining offsets by partition. `all` is the initial total.
    left: BTreeMap<TopicPartition, u64>,
    all: u64,
}

struct Reading<'a> {
    receiving: Receiving<'a>,
    format: &'a Format,
    verb: &'a Consume,
    is_ending: bool,
    /// End offsets by partition.
    ends: BTreeMap<TopicPartition, i64>,
    schemas: Option<Schemas>,
    search: Option<Arc<Search>>,
    scan: Scan,
    progress: Progress,
}

impl Reading<'_> {
    async fn read(&mut self) -> Outcome {
        let limit = self.verb.count;
        loop {
            let is_over = self.receiving.is_full(limit) || self.receiving.console.is_closed;
            if is_over || self.is_at_end().await? {
                return Ok(());
            }
            let records = self.poll().await?;
            let Self { receiving, format, verb, ends, search, .. } = self;
            let print = |record: &ConsumerRecord| {
                // In a group, print records past the end too: only printed records may be
                // committed.
                let end = ends.get(&record.partition).filter(|_| verb.group.is_none());
                let is_shown = end.is_none_or(|end| record.offset.get() < *end)
                    && search.as_ref().is_none_or(|search| search.finds(record));
                is_shown.then(|| verb.print(format, record))
            };
            receiving.write(&records, limit, print).await?;
            self.tell_progress();
        }
    }

    /// Polls records and decodes their values.
    async fn poll(&mut self) -> Result<Vec<ConsumerRecord>, Failure> {
        let mut records = self.receiving.consumer.poll(Duration::from_millis(500)).await?;
        self.scan.records += records.len() as u64;
        let parts = records.iter().flat_map(|record| record.key.iter().chain(&record.value));
        self.scan.bytes += parts.map(|part| part.len() as u64).sum::<u64>();
        if let Some(schemas) = &mut self.schemas {
            for record in &mut records {
                if let Some(value) = &record.value {
                    let shown = schemas.shown(self.verb.value_format, value.clone()).await?;
                    record.value = Some(shown);
                }
            }
        }
        Ok(records)
    }

    async fn is_at_end(&mut self) -> Result<bool, Failure> {
        if !self.is_ending {
            return Ok(false);
        }
        let consumer = &mut *self.receiving.consumer;
        let assigned = consumer.assignment();
        if assigned.is_empty() {
            // The group has not assigned partitions yet, or there is nothing to read.
            return Ok(self.ends.is_empty());
        }
        let (mut done, count) = (Vec::new(), assigned.len());
        for partition in assigned {
            let end = self.ends.get(&partition).copied().unwrap_or(0);
            let position = if end > 0 { consumer.position(&partition).await?.get() } else { 0 };
            let left = u64::try_from(end.saturating_sub(position)).unwrap_or(0);
            self.scan.left.insert(partition.clone(), left);
            if left == 0 {
                done.push(partition);
            }
        }
        self.scan.all = self.scan.all.max(self.scan.left.values().sum());
        if self.verb.group.is_none() {
            consumer.pause(&done)?;
        }
        Ok(done.len() == count)
    }

    fn tell_progress(&mut self) {
        if !self.scan.is_told {
            return;
        }
        let (scan, found) = (&self.scan, self.receiving.count);
        self.progress.tell(self.receiving.console, |elapsed| {
            let looked = format!(
                "{} records looked at, {} found, {}",
                HumanCount(scan.records),
                HumanCount(found),
                rate(scan.bytes, elapsed)
            );
            let left: u64 = scan.left.values().sum();
            if scan.all == 0 {
                return looked;
            }
            format!("{}; {looked}", part(scan.all.saturating_sub(left), scan.all, elapsed))
        });
    }

    /// Prints the final scan statistics if a filter is set.
    fn tell_result(&mut self) {
        self.receiving.console.clear_status();
        if !self.scan.is_told || self.receiving.console.is_closed {
            return;
        }
        let elapsed = self.progress.elapsed();
        self.receiving.console.error(format!(
            "{} of {} records found, {} looked through in {:.1} s",
            HumanCount(self.receiving.count),
            HumanCount(self.scan.records),
            HumanBytes(self.scan.bytes),
            elapsed.as_secs_f64()
        ));
    }
}

/// Warns that `-o` is ignored, because a group resumes from its committed offsets.
fn unused(group: Option<&str>, offset: Option<&str>, start: Start) -> Option<String> {
    let is_used = matches!(start, Start::Beginning | Start::End);
    let (group, offset) = (group.filter(|_| !is_used)?, offset?);
    Some(format!(
        "warning: -o {offset} has no effect with -g, as a group goes on where it was; `keld group \
         reset {group} --to {offset}` moves it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_that_a_group_does_not_go_to_is_told_of() {
        let warning = unused(Some("g"), Some("-10"), Start::FromEnd(-10)).expect("a warning");
        assert!(warning.contains("`keld group reset g --to -10`"), "{warning}");
        assert_eq!(unused(Some("g"), Some("beginning"), Start::Beginning), None);
        assert_eq!(unused(None, Some("-10"), Start::FromEnd(-10)), None);
    }
}
