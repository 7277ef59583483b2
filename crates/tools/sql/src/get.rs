//! Finds the current row of a record key, for `keld get` and the HTTP route.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::datatypes::{Int64Type, Schema, TimestampMicrosecondType};
use datafusion::common::{ParamValues, ScalarValue};
use keld_client::TopicName;
use keld_sql_engine::json_rows::JsonRows;
use keld_sql_engine::statement::{self, Query, Statement};
use keld_sql_engine::table::{RowSource, TableSpec, Tables};
use keld_sql_engine::{ErrorKind, KeyForm, KeySearch, Result, Rows, StatementContext};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::executor::{Executor, run_query};
use crate::lookup_cache::LookupCache;

/// The columns before those of the row: the partition, the offset and the timestamp.
const POSITION_COLUMNS: usize = 3;

/// The result of a lookup, as the HTTP route and `keld get -o json` show it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct KeyReport {
    pub(crate) topic: String,
    /// The key in the form of a record key.
    pub(crate) key: String,
    /// `None` if the key has no row.
    pub(crate) row: Option<Box<RawValue>>,
    partition: Option<i64>,
    offset: Option<i64>,
    timestamp_ms: Option<i64>,
    /// The result includes every record that was readable at this time.
    as_of_ms: i64,
    /// 0 if an index had the result.
    scanned_offsets: u64,
    pub(crate) warnings: Vec<String>,
}

/// The query for the keys of one topic, with the columns that the topic had when it was made.
pub(crate) struct KeyQuery {
    topic: String,
    /// The query without its condition.
    select: String,
    query: Query,
    tables: Tables,
    /// The names of the row's fields.
    fields: Vec<String>,
    form: Option<KeyForm>,
    /// Whether the topic had no records from which to take the columns and the form of the keys.
    pub(crate) is_provisional: bool,
    notices: Vec<String>,
    compiled: LookupCache,
}

fn parse(text: &str) -> Result<Query> {
    match statement::parse(text)?.pop() {
        Some(Statement::Query(query)) => Ok(query),
        _ => Err(ErrorKind::Syntax.error("expected a query")),
    }
}

impl KeyQuery {
    pub(crate) async fn new(executor: &mut Executor, topic: &str) -> Result<Self> {
        // A valid name has no quotes.
        topic.parse::<TopicName>().map_err(|error| ErrorKind::Invalid.error(error.to_string()))?;
        let context = executor.session.begin();
        let from = format!("FROM latest(\"{topic}\")");
        let all = parse(&format!("SELECT * {from}"))?;
        let planned = executor.session.plan(&context, &all, &Tables::new()).await?;

        // As `latest()` of its topic, a materialized view has the same rows, and also their keys.
        let as_topic =
            |table: &TableSpec| Arc::new(TableSpec { rows: RowSource::Latest, ..table.clone() });
        let tables: Tables =
            planned.tables.iter().map(|(name, it)| (name.clone(), as_topic(it))).collect();
        let table = tables.values().next().ok_or_else(|| ErrorKind::Invalid.error("no table"))?;

        let mut fields: Vec<String> = table.columns.iter().map(|it| it.name.clone()).collect();
        let mut selected = "*";
        if fields.is_empty() {
            selected = "_value";
            fields.push(selected.to_owned());
        }
        let ranges = &context.snapshot(&table.topic).await?.ranges;
        let select = format!("SELECT _partition, _offset, _time, {selected} {from}");
        Ok(Self {
            topic: topic.to_owned(),
            query: parse(&format!("{select} WHERE _key = $1"))?,
            select,
            fields,
            form: KeyForm::of_table(&context, table).await?,
            is_provisional: ranges.iter().all(|range| range.offsets() == 0),
            tables,
            notices: context.progress().notices(),
            compiled: LookupCache::default(),
        })
    }

    pub(crate) async fn run(&self, executor: &mut Executor, key: &str) -> Result<KeyReport> {
        let context = executor.session.begin();
        self.notices.iter().for_each(|notice| context.progress().notice(notice.clone()));
        let search = match self.form.as_ref().zip(self.tables.values().next()) {
            Some((form, table)) => form.search(table, key)?,
            None => KeySearch { keys: vec![key.to_owned()], condition: None },
        };
        let mut report = KeyReport {
            topic: self.topic.clone(),
            key: search.keys.first().cloned().unwrap_or_default(),
            as_of_ms: context.client().env().clock.wall_ms(),
            ..KeyReport::default()
        };

        for key in search.keys {
            let rows = self.start(executor, &context, key.as_str().into()).await?;
            if self.read_row(rows, &mut report).await? {
                report.key = key;
                break;
            }
        }
        if let Some(condition) = search.condition.filter(|_| report.row.is_none()) {
            let query = parse(&format!("{} WHERE {condition}", self.select))?;
            let planned = (executor.session.plan(&context, &query, &self.tables).await?, None);
            let indexes = executor.indexes.as_ref();
            let running = run_query(&mut executor.session, indexes, &context, &query, planned);
            let rows = Box::pin(context.within_timeout(running)).await?;
            self.read_row(rows, &mut report).await?;
        }
        report.scanned_offsets = context.progress().offsets_read.load(Ordering::Relaxed);
        report.warnings = context.progress().notices();
        Ok(report)
    }

    /// Returns whether `rows` had one.
    async fn read_row(&self, mut rows: Rows, report: &mut KeyReport) -> Result<bool> {
        while let Some(batch) = rows.next().await? {
            if batch.num_rows() > 0 {
                self.add_row(report, &batch)?;
            }
        }
        Ok(report.row.is_some())
    }

    async fn start(
        &self,
        executor: &mut Executor,
        context: &Arc<StatementContext>,
        key: ScalarValue,
    ) -> Result<Rows> {
        let values = vec![key];
        if self.compiled.is_ready(context)
            && let Some(rows) = self.compiled.run(context, &values).await?
        {
            return Ok(rows);
        }

        let planned = executor.session.plan(context, &self.query, &self.tables).await?;
        let indexes = executor.indexes.as_ref();
        self.compiled.note(indexes, context, &self.query, &planned, &values).await;
        let values = ParamValues::from(values);
        let planned = (planned.bind(values.clone())?, Some(&values));
        let running = run_query(&mut executor.session, indexes, context, &self.query, planned);
        context.within_timeout(running).await
    }

    fn add_row(&self, report: &mut KeyReport, batch: &RecordBatch) -> Result<()> {
        let number =
            |index: usize| batch.column(index).as_primitive_opt::<Int64Type>()?.iter().next()?;
        let times = batch.column(2).as_primitive_opt::<TimestampMicrosecondType>();
        report.partition = number(0);
        report.offset = number(1);
        report.timestamp_ms = times.and_then(|it| it.iter().next()?).map(|micros| micros / 1000);

        // The record may have more fields than the sample had.
        let fields = batch.schema_ref().fields().iter().skip(POSITION_COLUMNS).enumerate();
        let fields = fields.map(|(index, it)| {
            it.as_ref().clone().with_name(self.fields.get(index).unwrap_or(it.name()))
        });
        let fields: Vec<_> = fields.collect();
        let columns = batch.columns()[POSITION_COLUMNS..].to_vec();
        let row = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)?;

        let mut json = Vec::new();
        JsonRows::new(&row)?.write_object(0, &mut json);
        report.row =
            serde_json::from_slice(&json).map_err(|it| ErrorKind::Data.error(it.to_string()))?;
        Ok(())
    }
}
