//! Declared tables and views, stored in a compacted topic with one JSON record per name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use keld_client::wire::Message as _;
use keld_client::wire::messages::metadata_request::MetadataRequestTopic;
use keld_client::wire::messages::{MetadataRequest, MetadataResponse};
use keld_client::{
    Client, ClientError, ErrorCode, NewTopic, Offset, ProducerRecord, SharedLog, TopicName,
};
use keld_definitions::writer;
use keld_record::{Header, Record};
use keld_transport::timer;
use keld_types::Principal;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

use crate::corrections::Corrections;
use crate::table::Tables;
use crate::types::{Column, ColumnType, UTC};
use crate::{ErrorKind, OffsetRange, Result, SourceKinds, SqlError, StatementContext};

/// The topic of the definitions.
pub const TOPIC: &str = keld_definitions::sql::TOPIC;

const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);
const PROPAGATION_POLL: Duration = Duration::from_millis(10);

/// The size limit of one Fetch from a state topic.
const FETCH_BYTES_MAX: i32 = 2 << 20;

/// A producer would wait for minutes for a topic that has been deleted.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// The definitions by name.
pub type Definitions = BTreeMap<String, Definition>;

/// A declared table or a view. Brokers read a part of it as [`keld_definitions::sql::Resources`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Definition {
    /// The topic that holds the rows. It is empty for a plain view.
    pub topic: String,
    /// The fields of its record values.
    pub columns: Vec<Column>,
    /// The query that writes the topic, unless this is a declared table.
    pub view: Option<View>,
    /// The query of a plain view, which runs as part of each query that names the view.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_query: Option<String>,
    /// Whether a declared table's `columns` are known to tell `TIMESTAMP` from `TIMESTAMPTZ`. The
    /// oldest declarations have stored both as instants.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub marks_local_times: bool,
}

/// A continuous query.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct View {
    /// Whether the topic holds current rows by key, instead of appended rows.
    pub is_materialized: bool,
    /// The text of the query.
    pub query: String,
    /// The inputs, with types that hold the records which the view has read.
    pub tables: Tables,
    /// The ID of each input topic and of the output topic, to detect that one was recreated.
    pub topic_ids: BTreeMap<String, String>,
    /// The stream processing application's ID, which is also its consumer group.
    pub application: String,
    /// The application's repartition topics, each after the ones that feed it.
    pub repartition_topics: Vec<String>,
    /// Describes the layout of the state. A version that would lay it out differently stops.
    pub layout: String,
    /// Whether the view was created with `postgres_types`, although `layout` has older rules that
    /// gave the same plan. Only old definitions have this, and a rebuild moves it into `layout`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wants_postgres_types: bool,
    /// The topics that earlier queries of the view have read. Its topic can still have their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub former_inputs: BTreeSet<String>,
    /// How long a window of a stream accepts records after its end.
    pub grace_ms: i64,
    /// How long after that a late record still counts. An old definition has 0.
    #[serde(default)]
    pub lateness_ms: i64,
    /// Whether even later records are dropped, instead of kept in a topic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drops_late: bool,
    /// Set if the stream can replace or delete a row that it has written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub corrections: Option<Corrections>,
    /// How long an input partition is quiet before it stops holding windows open.
    pub idle_timeout_ms: i64,
    /// Whether `DROP` has started. It stops the view before it deletes anything.
    pub is_dropped: bool,
    /// Whether the stream only filters, and writes the values of its input unchanged.
    #[serde(default)]
    pub copies_values: bool,
    /// The field that replaces the record timestamp as a stream's event time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_field: Option<String>,
    /// How long a stream's window functions remember a group that has no new rows, or how long a
    /// materialized view counts a topic's record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_ms: Option<i64>,
    /// The schema of the record values, unless they are plain JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<OutputSchema>,
    /// The columns of the result whose source type SQL lacks.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_kinds: SourceKinds,
    /// The argument type of each aggregate call when its state began, if an input has widened since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub first_arguments: Vec<ColumnType>,
    /// How often `CREATE OR REPLACE` has changed the query of a stream's application.
    #[serde(default)]
    pub revision: u32,
    /// The query that `CREATE OR REPLACE` is preparing for a materialized view.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replacement: Option<Box<Replacement>>,
    /// The options of the `WITH` clause. An old definition has only their effects.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// The time between the refreshes of a view that is not incremental, or 0 if they are manual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refresh_ms: Option<i64>,
    /// The session settings with which such a view runs its query, and any view's time zone.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "stored_settings"
    )]
    pub settings: BTreeMap<String, String>,
    /// When the view began to read its inputs, in Unix milliseconds, or 0 if that is unknown.
    #[serde(default)]
    pub built_ms: i64,
    /// The sum of each input's start offsets at that time. A higher one means that records are gone.
    #[serde(default)]
    pub input_starts: BTreeMap<String, i64>,
    /// Why the view must be rebuilt. It does not run until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<String>,
    /// The command for which the view is stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_by: Option<String>,
    /// Whether the view's state is from a backup, which may lack its last changes. It does not run
    /// until a user accepts that.
    #[serde(default)]
    pub is_restored: bool,
    /// The defects of a scheduled view's first rows. Its status has those of later refreshes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub first_defects: Vec<String>,
    /// The earlier writers of a definition that a server or a command has rewritten, the creator
    /// first. The ACLs of all of them limit the view, so a forged entry grants nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub owners: Vec<WriterHeaders>,
    /// Why the view has lost an owner. It does not run until a user takes it over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_owner: Option<String>,
    /// Whether a server runs the view so that it commits only between its source's transactions.
    #[serde(skip)]
    pub has_boundaries: bool,
    /// The fields that the rows in each input of change events had when the query was written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub row_fields: BTreeMap<String, RowFields>,
}

/// The fields of a source table's rows at one time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RowFields {
    /// Their names.
    pub names: BTreeSet<String>,
    /// That time, in Unix milliseconds.
    pub time_ms: i64,
    /// Whether a pipe has stored them. Otherwise they are those of one change event.
    pub is_captured: bool,
}

/// The names and values of the headers in which a broker records a definition's writer.
pub type WriterHeaders = Vec<(String, String)>;

/// The next query of a materialized view. It runs beside the current one until it has caught up.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Replacement {
    /// The fields of its record values.
    pub columns: Vec<Column>,
    /// The query, with its own application.
    pub view: View,
    /// Whether both queries are stopped, so that the new rows can be copied to the view's topic.
    pub is_publishing: bool,
    /// Whether a server has started it to correct the view's rules, so that any server finishes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_correction: bool,
}

impl View {
    /// This query, and then its pending replacement.
    pub fn queries(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.replacement.as_ref().map(|it| &it.view))
    }

    /// Whether the view has the option `bad_records = 'skip'`.
    pub fn skips_bad_records(&self) -> bool {
        self.options.get("bad_records").is_some_and(|it| it.eq_ignore_ascii_case("skip"))
    }

    /// Whether the view has the option `lost_records = 'accept'`.
    pub fn accepts_lost_records(&self) -> bool {
        self.options.get("lost_records").is_some_and(|it| it.eq_ignore_ascii_case("accept"))
    }

    /// The time zone in which the query is evaluated, as Arrow names it.
    pub fn time_zone(&self) -> &str {
        self.settings.get("timezone").map_or(UTC, String::as_str)
    }

    /// Whether a user's `CREATE OR REPLACE` has not finished.
    pub fn is_being_replaced(&self) -> bool {
        self.replacement.as_ref().is_some_and(|it| !it.is_correction)
    }

    /// Whether the view is stopped for the last step of a [correction](Replacement::is_correction).
    pub fn is_publishing_correction(&self) -> bool {
        self.replacement.as_ref().is_some_and(|it| it.is_correction && it.is_publishing)
    }

    /// Adds the definition's current `writer` to the `owners`, before another user rewrites it.
    pub fn keep_owner(&mut self, writer: Owner) {
        let is_same = |known: Owner| {
            (&known.principal, known.host, known.is_admin)
                == (&writer.principal, writer.host, writer.is_admin)
                && known.principal.groups() == writer.principal.groups()
        };
        // The earlier entry may be forged, unlike the writer's headers.
        match self.owners.iter_mut().find(|it| Owner::parse(it).is_some_and(is_same)) {
            Some(known) => *known = writer.headers,
            None => self.owners.push(writer.headers),
        }
    }

    /// Records the inputs of `previous`, the query that this one replaces, which this one lacks.
    pub fn keep_former_inputs(&mut self, previous: &Self) {
        for query in previous.queries() {
            self.former_inputs.extend(query.former_inputs.iter().cloned());
            self.former_inputs.extend(query.tables.values().map(|table| table.topic.clone()));
        }
        for table in self.tables.values() {
            self.former_inputs.remove(&table.topic);
        }
    }

    /// The `owners`, and then the definition's current `writer`.
    pub fn all_owners(&self, writer: Option<&Owner>) -> Vec<Owner> {
        self.owners.iter().filter_map(|it| Owner::parse(it)).chain(writer.cloned()).collect()
    }

    /// Those of [`all_owners`](Self::all_owners) whose current permissions limit the view. An
    /// administrator who has only rewritten it, as a rename does, is not among them.
    pub fn limiting_owners(&self, writer: Option<&Owner>) -> Vec<Owner> {
        let owners = self.all_owners(writer).into_iter().enumerate();
        owners.filter(|(index, owner)| *index == 0 || !owner.is_admin).map(|(_, it)| it).collect()
    }
}

impl Replacement {
    /// The topic that the query writes until it replaces the current one.
    pub fn staging_topic(&self) -> String {
        format!("{}-staging", self.view.application)
    }
}

/// The registered schema with which a view writes its values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OutputSchema {
    /// The format of the schema.
    pub format: OutputFormat,
    /// Its ID in the Schema Registry.
    pub id: i32,
}

/// A value of the option `format` that needs a schema.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OutputFormat {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers.
    Protobuf,
}

/// The user who wrote a definition, from the headers that a Keld broker with an authorizer adds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Owner {
    /// The principal, with its groups.
    pub principal: Principal,
    /// The user's address, for ACLs that name a host.
    pub host: IpAddr,
    /// Whether the user could change ACLs or act as a node at the time of writing.
    pub is_admin: bool,
    /// The headers that say all this.
    pub headers: WriterHeaders,
}

/// The latest values of a compacted topic. An invalid one affects only its own key.
#[derive(Debug)]
pub struct Entries<T> {
    /// The parsed values by key.
    pub valid: BTreeMap<String, T>,
    /// The error of each value that cannot be parsed.
    pub invalid: BTreeMap<String, SqlError>,
    /// The writer of each value, where the broker has recorded it.
    pub owners: BTreeMap<String, Owner>,
}

impl Owner {
    fn of(headers: &[Header]) -> Option<Self> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let own = headers.iter().filter(|it| it.key.starts_with(writer::PREFIX.as_bytes()));
        let pairs = own.filter_map(|it| Some((text(&it.key), text(it.value.as_deref()?))));
        Self::parse(&pairs.collect::<WriterHeaders>())
    }

    /// The user whom `headers` name, if any.
    pub fn parse(headers: &[(String, String)]) -> Option<Self> {
        let values = |name: &str| -> Vec<String> {
            headers.iter().filter(|(key, _)| key == name).map(|(_, value)| value.clone()).collect()
        };

        let principal = values(writer::PRINCIPAL).pop()?;
        let (kind, name) = principal.split_once(':').unwrap_or(("User", principal.as_str()));
        let host = values(writer::HOST).pop().and_then(|host| host.parse::<IpAddr>().ok());
        Some(Self {
            principal: Principal::new(kind, name).in_groups(values(writer::GROUP)),
            host: host.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            is_admin: values(writer::ADMIN) == ["true"],
            headers: headers.to_vec(),
        })
    }
}

impl Definition {
    /// The kind of object, as statements name it.
    pub fn kind(&self) -> &'static str {
        match &self.view {
            None if self.plain_query.is_some() => "view",
            None => "table",
            Some(view) if view.is_materialized => "materialized view",
            Some(_) => "stream",
        }
    }
}

/// Reads [`View::settings`]. An old definition names an `edition`, which becomes the settings that it
/// stood for, unless those are stored too.
fn stored_settings<'d, D: Deserializer<'d>>(
    from: D,
) -> std::result::Result<BTreeMap<String, String>, D::Error> {
    let mut settings = BTreeMap::<String, String>::deserialize(from)?;
    if let Some(number) = settings.remove("edition") {
        for (name, is_on) in [("postgres_types", number == "5"), ("source_types", number != "3")] {
            let value = if is_on { "on" } else { "off" };
            settings.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
    Ok(settings)
}

/// Reads the current definitions.
pub async fn read(context: &StatementContext) -> Result<Entries<Definition>> {
    read_keys(context, TOPIC, |_| true).await
}

/// Stores or deletes a definition.
pub async fn write(
    context: &StatementContext,
    name: &str,
    definition: Option<&Definition>,
) -> Result<()> {
    let written = write_entry(context, TOPIC, name, definition).await;
    context.progress().has_changed_definition.fetch_or(written.is_ok(), Ordering::Relaxed);
    written.map_err(|error| match error.kind {
        ErrorKind::Denied => error.with_hint(format!(
            "a definition needs Write on topic {TOPIC}. A stream or a materialized view also needs \
             Write on topic {name}, and so may another definition if the brokers protect SQL names"
        )),
        _ => error,
    })
}

/// The last record of each wanted key in a `range` of a state topic.
pub async fn latest_records(
    context: &StatementContext,
    range: OffsetRange,
    is_wanted: &(dyn Fn(&str) -> bool + Sync),
) -> Result<BTreeMap<String, Record>> {
    let offsets = Offset::new(range.start)..Offset::new(range.end);
    let log = SharedLog::sharing(context.client(), range.partition, FETCH_BYTES_MAX);
    Ok(log.latest_records(offsets, is_wanted).await?)
}

/// Reads the latest JSON value of each wanted key in a small compacted topic, which need not exist.
pub async fn read_keys<T: DeserializeOwned>(
    context: &StatementContext,
    topic: &str,
    is_wanted: impl Fn(&str) -> bool + Sync,
) -> Result<Entries<T>> {
    let ranges = match context.offsets_now(topic).await {
        Err(error) if error.kind == ErrorKind::UnknownTable => Vec::new(),
        snapshot => snapshot?.ranges,
    };
    let mut latest: BTreeMap<String, Record> = BTreeMap::new();
    for range in ranges {
        latest.extend(latest_records(context, range, &is_wanted).await?);
    }

    let mut entries =
        Entries { valid: BTreeMap::new(), invalid: BTreeMap::new(), owners: BTreeMap::new() };
    for (key, record) in latest {
        let Some(value) = record.value else { continue };
        entries.owners.extend(Owner::of(&record.headers).map(|owner| (key.clone(), owner)));
        match serde_json::from_slice(&value) {
            Ok(parsed) => drop(entries.valid.insert(key, parsed)),
            Err(error) => {
                let message =
                    format!("the record with key {key} in topic {topic} is invalid: {error}");
                let hint = "upgrade keld-sql if a newer version wrote it, or write a tombstone for that key";
                entries.invalid.insert(key, ErrorKind::Data.error(message).with_hint(hint));
            }
        }
    }
    Ok(entries)
}

/// Writes a JSON value or a tombstone to a compacted topic, which it creates if necessary.
pub async fn write_entry<T: Serialize>(
    context: &StatementContext,
    topic: &str,
    key: &str,
    value: Option<&T>,
) -> Result<()> {
    let name = TopicName::new(topic);
    if context.describe(topic).await?.is_none() {
        // Small segments let compaction keep the topic short, because statements read all of it.
        let new = NewTopic::new(name.clone()).with_config("segment.bytes", "1048576");
        context.admin().create_state_topic(new).await?;
        await_topic(context.client(), &name).await?;
    }
    context.produce(entry(name, key, value)?).await
}

/// Like [`write_entry`], for a heartbeat. It looks the topic up only if the write fails or stalls,
/// and may then write the value twice.
pub async fn repeat_entry<T: Serialize>(
    context: &StatementContext,
    topic: &str,
    key: &str,
    value: Option<&T>,
) -> Result<()> {
    if context.has_producer() {
        let clock = &*context.client().env().clock;
        let written = context.produce(entry(TopicName::new(topic), key, value)?);
        if let Ok(Ok(())) = timer::until(clock, clock.monotonic() + REPEAT_TIMEOUT, written).await {
            return Ok(());
        }
    }
    write_entry(context, topic, key, value).await
}

fn entry<T: Serialize>(topic: TopicName, key: &str, value: Option<&T>) -> Result<ProducerRecord> {
    let json = value.map(serde_json::to_vec).transpose();
    let value = json.map_err(|error| ErrorKind::Invalid.error(error.to_string()))?.map(Bytes::from);
    Ok(ProducerRecord { value, ..ProducerRecord::new(topic, "").with_key(key.to_owned()) })
}

/// Creates a topic, and returns its ID.
pub async fn create_topic(context: &StatementContext, topic: NewTopic) -> Result<String> {
    let name = topic.name.clone();
    let what = format!("creating topic {name}");
    match context.admin().create_topics(&[topic], false).await?.remove(&name) {
        Some(Ok(created)) => {
            await_topic(context.client(), &name).await?;
            Ok(created.id.to_string())
        }
        Some(Err(error)) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => {
            await_topic(context.client(), &name).await?;
            Err(ErrorKind::AlreadyExists.error(format!("topic {name} already exists")))
        }
        Some(Err(error)) => Err(ClientError::Api { what, error }.into()),
        None => Err(ErrorKind::Cluster.error(format!("{what}: no response"))),
    }
}

/// Waits until every reachable broker knows a new topic, because the next statement or a server
/// may ask any of them.
async fn await_topic(client: &Client, name: &TopicName) -> Result<()> {
    let clock = &*client.env().clock;
    let deadline = clock.monotonic() + PROPAGATION_TIMEOUT;
    let topic = MetadataRequestTopic { name: Some(name.as_str().into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let is_unknown = |it: &MetadataResponse| {
        it.topics.iter().any(|it| it.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    };
    for broker in client.refresh_topics([], false).await?.brokers.keys() {
        let ask = || {
            client.call_broker(
                *broker,
                request.clone(),
                MetadataRequest::LATEST_STABLE_VERSION,
                PROPAGATION_TIMEOUT,
            )
        };
        while clock.monotonic() < deadline && ask().await.is_ok_and(|it| is_unknown(&it)) {
            timer::sleep(clock, PROPAGATION_POLL).await;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_stored_edition_becomes_its_settings() {
        for (stored, postgres_types, source_types) in [
            (json!({ "edition": "3" }), "off", "off"),
            (json!({ "edition": "4" }), "off", "on"),
            (json!({ "edition": "5" }), "on", "on"),
            (json!({ "edition": "4", "postgres_types": "on", "source_types": "off" }), "on", "off"),
        ] {
            let expected =
                json!({ "postgres_types": postgres_types, "source_types": source_types });
            assert_eq!(json!(super::stored_settings(&stored).unwrap()), expected, "{stored}");
        }
    }
}
