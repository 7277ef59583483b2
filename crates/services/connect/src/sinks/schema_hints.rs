//! The column types that the registered schemas of records declare.

use std::sync::Arc;

use keld_schemas::Schema;
use keld_tables::TypeHint;

use crate::connector_traits::Batch;

/// Caches the column types of the most recent schema.
#[derive(Default)]
pub(super) struct SchemaHints(Option<(Arc<Schema>, Arc<TypeHint>)>);

impl SchemaHints {
    /// The column types of each item of `batch` that has a schema.
    pub(super) fn of(&mut self, batch: &Batch) -> Vec<Option<Arc<TypeHint>>> {
        batch.schemas.iter().map(|schema| Some(self.hint(schema.as_ref()?))).collect()
    }

    fn hint(&mut self, schema: &Arc<Schema>) -> Arc<TypeHint> {
        self.0.take_if(|(known, _)| !Arc::ptr_eq(known, schema));
        let parse = || (Arc::clone(schema), Arc::new(TypeHint::of_schema(schema)));
        Arc::clone(&self.0.get_or_insert_with(parse).1)
    }
}
