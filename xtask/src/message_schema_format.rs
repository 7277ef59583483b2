//! Our text format for Kafka's message schemas: one line per field, indented for nesting.
//!
//! ```text
//! request FetchRequest key=1 versions=4-18 flexible=12+ listeners=broker,controller
//!   ClusterId string 12+ nullable=12+ tag=0 default=null ignorable
//!   Topics []FetchTopic 0+
//!     Topic string 0-12 ignorable
//! struct ReplicaState 15+
//!   ReplicaId int32 15+
//! ```
//!
//! The first line has the message's kind, name and versions, and the following lines its fields. A
//! `struct` line starts a struct that several fields share. This file uses only the standard
//! library, because the tests of `crates/formats/wire` include it.

#![allow(dead_code, reason = "the code generator and the tests of `wire` use different halves")]

use std::fmt;

/// An inclusive range of Kafka message versions. It is empty if `max < min`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    /// The lowest version in the range.
    pub(crate) min: i16,
    /// The highest version in the range, or `i16::MAX` if it has no upper bound.
    pub(crate) max: i16,
}

impl Versions {
    /// The empty range of message versions.
    pub(crate) const NONE: Self = Self { min: 0, max: -1 };
    /// The range that contains every message version.
    pub(crate) const ALL: Self = Self { min: 0, max: i16::MAX };

    /// Parses a version range in the notation of Kafka's message schemas: `none`, `3`, `3-5` or
    /// `3+`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        if text == "none" {
            return Some(Self::NONE);
        }
        if let Some(min) = text.strip_suffix('+') {
            return Some(Self { min: min.parse().ok()?, max: i16::MAX });
        }
        let (min, max) = text.split_once('-').unwrap_or((text, text));
        Some(Self { min: min.parse().ok()?, max: max.parse().ok()? })
    }

    /// Whether `version` lies in the range.
    pub(crate) fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }

    /// Whether the range is empty.
    pub(crate) fn is_empty(self) -> bool {
        self.max < self.min
    }

    /// The versions in both ranges.
    pub(crate) fn intersect(self, other: Self) -> Self {
        let both = Self { min: self.min.max(other.min), max: self.max.min(other.max) };
        if both.is_empty() { Self::NONE } else { both }
    }

    /// Whether every version of `other` is in this range.
    pub(crate) fn covers(self, other: Self) -> bool {
        other.is_empty() || (self.min <= other.min && other.max <= self.max)
    }

    /// Iterates over the versions in the range, which must have an upper bound.
    pub(crate) fn each(self) -> impl Iterator<Item = i16> {
        self.min..=self.max
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            range if range.is_empty() => f.write_str("none"),
            Self { min, max } if min == max => write!(f, "{min}"),
            Self { min, max: i16::MAX } => write!(f, "{min}+"),
            Self { min, max } => write!(f, "{min}-{max}"),
        }
    }
}

/// The type of a field in a Kafka message schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    /// The protocol type `bool`: one byte.
    Bool,
    /// The protocol type `int8`: a signed 8-bit integer.
    Int8,
    /// The protocol type `int16`: a signed 16-bit integer.
    Int16,
    /// The protocol type `uint16`: an unsigned 16-bit integer.
    Uint16,
    /// The protocol type `int32`: a signed 32-bit integer.
    Int32,
    /// The protocol type `uint32`: an unsigned 32-bit integer.
    Uint32,
    /// The protocol type `int64`: a signed 64-bit integer.
    Int64,
    /// The protocol type `float64`: a double-precision number.
    Float64,
    /// The protocol type `uuid`: 16 bytes.
    Uuid,
    /// The protocol type `string`: UTF-8 text with a length prefix.
    String,
    /// The protocol type `bytes`: raw bytes with a length prefix.
    Bytes,
    /// The protocol type `records`: record batches with a length prefix.
    Records,
    /// A field type that is the struct with this name in the same message schema.
    Struct(String),
    /// An array whose elements have the given type.
    Array(Box<Type>),
}

impl Type {
    /// Parses a type name from Kafka's message schemas, such as `int32` or `[]FetchTopic`.
    pub(crate) fn parse(text: &str) -> Self {
        if let Some(element) = text.strip_prefix("[]") {
            return Self::Array(Box::new(Self::parse(element)));
        }
        match text {
            "bool" => Self::Bool,
            "int8" => Self::Int8,
            "int16" => Self::Int16,
            "uint16" => Self::Uint16,
            "int32" => Self::Int32,
            "uint32" => Self::Uint32,
            "int64" => Self::Int64,
            "float64" => Self::Float64,
            "uuid" => Self::Uuid,
            "string" => Self::String,
            "bytes" => Self::Bytes,
            "records" => Self::Records,
            name => Self::Struct(name.to_owned()),
        }
    }

    /// The struct name, if this is a struct or an array of structs.
    pub(crate) fn struct_name(&self) -> Option<&str> {
        match self {
            Self::Struct(name) => Some(name),
            Self::Array(element) => element.struct_name(),
            _ => None,
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bool => "bool",
            Self::Int8 => "int8",
            Self::Int16 => "int16",
            Self::Uint16 => "uint16",
            Self::Int32 => "int32",
            Self::Uint32 => "uint32",
            Self::Int64 => "int64",
            Self::Float64 => "float64",
            Self::Uuid => "uuid",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Records => "records",
            Self::Struct(name) => name,
            Self::Array(element) => return write!(f, "[]{element}"),
        })
    }
}

/// One field of a struct in a Kafka message schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// The field's name in Kafka's schema, in upper camel case.
    pub(crate) name: String,
    /// The field's protocol type.
    pub(crate) kind: Type,
    /// The message versions in which the field exists.
    pub(crate) versions: Versions,
    /// The message versions in which the field may be null.
    pub(crate) nullable: Versions,
    /// The field's tag number, if it is a tagged field.
    pub(crate) tag: Option<u32>,
    /// The default as written in the schema, if it differs from the type's implicit one.
    pub(crate) default: Option<String>,
    /// Whether the field's value is silently dropped when the message is encoded in a version that
    /// lacks the field.
    pub(crate) ignorable: bool,
    /// Whether the field is part of the key that identifies its struct within an array (`mapKey` in
    /// Kafka's schemas).
    pub(crate) map_key: bool,
    /// The message versions in which this field uses the flexible (compact) encoding, if they
    /// differ from the message's flexible versions.
    pub(crate) flexible: Option<Versions>,
    /// The fields of this field's struct type, if the schema defines that struct inline.
    pub(crate) fields: Vec<Field>,
}

/// A struct that a Kafka message schema defines once, for use as the type of several fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shared {
    /// The struct's name, by which fields refer to it.
    pub(crate) name: String,
    /// The message versions in which the struct exists.
    pub(crate) versions: Versions,
    /// The struct's fields, in schema order.
    pub(crate) fields: Vec<Field>,
}

/// The schema of one Kafka message, such as a request, a response or a metadata record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    /// The kind of message: `request`, `response`, `header`, `metadata`, `coordinator-key`,
    /// `coordinator-value` or `data`.
    pub(crate) kind: String,
    /// The message's name in Kafka's schema.
    pub(crate) name: String,
    /// The API key if the message is a request or response, or the record type ID if it is stored
    /// in a log.
    pub(crate) key: Option<i16>,
    /// The valid versions of the message.
    pub(crate) versions: Versions,
    /// The versions of the message that use the flexible encoding, with compact lengths and tagged
    /// fields.
    pub(crate) flexible: Versions,
    /// The listener types, such as `broker` or `controller`, that serve this message if it is a
    /// request.
    pub(crate) listeners: Vec<String>,
    /// Whether the message's latest version is unstable: the broker knows it, but does not
    /// advertise it.
    pub(crate) unstable: bool,
    /// The message's top-level fields, in schema order.
    pub(crate) fields: Vec<Field>,
    /// The structs that the schema defines once for use by several fields.
    pub(crate) shared: Vec<Shared>,
}

impl Message {
    /// Looks up the fields of the struct called `name` in this message schema. The struct may be
    /// shared by several fields or defined inline.
    pub(crate) fn struct_fields(&self, name: &str) -> Option<&[Field]> {
        fn search<'a>(fields: &'a [Field], name: &str) -> Option<&'a [Field]> {
            fields.iter().find_map(|field| {
                if !field.fields.is_empty() && field.kind.struct_name() == Some(name) {
                    return Some(field.fields.as_slice());
                }
                search(&field.fields, name)
            })
        }
        if let Some(shared) = self.shared.iter().find(|shared| shared.name == name) {
            return Some(&shared.fields);
        }
        search(&self.fields, name)
            .or_else(|| self.shared.iter().find_map(|shared| search(&shared.fields, name)))
    }

    /// Serializes the message schema in Keld's line-based text format.
    pub(crate) fn to_text(&self) -> String {
        let mut out = format!("{} {}", self.kind, self.name);
        if let Some(key) = self.key {
            out += &format!(" key={key}");
        }
        out += &format!(" versions={} flexible={}", self.versions, self.flexible);
        if !self.listeners.is_empty() {
            out += &format!(" listeners={}", self.listeners.join(","));
        }
        if self.unstable {
            out += " unstable";
        }
        out.push('\n');
        write_fields(&mut out, &self.fields, 1);
        for shared in &self.shared {
            out += &format!("struct {} {}\n", shared.name, shared.versions);
            write_fields(&mut out, &shared.fields, 1);
        }
        out
    }

    /// Parses a message schema from Keld's line-based text format. The error quotes the offending
    /// line.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let (head, mut rest) = lines.split_first().ok_or("an empty schema")?;
        let mut words = head.split(' ');
        let mut message = Self {
            kind: words.next().unwrap_or_default().to_owned(),
            name: words.next().ok_or_else(|| format!("no name in `{head}`"))?.to_owned(),
            key: None,
            versions: Versions::NONE,
            flexible: Versions::NONE,
            listeners: Vec::new(),
            unstable: false,
            fields: Vec::new(),
            shared: Vec::new(),
        };
        let wrong = |word: &str| format!("`{word}` in `{head}`");
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("key", value) => message.key = Some(value.parse().map_err(|_| wrong(word))?),
                ("versions", value) => {
                    message.versions = Versions::parse(value).ok_or_else(|| wrong(word))?;
                }
                ("flexible", value) => {
                    message.flexible = Versions::parse(value).ok_or_else(|| wrong(word))?;
                }
                ("listeners", value) => {
                    message.listeners = value.split(',').map(str::to_owned).collect();
                }
                ("unstable", _) => message.unstable = true,
                _ => return Err(wrong(word)),
            }
        }
        (message.fields, rest) = read_fields(rest, 1)?;
        while let Some((head, below)) = rest.split_first() {
            let mut words = head.split(' ');
            let (Some("struct"), Some(name), Some(versions)) =
                (words.next(), words.next(), words.next())
            else {
                return Err(format!("expected a struct, found `{head}`"));
            };
            let versions = Versions::parse(versions).ok_or_else(|| wrong(versions))?;
            let fields;
            (fields, rest) = read_fields(below, 1)?;
            message.shared.push(Shared { name: name.to_owned(), versions, fields });
        }
        Ok(message)
    }
}

fn write_fields(out: &mut String, fields: &[Field], depth: usize) {
    for field in fields {
        *out += &format!("{}{} {} {}", "  ".repeat(depth), field.name, field.kind, field.versions);
        if !field.nullable.is_empty() {
            *out += &format!(" nullable={}", field.nullable);
        }
        if let Some(tag) = field.tag {
            *out += &format!(" tag={tag}");
        }
        if let Some(default) = &field.default {
            *out += &format!(" default={default}");
        }
        if let Some(flexible) = field.flexible {
            *out += &format!(" flexible={flexible}");
        }
        if field.ignorable {
            *out += " ignorable";
        }
        if field.map_key {
            *out += " mapkey";
        }
        out.push('\n');
        write_fields(out, &field.fields, depth + 1);
    }
}

fn indentation(line: &str) -> usize {
    (line.len() - line.trim_start().len()) / 2
}

fn read_fields<'a>(
    mut lines: &'a [&'a str],
    depth: usize,
) -> Result<(Vec<Field>, &'a [&'a str]), String> {
    let mut fields = Vec::new();
    while let Some((line, below)) = lines.split_first() {
        if indentation(line) < depth {
            break;
        }
        let wrong = |what: &str| format!("{what} in `{line}`");
        if indentation(line) > depth {
            return Err(wrong("the line is indented too far"));
        }
        let mut words = line.trim().split(' ');
        let (Some(name), Some(kind), Some(versions)) = (words.next(), words.next(), words.next())
        else {
            return Err(wrong("expected a name, a type and versions"));
        };
        let mut field = Field {
            name: name.to_owned(),
            kind: Type::parse(kind),
            versions: Versions::parse(versions).ok_or_else(|| wrong(versions))?,
            nullable: Versions::NONE,
            tag: None,
            default: None,
            ignorable: false,
            map_key: false,
            flexible: None,
            fields: Vec::new(),
        };
        for word in words {
            match word.split_once('=').unwrap_or((word, "")) {
                ("nullable", value) => {
                    field.nullable = Versions::parse(value).ok_or_else(|| wrong(word))?;
                }
                ("tag", value) => field.tag = Some(value.parse().map_err(|_| wrong(word))?),
                ("default", value) => field.default = Some(value.to_owned()),
                ("flexible", value) => {
                    field.flexible = Some(Versions::parse(value).ok_or_else(|| wrong(word))?);
                }
                ("ignorable", _) => field.ignorable = true,
                ("mapkey", _) => field.map_key = true,
                _ => return Err(wrong(word)),
            }
        }
        (field.fields, lines) = read_fields(below, depth + 1)?;
        fields.push(field);
    }
    Ok((fields, lines))
}
