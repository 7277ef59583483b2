//! The columns of captured tables, which the `postgres` source stores beside its position.
//!
//! Change events carry no types. The `postgres` and `table` sinks read them from here.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Client, ClientError};
use keld_pipes::mysql::TableDefinition;
use keld_pipes::postgres::{COLUMNS_HEADER, Column, columns_header, event_types};
use keld_pipes::{Item, Payload, Pipe};
use keld_types::TopicName;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::pipe_error::PipeError;
use crate::position_reader;

/// The key prefix under which the `postgres` source stores each captured table's columns among its
/// source positions. The full key is `table/TOPIC`.
pub(crate) const KEY_PREFIX: &str = "table/";

/// The note on a table with [`TopicContent::lacks_snapshot`].
pub(crate) const WITHOUT_SNAPSHOT: &str =
    "its earlier rows were not read: source.snapshot.initial=false";

/// The maximum length of [`CapturedTable::earlier`].
const EARLIER_MAX: usize = 16;

/// The columns of a captured table.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CapturedTable {
    /// The table's schema and name.
    #[serde(default)]
    pub(crate) name: Option<(String, String)>,
    pub(crate) columns: Vec<Column>,
    /// The names of the columns that the table has lost. A copy may still have their values.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) former_columns: BTreeSet<String>,
    /// Those of `former_columns` that are dropped or excluded (`None`), or have a new name among
    /// `columns`. The others may only be missing from change events, as generated columns are.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) lost_columns: BTreeMap<String, Option<String>>,
    /// For those of `former_columns` that vanished as a column appeared, the latter's present name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) successors: BTreeMap<String, String>,
    /// Why no table has this name any more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) end: Option<TableEnd>,
    /// The names of the columns that may have changed between a time and another type.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) retyped_columns: BTreeSet<String>,
    /// Those of `retyped_columns` and `former_columns` that were a time, and no longer are.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) former_times: BTreeSet<String>,
    /// When the `postgres` source recorded this list of columns, in milliseconds since the Unix
    /// epoch.
    pub(crate) since_ms: i64,
    /// The ID of the table's newest repeated snapshot, or 0.
    #[serde(default)]
    pub(crate) snapshot: i64,
    /// Whether sinks should still wait for rows of that snapshot.
    #[serde(default)]
    pub(crate) is_snapshot_open: bool,
    /// Whether columns have only been added or widened since that snapshot began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) extends_snapshot: bool,
    /// The source's response to the newest `keld pipe resync` of the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resync: Option<ResyncResponse>,
    /// The table's previous lists of columns, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) earlier: Vec<EarlierColumns>,
    #[serde(default)]
    pub(crate) topic: TopicContent,
    /// The declared columns of a MySQL table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) definition: Option<TableDefinition>,
    /// The OID of `citext`, if a column has that type. SQL then compares it without case.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) citext: Option<u32>,
}

/// The reason why the topic of a captured table gets no more changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TableEnd {
    Dropped,
    /// The table is captured under a new name, into `topic`.
    Renamed {
        topic: String,
    },
}

/// The facts about the topic of a captured table. The default is that none is known.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicContent {
    /// Whether records have the table's columns, because the source has no transforms.
    pub(crate) has_same_columns: bool,
    /// Whether the table has never had a row, so that the topic need not exist.
    pub(crate) is_unused: bool,
    /// Whether the source no longer writes the topic, for example because the table is dropped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_abandoned: bool,
    /// Whether the table's changes go to the dead-letter topic until its next snapshot.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stopped: bool,
    /// Whether `source.snapshot.initial=false` has left out rows.
    pub(crate) lacks_snapshot: bool,
    /// The ID of the topic that received the newest snapshot.
    pub(crate) id: Option<String>,
    /// The end offset of each partition before the newest repeated snapshot. Empty if unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) snapshot_offsets: Vec<i64>,
    /// Whether that snapshot has yet to write its first record.
    #[serde(skip)]
    pub(crate) awaits_offsets: bool,
    /// The start of the newest snapshot that has deleted its missing rows. No row before it is live.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) swept: Option<SnapshotStart>,
}

/// The offset in each partition at which a snapshot begins.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotStart {
    pub(crate) topic_id: String,
    pub(crate) offsets: Vec<i64>,
}

impl TopicContent {
    /// Whether the table is still captured, and has never had a row.
    pub(crate) fn awaits_first_row(&self) -> bool {
        self.is_unused && !self.is_abandoned
    }

    /// Whether the table is gone without having had a row, so that there is no topic to delete.
    pub(crate) fn is_retired(&self) -> bool {
        self.is_unused && self.is_abandoned
    }

    /// Whether the source has written the topic, and still captures its table.
    pub(crate) fn must_exist(&self) -> bool {
        self.id.is_some() && self.has_same_columns && !self.is_abandoned
    }
}

/// The times and bytes among the columns of the events with a timestamp in `since_ms..until_ms`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct EarlierColumns {
    since_ms: i64,
    until_ms: i64,
    columns: Vec<Column>,
}

impl CapturedTable {
    /// Describes a table that has `columns` from `now_ms` on. `known` is its previous description.
    pub(crate) fn new(
        name: (String, String),
        columns: Vec<Column>,
        now_ms: i64,
        known: Option<&Self>,
    ) -> Self {
        let mut former_columns = known.map(|it| it.former_columns.clone()).unwrap_or_default();
        former_columns.extend(known.iter().flat_map(|it| &it.columns).map(|it| it.name.clone()));
        former_columns.retain(|former| columns.iter().all(|it| it.name != *former));
        Self {
            name: Some(name),
            former_columns,
            lost_columns: known.map(|it| it.lost_besides(&columns)).unwrap_or_default(),
            successors: known.map(|it| it.successors_among(&columns)).unwrap_or_default(),
            end: None,
            former_times: known.map(|it| it.times_lost_in(&columns)).unwrap_or_default(),
            retyped_columns: known.map(|it| it.retyped_among(&columns)).unwrap_or_default(),
            extends_snapshot: known
                .is_some_and(|it| it.fits_snapshot() && is_extension(&it.columns, &columns)),
            columns,
            since_ms: now_ms,
            snapshot: known.map_or(0, |it| it.snapshot),
            is_snapshot_open: known.is_some_and(|it| it.is_snapshot_open),
            resync: known.and_then(|it| it.resync),
            earlier: known.map(|it| it.history(now_ms)).unwrap_or_default(),
            topic: known.map_or_else(
                || TopicContent { is_unused: true, ..TopicContent::default() },
                |it| it.topic.clone(),
            ),
            definition: known.and_then(|it| it.definition.clone()),
            citext: None,
        }
    }

    /// The table as `SCHEMA.TABLE`, or an empty string if the source did not store its name.
    pub(crate) fn qualified_name(&self) -> String {
        self.name.as_ref().map(|(schema, name)| format!("{schema}.{name}")).unwrap_or_default()
    }

    /// The reason why a copy of the table has failed, if the table is dropped or renamed.
    pub(crate) fn end_reason(&self) -> Option<String> {
        let table = self.qualified_name();
        let keep = "to keep the copy as it is, add the table to source.exclude.tables";
        Some(match self.end.as_ref().filter(|_| !self.topic.is_unused)? {
            TableEnd::Dropped => {
                format!("table {table} was dropped: stop reading its topic, or delete that; {keep}")
            }
            TableEnd::Renamed { topic } => {
                format!("table {table} was renamed: read topic {topic} instead; {keep}")
            }
        })
    }

    /// Sets `lost_columns` to the former columns that `is_lost` accepts. `is_renamed` takes a former
    /// and a current name. Returns whether that is a change.
    pub(crate) fn note_lost_columns(
        &mut self,
        is_lost: impl Fn(&str) -> bool,
        is_renamed: impl Fn(&str, &str) -> bool,
    ) -> bool {
        let entry = |old: &String| {
            let new = self.columns.iter().find(|new| is_renamed(old, &new.name));
            (old.clone(), new.map(|column| column.name.clone()))
        };
        let lost = self.former_columns.iter().filter(|name| is_lost(name)).map(entry).collect();
        std::mem::replace(&mut self.lost_columns, lost) != self.lost_columns
    }

    /// The value of `lost_columns` for a description with `columns` that replaces this one.
    fn lost_besides(&self, columns: &[Column]) -> BTreeMap<String, Option<String>> {
        let has = |name: &String| columns.iter().any(|it| it.name == *name);
        let lost = self.lost_columns.iter().filter(|(old, _)| !has(old));
        lost.map(|(old, new)| (old.clone(), new.clone().filter(has))).collect()
    }

    /// Begins a snapshot at `now_ms` that replaces the earlier records.
    pub(crate) fn begin_repeated_snapshot(&mut self, now_ms: i64) {
        self.snapshot = now_ms.max(self.snapshot + 1);
        self.is_snapshot_open = true;
        self.topic.lacks_snapshot = false;
        self.topic.is_stopped = false;
        self.topic.id = None;
        self.topic.snapshot_offsets.clear();
        self.topic.awaits_offsets = true;
    }

    /// The position that stores this description of `topic`.
    pub(crate) fn position(&self, topic: &str) -> (String, Option<Value>) {
        (format!("{KEY_PREFIX}{topic}"), Some(serde_json::json!(self)))
    }

    /// The value of `former_times` for a description with `columns` that replaces this one.
    fn times_lost_in(&self, columns: &[Column]) -> BTreeSet<String> {
        let is_time = |column: &&Column| column.of.debezium_time_name().is_some();
        let mut names = self.former_times.clone();
        names.extend(self.columns.iter().filter(is_time).map(|it| it.name.clone()));
        names.retain(|name| columns.iter().filter(is_time).all(|it| it.name != *name));
        names
    }

    /// The value of `retyped_columns` for a description with `columns` that replaces this one.
    fn retyped_among(&self, columns: &[Column]) -> BTreeSet<String> {
        let is_time = |column: &Column| column.of.debezium_time_name().is_some();
        let retyped = columns.iter().filter(|&new| {
            self.retyped_columns.contains(&new.name)
                || self.former_columns.contains(&new.name)
                || self
                    .columns
                    .iter()
                    .any(|old| old.name == new.name && is_time(old) != is_time(new))
        });
        retyped.map(|column| column.name.clone()).collect()
    }

    /// The value of `earlier` for a description that replaces this one at `until_ms`.
    fn history(&self, until_ms: i64) -> Vec<EarlierColumns> {
        let mut columns = self.columns.clone();
        columns
            .retain(|it| it.of.event_time().is_some() || it.of.has_bytes() || it.of.is_interval());
        let mut earlier = self.earlier.clone();
        if !columns.is_empty() {
            earlier.push(EarlierColumns { since_ms: self.since_ms, until_ms, columns });
        }
        earlier.split_off(earlier.len().saturating_sub(EARLIER_MAX))
    }

    /// Notes that events from `time_ms` on may already have the newest columns.
    pub(crate) fn end_earlier_at(&mut self, time_ms: i64) {
        if let Some(last) = self.earlier.last_mut() {
            last.until_ms = last.until_ms.min(time_ms);
        }
    }

    /// The columns that give the types of an event with this `snapshot` ID and timestamp. Empty if
    /// they are unknown.
    pub(crate) fn columns_at(&self, snapshot: i64, time_ms: i64) -> &[Column] {
        if snapshot >= self.snapshot || time_ms >= self.since_ms {
            return &self.columns;
        }
        let found = self.earlier.iter().rfind(|it| (it.since_ms..it.until_ms).contains(&time_ms));
        found.map_or(&[], |it| &it.columns)
    }

    /// Whether a column that `is_in_event` is a date, a time or an interval in any stored list.
    pub(crate) fn has_had_units(&self, is_in_event: impl Fn(&str) -> bool) -> bool {
        let mut columns = self.earlier.iter().flat_map(|it| &it.columns).chain(&self.columns);
        columns.any(|it| (it.of.is_temporal() || it.of.is_interval()) && is_in_event(&it.name))
    }

    /// Whether the records of the newest repeated snapshot fit a table with these columns and key.
    pub(crate) fn fits_snapshot(&self) -> bool {
        self.snapshot >= self.since_ms || self.extends_snapshot
    }
}

/// Whether a table cannot use `topic`, because another of the `tables` has it, or has a topic that
/// differs only in `.` and `_`, which brokers refuse. `is_own` recognizes the table's schema and name.
pub(crate) fn is_taken(
    tables: &BTreeMap<String, CapturedTable>,
    topic: &str,
    is_own: impl Fn(&(String, String)) -> bool,
) -> bool {
    if let Some(owner) = tables.get(topic) {
        return owner.name.as_ref().is_some_and(|name| !is_own(name));
    }

    let wanted = TopicName::new(topic);
    let mut others = tables.keys().filter(|other| other.len() == topic.len());
    others.any(|other| TopicName::new(other.as_str()).collides_with(&wanted))
}

/// Whether `new` has the key of `old`, and each of its columns with the same or a wider type.
pub(crate) fn is_extension(old: &[Column], new: &[Column]) -> bool {
    let is_kept = |old: &Column| {
        let same = new.iter().find(|it| it.name == old.name && it.is_key == old.is_key);
        same.is_some_and(|it| it.of == old.of || it.of.is_wider_than(old.of))
    };
    let key_length = |columns: &[Column]| columns.iter().filter(|it| it.is_key).count();
    old.iter().all(is_kept) && key_length(old) == key_length(new)
}

/// The response of a source to a request to read a table again.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ResyncResponse {
    /// The request's ID.
    pub(crate) id: i64,
    /// False if the pipe no longer captures the table.
    pub(crate) is_accepted: bool,
    /// The table's newest snapshot at that time. A later one fulfils the request.
    pub(crate) after: i64,
}

/// Gives the records of a source their column types: in a header, and for the transforms of its
/// `pipe`. `tables` are by topic.
pub(crate) fn note_columns(
    pipe: &Pipe,
    tables: &BTreeMap<String, CapturedTable>,
    items: &mut [Item],
) -> Result<(), PipeError> {
    let mut known = BTreeMap::new();
    for item in items {
        let Some((topic, table)) = tables.get_key_value(&item.topic) else { continue };
        if !known.contains_key(topic) {
            table.check_steps(&pipe.steps, |_| true)?;
        }
        item.has_other_tables = tables.len() > 1;
        let (types, header) = known.entry(topic).or_insert_with(|| {
            let types = (!pipe.steps.is_empty()).then(|| event_types(&table.columns));
            (types, columns_header(&table.columns).filter(|_| pipe.uses_logical_types))
        });
        if let Some(types) = types {
            [item.key_types, item.types] = types.clone();
        }

        // An event from before the newest list of columns may have had other types.
        if header.is_some()
            && item.value != Payload::Nothing
            && (table.earlier.is_empty() || item.timestamp_ms >= table.since_ms)
        {
            item.headers.push((COLUMNS_HEADER.into(), header.clone()));
        }
    }
    Ok(())
}

/// Updates `tables` for the `items` that `pipe` is about to write. Returns the positions to store
/// with them.
pub(crate) fn note_records(
    pipe: &Pipe,
    tables: &mut BTreeMap<String, CapturedTable>,
    items: &[Item],
) -> Vec<(String, Option<Value>)> {
    let used: BTreeSet<&String> = items.iter().map(|item| &item.topic).collect();
    let mut positions = Vec::new();
    for (topic, table) in tables {
        let has_types = pipe.kind().name != "mysql" || table.definition.is_some();
        let has_same_columns = pipe.steps.is_empty() && has_types;
        let is_first = table.topic.is_unused && used.contains(topic);
        if is_first || table.topic.has_same_columns != has_same_columns {
            table.topic.is_unused &= !is_first;
            table.topic.has_same_columns = has_same_columns;
            positions.push(table.position(topic));
        }
    }
    positions
}

/// Notes that the source now writes only the `captured` topics, and that the tables of the topics in
/// `ends` are gone. Returns the positions to store.
pub(crate) fn note_abandoned(
    tables: &mut BTreeMap<String, CapturedTable>,
    captured: &BTreeSet<String>,
    ends: &BTreeMap<String, TableEnd>,
) -> Vec<(String, Option<Value>)> {
    let mut positions = Vec::new();
    for (topic, table) in tables {
        let is_abandoned = !captured.contains(topic);
        let end = ends.get(topic);
        if table.topic.is_abandoned != is_abandoned || table.end.as_ref() != end {
            table.end = end.cloned();
            table.topic.is_abandoned = is_abandoned;
            positions.push(table.position(topic));
        }
    }
    positions
}

/// The topics of `items` whose IDs `tables` lack.
pub(crate) fn unidentified(
    tables: &BTreeMap<String, CapturedTable>,
    items: &[Item],
) -> Vec<TopicName> {
    let mut topics: BTreeSet<&str> = items.iter().map(|item| item.topic.as_str()).collect();
    topics.retain(|topic| {
        tables.get(*topic).is_some_and(|it| it.topic.has_same_columns && it.topic.id.is_none())
    });
    topics.into_iter().map(TopicName::new).collect()
}

/// Notes the IDs of `topics`, which have just been written. Returns the positions to store.
pub(crate) async fn identify(
    client: &Client,
    tables: &mut BTreeMap<String, CapturedTable>,
    topics: Vec<TopicName>,
) -> Result<Vec<(String, Option<Value>)>, ClientError> {
    let mut positions = Vec::new();
    if topics.is_empty() {
        return Ok(positions);
    }

    let metadata = client.refresh_topics(topics.clone(), false).await?;
    for topic in &topics {
        if let Some((table, found)) = tables.get_mut(topic.as_str()).zip(metadata.topics.get(topic))
        {
            table.topic.id = Some(found.id.to_string());
            positions.push(table.position(topic.as_str()));
        }
    }
    Ok(positions)
}

/// Returns the tables that the source `pipe` has captured, by topic.
pub(crate) async fn of_pipe(
    client: &Client,
    pipe: &str,
) -> Result<BTreeMap<String, CapturedTable>, ClientError> {
    let stored = match position_reader::read(client, &format!("{pipe}/*/{KEY_PREFIX}")).await {
        Err(error) if error.is_topic_denied() => return Err(error),
        Err(ClientError::Topic { .. }) => BTreeMap::new(),
        stored => stored?,
    };
    let tables = stored.into_iter();
    Ok(tables.filter_map(|(topic, it)| Some((topic, serde_json::from_value(it).ok()?))).collect())
}

#[cfg(test)]
mod tests {
    use keld_pipes::postgres::Type;

    use super::*;

    const BIGINT: u32 = 20;
    const INT: u32 = 23;
    const TEXT: u32 = 25;
    const DATE: u32 = 1082;
    const TIMESTAMP: u32 = 1114;

    /// Describes a table whose key is the columns that start with `k`.
    fn describe(known: Option<&CapturedTable>, columns: &[(&str, u32)]) -> CapturedTable {
        let column = |&(name, id): &(&str, u32)| Column {
            name: name.to_owned(),
            of: Type { id, modifier: -1 },
            is_key: name.starts_with('k'),
        };
        let now_ms = known.map_or(0, |it| it.since_ms) + 10;
        CapturedTable::new(Default::default(), columns.iter().map(column).collect(), now_ms, known)
    }

    #[test]
    fn a_dropped_column_is_remembered_until_it_returns() {
        let first = describe(None, &[("k", INT), ("a", INT)]);
        let dropped = describe(Some(&first), &[("k", INT)]);
        let later = describe(Some(&dropped), &[("k", INT), ("b", INT)]);
        assert_eq!(later.former_columns, BTreeSet::from(["a".to_owned()]));
        let returned = describe(Some(&later), &[("k", INT), ("b", INT), ("a", TEXT)]);
        assert!(returned.former_columns.is_empty());
    }

    #[test]
    fn an_event_from_before_a_type_change_and_its_snapshot_has_the_earlier_type() {
        let first = describe(None, &[("a", DATE)]);
        let mut retyped = describe(Some(&first), &[("a", TIMESTAMP)]);
        retyped.snapshot = 25;
        retyped.end_earlier_at(18);

        let type_at = |time_ms| retyped.columns_at(0, time_ms).first().map(|it| it.of.id);
        assert_eq!([9, 10, 18, 20].map(type_at), [None, Some(DATE), None, Some(TIMESTAMP)]);
    }

    #[test]
    fn a_snapshot_fits_added_and_widened_columns_but_no_new_key_or_type() {
        let first = describe(None, &[("k", INT), ("a", INT)]);
        let read = CapturedTable { snapshot: first.since_ms + 1, ..first };
        let added = describe(Some(&read), &[("k", INT), ("a", INT), ("b", INT)]);
        let widened = describe(Some(&added), &[("k", INT), ("a", BIGINT), ("b", INT)]);
        assert!(added.fits_snapshot() && widened.fits_snapshot());

        let rekeyed = describe(Some(&read), &[("k", INT), ("a", INT), ("k2", INT)]);
        let retyped = describe(Some(&read), &[("k", TEXT), ("a", INT)]);
        let later = describe(Some(&retyped), &[("k", TEXT), ("a", INT), ("b", INT)]);
        assert!(!rekeyed.fits_snapshot() && !retyped.fits_snapshot() && !later.fits_snapshot());
    }
}
