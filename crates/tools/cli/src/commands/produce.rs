//! `keld produce`: records from standard input or a file.

mod destination;
mod records;
mod rows;

use std::io::{BufRead, Read as _};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use keld_client::{Admin, ProducerRecord, TransactionConfig};
use keld_env::Env;
use keld_record::Header;
use keld_types::{PartitionIndex, TransactionalId};
use serde_json::json;

use self::destination::Destination;
use self::records::Records;
use self::rows::{RowArgs, RowSender};
use super::default_flags::ReadableArgs;
use super::strict::StrictArgs;
use super::{Connect, Topics, value_enums};
use keld_kafka_tools::scripts::{compression_at_level, producer_config};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kcat_format::unescape;
use keld_ops::partitioners::Partitioner;
use keld_ops::schema_serde::{Schemas, ValueFormat};
use keld_ops::shared_arguments::number;
use keld_ops::shared_reports::Note;
use keld_ops::shutdown_signal::Stop;
use keld_ops::text_formatting::plural;
use keld_terminal::delivery_tracker::DeliveryTracker;
use keld_terminal::input::{InputRecords, READ_BYTES};
use keld_terminal::output::{OutputFormat, ReportTable};
use keld_terminal::stdio::Terminal;

pub(super) const EXAMPLES: &str = "\
Examples:
  keld produce greetings <<< hello
  seq 1000 | keld produce numbers -z zstd
  keld produce orders -K : -f orders.txt             # lines of key:value
  keld produce orders -K '\\t' < orders.tsv           # \\n \\r \\t \\0 \\xNN as in a format
  keld produce orders --format csv --key-column id -f orders.csv   # a JSON object per row
  keld produce orders --format json -f orders.json   # a record per item of the array
  keld produce orders -k 42 -H source=cli -Z <<< ''  # a tombstone for key 42
  keld produce orders -k 42 -Z -X partitioner=consistent_random <<< ''   # if librdkafka wrote it
  keld produce images -k logo --whole -f logo.png    # the file as one record
  keld consume orders -o beginning -e -J > orders.json
  keld produce copy -J -f orders.json                # the same records, byte for byte
  keld produce orders -f orders.txt --transactional-id load   # the whole file or nothing

Lines are written as raw bytes. The exception is a byte-order mark at the start of the input: a
UTF-8 mark is removed, and input with a UTF-16 mark is converted to UTF-8.";

/// The maximum size of the input with `--whole`, which bounds memory use.
const WHOLE_BYTES_MAX: u64 = 64 << 20;

/// The batch size for large input, unless the user sets `batch.size`.
const BULK_BATCH_BYTES: usize = 256 << 10;

#[derive(Debug, Args)]
pub(super) struct Produce {
    #[command(flatten)]
    topics: Topics,
    /// Partition to write to (default: chosen by key).
    #[arg(short, long)]
    partition: Option<i32>,
    /// Key for all records.
    #[arg(short, long, conflicts_with = "key_delimiter")]
    key: Option<String>,
    /// Separator between key and value in a line, such as : or \t.
    #[arg(short = 'K', long)]
    key_delimiter: Option<String>,
    /// Single-byte record delimiter (a newline by default).
    #[arg(short = 'D', long, default_value = "\n")]
    delimiter: String,
    /// Record header (repeatable).
    #[arg(short = 'H', long, value_name = "KEY=VALUE")]
    header: Vec<String>,
    /// Compression codec: gzip, snappy, lz4, zstd or none.
    #[arg(short = 'z', long, default_value = "none")]
    compression: String,
    /// Send empty keys and values as null.
    #[arg(short = 'Z', long)]
    null_empty: bool,
    /// Read this file instead of standard input.
    #[arg(short, long)]
    file: Option<String>,
    /// Send the whole input as one record, byte for byte.
    #[arg(long, conflicts_with_all = ["key_delimiter", "delimiter", "json", "format", "encoding"])]
    whole: bool,
    /// Read JSON lines as written by `keld consume -J` or `kcat -J`: key, value, headers, timestamp.
    #[arg(short = 'J', long, conflicts_with_all = ["key", "key_delimiter", "delimiter", "null_empty"])]
    json: bool,
    /// With -J, keep each record's original partition number.
    #[arg(long, requires = "json", conflicts_with = "partition")]
    same_partitions: bool,
    /// Value encoding: raw bytes, or avro or auto to encode JSON with the latest schema of
    /// TOPIC-value. Without this option, CSV and JSON input uses that schema if there is one
    /// [default: raw]
    #[arg(long, value_parser = value_enums::value_format())]
    value_format: Option<ValueFormat>,
    #[command(flatten)]
    readable: ReadableArgs,
    /// Wait for each record's ack before sending the next.
    #[arg(long)]
    sync: bool,
    /// Write all records in one transaction with this ID. It must finish within -X
    /// transaction.timeout.ms (default: one minute).
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// Print the number of records written to standard error.
    #[arg(short, long)]
    verbose: bool,
    /// Print the number of records written to standard output, in this format.
    #[arg(short, long, value_enum)]
    output: Option<OutputFormat>,
    #[command(flatten)]
    strict: StrictArgs,
    /// Create a missing topic (default, unless --strict is given).
    #[arg(long, overrides_with = "no_allow_new_topic", hide_short_help = true)]
    allow_new_topic: bool,
    /// Warn, and so fail, if the topic does not exist.
    #[arg(long)]
    no_allow_new_topic: bool,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    rows: RowArgs,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, verb: Produce) -> Outcome {
    let topic = verb.topics.one()?;
    let mut template = ProducerRecord::new(topic.clone(), Bytes::new());
    template.partition = verb.partition.map(PartitionIndex::new);
    template.key = verb.key.clone().map(Bytes::from);
    for header in &verb.header {
        let (key, value) = header
            .split_once('=')
            .ok_or_else(|| Failure::usage(format!("`{header}` is not KEY=VALUE")))?;
        template.headers.push(Header {
            key: Bytes::from(key.to_owned()),
            value: Some(Bytes::from(value.to_owned())),
        });
    }
    let [delimiter] = unescape(&verb.delimiter)?[..] else {
        return Err(Failure::usage("the delimiter must be one byte"));
    };
    let line_flags =
        [("-K", verb.key_delimiter.is_some()), ("-D", delimiter != b'\n'), ("-Z", verb.null_empty)];
    let line_flag = line_flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag));
    let row_options = verb.rows.options(line_flag)?;
    let records = Records::new(&verb, template.clone())?;
    let settings = verb.connect.settings()?;
    let mut config = producer_config(&settings)?;
    if let Some(text) = verb.connect.given("allow.auto.create.topics") {
        config.create_topics = text.to_lowercase().parse().map_err(|_| {
            Failure::usage(format!("allow.auto.create.topics={text} must be true or false"))
        })?;
    }
    if settings.get("batch.size").is_none() {
        config.bulk_batch_bytes = Some(BULK_BATCH_BYTES);
    }
    if settings.get("compression.type").is_none() {
        config.compression = compression_at_level(&verb.compression, &settings)?;
    }
    let client = verb.connect.client(env, &settings)?;
    let (input, file): (Box<dyn BufRead + Send>, _) = match &verb.file {
        Some(path) => {
            let unreadable =
                |error: std::io::Error| Failure::failed(format!("cannot read {path}: {error}"));
            let file = std::fs::File::open(path).map_err(unreadable)?;
            let copy = file.try_clone().map_err(unreadable)?;
            (Box::new(std::io::BufReader::with_capacity(READ_BYTES, file)), Some(copy))
        }
        None => match terminal.take_input() {
            Some(input) => (input as Box<dyn BufRead + Send>, None),
            None => return Ok(()),
        },
    };
    let partitioner = verb.connect.given("partitioner").map(Partitioner::parse).transpose();
    if let Err(failure) = &partitioner {
        let warning = Note::Warning(format!("-X partitioner has no effect: {}", failure.message()));
        verb.strict.report(terminal, &[warning])?;
    }
    let partitioner = partitioner.ok().flatten();
    let admin = Admin::new(client.clone());
    let mut destination =
        Destination::new(admin, topic.clone(), partitioner, config.create_topics, verb.strict);
    destination.allows_new_topic =
        verb.allow_new_topic || !(verb.no_allow_new_topic || verb.strict.is_explicit());
    let subject = format!("{topic}-value");
    let mut warnings = Vec::new();
    let row_schema = match row_options {
        Some(_) => rows::schema(&client, &topic, verb.value_format, &mut warnings).await?,
        None => None,
    };
    let strings =
        verb.value_format.unwrap_or(ValueFormat::Auto).readable(verb.readable.is_on()).strings();
    let row_schema = row_schema.map(|schema| schema.with_strings(strings));
    verb.strict.report(terminal, &warnings)?;
    let id = verb.transactional_id.as_deref().or(settings.get("transactional.id"));
    let mut sending = match id {
        None => DeliveryTracker::start(&client, config, verb.sync)?,
        Some(id) => {
            let mut transaction = TransactionConfig::new(TransactionalId::new(id.trim()));
            if let Some(text) = settings.get("transaction.timeout.ms") {
                let timeout_ms = number("transaction.timeout.ms", text)?;
                transaction.timeout = Duration::from_millis(timeout_ms);
            }
            DeliveryTracker::start_transaction(&client, config, transaction, verb.sync).await?
        }
    };
    let outcome = if let Some(options) = row_options {
        let mut rows =
            RowSender::new(template, row_schema, id.is_some(), &verb.rows, &mut destination);
        let outcome = rows.send_all((terminal, env), (input, file), options, &mut sending).await;
        rows.warnings().for_each(|warning| terminal.error(warning));
        outcome
    } else {
        let format = verb.value_format.unwrap_or_default().readable(verb.readable.is_on());
        let by = Schemas::new(&client, format).map(|schemas| (schemas, format, subject));
        let mut lines = LineSender { records, destination: &mut destination, by };
        let outcome = match verb.whole {
            true => lines.send_whole(terminal, env, input, &mut sending).await,
            false => {
                let pieces = InputRecords::start(env, input, delimiter, verb.rows.encoding);
                lines.send_all(terminal, pieces, &mut sending).await
            }
        };
        if let Some(warning) = lines.records.warning() {
            terminal.error(warning);
        }
        outcome
    };
    let written = sending.finish(terminal, matches!(outcome, Ok(true))).await;
    outcome?;
    let written = written?;
    destination.warn(terminal).await;
    if verb.verbose {
        terminal.error(format!("wrote {} to {topic}", plural(written, "record")));
    }
    if let Some(form) = verb.output {
        let mut rows = ReportTable::new(&["topic", "written"]);
        rows.push(vec![json!(topic.as_str()), json!(written)]);
        rows.print(terminal, form);
    }
    Ok(())
}

/// Converts lines, or the whole input, to records and sends them.
struct LineSender<'a> {
    records: Records<'a>,
    destination: &'a mut Destination,
    /// The schemas, format and subject with which values are encoded.
    by: Option<(Schemas, ValueFormat, String)>,
}

impl LineSender<'_> {
    /// Sends each line. Returns false if a signal stopped it.
    async fn send_all(
        &mut self,
        terminal: &mut Terminal,
        mut pieces: InputRecords,
        sending: &mut DeliveryTracker,
    ) -> Result<bool, Failure> {
        while let Some(piece) = pieces.next().await? {
            let mut following = None;
            if self.records.has_other_line_ends(&piece) {
                following = Some(pieces.next().await?.ok_or_else(|| {
                    Failure::failed(
                        "nothing was written: the input's lines end with a carriage return",
                    )
                    .with_hint(r"add -D '\r' for a record per line, or --whole for one record")
                })?);
            }
            if let Some(hint) = self.records.format_hint(&piece) {
                terminal.error(hint);
            }
            for piece in std::iter::once(piece).chain(following) {
                self.send(terminal, piece, sending).await?;
            }
        }
        Ok(!pieces.is_cut())
    }

    /// Sends `input` as one record. A part of it is never sent.
    async fn send_whole(
        &mut self,
        terminal: &mut Terminal,
        env: &Env,
        input: Box<dyn BufRead + Send>,
        sending: &mut DeliveryTracker,
    ) -> Result<bool, Failure> {
        let mut stop = Stop::on_signals(env)?;
        let read = env.block("read input", move || {
            let mut bytes = Vec::new();
            input.take(WHOLE_BYTES_MAX + 1).read_to_end(&mut bytes).map(|_| bytes)
        });
        let bytes = tokio::select! {
            biased;
            () = stop.requested() => return Err(Failure::failed("interrupted; nothing was written")),
            read = read => read.ok_or_else(|| Failure::failed("cannot read the input"))?,
        };
        let bytes =
            bytes.map_err(|error| Failure::failed(format!("cannot read the input: {error}")))?;
        if bytes.len() as u64 > WHOLE_BYTES_MAX {
            let limit = WHOLE_BYTES_MAX >> 20;
            return Err(Failure::failed(format!("--whole takes at most {limit} MiB of input")));
        }

        self.send(terminal, bytes.into(), sending).await?;
        Ok(true)
    }

    async fn send(
        &mut self,
        terminal: &mut Terminal,
        piece: Bytes,
        sending: &mut DeliveryTracker,
    ) -> Outcome {
        let Some(mut record) = self.records.read(piece)? else { return Ok(()) };
        if let (Some((schemas, format, subject)), Some(value)) = (&mut self.by, &record.value) {
            // Boxed, so that records without a schema do not move the state of its requests.
            record.value = Some(Box::pin(schemas.written(*format, subject, value)).await?);
        }
        self.destination.place(terminal, &mut record).await?;
        sending.send(terminal, record).await
    }
}
