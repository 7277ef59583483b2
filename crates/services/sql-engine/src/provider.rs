//! Offers a topic's table to DataFusion.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{Column, cast};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;

use crate::scan::TopicScan;
use crate::scan::key_index::equality;
use crate::table::{RowSource, TableSpec};
use crate::time_zone::localized_field;
use crate::{ErrorKind, StatementContext};

/// The table provider of a topic.
#[derive(Debug)]
pub struct TopicTable {
    spec: Arc<TableSpec>,
    schema: SchemaRef,
    /// `None` in a query of the system catalog, which only describes tables.
    context: Option<Arc<StatementContext>>,
}

impl TopicTable {
    pub(crate) fn new(
        spec: Arc<TableSpec>,
        context: Option<Arc<StatementContext>>,
        zone: &str,
    ) -> Self {
        let fields: Vec<FieldRef> =
            spec.schema().fields().iter().map(|it| localized_field(it, zone)).collect();
        Self { schema: Arc::new(Schema::new(fields)), spec, context }
    }

    /// The description of the table.
    pub fn spec(&self) -> &Arc<TableSpec> {
        &self.spec
    }
}

#[async_trait]
impl TableProvider for TopicTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        if self.spec.rows == RowSource::View { TableType::View } else { TableType::Base }
    }

    /// Conditions only narrow the offset ranges or select a key, so DataFusion evaluates them again.
    /// They cannot narrow the ranges of `latest()`: an excluded record may replace an included one.
    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::error::Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match self.spec.rows {
            RowSource::Latest | RowSource::View if equality(filter).is_none() => {
                TableProviderFilterPushDown::Unsupported
            }
            _ => TableProviderFilterPushDown::Inexact,
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> datafusion::error::Result<Arc<dyn ExecutionPlan>> {
        let context = self.context.as_ref().ok_or_else(|| {
            ErrorKind::Unsupported.error("a query cannot read both topics and the system catalog")
        })?;
        let all = || (0..self.schema.fields().len()).collect();
        let projection: Vec<usize> = projection.cloned().unwrap_or_else(all);
        let wanted = self.schema.project(&projection)?;
        let scan = TopicScan::plan(context, &self.spec, projection, filters, limit, state.config())
            .await?;
        with_types(Arc::new(scan), &wanted)
    }
}

/// Casts the timestamps of a scan, which are in UTC, to the session's time zone.
fn with_types(
    scan: Arc<dyn ExecutionPlan>,
    wanted: &Schema,
) -> datafusion::error::Result<Arc<dyn ExecutionPlan>> {
    let schema = scan.schema();
    if schema.fields() == wanted.fields() {
        return Ok(scan);
    }

    let mut columns: Vec<(Arc<dyn PhysicalExpr>, String)> = Vec::new();
    for (index, field) in wanted.fields().iter().enumerate() {
        let column = Arc::new(Column::new(field.name(), index));
        columns.push((cast(column, &schema, field.data_type().clone())?, field.name().clone()));
    }
    Ok(Arc::new(ProjectionExec::try_new(columns, scan)?))
}
