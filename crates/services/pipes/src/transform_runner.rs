//! Runs a pipe's transforms on a record.

use crate::lookup_tables::LookupTables;
use crate::pipe_record::Item;
use crate::schema_evolution::Evolution;
use crate::transform::Transform;

impl LookupTables {
    /// Calls `apply` with each of `steps` and its index, until one returns false. Gives `item`, and
    /// each row that `enrich` adds, the fields of newer schemas that the steps need.
    pub fn run_steps<E>(
        &self,
        item: &mut Item,
        steps: &[Transform],
        mut apply: impl FnMut(usize, &Transform, &mut Item) -> Result<bool, E>,
    ) -> Result<bool, E> {
        item.uses_logical_types = self.uses_logical_types;
        let mut evolution = Evolution::new(self.schema.as_ref());
        let latest = item.latest.take();
        if let Some(latest) = &latest {
            evolution.complete_record(item, latest, steps);
        }

        for (index, step) in steps.iter().enumerate() {
            if step.subject().is_some() {
                evolution.withdraw(item);
            }
            if !apply(index, step, item)? {
                return Ok(false);
            }
            // `enrich` leaves the schemas of its row in the item.
            if let Some((row, place)) = item.latest.take().zip(step.row_place()) {
                let form = self.is_typed.then(|| self.readable());
                evolution.complete_row(item, &row, place, &steps[index + 1..], form);
            }
        }

        evolution.withdraw(item);
        item.latest = latest;
        Ok(true)
    }
}
