//! Plans and runs the statements of one user.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::catalog::{MemorySchemaProvider, SchemaProvider as _, TableProvider};
use datafusion::common::ParamValues;
use datafusion::execution::context::SQLOptions;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::prelude::{SessionConfig, SessionContext};
use datafusion::sql::parser::Statement as PlannerStatement;
use futures_util::future::try_join_all;
use futures_util::{TryStreamExt as _, stream};
use keld_client::Client;

use crate::context::Snapshots;
use crate::name::{DATABASE, SCHEMA};
use crate::provider::TopicTable;
use crate::rewrite::{References, TableReference};
use crate::semantics::typing::PgType;
use crate::statement::{CreateTable, Name, Query};
use crate::table::{TableSpec, Tables};
use crate::types::UTC;
use crate::{
    ErrorKind, Progress, Result, Semantics, Settings, StatementContext, catalog, expansion,
    numerals, plain_views, postgres_catalog, result_columns, semantics, size_limit, subscription,
    time_zone, windows,
};

mod transaction;

/// The memory pool and the temporary files that the sessions of a process share.
#[derive(Clone, Debug)]
pub struct Engine {
    runtime: Arc<RuntimeEnv>,
    memory_bytes: usize,
}

/// The settings and the credentials of one user. It runs one statement at a time.
pub struct Session {
    /// The values of `SET`.
    pub settings: Settings,
    engine: Engine,
    client: Client,
    user: String,
    topics: SessionContext,
    /// The context for the system catalog, which is built on first use. It assigns the object IDs.
    system_catalog: Option<SessionContext>,
    /// The snapshots that the statements of a `REPEATABLE READ` block share.
    snapshots: Option<Arc<Snapshots>>,
    /// The settings at the block's `BEGIN`, and then at each of its savepoints, with its name.
    saved_settings: Vec<(Option<String>, Settings)>,
}

/// A query's logical plan.
pub struct Planned {
    /// The plan before optimization. It may have parameters.
    pub plan: LogicalPlan,
    /// The tables that it reads.
    pub tables: Tables,
    /// The functions and the configuration with which it was planned.
    pub state: SessionState,
    /// The rules by which it is evaluated.
    pub semantics: Semantics,
    /// Whether the query has `*`, which must show every field.
    pub(crate) has_wildcard: bool,
    /// The types of its columns.
    pub(crate) types: Vec<PgType>,
}

impl Planned {
    /// Refuses `to_char` formats that would be ignored. Stored views are exempt, to keep running.
    pub fn check_formats(&self) -> Result<()> {
        Ok(semantics::time_formats::check_durations(&self.plan)?)
    }
}

/// The result of a statement. Dropping it stops the reading.
pub struct Rows {
    /// The batches that were read ahead.
    pub(crate) held: VecDeque<RecordBatch>,
    batches: SendableRecordBatchStream,
    context: Arc<StatementContext>,
    is_endless: bool,
}

impl Engine {
    /// Creates an engine whose sorts, joins and aggregations share `memory_bytes`.
    pub fn new(memory_bytes: usize) -> Result<Self> {
        Ok(Self {
            runtime: RuntimeEnvBuilder::new().with_memory_limit(memory_bytes, 1.0).build_arc()?,
            memory_bytes,
        })
    }

    /// Starts a session that reads the cluster as `client` does. `user` is only displayed.
    pub fn session(&self, client: Client, user: &str, settings: Settings) -> Result<Session> {
        let topics = SessionContext::new_with_state(semantics::install(self.context(UTC)?.state()));
        Ok(Session {
            settings,
            engine: self.clone(),
            client,
            user: user.to_owned(),
            topics,
            system_catalog: None,
            snapshots: None,
            saved_settings: Vec::new(),
        })
    }

    fn context(&self, zone: &str) -> Result<SessionContext> {
        let mut config = SessionConfig::new()
            .with_default_catalog_and_schema(DATABASE, SCHEMA)
            // Scans are already parallel, and this keeps the order of a single partition.
            .with_round_robin_repartition(false);
        let options = config.options_mut();
        options.execution.time_zone = Some(zone.to_owned());
        options.sql_parser.map_string_types_to_utf8view = false;
        options.explain.physical_plan_only = true;
        let mut context = SessionContext::new_with_config_rt(config, Arc::clone(&self.runtime));
        datafusion_functions_json::register_all(&mut context)?;
        windows::functions(zone).into_iter().for_each(|function| context.register_udf(function));
        windows::session_functions(zone).into_iter().for_each(|it| context.register_udwf(it));
        size_limit::install(&context, self.memory_bytes)?;
        Ok(context)
    }
}

impl Session {
    /// Starts a statement.
    pub fn begin(&self) -> Arc<StatementContext> {
        let snapshots = self.snapshots.clone().unwrap_or_default();
        StatementContext::with_snapshots(&self.client, self.settings.clone(), snapshots)
    }

    /// A session of the same user outside any transaction block. The two must not plan at the same time.
    #[must_use]
    pub fn with_settings(&self, mut settings: Settings) -> Self {
        settings.is_repeatable = false;
        Self {
            settings,
            engine: self.engine.clone(),
            client: self.client.clone(),
            user: self.user.clone(),
            topics: self.topics.clone(),
            system_catalog: None,
            snapshots: None,
            saved_settings: Vec::new(),
        }
    }

    /// Plans a query. Tables in `known` keep the types that they have there.
    pub async fn plan(
        &mut self,
        context: &Arc<StatementContext>,
        query: &Query,
        known: &Tables,
    ) -> Result<Planned> {
        Box::pin(self.plan_unboxed(context, query, known)).await
    }

    async fn plan_unboxed(
        &mut self,
        context: &Arc<StatementContext>,
        query: &Query,
        known: &Tables,
    ) -> Result<Planned> {
        expansion::check_syntax(&query.syntax)?;
        let mut syntax = query.syntax.clone();
        // Any server must compute the same rows for a view.
        let zone = if query.is_view { query.zone.as_str() } else { context.settings().time_zone() };
        let rules = match query {
            Query { is_catalog: true, .. } => Semantics::V1,
            Query { is_view: true, .. } => query.semantics,
            Query { is_scheduled: true, .. } => context.settings().semantics().min(query.semantics),
            _ => context.settings().semantics(),
        };
        let mut has_wildcard = false;
        let (planner, tables) = if query.is_catalog {
            References::of(&mut syntax)?;
            postgres_catalog::separate_views(context, &query.text, &mut syntax).await?;
            (self.system_catalog()?, postgres_catalog::tables(context, &query.text).await?)
        } else {
            // The state of a stream or a materialized view could not follow a replaced definition.
            if !query.is_view {
                plain_views::expand(context, &mut syntax, None).await?;
            }
            has_wildcard = crate::widening::has_wildcard(&syntax);
            let planner = match rules {
                Semantics::V1 => self.engine.context(UTC)?,
                _ => {
                    semantics::syntax::rewrite(&mut syntax, rules);
                    if zone == UTC {
                        self.topics.clone()
                    } else {
                        let state = self.engine.context(zone)?.state();
                        SessionContext::new_with_state(semantics::install(state))
                    }
                }
            };
            let references = References::of(&mut syntax)?;
            let resolving: Vec<_> =
                references.tables().into_iter().map(|it| resolve(context, it, known)).collect();
            let tables: Tables = try_join_all(resolving).await?.into_iter().collect();
            references.rewrite(&mut syntax, &tables, rules)?;
            if rules >= Semantics::V5 {
                semantics::typed_forms::mark(&mut syntax, rules, query.is_view);
            }
            (planner, tables)
        };
        let schema = MemorySchemaProvider::new();
        for (name, spec) in &tables {
            let reader = (!query.is_catalog).then(|| Arc::clone(context));
            let reads_local_times = rules >= Semantics::V6;
            let spec = &Arc::new(TableSpec { reads_local_times, ..TableSpec::clone(spec) });
            let mut table: Arc<dyn TableProvider> =
                Arc::new(TopicTable::new(Arc::clone(spec), reader, zone));
            if rules >= Semantics::V5 {
                table = time_zone::with_column_zones(name, table, spec, zone)?;
            }
            schema.register_table(name.clone(), table)?;
        }
        let database =
            planner.catalog(DATABASE).ok_or_else(|| ErrorKind::Invalid.error("no database"))?;
        database.register_schema(SCHEMA, Arc::new(schema))?;
        let mut state = planner.state();
        semantics::add_planners(&mut state, rules, zone)?;
        // Tools wrap a user's query in `SELECT * FROM (…) LIMIT 1000`, and expect its order.
        state.config_mut().options_mut().sql_parser.enable_subquery_sort_elimination =
            query.is_view && rules < Semantics::V7;
        let plan = state.statement_to_plan(PlannerStatement::Statement(syntax)).await;
        if !query.is_catalog {
            // An idle session must not keep the statement's connections open.
            database.register_schema(SCHEMA, Arc::new(MemorySchemaProvider::new()))?;
        }
        let plan = semantics::reshape(plan?, rules, query.is_view)?;
        let (plan, types) = match query.is_catalog {
            true => (plan, Vec::new()),
            false => semantics::lowering::lower(plan, rules, context.progress())?,
        };
        if !query.is_view && !query.is_scheduled {
            semantics::time_formats::check_durations(&plan)?;
        }
        numerals::check(context, &plan, &tables)?;
        let read_only = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false);
        read_only.with_allow_statements(false).verify_plan(&plan)?;
        let plan = result_columns::present(plan, &types, query, rules)?;
        Ok(Planned { plan, tables, state, semantics: rules, has_wildcard, types })
    }

    /// Runs `SHOW TABLES`.
    pub async fn show_tables(context: &Arc<StatementContext>) -> Result<Rows> {
        let tables = catalog::list(context).await?.into_iter();
        Rows::of_texts(
            context,
            ["name", "kind"],
            tables.map(|(name, kind)| [name, kind.to_owned()]).collect(),
        )
    }

    /// Runs `DESCRIBE`.
    pub async fn describe(
        context: &Arc<StatementContext>,
        name: &Name,
        is_latest: bool,
    ) -> Result<Rows> {
        let columns = catalog::resolve(context, name, is_latest).await?.sql_columns().into_iter();
        Rows::of_texts(
            context,
            ["column", "type"],
            columns.map(|it| [it.name, it.column_type.to_string()]).collect(),
        )
    }

    /// Runs `SUBSCRIBE`.
    pub async fn subscribe(
        &mut self,
        context: &Arc<StatementContext>,
        name: &Name,
    ) -> Result<Rows> {
        let table = catalog::resolve(context, name, false).await?;
        let memory = self.memory("SUBSCRIBE");
        let batches = subscription::start(context, table, memory).await?;
        Ok(Rows { held: VecDeque::new(), batches, context: Arc::clone(context), is_endless: true })
    }

    /// An empty share of the memory limit, for the statement `purpose`.
    pub fn memory(&self, purpose: &str) -> MemoryReservation {
        MemoryConsumer::new(purpose).register(&self.engine.runtime.memory_pool)
    }

    /// Runs `CREATE TABLE`.
    pub async fn create_table(context: &StatementContext, create: &CreateTable) -> Result<()> {
        catalog::declare(context, create).await
    }

    fn system_catalog(&mut self) -> Result<SessionContext> {
        let context = match self.system_catalog.take() {
            Some(context) => context,
            None => {
                let context = self.engine.context(UTC)?;
                postgres_catalog::install(&context, &self.user)?;
                context
            }
        };
        postgres_catalog::update_settings(&context, self.settings.clone());
        Ok(self.system_catalog.insert(context).clone())
    }
}

async fn resolve(
    context: &StatementContext,
    table: &TableReference,
    known: &Tables,
) -> Result<(String, Arc<TableSpec>)> {
    let spec = match known.get(&table.key()) {
        Some(spec) => Arc::clone(spec),
        None => Arc::new(catalog::resolve(context, &table.name, table.is_latest).await?),
    };
    if spec.topic.is_empty() {
        return Err(ErrorKind::Unsupported
            .error(format!(
                "{} is a plain view, which streams, materialized views, latest(), TUMBLE and HOP \
                 cannot read",
                table.name
            ))
            .with_hint("use its query instead, or make it a stream or a materialized view"));
    }
    Ok((table.key(), spec))
}

impl Planned {
    /// The columns of the result. Only the analyzer knows the width of a `CASE` or `UNION` of integers.
    pub fn result_schema(&self) -> SchemaRef {
        let reported = self.plan.schema().inner();
        let is_narrow = |it: &FieldRef| matches!(it.data_type(), DataType::Int16 | DataType::Int32);
        let mut fields = reported.fields().to_vec();
        let options = self.state.config_options();

        // If the analyzer needs the values of parameters, the reported types are the best guess.
        if fields.iter().any(is_narrow)
            && let Ok(analyzed) =
                self.state.analyzer().execute_and_check(self.plan.clone(), options, |_, _| {})
        {
            for (field, actual) in fields.iter_mut().zip(analyzed.schema().fields()) {
                if is_narrow(field) {
                    Arc::make_mut(field).set_data_type(actual.data_type().clone());
                }
            }
        }
        Arc::new(Schema::new(fields))
    }

    /// Gives the parameters their values, whose types can widen a `CASE` or a `UNION`.
    pub fn bind(mut self, values: impl Into<ParamValues>) -> Result<Self> {
        self.plan = self.plan.with_param_values(values)?;
        if self.semantics >= Semantics::V5 {
            self.plan = semantics::branch_types::widen(self.plan, self.semantics)?;
        }
        Ok(self)
    }

    /// Optimizes `plan`, which is this query or a part of it.
    pub(crate) fn optimized(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        let plan = self.state.optimize(plan)?;
        Ok(if self.semantics >= Semantics::V7 {
            semantics::guards::guard_plan(plan)?
        } else {
            plan
        })
    }

    /// Starts the query with the types that it has.
    pub(crate) async fn run(&self, context: &Arc<StatementContext>) -> Result<Rows> {
        if !context.settings().accepts_lost_records {
            Box::pin(crate::lost_rows::check_versions(context, self)).await?;
        }
        let plan = self.optimized(&self.plan)?;
        let physical = self.state.query_planner().create_physical_plan(&plan, &self.state).await?;
        Ok(Rows {
            held: VecDeque::new(),
            batches: execute_stream(physical, self.state.task_ctx())?,
            context: Arc::clone(context),
            is_endless: false,
        })
    }
}

impl Rows {
    /// A result that is already complete.
    pub fn of_batch(context: &Arc<StatementContext>, batch: RecordBatch) -> Self {
        let batches = RecordBatchStreamAdapter::new(batch.schema(), stream::iter([Ok(batch)]));
        Self {
            held: VecDeque::new(),
            batches: Box::pin(batches),
            context: Arc::clone(context),
            is_endless: false,
        }
    }

    /// A result with only text columns.
    pub fn of_texts<const N: usize>(
        context: &Arc<StatementContext>,
        names: [&str; N],
        rows: Vec<[String; N]>,
    ) -> Result<Self> {
        let column = |index: usize| -> ArrayRef {
            Arc::new(StringArray::from_iter_values(rows.iter().map(|row| &row[index])))
        };
        let columns =
            names.into_iter().enumerate().map(|(index, name)| (name, column(index), true));
        Ok(Self::of_batch(context, RecordBatch::try_from_iter_with_nullable(columns)?))
    }

    /// Replaces the stream, which has ended and must not be polled again.
    pub(crate) fn end(&mut self) {
        self.batches = Box::pin(RecordBatchStreamAdapter::new(self.schema(), stream::empty()));
    }

    /// The columns of the result.
    pub fn schema(&self) -> SchemaRef {
        self.batches.schema()
    }

    /// Whether a record has widened the types with which the query was planned.
    pub fn is_widened(&self) -> bool {
        self.context.findings.lock().repetitions > 0
    }

    /// Whether the result never completes, so that each batch must be delivered at once.
    pub fn is_endless(&self) -> bool {
        self.is_endless
    }

    /// The statement's counters and warnings.
    pub fn progress(&self) -> &Arc<Progress> {
        self.context.progress()
    }

    /// Returns the next rows, or `None` once the result is complete. It is cancel safe.
    ///
    /// An endless result has an empty batch whenever there is a new warning.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let Self { held, batches, context, is_endless } = self;
        if let Some(batch) = held.pop_front() {
            return Ok(Some(batch));
        }

        let schema = batches.schema();
        let next = context.within_timeout(async { Ok(batches.try_next().await?) });
        tokio::select! {
            biased;
            batch = next => batch,
            () = context.progress().has_notice.notified(), if *is_endless => {
                Ok(Some(RecordBatch::new_empty(schema)))
            }
        }
    }
}
