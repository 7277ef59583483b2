//! Offers a topic's table to DataFusion.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_plan::ExecutionPlan;

use crate::scan::TopicScan;
use crate::table::{RowSource, TableSpec};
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
    pub(crate) fn new(spec: Arc<TableSpec>, context: Option<Arc<StatementContext>>) -> Self {
        Self { schema: spec.schema(), spec, context }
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

    /// Conditions only narrow the offset ranges, so DataFusion evaluates them again. They cannot
    /// narrow `latest()`: an excluded record may replace an included one.
    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> datafusion::error::Result<Vec<TableProviderFilterPushDown>> {
        let support = match self.spec.rows {
            RowSource::Records => TableProviderFilterPushDown::Inexact,
            RowSource::Latest | RowSource::View => TableProviderFilterPushDown::Unsupported,
        };
        Ok(vec![support; filters.len()])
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
        let projection = projection.cloned().unwrap_or_else(all);
        let threads = state.config().target_partitions();
        Ok(Arc::new(
            TopicScan::plan(context, &self.spec, projection, filters, limit, threads).await?,
        ))
    }
}
