//! The column types and encodings of records, from their schemas and their own types.

use std::collections::VecDeque;
use std::sync::Arc;

use keld_pipes::{Item, LatestSchema};
use keld_schemas::{Schema, Segment, TypeTree};
use keld_tables::TypeHint;

use crate::connector_traits::Batch;

/// How many hints are cached. The records of a schema with unions can have several.
const CACHED_MAX: usize = 64;

/// Caches the most recent hints, the newest first.
#[derive(Default)]
pub(super) struct SchemaHints(VecDeque<CachedHint>);

struct CachedHint {
    schema: Option<Arc<Schema>>,
    latest: Option<LatestSchema>,
    source: Option<Arc<TypeHint>>,
    types: TypeTree,
    replaced: Vec<Vec<Segment>>,
    hint: Arc<TypeHint>,
}

impl SchemaHints {
    /// The hint of each item of `batch`. `source` is that of the table from which it was captured.
    pub(super) fn of(
        &mut self,
        batch: &Batch,
        source: Option<&Arc<TypeHint>>,
    ) -> Vec<Option<Arc<TypeHint>>> {
        let hint = |(item, schema): (&Item, &Option<Arc<Schema>>)| match schema {
            None if item.types.is_uniform() && item.replaced.is_empty() => source.cloned(),
            _ => Some(self.hint(item, schema.as_ref(), source)),
        };
        batch.items.iter().zip(&batch.schemas).map(hint).collect()
    }

    fn hint(
        &mut self,
        item: &Item,
        schema: Option<&Arc<Schema>>,
        source: Option<&Arc<TypeHint>>,
    ) -> Arc<TypeHint> {
        let is_same = |it: &&CachedHint| {
            it.schema.as_ref().map(Arc::as_ptr) == schema.map(Arc::as_ptr)
                && it.replaced == item.replaced
                && (&it.latest, it.source.as_ref(), &it.types)
                    == (&item.latest, source, &item.types)
        };
        if let Some(cached) = self.0.iter().find(is_same) {
            return Arc::clone(&cached.hint);
        }

        let mut declared = match (schema, &item.latest) {
            (Some(schema), Some(it)) => {
                TypeHint::of_schema(schema).with_new_fields(&TypeHint::of_schema(&it.schema))
            }
            (Some(schema), None) => TypeHint::of_schema(schema),
            (None, _) => source.map(|it| TypeHint::clone(it)).unwrap_or_default(),
        };
        for path in &item.replaced {
            declared.forget(path);
        }

        let hint = Arc::new(declared.with_types(&item.types, item.uses_logical_types));
        self.0.truncate(CACHED_MAX - 1);
        self.0.push_front(CachedHint {
            schema: schema.cloned(),
            latest: item.latest.clone(),
            source: source.cloned(),
            types: item.types.clone(),
            replaced: item.replaced.clone(),
            hint: Arc::clone(&hint),
        });
        hint
    }
}

/// The warning for a time `column` whose records and settings state no unit.
pub(super) fn inferred_unit_warning(topic: &str, column: &str) -> String {
    format!(
        "field {column} of {topic} has times without a unit, which is inferred from their size \
         and is wrong around 1970: state it, as in sink.column.{column}=time(ms)"
    )
}
