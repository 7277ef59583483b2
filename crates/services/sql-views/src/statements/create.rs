//! `CREATE STREAM` and `CREATE MATERIALIZED VIEW`.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_client::{
    NewTopic, Offset, Producer, ProducerConfig, ProducerRecord, SharedLog, TopicName,
};
use keld_sql_engine::definitions::{self, Definition, View};
use keld_sql_engine::statement::CreateView;
use keld_sql_engine::table::Tables;
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::windows::interval_ms;
use keld_sql_engine::{ErrorKind, Result, Session, StatementContext};

use super::topic_configs::{self, is_topic_config};
use crate::compile::{Compiled, compile, repartition_topic};

/// Leaves room for the prefix and the suffixes of the internal topics.
const NAME_BYTES_MAX: usize = 200;

const DEFAULT_GRACE: &str = "5 seconds";
const DEFAULT_IDLE_TIMEOUT: &str = "10 seconds";

/// Checks the query, creates the view's topic and stores the definition, all as the user.
pub async fn create(
    session: &mut Session,
    context: &Arc<StatementContext>,
    create: &CreateView,
) -> Result<()> {
    let (name, options) = (&create.name.text, &create.options);
    if let Some(existing) = context.definitions().await?.get(name) {
        let error =
            ErrorKind::AlreadyExists.error(format!("{} {name} already exists", existing.kind()));
        return if create.if_not_exists { Ok(()) } else { Err(error) };
    }
    context.check_definition(name)?;
    let topic =
        name.parse::<TopicName>().ok().filter(|_| name.len() <= NAME_BYTES_MAX).ok_or_else(
            || {
                ErrorKind::Invalid
                    .error(format!("{name} is not a valid name for a view, which is also a topic"))
                    .with_hint(format!(
                        "use at most {NAME_BYTES_MAX} letters, digits, dots, dashes and underscores"
                    ))
            },
        )?;
    let mut planned = session.plan(context, &create.query, &Tables::new()).await?;
    match options.get("numbers").map(String::as_str) {
        None | Some("sampled") => {}
        Some("double") => {
            planned = session.plan(context, &create.query, &with_doubles(&planned.tables)).await?;
        }
        Some(_) => return Err(ErrorKind::Invalid.error("numbers must be 'sampled' or 'double'")),
    }
    let duration =
        |option, default| interval_ms(options.get(option).map_or(default, String::as_str));
    let mut view = View {
        is_materialized: create.is_materialized,
        query: create.query.text.clone(),
        tables: planned.tables.clone(),
        topic_ids: BTreeMap::new(),
        application: keld_definitions::sql::application_id(
            name,
            context.client().env().random.next_u64() as u32,
        ),
        repartition_topics: Vec::new(),
        layout: String::new(),
        grace_ms: duration("grace", DEFAULT_GRACE)?,
        idle_timeout_ms: duration("idle_timeout", DEFAULT_IDLE_TIMEOUT)?,
        is_dropped: false,
        copies_values: !create.is_materialized
            && create.query.only_filters()
            && planned.tables.values().all(|table| table.is_plain_json()),
        time_field: options.get("time").filter(|it| *it != "_time").cloned(),
        keep_ms: options.get("keep").map(|it| interval_ms(it)).transpose()?,
    };
    let Compiled { columns, stages, layout, has_windows, initial, notices, .. } =
        compile(&planned, &view, name, context)?;
    let is_for_windows = |option: &&String| {
        !["partitions", "numbers"].contains(&option.as_str()) && !is_topic_config(option)
    };
    if let Some(option) =
        options.keys().find(is_for_windows).filter(|_| !has_windows && !view.is_materialized)
    {
        return Err(ErrorKind::Invalid.error(format!(
            "the option {option} has no effect on a stream that does not aggregate windows"
        )));
    }
    view.layout = layout;
    view.repartition_topics =
        stages.iter().map(|stage| repartition_topic(&view.application, stage)).collect();
    let widest = check_inputs(context, &mut view).await?;
    let partitions =
        options.get("partitions").map_or(Some(widest), |it| it.parse().ok().filter(|it| *it > 0));
    let partitions = partitions
        .ok_or_else(|| ErrorKind::Invalid.error("partitions must be a positive integer"))?;
    let mut new = NewTopic::new(topic.clone()).with_partitions(partitions);
    new.configs = topic_configs::choose(context, &view, options).await?;
    // Of two statements with the same name, only one can create the topic.
    view.topic_ids.insert(name.clone(), definitions::create_topic(context, new).await?);
    let stored = async {
        for record in initial {
            let producer = Producer::new(context.client(), ProducerConfig::default())?;
            let record = ProducerRecord {
                key: record.key,
                value: record.value,
                ..ProducerRecord::new(topic.clone(), "")
            };
            producer.send(record).await?.await?;
        }
        definitions::write(
            context,
            name,
            Some(&Definition { topic: name.clone(), columns, view: Some(view), plain_query: None }),
        )
        .await
    };
    if let Err(error) = stored.await {
        // After a timeout the definition may be stored, so the topic has to stay.
        if error.kind == ErrorKind::Denied {
            context.admin().delete_topics(&[topic]).await?;
        }
        return Err(error);
    }
    notices.into_iter().for_each(|notice| context.progress().notice(notice));
    Ok(())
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
