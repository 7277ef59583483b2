//! The settings of the `table` sink.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_config::{SslOptions, StoreOptions};
use keld_env::Env;
use keld_pipes::{Kind, Options, Pipe, PipeDirection, Setting, SettingType};
use keld_schemas::TypeTree;
use keld_tables::{
    COLUMN_SETTING_SYNTAX, ColumnRules, Mode, Table, TimeTransform, parse_column_setting,
};
use keld_types::GroupId;

use super::cloud_store;
use super::rest_client::RestClient;
use super::storage::{self, Storage};
use super::table_names::{TOPIC_PROPERTY, TableNames};
use crate::connector_traits::SinkContext;
use crate::pipe_context::group_id;
use crate::pipe_error::PipeError;
use crate::secret_sources::SecretSources;
use crate::sinks::ISOLATE_TABLES;
use crate::term_fence::TermFence;
use crate::worker_context::{AllowedDirectories, CA_CERTIFICATES};

pub(super) const KIND: Kind = Kind {
    name: "table",
    about: "Writes each topic to an Apache Iceberg table of Parquet files, exactly once.",
    settings: &[
        Setting {
            name: "location",
            default: Some(""),
            form: SettingType::Text,
            about: "a directory, or a bucket and prefix after s3://, gs://, az:// or abfss://, under which each table is stored by topic name; required unless a catalog chooses it",
        },
        Setting {
            name: "mode",
            default: Some("append"),
            form: SettingType::Word(&["append", "upsert"]),
            about: "append adds a row for each record; upsert keeps the current row of each key",
        },
        Setting {
            name: "interval.ms",
            default: Some("60000"),
            form: SettingType::Number(100, 3_600_000),
            about: "the commit interval in milliseconds",
        },
        Setting {
            name: "transactions",
            default: Some("auto"),
            form: SettingType::Word(&["true", "false", "auto"]),
            about: "whether each commit has only whole transactions of a source with source.transactions=true, in commit order; the sink then runs on one node; auto is true if one such source writes all input topics",
        },
        ISOLATE_TABLES,
        Setting {
            name: "transaction.bytes",
            default: Some("134217728"),
            form: SettingType::Number(1 << 20, 1 << 40),
            about: "with sink.transactions=true, the memory in bytes for one transaction; a larger one is written to files in parts, and committed whole",
        },
        Setting {
            name: "file.bytes",
            default: Some("67108864"),
            form: SettingType::Number(1 << 20, 1 << 30),
            about: "the size in bytes up to which small files are compacted, in memory",
        },
        Setting {
            name: "history.ms",
            default: Some("3600000"),
            form: SettingType::Number(60_000, i64::MAX as u64),
            about: "how long replaced snapshots and files are kept for running queries, in milliseconds; unless it is set, a table of another engine keeps its own history, or 5 days",
        },
        Setting {
            name: "source.times",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether new columns for the dates and timestamps of a postgres or mysql source get those types, instead of numbers and text; for upsert mode",
        },
        Setting {
            name: "latest.file",
            default: Some("true"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether a table without a catalog has metadata/latest.metadata.json; ClickHouse cannot read a table that has it",
        },
        Setting {
            name: "partition",
            default: Some("keep"),
            form: SettingType::Word(&["keep", "hour", "day", "month", "year"]),
            about: "the time unit by which new files are partitioned; keep uses the table's partitioning, which is none for a new table",
        },
        Setting {
            name: "partition.column",
            default: Some("_time"),
            form: SettingType::Text,
            about: "the timestamp column by which files are partitioned",
        },
        Setting {
            name: "column.",
            default: None,
            form: SettingType::Text,
            about: "the type of a new column, such as sink.column.total=decimal(10,2); by default inferred from its first values",
        },
        Setting {
            name: "nested",
            default: Some("columns"),
            form: SettingType::Word(&["columns", "json"]),
            about: "whether new object and array fields become struct and list columns, or JSON text",
        },
        Setting {
            name: "mismatch",
            default: Some("errors"),
            form: SettingType::Word(&["errors", "other"]),
            about: "what happens to a value that its column cannot store: errors sends its record to the dead-letter topic, or stops an upsert table; other stores it in the column _other",
        },
        Setting {
            name: "rewrite.bytes",
            default: Some("1099511627776"),
            form: SettingType::Number(0, i64::MAX as u64),
            about: "the size in bytes up to which a table is rewritten to widen a column, such as from long to double; a larger table stops instead",
        },
        Setting {
            name: "index.bytes",
            default: Some("268435456"),
            form: SettingType::Number(0, 1 << 40),
            about: "in upsert mode, the memory in bytes for each table's key index, which takes 20 bytes per row",
        },
        Setting {
            name: "catalog.uri",
            default: Some(""),
            form: SettingType::Text,
            about: "the URL of an Iceberg REST catalog, without /v1; if empty, tables are committed to sink.location",
        },
        Setting {
            name: "catalog.warehouse",
            default: Some(""),
            form: SettingType::Text,
            about: "the warehouse to request from the catalog",
        },
        Setting {
            name: "catalog.namespace",
            default: Some("keld"),
            form: SettingType::Text,
            about: "the namespace of the tables, with a dot between its levels",
        },
        Setting {
            name: "catalog.table",
            default: Some("{topic}"),
            form: SettingType::Text,
            about: "the name of each table; {topic} is the topic's name with _ for each dot and hyphen",
        },
        Setting {
            name: "catalog.token",
            default: Some(""),
            form: SettingType::Secret,
            about: "a bearer token for the catalog",
        },
        Setting {
            name: "catalog.client.id",
            default: Some(""),
            form: SettingType::Text,
            about: "the client ID for OAuth 2.0 client credentials",
        },
        Setting {
            name: "catalog.client.secret",
            default: Some(""),
            form: SettingType::Secret,
            about: "the client secret for OAuth 2.0 client credentials",
        },
        Setting {
            name: "catalog.oauth.uri",
            default: Some(""),
            form: SettingType::Text,
            about: "the URL of the token endpoint; if empty, the catalog's /v1/oauth/tokens",
        },
        Setting {
            name: "catalog.oauth.scope",
            default: Some("catalog"),
            form: SettingType::Text,
            about: "the scope of the requested token",
        },
        Setting {
            name: "catalog.sigv4.service",
            default: Some(""),
            form: SettingType::Text,
            about: "the AWS service, such as glue, for which catalog requests are signed with the S3 key and region",
        },
        Setting {
            name: "catalog.vended.credentials",
            default: Some("false"),
            form: SettingType::Word(&["true", "false"]),
            about: "whether each table's files are accessed with the S3 credentials that the catalog sends, instead of sink.s3.key",
        },
        storage::S3_ENDPOINT,
        storage::S3_REGION,
        storage::S3_KEY,
        storage::S3_SECRET,
        storage::S3_SESSION_TOKEN,
        cloud_store::CREDENTIALS,
        cloud_store::CREDENTIALS_ENDPOINT,
        cloud_store::ENDPOINT,
        cloud_store::ACCOUNT,
        cloud_store::SECRET,
        CA_CERTIFICATES,
    ],
};

/// The validated settings of a `table` sink, with the storage and catalog clients that they
/// configure.
pub(super) struct Settings {
    pub(super) env: Env,
    pub(super) pipe: Pipe,
    /// The name prefix of the table properties that store this pipe's offsets.
    pub(super) offset_prefix: String,
    /// The pipe's consumer group.
    pub(super) group: GroupId,
    pub(super) rules: Arc<ColumnRules>,
    pub(super) interval: Duration,
    pub(super) file_bytes_max: i64,
    pub(super) index_bytes_max: usize,
    /// The setting `sink.history.ms`, if the user has set it.
    pub(super) history_ms: Option<i64>,
    pub(super) storage: Storage,
    pub(super) catalog: Option<CatalogSettings>,
    pub(super) fence: TermFence,
}

/// A REST catalog, and the names of the pipe's tables in it.
pub(super) struct CatalogSettings {
    pub(super) client: RestClient,
    pub(super) namespace: Vec<String>,
    pub(super) names: TableNames,
}

impl CatalogSettings {
    async fn new(
        env: &Env,
        options: &Options,
        tls: SslOptions,
        topics: &[String],
    ) -> Result<Self, PipeError> {
        let namespace: Vec<String> =
            options.text("catalog.namespace").split('.').map(Into::into).collect();
        let table = options.text("catalog.table").to_owned();
        if namespace.iter().chain([&table]).any(|name| name.trim_matches('.').is_empty()) {
            return Err(PipeError::config(
                "sink.catalog.namespace or sink.catalog.table has an empty name",
            ));
        }
        let names = TableNames(table);
        if let [first, rest @ ..] = topics
            && let Some(other) = rest.iter().find(|other| names.is_fixed() && *other != first)
        {
            return Err(PipeError::config(format!(
                "topics {first} and {other} would share the table {}: put {{topic}} into \
                 sink.catalog.table, or use one pipe for each",
                names.0
            )));
        }
        Ok(Self { client: RestClient::new(env, options, tls).await?, namespace, names })
    }
}

impl Settings {
    /// Validates the settings of a sink pipe. It contacts no server.
    pub(super) async fn new(
        env: &Env,
        folders: &AllowedDirectories,
        tls: SslOptions,
        pipe: &Pipe,
    ) -> Result<Self, PipeError> {
        let PipeDirection::Out { from, options, .. } = &pipe.way else {
            return Err(PipeError::config(format!("pipe {} has no sink", pipe.name)));
        };
        let rules = Arc::new(column_rules(options, pipe.uses_logical_types)?);
        let has_catalog = !options.text("catalog.uri").is_empty();
        for (prefix, is_used, needed) in [
            ("sink.catalog.", has_catalog, "sink.catalog.uri"),
            (
                "sink.catalog.oauth.",
                !options.text("catalog.client.id").is_empty(),
                "sink.catalog.client.id",
            ),
            ("sink.partition.column", rules.partitioning.is_some(), "sink.partition"),
            ("sink.source.times", rules.mode == Mode::Upsert, "sink.mode=upsert"),
            (
                "sink.transaction.bytes",
                options.text("transactions") != "false",
                "sink.transactions=true",
            ),
            ("sink.index.bytes", rules.mode == Mode::Upsert, "sink.mode=upsert"),
        ] {
            let mut set = pipe.settings.iter().filter(|(_, value)| !value.is_empty());
            if let Some((name, _)) = set.find(|(name, _)| !is_used && name.starts_with(prefix)) {
                return Err(PipeError::config(format!("{name} has no effect without {needed}")));
            }
        }
        if !has_catalog && options.text("location").is_empty() {
            return Err(PipeError::config("sink=table needs sink.location or sink.catalog.uri"));
        }
        if options.is("catalog.vended.credentials") && !options.text("location").is_empty() {
            let reason = "with sink.catalog.vended.credentials, the catalog chooses each location";
            return Err(PipeError::config(format!("{reason}: remove sink.location")));
        }
        let signed = |name: &str| i64::try_from(options.number(name)).unwrap_or(i64::MAX);
        Ok(Self {
            env: env.clone(),
            pipe: pipe.clone(),
            offset_prefix: format!("keld.{}.", pipe.name),
            group: group_id(pipe),
            rules,
            interval: Duration::from_millis(options.number("interval.ms")),
            file_bytes_max: signed("file.bytes"),
            index_bytes_max: usize::try_from(options.number("index.bytes")).unwrap_or(usize::MAX),
            history_ms: pipe.settings.contains_key("sink.history.ms").then(|| signed("history.ms")),
            storage: Storage::new(env, folders, tls.clone(), options).await?,
            catalog: match has_catalog {
                true => Some(CatalogSettings::new(env, options, tls, from).await?),
                false => None,
            },
            fence: TermFence::default(),
        })
    }

    /// The settings of a sink on a node.
    pub(super) async fn of(ctx: &SinkContext) -> Result<Self, PipeError> {
        let tls = ctx.worker.outbound_tls(&ctx.options)?;
        let settings = Self::new(&ctx.worker.env, &ctx.worker.folders, tls, &ctx.pipe).await?;
        Ok(Self { fence: ctx.origins.fence.clone(), ..settings })
    }

    /// Like [`Self::new`], for a command that has the user's own access to files.
    pub(super) async fn for_command(env: &Env, pipe: &Pipe) -> Result<Self, PipeError> {
        let mut pipe = pipe.clone();
        let (PipeDirection::In { options, .. } | PipeDirection::Out { options, .. }) =
            &mut pipe.way;
        *options = SecretSources::for_command(options)?;
        let authorities = Some(options.text(CA_CERTIFICATES.name)).filter(|file| !file.is_empty());
        let tls = SslOptions {
            truststore: StoreOptions {
                location: authorities.map(Into::into),
                ..StoreOptions::default()
            },
            protocols: ["TLSv1.3", "TLSv1.2"].map(str::to_owned).into(),
            checks_host_names: true,
            ..SslOptions::default()
        };
        Self::new(env, &AllowedDirectories::Any, tls, &pipe).await
    }

    /// Whether records may have other fields and types than their source table.
    pub(super) fn has_transforms(&self) -> bool {
        !self.pipe.steps.is_empty()
    }

    /// The table property that says that this pipe writes `topic`.
    pub(super) fn topic_property(&self, topic: &str) -> (String, String) {
        (format!("{}{TOPIC_PROPERTY}", self.offset_prefix), topic.to_owned())
    }

    /// The name of the table property with the term of the pipe's cluster, and its value in `table`.
    pub(super) fn term_property<'a>(&self, table: &'a Table) -> (String, &'a str) {
        let name = format!("{}term", self.offset_prefix);
        let found = table.property(&name).unwrap_or_default();
        (name, found)
    }

    /// The property with which this cluster claims `table`, unless it has that or needs none.
    pub(super) fn term_claim(&self, table: &Table) -> Option<(String, String)> {
        let (name, found) = self.term_property(table);
        Some((name, self.fence.claim(found)?))
    }

    /// Another topic that has `table`, so that `topic` must not be written to it.
    pub(super) fn other_topic<'a>(&self, table: &'a Table, topic: &str) -> Option<&'a str> {
        let names = &self.catalog.as_ref()?.names;
        // The offsets of one pipe's topics would have the same properties.
        let own = table.property(&self.topic_property(topic).0);
        let own = own.filter(|other| *other != topic && self.pipe.consumes(other));
        own.or_else(|| names.namesake(table, topic))
    }

    /// A random part for a file name.
    pub(super) fn token(&self) -> String {
        format!("{:016x}", self.env.random.next_u64())
    }

    /// Runs CPU-bound work on a blocking thread.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, PipeError> {
        let result = self.env.block("encode a table's files", work).await;
        result.ok_or_else(|| {
            PipeError::unavailable("internal error while reading or encoding a table's files")
        })
    }
}

/// The types in the settings `sink.column.NAME`.
pub(crate) fn declared_columns(options: &Options) -> Result<BTreeMap<String, TypeTree>, PipeError> {
    let declared = options.all("column.").map(|(name, kind)| match parse_column_setting(kind) {
        Some(types) => Ok((name.to_owned(), types)),
        None => Err(PipeError::config(format!(
            "sink.column.{name}={kind} must be one of {COLUMN_SETTING_SYNTAX}"
        ))),
    });
    declared.collect()
}

fn column_rules(options: &Options, uses_logical_types: bool) -> Result<ColumnRules, PipeError> {
    let transform = TimeTransform::parse(options.text("partition"));
    Ok(ColumnRules {
        mode: if options.text("mode") == "upsert" { Mode::Upsert } else { Mode::Append },
        declared: declared_columns(options)?,
        uses_logical_types,
        has_source_times: options.is("source.times"),
        is_nested: options.text("nested") == "columns",
        keeps_mismatches: options.text("mismatch") == "other",
        rewrite_bytes_max: i64::try_from(options.number("rewrite.bytes")).unwrap_or(i64::MAX),
        partitioning: transform.map(|it| (it, options.text("partition.column").to_owned())),
        is_standalone: false,
    })
}
