//! Plans and checks the query and the options of a stream or a materialized view.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_client::{Offset, Producer, ProducerConfig, ProducerRecord, SharedLog, TopicName};
use keld_sql_engine::definitions::{OutputFormat, OutputSchema, View};
use keld_sql_engine::statement::CreateView;
use keld_sql_engine::table::Tables;
use keld_sql_engine::types::{Column, ColumnType, UTC};
use keld_sql_engine::windows::interval_ms;
use keld_sql_engine::{ErrorKind, Planned, Result, Session, StatementContext};

use super::output_schema;
use super::topic_configs::is_topic_config;
use crate::compile::{Compiled, OutputRecord, compile, repartition_topic};
use crate::output_formats::{schema_text, with_schema_id};

const DEFAULT_GRACE: &str = "5 seconds";
const DEFAULT_IDLE_TIMEOUT: &str = "10 seconds";

/// A view that has not been stored.
pub(super) struct Draft {
    name: String,
    /// The rows that the view has before any input, with the schema ID 0.
    initial: Vec<OutputRecord>,
    /// It lacks the ID of its own topic, and that of its schema until that is registered.
    pub(super) view: View,
    pub(super) columns: Vec<Column>,
    pub(super) state_expressions: Vec<String>,
    /// The largest number of partitions of an input.
    pub(super) widest_input: i32,
    /// The warnings for the user, once the view exists.
    pub(super) notices: Vec<String>,
}

/// A new application ID for the view `name`.
pub(super) fn new_application(context: &StatementContext, name: &str) -> String {
    keld_definitions::sql::application_id(name, context.client().env().random.next_u64() as u32)
}

impl Draft {
    /// Changes nothing in the cluster.
    pub(super) async fn new(
        session: &mut Session,
        context: &Arc<StatementContext>,
        create: &CreateView,
        application: String,
    ) -> Result<Self> {
        let (name, options) = (&create.name.text, &create.options);
        let mut planned = session.plan(context, &create.query, &Tables::new()).await?;
        match options.get("numbers").map(String::as_str) {
            None | Some("sampled") => {}
            Some("double") => {
                planned =
                    session.plan(context, &create.query, &with_doubles(&planned.tables)).await?;
            }
            Some(_) => {
                return Err(ErrorKind::Invalid.error("numbers must be 'sampled' or 'double'"));
            }
        }

        let mut view = view_of(create, &planned, application)?;
        let Compiled {
            columns,
            stages,
            layout,
            state_expressions,
            has_windows,
            initial,
            mut notices,
            ..
        } = compile(&planned, &view, name, context)?;
        let is_for_windows = |option: &&String| {
            !["partitions", "numbers", "format"].contains(&option.as_str())
                && !is_topic_config(option)
        };
        if let Some(option) =
            options.keys().find(is_for_windows).filter(|_| !has_windows && !view.is_materialized)
        {
            return Err(ErrorKind::Invalid.error(format!(
                "the option {option} has no effect on a stream that does not aggregate windows"
            )));
        }
        if let Some(output) = view.output {
            schema_text(output.format, name, &columns)?;
        }
        if session.settings.time_zone() != UTC {
            notices.push(format!(
                "{name} is evaluated in UTC, not in the session's time zone: use AT TIME ZONE"
            ));
        }

        view.layout = layout;
        view.repartition_topics =
            stages.iter().map(|stage| repartition_topic(&view.application, stage)).collect();
        let widest_input = check_inputs(context, &mut view).await?;
        Ok(Self {
            name: name.clone(),
            initial,
            view,
            columns,
            state_expressions,
            widest_input,
            notices,
        })
    }

    /// Registers the schema of the view's values, if they have one.
    pub(super) async fn register_schema(&mut self, context: &StatementContext) -> Result<()> {
        if let Some(OutputSchema { format, id }) = &mut self.view.output {
            let text = schema_text(*format, &self.name, &self.columns)?;
            *id = output_schema::register(context.client(), &self.name, *format, &text).await?;
        }
        Ok(())
    }

    /// Writes the rows that the view has before any input. The schema must be registered.
    pub(super) async fn write_initial_rows(
        &self,
        context: &Arc<StatementContext>,
        topic: &TopicName,
    ) -> Result<()> {
        for record in &self.initial {
            let value = match (&record.value, self.view.output) {
                (Some(value), Some(schema)) => Some(with_schema_id(value, schema.id)),
                (value, _) => value.clone(),
            };
            let key = record.key.clone();
            let record = ProducerRecord { key, value, ..ProducerRecord::new(topic.clone(), "") };
            let producer = Producer::new(context.client(), ProducerConfig::default())?;
            producer.send(record).await?.await?;
        }
        Ok(())
    }
}

fn view_of(create: &CreateView, planned: &Planned, application: String) -> Result<View> {
    let options = &create.options;
    let duration =
        |option, default| interval_ms(options.get(option).map_or(default, String::as_str));
    let format = match options.get("format").map(|it| it.to_lowercase()).as_deref() {
        None | Some("json") => None,
        Some("avro") => Some(OutputFormat::Avro),
        Some("protobuf") => Some(OutputFormat::Protobuf),
        Some(_) => {
            return Err(ErrorKind::Invalid.error("format must be 'json', 'avro' or 'protobuf'"));
        }
    };

    Ok(View {
        is_materialized: create.is_materialized,
        query: create.query.text.clone(),
        tables: planned.tables.clone(),
        topic_ids: BTreeMap::new(),
        application,
        repartition_topics: Vec::new(),
        layout: String::new(),
        grace_ms: duration("grace", DEFAULT_GRACE)?,
        idle_timeout_ms: duration("idle_timeout", DEFAULT_IDLE_TIMEOUT)?,
        is_dropped: false,
        copies_values: !create.is_materialized
            && format.is_none()
            && create.query.only_filters()
            && planned.tables.values().all(|table| table.is_plain_json()),
        time_field: options.get("time").filter(|it| *it != "_time").cloned(),
        keep_ms: options.get("keep").map(|it| interval_ms(it)).transpose()?,
        output: format.map(|format| OutputSchema { format, id: 0 }),
        revision: 0,
        replacement: None,
    })
}

/// Makes each integer column a double, in the tables whose types come from a sample of plain JSON.
fn with_doubles(tables: &Tables) -> Tables {
    fn widen(column_type: &mut ColumnType) {
        match column_type {
            ColumnType::BigInt => *column_type = ColumnType::Double,
            ColumnType::List(item) => widen(item),
            ColumnType::Struct(fields) => {
                fields.iter_mut().for_each(|it| widen(&mut it.column_type))
            }
            _ => {}
        }
    }

    let mut tables = tables.clone();
    for table in tables.values_mut().filter(|it| it.is_plain_json()) {
        Arc::make_mut(table).columns.iter_mut().for_each(|it| widen(&mut it.column_type));
    }
    tables
}

/// Checks that the user may read every input, and records the topic IDs. Returns the largest number
/// of partitions.
async fn check_inputs(context: &StatementContext, view: &mut View) -> Result<i32> {
    let mut widest = 1;
    for table in view.tables.values() {
        let snapshot = context.snapshot(&table.topic).await?;
        if let Some(range) = snapshot.ranges.first() {
            SharedLog::sharing(context.client(), range.partition.clone(), 1)
                .stored_batches(Offset::new(range.end))
                .await?;
        }
        view.topic_ids.insert(table.topic.clone(), snapshot.id.to_string());
        widest = widest.max(i32::try_from(snapshot.ranges.len()).unwrap_or(i32::MAX));
    }
    Ok(widest)
}
