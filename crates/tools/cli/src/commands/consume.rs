//! `keld consume`: prints records as lines, in a custom format or as JSON, selected by offset, time
//! or filter.

mod filtered_partition_scan;
mod newest_records;
mod remote_waits;
mod share;
mod start_offset;
mod topic_patterns;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use keld_client::{
    Admin, Assignor, Client, ClientError, ConsumerConfig, ConsumerRecord, OffsetReset, OffsetSpec,
};
use keld_config::Properties;
use keld_env::Env;
use keld_types::{ErrorCode, GroupId, IsolationLevel, Offset, TopicPartition};

use self::topic_patterns::TopicPatterns;
use super::default_flags::{ReadableArgs, SkipUnavailableArgs};
use super::{Connect, Topics, value_enums};
use keld_kafka_tools::scripts::{apply_settings, isolation_level, new_consumer};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::json_record::{Binary, RecordJson};
use keld_ops::kcat_format::Format;
use keld_ops::open_transactions::OpenTransactions;
use keld_ops::partial_results::check_complete_read;
use keld_ops::remote_waits::RemoteWaits;
use keld_ops::schema_serde::{Schemas, ValueFormat};
use keld_ops::search::{Search, is_encoded};
use keld_ops::shutdown_signal::Stop;
use keld_ops::start_positions::{Start, at_time, offsets, partitions, position};
use keld_ops::text_formatting::{grouped_plural, shell_arguments, shell_quote};
use keld_ops::time_spec::{self, TimeSpec};
use keld_terminal::consumer_output::{self, ConsumerOutput};
use keld_terminal::outages::with_partial_reads;
use keld_terminal::progress::{Progress, part, rate};
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld consume orders                                 # new records
  keld consume orders -o beginning -e                 # all records, then exit
  keld consume orders --last 10                       # the last ten records
  keld consume orders --since 1h --until 10m          # by time: yesterday, 14:30, 2026-05-01
  keld consume orders --grep 'card (declined|expired)'
  keld consume orders --where '.customer.id = 42 and header.source != web' --last 5 -J
  keld consume orders -o -10 -e -f '%p@%o %k: %s\\n'   # the last ten of each partition
  keld consume 'events-*'                             # all matching topics, also new ones
  keld consume orders payments -g audit               # in a group, committing offsets
  keld consume jobs --share workers                   # as a queue worker, in a share group
  keld consume orders --value-format avro             # decode values with their schemas

--grep and --where search from the beginning, or from --since or -o, and exit at the current end
unless --follow is given. --where operands: key, value, topic, partition, offset, timestamp, size,
header.NAME, and .FIELD.FIELD[0] of a JSON value. Write .\"unit price\" for a name with spaces, and
.items[].sku for any item. Operators: = != < <= > >=, ~ for a regular expression, in (a, b), and,
or, not, parentheses.

Formats: %t topic, %p partition, %o offset, %k key, %K its length, %s value, %S its length,
%R its length in 4 bytes, %T timestamp, %h headers, %% percent, \\n \\t \\r \\0 \\xNN.
The lengths are those of %k and %s as printed. `--value-format raw` gives the stored length.";

/// Records per poll. The fixed cost of a poll equals that of a few thousand records.
const POLL_RECORDS: &str = "10000";

/// Per-partition fetch size in bytes when reading up to a fixed end. `--last` without a search keeps
/// the default, because it holds its records in memory beside the fetched ones.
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
    /// Start offset: beginning, end, stored, a number, -N from the end of each partition, a
    /// duration ago, or s@TIME (epoch milliseconds or ISO 8601, UTC) [default: end]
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
    #[arg(long, value_parser = value_enums::binary(), default_value = "base64")]
    binary: Binary,
    /// Value decoding: raw bytes, auto for JSON if the value has a schema, or the name of a format.
    /// Without this option, a --where on fields of the value also decodes values that have a schema
    /// [default: raw]
    #[arg(long, value_parser = value_enums::consumed_format())]
    value_format: Option<ValueFormat>,
    /// Key decoding, like --value-format. Without this option, a --where on fields of the key
    /// decodes keys that have a schema [default: raw]
    #[arg(long, value_parser = value_enums::consumed_format(), conflicts_with = "share")]
    key_format: Option<ValueFormat>,
    #[command(flatten)]
    readable: ReadableArgs,
    /// Skip records of aborted and open transactions (default; -X isolation.level=read_uncommitted
    /// shows them).
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    skip_unavailable: SkipUnavailableArgs,
    #[command(flatten)]
    connect: Connect,
}

/// Where `keld consume` starts and stops reading each partition.
struct ReadRange {
    start: Start,
    /// The exclusive end time. The command also stops at the current end offsets.
    until_ms: Option<i64>,
    /// Whether the command exits at the end of the range.
    is_ending: bool,
}

impl Consume {
    fn value_format(&self) -> ValueFormat {
        self.value_format.unwrap_or_default().readable(self.readable.is_on())
    }

    /// Treats `-X group.id` like `-g`. A `group.id` in a file is not used: the file may belong to an
    /// application, whose group this command would disturb.
    fn apply_group_id(&mut self, terminal: &mut Terminal) {
        let Some(group) = self.connect.given("group.id") else { return };
        let conflicts = [
            ("-g", self.group.as_deref().is_some_and(|given| given != group)),
            ("--share", self.share.is_some()),
            ("--partition", self.partition.is_some()),
            ("--since", self.since.is_some()),
            ("--until", self.until.is_some()),
            ("--last", self.last.is_some()),
        ];
        match conflicts.into_iter().find(|(_, is_given)| *is_given) {
            Some((option, _)) => {
                terminal.error(format!("warning: -X group.id has no effect with {option}"))
            }
            None => self.group = Some(group.to_owned()),
        }
    }

    /// Whether the output is JSON, which is selected by `--json` or, as in other commands, by `-o
    /// json`.
    fn is_json(&self) -> bool {
        self.json || self.offset.iter().any(|word| word == JSON_FORM)
    }

    fn is_search(&self) -> bool {
        !self.grep.is_empty() || !self.conditions.is_empty()
    }

    /// The start offset given with `-o`, if any.
    fn offset(&self) -> Result<Option<&str>, Failure> {
        let mut places = self.offset.iter().filter(|word| *word != JSON_FORM);
        match (places.next(), places.next()) {
            (Some(one), Some(two)) => Err(Failure::usage(format!(
                "-o is given two start offsets, {one} and {two}: use only one"
            ))),
            (place, _) => Ok(place.map(String::as_str)),
        }
    }

    fn range(
        &self,
        terminal: &mut Terminal,
        env: &Env,
        settings: &Properties,
    ) -> Result<ReadRange, Failure> {
        let now = time_spec::now(env.clock.wall_ms());
        let mut time = |text: &Option<String>, what: &str| -> Result<Option<i64>, Failure> {
            let Some(text) = text else { return Ok(None) };
            let moment = TimeSpec::parse(text, &now)?;
            if moment.is_local {
                terminal.error(format!("{what} {}", time_spec::shown(moment.ms, &now)));
            }
            Ok(Some(moment.ms))
        };
        let since_ms = time(&self.since, "from")?;
        let until_ms = time(&self.until, "up to")?;
        if let (Some(since), Some(until)) = (since_ms, until_ms)
            && since >= until
        {
            return Err(Failure::usage("--since must be earlier than --until"));
        }
        let offset = self.offset()?;
        if offset.is_some() && since_ms.is_some() {
            return Err(Failure::usage("--since and -o both set the start position: use only one"));
        }
        let looks_back = self.group.is_none()
            && !self.follow
            && (self.is_search() || self.last.is_some() || until_ms.is_some());
        let setting = settings.get("auto.offset.reset").map(|it| it.trim().to_ascii_lowercase());
        let start = match (offset, since_ms) {
            (Some(place), _) => Start::parse(place, &now)?,
            (None, Some(ms)) => Start::Timestamp(ms),
            (None, None) if looks_back => Start::Beginning,
            (None, None) => {
                setting.as_deref().map_or(Ok(Start::End), |text| Start::parse(text, &now))?
            }
        };
        let is_ending = self.exit || self.last.is_some() || looks_back && start != Start::End;
        Ok(ReadRange { start, until_ms, is_ending })
    }

    fn config(&self, settings: &Properties, range: &ReadRange) -> Result<ConsumerConfig, Failure> {
        let mut config = ConsumerConfig {
            group: self.group.clone().map(GroupId::new),
            auto_commit: self.group.is_some() && may_commit(settings),
            offset_reset: match range.start {
                Start::Beginning => OffsetReset::Earliest,
                _ => OffsetReset::Latest,
            },
            create_topics: false,
            isolation: IsolationLevel::ReadCommitted,
            ..ConsumerConfig::default()
        };
        if let Some(level) = settings.get("isolation.level") {
            config.isolation = isolation_level(level)?;
        }
        if let Some(names) = self.connect.given("partition.assignment.strategy") {
            let assignor = |name: &str| {
                Assignor::from_name(name.trim()).ok_or_else(|| {
                    Failure::usage(format!(
                        "unknown partition.assignment.strategy `{name}`: expected range, roundrobin or cooperative-sticky"
                    ))
                })
            };
            config.assignors = names.split(',').map(assignor).collect::<Result<_, _>>()?;
        }
        if self.read_committed {
            config.isolation = IsolationLevel::ReadCommitted;
        }
        let mut settings = settings.clone();
        let all_at_once = [("max.partition.fetch.bytes", READ_ALL_BYTES)];
        let reads_all = range.is_ending && (self.last.is_none() || self.is_search());
        let defaults = all_at_once.into_iter().filter(|_| reads_all);
        for (name, value) in defaults.chain([("max.poll.records", POLL_RECORDS)]) {
            if !settings.contains(name) {
                settings.set(name, value);
            }
        }
        apply_settings(&mut config, &settings)?;
        Ok(config)
    }

    fn client(
        &self,
        env: &Env,
        settings: &Properties,
        range: &ReadRange,
    ) -> Result<Client, Failure> {
        let client = self.connect.client(env, settings)?;
        let may_skip = self.skip_unavailable.is_on() && range.is_ending && self.group.is_none();
        Ok(if may_skip { with_partial_reads(client, settings) } else { client })
    }

    fn print(&self, format: &Format, record: &ConsumerRecord, out: &mut Vec<u8>) {
        if self.is_json() {
            serde_json::to_writer(&mut *out, &RecordJson(record, self.binary))
                .expect("every field name is a string, and the output is in memory");
            out.push(b'\n');
        } else {
            format.print(record, out);
        }
    }
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, mut verb: Consume) -> Outcome {
    verb.apply_group_id(terminal);
    let format = Format::parse(verb.format.as_deref().unwrap_or("%s\\n"))?;
    let search = Search::new(&verb.grep, verb.ignore_case, &verb.conditions)?;
    let settings = verb.connect.settings()?;
    let patterns = TopicPatterns::of(&verb.topics, || verb.connect.admin(env))?;
    let topics = match &patterns {
        Some(patterns) => patterns.names().await?,
        None => verb.topics.names()?,
    };
    if let Some(group) = &verb.share {
        return share::run(terminal, env, (&verb, group), (&settings, &format), topics).await;
    }
    let range = verb.range(terminal, env, &settings)?;
    if let Some(warning) = unused(verb.group.as_deref(), verb.offset()?, range.start) {
        terminal.error(warning);
    }
    let config = verb.config(&settings, &range)?;
    let isolation = config.isolation;
    let client = verb.client(env, &settings, &range)?;
    let admin = Admin::new(client.clone());
    let partitions = partitions(&admin, &topics, verb.partition).await?;
    let (ends, open) = if range.is_ending {
        ends(&admin, &partitions, &range, isolation).await?
    } else {
        Default::default()
    };
    let needs_values =
        verb.value_format.is_none() && search.as_ref().is_some_and(Search::reads_value_fields);
    let needs_keys =
        verb.key_format.is_none() && search.as_ref().is_some_and(Search::reads_key_fields);
    let greps_decoded = !verb.grep.is_empty() && verb.value_format.is_none();
    let has_format =
        [verb.key_format, verb.value_format].iter().flatten().any(|it| *it != ValueFormat::Raw);
    verb.value_format = verb.value_format.or(needs_values.then_some(ValueFormat::Auto));
    verb.key_format = verb.key_format.or(needs_keys.then_some(ValueFormat::Auto));
    let mut consumer = new_consumer(&client, config, &settings)?;
    let mut patterns = patterns.filter(|_| !range.is_ending);
    if let Some(patterns) = patterns.take_if(|_| verb.group.is_some()) {
        consumer.subscribe_matching(move |topic| patterns.matches(topic))?;
    } else if verb.group.is_some() {
        consumer.subscribe(topics)?;
    } else {
        consumer.assign(partitions.iter().cloned())?;
        position(&mut consumer, &admin, &partitions, (range.start, isolation)).await?;
        if let Start::At(offset) = range.start {
            start_offset::keep_in_range(terminal, &admin, &mut consumer, offset).await?;
        }
    }
    let searched_format = if greps_decoded { ValueFormat::Auto } else { verb.value_format() };
    let schemas = Schemas::new(&client, searched_format)
        .or_else(|| Schemas::new(&client, verb.key_format.unwrap_or_default()));
    let search = search.map(|it| if schemas.is_some() { it.returning_encoded() } else { it });
    let mut stop = Stop::on_signals(env)?;
    let scan = ScanTotals {
        is_reported: search.is_some(),
        records: 0,
        bytes: 0,
        left: BTreeMap::new(),
        all: 0,
    };
    let progress = Progress::new(&env.clock);
    let receiving = ConsumerOutput::new(env, terminal, &mut consumer);
    let mut reading = Reading {
        client: &client,
        receiving,
        format: &format,
        verb: &verb,
        is_ending: range.is_ending,
        ends,
        schemas,
        has_format,
        has_noted_encoding: false,
        search: search.map(Arc::new),
        scan,
        progress,
        waits: RemoteWaits::new(&admin),
        patterns,
    };
    // With a format, filters apply to the decoded value, so raw batches cannot be scanned.
    let is_scan = reading.search.is_some() && range.is_ending && !has_format;
    let work = async {
        match verb.last {
            Some(count) => reading.read_latest(count).await,
            None if is_scan && verb.group.is_none() => reading.scan(isolation).await,
            None => reading.read().await,
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        () = stop.requested() => Ok(()),
    };
    let settled = reading.receiving.settle().await;
    reading.report_totals();
    let decided = reading.search.as_deref().map_or(Ok(()), Search::check_decided);
    let is_cut_short =
        reading.receiving.is_full(verb.count) || reading.receiving.terminal.is_closed;
    let closed = consumer.close(Duration::from_secs(10)).await;
    outcome.and(settled).and(check_complete_read(&client))?;
    if let Some(group) = &verb.group {
        consumer_output::check_written(terminal, group)?;
    }

    // A read from the end to the end asks for no record.
    let asks_for_records = range.start != Start::End || verb.group.is_some();
    if let Some(description) = open.description().filter(|_| asks_for_records && !is_cut_short) {
        // A group gets the rest in its next run.
        if verb.group.is_none() {
            open.check_nothing_held_back(&admin).await?;
        }
        terminal.flush();
        terminal.error(format!("note: {description}"));
    }
    closed?;
    decided
}

/// Returns the offset at which reading stops in each partition: that of the first record with a
/// timestamp at or after `until_ms`, or else the partition's current end offset. Also returns the
/// open transactions at which it stops early.
async fn ends(
    admin: &Admin,
    partitions: &[TopicPartition],
    range: &ReadRange,
    isolation: IsolationLevel,
) -> Result<(BTreeMap<TopicPartition, i64>, OpenTransactions), Failure> {
    let (mut ends, mut open) = match isolation {
        IsolationLevel::ReadCommitted => OpenTransactions::await_ends(admin, partitions).await?,
        IsolationLevel::ReadUncommitted => {
            let ends = offsets(admin, partitions, OffsetSpec::Latest, isolation).await?;
            (ends, OpenTransactions::default())
        }
    };
    // A partition without an end is not read.
    for partition in partitions {
        admin.client().omit_if_abandoned(partition);
    }

    if let Some(ms) = range.until_ms {
        ends = at_time(admin, ends, ms, isolation).await?;
        open.retain_within(&ends);
    }
    Ok((ends, open))
}

/// Counts of the records and bytes that `keld consume` has scanned, and its progress.
struct ScanTotals {
    /// Whether `keld consume` prints these scan statistics. True when a record filter is set.
    is_reported: bool,
    records: u64,
    bytes: u64,
    /// The number of offsets that are still to be scanned in each partition. The field `all` holds
    /// their sum at the start of the scan.
    left: BTreeMap<TopicPartition, u64>,
    all: u64,
}

/// The positions of the polled records that a search found. `None` without a search.
struct Matches(Option<BTreeSet<(TopicPartition, Offset)>>);

impl Matches {
    fn contains(&self, record: &ConsumerRecord) -> bool {
        self.0.as_ref().is_none_or(|all| all.contains(&(record.partition.clone(), record.offset)))
    }
}

struct Reading<'a> {
    client: &'a Client,
    receiving: ConsumerOutput<'a>,
    format: &'a Format,
    verb: &'a Consume,
    is_ending: bool,
    /// End offsets by partition.
    ends: BTreeMap<TopicPartition, i64>,
    schemas: Option<Schemas>,
    /// Whether the user has named a format. Without one, only records with a schema or types are decoded.
    has_format: bool,
    has_noted_encoding: bool,
    search: Option<Arc<Search>>,
    scan: ScanTotals,
    progress: Progress,
    waits: RemoteWaits,
    /// The patterns whose new topics are added while the command runs.
    patterns: Option<TopicPatterns>,
}

impl Reading<'_> {
    async fn read(&mut self) -> Outcome {
        let limit = self.verb.count;
        loop {
            let is_over = self.receiving.is_full(limit) || self.receiving.terminal.is_closed;
            if is_over || self.is_at_end().await? {
                return Ok(());
            }
            if let Some(patterns) = &mut self.patterns {
                patterns.assign_new(self.receiving.consumer, self.verb.partition).await?;
            }
            let (records, matches) = self.poll().await?;
            let Self { receiving, format, verb, ends, .. } = self;
            let print = |record: &ConsumerRecord, out: &mut Vec<u8>| {
                // In a group, print records past the end too: only printed records may be
                // committed.
                let end = ends.get(&record.partition).filter(|_| verb.group.is_none());
                let is_shown =
                    end.is_none_or(|end| record.offset.get() < *end) && matches.contains(record);
                if is_shown {
                    verb.print(format, record, out);
                }
                is_shown
            };
            receiving.write_with(&records, limit, print).await?;
            self.report_progress();
        }
    }

    /// Prints `records`, which are all matches, up to the limit of `--count`.
    async fn print_all(&mut self, records: &[ConsumerRecord]) -> Outcome {
        let (verb, format) = (self.verb, self.format);
        let print = |record: &ConsumerRecord, out: &mut Vec<u8>| {
            verb.print(format, record, out);
            true
        };
        self.receiving.write_with(records, verb.count, print).await
    }

    /// Polls records, searches them, and decodes the keys and values of the matches.
    async fn poll(&mut self) -> Result<(Vec<ConsumerRecord>, Matches), Failure> {
        let polled = self.receiving.consumer.poll(Duration::from_millis(500)).await;
        let mut records =
            polled.map_err(|error| poll_failure(error, self.verb.group.as_deref()))?;
        if records.is_empty() {
            self.explain_empty_poll().await;
        }
        if self.search.is_none() && self.schemas.is_none() {
            return Ok((records, Matches(None)));
        }

        self.scan.records += records.len() as u64;
        let parts = records.iter().flat_map(|record| record.key.iter().chain(&record.value));
        self.scan.bytes += parts.map(|part| part.len() as u64).sum::<u64>();

        let mut found = BTreeSet::new();
        for record in &mut records {
            if self.select(record, false).await? && self.search.is_some() {
                found.insert((record.partition.clone(), record.offset));
            }
        }
        Ok((records, Matches(self.search.is_some().then_some(found))))
    }

    /// Whether `record` matches the search, in which case it gets its printed form. If it `is_scanned`,
    /// its stored bytes match, or it needs decoding.
    async fn select(
        &mut self,
        record: &mut ConsumerRecord,
        is_scanned: bool,
    ) -> Result<bool, Failure> {
        let formats = [
            self.verb.key_format.unwrap_or_default().readable(self.verb.readable.is_on()),
            self.verb.value_format(),
        ];
        if let Some(search) = &self.search {
            let decodes = |_: &&mut Schemas| self.has_format || search.needs_decoding(record);
            let decoder = self.schemas.as_mut().filter(decodes);
            let is_stored_form =
                decoder.is_some() && self.verb.value_format.is_none() && !self.verb.grep.is_empty();
            let is_found = match decoder {
                Some(schemas) => schemas.finds(search, record, formats).await?,
                None => is_scanned || search.finds(record),
            };
            if !is_found {
                return Ok(false);
            }
            if is_stored_form && !std::mem::replace(&mut self.has_noted_encoding, true) {
                self.receiving.terminal.error(
                    "note: matches are printed as they are stored; --value-format typed decodes them",
                );
            }
        }

        if let Some(schemas) = &mut self.schemas
            && (self.has_format || (formats != [ValueFormat::Raw; 2] && is_encoded(record)))
        {
            schemas.show(record, formats).await?;
        }
        Ok(true)
    }

    /// The next offset to read in `partition`, or `end` if the rest is skipped as unavailable.
    async fn position(&mut self, partition: &TopicPartition, end: i64) -> Result<i64, Failure> {
        if end <= 0 {
            return Ok(0);
        }
        // A lookup passes over all partitions, and this runs for each of them after every poll.
        let found = match self.receiving.consumer.known_position(partition) {
            Some(known) => Ok(known),
            None => self.receiving.consumer.position(partition).await,
        };
        match found {
            Ok(position) if position.get() >= end => Ok(position.get()),
            _ if self.client.omit_if_abandoned(partition) => Ok(end),
            position => Ok(position?.get()),
        }
    }

    async fn is_at_end(&mut self) -> Result<bool, Failure> {
        if !self.is_ending {
            return Ok(false);
        }
        let assigned = self.receiving.consumer.assignment();
        if assigned.is_empty() {
            // The group has not assigned partitions yet, or there is nothing to read.
            return Ok(self.ends.is_empty());
        }
        let (mut done, count) = (Vec::new(), assigned.len());
        for partition in assigned {
            let end = self.ends.get(&partition).copied().unwrap_or(0);
            let position = self.position(&partition, end).await?;
            let left = u64::try_from(end.saturating_sub(position)).unwrap_or(0);
            self.scan.left.insert(partition.clone(), left);
            if left == 0 {
                done.push(partition);
            }
        }
        self.scan.all = self.scan.all.max(self.scan.left.values().sum());
        if self.verb.group.is_none() {
            self.receiving.consumer.pause(&done)?;
        }
        Ok(done.len() == count)
    }

    fn report_progress(&mut self) {
        if !self.scan.is_reported {
            return;
        }
        let (scan, found) = (&self.scan, self.receiving.count);
        self.progress.tell(self.receiving.terminal, |elapsed| {
            let looked = format!(
                "{} scanned, {} found, {}",
                grouped_plural(scan.records, "record"),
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
    fn report_totals(&mut self) {
        self.receiving.terminal.clear_status();
        if !self.scan.is_reported || self.receiving.terminal.is_closed {
            return;
        }
        let elapsed = self.progress.elapsed();
        self.receiving.terminal.error(format!(
            "{} of {} found, {} scanned in {:.1} s",
            HumanCount(self.receiving.count),
            grouped_plural(self.scan.records, "record"),
            HumanBytes(self.scan.bytes),
            elapsed.as_secs_f64()
        ));
    }
}

/// Adds the next step to the error for lost records.
fn poll_failure(error: ClientError, group: Option<&str>) -> Failure {
    if error.code() != Some(ErrorCode::OFFSET_OUT_OF_RANGE) {
        return error.into();
    }
    Failure::from(error).with_hint(match group {
        Some(group) => format!(
            "to continue without those records, choose a position for that partition with \
             `keld group reset {}`",
            shell_arguments(group, &["TOPIC", "-p", "N", "--to", "earliest", "--execute"])
        ),
        None => "run the command again to read the records that are left".to_owned(),
    })
}

/// Whether `enable.auto.commit` is on. librdkafka also spells false as `f` and `0`, and both it and
/// the Java client ignore case.
fn may_commit(settings: &Properties) -> bool {
    let value = settings.get("enable.auto.commit").unwrap_or_default().trim();
    !["false", "f", "0"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// Returns a warning if the start offset given with `-o` has no effect, because the consumer group
/// given with `-g` resumes from its committed offsets.
fn unused(group: Option<&str>, offset: Option<&str>, start: Start) -> Option<String> {
    let is_used = matches!(start, Start::Beginning | Start::End);
    let (group, offset) = (group.filter(|_| !is_used)?, offset?);
    Some(format!(
        "warning: -o {offset} has no effect with -g, because a group resumes at its committed \
         offsets; `keld group reset {}` changes them",
        shell_arguments(group, &["--to", shell_quote(offset).as_str()])
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_commit_is_off_in_every_spelling() {
        assert!(may_commit(&Properties::new()));
        for (value, expected) in [("false", false), ("False ", false), ("0", false), ("true", true)]
        {
            let settings: Properties = [("enable.auto.commit", value)].into_iter().collect();
            assert_eq!(may_commit(&settings), expected, "{value}");
        }
    }

    #[test]
    fn an_offset_that_a_group_ignores_causes_a_warning() {
        let warning = unused(Some("g"), Some("-10"), Start::FromEnd(-10)).expect("a warning");
        assert!(warning.contains("`keld group reset g --to -10`"), "{warning}");
        assert_eq!(unused(Some("g"), Some("beginning"), Start::Beginning), None);
        assert_eq!(unused(None, Some("-10"), Start::FromEnd(-10)), None);
    }
}
