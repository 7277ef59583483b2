//! Compiles joins.

use std::sync::Arc;

use datafusion::common::{JoinType, NullEquality};
use datafusion::logical_expr::{self as logical, Expr, LogicalPlan};
use keld_sql_engine::Result;
use keld_sql_engine::table::RowSource;
use parking_lot::Mutex;

use super::Compiler;
use super::flow::Flow;
use super::join_sides::keyed;
use super::prepare::unsupported;
use super::temporal_joins::validity;
use super::time_roles::TimeRole;
use crate::changes::{RowCodec, schema_of};
use crate::operators::join::{Join, LEFT, RIGHT};
use crate::operators::lookup::{JoinKey, LookupJoin, LookupTable};
use crate::operators::source::TopicSource;
use crate::operators::stateless::Step;

/// One input of a join, with its half of the `ON` equalities.
struct Side<'p> {
    plan: &'p LogicalPlan,
    keys: Vec<Expr>,
}

impl<'t> Compiler<'t, '_> {
    pub(super) fn join(&mut self, join: &logical::Join) -> Result<Flow<'t>> {
        let (left_keys, right_keys) = join.on.iter().cloned().unzip();
        let (left, right) = (
            Side { plan: &join.left, keys: left_keys },
            Side { plan: &join.right, keys: right_keys },
        );
        let (is_outer, is_swapped) = match join.join_type {
            JoinType::Inner => {
                (false, !self.is_materialized && self.lookup_source(&join.left)?.is_some())
            }
            JoinType::Left => (true, false),
            JoinType::Right => (true, true),
            JoinType::Full => return Err(unsupported("FULL JOIN")),
            other => {
                return Err(unsupported(&format!(
                    "a {other} join, which INTERSECT and EXCEPT also need"
                )));
            }
        };
        if self.is_materialized && validity(join).is_some() {
            return Err(
                unsupported("as_of() in a materialized view").with_hint("use CREATE STREAM")
            );
        }
        if join.on.is_empty() || join.null_equality == NullEquality::NullEqualsNull {
            return Err(unsupported("a join without an = condition"));
        }
        let (left, right) = if is_swapped { (right, left) } else { (left, right) };
        let lookup = if self.is_materialized { None } else { self.lookup_source(right.plan)? };
        let is_timed = !self.is_materialized && lookup.is_none();
        if is_outer && join.filter.is_some() && !is_timed {
            return Err(unsupported(
                "an outer join with a condition other than = between its sides",
            ));
        }
        let joined = left.plan.schema().join(right.plan.schema())?;
        let mut flow = match lookup {
            Some(table) => self.lookup_join(&left, &right, table, is_outer)?,
            None if is_timed => {
                let sides =
                    [(left.plan, self.join_key(&left)?), (right.plan, self.join_key(&right)?)];
                if validity(join).is_some() {
                    self.temporal_join(join, sides, is_outer)?
                } else {
                    self.interval_join(join, sides, is_outer)?
                }
            }
            None => self.stored_join(&left, &right, is_outer)?,
        };
        if is_swapped {
            let columns: Vec<Expr> = join.schema.columns().into_iter().map(Expr::Column).collect();
            self.project(&mut flow, &columns, &joined)?;
        }
        if let Some(condition) = join.filter.as_ref().filter(|_| !is_timed) {
            flow.steps.push(Arc::new(Step::Filter(self.physical(condition, &join.schema)?)));
        }
        Ok(flow)
    }

    fn join_key(&self, side: &Side<'_>) -> Result<JoinKey> {
        let projection = self.keys(&side.keys, side.plan.schema())?;
        Ok(JoinKey { codec: RowCodec::numbered(&projection.schema, "")?, projection })
    }

    fn stored_join(
        &mut self,
        left: &Side<'_>,
        right: &Side<'_>,
        is_outer: bool,
    ) -> Result<Flow<'t>> {
        let (left_flow, right_flow) = (self.input(left.plan)?, self.input(right.plan)?);
        if !left_flow.is_updating || !right_flow.is_updating {
            self.notices.push(
                "the join stores every record of its input, so its state grows without a bound. \
                 Set the option keep, aggregate before the join, or join in a stream"
                    .to_owned(),
            );
        }
        let is_updating = is_outer
            || left_flow.is_updating
            || right_flow.is_updating
            || !self.has_append_only_joins;
        let codecs = (
            RowCodec::numbered(&left_flow.schema, LEFT)?,
            RowCodec::numbered(&right_flow.schema, RIGHT)?,
        );
        let keys = (self.join_key(left)?, self.join_key(right)?);
        let layout = format!(
            "{} | {} on {}",
            codecs.0.describe(),
            codecs.1.describe(),
            keys.0.codec.describe()
        );
        let name = self.add_stage("join", &layout);
        let schema = schema_of(&left.plan.schema().join(right.plan.schema())?);
        let codec = RowCodec::named(
            &schema,
            codecs.0.columns.iter().chain(&codecs.1.columns).map(|it| it.name.clone()),
        )?;
        let left = keyed(left_flow, (keys.0, codecs.0), LEFT, is_outer, None);
        let right = keyed(right_flow, (keys.1, codecs.1), RIGHT, false, None);
        let joined = left.merge(&right).repartition(&name).process(&name, Join { is_outer });
        Ok(Flow::of_changes(joined, codec, schema, is_updating))
    }

    fn lookup_join(
        &mut self,
        left: &Side<'_>,
        right: &Side<'_>,
        (source, steps): (TopicSource, Vec<Arc<Step>>),
        is_outer: bool,
    ) -> Result<Flow<'t>> {
        let prefix = if steps.is_empty() { "" } else { "scanned" };
        let scanned = source.table.is_debezium.then(|| RowCodec::numbered(&source.schema, prefix));
        let table = LookupTable {
            scanned: scanned.transpose()?,
            source,
            steps,
            key: self.join_key(right)?,
            codec: RowCodec::numbered(&schema_of(right.plan.schema()), "")?,
            lookups: Arc::clone(&self.lookups),
            contents: Mutex::default(),
        };
        let mut flow = self.input(left.plan)?;
        flow.schema = schema_of(&left.plan.schema().join(right.plan.schema())?);
        flow.roles.resize(flow.schema.fields().len(), TimeRole::None);
        let join = LookupJoin {
            key: self.join_key(left)?,
            table,
            is_outer,
            schema: Arc::clone(&flow.schema),
        };
        self.look_up(flow, join)
    }

    /// The table and the operators of `plan`, if it only filters and projects the latest rows.
    pub(super) fn lookup_source(
        &self,
        plan: &LogicalPlan,
    ) -> Result<Option<(TopicSource, Vec<Arc<Step>>)>> {
        let (input, step) = match plan {
            LogicalPlan::TableScan(scan) => {
                let source =
                    Some(self.topic_source(scan)?).filter(|it| it.table.rows != RowSource::Records);
                return Ok(source.map(|source| (source, Vec::new())));
            }
            LogicalPlan::SubqueryAlias(alias) => return self.lookup_source(&alias.input),
            LogicalPlan::Filter(it) => {
                (&it.input, Step::Filter(self.physical(&it.predicate, it.input.schema())?))
            }
            LogicalPlan::Projection(it) => {
                (&it.input, Step::Project(self.projection(&it.expr, it.input.schema())?))
            }
            _ => return Ok(None),
        };
        let Some((source, mut steps)) = self.lookup_source(input)? else { return Ok(None) };
        steps.push(Arc::new(step));
        Ok(Some((source, steps)))
    }
}
