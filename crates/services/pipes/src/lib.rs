//! The I/O-free core of pipes, Keld's built-in connectors: event parsing, classes, transforms and
//! configuration.
//!
//! ```text
//! bytes --(bodies, lines, syslog, otlp)--> Event --> Item --(Transform)--> class, topic
//! configuration --> Pipe, Classes --> records in __keld_pipes --> State
//! ```
//!
//! `keld-connect` does the I/O. The conditions and paths of transforms are in `keld-filter`.

mod ascii_runs;
mod avro_paths;
mod backoff;
pub mod change_event;
mod chosen_settings;
pub mod class_topics;
mod colours;
pub mod commit_order;
mod csv_cells;
pub mod csv_conversion;
mod did_you_mean;
mod error;
pub mod event_framing;
mod event_priority_class;
mod event_text;
pub mod exclusions;
mod expression;
pub mod hidden_columns;
mod hiding_state;
mod input_gap;
pub mod json_request_bodies;
mod json_text;
pub mod line_framing;
mod line_reader;
mod literal_placeholders;
mod log_layout;
mod log_level;
mod log_line_parser;
mod log_normalization;
mod log_reader;
mod lookup_tables;
mod memory_budget;
pub mod missing_rows;
pub mod mysql;
mod original_record;
pub mod otlp;
mod pipe;
mod pipe_activity;
mod pipe_definition;
mod pipe_hiding;
mod pipe_history;
mod pipe_owner;
mod pipe_progress;
mod pipe_record;
mod pipe_topics;
pub mod postgres;
pub mod postgres_upsert;
mod record_kind;
mod redrive_request;
pub mod renames;
pub mod replay;
pub mod rows;
mod schema_evolution;
mod schema_serializer;
mod secret_references;
pub mod shared_topics;
pub mod source_lag;
mod step_runner;
mod stored_pipes;
pub mod syslog;
mod table_status;
mod term;
pub mod timestamps;
mod topic_rename;
mod transform;
mod transform_runner;
mod type_headers;
mod url_redaction;
pub mod whole_transactions;

pub use backoff::RestartBackoff;
pub use chosen_settings::{ChosenSettings, EDITION, Settings};
pub use error::{
    ChangeError, ConfigError, InputError, InvalidTransform, LookupTablesFull, RecordError,
    StageError, UnreadableRecord,
};
pub use event_priority_class::{Class, Classes, Overload, Priority};
pub use hiding_state::{HiddenKey, Provenance};
pub use input_gap::{GapCause, InputGap, InputStart, InputStarts};
pub use keld_definitions::pipe_grants;
pub use keld_definitions::writer::{CurrentGroups, EXPIRED_GROUPS, Login, OwnerGone};
pub use keld_definitions::{PIPE_ID_PREFIX, is_node_worker};
pub use line_reader::LineReader;
pub use log_layout::dates::{LogZone, UnknownZone};
pub use log_level::{Level, LevelScale};
pub use log_line_parser::Line;
pub use log_normalization::Event;
pub use log_reader::{Extraction, LineLayout, LineSyntax, LogOptions, LogReader};
pub use lookup_tables::LookupTables;
pub use memory_budget::{Admission, MemoryBudget, SamplingDecision};
pub use original_record::{OriginalForm, OriginalRecord};
pub use pipe::{CLASS, ConnectorTypes, Kind, Options, Pipe, PipeDirection, Setting, SettingType};
pub use pipe_activity::{Activity, FileActivity, RateMeter, StepCounts};
pub use pipe_definition::{FIRST_TOPIC_ID, PipeDefinition};
pub use pipe_hiding::KeyConflict;
pub use pipe_history::{PipeHistory, PipeRoute};
pub use pipe_owner::{OWNER_SETTING, Owner, Ownership, Requester};
pub use pipe_progress::{PendingRename, PipeProgress, Truncation, target_hash};
pub use pipe_record::{DecimalMark, Item, LatestSchema, Payload, RecordKind, lossless_text};
pub use redrive_request::{RedriveCounts, RedriveRequest};
pub use schema_serializer::{FirstUnits, RegisteredSchema, StringInput};
pub use secret_references::SecretReference;
pub use step_runner::{Carried, OWNED_KEYS_MIN, StepRunner, Steps, UnknownKey};
pub use stored_pipes::{Change, Counts, PipeUser, Record, State, Status, TOPIC, TopicOrigin};
pub use table_status::{TableState, TableStatus, TableStatuses};
pub use term::Term;
pub use transform::{MatchCounts, Transform};
pub use type_headers::TypeHeaders;
pub use url_redaction::{HIDDEN, is_url};
