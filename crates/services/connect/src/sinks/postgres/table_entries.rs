//! Gives each topic its table, and stores what the sink has learned about that table's columns.
//!
//! An entry is the row of `keld_offsets` with the partition −3. Its column `topic_id` holds the
//! table's name, which so stays the same when other topics join the pipe.

use std::collections::{BTreeMap, BTreeSet};

use keld_pipes::postgres::literal;
use keld_types::TopicName;
use serde::{Deserialize, Serialize};

use super::table_names::{is_one_table, other_names, outranks, stored, usual_name};
use super::{PostgresSink, tables};
use crate::pipe_error::PipeError;
use crate::postgres::PgConnection;
use crate::postgres::captured_tables::CapturedTable;
use crate::source_offsets::to_value;

/// The SQL expression for an entry's JSON. In other rows, `refused` may not be valid `jsonb`.
const CONTENT: &str = "(CASE part WHEN -3 THEN refused END)::jsonb";

/// How often the sink tries again at once after another node has changed an entry first.
const ATTEMPTS_MAX: usize = 8;

/// The content of the column `refused` in an entry.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TableEntry {
    /// The value of `sink.table` from which the name was chosen.
    setting: String,
    /// The writer's `current_schema()`, in which a name without a schema applies.
    schema: String,
    /// The columns that the topic fills. The others are the table's own.
    pub(super) fields: BTreeSet<String>,
    /// For each column that stores counts of times, the nanoseconds in their unit.
    pub(super) units: BTreeMap<String, i64>,
}

impl TableEntry {
    pub(super) fn parse(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }
}

/// The SQL condition that selects the entry of `topic`.
fn entry_row(pipe: &str, topic: &str) -> String {
    format!("pipe = {} AND topic = {} AND part = -3", literal(pipe), literal(topic))
}

/// The name that `pipe` has chosen for the table of `topic`, unless its `setting` has changed since.
async fn chosen_name(
    connection: &mut PgConnection,
    (pipe, setting): (&str, &str),
    topic: &str,
) -> Result<Option<String>, PipeError> {
    let query =
        format!("SELECT topic_id, refused FROM keld_offsets WHERE {}", entry_row(pipe, topic));
    let row = connection.texts(&query).await?.pop();
    Ok(row.filter(|[_, entry]| TableEntry::parse(entry).setting == setting).map(|[name, _]| name))
}

/// Returns the name of the table to which `pipe` writes `topic`, and whether it exists. Only reads.
pub(crate) async fn find_table(
    connection: &mut PgConnection,
    (pipe, setting): (&str, &str),
    topic: &str,
    source: Option<&CapturedTable>,
) -> Result<(String, bool), PipeError> {
    if tables::exists(connection, "keld_offsets").await?
        && let Some(name) = chosen_name(connection, (pipe, setting), topic).await?
    {
        let exists = tables::exists(connection, &name).await?;
        return Ok((name, exists));
    }
    tables::usual_table(connection, (setting, topic), source).await
}

/// The pipe and the topic of each entry for the table `name`, apart from those of `topic`.
async fn other_writers(
    connection: &mut PgConnection,
    name: &str,
    topic: &str,
) -> Result<Vec<[String; 2]>, PipeError> {
    let query = format!(
        "SELECT pipe, topic FROM keld_offsets WHERE part = -3 AND topic_id = {} AND topic <> {} \
         AND {CONTENT} ->> 'schema' = coalesce(current_schema(), '') ORDER BY 1, 2",
        literal(name),
        literal(topic)
    );
    connection.texts(&query).await
}

fn contended() -> PipeError {
    PipeError::unavailable("other nodes keep changing the table keld_offsets")
}

impl PostgresSink {
    /// The SQL expression for the text of the entry of `topic`.
    pub(super) fn entry_query(&self, topic: &TopicName) -> String {
        format!(
            "(SELECT refused FROM keld_offsets WHERE {})",
            entry_row(&self.pipe, topic.as_str())
        )
    }

    /// Returns the name of the table of `topic`. The first call chooses and stores it.
    pub(super) async fn claim_table(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
    ) -> Result<String, PipeError> {
        for _ in 0..ATTEMPTS_MAX {
            let chosen = chosen_name(connection, (&self.pipe, &self.table), topic.as_str()).await?;
            if let Some(name) = chosen {
                self.names.insert(topic.clone(), name.clone());
                return Ok(name);
            }
            Box::pin(self.try_claim(connection, topic.as_str())).await?;
        }
        Err(contended())
    }

    /// Stores a new entry for `topic`, unless another node gives its table to another topic first.
    async fn try_claim(
        &mut self,
        connection: &mut PgConnection,
        topic: &str,
    ) -> Result<(), PipeError> {
        self.sources.refresh_if_allowed(&self.client).await?;
        let source = self.sources.known(topic);
        let source = source.as_ref().map(|it| &it.captured);
        let (usual, exists) = tables::usual_table(connection, (&self.table, topic), source).await?;
        let usual = stored(&usual);

        // Release 0.5 wrote each topic to its usual table, and stored no entries.
        let pipe = literal(&self.pipe);
        let query = format!(
            "SELECT topic FROM keld_offsets WHERE pipe = {pipe} AND {exists} GROUP BY topic \
             HAVING max(next) > 0 AND min(part) > -3"
        );
        let written: Vec<String> =
            connection.texts(&query).await?.into_iter().map(|[it]| it).collect();
        let name = match is_one_table(&self.table) {
            true => usual,
            false => self.choose_name(connection, topic, (usual, exists), &written).await?,
        };

        let mut entry = TableEntry {
            setting: self.table.clone(),
            schema: connection.value("SELECT current_schema()").await?,
            ..TableEntry::default()
        };
        if let Some(source) = source.filter(|_| written.iter().any(|it| it == topic)) {
            entry.fields.extend(source.lost_columns.keys().cloned());
        }

        let rivals = self.from.iter().filter(|it| *it != topic && !is_one_table(&self.table));
        let rivals: Vec<String> = rivals.map(|it| literal(it)).collect();
        let name = literal(&name);
        let claim = format!(
            "SELECT pg_advisory_xact_lock(hashtext({pipe}), hashtext({name})); \
             INSERT INTO keld_offsets SELECT {pipe}, {}, -3, {name}, 0, {} WHERE NOT EXISTS (\
                 SELECT FROM keld_offsets WHERE pipe = {pipe} AND part = -3 AND topic_id = {name} \
                 AND topic = ANY (ARRAY[{}]::text[])) \
             ON CONFLICT (pipe, topic, part) DO UPDATE \
             SET topic_id = excluded.topic_id, refused = CASE keld_offsets.topic_id WHEN {name} \
                 THEN (keld_offsets.refused::jsonb || jsonb_build_object('setting', {}::text))::text \
                 ELSE excluded.refused END",
            literal(topic),
            literal(&to_value(&entry).to_string()),
            rivals.join(", "),
            literal(&self.table)
        );
        connection.rows(&claim).await.map(drop)
    }

    /// Chooses a table that is not another topic's. `written` has the topics that have written to their
    /// usual table without an entry.
    async fn choose_name(
        &mut self,
        connection: &mut PgConnection,
        topic: &str,
        (usual, exists): (String, bool),
        written: &[String],
    ) -> Result<String, PipeError> {
        let inputs: Vec<(&str, String)> = (self.from.iter().filter(|other| *other != topic))
            .map(|other| {
                let source = self.sources.known(other);
                (
                    other.as_str(),
                    usual_name(&self.table, other, source.as_ref().map(|it| &it.captured)),
                )
            })
            .collect();
        let rivals: Vec<&str> = inputs.iter().filter(|it| it.1 == usual).map(|it| it.0).collect();

        let has_written = |topic: &str| written.iter().any(|it| it == topic);
        let earlier = rivals.iter().find(|rival| has_written(rival));
        match (has_written(topic), earlier) {
            (true, Some(rival)) => {
                return Err(PipeError::config(format!(
                    "topics {topic} and {rival} have both written to table {usual}, where equal keys \
                     overwrite each other: drop it and read both again, or share it with \
                     sink.table={usual}"
                )));
            }
            (true, None) => return Ok(usual),
            (false, _) => {}
        }

        let writers = other_writers(connection, &usual, topic).await?;
        let is_input =
            |[pipe, other]: &[String; 2]| *pipe == self.pipe && self.from.contains(other);
        if earlier.is_none() && outranks(topic, &rivals) && !writers.iter().any(is_input) {
            // This topic may succeed the other one, be merged with it, or be unrelated.
            let Some([pipe, other]) = writers.first().filter(|_| exists) else { return Ok(usual) };
            return Err(PipeError::config(format!(
                "table {usual} has the rows of topic {other} from pipe {pipe}: choose another table \
                 with sink.table, or let {topic} write to it with sink.table={usual} or with \
                 DELETE FROM keld_offsets WHERE {}",
                entry_row(pipe, other)
            )));
        }

        for name in other_names(&self.table, topic, &usual) {
            if inputs.iter().all(|(_, other)| *other != name)
                && other_writers(connection, &name, topic).await?.is_empty()
            {
                return Ok(name);
            }
        }
        Err(PipeError::config(format!(
            "table {usual} is another topic's: give {topic} its own pipe and sink.table"
        )))
    }

    /// Applies `change` to the entry of `topic`, and returns the result.
    pub(super) async fn update_entry(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        change: impl Fn(&mut TableEntry) + Send,
    ) -> Result<TableEntry, PipeError> {
        let row = entry_row(&self.pipe, topic.as_str());
        for _ in 0..ATTEMPTS_MAX {
            let text =
                connection.value(&format!("SELECT refused FROM keld_offsets WHERE {row}")).await?;
            let mut entry = TableEntry::parse(&text);
            change(&mut entry);
            if entry == TableEntry::parse(&text) {
                return Ok(entry);
            }

            let update = format!(
                "UPDATE keld_offsets SET refused = {} WHERE {row} AND refused = {} RETURNING 1",
                literal(&to_value(&entry).to_string()),
                literal(&text)
            );
            if !connection.rows(&update).await?.is_empty() {
                return Ok(entry);
            }
        }
        Err(contended())
    }

    /// Adds `fields` to the entry of `topic`, whose table is `name`, and removes those that are not
    /// among its `columns`. A unit that any topic has stored for a column wins over a new one.
    pub(super) async fn note_fields(
        &mut self,
        connection: &mut PgConnection,
        topic: &TopicName,
        (name, columns): (&str, &BTreeSet<String>),
        fields: BTreeMap<String, Option<i64>>,
    ) -> Result<(), PipeError> {
        let mut known = BTreeMap::new();
        if fields.values().any(Option::is_some) {
            let query = format!(
                "SELECT refused FROM keld_offsets WHERE part = -3 AND topic_id = {} \
                 AND {CONTENT} ->> 'schema' = coalesce(current_schema(), '')",
                literal(name)
            );
            for [text] in connection.texts(&query).await? {
                known.extend(TableEntry::parse(&text).units);
            }
        }

        let change = |entry: &mut TableEntry| {
            for (field, unit_ns) in &fields {
                entry.fields.insert(field.clone());
                if let Some(unit_ns) = unit_ns {
                    entry
                        .units
                        .entry(field.clone())
                        .or_insert(*known.get(field).unwrap_or(unit_ns));
                }
            }
            entry.fields.retain(|field| columns.contains(field));
            entry.units.retain(|field, _| columns.contains(field));
        };
        self.update_entry(connection, topic, change).await.map(drop)
    }
}
