//! Compiles a logical plan into a `keld-streams` topology.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::default_table_source::source_as_provider;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::TreeNode as _;
use datafusion::execution::SessionState;
use datafusion::logical_expr::{
    Aggregate, Expr, ExprSchemable as _, LogicalPlan, LogicalPlanBuilder, TableScan, Union, Unnest,
    lit,
};
use datafusion::physical_expr::PhysicalExpr;
use keld_sql_engine::corrections::Corrections;
use keld_sql_engine::definitions::View;
use keld_sql_engine::table::RowSource;
use keld_sql_engine::types::{Column, ColumnType};
use keld_sql_engine::{ErrorKind, Planned, Result, Semantics, StatementContext, TopicTable};
use keld_streams::{BatchOutput, Stream, Topology};

use crate::changes::{Change, RowCodec, json_array, schema_of};
use crate::event_fields::FieldReads;
use crate::operators::input_guard::InputGuard;
use crate::operators::lookup::Lookups;
use crate::operators::source::{BlockingClient, TopicSource};
use crate::operators::stateless::{Projection, Step};
use flow::{Flow, TopicStream, Upstream};
use prepare::unsupported;
pub(crate) use sink::{OutputRecord, Sink};
use time_roles::{TimeRole, role_of};
pub(crate) use wider_types::continued_arguments;

mod aggregates;
mod corrections;
mod events;
mod expiry;
mod flow;
mod hopping_windows;
mod interval_joins;
mod join_sides;
mod joins;
mod latest_rows;
mod local_days;
mod prepare;
mod removals;
mod renames;
mod row_numbers;
mod session_aggregates;
mod sink;
mod temporal_joins;
mod time_roles;
mod wider_types;
mod window_functions;

/// The first word of a layout, with the semantics of such views. Add a
/// version when the result of an expression, the decoding of the inputs, or the format of the state
/// or of the repartition topics, changes.
const VERSIONS: [(&str, Semantics); 12] = [
    ("v1", Semantics::V1),
    ("v2", Semantics::V2),
    ("v3", Semantics::V3),
    ("v4", Semantics::V4),
    ("v5", Semantics::V4),
    ("v6", Semantics::V4),
    ("v7", Semantics::V4),
    ("v8", Semantics::V5),
    ("v9", Semantics::V6),
    ("v10", Semantics::V6),
    // A scheduled view whose layout has no version.
    ("scheduled", Semantics::V6),
    ("v11", Semantics::V7),
];

/// The version in the layout of `view`, or the newest if it has none or an unknown one.
pub(crate) fn version(view: &View) -> (&'static str, Semantics) {
    let stored = view.layout.split(';').next();
    let [.., newest] = VERSIONS;
    VERSIONS.into_iter().find(|(name, _)| Some(*name) == stored).unwrap_or(newest)
}

/// The rules that the creator of `view` asked for. A rebuild plans with them.
pub(crate) fn wanted_semantics(view: &View) -> Semantics {
    if view.wants_postgres_types { Semantics::V6 } else { version(view).1 }
}

/// The last version before `postgres_types`, with the corrections of days and amounts.
pub(crate) const CORRECTED_VERSION: &str = "v8";

/// The version of a new view.
///
/// `v10` differs from `v9` only in its name. It keeps the view from a server that knows no later
/// version than `v9`, for which a declared local time with an offset is a bad record.
pub(crate) fn newest_version(planned: &Planned) -> &'static str {
    let mut declared =
        planned.tables.values().filter(|it| it.is_declared && it.rows != RowSource::View);
    match planned.semantics {
        Semantics::V7 => "v11",
        Semantics::V6 if declared.any(|it| it.columns.iter().any(Column::has_local_times)) => "v10",
        Semantics::V6 => "v9",
        _ => CORRECTED_VERSION,
    }
}

/// Whether the `old` rules give a view the same plan as the `new` ones, some of whose casts the
/// analyzer adds anyway.
pub(crate) fn is_same_plan(old: &Planned, new: &Planned) -> bool {
    let text = |plan: &LogicalPlan| plan.display_indent_schema().to_string();
    if text(&old.plan) == text(&new.plan) {
        return true;
    }

    // The view's columns have the types from before the analyzer, which may lack decimal places.
    let has_same_columns = std::iter::zip(old.plan.schema().fields(), new.plan.schema().fields())
        .all(|(old, new)| match (old.data_type(), new.data_type()) {
            (DataType::Null, _) | (_, DataType::Decimal128(_, 0)) => true,
            (old, new) => old == new,
        });
    let optimized =
        |it: &Planned| Some(text(&prepare::optimized(it.plan.clone(), &it.state).ok()?));
    has_same_columns && optimized(old).is_some_and(|old| Some(old) == optimized(new))
}

/// The topic that feeds a stateful operator.
pub(crate) fn repartition_topic(application: &str, stage: &str) -> String {
    format!("{application}-{stage}-repartition")
}

/// The topic with the input records that were too late for a stream.
pub(crate) fn late_topic(application: &str) -> String {
    format!("{application}-late")
}

/// A compiled view.
pub(crate) struct Compiled {
    pub(crate) topology: Topology,
    /// The fields of the output records.
    pub(crate) columns: Vec<Column>,
    /// The names of the stateful operators, each after the ones that feed it.
    pub(crate) stages: Vec<String>,
    pub(crate) layout: String,
    /// The expressions that give the state its meaning, of which the layout has only the types.
    pub(crate) state_expressions: Vec<String>,
    /// The type of the argument of each aggregate call.
    pub(crate) arguments: Vec<ColumnType>,
    pub(crate) has_windows: bool,
    /// Set if the view is a stream that can correct its rows.
    pub(crate) corrections: Option<Corrections>,
    /// The most event time for which windows and joins hold a row, besides the grace period.
    pub(crate) hold_ms: i64,
    /// The records that the view has before any input.
    pub(crate) initial: Vec<OutputRecord>,
    pub(crate) lookups: Arc<Lookups>,
    pub(crate) guard: Arc<InputGuard>,
    pub(crate) notices: Vec<String>,
}

struct Compiler<'t, 's> {
    topology: &'t Topology,
    state: &'s SessionState,
    client: BlockingClient,
    application: String,
    is_materialized: bool,
    /// Whether a window's distinct values have their own state entries, as they do from `v3` on.
    splits_distinct_values: bool,
    /// Whether an inner join of inputs that only add rows counts as such an input itself, as it
    /// does from `v6` on. Later operators then store no rows that could only replace a removed one.
    has_append_only_joins: bool,
    /// Whether `DISTINCT` calls with the same argument share their state, as they do from `v7` on.
    shares_distinct_values: bool,
    /// Whether −0 and 0 are the same key of a group or a join, as they are from `v7` on.
    has_one_zero: bool,
    /// Whether a stream's hopping windows are aggregated by pane, as they are from `v7` on.
    has_panes: bool,
    /// The aggregations so far, if a repeated one is computed only once.
    shared_aggregates: Option<Vec<(Aggregate, Flow<'t>)>>,
    field_reads: FieldReads,
    /// The arguments of the aggregate calls so far, and those with which their state began.
    arguments: RefCell<Vec<ColumnType>>,
    first_arguments: Vec<ColumnType>,
    grace_ms: i64,
    lateness_ms: i64,
    /// For how long the input streams can correct a row, and the changes of each that does.
    corrected_ms: Option<i64>,
    corrected_topics: BTreeMap<String, Stream<'t, (), Change>>,
    built_ms: i64,
    time_field: Option<String>,
    keep_ms: Option<i64>,
    /// Whether an operator applies `keep_ms`.
    uses_keep: bool,
    /// Passes the limit of a `row_number()` from its filter down to it.
    row_limit: Option<usize>,
    topics: BTreeMap<String, TopicStream<'t>>,
    stages: Vec<String>,
    layout: String,
    has_windows: bool,
    hold_ms: i64,
    /// For each windowed aggregation, a period at whose multiples all its windows end.
    alignments_ms: Vec<i64>,
    lookups: Arc<Lookups>,
    notices: Vec<String>,
}

/// Compiles the query of `view` into a topology that writes `topic`. The topology reads schemas
/// and lookup tables through `context`, on the current runtime.
pub(crate) fn compile(
    planned: &Planned,
    view: &View,
    topic: &str,
    context: &Arc<StatementContext>,
) -> Result<Compiled> {
    let topology = Topology::new();
    let is_before_v6 = matches!(version(view).0, "v1" | "v2" | "v3" | "v4" | "v5");
    let is_before_v7 = is_before_v6 || version(view).0 == "v6";
    let mut compiler = Compiler {
        topology: &topology,
        state: &planned.state,
        client: BlockingClient {
            context: Arc::clone(context),
            runtime: tokio::runtime::Handle::current(),
            guard: Arc::default(),
            view: Arc::new(view.clone()),
            semantics: planned.semantics,
        },
        application: view.application.clone(),
        is_materialized: view.is_materialized,
        splits_distinct_values: !matches!(version(view).1, Semantics::V1 | Semantics::V2),
        has_append_only_joins: !is_before_v6,
        shares_distinct_values: !is_before_v7,
        has_one_zero: !is_before_v7,
        has_panes: !is_before_v7,
        shared_aggregates: None,
        field_reads: FieldReads::default(),
        arguments: RefCell::default(),
        first_arguments: view.first_arguments.clone(),
        grace_ms: view.grace_ms,
        lateness_ms: view.lateness_ms,
        corrected_ms: corrections::of_inputs_ms(view),
        corrected_topics: BTreeMap::new(),
        built_ms: view.built_ms,
        time_field: view.time_field.clone(),
        keep_ms: view.keep_ms,
        uses_keep: false,
        row_limit: None,
        topics: BTreeMap::new(),
        stages: Vec::new(),
        layout: version(view).0.to_owned(),
        has_windows: false,
        hold_ms: 0,
        alignments_ms: Vec::new(),
        lookups: Arc::default(),
        notices: Vec::new(),
    };
    let mut plan = planned.plan.clone();
    if view.copies_values {
        // Only the fields of the condition are decoded, so the others can have any type.
        plan = LogicalPlanBuilder::from(plan).project([lit(true)])?.build()?;
    }
    let plan = prepare::optimized(plan, &planned.state)?;
    compiler.field_reads = FieldReads::of(&plan)?;
    // A union, or the join of a materialized view, could merge a shared aggregation with a result
    // of it. That subtopology would read its own repartition topic.
    let has_union = plan.exists(|node| Ok(matches!(node, LogicalPlan::Union(_))))?;
    if !is_before_v6 && !view.is_materialized && !has_union {
        compiler.shared_aggregates = Some(Vec::new());
    }
    let flow = compiler.flow(&plan)?;
    compiler.shared_aggregates = None;
    if view.keep_ms.is_some() && !compiler.uses_keep {
        return Err(ErrorKind::Invalid.error(if view.is_materialized {
            "the option keep has no effect on a view that reads only latest() and materialized views"
        } else {
            "the option keep has no effect on a stream without OVER (… ORDER BY its time)"
        }));
    }
    let sink = Sink::new(&schema_of(planned.plan.schema()), view)?;
    let now = [context.client().env().clock.wall_ms()];
    let initial =
        flow.initial_rows()?.map(|rows| sink.records(&rows, &now)).transpose()?.unwrap_or_default();
    let mut columns = sink.columns();
    keld_sql_engine::keep_zones(&mut columns, planned);
    let corrections = compiler.output_corrections(&flow, &sink);
    // A sink would take these rows for a snapshot of the whole view, and delete the others.
    let records = match view.is_materialized || !matches!(flow.upstream, Upstream::Topic(..)) {
        _ if corrections.is_some() => {
            corrections::write(flow, sink).without_headers("__keld.snapshot")
        }
        true => flow
            .finish(view.is_materialized, move |changes, times| sink.records(changes, times))
            .without_headers("__keld.snapshot"),
        false => compiler.stream_records(&plan, flow, sink)?,
    };
    records.to(topic);

    let guard = Arc::clone(&compiler.client.guard);
    if !view.skips_bad_records() {
        guard.stop_at_bad_records(&topology);
    }
    let arguments = compiler.arguments.take();
    let alignment_ms = match compiler.alignments_ms[..] {
        [only] if compiler.stages.len() == 1 => only,
        _ => 1,
    };
    drop(compiler.corrected_topics);
    let Compiler { stages, layout, has_windows, hold_ms, lookups, notices, topics, .. } = compiler;
    drop(topics);
    if has_windows {
        topology.chain_windows();
        let [grace, alignment] = [view.grace_ms + view.lateness_ms, alignment_ms]
            .map(|it| Duration::from_millis(it.unsigned_abs()));
        if !view.drops_late {
            topology.save_late_inputs(&late_topic(&view.application), grace, alignment);
        }
        topology.use_watermarks(Duration::from_millis(view.idle_timeout_ms.unsigned_abs()));
    }
    Ok(Compiled {
        topology,
        columns,
        stages,
        layout,
        state_expressions: prepare::state_expressions(&plan, false),
        arguments,
        has_windows,
        corrections,
        hold_ms,
        initial,
        lookups,
        guard,
        notices,
    })
}

impl<'t> Compiler<'t, '_> {
    fn flow(&mut self, plan: &LogicalPlan) -> Result<Flow<'t>> {
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::SubqueryAlias(alias) => self.flow(&alias.input),
            LogicalPlan::Filter(filter) => {
                self.row_limit = row_numbers::limit(filter);
                let mut flow = self.flow(&filter.input)?;
                flow.steps.push(Arc::new(Step::Filter(
                    self.physical(&filter.predicate, filter.input.schema())?,
                )));
                Ok(flow)
            }
            LogicalPlan::Projection(projection) => {
                let mut flow = self.flow(&projection.input)?;
                self.project(&mut flow, &projection.expr, projection.input.schema())?;
                Ok(flow)
            }
            LogicalPlan::Unnest(unnest) => self.unnest(unnest),
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::EmptyRelation(_) => Err(unsupported("a query that can have no rows")),
            other => Err(unsupported(&other.display().to_string())),
        }
    }

    /// Compiles the input of a join, a union or an aggregation.
    fn input(&mut self, plan: &LogicalPlan) -> Result<Flow<'t>> {
        let flow = self.flow(plan)?;
        if flow.initial.is_some() {
            return Err(unsupported(
                "an aggregate without GROUP BY inside a join, a union or another aggregate",
            )
            .with_hint("create a view for it, and read that view"));
        }
        Ok(flow)
    }

    /// Names a stateful operator, and adds the columns of its state to the layout.
    fn add_stage(&mut self, kind: &str, columns: &str) -> String {
        let name = format!("{kind}{}", self.stages.len());
        self.layout += &format!("; {name}({columns})");
        self.stages.push(name.clone());
        name
    }

    fn physical(&self, expr: &Expr, schema: &DFSchema) -> Result<Arc<dyn PhysicalExpr>> {
        let mut expr = expr.clone();
        if self.client.semantics >= Semantics::V7 {
            expr = keld_sql_engine::guard_failures(expr)?;
        }
        Ok(self.state.create_physical_expr(expr, schema)?)
    }

    fn projection(&self, exprs: &[Expr], schema: &DFSchema) -> Result<Projection> {
        let field =
            |it: &Expr| Ok(Field::new(it.schema_name().to_string(), it.get_type(schema)?, true));
        Ok(Projection {
            expressions: exprs
                .iter()
                .map(|expr| self.physical(expr, schema))
                .collect::<Result<_>>()?,
            schema: Arc::new(Schema::new(exprs.iter().map(field).collect::<Result<Vec<_>>>()?)),
        })
    }

    /// The keys of a group or a join, which are compared as JSON.
    fn keys(&self, exprs: &[Expr], schema: &DFSchema) -> Result<Projection> {
        let mut keys = self.projection(exprs, schema)?;
        for (key, expr) in keys.expressions.iter_mut().zip(exprs).filter(|_| self.has_one_zero) {
            if expr.get_type(schema)?.is_floating() {
                // −0 + 0 is 0.
                *key = self.physical(&(expr.clone().unalias() + lit(0.0_f32)), schema)?;
            }
        }
        Ok(keys)
    }

    fn project(&self, flow: &mut Flow<'t>, exprs: &[Expr], schema: &DFSchema) -> Result<()> {
        let projection = self.projection(exprs, schema)?;
        flow.roles = exprs.iter().map(|expr| role_of(expr, schema, &flow.roles)).collect();
        flow.schema = Arc::clone(&projection.schema);
        flow.steps.push(Arc::new(Step::Project(projection)));
        Ok(())
    }

    fn topic_source(&self, scan: &TableScan) -> Result<TopicSource> {
        let provider: Arc<dyn std::any::Any + Send + Sync> = source_as_provider(&scan.source)?;
        let table = provider.downcast_ref::<TopicTable>();
        let table = table
            .ok_or_else(|| unsupported(&format!("{}, which is not a topic", scan.table_name)))?;
        let all = || (0..scan.projected_schema.fields().len()).collect();
        Ok(TopicSource {
            table: Arc::clone(table.spec()),
            projection: scan.projection.clone().unwrap_or_else(all),
            schema: schema_of(&scan.projected_schema),
            client: self.client.clone(),
            event_fields: self.field_reads.of_scan(table.spec(), scan),
            passed: Arc::default(),
        })
    }

    fn scan(&mut self, scan: &TableScan) -> Result<Flow<'t>> {
        let source = self.topic_source(scan)?;
        let (table, schema) = (Arc::clone(&source.table), Arc::clone(&source.schema));
        let is_records = table.rows == RowSource::Records;
        let time = is_records.then(|| self.event_time(&source)).transpose()?;
        let stream = self
            .topics
            .entry(table.topic.clone())
            .or_insert_with(|| self.topology.stream(&table.topic))
            .clone();
        if let Some(time) = time {
            let is_time = |it: &Arc<Field>| *it.name() == time;
            let roles = schema
                .fields()
                .iter()
                .map(|it| if is_time(it) { TimeRole::RecordTime } else { TimeRole::None })
                .collect();
            let upstream = self.records(stream, source);
            return self.expiring(Flow {
                upstream,
                steps: Vec::new(),
                schema,
                roles,
                delay_ms: 0,
                is_updating: table.corrections.is_some(),
                initial: None,
            });
        }
        if !self.is_materialized {
            return Err(unsupported(&format!(
                "the changing rows of {} as the input of a stream",
                scan.table_name
            ))
            .with_hint("use CREATE MATERIALIZED VIEW, or join them with a topic"));
        }
        self.latest_rows(&stream, source)
    }

    fn unnest(&mut self, unnest: &Unnest) -> Result<Flow<'t>> {
        let mut flow = self.flow(&unnest.input)?;
        let column = match (&unnest.list_type_columns[..], &unnest.struct_type_columns[..]) {
            ([(column, list)], [])
                if list.depth == 1
                    && matches!(flow.schema.field(*column).data_type(), DataType::List(_)) =>
            {
                *column
            }
            _ => return Err(unsupported("unnest of a struct, or of several lists at once")),
        };
        flow.roles[column] = match flow.roles[column] {
            TimeRole::WindowStarts(size_ms) => TimeRole::WindowStart(size_ms),
            _ => TimeRole::None,
        };
        flow.schema = schema_of(&unnest.schema);
        flow.steps.push(Arc::new(Step::Unnest(column, Arc::clone(&flow.schema))));
        Ok(flow)
    }

    fn union(&mut self, union: &Union) -> Result<Flow<'t>> {
        let schema = schema_of(&union.schema);
        let codec = RowCodec::numbered(&schema, "")?;
        let branches =
            union.inputs.iter().map(|input| self.input(input)).collect::<Result<Vec<_>>>()?;
        let is_updating = branches.iter().any(|branch| branch.is_updating);
        let common = |column: usize| {
            let role = branches[0].roles[column];
            // A later operator could not wait for the watermarks of both a topic and its results.
            if branches.iter().all(|it| it.roles[column] == role && it.delay_ms == 0) {
                role
            } else {
                TimeRole::None
            }
        };
        let roles = (0..schema.fields().len()).map(common).collect();
        let needs_ids = self.is_materialized || self.lateness_ms > 0 || self.corrected_ms.is_some();
        let streams = branches.into_iter().enumerate().map(|(number, branch)| {
            let (codec, number) = (codec.clone(), number.to_string());
            branch.finish(needs_ids, move |changes, timestamps| {
                let outputs = changes.origins.iter().zip(codec.encode(&changes.rows)?).map(
                    |(origin, row)| {
                        let value = Change {
                            weight: origin.weight,
                            id: json_array(&[number.as_bytes(), &origin.id]),
                            row,
                        };
                        BatchOutput {
                            input: origin.input,
                            key: (),
                            value,
                            timestamp: timestamps[origin.input],
                        }
                    },
                );
                Ok(outputs.collect())
            })
        });
        let merged = streams
            .reduce(|all, next| all.merge(&next))
            .ok_or_else(|| unsupported("an empty UNION"))?;
        Ok(Flow { roles, ..Flow::of_changes(merged, codec, schema, is_updating) })
    }
}
