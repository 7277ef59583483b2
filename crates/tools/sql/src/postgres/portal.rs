//! Prepared statements, and portals: statements with their parameters and their running query.

use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{ParamValues, ScalarValue};
use keld_sql_engine::statement::{CursorCommand, Query, Statement};
use keld_sql_engine::table::Tables;
use keld_sql_engine::{ErrorKind, Planned, Rows, StatementContext};
use parking_lot::Mutex;
use pgwire::api::results::FieldInfo;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::extendedquery::{Bind, PortalSuspended};
use pgwire::messages::response::CommandComplete;

use super::data_rows;
use super::encoding::{self, Parameter};
use super::socket::{Failed, Socket};
use crate::executor::{Executor, Response, returns_rows, run_query};
use crate::lookup_cache::LookupCache;

/// A parsed statement.
pub(super) struct Prepared {
    /// `None` for an empty statement.
    pub(super) statement: Option<Statement>,
    declared_types: Vec<u32>,
    /// The tables as they were first planned. Clients keep the result's types, so a new sample
    /// must not change them.
    tables: OnceLock<Tables>,
    lookup: LookupCache,
    /// The parameters as they were last planned.
    parameters: Mutex<Vec<Parameter>>,
}

pub(super) struct Portal {
    pub(super) prepared: Arc<Prepared>,
    bind: Bind,
    running: Option<Running>,
}

/// A result that has not been sent completely.
struct Running {
    rows: Rows,
    fields: Arc<Vec<FieldInfo>>,
    /// The rows that the last row limit left over.
    rest: Option<RecordBatch>,
    is_complete: bool,
}

impl Prepared {
    pub(super) fn new(statement: Option<Statement>, declared_types: Vec<u32>) -> Arc<Self> {
        Arc::new(Self {
            statement,
            declared_types,
            tables: OnceLock::new(),
            lookup: LookupCache::default(),
            parameters: Mutex::default(),
        })
    }

    async fn plan(
        &self,
        executor: &mut Executor,
        context: &Arc<StatementContext>,
        query: &Query,
    ) -> Result<(Planned, Vec<Parameter>), Failed> {
        let none = Tables::new();
        let planning = executor.session.plan(context, query, self.tables.get().unwrap_or(&none));
        let planned = context.within_timeout(planning).await?;
        if !query.is_catalog() {
            self.tables.get_or_init(|| planned.tables.clone());
        }
        let parameters = Parameter::all(&planned.plan, &self.declared_types)?;
        Ok((planned, parameters))
    }

    /// Starts `query` with the parameters of `bind`. A compiled lookup is not planned again.
    async fn run(
        &self,
        executor: &mut Executor,
        context: &Arc<StatementContext>,
        query: &Query,
        bind: &Bind,
    ) -> Result<Rows, Failed> {
        if self.lookup.is_ready(context) {
            let values = encoding::parameter_values(&self.parameters.lock(), bind)?;
            if let Some(rows) = self.lookup.run(context, &scalars(&values)).await? {
                return Ok(rows);
            }
        }
        Box::pin(self.run_planned(executor, context, query, bind)).await
    }

    async fn run_planned(
        &self,
        executor: &mut Executor,
        context: &Arc<StatementContext>,
        query: &Query,
        bind: &Bind,
    ) -> Result<Rows, Failed> {
        let has_told_types = self.tables.get().is_some();
        let (mut planned, parameters) = self.plan(executor, context, query).await?;
        let values = encoding::parameter_values(&parameters, bind)?;
        let indexes = executor.indexes.as_ref();
        self.lookup.note(indexes, context, query, &planned, &scalars(&values)).await;
        let values = (!parameters.is_empty()).then_some(&values);
        if let Some(values) = values {
            planned = planned.bind(values.clone())?;
        }
        *self.parameters.lock() = parameters;

        let told = Arc::clone(planned.plan.schema().inner());
        let running = run_query(&mut executor.session, indexes, context, query, (planned, values));
        let rows = Box::pin(context.within_timeout(running)).await?;
        if has_told_types && rows.is_widened() {
            check_same_types(&told, &rows.schema())?;
        }
        Ok(rows)
    }

    /// The parameters, and the columns if the statement returns rows.
    pub(super) async fn describe(
        &self,
        executor: &mut Executor,
    ) -> Result<(Vec<Parameter>, Option<SchemaRef>), Failed> {
        let context = executor.session.begin();
        if let Some(Statement::Cursor(CursorCommand::Declare(_, query))) = &self.statement {
            return Ok((self.plan(executor, &context, query).await?.1, None));
        }
        Ok(match self.statement.as_ref().filter(|it| returns_rows(it)) {
            Some(Statement::Query(query)) => {
                let (planned, parameters) = self.plan(executor, &context, query).await?;
                (parameters, Some(planned.result_schema()))
            }
            Some(other) => match executor.execute(&context, other).await? {
                Response::Rows(rows) => (Vec::new(), Some(rows.schema())),
                Response::Done(_) => (Vec::new(), None),
            },
            None => (Vec::new(), None),
        })
    }
}

fn scalars(values: &ParamValues) -> Vec<ScalarValue> {
    match values {
        ParamValues::List(values) => values.iter().map(|it| it.value.clone()).collect(),
        ParamValues::Map(_) => Vec::new(),
    }
}

/// A client decodes the rows of a prepared statement by the types that it was told first.
fn check_same_types(told: &SchemaRef, now: &SchemaRef) -> Result<(), Failed> {
    let types = |schema: &SchemaRef| -> Result<Vec<u32>, Failed> {
        Ok(encoding::fields(schema, &[])?.iter().map(|it| it.datatype().oid()).collect())
    };
    if types(told)? == types(now)? {
        return Ok(());
    }

    let error = ErrorKind::Unsupported
        .error("cached plan must not change result type: a record needs other columns or types");
    let hint = "run the query without preparing it, or declare the columns with CREATE TABLE";
    Err(error.with_hint(hint).into())
}

impl Portal {
    pub(super) fn new(prepared: Arc<Prepared>, bind: Bind) -> Self {
        Self { prepared, bind, running: None }
    }

    /// The cursor for `query`, which this portal's `DECLARE` names, with the same parameters.
    pub(super) fn cursor(&self, query: &Query) -> Self {
        let statement = Some(Statement::Query(query.clone()));
        let codes = self.bind.parameter_format_codes.clone();
        let bind = Bind::new(None, None, codes, self.bind.parameters.clone(), Vec::new());
        Self::new(Prepared::new(statement, self.prepared.declared_types.clone()), bind)
    }

    /// The formats in which the client wants the columns.
    pub(super) fn formats(&self) -> &[i16] {
        &self.bind.result_column_format_codes
    }

    /// Changes the formats of a started statement's columns, and returns them.
    pub(super) fn set_formats(
        &mut self,
        codes: &[i16],
    ) -> Result<Option<Arc<Vec<FieldInfo>>>, Failed> {
        let Some(running) = &mut self.running else { return Ok(None) };
        running.fields = encoding::fields(&running.rows.schema(), codes)?;
        Ok(Some(Arc::clone(&running.fields)))
    }

    /// Starts the statement if it returns rows, and returns its columns.
    pub(super) async fn start(
        &mut self,
        executor: &mut Executor,
    ) -> Result<Option<Arc<Vec<FieldInfo>>>, Failed> {
        let statement = self.prepared.statement.as_ref().filter(|it| returns_rows(it));
        if let (None, Some(statement)) = (&self.running, statement) {
            let context = executor.session.begin();
            let rows = match statement {
                Statement::Query(query) => {
                    self.prepared.run(executor, &context, query, &self.bind).await?
                }
                other => match Box::pin(executor.execute(&context, other)).await? {
                    Response::Rows(rows) => rows,
                    Response::Done(_) => return Ok(None),
                },
            };
            let fields = encoding::fields(&rows.schema(), &self.bind.result_column_format_codes)?;
            self.running = Some(Running { rows, fields, rest: None, is_complete: false });
        }
        Ok(self.running.as_ref().map(|running| Arc::clone(&running.fields)))
    }

    /// Runs an Execute message: sends up to `limit` rows of a started statement.
    pub(super) async fn execute(
        &mut self,
        socket: &mut Socket,
        limit: usize,
    ) -> Result<(), Failed> {
        let end = match self.send_rows(socket, limit).await? {
            sent if sent == limit => Backend::PortalSuspended(PortalSuspended::new()),
            sent => Backend::CommandComplete(CommandComplete::new(format!("SELECT {sent}"))),
        };
        Ok(socket.send(end).await?)
    }

    /// Sends up to `limit` rows of a started statement, and its warnings. Returns the number of rows.
    pub(super) async fn send_rows(
        &mut self,
        socket: &mut Socket,
        limit: usize,
    ) -> Result<usize, Failed> {
        let Some(Running { rows, fields, rest, is_complete }) = &mut self.running else {
            return Ok(0);
        };
        let mut sent = 0;
        while sent < limit && !*is_complete {
            let batch = match rest.take() {
                Some(batch) => batch,
                None => match rows.next().await? {
                    Some(batch) => encoding::sendable(&batch)?,
                    None => {
                        *is_complete = true;
                        break;
                    }
                },
            };
            let count = batch.num_rows().min(limit - sent);
            *rest =
                (count < batch.num_rows()).then(|| batch.slice(count, batch.num_rows() - count));
            for row in data_rows::encode(batch.slice(0, count), Arc::clone(fields))? {
                socket.send(Backend::DataRow(row?)).await?;
            }
            sent += count;
            if rows.is_endless() {
                socket.warn(rows.progress().take_notices()).await?;
                socket.flush().await?;
            }
        }
        // A client with a row limit may never fetch the rest.
        socket.warn(rows.progress().notices()).await?;
        Ok(sent)
    }
}
