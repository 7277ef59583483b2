//! The settings of the `postgres` sink.

use keld_pipes::{Kind, Setting, SettingType};

use super::own_tables::TableScope;
use crate::postgres::config;
use crate::sinks::ISOLATE_TABLES;
use crate::worker_context::CA_CERTIFICATES;

pub(super) const KIND: Kind = Kind {
    name: "postgres",
    about: "Upserts records into PostgreSQL tables by primary key. A tombstone deletes the row.",
    settings: &[
        config::HOST,
        config::PORT,
        config::TLS,
        CA_CERTIFICATES,
        config::SSL_MODE,
        config::SSL_ROOT_CERT,
        config::SSL_CERT,
        config::SSL_KEY,
        config::SSL_PASSWORD,
        config::CHANNEL_BINDING,
        config::DATABASE,
        Setting {
            name: "user",
            default: None,
            form: SettingType::Text,
            about: "a user that can write to the tables and create the table keld_offsets",
        },
        config::PASSWORD,
        Setting {
            name: "table",
            default: Some(""),
            form: SettingType::Text,
            about: "the target table; {topic} is replaced by the topic name; if empty, the last part of the topic name, with more of it if two topics would get the same table",
        },
        Setting {
            name: "auto.create",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether to create a missing table from the first records",
        },
        Setting {
            name: "auto.evolve",
            default: Some("created"),
            form: SettingType::Word(&["true", "false", "created", "auto"]),
            about: "whether to add, widen and rename columns as in the table of a postgres or mysql source, or in the records of a table that the pipe created; created is true for the tables that the pipe created; auto is true for all tables if sink.auto.create is, unless the copy has only offsets in keld_offsets",
        },
        Setting {
            name: "auto.alter",
            default: Some("created"),
            form: TableScope::WORDS,
            about: "whether a table follows a new name or key of its source, a dropped column, or a column type that is not merely wider; needs sink.auto.create and sink.snapshot.delete; created is true for the tables that the pipe created",
        },
        Setting {
            name: "truncate",
            default: Some("created"),
            form: TableScope::WORDS,
            about: "whether a TRUNCATE event deletes all rows of the table; created is true for the tables that the pipe created",
        },
        Setting {
            name: "snapshot.delete",
            default: Some("created"),
            form: TableScope::WORDS,
            about: "whether to delete the rows that a repeated snapshot of the source table lacks, or only to report them; created is true for the tables that the pipe created",
        },
        Setting {
            name: "exact",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether a value that its column would round stops the table, or is rounded",
        },
        Setting {
            name: "transactions",
            default: Some("auto"),
            form: SettingType::Word(&["true", "false", "auto"]),
            about: "whether to apply the transactions of a source with source.transactions=true whole and in commit order, on one node, without foreign key checks and ordinary triggers; auto is true if one such source writes all input topics",
        },
        ISOLATE_TABLES,
        Setting {
            name: "unsupported",
            default: Some("reject"),
            form: SettingType::Word(&["reject", "replace"]),
            about: "the rule for what PostgreSQL cannot hold; replace stores U+FFFD for a NUL character, and renames a captured column such as xmin, or one whose name exceeds 63 bytes",
        },
        Setting {
            name: "foreign.key.wait.ms",
            default: Some("300000"),
            form: SettingType::Number(0, 86_400_000),
            about: "how long a record that needs another row waits for it before its table fails, in milliseconds; with 0, such a record goes to the dead-letter topic unless it is a change event; with sink.transactions=true, no record waits",
        },
    ],
};
