//! Converts input lines to records. A line is a value, a key and a value, or a JSON object.

use bytes::Bytes;
use keld_client::ProducerRecord;

use super::Produce;
use keld_ops::command_error::Failure;
use keld_ops::json_record;
use keld_ops::kcat_format::unescape;

/// Parses the input lines of `keld produce` into records, and counts the lines that deserve a
/// warning.
#[derive(Debug)]
pub(super) struct Records<'a> {
    verb: &'a Produce,
    /// A record with the fields that all produced records share, from which each one is built.
    template: ProducerRecord,
    key_delimiter: Vec<u8>,
    /// The number of lines read.
    number: u64,
    /// The count of lines without a key delimiter, and the number of the first.
    without_key: Option<(u64, u64)>,
    /// The name of the topic from which the records were originally consumed, if the JSON input
    /// lines give it.
    origin: Option<String>,
}

impl<'a> Records<'a> {
    pub(super) fn new(verb: &'a Produce, template: ProducerRecord) -> Result<Self, Failure> {
        let key_delimiter = unescape(verb.key_delimiter.as_deref().unwrap_or_default())?;
        Ok(Self { verb, template, key_delimiter, number: 0, without_key: None, origin: None })
    }

    /// Whether `line` is the first of the input, and is text with a carriage return before its end.
    pub(super) fn has_other_line_ends(&self, line: &[u8]) -> bool {
        self.is_first_line()
            && std::str::from_utf8(line).is_ok_and(|it| it.trim_end_matches('\r').contains('\r'))
    }

    fn is_first_line(&self) -> bool {
        self.number == 0 && unescape(&self.verb.delimiter).is_ok_and(|it| it == b"\n")
    }

    /// Returns a hint if `line` is the first line of the input, and looks like CSV, a JSON array or
    /// several lines.
    pub(super) fn format_hint(&self, line: &[u8]) -> Option<String> {
        if self.is_first_line() && line.contains(&b'\r') {
            let warning = "warning: the first line has a carriage return, which ends no record";
            return Some(format!(r"{warning}: if it should, add -D '\r'"));
        }

        let is_plain = self.number == 0 && !self.verb.json && self.key_delimiter.is_empty();
        is_plain.then(|| self.verb.rows.hint(self.verb.file.as_deref(), line))?
    }

    /// Parses a line. Returns `None` for a blank line in JSON input.
    pub(super) fn read(&mut self, piece: Bytes) -> Result<Option<ProducerRecord>, Failure> {
        self.number += 1;
        if !self.verb.json {
            return Ok(Some(self.plain(piece)));
        }
        if piece.trim_ascii().is_empty() {
            return Ok(None);
        }
        self.json(&piece).map(Some).map_err(|reason| {
            Failure::failed(format!("line {}: {reason}", self.number))
                .with_hint("-J reads what `keld consume -J` writes: one JSON object per line")
        })
    }

    fn plain(&mut self, mut value: Bytes) -> ProducerRecord {
        let mut record = self.template.clone();
        let length = self.key_delimiter.len();
        if length > 0 {
            match value.windows(length).position(|window| window == self.key_delimiter) {
                Some(at) => {
                    record.key = Some(value.slice(..at));
                    value = value.slice(at + length..);
                }
                None => {
                    let (count, first) = self.without_key.unwrap_or((0, self.number));
                    self.without_key = Some((count + 1, first));
                }
            }
        }
        let or_null = |bytes: Bytes| (!(self.verb.null_empty && bytes.is_empty())).then_some(bytes);
        record.key = record.key.and_then(or_null);
        record.value = or_null(value);
        record
    }

    fn json(&mut self, line: &[u8]) -> Result<ProducerRecord, String> {
        let json_record::Line { topic, partition, mut record } =
            json_record::read(line, &self.template.topic).map_err(|error| error.to_string())?;
        if let Some(topic) = topic {
            let origin = self.origin.get_or_insert_with(|| topic.clone());
            if *origin != topic {
                return Err(format!(
                    "it comes from topic {topic}, the lines before it from {origin}: write one \
                     topic at a time"
                ));
            }
        }
        record.partition = self.template.partition;
        if self.verb.same_partitions {
            record.partition = Some(partition.ok_or("it has no `partition`")?);
        }
        record.headers.extend(self.template.headers.iter().cloned());
        Ok(record)
    }

    /// A warning about lines without a key, to print after all input is read.
    pub(super) fn warning(&self) -> Option<String> {
        let (count, first) = self.without_key?;
        let delimiter = self.verb.key_delimiter.as_deref().unwrap_or_default();
        let (number, have) = (self.number, if count == 1 { "has" } else { "have" });
        Some(format!(
            "warning: {count} of {number} lines {have} no `{delimiter}`, first line {first}: written \
             without a key"
        ))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use keld_types::{PartitionIndex, TopicName};

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        produce: Produce,
    }

    fn verb(arguments: &[&str]) -> Produce {
        Line::parse_from(["produce", "-t", "t"].iter().chain(arguments)).produce
    }

    fn parse(arguments: &[&str], piece: &str) -> (Option<Bytes>, Option<Bytes>) {
        let verb = verb(arguments);
        let mut template = ProducerRecord::new(TopicName::new("t"), Bytes::new());
        template.key = verb.key.clone().map(Bytes::from);
        let mut records = Records::new(&verb, template).expect("valid");
        let record = records.read(piece.to_owned().into()).expect("valid").expect("a record");
        (record.key, record.value)
    }

    #[test]
    fn keys_come_from_the_line_or_the_command() {
        let some = |text: &'static str| Some(Bytes::from(text));
        assert_eq!(parse(&[], "a:b"), (None, some("a:b")));
        assert_eq!(parse(&["-K", ":"], "a:b:c"), (some("a"), some("b:c")));
        assert_eq!(parse(&["-K", "=>"], "a=>b"), (some("a"), some("b")));
        assert_eq!(parse(&["-k", "x"], "v"), (some("x"), some("v")));
        assert_eq!(parse(&["-k", "x", "-Z"], ""), (some("x"), None));
        assert_eq!(parse(&[], ""), (None, some("")));
    }

    #[test]
    fn delimiters_are_written_as_consume_writes_them() {
        let some = |text: &'static str| Some(Bytes::from(text));
        for delimiter in ["\\t", "\t", "\\x09"] {
            assert_eq!(parse(&["-K", delimiter], "a\tb"), (some("a"), some("b")), "{delimiter}");
        }
        assert_eq!(parse(&["-K", "\\"], "a\\b"), (some("a"), some("b")));
        assert_eq!(parse(&["-K", "\\\\t"], "a\\tb"), (some("a"), some("b")));
    }

    #[test]
    fn lines_without_a_key_delimiter_cause_a_warning() {
        let verb = verb(&["-K", ":"]);
        let template = ProducerRecord::new(TopicName::new("t"), Bytes::new());
        let mut records = Records::new(&verb, template).expect("valid");
        for line in ["a:1", "b", "c"] {
            records.read(line.into()).expect("valid");
        }
        assert_eq!(
            records.warning().as_deref(),
            Some("warning: 2 of 3 lines have no `:`, first line 2: written without a key")
        );
    }

    #[test]
    fn json_lines_keep_their_partition_on_request_and_must_share_one_topic() {
        let line = |topic: &str| format!(r#"{{"topic":"{topic}","partition":3,"value":"v"}}"#);
        let partition = |arguments: &[&str]| {
            let verb = verb(arguments);
            let template = ProducerRecord::new(TopicName::new("t"), Bytes::new());
            let mut records = Records::new(&verb, template).expect("valid");
            let first = records.read(line("a").into()).expect("valid").expect("a record");
            assert_eq!(records.read(" ".into()).expect("valid"), None);
            let failure = records.read(line("b").into()).expect_err("another topic");
            assert!(failure.message().starts_with("line 3: it comes from topic b, the lines"));
            first.partition
        };
        assert_eq!(partition(&["-J"]), None);
        assert_eq!(partition(&["-J", "--same-partitions"]), Some(PartitionIndex::new(3)));
    }
}
