//! Plans and checks the query and the options of a stream or a materialized view.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_client::{Client, Offset, Producer, ProducerRecord, SharedLog, TopicName};
use keld_sql_engine::definitions::{OutputFormat, OutputSchema, View};
use keld_sql_engine::statement::{CreateView, Query, TOLERANCE_OPTIONS};
use keld_sql_engine::table::{RowSource, Tables};
use keld_sql_engine::types::{Column, ColumnType, UTC};
use keld_sql_engine::windows::interval_ms;
use keld_sql_engine::{ErrorKind, Planned, Result, Session, SqlError, StatementContext, lost_rows};

use super::topic_configs::is_topic_config;
use super::{
    DEFAULT_GRACE, DEFAULT_IDLE_TIMEOUT, DEFAULT_LATENESS, output_schema, scheduled_query,
    show_create, tolerance, wait_for_inputs, widening,
};
use crate::compile::{Compiled, OutputRecord, compile, newest_version, repartition_topic};
use crate::output_formats::{schema_text, with_schema_id};
use crate::row_fields;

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
    /// Whether no other view depends on the columns of the query that this one replaces.
    pub(super) may_change_columns: bool,
    /// Whether a server replaces the view unasked, to correct its rules.
    pub(super) is_correction: bool,
    has_windows: bool,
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
        let options = &create.options;
        let draft = match Box::pin(Self::of_statement(session, context, create, application)).await
        {
            Err(error)
                if error.kind == ErrorKind::Unsupported && !options.contains_key("refresh") =>
            {
                return Err(with_scheduled_alternative(session, context, create, error).await);
            }
            draft => draft?,
        };

        let is_for_windows = |option: &&String| {
            !["partitions", "numbers", "format"].contains(&option.as_str())
                && !is_topic_config(option)
                && !TOLERANCE_OPTIONS.contains(&option.as_str())
        };
        if let Some(option) = options
            .keys()
            .find(is_for_windows)
            .filter(|_| !draft.has_windows && !create.is_materialized)
        {
            return Err(ErrorKind::Invalid.error(format!(
                "the option {option} has no effect on a stream that does not aggregate windows"
            )));
        }
        Ok(draft)
    }

    async fn of_statement(
        session: &mut Session,
        context: &Arc<StatementContext>,
        create: &CreateView,
        application: String,
    ) -> Result<Self> {
        let refresh_ms = scheduled_query::period_ms(&create.options)?;
        let mut settings = BTreeMap::new();
        let mut context = Arc::clone(context);
        let mut query = create.query.with_settings(&session.settings);
        if session.settings.time_zone() != UTC {
            settings.insert("timezone".to_owned(), session.settings.time_zone().to_owned());
        }
        if refresh_ms.is_some() {
            settings.extend(scheduled_query::stored_settings(&session.settings)?);
            tolerance::copy_to_settings(&create.options, &mut settings);
            context = scheduled_query::query_context(&context, &settings)?;
            query = Query::parse_scheduled(&query.text)?.with_settings(&session.settings);
        }

        let mut planned = session.plan(&context, &query, &Tables::new()).await?;
        if refresh_ms.is_some() && planned.tables.values().any(|it| it.rows == RowSource::View) {
            // The first context has fixed the end offsets from before the wait.
            wait_for_inputs(&context, &create.name.text, &planned.tables).await?;
            context = scheduled_query::query_context(&context, &settings)?;
            planned = session.plan(&context, &query, &Tables::new()).await?;
        }
        let replaced = context.definitions().await?.get(&create.name.text);
        if let Some(earlier) = replaced.and_then(|it| it.view.as_ref()) {
            if !create.may_change_columns {
                let tables = widening::with_earlier_types(&planned.tables, earlier);
                planned = session.plan(&context, &query, &tables).await?;
            }
            if create.is_materialized && refresh_ms.is_none() {
                planned = widening::plan_exactly(session, &context, &query, planned).await?;
            }
        }
        match create.options.get("numbers").map(String::as_str) {
            None | Some("sampled") => {}
            Some("double") => {
                planned = session.plan(&context, &query, &with_doubles(&planned.tables)).await?;
            }
            Some(_) => {
                return Err(ErrorKind::Invalid.error("numbers must be 'sampled' or 'double'"));
            }
        }

        planned.check_formats()?;
        let row_fields = row_fields::current(&context, &planned.tables).await?;
        let view =
            View { refresh_ms, settings, row_fields, ..view_of(create, &planned, application)? };
        Self::of_plan(session, &context, &create.name.text, view, planned).await
    }

    /// Completes `view`, whose query is `planned`. For a view that is not incremental, runs the query.
    pub(super) async fn of_plan(
        session: &mut Session,
        context: &Arc<StatementContext>,
        name: &str,
        view: View,
        mut planned: Planned,
    ) -> Result<Self> {
        let mut draft = Self {
            name: name.to_owned(),
            initial: Vec::new(),
            view: View {
                built_ms: context.client().env().clock.wall_ms(),
                first_arguments: Vec::new(),
                ..view
            },
            columns: Vec::new(),
            state_expressions: Vec::new(),
            widest_input: 1,
            notices: Vec::new(),
            may_change_columns: false,
            is_correction: false,
            has_windows: false,
        };
        if draft.view.refresh_ms.is_some() {
            super::warn_about_views(context, &planned.tables).await;
            draft.view.layout =
                format!("{}; {}", newest_version(&planned), scheduled_query::LAYOUT);
            let memory = session.memory("REFRESH");
            let (columns, rows) =
                scheduled_query::compute(session, context, &draft.view, &mut planned, &memory)
                    .await?;
            draft.view.tables = planned.tables;
            (draft.columns, draft.initial) = (columns, rows);
            draft.notices = context.progress().notices();
            draft.view.first_defects = context.progress().defects();
        } else {
            draft.apply(compile(&planned, &draft.view, name, context)?);
            draft.widest_input = check_inputs(context, &mut draft.view).await?;
            if !draft.view.accepts_lost_records() {
                lost_rows::check_inputs(context, &planned).await?;
            }
        }

        if let Some(output) = draft.view.output {
            schema_text(output.format, name, &draft.columns)?;
        }
        Ok(draft)
    }

    fn apply(&mut self, compiled: Compiled) {
        let topics = compiled.stages.iter().map(|it| repartition_topic(&self.view.application, it));
        self.view.repartition_topics = topics.collect();
        self.view.layout = compiled.layout;
        self.initial = compiled.initial;
        self.columns = compiled.columns;
        self.state_expressions = compiled.state_expressions;
        self.notices = compiled.notices;
        self.has_windows = compiled.has_windows;
        self.view.corrections = compiled.corrections;
        if !compiled.has_windows {
            self.view.lateness_ms = 0;
        }
    }

    /// Registers the schema of the view's values, if they have one that has no ID yet.
    pub(super) async fn register_schema(&mut self, context: &StatementContext) -> Result<()> {
        if let Some(OutputSchema { format, id }) = &mut self.view.output
            && *id == 0
        {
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
        if self.initial.is_empty() {
            return Ok(());
        }

        // Brokers tell a view's writers by their transactional ID or their client ID.
        let mut config = context.client().config().clone();
        config.client_id.clone_from(&self.view.application);
        let client = Client::lazy(context.client().env().clone(), config);
        let producer = Producer::new(&client, crate::row_producer::producer_config())?;
        let mut deliveries = Vec::new();
        for record in &self.initial {
            let value = match (&record.value, self.view.output) {
                (Some(value), Some(schema)) => Some(with_schema_id(value, schema.id)),
                (value, _) => value.clone(),
            };
            let key = record.key.clone();
            let record = ProducerRecord { key, value, ..ProducerRecord::new(topic.clone(), "") };
            deliveries.push(producer.send(record).await?);
        }
        for delivery in deliveries {
            delivery.await?;
        }
        Ok(())
    }
}

/// Adds the statement that works to `error`, if the query is valid as an ordinary one.
async fn with_scheduled_alternative(
    session: &mut Session,
    context: &Arc<StatementContext>,
    create: &CreateView,
    error: SqlError,
) -> SqlError {
    let Ok(query) = Query::parse_scheduled(&create.query.text) else { return error };
    let Ok(planned) = session.plan(context, &query, &Tables::new()).await else { return error };
    if planned.state.create_physical_plan(&planned.plan).await.is_err() {
        return error;
    }

    let mut options = create.options.clone();
    options.retain(|option, _| {
        ["partitions", "numbers", "format"].contains(&option.as_str())
            || TOLERANCE_OPTIONS.contains(&option.as_str())
            || create.is_materialized && is_topic_config(option)
    });
    options.insert("refresh".to_owned(), "1 minute".to_owned());
    let kind = match create.or_replace && create.is_materialized {
        true => "OR REPLACE MATERIALIZED VIEW",
        false => "MATERIALIZED VIEW",
    };
    let statement = show_create::view_statement(kind, &create.name.text, &options, &query.text);
    let lead = error.hint.as_ref().map_or("run".to_owned(), |hint| format!("{hint}. Or run"));
    error.with_hint(format!("{lead} the query on a schedule:\n{statement}"))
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
    let drops_late = match options.get("late").map(|it| it.to_lowercase()).as_deref() {
        None | Some("keep") => false,
        Some("drop") => true,
        Some(_) => return Err(ErrorKind::Invalid.error("late must be 'keep' or 'drop'")),
    };
    let is_never_late = drops_late || create.is_materialized;

    Ok(View {
        is_materialized: create.is_materialized,
        query: create.query.text.clone(),
        tables: planned.tables.clone(),
        source_kinds: planned.source_kinds(),
        topic_ids: BTreeMap::new(),
        application,
        repartition_topics: Vec::new(),
        layout: newest_version(planned).to_owned(),
        grace_ms: duration("grace", DEFAULT_GRACE)?,
        lateness_ms: duration(
            "lateness",
            if is_never_late { "0 seconds" } else { DEFAULT_LATENESS },
        )?,
        drops_late,
        idle_timeout_ms: duration("idle_timeout", DEFAULT_IDLE_TIMEOUT)?,
        is_dropped: false,
        copies_values: !create.is_materialized
            && format.is_none()
            && create.query.only_filters()
            && planned.tables.values().all(|table| table.is_plain_json()),
        time_field: options.get("time").filter(|it| *it != "_time").cloned(),
        keep_ms: options.get("keep").map(|it| interval_ms(it)).transpose()?,
        output: format.map(|format| OutputSchema { format, id: 0 }),
        options: options.clone(),
        ..View::default()
    })
}

/// Makes each number a double, in the tables whose types come from a sample of plain JSON.
fn with_doubles(tables: &Tables) -> Tables {
    fn widen(column_type: &mut ColumnType, has_types: bool) {
        match column_type {
            ColumnType::BigInt => *column_type = ColumnType::Double,
            ColumnType::Decimal(..) if !has_types => *column_type = ColumnType::Double,
            ColumnType::List(item) => widen(item, has_types),
            ColumnType::Struct(fields) => {
                fields.iter_mut().for_each(|it| widen(&mut it.column_type, has_types))
            }
            _ => {}
        }
    }

    let mut tables = tables.clone();
    for table in tables.values_mut().filter(|it| it.is_plain_json()) {
        let has_types = table.has_record_types || !table.encodings.is_empty();
        Arc::make_mut(table)
            .columns
            .iter_mut()
            .for_each(|it| widen(&mut it.column_type, has_types));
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
        view.input_starts
            .insert(table.topic.clone(), snapshot.ranges.iter().map(|it| it.start).sum());
        widest = widest.max(i32::try_from(snapshot.ranges.len()).unwrap_or(i32::MAX));
    }
    Ok(widest)
}
