//! The settings with which the `file` source reads CSV and JSON instead of log lines.

use keld_client::Schemas;
use keld_pipes::csv_conversion::DateColumn;
use keld_pipes::rows::{RowError, RowFormat, RowOptions};
use keld_pipes::{CLASS, DecimalMark, LogZone, Options, Pipe, PipeDirection, Transform};

use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;

/// The `file` source's settings that apply to only some values of `source.format`, each with those
/// values.
const FORMATS_BY_SETTING: [(&str, &[&str]); 10] = [
    ("infer.types", &["csv", "tsv"]),
    ("events", &["lines"]),
    ("level.scale", &["lines"]),
    ("key", &["csv", "tsv", "json"]),
    ("separator", &["csv"]),
    ("columns", &["csv", "tsv"]),
    ("skip.lines", &["csv", "tsv"]),
    ("header.rows", &["csv", "tsv"]),
    ("totals", &["csv", "tsv"]),
    ("decimal", &["csv", "tsv"]),
];

/// Returns the options for reading CSV or JSON rows, or `None` if the source reads log lines.
pub(super) fn row_options(
    options: &Options,
    steps: &[Transform],
    bytes_max: usize,
) -> Result<Option<RowOptions>, PipeError> {
    let format = options.text("format");
    for (name, formats) in FORMATS_BY_SETTING {
        let default =
            super::KIND.settings.iter().find(|it| it.name == name).and_then(|it| it.default);
        if Some(options.text(name)) != default && !formats.contains(&format) {
            return Err(PipeError::config(format!(
                "source.{name} requires source.format={}",
                formats.join(" or ")
            )));
        }
    }
    let dates = date_columns(options)?;
    let given = |name: &str| Some(options.text(name)).filter(|text| !text.is_empty());
    let separator = given("separator").map(RowOptions::parse_separator).transpose();
    let separator =
        separator.map_err(|error| PipeError::config(format!("source.separator {error}")))?;
    let format = match format {
        "csv" => RowFormat::Csv { separator },
        "tsv" => RowFormat::Csv { separator: Some(b'\t') },
        "json" => RowFormat::Json,
        _ => return Ok(None),
    };
    let has_comma = options.text("decimal") == "comma";
    Ok(Some(RowOptions {
        format,
        key: given("key").map(str::to_owned),
        columns: options.list("columns").map(str::to_owned).collect(),
        skip_lines: options.number("skip.lines"),
        header_rows: u8::try_from(options.number("header.rows")).ok().filter(|rows| *rows > 0),
        skips_non_data: false,
        rejects_totals: options.text("totals") == "reject",
        // A schema gives the cells their types.
        infers_types: options.is("infer.types") && steps.iter().all(|it| it.subject().is_none()),
        dates,
        decimal_mark: if has_comma { DecimalMark::Comma } else { DecimalMark::Point },
        bytes_max,
    }))
}

fn date_columns(options: &Options) -> Result<Vec<DateColumn>, PipeError> {
    // An export is rarely made on the node that reads it, so the default is not the node's zone.
    let zone = match options.text("zone") {
        "local" => LogZone::default(),
        name => {
            LogZone::parse(name).map_err(|it| PipeError::config(format!("source.zone: {it}")))?
        }
    };
    let dates = options.all("date.format.").map(|(column, format)| {
        if !matches!(options.text("format"), "csv" | "tsv") {
            return Err(format!("source.date.format.{column} requires source.format=csv or tsv"));
        }
        let invalid = |_| format!("source.date.format.{column} must be a format such as %d.%m.%Y");
        let date = format!("{column}={format}").parse::<DateColumn>().map_err(invalid)?;
        Ok(date.in_zone(zone.clone()))
    });
    dates.collect::<Result<_, _>>().map_err(PipeError::config)
}

/// The message of `error`, with the setting that avoids it.
pub(super) fn with_advice(error: &RowError) -> String {
    let advice = match error {
        RowError::Title | RowError::OtherSeparator(_) => {
            "set source.skip.lines to start at the header"
        }
        RowError::NoHeader => {
            "set source.columns, or source.header.rows=1 if that row has the names"
        }
        RowError::SecondHeader => {
            "set source.header.rows=2 or more if it belongs to the header, or 1 if it is data"
        }
        RowError::AmbiguousSeparator(..) => "set source.separator, and read the file again",
        RowError::Misfit { .. } => "correct that cell, or register a schema to choose the types",
        RowError::Totals => "set source.totals=keep if it is data",
        _ => return error.to_string(),
    };
    format!("{error}: {advice}")
}

/// Returns a warning if a file looks like CSV, TSV or a JSON array, but is read as log lines
/// because `source.format` is not set.
pub(super) fn format_hint(path: &str, head: &[u8]) -> Option<String> {
    let format = match &*path.trim_end_matches(".gz").rsplit_once('.')?.1.to_ascii_lowercase() {
        "csv" => "csv",
        "tsv" => "tsv",
        "json" if head.iter().find(|byte| byte.is_ascii_graphic()) == Some(&b'[') => "json",
        _ => return None,
    };
    Some(format!(
        "{path} is read as log lines: set source.format={format} to read its records, or \
         source.format=lines"
    ))
}

/// Returns a copy of the pipe with an added `convert` transform, if its `file` source reads CSV or
/// JSON into a single topic that has a registered value schema. Returns `None` otherwise, and if
/// the pipe already has such a transform.
pub(crate) async fn with_topic_schema(job: &PipeContext) -> Result<Option<Pipe>, PipeError> {
    let PipeDirection::In { kind, options, to, .. } = &job.pipe.way else { return Ok(None) };
    let has_one_topic = !to.contains(CLASS) && job.pipe.steps.iter().all(|it| it.topic().is_none());
    let reads_rows = kind.name == super::KIND.name && options.text("format") != "lines";
    if !reads_rows || !has_one_topic || job.pipe.subject().is_some() {
        return Ok(None);
    }
    let subject = format!("{to}-value");
    let id = Schemas::new(&job.worker.client).latest(&subject).await;
    let context = format!("cannot look up schema {subject}");
    if id.map_err(|error| PipeError::from(error).context(context))?.is_none() {
        return Ok(None);
    }
    let mut pipe = Pipe::clone(&job.pipe);
    pipe.steps.push(Transform::parse(&format!("convert {subject}")).map_err(PipeError::config)?);
    Ok(Some(pipe))
}
