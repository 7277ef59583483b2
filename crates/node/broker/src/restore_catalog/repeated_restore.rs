//! Handles the restore of a topic that was restored to an earlier time and then deleted.
//!
//! That topic is the newest of its name, but its source has the newer records.

use super::broker_handles::CatalogParts;
use super::catalog_selection::{self, Selection};
use keld_catalog::{Id, PartitionMark, PlanRequest, Problem};
use keld_links::{Origin, Origins};
use keld_types::PartitionIndex;

/// Returns the source of `selection` if that has more records and nothing was written since the
/// restore. If both have records of their own, adds a warning instead.
pub(super) async fn review(
    parts: &CatalogParts,
    request: &PlanRequest,
    selection: Selection,
    warnings: &mut Vec<String>,
) -> Result<Selection, Problem> {
    if request.topics.is_empty() || request.at_ms.is_some() || !selection.is_deleted {
        return Ok(selection);
    }

    let mut restored = Vec::new();
    for topic in &selection.metadata.topics {
        let origin = Origins::of(Some(&topic.configs)).0.pop().filter(|it| it.ranges.is_some());
        restored.extend(origin.map(|origin| (topic.id, origin)));
    }
    let mut ids: Vec<Id> = restored.iter().map(|(_, origin)| origin.id.into()).collect();
    ids.retain(|id| !parts.node_context.config().topics.purged_ids.contains(&id.to_string()));
    if ids.len() < request.topics.len() {
        return Ok(selection);
    }
    let Some(source) = catalog_selection::select_ids(parts, request, &ids).await? else {
        return Ok(selection);
    };

    if !restored
        .iter()
        .any(|(_, origin)| exceeds(&source, origin.id.into(), origin, |it| it.stored))
    {
        return Ok(selection);
    }
    if !restored.iter().any(|(id, origin)| exceeds(&selection, *id, origin, |it| it.end)) {
        return Ok(source);
    }

    warnings.push(format!(
        "the deleted topic was itself restored, without some of its source's records: `--source={} \
         --at {}` restores that source instead",
        source.source.id,
        source.mark_times.last().copied().unwrap_or_default()
    ));
    Ok(selection)
}

/// Whether the `offset` of a partition of the topic `id` lies beyond what was restored from `origin`.
fn exceeds(
    selection: &Selection,
    id: Id,
    origin: &Origin,
    offset: fn(&PartitionMark) -> i64,
) -> bool {
    selection.partitions.get(&id).into_iter().flatten().any(|(index, marked)| {
        offset(marked)
            > origin.range(PartitionIndex::new(*index)).map_or(0, |range| range.end.get())
    })
}
