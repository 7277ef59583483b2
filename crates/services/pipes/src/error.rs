//! The errors of parsing input and configurations, of transforming records, and of changing the
//! stored pipes.

use keld_schemas::protobuf::wire::Malformed;

/// The reason why a source cannot parse a request body or sample input.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InputError {
    /// The body is not text in a supported encoding.
    #[error("cannot read the body: {0}, or name its charset in Content-Type")]
    Encoding(keld_config::InvalidText),
    /// The body's `charset` is unknown.
    #[error("the charset in Content-Type {0}")]
    Charset(keld_config::UnknownEncoding),
    /// A name or value of a URL-encoded form is not text in the named encoding.
    #[error("the form is not valid {0}: send it as UTF-8, or name its charset in Content-Type")]
    FormEncoding(&'static str),
    /// The value of the named header is not UTF-8 after percent-decoding.
    #[error("the header {0} is not valid UTF-8: send it as percent-encoded UTF-8")]
    HeaderEncoding(String),
    /// One of the JSON values in a request body has a syntax error.
    #[error("value {number} of the body is not valid JSON: {reason}")]
    Json {
        /// The position of the invalid JSON value among the values in the request body, starting at
        /// 1.
        number: usize,
        /// The parser's message, with line and column.
        reason: String,
    },
    /// The body is valid JSON, but not an OTLP logs export request.
    #[error("the body is not an OTLP log request: `resourceLogs` is missing")]
    NotOtlp,
    /// The records of an OTLP request would take too much memory.
    #[error(
        "the request has too many records for the size of their resource attributes: send smaller batches"
    )]
    TooManyRecords,
    /// The body is not a valid Protobuf message.
    #[error("the body is not an OTLP log request in Protobuf encoding")]
    Protobuf,
}

/// The reason why a requested change of the pipes or event classes is rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangeError {
    /// The pipe to pause, resume or delete does not exist.
    #[error("pipe {name} does not exist{}", .similar.as_ref().map(|it| format!(": did you mean {it}?")).unwrap_or_default())]
    NotFound {
        /// The requested pipe name, which does not exist.
        name: String,
        /// An existing pipe with a similar name.
        similar: Option<String>,
    },
    /// A pipe with this name already exists, and the request does not allow replacing it.
    #[error("pipe {0} already exists with different settings")]
    AlreadyExists(String),
    /// The requester may not change the pipe, because it belongs to another user or has no owner.
    #[error(
        "not authorized for pipe {name}, which {}",
        .owner.as_ref().map_or_else(
            || "has no owner: a user with ALTER on the cluster names one with `keld pipe owner`".to_owned(),
            |owner| format!("belongs to {owner}: ask its owner, or a user with ALTER on the cluster"),
        )
    )]
    NotOwner {
        /// The pipe's name.
        name: String,
        /// The principal of the pipe's owner, if it has one.
        owner: Option<String>,
    },
    /// Another user's deleted pipe had this name.
    #[error(
        "not authorized for pipe {0}: the progress of another user's deleted pipe has that name, so choose another"
    )]
    FormerOwner(String),
    /// The requester may not name another user as the owner.
    #[error("not authorized to make {0} the owner: that requires ALTER on the cluster")]
    OtherOwner(String),
    /// The requester is no administrator. Holds what only those may change.
    #[error("not authorized to change {0}: that requires ALTER on the cluster")]
    AdminOnly(String),
    /// A source of another owner has the port, and its senders would reach the new pipe instead.
    #[error(
        "not authorized to listen on port {port}, which pipe {pipe} has: choose another in source.listen"
    )]
    PortTaken {
        /// The port.
        port: u16,
        /// The other owner's pipe.
        pipe: String,
    },
    /// The settings are invalid. The message suggests a correction.
    #[error(transparent)]
    InvalidConfig(#[from] ConfigError),
    /// The change would remove an event class that a pipe still uses.
    #[error("pipe {pipe}: {error}")]
    ClassInUse {
        /// The pipe's name.
        pipe: String,
        /// The configuration error that the pipe would have after the change.
        error: ConfigError,
    },
}

/// The reason why the settings of a pipe or of the event classes are invalid.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ConfigError {
    /// The pipe's name cannot be part of topic and group names.
    #[error(
        "invalid pipe name `{0}`: use 1 to 100 letters, digits, `.`, `_` or `-`, and do not start with `.`"
    )]
    InvalidName(String),
    /// The pipe has no source, no sink and no pair of topics.
    #[error("a pipe needs source= ({sources}) or sink= ({sinks}), or topics in from= and to=")]
    NoConnector {
        /// The source types, comma separated.
        sources: String,
        /// The sink types, comma separated.
        sinks: String,
    },
    /// The pipe has a source and a sink.
    #[error("a pipe has a source or a sink, not both: connect two pipes through a topic")]
    SourceAndSink,
    /// A pipe with a sink lacks `from`.
    #[error("a pipe with a sink needs topics: from=orders,payments")]
    NoInputTopics,
    /// A setting, source, sink or class does not exist.
    #[error("unknown {what} {name}: {hint}")]
    Unknown {
        /// The kind of the unknown name: `setting`, `source`, `sink` or `class`.
        what: &'static str,
        /// The unknown name.
        name: String,
        /// A hint for the user: the most similar valid name, or a list of all valid names.
        hint: String,
    },
    /// The named setting does not apply to this kind of pipe.
    #[error("setting {0} does not apply to this kind of pipe")]
    NotApplicable(String),
    /// A required setting is absent.
    #[error("{key} is missing: {about}")]
    Missing {
        /// The setting's name.
        key: String,
        /// The setting's description.
        about: &'static str,
    },
    /// A setting's value is of the wrong type or out of range.
    #[error("{key}={value} {expected}")]
    InvalidValue {
        /// The setting's name.
        key: String,
        /// The invalid value. It is never a secret, so it is safe to show.
        value: String,
        /// The valid values, as in `must be one of a, b`.
        expected: String,
    },
    /// A setting is invalid for another reason.
    #[error("{key}: {reason}")]
    InvalidSetting {
        /// The setting's name.
        key: String,
        /// Why the setting is invalid, and how to correct it.
        reason: String,
    },
    /// A setting or transform names an invalid or internal topic.
    #[error("{key}={topic}: {reason}")]
    InvalidTopic {
        /// The setting or transform that names the invalid topic.
        key: &'static str,
        /// The topic's name.
        topic: String,
        /// Why the topic name is invalid.
        reason: String,
    },
    /// The pipe has both a `convert` transform and a sink. That is invalid, because sinks decode
    /// values by their schemas themselves.
    #[error(
        "`convert` is for pipes with a source or a target topic: sinks decode values by their schemas"
    )]
    ConvertInSink,
    /// The configuration has too many transforms or event classes.
    #[error("at most {max} {what} are allowed")]
    TooMany {
        /// The kind of item that exceeds the limit: `steps` (transforms) or `classes` (event
        /// classes).
        what: &'static str,
        /// The maximum number of transforms or event classes.
        max: usize,
    },
    /// The name of an event class setting lacks the class prefix, as in `acks` instead of
    /// `critical.acks`.
    #[error("{0} is not a class setting: write CLASS.SETTING, such as critical.acks")]
    NotClassSetting(String),
    /// Two classes list the same log level.
    #[error("level {level} is assigned to both {} and {}", .classes[0], .classes[1])]
    LevelConflict {
        /// The log level.
        level: String,
        /// The names of the two event classes that list the same log level.
        classes: [String; 2],
    },
    /// The records of a topic-to-topic pipe would come back to it.
    #[error(
        "records of topic {topic} would loop back to it through {pipes}: write to another topic"
    )]
    Loop {
        /// The input topic that the pipe's own output would loop back to.
        topic: String,
        /// The pipes of the loop, comma separated.
        pipes: String,
    },
}

/// A syntax error in a transform, with an example or a correction.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTransform(pub(crate) String);

/// The reason why a pipe cannot process one record.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RecordError {
    /// The source could not parse the record. Holds the location and the cause.
    #[error("{0}")]
    Unparsed(String),
    /// A transform needs a JSON value, but the record's value is not valid JSON. Holds the parser's
    /// message.
    #[error("the value is not valid JSON: {0}")]
    NotJson(String),
    /// A transform needs the record's value, but the record is a tombstone.
    #[error("the record is a tombstone and has no value")]
    Tombstone,
    /// A transform cannot set a nested field, because a value on the path to it has the wrong JSON
    /// type.
    #[error("{0}")]
    Path(keld_filter::JsonPathError),
    /// A condition cannot be decided.
    #[error("{0}")]
    Undecided(keld_filter::Undecided),
    /// A field cannot be hidden, because the text that may have it was not parsed.
    #[error(
        "step.{parse} does not match the text, so step.{hiding} cannot find and hide its field: \
         correct the pattern, make its group optional, or mask the text itself with a pattern"
    )]
    Unmatched {
        /// The number of the `parse` transform.
        parse: usize,
        /// The number of the `mask` or `remove` transform.
        hiding: usize,
    },
    /// The named transform has failed, and its error may quote a value that the pipe hides.
    #[error("`{0}` failed, for a reason that may quote a hidden field: `keld pipe test` shows it")]
    Concealed(String),
    /// A condition needs a large value that the change event lacks.
    #[error(
        "the condition needs a large value that the change has left unchanged, and so lacks: set \
         REPLICA IDENTITY FULL on the source table"
    )]
    Unchanged,
    /// The expression of `compute` fails on the record's values.
    #[error("cannot compute the field: {0}")]
    Compute(String),
    /// `enrich … or fail` did not find its key.
    #[error("topic {topic} has no record with key {key}")]
    KeyNotFound {
        /// The lookup topic.
        topic: String,
        /// The key that the lookup table lacks, as JSON.
        key: String,
    },
    /// The Schema Registry subject that the `convert` transform names has no schema.
    #[error("subject {0} has no schema")]
    NoSchema(String),
    /// A CSV cell does not have the type of its field in the schema.
    #[error("column {column}: {reason}")]
    Cell {
        /// The column's name.
        column: String,
        /// The cell's text, and the type that the schema expects.
        reason: String,
    },
    /// The value does not match its schema.
    #[error("schema {id}: {reason}")]
    Schema {
        /// The schema's id.
        id: i32,
        /// The field that does not match the schema, and the cause.
        reason: String,
    },
}

/// A [`RecordError`] with the stage of the pipe at which it occurred.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{stage}: {error}")]
pub struct StageError {
    /// The pipe stage that failed: `source`, or the name of a transform's setting such as `step.2`.
    pub stage: String,
    /// The error that the failed stage of the pipe returned for the record.
    pub error: RecordError,
}

/// The lookup tables of a pipe have reached `enrich.bytes.max`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "the lookup tables of `enrich` exceed {bytes_max} bytes while loading topic {topic}: raise \
     enrich.bytes.max"
)]
pub struct LookupTablesFull {
    pub(crate) topic: String,
    pub(crate) bytes_max: u64,
}

/// The reason why a record of `__keld_pipes` is skipped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnreadableRecord {
    /// This Keld release does not know the record's key. Holds the key.
    #[error("{0}: unknown record type")]
    UnknownKey(String),
    /// The record's value is not valid JSON for the record type that its key names.
    #[error("{key}: {reason}")]
    Malformed {
        /// The record's key.
        key: String,
        /// The parser's message.
        reason: String,
    },
    /// The stored event classes are invalid.
    #[error(transparent)]
    Classes(#[from] ConfigError),
}

impl From<Malformed> for InputError {
    fn from(_: Malformed) -> Self {
        Self::Protobuf
    }
}

/// Lets `?` turn these errors into the status messages that sources and sinks return.
macro_rules! into_message {
    ($($error:ty),*) => {$(
        impl From<$error> for String {
            fn from(error: $error) -> Self {
                error.to_string()
            }
        }
    )*};
}

into_message!(InputError, ChangeError, ConfigError, RecordError, LookupTablesFull);
