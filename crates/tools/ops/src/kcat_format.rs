//! kcat-style format strings for printing records.

use std::str::Chars;

use keld_client::ConsumerRecord;

use crate::command_error::Failure;

/// A literal or a placeholder of a format string.
#[derive(Clone, PartialEq, Eq, Debug)]
enum FormatToken {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    KeyLength,
    Value,
    ValueLength,
    ValueLengthBinary,
    Timestamp,
    Headers,
}

/// A parsed `kcat`-style format string for printing records. Its placeholders are `%t` topic, `%p`
/// partition, `%o` offset, `%k` key, `%K` key length, `%s` value, `%S` value length, `%R` value
/// length in 4 bytes, `%T` timestamp, `%h` headers and `%%` a percent sign. The escapes
/// `\n \r \t \0 \\` and `\xNN` work as in C.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Format(Vec<FormatToken>);

/// Resolves backslash escapes in an argument. Shells pass `\t` through unchanged.
pub fn unescape(text: &str) -> Result<Vec<u8>, Failure> {
    let mut literal = Vec::with_capacity(text.len());
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => escape(&mut letters, &mut literal)?,
            plain => literal.extend_from_slice(plain.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Ok(literal)
}

/// Parses the escape sequence after a backslash.
fn escape(letters: &mut Chars<'_>, literal: &mut Vec<u8>) -> Result<(), Failure> {
    let byte = match letters.next() {
        Some('n') => b'\n',
        Some('r') => b'\r',
        Some('t') => b'\t',
        Some('0') => 0,
        Some('x') => {
            let digits: String = letters.by_ref().take(2).collect();
            u8::from_str_radix(&digits, 16).map_err(|_| {
                Failure::failed(format!("\\x{digits} is not a byte"))
                    .with_hint("write two hexadecimal digits, such as \\x00")
            })?
        }
        Some(other) => {
            literal.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(());
        }
        None => b'\\',
    };
    literal.push(byte);
    Ok(())
}

/// The valid placeholders, for error messages.
const LETTERS: &str = "%t %p %o %k %K %s %S %R %T %h %%";

impl Format {
    /// Parses a format string in the syntax of `keld consume -f`.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let mut pieces = Vec::new();
        let mut literal = Vec::new();
        let mut letters = text.chars();
        let mut buffer = [0; 4];
        while let Some(letter) = letters.next() {
            match letter {
                '%' => {
                    let piece = match letters.next() {
                        Some('%') => {
                            literal.push(b'%');
                            continue;
                        }
                        Some('t') => FormatToken::Topic,
                        Some('p') => FormatToken::Partition,
                        Some('o') => FormatToken::Offset,
                        Some('k') => FormatToken::Key,
                        Some('K') => FormatToken::KeyLength,
                        Some('s') => FormatToken::Value,
                        Some('S') => FormatToken::ValueLength,
                        Some('R') => FormatToken::ValueLengthBinary,
                        Some('T') => FormatToken::Timestamp,
                        Some('h') => FormatToken::Headers,
                        other => {
                            let shown = other.map_or(String::new(), String::from);
                            return Err(Failure::failed(format!("%{shown} is not a format"))
                                .with_hint(format!("use {LETTERS}")));
                        }
                    };
                    if !literal.is_empty() {
                        pieces.push(FormatToken::Text(std::mem::take(&mut literal)));
                    }
                    pieces.push(piece);
                }
                '\\' => escape(&mut letters, &mut literal)?,
                plain => literal.extend_from_slice(plain.encode_utf8(&mut buffer).as_bytes()),
            }
        }
        if !literal.is_empty() {
            pieces.push(FormatToken::Text(literal));
        }
        Ok(Self(pieces))
    }

    /// Appends a formatted record to `out`.
    pub fn print(&self, record: &ConsumerRecord, out: &mut Vec<u8>) {
        for piece in &self.0 {
            match piece {
                FormatToken::Text(text) => out.extend_from_slice(text),
                FormatToken::Topic => {
                    out.extend_from_slice(record.partition.topic.as_str().as_bytes())
                }
                FormatToken::Partition => print_integer(record.partition.partition.get(), out),
                FormatToken::Offset => print_integer(record.offset.get(), out),
                FormatToken::Key => {
                    out.extend_from_slice(record.key.as_deref().unwrap_or_default())
                }
                FormatToken::KeyLength => print_length(record.key.as_deref(), out),
                FormatToken::Value => {
                    out.extend_from_slice(record.value.as_deref().unwrap_or_default())
                }
                FormatToken::ValueLength => print_length(record.value.as_deref(), out),
                FormatToken::ValueLengthBinary => {
                    let length = record.value.as_ref().map_or(Ok(-1), |v| i32::try_from(v.len()));
                    out.extend_from_slice(&length.unwrap_or(i32::MAX).to_be_bytes());
                }
                FormatToken::Timestamp => print_integer(record.timestamp, out),
                FormatToken::Headers => {
                    for (at, header) in record.headers.iter().enumerate() {
                        if at > 0 {
                            out.push(b',');
                        }
                        out.extend_from_slice(&header.key);
                        out.push(b'=');
                        match &header.value {
                            Some(value) => out.extend_from_slice(value),
                            None => out.extend_from_slice(b"NULL"),
                        }
                    }
                }
            }
        }
    }
}

fn print_integer(number: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Prints the length of a key or a value, or -1 if it is null.
fn print_length(field: Option<&[u8]>, out: &mut Vec<u8>) {
    match field {
        Some(bytes) => print_integer(bytes.len(), out),
        None => out.extend_from_slice(b"-1"),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use keld_record::{Header, TimestampType};
    use keld_types::{LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition};

    use super::*;

    fn print(format: &str) -> Vec<u8> {
        let record = ConsumerRecord {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(1)),
            offset: Offset::new(2),
            leader_epoch: LeaderEpoch::new(0),
            timestamp: 3,
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: Some(Bytes::from("val")),
            headers: vec![
                Header { key: Bytes::from("a"), value: Some(Bytes::from("b")) },
                Header { key: Bytes::from("c"), value: None },
            ],
        };
        let mut out = b"earlier".to_vec();
        Format::parse(format).expect("valid").print(&record, &mut out);
        out.strip_prefix(b"earlier").expect("appended").to_vec()
    }

    #[test]
    fn format_specifiers_expand_to_record_fields() {
        assert_eq!(
            print("%t/%p@%o %T k=%k(%K) v=%s(%S) %h 100%%\\n"),
            b"t/1@2 3 k=(-1) v=val(3) a=b,c=NULL 100%\n"
        );
        assert_eq!(print("\\x00%R\\\\\\t\\0"), b"\0\0\0\0\x03\\\t\0");
    }

    #[test]
    fn unknown_format_specifiers_and_bad_escapes_are_rejected() {
        let failure = Format::parse("%z").expect_err("refused");
        assert_eq!(failure.message(), "%z is not a format");
        assert!(matches!(failure, Failure::Failed { hint: Some(hint), .. } if hint.contains("%k")));
        assert!(Format::parse("\\xzz").is_err());
        assert!(Format::parse("%").is_err());
    }
}
