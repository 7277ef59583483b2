//! The settings of a topic-to-topic pipe, which `topic_copier` runs.

use keld_pipes::{Kind, Setting, SettingType};

pub(crate) const KIND: Kind = Kind {
    name: "topic",
    about: "Writes records to the topic in `to`, exactly once. A pipe with only `from` and `to` uses this sink.",
    settings: &[Setting {
        name: "batch",
        default: Some("5000"),
        form: SettingType::Number(1, 100_000),
        about: "the maximum number of records per transaction",
    }],
};
