//! Stops a pipe whose steps name a column by its former name. A `mask` would miss that column, and a
//! `filter` would drop every row.

use std::collections::BTreeMap;

use keld_pipes::Transform;
use keld_pipes::postgres::Column;

use super::captured_tables::CapturedTable;
use crate::pipe_error::PipeError;

impl CapturedTable {
    /// The value of `successors` for a description with `columns` that replaces this one. The catalog may
    /// be behind the events, so only the two lists decide.
    pub(super) fn successors_among(&self, columns: &[Column]) -> BTreeMap<String, String> {
        let has = |among: &[Column], name: &str| among.iter().any(|it| it.name == name);
        let is_new = |column: &&Column| !has(&self.columns, &column.name);

        let mut successors = self.successors.clone();
        for (index, old) in self.columns.iter().enumerate().filter(|it| !has(columns, &it.1.name)) {
            let Some(new) = columns.get(index).filter(is_new).or(columns.iter().find(is_new))
            else {
                continue;
            };
            let followed = successors.values_mut().filter(|it| **it == old.name);
            followed.for_each(|it| it.clone_from(&new.name));
            successors.insert(old.name.clone(), new.name.clone());
        }
        successors.retain(|old, new| !has(columns, old) && has(columns, new));
        successors
    }

    /// Fails if one of `steps` names only the former name of a column that `is_in_event`.
    pub(crate) fn check_steps(
        &self,
        steps: &[Transform],
        is_in_event: impl Fn(&String) -> bool,
    ) -> Result<(), PipeError> {
        for (old, guess) in &self.successors {
            let new = match self.lost_columns.get(old) {
                Some(None) => continue,
                known => known.and_then(Option::as_ref).unwrap_or(guess),
            };
            let is_outdated = |step: &&Transform| {
                let is_alike = |other: &&Transform| other.is_protective() == step.is_protective();
                step.has_path_to(old)
                    && !steps.iter().filter(is_alike).any(|it| it.has_path_to(new))
            };
            if let Some(step) = steps.iter().find(is_outdated).filter(|_| is_in_event(new)) {
                return Err(PipeError::config(format!(
                    "`{}` names column {old} of table {}, which is now {new}: name that column too, \
                     with `keld pipe create --replace`",
                    step.text,
                    self.qualified_name()
                )));
            }
        }
        Ok(())
    }
}
