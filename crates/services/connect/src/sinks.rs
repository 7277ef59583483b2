//! The built-in sinks, which write records from topics to external systems.

mod deletions;
pub(crate) mod file;
pub(crate) mod http;
pub(crate) mod iceberg;
pub(crate) mod objects;
pub(crate) mod opensearch;
pub(crate) mod postgres;

use keld_pipes::{Setting, SettingType};

/// The setting `sink.isolate.tables`.
pub(crate) const ISOLATE_TABLES: Setting = Setting {
    name: "isolate.tables",
    default: Some("true"),
    form: SettingType::Word(&["true", "false"]),
    about: "whether a table that cannot be written is set aside and retried while the others continue, or stops the pipe",
};
