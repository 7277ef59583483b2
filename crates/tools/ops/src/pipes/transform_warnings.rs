//! Warns about transforms that are meant to hide data, but do not.

use std::collections::BTreeSet;
use std::convert::Infallible;

use keld_client::Admin;
use keld_connect::KINDS;
use keld_pipes::{Item, LookupTables, Pipe, Transform};

use super::test_with_sample::newest_items;
use super::validation::NewPipe;
use crate::shared_reports::Note;

/// Enough to meet an optional field.
const SAMPLED_RECORDS: usize = 500;

/// Warns about doubtful transforms, and about each `mask` or `remove` that receives some of `items`
/// and changes none.
pub fn transform_warnings(pipe: &Pipe, latest: &LookupTables, items: &[Item]) -> Vec<Note> {
    // The indexes of the steps that have passed a record on, and of those that have changed one.
    let mut passing = BTreeSet::new();
    let mut changing = BTreeSet::new();
    for mut item in items.iter().cloned() {
        // As in a running pipe, an older record gets the renamed fields of the latest schema.
        let Ok(_) = latest.run_steps(&mut item, &pipe.steps, |index, step, item| {
            let before = (item.json().ok().cloned(), item.key.clone());
            let is_kept = step.apply(item, latest) == Ok(true);
            passing.extend(is_kept.then_some(index));
            if (item.json().ok().cloned(), item.key.clone()) != before {
                changing.insert(index);
            }
            Ok::<_, Infallible>(is_kept)
        });
    }

    let mut warnings = Vec::new();
    for (index, step) in pipe.steps.iter().enumerate() {
        if let Some(warning) = step.mistake().or_else(|| step.warning()) {
            warnings.push(Note::Warning(warning));
        } else if step.is_protective() && passing.contains(&index) && !changing.contains(&index) {
            warnings.push(Note::Warning(format!(
                "`{}` hides nothing in the sampled records; check its field name, which \
                 is case-sensitive, and its pattern",
                step.text
            )));
        }
    }
    warnings
}

/// The warnings for a new pipe. One that reads topics is tried on the newest records of the first.
pub async fn new_pipe_warnings(admin: &Admin, new: &NewPipe) -> Vec<Note> {
    // `create` reports invalid settings.
    let Ok(pipe) = Pipe::parse(&new.name, &new.settings, KINDS) else { return Vec::new() };
    if pipe.steps.iter().any(|step| step.mistake().is_some()) {
        return Vec::new();
    }
    let can_be_tried =
        pipe.steps.iter().any(Transform::is_protective) && pipe.lookup_topics().next().is_none();
    let first = pipe.consumed_topics().next();
    let items = match first {
        Some(topic) if can_be_tried => {
            // The topic may not exist yet.
            newest_items(admin, &pipe, topic, SAMPLED_RECORDS).await.unwrap_or_default()
        }
        _ => Vec::new(),
    };
    transform_warnings(&pipe, &pipe.latest(), &items)
}
