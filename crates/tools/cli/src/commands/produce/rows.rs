//! `keld produce --format`: one record for each row of a table or item of a JSON array.

use std::fs::File;
use std::io::{BufRead, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::pin::pin;
use std::time::Duration;

use clap::{Args, ValueEnum};
use keld_client::{Client, ProducerRecord, SchemaFault, SchemaLookupError, Schemas};
use keld_config::{Encoding, encoding_of, other_format, parse_encoding};
use keld_env::Env;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::records::newest_have_schema;
use keld_ops::schema_serde::ValueFormat;
use keld_ops::shared_reports::Note;
use keld_ops::shutdown_signal::Stop;
use keld_ops::text_formatting::{plural, shell_quote};
use keld_pipes::csv_conversion::DateColumn;
use keld_pipes::rows::{
    InputState, Row, RowCheckpoint, RowError, RowFormat, RowOptions, RowReader,
};
use keld_pipes::{DecimalMark, RecordError, RegisteredSchema};
use keld_terminal::delivery_tracker::DeliveryTracker;
use keld_terminal::input::READ_BYTES;
use keld_terminal::stdio::Terminal;
use keld_types::{ErrorCode, TopicName};

use super::destination::Destination;

/// The maximum size of a row in bytes. It exceeds any broker's default limit and bounds memory use.
const ROW_BYTES_MAX: usize = 16 << 20;

/// How long the reader may wait for more rows to look at, before it sends those that it has.
const SAMPLE_TIMEOUT: Duration = Duration::from_millis(500);

/// The number of leading bytes that can hold a byte-order mark or the magic of another format.
const HEAD_BYTES: usize = 6;

type Input = Box<dyn BufRead + Send>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum InputFormat {
    /// One record per line
    Lines,
    /// One JSON object per row of a table with a header row
    Csv,
    /// CSV with tabs between the fields
    Tsv,
    /// One record per item of a JSON array, or per JSON value
    Json,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "CSV and JSON input")]
pub(super) struct RowArgs {
    /// Input format (default: lines).
    #[arg(long, value_enum, ignore_case = true, conflicts_with = "json")]
    format: Option<InputFormat>,
    /// Column, or field of a JSON item, that holds the record key.
    #[arg(long, value_name = "NAME", visible_alias = "key-field", conflicts_with = "key")]
    key_column: Option<String>,
    /// Character between CSV fields (default: detected in the first rows).
    #[arg(long, value_name = "CHAR", value_parser = RowOptions::parse_separator)]
    separator: Option<u8>,
    /// Column names for input without a header row, comma separated.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
    /// Number of lines to ignore above the header row.
    #[arg(long, value_name = "N")]
    skip_lines: Option<u64>,
    /// Number of rows in the header (default: a row of units or of names is recognized by its content).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=10), conflicts_with = "columns")]
    header_rows: Option<u8>,
    /// Skip rows that look like totals or like a second header row.
    #[arg(long)]
    skip_non_data: bool,
    /// Write columns of numbers or booleans with those types, and empty cells as null.
    #[arg(long)]
    infer_types: bool,
    /// Read a column as dates or times in a strptime format, such as day=%d.%m.%Y (repeatable).
    #[arg(long, value_name = "COLUMN=FORMAT")]
    date_format: Vec<DateColumn>,
    /// Read 1,5 as a number where the schema expects one, or with --infer-types.
    #[arg(long)]
    decimal_comma: bool,
    /// Encoding of input without a byte-order mark, such as windows-1252 or gbk (default: utf-8, and lines stay bytes).
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    pub(super) encoding: Option<&'static Encoding>,
}

impl RowArgs {
    /// Returns the options for reading CSV or JSON rows, or `None` if the input is read as plain
    /// lines. `line_flag` names a flag that the user gave and that is valid only for plain lines.
    pub(super) fn options(&self, line_flag: Option<&str>) -> Result<Option<RowOptions>, Failure> {
        let format = match self.format {
            None | Some(InputFormat::Lines) => None,
            Some(InputFormat::Csv) => Some(RowFormat::Csv { separator: self.separator }),
            Some(InputFormat::Tsv) => {
                Some(RowFormat::Csv { separator: self.separator.or(Some(b'\t')) })
            }
            Some(InputFormat::Json) => Some(RowFormat::Json),
        };
        let (table, any) = (matches!(format, Some(RowFormat::Csv { .. })), format.is_some());
        for (flag, is_given, applies, formats) in [
            ("--key-column", self.key_column.is_some(), any, "csv, tsv or json"),
            ("--separator", self.separator.is_some(), table, "csv"),
            ("--columns", !self.columns.is_empty(), table, "csv or tsv"),
            ("--skip-lines", self.skip_lines.is_some(), table, "csv or tsv"),
            ("--header-rows", self.header_rows.is_some(), table, "csv or tsv"),
            ("--skip-non-data", self.skip_non_data, table, "csv or tsv"),
            ("--infer-types", self.infer_types, table, "csv or tsv"),
            ("--date-format", !self.date_format.is_empty(), table, "csv or tsv"),
            ("--decimal-comma", self.decimal_comma, table, "csv or tsv"),
            (line_flag.unwrap_or_default(), line_flag.is_some(), !any, "lines"),
        ] {
            if is_given && !applies {
                return Err(Failure::usage(format!("{flag} requires --format {formats}")));
            }
        }
        Ok(format.map(|format| RowOptions {
            format,
            key: self.key_column.clone(),
            columns: self.columns.clone(),
            skip_lines: self.skip_lines.unwrap_or_default(),
            header_rows: self.header_rows,
            skips_non_data: self.skip_non_data,
            rejects_totals: false,
            infers_types: self.infer_types,
            dates: self.date_format.clone(),
            decimal_mark: if self.decimal_comma { DecimalMark::Comma } else { DecimalMark::Point },
            bytes_max: ROW_BYTES_MAX,
        }))
    }

    /// Returns a hint to use `--format` if input that is read as plain lines looks like CSV, TSV or
    /// a JSON array.
    pub(super) fn hint(&self, file: Option<&str>, first_line: &[u8]) -> Option<String> {
        let extension =
            file.and_then(|file| file.rsplit_once('.')).map(|(_, it)| it.to_lowercase());
        let line = first_line.trim_ascii();
        let after_bracket = line.strip_prefix(b"[").map(<[u8]>::trim_ascii_start);
        let (format, unit) = match (extension.as_deref(), after_bracket) {
            (Some("json"), Some(_)) | (_, Some([] | [b'{', ..])) => ("json", "array item"),
            (Some("tsv"), _) => ("tsv", "row"),
            (Some("csv"), _) => ("csv", "row"),
            _ if line.starts_with(b"sep=") && line.len() == 5 => ("csv", "row"),
            _ => return None,
        };
        self.format.is_none().then(|| {
            format!(
                "hint: each line becomes a record; pass --format {format} for one record per {unit}, \
                 or --format lines to hide this hint"
            )
        })
    }
}

/// The schema with which rows are written: the latest of the topic's subject, unless the user asks
/// for raw values.
pub(super) async fn schema(
    client: &Client,
    topic: &TopicName,
    format: Option<ValueFormat>,
    warnings: &mut Vec<Note>,
) -> Result<Option<RegisteredSchema>, Failure> {
    if format == Some(ValueFormat::Raw) {
        return Ok(None);
    }
    let subject = &format!("{topic}-value");
    let mut schemas = Schemas::new(client);
    let latest = schemas.try_latest(subject).await;

    // Apache Kafka denies `_schemas` even if that topic does not exist, so its denial says nothing
    // about a schema. That of a registry does.
    if matches!(latest, Err(SchemaLookupError::Denied(_)))
        && format.is_none()
        && client.schema_registry().is_none()
        && !client.broker_looks_up(subject).await.map_err(SchemaFault::from)?
    {
        if Box::pin(may_have_schema_id(client, topic)).await {
            warnings.push(Note::Warning(format!(
                "the rows are written as JSON, but {subject} may have a schema, and you may not \
                 read _schemas: set schema.registry.url, or pass --value-format raw if JSON is right"
            )));
        }
        return Ok(None);
    }

    let Some(id) = latest.map_err(SchemaFault::from)?.and_then(|id| i32::try_from(id).ok()) else {
        let hint = format!("register one: keld schema register {} FILE", shell_quote(subject));
        let missing = Failure::failed(format!("{subject} has no schema")).with_hint(hint);
        return if format.is_some() { Err(missing) } else { Ok(None) };
    };
    let schema = RegisteredSchema::new(id, schemas.schema(id.into()).await?);
    schemas
        .check_writable(id.into())
        .map_err(|rule| Failure::failed(format!("{subject}: {rule}")))?;
    if format == Some(ValueFormat::Avro) && !schema.is_avro() {
        return Err(Failure::failed(format!("the schema of {subject} is not Avro"))
            .with_hint("use --value-format auto"));
    }
    Ok(Some(schema))
}

/// Whether the newest records of `topic` have a schema ID, or cannot be read.
async fn may_have_schema_id(client: &Client, topic: &TopicName) -> bool {
    let described = client.topic(topic, false).await;
    if described.is_err_and(|error| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) {
        return false;
    }
    newest_have_schema(client, topic.as_str()).await.unwrap_or(true)
}

/// Converts rows to records and sends them.
pub(super) struct RowSender<'a> {
    /// A record with the fields that all produced records share, from which each one is built.
    template: ProducerRecord,
    schema: Option<RegisteredSchema>,
    is_transactional: bool,
    sent: u64,
    encoding: Option<&'static Encoding>,
    destination: &'a mut Destination,
    infers_types: bool,
    /// `None` until the first bytes have shown the encoding.
    reader: Option<RowReader>,
}

impl<'a> RowSender<'a> {
    pub(super) fn new(
        template: ProducerRecord,
        schema: Option<RegisteredSchema>,
        is_transactional: bool,
        arguments: &RowArgs,
        destination: &'a mut Destination,
    ) -> Self {
        Self {
            template,
            schema,
            is_transactional,
            sent: 0,
            encoding: arguments.encoding,
            destination,
            infers_types: arguments.infer_types,
            reader: None,
        }
    }

    /// Sends the rows of `input` up to the first invalid one. Returns false if a signal stopped it.
    /// `file` is the same input, if the user named one.
    pub(super) async fn send_all(
        &mut self,
        (terminal, env): (&mut Terminal, &Env),
        (mut input, mut file): (Input, Option<File>),
        mut options: RowOptions,
        sending: &mut DeliveryTracker,
    ) -> Result<bool, Failure> {
        options.infers_types &= self.schema.is_none();
        let mut stop = Stop::on_signals(env)?;
        // When the reader must send the rows that it holds. Input that trickles in never pauses.
        let mut deadline = None;
        loop {
            let bytes_min = if self.reader.is_none() { HEAD_BYTES } else { 1 };
            let mut read =
                pin!(env.block("read input", move || (read(&mut *input, bytes_min), input)));
            let read = loop {
                let pause = env.clock.sleep_until(deadline.unwrap_or_default());
                tokio::select! {
                    biased;
                    () = stop.requested() => return Ok(false),
                    read = &mut read => {
                        break read.ok_or_else(|| Failure::failed("cannot read the input"))?;
                    }
                    () = pause, if deadline.is_some() => {}
                }
                deadline = None;
                self.send_rows(terminal, InputState::Paused, sending).await?;
            };

            input = read.1;
            let bytes = read.0.map_err(unreadable)?;
            match &mut self.reader {
                Some(reader) => reader.push(&bytes),
                None => {
                    let mut reader = open(options.clone(), self.encoding, &bytes)?;
                    if self.schema.is_none() {
                        reader.prefer_text();
                    }
                    self.reader = Some(reader);
                }
            }

            if let Some(file) = file.take()
                && let Some(mut reader) = self.reader.take()
            {
                let pass =
                    env.block("read input", move || consult(&mut reader, &file).map(|()| reader));
                let reader = tokio::select! {
                    biased;
                    () = stop.requested() => return Ok(false),
                    reader = pass => reader.ok_or_else(|| Failure::failed("cannot read the input"))?,
                };
                self.reader = Some(reader.map_err(unreadable)?);
            }

            let state = if bytes.len() < bytes_min { InputState::Closed } else { InputState::Open };
            let sent = self.sent;
            self.send_rows(terminal, state, sending).await?;
            if state == InputState::Closed {
                return Ok(true);
            }
            if deadline.is_none() || self.sent > sent {
                deadline = Some(env.clock.monotonic() + SAMPLE_TIMEOUT);
            }
        }
    }

    /// Sends the rows that the reader has.
    async fn send_rows(
        &mut self,
        terminal: &mut Terminal,
        state: InputState,
        sending: &mut DeliveryTracker,
    ) -> Outcome {
        while let Some(row) = self.reader.as_mut().and_then(|reader| reader.next_row(state)) {
            self.send(terminal, row, sending).await?;
        }
        Ok(())
    }

    async fn send(
        &mut self,
        terminal: &mut Terminal,
        row: Row,
        sending: &mut DeliveryTracker,
    ) -> Outcome {
        if let Some(error) = &row.error {
            return Err(self.failure(row.line, error, advice(error)));
        }

        let value = match self.schema.as_ref().map(|schema| schema.serialize(&row.item)) {
            None => row.item.bytes(),
            Some(Ok(value)) => Some(value),
            Some(Err(error)) => {
                let advice = match &error {
                    RecordError::Cell { .. } => {
                        "the topic's schema gives each column its type; pass --decimal-comma if \
                         numbers are written as 1234,5"
                    }
                    _ => "rows are written with the topic's schema; --value-format raw ignores it",
                };
                return Err(self.failure(row.line, &error, advice));
            }
        };
        let key = row.item.key.or_else(|| self.template.key.clone());
        self.sent += 1;
        let mut record = ProducerRecord { key, value, ..self.template.clone() };
        self.destination.place(terminal, &mut record).await?;
        sending.send(terminal, record).await
    }

    fn failure(&self, line: u64, error: &dyn std::error::Error, advice: &str) -> Failure {
        let outcome = match self.sent {
            sent if sent == 0 || self.is_transactional => "nothing was written".to_owned(),
            sent => format!("stopped after sending {}", plural(sent, "record")),
        };
        Failure::failed(format!("line {line}: {error}; {outcome}")).with_hint(advice)
    }

    /// The warnings to print after all input is read.
    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let notices = self.reader.iter().flat_map(RowReader::notices);
        let overruled = (self.infers_types && self.schema.is_some()).then(|| {
            "warning: --infer-types had no effect, because the topic's schema gives the types"
                .to_owned()
        });
        notices.map(|notice| format!("warning: {}", notice.for_command())).chain(overruled)
    }
}

fn advice(error: &RowError) -> &'static str {
    match error {
        RowError::TooManyFields { .. } => {
            "quote fields that contain the separator; pass --skip-lines N if a title is above the \
             header, or --separator if the wrong one was detected"
        }
        RowError::OtherSeparator(_) => {
            "pass --skip-lines N to start at the header, or name the --separator"
        }
        RowError::AmbiguousSeparator(..) => "name the --separator",
        RowError::Misfit { .. } => {
            "correct that cell, or name the input with -f, so that all rows decide the types"
        }
        RowError::Title => "pass --skip-lines N to start at the header, or name the --columns",
        RowError::NoHeader => {
            "name the --columns, or pass --header-rows 1 if that row has the names"
        }
        RowError::SecondHeader => {
            "pass --header-rows 2 or more if it belongs to the header, --header-rows 1 if it is \
             data, or --skip-lines N to start at it"
        }
        RowError::Date(_) => "check --date-format, such as day=%d.%m.%Y",
        RowError::UnclosedQuote => {
            "close the quote, or enclose the cell in quotes and double those inside it"
        }
        RowError::Encoding(_) | RowError::HeaderEncoding(_) => {
            "name the input's encoding, such as --encoding windows-1252, or correct that line"
        }
        RowError::NotHeader => "save the table as CSV, or name its --encoding",
        RowError::MissingKey { .. } => {
            "names are case-sensitive; pass --skip-lines N if a title is above the header, or \
             --columns if there is no header"
        }
        _ => "correct the input; --transactional-id writes all of it or nothing",
    }
}

/// Creates a CSV or JSON row reader. `head` holds the first bytes of the input.
fn open(
    options: RowOptions,
    named: Option<&'static Encoding>,
    head: &[u8],
) -> Result<RowReader, Failure> {
    if let Some(error) = other_format(head, named) {
        return Err(Failure::failed(error.to_string()).with_hint("save it as CSV or JSON in UTF-8"));
    }
    let (encoding, mark) = encoding_of(head, named);
    let mut reader = RowReader::new(options, encoding, RowCheckpoint::start(mark as u64));
    reader.push(head.get(mark..).unwrap_or_default());
    Ok(reader)
}

/// Lets `reader` infer its types from all of `file`, unless that is a FIFO or a device.
fn consult(reader: &mut RowReader, file: &File) -> std::io::Result<()> {
    let metadata = file.metadata()?;
    let length = if metadata.is_file() { metadata.len() } else { 0 };
    reader.consult_file(length, |from, end| {
        let mut bytes = vec![0; usize::try_from(end - from).unwrap_or(READ_BYTES)];
        let filled = file.read_at(&mut bytes, from)?;
        bytes.truncate(filled);
        Ok(bytes)
    })
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::failed(format!("cannot read the input: {error}"))
}

/// Reads what is available, but at least `bytes_min` bytes unless the input ends.
fn read(input: &mut dyn BufRead, bytes_min: usize) -> std::io::Result<Vec<u8>> {
    let (mut bytes, mut filled) = (vec![0; READ_BYTES], 0);
    while filled < bytes_min {
        match input.read(&mut bytes[filled..]) {
            Ok(0) => break,
            Ok(length) => filled += length,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    bytes.truncate(filled);
    Ok(bytes)
}
