//! Finds the deleted topics that had the name of a restored one, and still have records in the store.
//!
//! A restore takes the newest topic of a name. If a deployment deleted and recreated it, the user
//! may want the earlier one.

use super::catalog_selection::{Selection, VERSIONS_SEARCHED_MAX};
use super::object_io::{read_version, store_problem, versions};
use super::stored_history::StoredHistory;
use keld_catalog::{Id, Mark, Metadata, Problem, object_keys};
use keld_object_store::ObjectStore;
use std::collections::BTreeSet;

/// Returns a warning for each such topic of the selected catalog.
pub(super) async fn warnings(
    store: &dyn ObjectStore,
    history: &StoredHistory,
    selection: &Selection,
) -> Result<Vec<String>, Problem> {
    let mut warnings = Vec::new();
    let mut wanted = candidates(store, history, &selection.metadata).await?;
    if wanted.is_empty() {
        return Ok(warnings);
    }

    let directory = object_keys::metadata(selection.source.id);
    let marks = object_keys::marks(selection.source.id);
    let times = versions(store, &directory).await?;
    let periods: Vec<(i64, i64)> =
        times.iter().copied().zip(times.iter().copied().skip(1)).collect();
    for (time_ms, until_ms) in periods.into_iter().rev().take(VERSIONS_SEARCHED_MAX) {
        let mark_ms = selection.mark_times.iter().copied().rfind(|it| *it < until_ms);
        let Some(mark_ms) = mark_ms.filter(|_| !wanted.is_empty()) else { break };
        let Ok(metadata) = read_version::<Metadata>(store, &directory, time_ms).await? else {
            continue;
        };

        for topic in metadata.topics {
            if !wanted.remove(&topic.id)
                || selection.metadata.topics.iter().all(|it| it.name != topic.name)
            {
                continue;
            }
            let Ok(mark) = read_version::<Mark>(store, &marks, mark_ms).await? else { continue };
            let partitions = mark.partitions.get(&topic.id).into_iter().flat_map(|it| it.values());
            let records: i64 = partitions.map(|it| it.end - it.start).sum();
            if records > 0 {
                let name = &topic.name;
                warnings.push(format!(
                    "the store also has an earlier topic {name} with {records} records, which was \
                     deleted: `keld restore {name} --at {mark_ms} --as NEW` restores it"
                ));
            }
        }
    }
    Ok(warnings)
}

/// The IDs of the topics that have objects in the store, may have had a name in `metadata`, and are
/// not continued by one of its topics.
async fn candidates(
    store: &dyn ObjectStore,
    history: &StoredHistory,
    metadata: &Metadata,
) -> Result<BTreeSet<Id>, Problem> {
    let mut used = BTreeSet::new();
    for topic in &metadata.topics {
        used.insert(topic.id);
        used.extend(history.topics.ancestors(topic.id.topic_id()).iter().map(|it| Id::from(it.id)));
    }

    let copied = metadata.deleted_topics.iter().map(|topic| topic.id);
    let mut found: BTreeSet<Id> = copied.filter(|id| !used.contains(id)).collect();
    for (id, name) in &history.tiered {
        let id = Id::from(*id);
        if used.contains(&id) || metadata.topics.iter().all(|it| it.name != name.as_str()) {
            continue;
        }
        let directory = format!("{name}-{id}");

        // A directory store keeps the empty directories of deleted objects.
        for partition in store.list_directories(&directory).await.map_err(store_problem)? {
            let objects = store.list(&format!("{directory}/{partition}"), "").await;
            if !objects.map_err(store_problem)?.is_empty() {
                found.insert(id);
                break;
            }
        }
    }
    Ok(found)
}
